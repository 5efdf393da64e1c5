//! The Container Device Interface: reads the specs that drivers have written, and adds what they say to a container.
//!
//! With its feature `cdi`, Docker does that itself, but for the variables of commands that are run in the container. Without it,
//! edits that Docker's API cannot express, such as hooks, are refused.

use std::{
    collections::{BTreeMap, HashSet},
    fs,
    path::{Path, PathBuf},
};

use kubelet_host::config_file;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tracing::warn;

use crate::{ContainerConfig, Device, Mount};

/// Where specs are. A device in a later folder replaces one of its name in an earlier one.
pub const FOLDERS: [&str; 2] = ["/etc/cdi", "/var/run/cdi"];
/// Options of mounts that need nothing beyond a bind mount. `nosuid`, `nodev` and `noexec` stay as the node has them.
const BIND_OPTIONS: [&str; 8] = ["bind", "rbind", "rw", "private", "rprivate", "nosuid", "nodev", "noexec"];

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("unresolvable CDI device {0}: no spec in /etc/cdi or /var/run/cdi defines it")]
    Unknown(String),
    #[error("unresolvable CDI device {0}: multiple specs in the same directory define it")]
    Ambiguous(String),
    #[error("CDI device {device}: {edit} requires Docker 25 or newer with the cdi feature enabled")]
    Unsupported { device: String, edit: String },
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Spec {
    /// "example.com/gpu"
    kind: String,
    devices: Vec<SpecDevice>,
    /// For a container that has any of the devices.
    container_edits: Edits,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SpecDevice {
    name: String,
    container_edits: Edits,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Edits {
    /// "NAME=value"
    env: Option<Vec<String>>,
    device_nodes: Option<Vec<DeviceNode>>,
    mounts: Option<Vec<SpecMount>>,
    additional_gids: Option<Vec<u32>>,
    hooks: Option<Vec<Hook>>,
    #[serde(flatten)]
    others: BTreeMap<String, Value>,
}

/// A program of the node that the OCI runtime runs for the container. It is written as OCI has it.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Hook {
    #[serde(rename = "hookName", skip_serializing)]
    pub stage: Stage,
    path: PathBuf,
    args: Option<Vec<String>>,
    env: Option<Vec<String>>,
    timeout: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Stage {
    Prestart,
    CreateRuntime,
    CreateContainer,
    StartContainer,
    Poststart,
    Poststop,
}

/// Its type, numbers, owner and mode are those of the node's file.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct DeviceNode {
    path: String,
    host_path: Option<PathBuf>,
    permissions: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SpecMount {
    host_path: PathBuf,
    container_path: String,
    r#type: String,
    options: Option<Vec<String>>,
}

/// The specs in a folder. Those that cannot be read are left out: they may be another driver's.
pub fn read(folder: &Path) -> Vec<Spec> {
    let paths = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let is_spec = |path: &PathBuf| path.is_file() && path.extension().is_some_and(|it| it == "json" || it == "yaml");
    let spec = |path: PathBuf| {
        let spec = config_file::read(&path).map_err(anyhow::Error::from).and_then(|text| parse(&text));
        spec.inspect_err(|error| warn!(path = %path.display(), %error, "cannot read a CDI spec")).ok()
    };
    paths.filter(is_spec).filter_map(spec).collect()
}

fn parse(text: &str) -> anyhow::Result<Spec> {
    let value = user_files::documents::parse(text, "spec")?.into_iter().next().map(|document| document.value);
    Ok(serde_json::from_value(value.unwrap_or_default())?)
}

/// The container as Docker has to get it. `dockers_folders` are those in which Docker looks for specs: none without its feature.
pub fn apply(
    config: ContainerConfig,
    folders: &[Vec<Spec>],
    dockers_folders: &[String],
) -> Result<ContainerConfig, Error> {
    if dockers_folders.is_empty() { inject(config, folders, None) } else { Ok(with_variables(config, folders)) }
}

/// The container with the edits of its CDI devices in place of their names. `folders` has the specs of each of [`FOLDERS`].
/// Hooks are added to `hooks`, or else refused. Follows `InjectDevices` of the interface's library.
pub fn inject(
    mut config: ContainerConfig,
    folders: &[Vec<Spec>],
    mut hooks: Option<&mut Vec<Hook>>,
) -> Result<ContainerConfig, Error> {
    let mut seen = HashSet::new();
    for name in std::mem::take(&mut config.cdi_devices) {
        for edits in edits_of(&name, folders, &mut seen)? {
            let unsupported = |edit| Error::Unsupported { device: name.clone(), edit };
            edits.apply(&mut config).map_err(unsupported)?;
            for hook in edits.hooks.iter().flatten() {
                hooks.as_mut().ok_or_else(|| unsupported("containerEdits.hooks".into()))?.push(hook.clone());
            }
        }
    }
    Ok(config)
}

/// The container with the variables of its CDI devices. All else is left to Docker, which may have specs in other folders.
fn with_variables(mut config: ContainerConfig, folders: &[Vec<Spec>]) -> ContainerConfig {
    let mut seen = HashSet::new();
    for name in &config.cdi_devices {
        for edits in edits_of(name, folders, &mut seen).unwrap_or_default() {
            edits.set_variables(&mut config.env);
        }
    }
    config
}

/// The edits of a device, after those of its spec unless that was `seen` already.
fn edits_of<'a>(
    name: &str,
    folders: &'a [Vec<Spec>],
    seen: &mut HashSet<(usize, usize)>,
) -> Result<Vec<&'a Edits>, Error> {
    let (place, device) = find(name, folders)?;
    let of_spec = seen.insert(place).then(|| &folders[place.0][place.1].container_edits);
    Ok(of_spec.into_iter().chain([&device.container_edits]).collect())
}

