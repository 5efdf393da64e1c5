//! The JSON documents of an image, in OCI's formats and in Docker's: index, manifest and configuration. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, de::DeserializeOwned};

use crate::{Digest, Error};

/// The limit of the distribution specification for a manifest. It holds for the other documents, too.
pub const BYTES_MAX: usize = 4 << 20;
/// Docker's `maxLayerDepth`.
const LAYERS_MAX: usize = 125;
/// The settings of all images stay in memory, and each volume is a copy for each container.
const SETTINGS_BYTES_MAX: usize = 256 << 10;
const VOLUMES_MAX: usize = 32;

#[derive(Clone, Debug, Deserialize)]
pub struct Descriptor {
    pub digest: Digest,
    pub size: u64,
    platform: Option<Platform>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct Platform {
    os: String,
    architecture: String,
    variant: String,
}

/// This machine's, as images name it.
pub const ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };

#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub enum Manifest {
    Index { manifests: Vec<Descriptor> },
    Image { config: Descriptor, layers: Vec<Descriptor> },
}

/// The manifest for this machine. A variant such as "v3" needs more than every processor of the architecture has.
pub fn for_this_machine(manifests: &[Descriptor]) -> Result<&Descriptor, Error> {
    let fits = |it: &Platform| {
        it.os == "linux" && it.architecture == ARCHITECTURE && ["", "v1", "v8"].contains(&it.variant.as_str())
    };
    let exact = manifests.iter().find(|one| one.platform.as_ref().is_some_and(fits));
    let found = exact.or_else(|| manifests.iter().find(|one| one.platform.is_none()));
    found.ok_or_else(|| Error(format!("no match for platform in manifest: the image lacks linux/{ARCHITECTURE}")))
}

/// How the containers of an image start, unless their pod says otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct RunSettings {
    #[serde(deserialize_with = "or_default")]
    pub user: String,
    /// "NAME=value"
    #[serde(deserialize_with = "or_default")]
    pub env: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    pub entrypoint: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    pub cmd: Vec<String>,
    #[serde(deserialize_with = "or_default")]
    pub working_dir: String,
    #[serde(deserialize_with = "or_default")]
    pub stop_signal: String,
    /// Its keys are the folders that are not on a container's overlay.
    #[serde(deserialize_with = "or_default")]
    pub volumes: BTreeMap<String, Option<Empty>>,
}

/// `{}`. Whatever else it has is not kept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Empty {}

/// Go writes what is not set as `null`.
pub fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(from: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

#[derive(Debug, Deserialize)]
pub struct Config {
    #[serde(default, deserialize_with = "or_default")]
    pub config: RunSettings,
    pub rootfs: RootFs,
}

#[derive(Debug, Deserialize)]
pub struct RootFs {
    /// The digests of the uncompressed layers, the lowest first.
    #[serde(default, deserialize_with = "or_default")]
    pub diff_ids: Vec<Digest>,
}

impl Config {
    /// `layers` is the number in the manifest.
    pub fn parse(bytes: &[u8], layers: usize) -> Result<Self, Error> {
        let config: Self = parse("configuration", bytes)?;
        let is_small = serde_json::to_vec(&config.config).is_ok_and(|kept| kept.len() <= SETTINGS_BYTES_MAX);
        if !is_small || config.config.volumes.len() > VOLUMES_MAX {
            let kib = SETTINGS_BYTES_MAX >> 10;
            return Err(Error(format!(
                "the image has more than {kib} KiB of settings or {VOLUMES_MAX} volumes: set them in the pod"
            )));
        }
        match config.rootfs.diff_ids.len() {
            count if count != layers => {
                Err(Error(format!("the image's manifest has {layers} layers, and its configuration {count}")))
            }
            count if count > LAYERS_MAX => {
                Err(Error(format!("the image has {count} layers: build it with at most {LAYERS_MAX}")))
            }
            _ => Ok(config),
        }
    }
}

/// The error does not quote the document: it may come from a server that is no registry, and that the pod cannot reach.
pub fn parse<T: DeserializeOwned>(what: &str, bytes: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(bytes)
        .map_err(|_| Error(format!("the image's {what} is neither in OCI's format nor in Docker's of version 2")))
}
