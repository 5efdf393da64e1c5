//! Chooses the API servers for the node of `forestay up`: its own, unless the store on this machine has no leader.
//!
//! A node that stayed with another master would be interrupted when that machine fails.

use std::{convert::Infallible, time::Duration};

use forestay_machine::{calls::has_quorum, local_machine::LocalMachine};
use process_runtime::tls::{Servers, endpoints};
use raft_store::Member;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// A switch closes connections, so a slow election gets this much additional time.
const ELECTION_GRACE: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The time for this master's caches and routing tables to catch up, before open connections move back to it.
const RETURN_DELAY: Duration = Duration::from_secs(15);

type Server = (String, u16);

/// `servers` must initially list only this machine's API server. The others come from the store, so they are known
/// without a quorum, and include no master from before a recovery.
pub async fn follow(local: &LocalMachine, store: &Member, servers: Option<&Servers>) -> Infallible {
    let Some(servers) = servers else { std::future::pending::<!>().await };
    let own = servers.all();
    loop {
        until_cut_off(store).await;
        let members = store.members().unwrap_or_default().into_iter();
        let voters = members.filter(|member| member.id != store.member_id() && !member.is_learner);
        let hosts = voters.flat_map(|member| endpoints(&member.peer_ur_ls).unwrap_or_default());
        let others: Vec<Server> =
            hosts.map(|(host, _)| (host, local.api_port)).filter(|server| !own.contains(server)).collect();
        if others.is_empty() {
            continue;
        }
        warn!("this master cannot reach a leader; its node is switching to the other API servers");
        loop {
            switch(servers, &own, &others);
            while !has_quorum(store).await {
                sleep(RETRY_DELAY).await;
            }
            servers.set([own.as_slice(), others.as_slice()].concat());
            servers.refuse(Vec::new());
            if timeout(RETURN_DELAY, until_cut_off(store)).await.is_err() {
                break;
            }
        }
        switch(servers, &others, &own);
        info!("the node is using this machine's API server again");
    }
}

async fn until_cut_off(store: &Member) {
    loop {
        store.until_leaderless().await;
        if !matches!(timeout(ELECTION_GRACE, has_quorum(store)).await, Ok(true)) {
            return;
        }
    }
}

/// Also closes the connections to `from`, whose streams could otherwise stay open without updates.
fn switch(servers: &Servers, from: &[Server], to: &[Server]) {
    servers.set(to.to_vec());
    servers.refuse(from.to_vec());
}
