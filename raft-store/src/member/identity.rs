//! The identity of a member: read from its data directory, or determined before it first takes part in the cluster.

use std::{collections::BTreeMap, io, ops::ControlFlow, path::Path, time::Duration};

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use futures::future;
use process_runtime::shutdown::Shutdown;
use prost::Message;
use proto::forestay::raft::v1::{Identity, MembersRequest, MembersResponse, Peer, Position, RecognizeRequest};
use tonic::Code;

use super::{Bootstrap, Cluster, Options, peer_listener::Listener};
use crate::{
    consensus::{self, ConnectionKind, Peers},
    engine::{DataDir, IDENTITY, Rocks, RocksDataDir, View},
    server::bootstrap_listener,
    state_machine,
};

/// The data directory format of this build. In format 1 the raft log was in RocksDB.
const FORMAT: u32 = 2;

/// How long another member may take to say whether it knows this one.
const RECOGNIZE_TIMEOUT: Duration = Duration::from_secs(2);

/// The same for an answer that needs a linearizable read, and so possibly an election.
const READ_BARRIER_TIMEOUT: Duration = Duration::from_secs(10);

/// Delay before the members are asked again.
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// # Errors
/// The data directory has an unsupported format, belongs to another member, or was emptied.
pub async fn identify(data_dir: &dyn DataDir, options: &Options, listeners: &[Listener]) -> anyhow::Result<Identity> {
    if let Bootstrap::NewCluster(cluster) | Bootstrap::JoinExisting(cluster) = &options.bootstrap {
        cluster.check_member(&options.name, &options.advertise_peer_urls)?;
    }
    if let Some(stored) = data_dir.identity().context("cannot read the IDENTITY file")? {
        let identity = decode_identity(stored)?;
        check_flags(&identity, &members(data_dir)?, options)?;
        return Ok(identity);
    }
    // A log without an identity has lost it. Creating a new cluster in it would mix the two.
    ensure!(
        state_machine::layout::read_position(&*data_dir.state())?.is_none(),
        "the data directory contains state but no IDENTITY file: restore the file from a backup, or empty the directory"
    );
    // Acknowledged entries may only be in the log.
    ensure!(
        !has_rows(&*data_dir.log())?,
        "the data directory contains a raft log but no IDENTITY file: restore the file from a backup, or empty the directory"
    );
    let identity = match &options.bootstrap {
        Bootstrap::SingleMember => {
            Identity { format: FORMAT, cluster_id: random_id(), member_id: random_id(), ..Identity::default() }
        }
        Bootstrap::NewCluster(cluster) => {
            let identity = initial_identity(cluster, &options.name, &[])?;
            let settled = Shutdown::new();
            bootstrap_listener::open(listeners, &settled).context("cannot listen for peer connections")?;
            let is_new = ensure_new_member(&identity, cluster, options).await;
            settled.trigger();
            is_new?;
            identity
        }
        Bootstrap::JoinExisting(cluster) => joining_identity(cluster, options).await?,
    };
    data_dir.set_identity(identity.encode_to_vec().into()).context("cannot write the IDENTITY file")?;
    Ok(identity)
}

fn has_rows(view: &dyn View) -> io::Result<bool> {
    let mut has_rows = false;
    view.scan(&[], &[0xff], &mut |_, _| {
        has_rows = true;
        Ok(ControlFlow::Break(()))
    })?;
    Ok(has_rows)
}

fn decode_identity(stored: Bytes) -> anyhow::Result<Identity> {
    let identity = Identity::decode(stored).context("cannot decode the IDENTITY file")?;
    ensure!(
        identity.format == FORMAT,
        "the data directory has format {}, but this build supports format {FORMAT}: start the build that wrote it",
        identity.format
    );
    Ok(identity)
}

