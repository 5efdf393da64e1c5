//! Calls CNI plugins, for a runtime that does not do so itself.
//!
//! Each sandbox has a record. It is written before the first plugin is called and removed after the last has undone its
//! work, so a kubelet that is killed in between leaks no address.

mod config;
mod plugin;

use std::{
    fs, io,
    net::IpAddr,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use files::Durability;
use kubelet_host::{config_file, state_file, tasks};
use objects::ip_family::{Cidrs, Family};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{Error, SandboxConfig, namespace::NetworkNamespace, one_of_each_family};
use config::{INTERFACE, NetworkConfig, program};

/// For ADD and DEL. Plugins wait for their agents and for the API.
const CALL_TIMEOUT: Duration = Duration::from_secs(120);
/// For VERSION and STATUS.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

/// Where CNI's files are.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CniFolders {
    pub bin_dirs: Vec<PathBuf>,
    pub conf_dir: PathBuf,
}

impl Default for CniFolders {
    fn default() -> Self {
        Self { bin_dirs: vec!["/opt/cni/bin".into(), "/usr/lib/cni".into()], conf_dir: "/etc/cni/net.d".into() }
    }
}

/// All that is needed to disconnect a sandbox, also after the node's configuration has changed.
#[derive(Clone, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    network: NetworkConfig,
    pod_arguments: String,
    capability_arguments: Map<String, Value>,
    /// None until all plugins have succeeded.
    result: Option<Value>,
}

/// The version of a configuration, and its plugins with their times of change.
type Checked = (String, Vec<(PathBuf, Option<SystemTime>)>);

pub struct Cni {
    folders: CniFolders,
    records: PathBuf,
    primary_family: Family,
    pod_cidr: Mutex<Option<Cidrs>>,
    /// What has answered VERSION well.
    checked: Mutex<Checked>,
}

impl Cni {
    pub fn new(folders: CniFolders, kubelet_dir: &Path, primary_family: Family) -> Self {
        let records = kubelet_dir.join("cni-records");
        Self { folders, records, primary_family, pod_cidr: Mutex::default(), checked: Mutex::default() }
    }

    pub fn set_pod_cidr(&self, cidrs: Cidrs) {
        *self.pod_cidr.lock() = Some(cidrs);
    }

    /// The configuration whose file is the first by name.
    fn network(&self) -> Result<NetworkConfig, String> {
        let folder = &self.folders.conf_dir;
        let files = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
        let is_config =
            |path: &PathBuf| path.extension().is_some_and(|end| end == "conf" || end == "conflist" || end == "json");
        let none = || format!("no network config found in {}: install a network add-on", folder.display());
        let path = files.filter(is_config).min().ok_or_else(none)?;
        let read = config_file::read(&path)
            .map_err(|error| error.to_string())
            .and_then(|text| NetworkConfig::parse(text.as_bytes()));
        read.map_err(|error| format!("{}: {error}", path.display()))
    }

    /// # Errors
    /// Why no pod can be connected now.
    pub(crate) async fn check(&self) -> Result<(), String> {
        let network = self.network()?;
        self.check_programs(&network).await?;
        for plugin in network.plugins.iter().filter(|_| network.is_at_least("1.1.0")) {
            let request = network.request(plugin, &Map::new(), None);
            self.call(program(plugin), "STATUS", &[], &request, CHECK_TIMEOUT).await?;
        }
        Ok(())
    }

    /// For a runtime that calls the plugins itself: it judges their configuration and status, but not their programs.
    pub async fn problem_of_programs(&self) -> Option<String> {
        self.check_programs(&self.network().ok()?).await.err()
    }

    /// Each plugin is there, and answers VERSION well. It is asked again once its file has changed.
    async fn check_programs(&self, network: &NetworkConfig) -> Result<(), String> {
        let mut now: Checked = (network.cni_version.clone(), Vec::new());
        for plugin in &network.plugins {
            let path = plugin::find(&self.folders.bin_dirs, program(plugin))?;
            let changed = fs::metadata(&path).and_then(|file| file.modified()).ok();
            now.1.push((path, changed));
        }
        if *self.checked.lock() == now {
            return Ok(());
        }
        let version = json!(network.cni_version);
        for name in network.plugins.iter().map(program) {
            let answer = self.call(name, "VERSION", &[], &json!({"cniVersion": version}), CHECK_TIMEOUT).await?;
            if !answer["supportedVersions"].as_array().is_some_and(|versions| versions.contains(&version)) {
                return Err(format!("plugin {name:?} does not support cniVersion {version}: upgrade the plugin"));
            }
        }
        *self.checked.lock() = now;
        Ok(())
    }