/// A device, with the positions of its folder and its spec.
fn find<'a>(name: &str, folders: &'a [Vec<Spec>]) -> Result<((usize, usize), &'a SpecDevice), Error> {
    let (kind, own_name) = name.split_once('=').unwrap_or_default();
    for (folder, specs) in folders.iter().enumerate().rev() {
        let mut found =
            specs.iter().enumerate().filter(|(_, spec)| spec.kind == kind).filter_map(|(at, spec)| {
                Some(((folder, at), spec.devices.iter().find(|device| device.name == own_name)?))
            });
        match (found.next(), found.next()) {
            (Some(only), None) => return Ok(only),
            (Some(_), Some(_)) => return Err(Error::Ambiguous(name.to_owned())),
            (None, _) => {}
        }
    }
    Err(Error::Unknown(name.to_owned()))
}

impl Edits {
    fn set_variables(&self, env: &mut Vec<(String, String)>) {
        for variable in self.env.iter().flatten() {
            let (name, value) = variable.split_once('=').unwrap_or((variable.as_str(), ""));
            env.retain(|(own, _)| own != name);
            env.push((name.to_owned(), value.to_owned()));
        }
    }

    /// Each edit replaces what the container has under its name or path. Fails with the name of one that cannot be made.
    fn apply(&self, config: &mut ContainerConfig) -> Result<(), String> {
        let is_empty = |value: &Value| value.is_null() || value.as_array().is_some_and(Vec::is_empty);
        if let Some((name, _)) = self.others.iter().find(|(_, value)| !is_empty(value)) {
            return Err(format!("containerEdits.{name}"));
        }
        self.set_variables(&mut config.env);
        for DeviceNode { path, host_path, permissions } in self.device_nodes.iter().flatten() {
            let permissions = match permissions.as_str() {
                "" => "rwm",
                "none" => return Err("a device node without permissions".to_owned()),
                given => given,
            };
            config.devices.retain(|own| own.container_path != *path);
            config.devices.push(Device {
                host_path: host_path.clone().unwrap_or_else(|| path.into()),
                container_path: path.clone(),
                permissions: permissions.to_owned(),
            });
        }
        for mount in self.mounts.iter().flatten() {
            config.mounts.retain(|own| own.container_path != mount.container_path);
            config.mounts.push(mount.as_bind()?);
        }
        let groups = self.additional_gids.iter().flatten().filter(|gid| **gid != 0);
        config.security.groups.extend(groups.map(u32::to_string));
        Ok(())
    }
}