/// Refuses data of an unsupported format before anything is opened for writing. The log checks its own format.
///
/// # Errors
/// The file IDENTITY or the state has an unsupported format or version.
pub fn check_formats(dir: &Path, machine_version_max: u32) -> anyhow::Result<()> {
    match std::fs::read(dir.join(IDENTITY)) {
        Ok(stored) => drop(decode_identity(stored.into())?),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error).context("cannot read the IDENTITY file"),
    }
    // An unreadable state is handled later: it may be rebuilt from another member.
    let state = RocksDataDir::state_dir(dir).ok().flatten();
    let row = state.and_then(|state| Rocks::read_row(&state, state_machine::layout::POSITION).ok()?);
    let position = row.and_then(|row| state_machine::layout::decode::<Position>("the position", row).ok());
    consensus::check_version(position, machine_version_max)?;
    Ok(())
}

/// The id of the member that owns a data directory.
///
/// # Errors
/// The directory has no member's data, or cannot be read.
pub fn member_in(dir: &Path) -> anyhow::Result<u64> {
    let path = dir.join(IDENTITY);
    let stored = std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
    Ok(Identity::decode(stored.as_slice()).with_context(|| format!("cannot decode {}", path.display()))?.member_id)
}

/// The identity of an initial member of a new cluster, or of one restored from the snapshot with this checksum.
pub fn initial_identity(cluster: &Cluster, name: &str, restored_from: &[u8]) -> anyhow::Result<Identity> {
    let member_id =
        cluster.member_id(name).with_context(|| format!("--initial-cluster does not list the member {name}"))?;
    Ok(Identity {
        format: FORMAT,
        cluster_id: cluster.id_restored_from(restored_from),
        member_id,
        name: name.to_owned(),
        restored_from: restored_from.to_vec().into(),
        founders: cluster.members.keys().filter_map(|name| cluster.member_id(name)).collect(),
    })
}

/// The members according to the state; none if it is empty.
fn members(data_dir: &dyn DataDir) -> anyhow::Result<BTreeMap<u64, Peer>> {
    let position = state_machine::layout::read_position(&*data_dir.state())?.unwrap_or_default();
    Ok(position.membership.and_then(|stored| stored.membership).unwrap_or_default().peers)
}

/// Refuses flags of another cluster than the one in the data directory. Members may have moved since the cluster was
/// created, which changes the ids derived from the flags. One known member is enough to recognize the cluster.
fn check_flags(identity: &Identity, members: &BTreeMap<u64, Peer>, options: &Options) -> anyhow::Result<()> {
    let dir = options.data_dir.display();
    let cluster = match &options.bootstrap {
        Bootstrap::SingleMember => return Ok(()),
        Bootstrap::NewCluster(cluster) | Bootstrap::JoinExisting(cluster) => cluster,
    };
    if identity.name.is_empty() {
        // Created as a single member; others may have joined since.
        ensure!(
            cluster.members.len() == 1 || members.len() > 1 || matches!(options.bootstrap, Bootstrap::JoinExisting(_)),
            "the data directory {dir} belongs to a single-member cluster, but --initial-cluster lists {} members: start without --initial-cluster, or with an empty --data-dir",
            cluster.members.len()
        );
        return Ok(());
    }
    if identity.name != options.name {
        bail!(
            "the data directory {dir} belongs to member {:?}, but --name is {:?}: correct --name or --data-dir",
            identity.name,
            options.name
        );
    }
    let is_known = |id| id == identity.member_id || identity.founders.contains(&id) || members.contains_key(&id);
    let mut named = cluster.members.keys().filter_map(|name| cluster.member_id(name));
    // The other members named beside a single one have no data: they would create a second cluster.
    let had_others = identity.founders.len() > 1 || members.len() > 1 || cluster.members.len() == 1;
    let is_same = cluster.id_restored_from(&identity.restored_from) == identity.cluster_id;
    if matches!(options.bootstrap, Bootstrap::JoinExisting(_)) || is_same || (had_others && named.any(is_known)) {
        return Ok(());
    }
    let flags = initial_identity(cluster, &options.name, &identity.restored_from)?;
    bail!(
        "the data directory {dir} belongs to member {:x} of cluster {:x}, but --initial-cluster and --initial-cluster-token describe member {:x} of cluster {:x}: use the flags the cluster was created with, or an empty --data-dir. If all members have moved to new addresses, use --initial-cluster-state=existing",
        identity.member_id,
        identity.cluster_id,
        flags.member_id,
        flags.cluster_id
    )
}

