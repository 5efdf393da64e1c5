//! A single member whose disk fills up after it has accepted a write.

use std::{sync::Arc, time::Duration};

use eventually::{TIMEOUT, eventually};
use openraft::{RaftLogReader, RaftSnapshotBuilder, storage::RaftLogStorage};
use prost::Message;
use proto::forestay::raft::v1::Peer;
use tokio::time::timeout;

use super::{storage_suite::IgnoreApplied, three_members::put};
use crate::{DiskSpace, RaftNode, Timing, apply::StateMachine};
use engine::{Fault, MemoryDataDir};
use state_machine::EtcdError;

async fn start(data_dir: &MemoryDataDir) -> RaftNode {
    let (data_dir, hook) = (Arc::new(data_dir.clone()), Arc::new(IgnoreApplied));
    let node = RaftNode::start_single_member(1, data_dir, Peer::default(), &Timing::default(), hook).await.unwrap();
    eventually("the member has applied its log", async || node.sole_read_index().is_some()).await;
    node
}

/// Fills the disk under an accepted write, and runs `meanwhile` while the log waits. Returns whether the write was
/// acknowledged.
async fn write_on_full_disk(node: &RaftNode, data_dir: &MemoryDataDir, meanwhile: impl Future<Output = ()>) -> bool {
    data_dir.log.set_fault(Some(Fault::Full));
    eventually("the full disk is noticed", async || node.disk_space() == DiskSpace::Exhausted).await;
    // The queue comes after the check for free space.
    let written = node.inner.proposals.push(put("accepted").encode_to_vec().into()).await;
    eventually("the log waits for space", async || node.log().disk().is_log_waiting()).await;
    timeout(TIMEOUT, meanwhile).await.unwrap();
    timeout(TIMEOUT, written).await.unwrap().is_ok_and(|written| written.is_ok())
}

async fn check_write_waits_for_space() {
    let data_dir = MemoryDataDir::new();
    let node = start(&data_dir).await;
    let revision = node.applied_state().revision();
    let meanwhile = async {
        node.read_barrier().await.unwrap();
        assert_eq!(node.applied_state().revision(), revision);
        assert_eq!(node.propose(&put("rejected")).await.unwrap_err(), EtcdError::NoSpace);
        data_dir.log.set_fault(None);
    };
    assert!(write_on_full_disk(&node, &data_dir, meanwhile).await);
    assert_eq!(node.applied_state().revision(), revision + 1);
    assert!(data_dir.log.durable().values().any(|row| row.windows(8).any(|bytes| bytes == b"accepted")));
    eventually("writes are accepted again", async || node.propose(&put("after")).await.is_ok()).await;
    node.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn writer_thread_waits_for_space() {
    check_write_waits_for_space().await;
}

#[tokio::test]
async fn writer_task_waits_for_space() {
    check_write_waits_for_space().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_ends_the_wait_and_keeps_acknowledged_writes() {
    let data_dir = MemoryDataDir::new();
    let node = start(&data_dir).await;
    node.propose(&put("acknowledged")).await.unwrap();
    let revision = node.applied_state().revision();
    let shutdown = async {
        let error = format!("{:#}", node.shutdown().await.unwrap_err());
        assert!(error.contains("No space left on device"), "{error}");
    };
    assert!(!write_on_full_disk(&node, &data_dir, shutdown).await);
    data_dir.cut_power();
    data_dir.log.set_fault(None);
    let node = start(&data_dir).await;
    assert_eq!(node.applied_state().revision(), revision);
    node.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn vote_ends_the_wait() {
    let data_dir = MemoryDataDir::new();
    let node = start(&data_dir).await;
    let mut log = node.log().clone();
    let vote = log.read_vote().await.unwrap().unwrap();
    let save_vote = async { assert!(log.save_vote(&vote).await.is_err()) };
    assert!(!write_on_full_disk(&node, &data_dir, save_vote).await);
}

#[tokio::test(start_paused = true)]
async fn snapshot_waits_for_space() {
    let data_dir = MemoryDataDir::new();
    let mut state = StateMachine::open(Arc::new(data_dir.clone()), Arc::new(IgnoreApplied)).unwrap();
    data_dir.state_rows().set_fault(Some(Fault::Full));
    let mut snapshot = std::pin::pin!(state.build_snapshot());
    assert!(timeout(Duration::from_secs(1), &mut snapshot).await.is_err());
    data_dir.state_rows().set_fault(None);
    assert!(snapshot.await.is_ok());
}
