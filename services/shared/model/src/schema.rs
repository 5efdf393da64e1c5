//! The schema of objects, as patches and server-side apply need it: one trait for protobuf's tables and for the
//! structural schemas of custom resources.

use proto::{
    codec::{Cardinality, Field, FieldType, MessageId, Scalar, schema},
    schema::Form,
};
use serde_json::Value;

/// The type of an object, of a field, of a list's elements or of a map's values. Cheap to copy.
pub trait Schema<'s>: Copy {
    fn shape(self) -> Shape<'s, Self>;

    /// The type of the field that the schema declares by this JSON name. Keys of maps are not declared.
    fn field(self, name: &str) -> Option<Self>;

    /// The value that this field has in the key of a list element that lacks it.
    fn key_default(self) -> Option<Value>;

    /// How strategic merge patches treat this field.
    fn patch_strategy(self) -> PatchStrategy<'s> {
        PatchStrategy::default()
    }
}

/// What the values of a type look like, and which parts of them have an owner of their own.
#[derive(Clone, Copy, Debug)]
pub enum Shape<'s, S> {
    Scalar(ScalarType),
    Object {
        /// The type of fields that the schema does not declare, such as the keys of a map.
        others: Option<S>,
        /// The object has one owner, not one per field.
        is_atomic: bool,
    },
    List {
        element: S,
        kind: ListKind<'s>,
    },
    /// Any JSON. Its objects have an owner per field, its lists one owner.
    Any,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScalarType {
    String,
    Number,
    Boolean,
    /// A quantity, a time, or an integer or string.
    Any,
}

/// Which elements of two lists are the same (`x-kubernetes-list-type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListKind<'s> {
    /// None: the list is one value.
    Atomic,
    /// Equal scalars.
    Set,
    /// Objects with equal values of these fields.
    Map(&'s [String]),
}

/// The patch strategy of a field; the default replaces lists and merges objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PatchStrategy<'s> {
    /// Merges the elements of a list.
    pub is_merging: bool,
    /// A patch lists the fields to keep.
    pub is_retaining: bool,
    pub is_replacing: bool,
    /// Identifies the elements of a list; empty for scalars.
    pub merge_key: &'s str,
}

/// A type of the built-in kinds.
#[derive(Clone, Copy, Debug)]
pub enum Protobuf {
    Message(MessageId),
    Field(&'static Field),
    /// An element of this list, or a value of this map.
    Element(&'static Field),
    /// apiVersion and kind: objects have them in JSON alone.
    TypeMeta,
}

impl Protobuf {
    /// The message with the fields of this object; `None` for other values.
    pub fn message(self) -> Option<MessageId> {
        let field_type = match self {
            Self::Message(message) => FieldType::Message(message),
            Self::Field(field) if matches!(field.cardinality, Cardinality::Single | Cardinality::Optional) => {
                field.field_type
            }
            Self::Element(field) => field.field_type,
            Self::Field(_) | Self::TypeMeta => return None,
        };
        match field_type {
            FieldType::Message(message) if schema()[message].form == Form::Plain => Some(message),
            _ => None,
        }
    }

    fn shape_of(field_type: FieldType, is_granular: bool) -> Shape<'static, Self> {
        let message = match field_type {
            FieldType::Scalar(Scalar::String | Scalar::Bytes) => return Shape::Scalar(ScalarType::String),
            FieldType::Scalar(Scalar::Bool) => return Shape::Scalar(ScalarType::Boolean),
            FieldType::Scalar(_) => return Shape::Scalar(ScalarType::Number),
            FieldType::Message(id) => &schema()[id],
        };
        match message.form {
            Form::Plain => Shape::Object { others: None, is_atomic: message.is_atomic && !is_granular },
            Form::Time | Form::MicroTime | Form::Duration | Form::Quantity | Form::IntOrString => {
                Shape::Scalar(ScalarType::Any)
            }
            Form::RawJson | Form::Items | Form::SchemaOrArray | Form::SchemaOrBool | Form::SchemaOrStrings => {
                Shape::Any
            }
        }
    }
}

impl Schema<'static> for Protobuf {
    fn shape(self) -> Shape<'static, Self> {
        match self {
            Self::TypeMeta => Shape::Scalar(ScalarType::String),
            Self::Message(message) => Self::shape_of(FieldType::Message(message), false),
            Self::Element(field) => Self::shape_of(field.field_type, false),
            Self::Field(field) => match field.cardinality {
                Cardinality::Map => {
                    Shape::Object { others: Some(Self::Element(field)), is_atomic: field.schema.atomic }
                }
                Cardinality::List => Shape::List { element: Self::Element(field), kind: list_kind(field) },
                Cardinality::Single | Cardinality::Optional => Self::shape_of(field.field_type, field.schema.granular),
            },
        }
    }

    fn field(self, name: &str) -> Option<Self> {
        let message = self.message()?;
        match schema().json_field(message, name) {
            Some(field) => Some(Self::Field(field)),
            None if schema()[message].is_object && matches!(name, "apiVersion" | "kind") => Some(Self::TypeMeta),
            None => None,
        }
    }

    fn key_default(self) -> Option<Value> {
        let Self::Field(field) = self else { return None };
        if let Some(default) = &field.schema.key_default {
            return Some(default.as_str().into());
        }
        match field.field_type {
            // Go writes required fields even when they are empty.
            FieldType::Scalar(scalar) if field.schema.required && field.cardinality == Cardinality::Single => {
                Some(match scalar {
                    Scalar::String | Scalar::Bytes => "".into(),
                    Scalar::Bool => false.into(),
                    Scalar::Int32 | Scalar::Int64 | Scalar::Double => 0.into(),
                })
            }
            _ => None,
        }
    }

    fn patch_strategy(self) -> PatchStrategy<'static> {
        let Self::Field(field) = self else { return PatchStrategy::default() };
        let has = |strategy: &str| field.schema.patch_strategy.iter().any(|found| found == strategy);
        PatchStrategy {
            is_merging: has("merge"),
            is_retaining: has("retainKeys"),
            is_replacing: has("replace"),
            merge_key: &field.schema.patch_merge_key,
        }
    }
}

