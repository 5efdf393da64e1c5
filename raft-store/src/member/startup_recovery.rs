//! Startup recovery: a member with a corrupt state downloads a new one from the leader before it starts. Its log still
//! has its votes and acknowledged entries, so it keeps its identity.

use std::{
    io,
    time::{Duration, Instant},
};

use anyhow::{Context, bail, ensure};
use prost::Message;
use proto::forestay::raft::v1::{Identity, Peer, Position, RefillRequest, snapshot_chunk::Part};
use tonic::Status;

use super::{Bootstrap, Options, membership_requests};
use crate::{
    consensus::{self, ConnectionKind, Peers},
    engine::{Checkpoint, DataDir, PartialSnapshot, RocksDataDir, StateError},
    state_machine::layout,
};

/// How long the other members may be unreachable.
const REBUILD_TIMEOUT: Duration = Duration::from_secs(300);
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Whether the state is corrupt, as opposed to a failing disk.
pub(super) fn is_state_corruption(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidData && error.get_ref().is_some_and(|inner| inner.is::<StateError>())
}

/// Opens the data directory with a state downloaded from the leader.
pub(super) async fn rebuilt_from_leader(options: &Options, damage: io::Error) -> anyhow::Result<RocksDataDir> {
    let other_peer_urls = other_peer_urls(options);
    if other_peer_urls.is_empty() {
        let remedy = "the state is corrupt, and there is no known member to rebuild it from: list a running member in --initial-cluster and restart. If no member is running, restore the data directory from a backup, or create a new one from a snapshot with raft-store restore";
        return Err(damage).context(remedy);
    }
    tracing::error!(error = %damage, "this member's state is corrupt; rebuilding it from the leader");
    let (dir, state) = (options.data_dir.clone(), options.state_tuning.clone());
    let opened = tokio::task::spawn_blocking(move || RocksDataDir::open_without_state(&dir, &state)).await?;
    let data_dir = opened.context("cannot open the data directory without its state")?;
    let stored =
        data_dir.identity().context("cannot read the IDENTITY file")?.context("the IDENTITY file is missing")?;
    let identity = Identity::decode(stored).context("cannot decode the IDENTITY file")?;
    let tls = options.peering.as_ref().and_then(|peering| peering.client_tls());
    let peers = Peers::new(identity.cluster_id, identity.member_id, tls);
    let begun = Instant::now();
    let copy = loop {
        match from_leader(&data_dir, &peers, options, &other_peer_urls).await {
            Ok(copy) => break copy,
            Err(error) if begun.elapsed() < REBUILD_TIMEOUT => {
                tracing::warn!(error = format!("{error:#}"), "cannot rebuild the state yet");
                tokio::time::sleep(RETRY_DELAY).await;
            }
            Err(error) => {
                data_dir.close();
                return Err(error).context("cannot rebuild the corrupt state from another member");
            }
        }
    };
    let data_dir = tokio::task::spawn_blocking(move || {
        let row = data_dir.read_checkpoint(&copy, layout::POSITION)?;
        let position = row.map(|row| layout::decode::<Position>("the position of a copy", row)).transpose()?;
        // Before the state is installed: after an interruption, the next start repeats this.
        if let Some(applied) = position.and_then(|position| position.applied) {
            consensus::drop_conflicting(&*data_dir.log(), &applied)?;
        }
        data_dir.install(copy).map(|_| data_dir)
    })
    .await??;
    tracing::info!("state rebuilt from the leader");
    Ok(data_dir)
}

/// Whether other members are known that may have the state.
pub(super) fn has_other_members(options: &Options) -> bool {
    !other_peer_urls(options).is_empty()
}

/// Peer URLs of the other members.
fn other_peer_urls(options: &Options) -> Vec<String> {
    let named: Vec<String> = match &options.bootstrap {
        Bootstrap::NewCluster(cluster) | Bootstrap::JoinExisting(cluster) => {
            cluster.members.values().flatten().cloned().collect()
        }
        Bootstrap::SingleMember => Vec::new(),
    };
    let is_own = |url: &String| options.advertise_peer_urls.iter().any(|own| own.trim_end_matches('/') == url);
    named.into_iter().chain(options.other_peer_urls.clone()).filter(|url| !is_own(url)).collect()
}

/// Downloads the leader's state. The other members say who leads.
async fn from_leader(
    data_dir: &RocksDataDir,
    peers: &Peers,
    options: &Options,
    other_peer_urls: &[String],
) -> anyhow::Result<Checkpoint> {
    let mut failures = Vec::new();
    for url in other_peer_urls {
        let copy = async {
            let store = membership_requests::request_members(url, options.peering.as_ref(), None)
                .await
                .map_err(status_error)?;
            let mut members = store.membership.unwrap_or_default().peers;
            let leader = members.remove(&store.leader).context("there is no leader")?;
            download_state(data_dir, peers, store.leader, &leader).await
        };
        match copy.await {
            Ok(copy) => return Ok(copy),
            Err(error) => failures.push(format!("{url}: {error:#}")),
        }
    }
    bail!("{}", failures.join("; "))
}

fn status_error(status: Status) -> anyhow::Error {
    anyhow::Error::msg(status.message().to_owned())
}

async fn download_state(data_dir: &RocksDataDir, peers: &Peers, id: u64, peer: &Peer) -> anyhow::Result<Checkpoint> {
    let mut client = peers.client(id, peer, ConnectionKind::Snapshot)?;
    let answer = client.refill(RefillRequest { route: Some(peers.route(id)) }).await;
    let mut chunks = answer.map_err(status_error)?.into_inner();
    let Some(Part::Header(header)) = chunks.message().await?.and_then(|chunk| chunk.part) else {
        bail!("the snapshot does not begin with a header");
    };
    let meta = header.meta.context("the snapshot is missing its manifest")?;
    let (reaches, dropped) = (meta.last_log_id.map_or(0, |id| id.index), consensus::last_purged(&*data_dir.log())?);
    ensure!(
        reaches >= dropped,
        "the snapshot ends at log entry {reaches}, but this member's log begins after entry {dropped}"
    );
    let mut partial = PartialSnapshot::begin(data_dir.new_snapshot_target(), &meta)?;
    while let Some(chunk) = chunks.message().await? {
        let Some(Part::Bytes(bytes)) = chunk.part else { bail!("the snapshot contains a duplicate header") };
        partial.write(bytes)?;
    }
    Ok(partial.finish()?)
}
