//! How built-in volumes are stored, and which of these layouts a node supports.

use proto::{
    Kind,
    k8s::core::v1::{Node, PersistentVolume},
};
use serde::{Deserialize, Serialize};

use super::{PROVISIONED_BY, local};
use crate::{annotation::VOLUME_SUPPORT, resources::Amount};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Layout {
    #[default]
    Directory,
    /// A file system in a preallocated image file.
    Sized,
    /// An image with a second copy on another node.
    Replicated,
}

impl Layout {
    pub const ALL: [Self; 3] = [Self::Directory, Self::Sized, Self::Replicated];

    /// `Directory` also for a volume that is not built in; see [`local::is_local`].
    pub fn of(volume: &PersistentVolume) -> Self {
        volume.meta().annotations.get(PROVISIONED_BY).and_then(|name| Self::of_provisioner(name)).unwrap_or_default()
    }

    /// `None` unless the provisioner is built in.
    pub fn of_provisioner(name: &str) -> Option<Self> {
        // Manifests for Minikube bring their own StorageClass.
        let alias = (name == "k8s.io/minikube-hostpath").then_some(Self::Directory);
        Self::ALL.into_iter().find(|layout| layout.provisioner() == name).or(alias)
    }

    pub const fn provisioner(self) -> &'static str {
        match self {
            Self::Directory => local::PROVISIONER,
            Self::Sized => "forestay.dev/sized",
            Self::Replicated => "forestay.dev/replicated",
        }
    }

    /// The name of the StorageClass that the cluster creates for this layout.
    pub const fn class(self) -> &'static str {
        match self {
            Self::Directory => "standard",
            Self::Sized => "sized",
            Self::Replicated => "replicated",
        }
    }

    pub fn is_image(self) -> bool {
        self != Self::Directory
    }
}

/// What a kubelet reports in its Node's annotation [`VOLUME_SUPPORT`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct NodeSupport {
    /// Why the node cannot hold images, and what to install. `None` if it can.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sized_error: Option<String>,
    /// The same for replication, which also needs images.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicated_error: Option<String>,
    /// The space that new images may take.
    pub available_bytes: u64,
}

impl NodeSupport {
    /// `None` for a kubelet that supports only directories.
    pub fn of(node: &Node) -> Option<Self> {
        serde_json::from_str(node.meta().annotations.get(VOLUME_SUPPORT)?).ok()
    }

    /// The annotation's key and value. The space is rounded down by less than an eighth, so that it rarely changes.
    pub fn annotation(&self) -> (String, String) {
        let shift = self.available_bytes.checked_ilog2().unwrap_or(0).saturating_sub(3);
        let rounded = Self { available_bytes: (self.available_bytes >> shift) << shift, ..self.clone() };
        (VOLUME_SUPPORT.to_owned(), serde_json::to_string(&rounded).unwrap_or_default())
    }

    /// Why a node with this report cannot take `bytes` more of a layout, as a predicate for "node NAME ...".
    pub fn obstacle(support: Option<&Self>, layout: Layout, bytes: u64) -> Option<String> {
        if !layout.is_image() {
            return None;
        }
        let unsupported = |why: &str| Some(format!("does not support {} volumes: {why}", layout.class()));
        let Some(support) = support else {
            return unsupported("it needs Forestay 0.5 or later, with a real container runtime");
        };
        let replicated_error = support.replicated_error.as_ref().filter(|_| layout == Layout::Replicated);
        if let Some(why) = support.sized_error.as_ref().or(replicated_error) {
            return unsupported(why);
        }
        (support.available_bytes < bytes).then(|| {
            let (available, needed) = (Amount::bytes(support.available_bytes), Amount::bytes(bytes));
            format!("has {available} available for volumes, but needs {needed}: free disk space, or request less")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_change_of_free_space_leaves_the_annotation_alone() {
        let annotation = |available_bytes| NodeSupport { available_bytes, ..NodeSupport::default() }.annotation();
        assert_eq!(annotation(64 << 30), annotation(71 << 30));
        assert_ne!(annotation(64 << 30), annotation(72 << 30));
        assert_eq!(annotation(0).1, r#"{"availableBytes":0}"#);
    }

    #[test]
    fn an_image_needs_support_and_space() {
        let support =
            NodeSupport { sized_error: None, replicated_error: Some("install it".into()), available_bytes: 9 };
        let obstacle = |layout, bytes| NodeSupport::obstacle(Some(&support), layout, bytes);
        assert_eq!(obstacle(Layout::Sized, 9), None);
        assert!(obstacle(Layout::Sized, 10).is_some());
        assert_eq!(obstacle(Layout::Replicated, 1).unwrap(), "does not support replicated volumes: install it");
        assert!(NodeSupport::obstacle(None, Layout::Sized, 1).is_some());
        assert_eq!(NodeSupport::obstacle(None, Layout::Directory, 1), None);
    }
}
