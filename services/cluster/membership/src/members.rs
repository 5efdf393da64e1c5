//! Cluster membership: lists the masters, removes one, and keeps the addresses of their stores.

use std::{convert::Infallible, fs, io, path::Path, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use forestay_data_dir::master_state::KNOWN_NAMES;
use forestay_machine::{
    calls::{master_url, peering, status_text},
    local_machine::LocalMachine,
};
use futures::{StreamExt, stream::FuturesUnordered};
use process_runtime::{ports_and_paths, tls::write_private};
use raft_store::{Member, StoredMember, membership_requests};
use tonic::Code;
use tracing::{info, warn};

use crate::replaced;

/// How often to update the saved peer addresses.
const PEER_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Saves the peers' addresses, for `forestay reset`, which runs while the store is stopped.
pub async fn follow_peers(store: &Member, known_stores: &Path) -> Infallible {
    let (mut written, mut is_failing) = (String::new(), false);
    loop {
        // An empty list would tell `reset` and `recover` that there is nobody to ask.
        let Ok(members) = store.members() else {
            process_runtime::tick::sleep(PEER_CHECK_INTERVAL).await;
            continue;
        };
        let others =
            members.iter().filter(|member| member.id != store.member_id()).flat_map(|member| &member.peer_ur_ls);
        let others = others.fold(format!("{}\n", store.options().name), |text, url| text + url + "\n");
        if others != written {
            let named =
                members.iter().flat_map(|it| it.peer_ur_ls.iter().map(move |url| format!("{url} {}\n", it.name)));
            let saved = write_private(&known_stores.with_file_name(KNOWN_NAMES), &named.collect::<String>());
            match saved.and_then(|()| write_private(known_stores, &others)) {
                Ok(()) => (written, is_failing) = (others, false),
                Err(_) if is_failing => {}
                Err(error) => {
                    is_failing = true;
                    warn!(%error, "cannot save the addresses of the other masters; retrying");
                }
            }
        }
        process_runtime::tick::sleep(PEER_CHECK_INTERVAL).await;
    }
}

/// What becomes of the cluster's data if a stopped master's copy is deleted.
#[derive(Debug, PartialEq, Eq)]
pub enum Copies {
    /// This master is the whole cluster.
    NoOtherMembers,
    /// The cluster was recovered or restored without this master, and may lack writes that it has.
    Replaced,
    /// Another member answers.
    Elsewhere,
    /// The other members, with these peer URLs, do not answer.
    MayBeLast(Vec<String>),
}

/// Asks the other masters of this one, whose process is stopped.
///
/// # Errors
/// Where this master's store or certificates cannot be read.
pub async fn other_copies(local: &LocalMachine) -> Result<Copies> {
    let own = StoredMember::read(&local.directories().store())?;
    let (_, stores) = other_stores(local, &own)?;
    if replaced::recorded(local).is_some() {
        return Ok(Copies::Replaced);
    }
    if stores.is_empty() {
        return Ok(Copies::NoOtherMembers);
    }
    let peering = &peering(local)?;
    let ask = |url: String| async move { (membership_requests::describe(&url, peering).await, url) };
    let mut answers: FuturesUnordered<_> = stores.iter().cloned().map(ask).collect();
    while let Some((answer, url)) = answers.next().await {
        let Ok(answer) = answer else { continue };
        if replaced::successor_in(&answer, &url, (own.cluster_id, own.revision)).is_some() {
            return Ok(Copies::Replaced);
        }
        // A master of 0.2 tells no revision: it may have been restored, and `leave` finds out.
        if answer.cluster_id == own.cluster_id || (answer.revision == 0 && answer.successor.is_none()) {
            return Ok(Copies::Elsewhere);
        }
    }
    Ok(Copies::MayBeLast(stores))
}

/// Removes this master, whose process is stopped, from the cluster.
///
/// # Errors
/// Where the others do not answer, or have no quorum without this one, as one of two masters.
pub async fn leave(local: &LocalMachine) -> Result<()> {
    let own = StoredMember::read(&local.directories().store())?;
    let (name, stores) = other_stores(local, &own)?;
    if stores.is_empty() {
        return Ok(());
    }
    let peering = peering(local)?;
    for store in &stores {
        let Err(status) = membership_requests::leave(store, &peering, own.member_id).await else {
            info!(master = name, "removed this master from the cluster");
            return Ok(());
        };
        if status.code() == Code::NotFound {
            // It was removed before.
            return Ok(());
        }
        let reason = status_text(&status);
        ensure!(
            membership_requests::list(store, &peering).await.is_err(),
            "the other masters have no quorum without this one ({reason}) and may be missing its writes: start this \
             master again, remove it with `forestay members --remove {name}`, then reset it; use --force to reset it \
             anyway"
        );
        warn!(store, reason, "another master is not responding");
    }
    bail!("the other masters stopped responding: run this command again")
}

/// This master's name as a member, and the peer URLs of the other members.
pub fn other_stores(local: &LocalMachine, own: &StoredMember) -> Result<(String, Vec<String>)> {
    let read = |path: &Path| match fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        text => text.with_context(|| format!("cannot read the addresses of the other masters in {}", path.display())),
    };
    let (known, joined) = (read(&local.directories().known_stores())?, read(&local.directories().joined())?);
    let name = known.lines().next().map_or_else(|| local.node_name(), str::to_owned);
    Ok((name, known_peers(&known, &joined, own)))
}

