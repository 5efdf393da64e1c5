//! Compaction in the background: deletes rows that became unreachable, in small steps, and compacts RocksDB's files.

use std::{io, sync::Arc};

use process_runtime::shutdown::Shutdown;
use tokio::sync::watch;

use crate::{AppliedState, run_blocking};
use engine::Durability;
use state_machine::{self, layout};

/// Changes processed per step.
const CHANGES_PER_STEP: usize = 1_000;

pub struct CompactionWorker {
    applied_state: Arc<AppliedState>,
    compactions: watch::Receiver<i64>,
    progress: watch::Sender<i64>,
}

impl CompactionWorker {
    pub fn new(
        applied_state: Arc<AppliedState>,
        compactions: watch::Receiver<i64>,
    ) -> (CompactionWorker, watch::Receiver<i64>) {
        let (progress, receiver) = watch::channel(-1);
        (CompactionWorker { applied_state, compactions, progress }, receiver)
    }

    pub async fn run(mut self, shutdown: Shutdown) {
        loop {
            let compacted = *self.compactions.borrow_and_update();
            if compacted >= 0 {
                match self.delete_old_versions(compacted, &shutdown).await {
                    Ok(()) => {
                        self.progress.send_replace(compacted);
                        let reclaimed = tokio::select! {
                            biased;
                            // Closing the state cancels a running compaction.
                            () = shutdown.triggered() => return,
                            reclaimed = self.reclaim() => reclaimed,
                        };
                        if let Err(error) = reclaimed {
                            tracing::warn!(%error, "cannot reclaim the disk space used by deleted rows; the next compaction will retry")
                        }
                    }
                    Err(error) => {
                        self.applied_state.report_corruption(&error);
                        tracing::warn!(%error, compacted, "cannot delete compacted revisions; the next compaction will retry")
                    }
                }
            }
            tokio::select! {
                () = shutdown.triggered() => return,
                changed = self.compactions.changed() => if changed.is_err() { return },
            }
        }
    }

    async fn delete_old_versions(&self, compacted: i64, shutdown: &Shutdown) -> io::Result<()> {
        loop {
            let applied_state = self.applied_state.clone();
            let slice = move || -> io::Result<bool> {
                let engine = applied_state.engine();
                let mark = engine
                    .get(layout::COMPACTION_PROGRESS)?
                    .and_then(|mark| mark.as_ref().try_into().ok())
                    .map_or(0, i64::from_be_bytes);
                let progress = engine::read(&*engine, |view| {
                    state_machine::compaction_step(view, mark, compacted, CHANGES_PER_STEP)
                })?;
                engine.write(progress.batch, Durability::Buffered)?;
                Ok(progress.is_done)
            };
            if run_blocking(slice).await? || shutdown.is_triggered() {
                return Ok(());
            }
        }
    }

    /// Compacts RocksDB's files if deleted rows use most of the disk space.
    async fn reclaim(&self) -> io::Result<()> {
        let applied_state = self.applied_state.clone();
        run_blocking(move || {
            let position = applied_state.position();
            // Older state machine versions do not track the size.
            if position.machine_version < 2 { Ok(()) } else { applied_state.engine().reclaim(position.stored_bytes) }
        })
        .await
    }
}