fn list_kind(field: &'static Field) -> ListKind<'static> {
    match field.schema.list_type.as_str() {
        "set" => ListKind::Set,
        "map" => ListKind::Map(&field.schema.list_map_keys),
        _ => ListKind::Atomic,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_are_found_by_path() {
        let type_of = |kind: &str, path: &[&str]| {
            let object = Protobuf::Message(schema().message(kind).unwrap());
            path.iter().fold(object, |found, name| match (found.shape(), *name) {
                (Shape::List { element, .. }, "*") => element,
                (Shape::Object { others: Some(value), .. }, "*") => value,
                _ => found.field(name).unwrap_or_else(|| panic!("{kind} has no {path:?}")),
            })
        };
        let pod = "k8s.api.core.v1.Pod";
        let is_atomic = |kind: &str, path: &[&str]| match type_of(kind, path).shape() {
            Shape::Object { is_atomic, .. } => is_atomic,
            Shape::List { kind, .. } => kind == ListKind::Atomic,
            _ => panic!("{path:?} is no container"),
        };
        assert!(is_atomic(pod, &["spec", "nodeSelector"]) && is_atomic(pod, &["spec", "tolerations"]));
        assert!(!is_atomic(pod, &["metadata", "labels"]) && !is_atomic(pod, &["spec", "containers"]));
        assert!(is_atomic("k8s.api.apps.v1.Deployment", &["spec", "selector"]));
        assert!(!is_atomic("k8s.api.core.v1.PersistentVolume", &["spec", "claimRef"]));
        let ports = ["spec", "containers", "*", "ports"];
        let Shape::List { element, kind: ListKind::Map(keys) } = type_of(pod, &ports).shape() else { panic!() };
        assert_eq!(keys, ["containerPort", "protocol"]);
        let defaults: Vec<_> = keys.iter().map(|key| element.field(key).unwrap().key_default()).collect();
        assert_eq!(defaults, [Some(0.into()), Some("TCP".into())]);
        assert!(matches!(type_of(pod, &["kind"]).shape(), Shape::Scalar(ScalarType::String)));
        let limit = type_of(pod, &["spec", "containers", "*", "resources", "limits", "*"]);
        assert!(matches!(limit.shape(), Shape::Scalar(ScalarType::Any)));
        assert!(type_of(pod, &["spec"]).field("apiVersion").is_none());
    }
}
