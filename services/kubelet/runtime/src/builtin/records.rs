//! What is kept about each sandbox and container, as `record.json` in its folder.
//!
//! Records are not synced: a power cut ends all containers, and a folder without a readable record is removed.

use std::{fs, io, net::IpAddr, path::Path};

use files::Durability;
use jiff::Timestamp;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{file_error, programs::OciRuntime};
use crate::{Container, ContainerState, ContainerSummary, Error, PodKey, Resources, User};

const FILE: &str = "record.json";
/// What stands before a container's id in a pod's status.
pub const RUNTIME_NAME: &str = "forestay";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SandboxRecord {
    pub id: String,
    pub node: String,
    pub pod: PodKey,
    pub attempt: u32,
    pub created_at: Timestamp,
    pub ips: Vec<IpAddr>,
    pub host_ports: String,
    pub host_network: bool,
    /// The container that holds the namespace of processes, if they are shared.
    pub pause_id: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ContainerRecord {
    pub id: String,
    pub node: String,
    pub pod: PodKey,
    /// Empty for a sandbox's pause container.
    pub name: String,
    pub attempt: u32,
    pub sandbox_id: String,
    pub hash: String,
    pub failures: u32,
    pub image: String,
    pub image_id: String,
    pub image_digest: String,
    pub runtime: OciRuntime,
    pub cgroup_parent: String,
    pub resources: Resources,
    pub user: User,
    pub stop_signal: String,
    pub stdin: bool,
    pub stdin_once: bool,
    pub tty: bool,
    pub created_at: Timestamp,
    /// Of its first process, on the node.
    pub pid: i32,
    /// Set just before its start.
    pub started_at: Option<Timestamp>,
    /// Set once nothing of it runs.
    pub exit: Option<Exit>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Exit {
    pub code: i32,
    pub at: Timestamp,
    pub oom_killed: bool,
    /// Why it could not start, or has no exit code of its own.
    pub error: String,
}

impl ContainerRecord {
    pub fn is_running(&self) -> bool {
        self.started_at.is_some() && self.exit.is_none()
    }

    /// Whether its input ends with that of the first who attaches.
    pub fn closes_stdin(&self) -> bool {
        self.stdin_once && !self.tty
    }

    pub fn summary(&self) -> ContainerSummary {
        ContainerSummary {
            id: self.id.clone(),
            pod: self.pod.clone(),
            container: Some(self.name.clone()),
            attempt: self.attempt,
            running: self.is_running(),
            ips: Vec::new(),
            host_ports: String::new(),
        }
    }

    pub fn status(self) -> Container {
        let state = match (&self.exit, self.started_at) {
            (Some(_), _) => ContainerState::Exited,
            (None, Some(_)) => ContainerState::Running,
            (None, None) => ContainerState::Created,
        };
        let (finished_at, exit) = (self.exit.as_ref().map(|exit| exit.at), self.exit.unwrap_or_default());
        Container {
            id: self.id,
            runtime: RUNTIME_NAME.to_owned(),
            name: self.name,
            attempt: self.attempt,
            sandbox_id: self.sandbox_id,
            image: self.image,
            image_id: if self.image_digest.is_empty() { self.image_id } else { self.image_digest },
            state,
            created_at: self.created_at,
            started_at: self.started_at,
            finished_at,
            exit_code: exit.code,
            oom_killed: exit.oom_killed,
            is_unknown: false,
            error: exit.error,
            hash: self.hash,
            failures: self.failures,
            resources: Some(self.resources),
            user: Some(self.user),
            stop_signal: self.stop_signal,
        }
    }
}

pub fn new_id() -> String {
    hex::encode(rand::random::<[u8; 32]>())
}

pub fn write(dir: &Path, record: &impl Serialize) -> Result<(), Error> {
    let path = dir.join(FILE);
    let write = || files::write(&path, serde_json::to_vec(record)?, 0o600, Durability::Unsynced);
    write().map_err(file_error(&path))
}

/// The name of each folder in `parent`, with its record; None if that is missing or damaged.
pub fn read_all<T: DeserializeOwned>(parent: &Path) -> Result<Vec<(String, Option<T>)>, Error> {
    let read = |entry: io::Result<fs::DirEntry>| {
        let entry = entry?;
        // trusted: written only by the kubelet
        let record = match fs::read(entry.path().join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            bytes => serde_json::from_slice(&bytes?).ok(),
        };
        Ok((entry.file_name().to_string_lossy().into_owned(), record))
    };
    fs::read_dir(parent).and_then(|entries| entries.map(read).collect()).map_err(file_error(parent))
}
