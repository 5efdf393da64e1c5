//! The checks and the rollback of `forestay up --join`.

use std::time::Duration;

use anyhow::{Result, ensure};
use forestay_data_dir::{
    master_state::{self, has_store},
    swap,
    unfinished::{self, Operation},
};
use forestay_machine::{
    calls::{self, master_url},
    local_machine::LocalMachine,
};
use forestay_pki::certificates::Holder;
use objects::condition;
use process_runtime::ports_and_paths::API;
use proto::k8s::core::v1::Node;
use raft_store::{Member, membership_requests};
use tonic::Status;
use tracing::warn;

use super::{options::JoinFlags, retry_until_accepted};
use crate::peer_port;

/// A role that fails within this time after the join is taken to be unable to run on this machine.
pub const TRIAL: Duration = Duration::from_secs(120);

/// # Errors
/// Returns an error if this machine has its own one-machine cluster, and the token is for another.
pub fn check_has_no_other_cluster(local: &LocalMachine, flags: &JoinFlags) -> Result<()> {
    let Some((address, token)) = flags.target()? else { return Ok(()) };
    ensure!(
        !has_store(&local.data_dir)
            || peer_port::is_needed(&local.directories())
            || local.certificates().has_trusted(&token.authority)?,
        "cannot join {address}, because {} contains another cluster: remove --join to keep that cluster, or delete it \
         with `forestay reset`",
        local.data_dir.display()
    );
    Ok(())
}

/// Waits while a ready Node at another address has this machine's name. A master issues its own node certificate, so
/// the cluster would not reject the name.
///
/// # Errors
/// Returns an error if that Node stays ready, or the master at `address` does not respond.
pub async fn until_name_is_free(local: &LocalMachine, address: &str) -> Result<()> {
    let remote = LocalMachine { servers: vec![master_url(address, API.default)], ..local.clone() };
    let (client, name, own) =
        (remote.client_as(&Holder::Admin)?, local.node_name(), local.advertise_address().to_string());
    retry_until_accepted(|| async {
        let status = match client.get::<Node>("", &name).await {
            Ok(node) => node.status.unwrap_or_default(),
            Err(api_client::Error::NotFound(_)) => return Ok(()),
            Err(error) => return Err(Status::unavailable(format!("cannot look up node {name}: {error}"))),
        };
        let is_ready = status.conditions.iter().any(|it| it.r#type == condition::READY && it.status == condition::TRUE);
        if is_ready && status.addresses.iter().all(|known| known.address != own) {
            return Err(Status::unavailable(format!(
                "a node named {name} is ready at another address: stop that machine, or choose another --node-name"
            )));
        }
        Ok(())
    })
    .await
}

/// Leaves the cluster while `store` still votes: the first of two masters could not remove it later. Returns whether
/// that succeeded.
pub async fn withdraw(local: &LocalMachine, store: &Member, stores: &[String]) -> bool {
    let Ok(peering) = calls::peering(local) else { return false };
    // The promotion of this member may be in progress, and members change one at a time.
    for url in stores.iter().cycle().take(stores.len() + 2) {
        match membership_requests::leave(url, &peering, store.member_id()).await {
            Err(status) if status.code() != tonic::Code::NotFound => {
                warn!(%url, reason = calls::status_text(&status), "cannot undo the join");
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            _ => return true,
        }
    }
    false
}

/// Removes the closed store of a master that has withdrawn, so that the same command can join again.
///
/// # Errors
/// Returns an error if the data directory cannot be written.
pub async fn discard(local: &LocalMachine) -> Result<()> {
    let _maintenance = swap::lock(&local.data_dir).await?;
    unfinished::begin(&local.data_dir, Operation::Join)?;
    master_state::remove(&local.data_dir)?;
    warn!("the join did not finish, so this machine left the cluster: run the same command to try again");
    Ok(())
}
