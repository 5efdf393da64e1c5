//! An object before or after a write.

use apiserver_kinds::AnyObject;
use proto::k8s::meta::v1::ObjectMeta;
use serde_json::{Map, Value};

#[derive(Clone, Copy)]
pub struct Version<'a> {
    pub meta: &'a ObjectMeta,
    pub raw: &'a [u8],
    /// The decoded fields, if it is a custom object.
    pub custom_fields: Option<&'a Map<String, Value>>,
}

impl<'a> Version<'a> {
    pub fn of(object: &'a dyn AnyObject, raw: &'a [u8]) -> Self {
        Self { meta: object.meta(), raw, custom_fields: object.as_custom().map(|custom| &custom.fields) }
    }
}
