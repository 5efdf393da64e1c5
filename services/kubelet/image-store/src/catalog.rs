//! The list of a node's images, and which has which name. Pure.

use std::collections::{BTreeMap, BTreeSet};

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

impl Image {
    /// Only a pull gives an image a name with a digest.
    pub(crate) fn was_pulled_from(&self, repository: &str) -> bool {
        self.names.iter().any(|name| name.split_once('@').is_some_and(|(own, _)| own == repository))
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Catalog {
    pub images: Vec<Image>,
    /// By layer. Imported layers and those pulled by release 0.3 have none.
    #[serde(default)]
    pub origins: BTreeMap<Digest, Origin>,
}

/// Who has delivered a layer. Knowing a layer's digest gives no right to its files.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Origin {
    /// Of its smallest download.
    size_bytes: u64,
    /// It was delivered without a login, so every pod of the node could pull it.
    is_public: bool,
    /// The repositories that delivered it after a login.
    repositories: BTreeSet<String>,
}

impl Catalog {
    /// The measured size of a layer, if images of this repository may use it without downloading it.
    pub fn reusable_size(&self, layer: &Digest, repository: &str) -> Option<u64> {
        let origin = self.origins.get(layer)?;
        (origin.is_public || origin.repositories.contains(repository)).then_some(origin.size_bytes)
    }

    /// Records a verified download. `private_to` is its repository, if a login was available to it.
    pub fn add_origin(&mut self, layer: Digest, size_bytes: u64, private_to: Option<String>) {
        let origin = self.origins.entry(layer).or_insert(Origin { size_bytes, ..Origin::default() });
        origin.size_bytes = origin.size_bytes.min(size_bytes);
        origin.is_public |= private_to.is_none();
        origin.repositories.extend(private_to);
    }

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
