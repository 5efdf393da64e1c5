//! Cluster-wide flags that are changed through the API (docs/design/0027).
//!
//! The store has the changes. Each machine follows them, keeps them in a file, and lays them over its flags at every
//! start. A machine that cannot run with them keeps its earlier values, and reports why.

mod follower;
mod on_master;
mod on_node;
pub mod previous_addresses;
mod saved;
mod service;
pub mod values;

use std::{convert::Infallible, sync::Arc};

use forestay_machine::local_machine::LocalMachine;
use forestay_operations::store_records::Records;
use tokio::sync::watch;

use self::values::SharedFlags;

pub use self::{
    saved::{Saved, end_trial},
    service::server,
};
use crate::{
    master,
    plans::settings::{Changed, Report},
};

/// What a process is to its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Machine {
    Up,
    /// `up` with other masters. As on a master, the cluster's settings override its flags.
    UpWithPeers,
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
            Self::Up | Self::UpWithPeers => "up",
            Self::Master | Self::SupervisedMaster => "master",
            Self::Node | Self::SupervisedNode => "node",
        }
    }

    pub fn is_node(self) -> bool {
        matches!(self, Self::Node | Self::SupervisedNode)
    }
}

/// Follows the changes. To be run for as long as all roles of the process run.
pub async fn follow(
    local: &LocalMachine,
    saved: Option<&Saved>,
    current: watch::Sender<Arc<impl SharedFlags>>,
) -> Infallible {
    let Some(saved) = saved else { std::future::pending::<!>().await };
    let follower = follower::Follower::new(saved.clone(), current);
    match local.store.clone() {
        Some(store) => on_master::run(&master::engine(local, &store), Records(store), follower).await,
        None => on_node::run(local, follower).await,
    }
}
