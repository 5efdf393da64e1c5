//! [`CustomValue`]: a decoded object of a custom resource.

use std::any::Any;

use apiserver_request::{GroupVersionKind, protobuf_field};
use prost::{
    Message,
    encoding::{bytes, message},
};
use proto::{
    codec::{proto_to_value, schema, write_sorted_object},
    forestay::api::v1::CustomObject,
    k8s::meta::v1::ObjectMeta,
};
use serde_json::{Map, Value};

use crate::{AnyObject, DecodeError};

/// Field numbers of `CustomObject`.
const METADATA: u32 = 1;
const JSON: u32 = 2;
/// The field number in `ObjectMeta`.
const MANAGED_FIELDS: u32 = 17;

/// The metadata and all other fields.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CustomValue {
    pub meta: ObjectMeta,
    pub fields: Map<String, Value>,
}

impl CustomValue {
    /// # Errors
    /// If the bytes are not a `CustomObject`, or its JSON is no object.
    pub fn decode(raw: &[u8]) -> Result<Self, DecodeError> {
        let CustomObject { metadata, json } = CustomObject::decode(raw)?;
        let fields = match std::str::from_utf8(&json) {
            Ok("") => Map::new(),
            // Saves a UTF-8 check for each string.
            Ok(text) => serde_json::from_str(text)?,
            Err(_) => serde_json::from_slice(&json)?,
        };
        Ok(Self { meta: metadata.unwrap_or_default(), fields })
    }

    /// A copy of the whole object without managedFields, which schemas and rules cannot read.
    pub(crate) fn to_json(&self, gvk: GroupVersionKind) -> Value {
        let metadata = protobuf_field::without(&self.meta.encode_to_vec(), &[MANAGED_FIELDS]);
        let metadata = proto_to_value(schema().object_meta(), &metadata, None).unwrap_or_default();
        let mut whole = Map::new();
        whole.insert("apiVersion".to_owned(), gvk.api_version.into());
        whole.insert("kind".to_owned(), gvk.kind.into());
        whole.insert("metadata".to_owned(), metadata);
        whole.extend(self.fields.clone());
        Value::Object(whole)
    }

    /// Takes over all fields of a whole object but apiVersion, kind and metadata.
    pub(crate) fn set_fields(&mut self, whole: Value) {
        let Value::Object(mut fields) = whole else { return };
        for name in ["apiVersion", "kind", "metadata"] {
            fields.shift_remove(name);
        }
        self.fields = fields;
    }

    /// The value at a path of fields: `spec.replicas`.
    pub fn field(&self, path: &str) -> Option<&Value> {
        let mut parts = path.trim_start_matches('.').split('.');
        let first = self.fields.get(parts.next()?)?;
        parts.try_fold(first, |value, part| value.get(part))
    }

    /// Sets the value at a path. Missing objects on the way are made; false if another value is there.
    pub fn set_field(&mut self, path: &str, value: Value) -> bool {
        let path = path.trim_start_matches('.');
        let (parents, last) = path.rsplit_once('.').map_or((None, path), |(parents, last)| (Some(parents), last));
        let mut fields = &mut self.fields;
        for part in parents.into_iter().flat_map(|parents| parents.split('.')) {
            let inner = fields.entry(part).or_insert_with(|| Value::Object(Map::new()));
            let Value::Object(inner) = inner else { return false };
            fields = inner;
        }
        fields.insert(last.to_owned(), value);
        true
    }
}

impl AnyObject for CustomValue {
    fn meta(&self) -> &ObjectMeta {
        &self.meta
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        &mut self.meta
    }

    fn encode(&self) -> Vec<u8> {
        let mut json = Vec::with_capacity(1024);
        // Equal objects are equal bytes.
        write_sorted_object(&self.fields, &mut json);
        let mut encoded =
            Vec::with_capacity(message::encoded_len(METADATA, &self.meta) + bytes::encoded_len(JSON, &json));
        message::encode(METADATA, &self.meta, &mut encoded);
        if !self.fields.is_empty() {
            bytes::encode(JSON, &json, &mut encoded);
        }
        encoded
    }

    fn duplicate(&self) -> Box<dyn AnyObject> {
        Box::new(self.clone())
    }
}

impl dyn AnyObject {
    /// The object as one of a custom resource.
    pub fn as_custom(&self) -> Option<&CustomValue> {
        (self as &dyn Any).downcast_ref()
    }

    pub fn as_custom_mut(&mut self) -> Option<&mut CustomValue> {
        (self as &mut dyn Any).downcast_mut()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn fields_are_found_and_set_by_path() {
        let mut object = CustomValue::default();
        object.set_fields(json!({ "kind": "Widget", "metadata": {}, "spec": { "size": 3 }, "status": null }));
        assert_eq!(object.fields.len(), 2);
        assert_eq!(object.field(".spec.size"), Some(&json!(3)));
        assert_eq!(object.field("spec.color.name"), None);
        assert!(object.set_field(".spec.color.name", json!("red")));
        assert!(!object.set_field(".spec.size.unit", json!("m")));
        assert_eq!(object.field("spec.color.name"), Some(&json!("red")));
        assert_eq!(CustomValue::decode(&object.encode()).unwrap().field("spec"), object.field("spec"));
    }
}
