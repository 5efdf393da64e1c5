//! [`ObjectRef`]

use std::fmt;

use proto::Kind;
use serde::{Deserialize, Serialize};

/// Names an object. Its text is `pod/web-1`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ObjectRef {
    pub api_version: String,
    pub kind: String,
    /// Empty for cluster-scoped objects.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub namespace: String,
    pub name: String,
}

impl ObjectRef {
    pub(crate) fn new(api_version: &str, kind: &str, namespace: &str, name: &str) -> Self {
        Self { api_version: api_version.into(), kind: kind.into(), namespace: namespace.into(), name: name.into() }
    }

    pub fn of<K: Kind>(object: &K) -> Self {
        Self::named::<K>(&object.meta().namespace, &object.meta().name)
    }

    pub fn named<K: Kind>(namespace: &str, name: &str) -> Self {
        Self::new(K::API_VERSION, K::KIND, namespace, name)
    }
}

impl fmt::Display for ObjectRef {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        // References in a spec can contain any text, and a terminal would interpret control characters.
        out.write_str(&format!("{}/{}", self.kind.to_lowercase(), self.name).replace(char::is_control, "?"))
    }
}
