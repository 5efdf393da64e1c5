//! The file as a document: fields with their positions, for error messages.

use std::fmt::Display;

use anyhow::{Error, Result, bail};
use objects::yaml::Document;
use serde::de::DeserializeOwned;
use serde_json::Value;

pub const API_VERSION: &str = "kubescheduler.config.k8s.io/v1";
const KIND: &str = "KubeSchedulerConfiguration";

pub struct ConfigurationFile(Document);

impl ConfigurationFile {
    pub fn parse(text: &str, source: &str) -> Result<Self> {
        let mut documents = user_files::documents::parse(text, source)?;
        let Some(mut document) = documents.pop().filter(|_| documents.is_empty()) else {
            bail!("{source} must contain exactly one document: a {KIND} with apiVersion {API_VERSION}");
        };
        let found = |field: &str| document.value.get(field).and_then(Value::as_str).unwrap_or_default().to_owned();
        let (api_version, kind) = (found("apiVersion"), found("kind"));
        if (api_version.as_str(), kind.as_str()) != (API_VERSION, KIND) {
            bail!(
                "{source} has kind {kind:?} and apiVersion {api_version:?}: use `apiVersion: {API_VERSION}` and `kind: {KIND}`"
            );
        }
        if let Some(fields) = document.value.as_object_mut() {
            fields.retain(|name, _| name != "apiVersion" && name != "kind");
        }
        Ok(Self(document))
    }

    pub fn root(&self) -> &Value {
        &self.0.value
    }

    /// The fields that are left, as a file of its own.
    pub fn to_json(&self) -> String {
        let mut root = self.root().clone();
        root["apiVersion"] = API_VERSION.into();
        root["kind"] = KIND.into();
        root.to_string()
    }

    /// Removes a field of the root. Returns whether there was one.
    pub fn take(&mut self, field: &str) -> bool {
        let fields = self.0.value.as_object_mut();
        fields.is_some_and(|fields| fields.shift_remove(field).is_some_and(|value| !value.is_null()))
    }

    /// Reads the value at a path. Fields that `T` lacks are refused by their names.
    pub fn read<T: DeserializeOwned>(&self, path: &str, value: &Value) -> Result<T> {
        T::deserialize(value).map_err(|error| {
            let text = error.to_string();
            // "unknown field `scor`, expected one of ..."
            let field = text.strip_prefix("unknown field `").and_then(|rest| rest.split('`').next());
            let position = match (field, path) {
                (None, path) => path.to_owned(),
                (Some(field), "") => field.to_owned(),
                (Some(field), path) => format!("{path}.{field}"),
            };
            self.error_at(&position, path, &text)
        })
    }

    /// An error about the field at a path.
    pub fn wrong(&self, path: &str, why: impl Display) -> Error {
        self.error_at(path, path, &why)
    }

    fn error_at(&self, position: &str, path: &str, why: &dyn Display) -> Error {
        let message = if path.is_empty() { why.to_string() } else { format!("{path}: {why}") };
        self.0.error(self.0.position_of(position), message).into()
    }
}