impl SpecMount {
    fn as_bind(&self) -> Result<Mount, String> {
        if !matches!(self.r#type.as_str(), "" | "bind" | "none") {
            return Err(format!("a mount of type {}", self.r#type));
        }
        let (host_path, container_path) = (self.host_path.clone(), self.container_path.clone());
        let mut mount = Mount { host_path, container_path, propagation: "rprivate", ..Default::default() };
        for option in self.options.iter().flatten() {
            match option.as_str() {
                "ro" => mount.read_only = true,
                "slave" | "rslave" => mount.propagation = "rslave",
                "shared" | "rshared" => mount.propagation = "rshared",
                other if BIND_OPTIONS.contains(&other) => {}
                other => return Err(format!("the mount option {other}")),
            }
        }
        Ok(mount)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GPUS: &str = "
kind: example.com/gpu
containerEdits: {env: [VISIBLE=none], mounts: [{hostPath: /lib/gpu, containerPath: /gpu, options: [ro, bind]}]}
devices:
- {name: a, containerEdits: {env: [VISIBLE=a], deviceNodes: [{path: /dev/gpu, hostPath: /dev/a}], hooks: []}}
- {name: b, containerEdits: {deviceNodes: [{path: /dev/b, permissions: r}], additionalGids: [0, 44]}}
- {name: hooked, containerEdits: {hooks: [{hookName: createContainer, path: /bin/x}]}}
";

    fn injected(names: &[&str], folders: &[&[&str]]) -> Result<ContainerConfig, Error> {
        let cdi_devices = names.iter().map(|name| format!("example.com/gpu={name}")).collect();
        let env = vec![("VISIBLE".to_owned(), "all".to_owned())];
        let specs = |texts: &&[&str]| texts.iter().map(|text| parse(text).unwrap()).collect();
        let folders: Vec<Vec<Spec>> = folders.iter().map(specs).collect();
        apply(ContainerConfig { cdi_devices, env, ..Default::default() }, &folders, &[])
    }

    #[test]
    fn a_container_gets_the_edits_of_its_devices_and_once_those_of_their_spec() {
        let config = injected(&["a", "b"], &[&[GPUS]]).unwrap();
        assert_eq!(config.env, [("VISIBLE".to_owned(), "a".to_owned())]);
        let shown = |it: &Device| format!("{}:{}:{}", it.host_path.display(), it.container_path, it.permissions);
        assert_eq!(config.devices.iter().map(shown).collect::<Vec<_>>(), ["/dev/a:/dev/gpu:rwm", "/dev/b:/dev/b:r"]);
        assert!(matches!(&config.mounts[..], [only] if only.read_only && only.container_path == "/gpu"));
        assert_eq!((config.security.groups.join(" "), config.cdi_devices.len()), ("44".to_owned(), 0));
    }

    #[test]
    fn a_docker_with_the_interface_gets_the_names_and_the_variables() {
        let cdi_devices = ["a", "hooked", "elsewhere"].map(|name| format!("example.com/gpu={name}")).to_vec();
        let before = ContainerConfig { cdi_devices, ..Default::default() };
        let expected = ContainerConfig { env: vec![("VISIBLE".to_owned(), "a".to_owned())], ..before.clone() };
        assert_eq!(apply(before, &[vec![parse(GPUS).unwrap()]], &FOLDERS.map(String::from)), Ok(expected));
    }

    #[test]
    fn a_later_folder_wins_and_what_cannot_be_done_is_refused() {
        let later =
            r#"{"kind": "example.com/gpu", "devices": [{"name": "a", "containerEdits": {"env": ["VISIBLE=z"]}}]}"#;
        assert_eq!(injected(&["a"], &[&[GPUS], &[later]]).unwrap().env[0].1, "z");
        assert!(matches!(injected(&["a"], &[&[GPUS, later]]), Err(Error::Ambiguous(_))));
        assert!(matches!(injected(&["c"], &[&[GPUS]]), Err(Error::Unknown(_))));
        assert_eq!(
            injected(&["hooked"], &[&[GPUS]]).unwrap_err().to_string(),
            "CDI device example.com/gpu=hooked: containerEdits.hooks requires Docker 25 or newer with the cdi feature enabled"
        );
    }
}