/// What another member says about this one.
#[derive(Clone, Debug, PartialEq, Eq)]
enum PeerAnswer {
    Known,
    Unknown,
    /// It belongs to a cluster with other initial members than the flags name.
    OtherCluster(String),
    /// It does not answer, or cannot tell yet.
    NoAnswer(String),
}

/// Whether this member is new, according to the answers so far. `Err` has the name of a member that knows it.
fn is_new_member(answers: &BTreeMap<&str, PeerAnswer>, members: usize) -> Result<bool, String> {
    if let Some((name, _)) = answers.iter().find(|(_, answer)| **answer == PeerAnswer::Known) {
        return Err((*name).to_owned());
    }
    // Together with this one they form a majority. If this member had ever voted, one of them would know it.
    let unknown = answers.values().filter(|answer| **answer == PeerAnswer::Unknown).count();
    Ok(unknown >= members / 2)
}

/// Waits until it is certain that this member is new. One whose data directory was emptied has forgotten its votes and
/// acknowledged entries; with its old id it could make the quorum lose them.
async fn ensure_new_member(identity: &Identity, cluster: &Cluster, options: &Options) -> anyhow::Result<()> {
    let tls = options.peering.as_ref().and_then(|peering| peering.client_tls());
    let peers = Peers::new(identity.cluster_id, identity.member_id, tls);
    let others: BTreeMap<u64, Peer> = cluster.peers().into_iter().filter(|(id, _)| *id != identity.member_id).collect();
    let mut logged = BTreeMap::new();
    loop {
        let asked =
            others.iter().map(async |(id, peer)| (peer.name.as_str(), ask_whether_known(&peers, *id, peer).await));
        let answers: BTreeMap<&str, PeerAnswer> = future::join_all(asked).await.into_iter().collect();
        for (id, peer) in &others {
            // Only a member of an existing cluster gives these answers.
            if matches!(answers.get(peer.name.as_str()), Some(PeerAnswer::Known | PeerAnswer::OtherCluster(_)))
                && is_awaited_by(&peers, *id, peer, &options.advertise_peer_urls).await
            {
                bail!(
                    "{} reports that this member ({}) has been added to the cluster and has not started yet, but --initial-cluster-state is new: use --initial-cluster-state=existing",
                    peer.name,
                    options.name
                );
            }
        }
        match is_new_member(&answers, cluster.members.len()) {
            Ok(true) => return Ok(()),
            Ok(false) => {}
            Err(other) => bail!(
                "{} already has a record of this member ({}, {:x}), but the data directory {} is empty: restore the directory, or remove the member from the cluster and add it again",
                other,
                options.name,
                identity.member_id,
                options.data_dir.display()
            ),
        }
        if answers != logged {
            tracing::info!(
                ?answers,
                "this member has no data; waiting until enough other members confirm that it is new"
            );
            logged = answers;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// The identity that the existing members have assigned to this one.
async fn joining_identity(cluster: &Cluster, options: &Options) -> anyhow::Result<Identity> {
    let own = cluster.members.get(&options.name).cloned().unwrap_or_default();
    let tls = options.peering.as_ref().and_then(|peering| peering.client_tls());
    let peers = Peers::new(0, 0, tls);
    let others = cluster.peers().into_iter().filter(|(_, peer)| peer.name != options.name);
    let mut failures = Vec::new();
    for (id, peer) in others {
        let store = match members_from(&peers, id, &peer).await {
            Ok(store) => store,
            Err(failure) => {
                failures.push(failure);
                continue;
            }
        };
        let members = store.membership.unwrap_or_default().peers;
        let Some(member_id) = members.iter().find(|(_, known)| known.peer_urls == own).map(|(id, _)| *id) else {
            bail!(
                "{} does not list a member with the peer URLs {}: add this member first with etcdctl member add {} --peer-urls={}",
                peer.name,
                own.join(", "),
                options.name,
                own.join(",")
            );
        };
        ensure!(
            !store.published.contains(&member_id),
            "{} already has a record of this member ({}, {member_id:x}), but the data directory {} is empty: restore the directory, or remove the member from the cluster and add it again",
            peer.name,
            options.name,
            options.data_dir.display()
        );
        let (cluster_id, name) = (store.cluster_id, options.name.clone());
        let founders = members.into_keys().collect();
        return Ok(Identity { format: FORMAT, cluster_id, member_id, name, founders, ..Identity::default() });
    }
    bail!("cannot join the cluster because no member in --initial-cluster is reachable: {}", failures.join("; "))
}

/// Asks a member for the membership, by a linearizable read: a member that lags may not know that this one was there
/// before.
async fn members_from(peers: &Peers, id: u64, peer: &Peer) -> Result<MembersResponse, String> {
    let mut client = peers.client(id, peer, ConnectionKind::Requests).map_err(|error| error.to_string())?;
    match tokio::time::timeout(READ_BARRIER_TIMEOUT, client.members(MembersRequest { caught_up: true })).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(format!("{}: {}", peer.name, status.message())),
        Err(_) => Err(format!("{} did not respond within {READ_BARRIER_TIMEOUT:?}", peer.name)),
    }
}

/// Whether a cluster expects the first start of a member with these peer URLs.
async fn is_awaited_by(peers: &Peers, id: u64, peer: &Peer, urls: &[String]) -> bool {
    let Ok(store) = members_from(peers, id, peer).await else { return false };
    let members = store.membership.unwrap_or_default().peers;
    members.iter().any(|(id, known)| known.peer_urls == urls && !store.published.contains(id))
}

async fn ask_whether_known(peers: &Peers, id: u64, peer: &Peer) -> PeerAnswer {
    let mut client = match peers.client(id, peer, ConnectionKind::Requests) {
        Ok(client) => client,
        Err(failure) => return PeerAnswer::NoAnswer(failure.to_string()),
    };
    let question = client.recognize(RecognizeRequest { route: Some(peers.route(id)) });
    match tokio::time::timeout(RECOGNIZE_TIMEOUT, question).await {
        Ok(Ok(answer)) if answer.get_ref().published => PeerAnswer::Known,
        Ok(Ok(_)) => PeerAnswer::Unknown,
        Ok(Err(status)) if bootstrap_listener::is_new(&status) => PeerAnswer::Unknown,
        Ok(Err(status)) if status.code() == Code::FailedPrecondition => {
            PeerAnswer::OtherCluster(status.message().to_owned())
        }
        Ok(Err(status)) => PeerAnswer::NoAnswer(status.message().to_owned()),
        Err(_) => PeerAnswer::NoAnswer(format!("no response within {RECOGNIZE_TIMEOUT:?}")),
    }
}

fn random_id() -> u64 {
    // Zero means "not set" in all messages.
    rand::random::<u64>().max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_new_once_a_majority_with_it_says_so_and_nobody_knows_it() {
        let nothing = || PeerAnswer::NoAnswer("it is down".to_owned());
        let judged = |answers: &[(&'static str, PeerAnswer)], members| {
            is_new_member(&answers.iter().cloned().collect(), members)
        };
        assert_eq!(judged(&[], 1), Ok(true));
        assert_eq!(judged(&[("n1", PeerAnswer::Unknown), ("n3", nothing())], 3), Ok(true));
        assert_eq!(judged(&[("n1", nothing()), ("n3", nothing())], 3), Ok(false));
        assert_eq!(judged(&[("n1", PeerAnswer::Unknown), ("n3", PeerAnswer::Known)], 3), Err("n3".to_owned()));
        assert_eq!(judged(&[("n1", PeerAnswer::Unknown)], 4), Ok(false));
    }
}
