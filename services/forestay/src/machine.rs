//! Starts `forestay up` alone, or as one of several masters.

use anyhow::{Result, bail};
use forestay_config::{
    command_flags::{MasterFlags, SupervisionFlags},
    settings::Settings,
};
use forestay_data_dir::{master_state::has_store, swap, unfinished};
use forestay_membership::{
    join::{self, options::JoinFlags},
    peer_port,
};
use forestay_rollouts::shared_settings::Machine;
use process_runtime::shutdown::Shutdown;

use crate::{master, up::up};

/// Runs a machine that is both master and node until `shutdown`.
///
/// # Errors
/// Returns an error if it cannot start or join, or if a role exits by itself.
pub async fn run(settings: Settings, joining: JoinFlags, shutdown: Shutdown) -> Result<()> {
    // A restore or recovery may be changing the files that decide this.
    let maintenance = tokio::select! {
        lock = swap::lock_if_present(&settings.data_dir) => lock?,
        () = shutdown.triggered() => return Ok(()),
    };
    join::machine::check_has_no_other_cluster(&settings.local(), &joining)?;
    let has_peers = joining.join.is_some() || peer_port::is_needed(&settings.directories());
    settings.check_up_keeps_node(has_peers)?;
    if has_peers && joining.join.is_none() && !has_store(&settings.data_dir) {
        unfinished::check_complete_or_new(&settings.data_dir)?;
        bail!(
            "this machine's master was reset: to rejoin with its pods and volumes, use the command that `forestay token \
             create --for machine --print-join-command` prints on another machine; to create a new cluster, run \
             `forestay reset` first"
        );
    }
    drop(maintenance);
    if !has_peers {
        return up(settings, shutdown).await;
    }
    let supervision = SupervisionFlags { supervised: false };
    let flags = MasterFlags { settings, init: false, joining, peer_store: None, supervision };
    master::run_as(Machine::UpWithPeers, flags, shutdown).await
}
