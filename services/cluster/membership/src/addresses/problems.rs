//! What a master tells `stay doctor` and its log about addresses.

use std::{fmt, net::IpAddr, time::Duration};

use anyhow::Result;
use forestay_machine::{calls::has_quorum, local_machine::LocalMachine};
use process_runtime::{ports_and_paths, shutdown::Shutdown};
use prost::Message;
use proto::forestay::cluster::v1::{AddressProblem, StatusResponse};
use raft_store::Member;
use tonic::{Code, Status};
use tracing::warn;

use super::{detect::Network, follow, virtual_address};
use crate::replaced;

const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long the others usually take to find a master that has moved.
const SEARCH_TIME: Duration = Duration::from_secs(4);

pub struct Problem {
    pub what: String,
    pub remedy: String,
}

impl From<Problem> for AddressProblem {
    fn from(Problem { what, remedy }: Problem) -> Self {
        Self { what: what.replace('\n', " "), remedy }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.what, self.remedy)
    }
}

/// The first problem of this master's addresses.
pub async fn of_master(local: &LocalMachine, virtual_address: Option<IpAddr>) -> Option<Problem> {
    match of_own_address(local) {
        None => virtual_address::problem(local, virtual_address?).await,
        problem => problem,
    }
}

fn of_own_address(local: &LocalMachine) -> Option<Problem> {
    if Network::read().is_some_and(|network| follow::is_lost(local, &network)) {
        return Some(lost(local));
    }
    let (before, now) = (local.store.as_ref()?.outdated_peer_urls()?.join(", "), local.peer_url());
    Some(Problem {
        what: format!("master {} has moved from {before} to {now}, and the other masters have not found it", local.node_name()),
        remedy: "if the other masters have moved too, run `forestay reconnect` on this master with their new addresses; otherwise check that they are running, support address changes, and can reach this master".to_owned(),
    })
}

pub fn lost(local: &LocalMachine) -> Problem {
    let remedy = match follow::pinning_flag(local) {
        Some(flag) => {
            format!(
                "{flag} pins the address: restore that address on the machine, or change or remove the flag and restart"
            )
        }
        None => "the machine recovers automatically once it has a new address with a default route".to_owned(),
    };
    Problem { what: format!("{} no longer has its address {}", local.node_name(), local.advertise_address()), remedy }
}

/// Waits while a changed address keeps this master from the others. Meanwhile the API's port tells administrators so.
///
/// # Errors
/// Where the port is in use, or certificates are missing.
pub async fn until_reconnected(local: &LocalMachine, store: &Member, shutdown: &Shutdown) -> Result<()> {
    let Some(problem) = of_own_address(local) else { return Ok(()) };
    let stop = shutdown.child();
    let waiting = async {
        while !has_quorum(store).await {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    };
    let refusing = async {
        tokio::time::sleep(SEARCH_TIME).await;
        warn!("{problem}");
        let (text, name) = (problem.to_string(), local.node_name());
        let status = StatusResponse { name, address_problem: Some(problem.into()), ..StatusResponse::default() };
        let status = Status::with_details(Code::Unavailable, text, status.encode_to_vec().into());
        replaced::refuse_requests(local, status, &stop).await
    };
    tokio::select! {
        () = waiting => stop.trigger(),
        () = shutdown.triggered() => {}
        ended = refusing => ended?,
    }
    // Another task closes the listener.
    let api = local.listen(local.api_port);
    let closing = async {
        while ports_and_paths::check_free(ports_and_paths::API, api.ip(), api.port()).is_err() {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    };
    _ = tokio::time::timeout(SEARCH_TIME, closing).await;
    Ok(())
}
