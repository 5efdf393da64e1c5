//! Cluster-wide flags that are changed through the API (docs/design/0027).
//!
//! The store has the changes. Each machine follows them, keeps them in a file, and lays them over its flags at every
//! start. A machine that cannot run with them keeps its earlier values, and reports why.

mod follower;
mod on_master;
mod on_node;
mod saved;
mod service;
pub mod values;

use std::{convert::Infallible, sync::Arc};

use forestay_machine::local_machine::LocalMachine;
use forestay_operations::store_records::Records;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use self::values::SharedFlags;

pub use self::{
    saved::{Saved, end_trial},
    service::server,
};

/// The key of the [`Changed`] settings.
const CHANGED: &str = "settings/changed";
/// The key with the id of the master that is restarting for them.
const RESTARTING: &str = "settings/restarting";
/// The prefix of both.
const FOLLOWED: &str = "settings/";
/// The prefix of each master's [`Report`], by id.
const MASTER_REPORTS: &str = "settings-reports/masters/";
/// The prefix of the reports of nodes that have refused, by name.
const NODE_REPORTS: &str = "settings-reports/nodes/";

/// What a process is to its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Machine {
    Up,
    /// A master of `up --masters`.
    SupervisedMaster,
    Master,
    /// A node of `up --masters`.
    SupervisedNode,
    Node,
}

impl Machine {
    pub fn command(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Master | Self::SupervisedMaster => "master",
            Self::Node | Self::SupervisedNode => "node",
        }
    }

    pub fn is_node(self) -> bool {
        matches!(self, Self::Node | Self::SupervisedNode)
    }
}

/// All settings that were ever changed through the API.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Changed {
    generation: u64,
    values: values::Values,
}

/// How far a machine is with a generation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Report {
    generation: u64,
    /// Why it does not run with it; empty if it does.
    reason: String,
    has_refused: bool,
}

/// Follows the changes. To be run for as long as all roles of the process run.
pub async fn follow(
    local: &LocalMachine,
    saved: Option<&Saved>,
    current: watch::Sender<Arc<impl SharedFlags>>,
) -> Infallible {
    let Some(saved) = saved else { return std::future::pending().await };
    let follower = follower::Follower::new(saved.clone(), current);
    match local.store.clone() {
        Some(store) => on_master::run(Records(store), follower).await,
        None => on_node::run(local, follower).await,
    }
}