/// The saved peers. A master that has just joined, or was just joined, may have saved none yet: its store lists them,
/// or it knows through which it joined.
fn known_peers(known: &str, joined: &str, own: &StoredMember) -> Vec<String> {
    let saved: Vec<String> = known.lines().skip(1).map(str::to_owned).collect();
    if !saved.is_empty() {
        return saved;
    }
    if !own.members.iter().any(|(id, _)| *id == own.member_id) {
        return joined.lines().map(str::to_owned).collect();
    }
    own.members.iter().filter(|(id, _)| *id != own.member_id).flat_map(|(_, peer)| peer.peer_urls.clone()).collect()
}

/// Lists the masters with their state and addresses, after removing one with `--remove`.
///
/// # Errors
/// Where no master answers, or the change is refused.
pub async fn members(local: &LocalMachine, at: Option<&str>, remove: Option<&str>) -> Result<String> {
    let address = at.map_or_else(|| local.peer_url(), |at| master_url(at, ports_and_paths::STORE_PEER.default));
    let peering = peering(local)?;
    let members = match remove {
        Some(name) => membership_requests::remove(&address, &peering, name).await,
        None => membership_requests::list(&address, &peering).await,
    };
    let members = members
        .map_err(|status| anyhow::anyhow!("request to the master at {address} failed: {}", status_text(&status)))?;
    let mut text = String::new();
    for member in members {
        let part = match (member.leads, member.votes) {
            (true, _) => "leads",
            (false, true) => "votes",
            (false, false) => "learns",
        };
        text.push_str(&format!("{}\t{part}\t{}\n", member.name, member.peer_urls.join(",")));
    }
    Ok(text)
}

/// Waits until `count` masters vote. Returns at once if this machine's store does not respond.
///
/// # Errors
/// Returns an error if the store's certificates cannot be read.
pub async fn wait_for_voters(local: &LocalMachine, count: usize) -> Result<()> {
    let (address, peering) = (local.peer_url(), peering(local)?);
    while let Ok(members) = membership_requests::list(&address, &peering).await
        && members.iter().filter(|member| member.votes).count() < count
    {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proto::forestay::raft::v1::Peer;

    use super::*;

    #[test]
    fn a_master_that_is_reset_knows_whom_to_leave() {
        let peer = |id| (id, Peer { peer_urls: vec![format!("https://{id}:2380")], ..Peer::default() });
        let own = |members| StoredMember { cluster_id: 7, member_id: 3, revision: 1, members };
        let (saved, joined) = ("m3\nhttps://a:2380\nhttps://b:2380\n", "https://first:2380\n");
        assert_eq!(known_peers(saved, joined, &own(vec![])), ["https://a:2380", "https://b:2380"]);
        // It has just joined, and has not yet saved the peers, or not even its own name.
        assert_eq!(known_peers("m3\n", joined, &own(vec![])), ["https://first:2380"]);
        assert_eq!(known_peers("", joined, &own(vec![])), ["https://first:2380"]);
        assert_eq!(known_peers("m3\n", "", &own(vec![peer(1), peer(3)])), ["https://1:2380"]);
        assert!(known_peers("m3\n", joined, &own(vec![peer(3)])).is_empty(), "all others were removed");
    }
}
