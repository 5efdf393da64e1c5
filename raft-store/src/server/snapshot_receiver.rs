//! Snapshot receiver: writes a snapshot from another member to disk. An interrupted transfer is kept and resumed when
//! the same snapshot is sent again.

use std::{io, sync::Arc, time::Duration};

use parking_lot::Mutex;
use proto::forestay::raft::v1::{SnapshotChunk, SnapshotHeader, SnapshotResponse, snapshot_chunk::Part};
use tokio::sync::{OwnedMutexGuard, mpsc};
use tonic::{Status, Streaming};

use super::{
    peer::{PeerService, refused},
    peer_auth::PeerIdentity,
};
use crate::consensus::{IncomingSnapshot, RaftNode};

/// Chunks buffered between network and disk.
const PIECES_MAX: usize = 4;

/// How long an interrupted transfer may take to release the lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct SnapshotReceiver {
    /// The snapshot of an interrupted transfer.
    broken_off: Mutex<Option<IncomingSnapshot>>,
    /// Held while a snapshot is received.
    receive_lock: Arc<tokio::sync::Mutex<()>>,
}

impl SnapshotReceiver {
    /// Loads a partial snapshot from before a restart, in the background.
    pub fn of(raft_node: &RaftNode) -> Arc<SnapshotReceiver> {
        let snapshot_receiver: Arc<SnapshotReceiver> = Arc::default();
        // Nobody else can hold the lock yet.
        let receive_lock = snapshot_receiver.receive_lock.clone().try_lock_owned();
        let (raft_node, found) = (raft_node.clone(), snapshot_receiver.clone());
        raft_node.clone().spawn(async move {
            match tokio::task::spawn_blocking(move || raft_node.partial_snapshot()).await {
                Ok(Ok(left)) => *found.broken_off.lock() = left,
                Ok(Err(error)) => {
                    tracing::warn!(%error, "cannot read a partial snapshot; the transfer will restart")
                }
                Err(error) => tracing::error!(%error, "panic while loading a partial snapshot"),
            }
            drop(receive_lock);
        });
        snapshot_receiver
    }

    /// Waits for the lock, but not long: the sender of a transfer may have disappeared without closing it.
    async fn receive_lock(&self) -> Option<OwnedMutexGuard<()>> {
        tokio::time::timeout(LOCK_TIMEOUT, self.receive_lock.clone().lock_owned()).await.ok()
    }
}

impl Drop for SnapshotReceiver {
    fn drop(&mut self) {
        if let Some(begun) = self.broken_off.get_mut().take() {
            begun.keep();
        }
    }
}

impl PeerService {
    /// How many bytes of this snapshot are already here.
    pub(super) async fn received_bytes(&self, header: &SnapshotHeader) -> u64 {
        let _receive_lock = self.snapshot_receiver.receive_lock().await;
        let broken_off = self.snapshot_receiver.broken_off.lock();
        broken_off.as_ref().filter(|begun| begun.is_of(header)).map_or(0, IncomingSnapshot::received)
    }

    pub(super) async fn receive(
        self,
        caller: PeerIdentity,
        mut chunks: Streaming<SnapshotChunk>,
    ) -> Result<SnapshotResponse, Status> {
        let Some(Part::Header(header)) = chunks.message().await?.and_then(|chunk| chunk.part) else {
            return Err(Status::invalid_argument("the snapshot does not begin with a header"));
        };
        let from = self.check(&caller, header.route.as_ref())?;
        let raft_node = self.raft_node.clone();
        let receive_lock = self.snapshot_receiver.receive_lock().await;
        // A partial copy of another snapshot is of no use.
        let begun = self
            .snapshot_receiver
            .broken_off
            .lock()
            .take()
            .filter(|begun| begun.is_of(&header) && header.resume_from > 0);
        if let Some(begun) = &begun {
            tracing::info!(from = format!("{from:x}"), received = begun.received(), "resuming a snapshot transfer");
        }
        let (pieces, mut queue) = mpsc::channel(PIECES_MAX);
        // Written on a blocking thread, so that consensus does not wait for the disk.
        let taking = tokio::task::spawn_blocking(move || {
            let mut incoming = match begun {
                Some(begun) => begun.resume(header)?,
                None => raft_node.begin_snapshot(header)?,
            };
            while let Some(bytes) = queue.blocking_recv() {
                incoming.take(bytes)?;
            }
            io::Result::Ok(incoming)
        });
        let ended = loop {
            match chunks.message().await {
                Ok(None) => break None,
                Err(status) => break Some(status),
                Ok(Some(SnapshotChunk { part: Some(Part::Bytes(bytes)) })) => {
                    if pieces.send(bytes).await.is_err() {
                        // The writing task returns the error.
                        break None;
                    }
                }
                Ok(Some(_)) => break Some(Status::invalid_argument("the snapshot contains a duplicate header")),
            }
        };
        drop(pieces);
        let incoming = taking.await.map_err(|error| Status::internal(error.to_string()))?.map_err(refused)?;
        if !incoming.is_complete() {
            let received = incoming.received();
            tracing::warn!(from = format!("{from:x}"), received, "snapshot transfer interrupted");
            *self.snapshot_receiver.broken_off.lock() = Some(incoming);
            drop(receive_lock);
            return Err(ended.unwrap_or_else(|| Status::aborted("the snapshot is incomplete")));
        }
        drop(receive_lock);
        let installed = self.raft_node.install(incoming).await.map_err(refused)?;
        tracing::info!(from = format!("{from:x}"), "snapshot installed");
        Ok(installed)
    }
}
