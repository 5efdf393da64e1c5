//! The list of a node's images, and which has which name. Pure.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{Digest, RunSettings};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Image {
    /// The digest of its configuration.
    pub id: Digest,
    /// In full, with a tag or a digest: "docker.io/library/web:1", "docker.io/library/web@sha256:...".
    pub names: BTreeSet<String>,
    /// The lowest first. The last may be one that the store has added, for folders that the others do not list.
    pub layers: Vec<Digest>,
    /// Of its layers as they were fetched.
    pub size_bytes: u64,
    pub settings: RunSettings,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Catalog {
    pub images: Vec<Image>,
}

impl Catalog {
    /// By its id, or else by a name.
    pub fn find(&self, name: &str) -> Option<&Image> {
        let by_id = self.images.iter().find(|image| image.id.as_str() == name);
        by_id.or_else(|| self.images.iter().find(|image| image.names.contains(name)))
    }

    /// Other images lose these names, and stay.
    pub fn add(&mut self, image: Image) {
        for other in &mut self.images {
            other.names.retain(|name| !image.names.contains(name));
        }
        match self.images.iter_mut().find(|known| known.id == image.id) {
            Some(known) => known.names.extend(image.names),
            None => self.images.push(image),
        }
    }
}
