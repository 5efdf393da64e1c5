//! [`DynamicObject`]: an object of a resource that is known only at run time, such as a custom resource.

use prost::Message;
use proto::{
    Object,
    codec::{self, proto_to_value, schema, value_to_proto},
    envelope,
    forestay::api::v1::CustomObject,
    k8s::meta::v1::ObjectMeta,
    schema::Resource,
};
use serde_json::{Map, Value};

use crate::{Error, Target, error::failure};

/// The field number of custom objects in [`Object`]. All custom resources share it.
pub const CUSTOM_ARM: u32 = 9;

/// An object of any resource, with its fields as JSON.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DynamicObject {
    /// "example.com/v1"
    pub api_version: String,
    pub kind: String,
    pub metadata: ObjectMeta,
    /// All other fields, such as `spec` and `status`.
    pub fields: Map<String, Value>,
}

impl DynamicObject {
    /// An object without fields.
    pub fn new(resource: &Resource, namespace: &str, name: &str) -> Self {
        let namespace = if resource.namespaced { namespace.to_owned() } else { String::new() };
        Self {
            api_version: api_version(resource),
            kind: resource.kind.clone(),
            metadata: ObjectMeta { namespace, name: name.to_owned(), ..ObjectMeta::default() },
            fields: Map::new(),
        }
    }

    /// Reads an object of any kind.
    ///
    /// # Errors
    /// The kind is unknown here, or the object cannot be decoded.
    pub fn of(object: &Object) -> Result<Self, Error> {
        let unreadable = |error: &dyn std::fmt::Display| {
            let Object { api_version, kind, .. } = object;
            Error::internal(format!("cannot decode an object of type {api_version} {kind}: {error}"))
        };
        let (metadata, fields) = if object.arm == CUSTOM_ARM {
            let CustomObject { metadata, json } =
                CustomObject::decode(object.raw.clone()).map_err(|error| unreadable(&error))?;
            let fields = match json.as_ref() {
                b"" => Map::new(),
                json => serde_json::from_slice(json).map_err(|error| unreadable(&error))?,
            };
            (metadata.unwrap_or_default(), fields)
        } else {
            let message = message_of(object.arm).ok_or_else(|| unreadable(&"its kind is unknown"))?;
            let value = proto_to_value(message, &object.raw, None).map_err(|error| unreadable(&error))?;
            let mut fields = value.as_object().cloned().unwrap_or_default();
            fields.remove("metadata");
            (envelope::metadata(&object.raw).map_err(|error| unreadable(&error))?, fields)
        };
        Ok(Self { api_version: object.api_version.clone(), kind: object.kind.clone(), metadata, fields })
    }

    /// Encodes the object as one of its kind: a built-in one, or else a custom one.
    ///
    /// # Errors
    /// [`Error::Invalid`]: the fields are not those of the built-in kind.
    pub fn to_object(&self) -> Result<Object, Error> {
        let Self { api_version, kind, metadata, fields } = self;
        let built_in = proto::ARMS.iter().find(|arm| (arm.2, arm.3) == (api_version.as_str(), kind.as_str()));
        let Some((arm, ..)) = built_in else {
            let json = if fields.is_empty() { Vec::new() } else { Value::Object(fields.clone()).to_string().into() };
            let object = CustomObject { metadata: Some(metadata.clone()), json: json.into() };
            return Ok(Object::from_raw(api_version, kind, CUSTOM_ARM, object.encode_to_vec().into()));
        };
        let invalid = |error: codec::Error| Error::from_status(failure(400, "BadRequest", format!("{kind}: {error}")));
        let meta_message = schema().message("k8s.api.meta.v1.ObjectMeta").expect("the schema has all of meta/v1");
        let mut whole = fields.clone();
        let metadata = proto_to_value(meta_message, &metadata.encode_to_vec(), None).map_err(invalid)?;
        whole.insert("metadata".to_owned(), metadata);
        let message = message_of(*arm).expect("the schema has the message of every arm");
        let decoded = value_to_proto(message, &Value::Object(whole)).map_err(invalid)?;
        Ok(Object::from_raw(api_version, kind, *arm, decoded.bytes.into()))
    }
}

fn message_of(arm: u32) -> Option<codec::MessageId> {
    let (_, message, ..) = proto::ARMS.iter().find(|known| known.0 == arm)?;
    schema().message(message)
}

fn api_version(resource: &Resource) -> String {
    let Resource { group, version, .. } = resource;
    if group.is_empty() { version.clone() } else { format!("{group}/{version}") }
}

/// The target for an object of a resource, as [`crate::Client::resources`] lists it; for all of them without a name.
pub fn target_of(resource: &Resource, namespace: &str, name: &str) -> Target {
    Target {
        group: resource.group.clone(),
        resource: resource.plural.clone(),
        namespace: if resource.namespaced { namespace.to_owned() } else { String::new() },
        name: name.to_owned(),
        subresource: String::new(),
        version: resource.version.clone(),
    }
}

#[cfg(test)]
mod tests {
    use proto::{
        Kind,
        k8s::core::v1::{ConfigMap, Secret},
    };
    use serde_json::json;

    use super::*;

    #[test]
    fn objects_of_built_in_and_custom_kinds_have_the_same_form() {
        let mut map = ConfigMap { data: [("a".to_owned(), "b".to_owned())].into(), ..Default::default() };
        map.meta_mut().name = "settings".into();
        let object = Object::of(&map);
        let dynamic = DynamicObject::of(&object).unwrap();
        assert_eq!((dynamic.metadata.name.as_str(), &dynamic.fields["data"]), ("settings", &json!({"a": "b"})));
        assert_eq!(dynamic.to_object().unwrap(), object);

        let widget = Resource {
            group: "example.com".into(),
            version: "v1".into(),
            kind: "Widget".into(),
            namespaced: true,
            ..Default::default()
        };
        let mut widget = DynamicObject::new(&widget, "default", "w");
        widget.fields.insert("spec".into(), json!({"size": 3}));
        let object = widget.to_object().unwrap();
        assert_eq!((object.arm, object.api_version.as_str()), (CUSTOM_ARM, "example.com/v1"));
        assert_eq!(DynamicObject::of(&object).unwrap(), widget);
        assert_eq!(crate::Partial::of(&object).unwrap().metadata, widget.metadata);
    }

    #[test]
    fn wrong_fields_of_a_built_in_kind_are_the_users_fault() {
        let mut secret = DynamicObject::of(&Object::of(&Secret::default())).unwrap();
        secret.fields.insert("data".into(), json!([1]));
        assert!(secret.to_object().unwrap_err().is_invalid());
    }
}
