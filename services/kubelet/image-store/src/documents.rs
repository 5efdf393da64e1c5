//! The JSON documents of an image, in OCI's formats and in Docker's: index, manifest and configuration. Pure.

use std::{collections::BTreeMap, fmt};

use objects::image_platform;
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{DeserializeOwned, IgnoredAny, MapAccess, Visitor},
};

use crate::{Digest, Error};

/// The limit of the distribution specification for a manifest. It holds for the other documents, too.
pub const BYTES_MAX: usize = 4 << 20;
/// The options of an overlay mount must fit into 4 KiB, and each layer takes up to 22 bytes.
const LAYERS_MAX: usize = 170;
/// The settings of all images stay in memory, and each volume is a copy for each container.
const SETTINGS_BYTES_MAX: usize = 256 << 10;
const VOLUMES_MAX: usize = 32;
const EXPOSED_PORTS_MAX: usize = 32;

#[derive(Clone, Debug, Deserialize)]
pub struct Descriptor {
    pub digest: Digest,
    pub size: u64,
    platform: Option<Platform>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct Platform {
    #[serde(deserialize_with = "or_default")]
    os: String,
    #[serde(deserialize_with = "or_default")]
    architecture: String,
    #[serde(deserialize_with = "or_default")]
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

/// The manifest for this machine.
pub fn for_this_machine(manifests: &[Descriptor]) -> Result<&Descriptor, Error> {
    let ranked = manifests.iter().filter_map(|entry| {
        let platform = entry.platform.as_ref().map(|Platform { os, architecture, variant }| image_platform::Platform {
            os,
            architecture,
            variant,
        });
        Some((image_platform::rank(platform, ARCHITECTURE)?, entry))
    });
    let found = ranked.min_by_key(|(rank, _)| *rank).map(|(_, entry)| entry);
    found.ok_or_else(|| {
        Error(format!("no match for platform in manifest: the image is not available for linux/{ARCHITECTURE}"))
    })
}

/// How the containers of an image start, unless their pod says otherwise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct RunSettings {
    pub user: String,
    /// "NAME=value"
    pub env: Vec<String>,
    pub entrypoint: Vec<String>,
    pub cmd: Vec<String>,
    pub working_dir: String,
    pub stop_signal: String,
    /// Its keys are the folders that are not on a container's overlay.
    pub volumes: BTreeMap<String, Option<Empty>>,
    /// Its keys are ports, as "80/tcp".
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub exposed_ports: BTreeMap<String, Empty>,
}

impl<'de> Deserialize<'de> for RunSettings {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_map(SettingsVisitor)
    }
}

/// Matches keys in any case, as Go does: some builders copy them from the user's build file.
struct SettingsVisitor;

impl<'de> Visitor<'de> for SettingsVisitor {
    type Value = RunSettings;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the settings of an image")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<RunSettings, A::Error> {
        let mut settings = RunSettings::default();
        while let Some(key) = map.next_key::<String>()? {
            match key.to_ascii_lowercase().as_str() {
                "user" => settings.user = map.next_value::<Option<_>>()?.unwrap_or_default(),
                "env" => settings.env = map.next_value::<Option<_>>()?.unwrap_or_default(),
                "entrypoint" => settings.entrypoint = map.next_value::<Option<_>>()?.unwrap_or_default(),
                "cmd" => settings.cmd = map.next_value::<Option<_>>()?.unwrap_or_default(),
                "workingdir" => settings.working_dir = map.next_value::<Option<_>>()?.unwrap_or_default(),
                "stopsignal" => settings.stop_signal = map.next_value::<Option<_>>()?.unwrap_or_default(),
                "volumes" => settings.volumes = map.next_value::<Option<_>>()?.unwrap_or_default(),
                "exposedports" => {
                    let ports = map.next_value::<Option<BTreeMap<String, IgnoredAny>>>()?.unwrap_or_default();
                    // Builders expand a range to one key per port. Such a list is of no use as a default for a Service.
                    if ports.len() <= EXPOSED_PORTS_MAX {
                        let ports = ports.into_keys().filter(|port| port.len() <= "65535/sctp".len());
                        settings.exposed_ports = ports.map(|port| (port, Empty {})).collect();
                    }
                }
                _ => _ = map.next_value::<IgnoredAny>()?,
            }
        }
        Ok(settings)
    }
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
                "the image has more than {kib} KiB of settings or more than {VOLUMES_MAX} volumes: set them in the pod spec instead"
            )));
        }
        match config.rootfs.diff_ids.len() {
            count if count != layers => {
                Err(Error(format!("the image's manifest lists {layers} layers, but its configuration lists {count}")))
            }
            count if count > LAYERS_MAX => {
                Err(Error(format!("the image has {count} layers: rebuild it with at most {LAYERS_MAX} layers")))
            }
            _ => Ok(config),
        }
    }
}

/// The error does not quote the document: it may come from a server that is no registry, and that the pod cannot reach.
pub fn parse<T: DeserializeOwned>(what: &str, bytes: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(bytes).map_err(|_| Error(format!("the image's {what} is not in OCI or Docker v2 format")))
}
