//! openraft's storage suite on both engines.

use std::{io, sync::Arc};

use openraft::{
    StorageError,
    testing::log::{StoreBuilder, Suite},
};
use proto::{forestay::raft::v1::Position, mvccpb::Event};

use super::super::{
    TypeConfig,
    apply::{ApplyHook, StateMachine},
    log::Log,
};
use engine::{DataDir, Engine, MemoryDataDir, RocksDataDir, Tuning};
use state_machine::LeaseChange;

pub struct IgnoreApplied;

impl ApplyHook for IgnoreApplied {
    fn events(&self, _: Vec<(i64, Vec<Event>)>) {}
    fn leases(&self, _: &[LeaseChange]) {}
    fn compacted(&self, _: i64) {}
    fn replaced(&self, _: &Position, _: &dyn Engine) {}
}

fn stores(data_dir: Arc<dyn DataDir>) -> io::Result<(Log, StateMachine)> {
    Ok((Log::open("suite", data_dir.clone())?, StateMachine::open(data_dir, Arc::new(IgnoreApplied))?))
}

struct OnRocks;

/// Closes RocksDB on the test's thread. The log's thread may end later, and the process must not exit while that closes it.
struct Closer {
    data_dir: Arc<RocksDataDir>,
    _dir: tempfile::TempDir,
}

impl Drop for Closer {
    fn drop(&mut self) {
        while Arc::strong_count(&self.data_dir) > 1 && !std::thread::panicking() {
            std::thread::yield_now();
        }
    }
}

impl StoreBuilder<TypeConfig, Log, StateMachine, Closer> for OnRocks {
    async fn build(&self) -> Result<(Closer, Log, StateMachine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = Arc::new(RocksDataDir::open(dir.path(), &Tuning::state()).unwrap());
        let (log, state) = stores(data_dir.clone()).unwrap();
        Ok((Closer { data_dir, _dir: dir }, log, state))
    }
}

struct InMemory;

impl StoreBuilder<TypeConfig, Log, StateMachine> for InMemory {
    async fn build(&self) -> Result<((), Log, StateMachine), StorageError<TypeConfig>> {
        let (log, state) = stores(Arc::new(MemoryDataDir::new())).unwrap();
        Ok(((), log, state))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rocksdb_passes_the_storage_suite_of_openraft() {
    Suite::test_all(OnRocks).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn memory_passes_the_storage_suite_of_openraft() {
    Suite::test_all(InMemory).await.unwrap();
}
