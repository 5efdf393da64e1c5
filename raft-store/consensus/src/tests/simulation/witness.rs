//! The witness of a host: the real voter, on a disk whose writes take time.

use std::{io, sync::Arc, time::Duration};

use parking_lot::Mutex;
use proto::forestay::raft::v1::{WitnessRequest, WitnessState};
use tokio::runtime::Runtime;

use super::network::{Answer, ReplyRoute, SimulatedNetwork};
use crate::{
    Timing,
    witness::{Witness, WitnessDisk},
};
use engine::{DataDir, Engine, MemoryDataDir};

/// The id of the witness, in runs that have one.
pub const WITNESS: u64 = 3;

#[derive(Clone)]
struct Disk {
    state: Arc<Mutex<WitnessState>>,
    /// Holds nothing, but is slow or full when the host's disk is.
    faults: MemoryDataDir,
}

#[async_trait::async_trait]
impl WitnessDisk for Disk {
    async fn save(&self, state: WitnessState) -> io::Result<()> {
        self.faults.check_free_space(1)?;
        // A crash may come before the rename, or between it and the answer.
        tokio::time::sleep(self.faults.log.sync_latency()).await;
        *self.state.lock() = state;
        tokio::time::sleep(self.faults.log.sync_latency()).await;
        Ok(())
    }
}

pub struct WitnessHost {
    disk: Disk,
    pub life: Option<(Witness, Runtime)>,
}

impl WitnessHost {
    pub fn new(faults: MemoryDataDir) -> WitnessHost {
        WitnessHost { disk: Disk { state: Arc::default(), faults }, life: None }
    }

    pub fn stored(&self) -> WitnessState {
        *self.disk.state.lock()
    }

    pub fn start(&mut self, runtime: Runtime, timing: &Timing) {
        let witness = runtime.block_on(async { Witness::new(self.stored(), Box::new(self.disk.clone()), timing) });
        self.life = Some((witness, runtime));
    }

    pub fn run(&self, time: Duration) {
        if let Some((_, runtime)) = &self.life {
            runtime.block_on(async { tokio::time::sleep(time).await });
        }
    }

    pub fn deliver(&self, request: WitnessRequest, way: ReplyRoute, net: &SimulatedNetwork) {
        let Some((witness, runtime)) = &self.life else { return };
        let (witness, net) = (witness.clone(), net.clone());
        runtime.spawn(async move {
            let answer = witness.answer(request).await;
            net.answer(way, answer.map_or_else(|status| Answer::Failed(status.message().to_owned()), Answer::Witness));
        });
    }
}