    /// Connects a sandbox, and returns its addresses. After an error it has to be [disconnected](Self::delete).
    ///
    /// # Errors
    /// A plugin is missing or fails, or the record cannot be written.
    pub async fn add(
        &self,
        id: &str,
        namespace: &NetworkNamespace,
        config: &SandboxConfig,
    ) -> Result<Vec<IpAddr>, Error> {
        if let Some(ips) = self.addresses(id)? {
            return Ok(ips);
        }
        self.delete(id, namespace).await?;
        let pod_cidr = *self.pod_cidr.lock();
        let mut record = Record {
            network: self.network().map_err(Error::Refused)?,
            pod_arguments: config::pod_arguments(id, config),
            capability_arguments: config::capability_arguments(config, pod_cidr).map_err(Error::Refused)?,
            result: None,
        };
        // One that is missing could not undo its work, either.
        for plugin in &record.network.plugins {
            plugin::find(&self.folders.bin_dirs, program(plugin)).map_err(Error::Refused)?;
        }
        self.save(id, record.clone()).await?;
        let mut result = None;
        for plugin in &record.network.plugins {
            result = Some(self.call_for(id, namespace, &record, plugin, "ADD", result.as_ref()).await?);
        }
        let ips = one_of_each_family(result.iter().flat_map(config::addresses), self.primary_family);
        if ips.is_empty() {
            return Err(Error::Refused(format!(
                "the plugins for network {:?} did not assign an address to {INTERFACE}",
                record.network.name
            )));
        }
        record.result = result;
        self.save(id, record).await?;
        Ok(ips)
    }

    /// Disconnects a sandbox, if it has a record.
    ///
    /// # Errors
    /// A plugin is missing or fails. The record stays for another try.
    pub async fn delete(&self, id: &str, namespace: &NetworkNamespace) -> Result<(), Error> {
        let Some(record) = self.record(id)? else { return Ok(()) };
        if let Err(error) = self.undo(id, namespace, &record).await {
            // A mistake in the configuration fails DEL as it has failed ADD, until the corrected one is used.
            let is_corrected = |now: &NetworkConfig| record.result.is_none() && *now != record.network;
            let network = self.network().ok().filter(is_corrected).ok_or(error)?;
            self.undo(id, namespace, &Record { network, ..record }).await?;
        }
        match fs::remove_file(self.path(id)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(self.record_error(id, &error)),
            _ => Ok(()),
        }
    }

    async fn undo(&self, id: &str, namespace: &NetworkNamespace, record: &Record) -> Result<(), Error> {
        let result = record.result.as_ref().filter(|_| record.network.is_at_least("0.4.0"));
        for plugin in record.network.plugins.iter().rev() {
            self.call_for(id, namespace, record, plugin, "DEL", result).await?;
        }
        Ok(())
    }

    /// None unless the sandbox is connected.
    ///
    /// # Errors
    /// Its record cannot be read.
    pub fn addresses(&self, id: &str) -> Result<Option<Vec<IpAddr>>, Error> {
        let result = self.record(id)?.and_then(|record| record.result);
        Ok(result.map(|result| one_of_each_family(config::addresses(&result), self.primary_family)))
    }

    /// The sandboxes that have a record.
    pub fn ids(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.records).into_iter().flatten().flatten();
        entries.filter_map(|entry| Some(entry.file_name().to_str()?.strip_suffix(".json")?.to_owned())).collect()
    }

    async fn call_for(
        &self,
        id: &str,
        namespace: &NetworkNamespace,
        record: &Record,
        plugin: &Map<String, Value>,
        command: &str,
        previous: Option<&Value>,
    ) -> Result<Value, Error> {
        let path = if let NetworkNamespace::At(path) = namespace { path.display().to_string() } else { String::new() };
        let sandbox = [
            ("CNI_CONTAINERID", id),
            ("CNI_NETNS", &path),
            ("CNI_IFNAME", INTERFACE),
            ("CNI_ARGS", &record.pod_arguments),
        ];
        let request = record.network.request(plugin, &record.capability_arguments, previous);
        self.call(program(plugin), command, &sandbox, &request, CALL_TIMEOUT).await.map_err(Error::Refused)
    }

    async fn call(
        &self,
        name: &str,
        command: &str,
        sandbox: &[(&str, &str)],
        request: &Value,
        limit: Duration,
    ) -> Result<Value, String> {
        let folders: Vec<_> = self.folders.bin_dirs.iter().map(|folder| folder.to_string_lossy()).collect();
        let folders = folders.join(":");
        let environment = [&[("CNI_COMMAND", command), ("CNI_PATH", &folders)], sandbox].concat();
        let answer = plugin::run(&plugin::find(&self.folders.bin_dirs, name)?, &environment, request, limit).await;
        answer.map_err(|error| format!("plugin {name:?} failed ({command}): {error}"))
    }

    fn path(&self, id: &str) -> PathBuf {
        self.records.join(format!("{id}.json"))
    }

    fn record(&self, id: &str) -> Result<Option<Record>, Error> {
        state_file::read(&self.path(id)).map_err(|error| self.record_error(id, &error))
    }

    async fn save(&self, id: &str, record: Record) -> Result<(), Error> {
        let path = self.path(id);
        let saved = tasks::blocking(move || state_file::write(&path, &record, Durability::Intact)).await;
        saved.map_err(io::Error::other).flatten().map_err(|error| self.record_error(id, &error))
    }

    fn record_error(&self, id: &str, error: &io::Error) -> Error {
        Error::Refused(format!("cannot access the pod's network record {}: {error}", self.path(id).display()))
    }
}
