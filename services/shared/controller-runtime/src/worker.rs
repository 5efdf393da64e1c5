//! The workers of one controller. A worker that a key holds up is replaced, and stays with that key's tenant.
//! A paced plan continues in its own task.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use process_runtime::shutdown::Tasks;
use tokio::{
    sync::{Notify, Semaphore},
    time::{sleep, timeout},
};

use crate::{Key, reconciler::Reconciler, slow_tenants::SlowTenants};

/// The workers that all tenants share.
const WORKERS: usize = 8;
/// Paced plans that run without a worker. Further ones keep their workers until one of these ends.
const PACED_MAX: usize = 64;
/// A worker is replaced once it has spent this long on one key.
const SLOW: Duration = Duration::from_millis(500);
/// A shorter cooldown would add latency and batch few changes.
const COOLDOWN_MIN: Duration = Duration::from_millis(20);

pub(crate) fn start(name: &'static str, reconciler: Arc<Reconciler>, tasks: &Tasks) {
    let paced = Arc::new(Semaphore::new(PACED_MAX));
    let workers = Arc::new(Workers { name, reconciler, tasks: tasks.clone(), slow: Mutex::default(), paced });
    (0..WORKERS).for_each(|_| workers.spawn());
}

struct Workers {
    name: &'static str,
    reconciler: Arc<Reconciler>,
    tasks: Tasks,
    slow: Mutex<SlowTenants>,
    paced: Arc<Semaphore>,
}

impl Workers {
    fn spawn(self: &Arc<Self>) {
        self.tasks.spawn(self.name, self.clone().work());
    }

    async fn work(self: Arc<Self>) {
        while let Some(key) = self.reconciler.queue.get().await {
            if !self.reconciler.wait_for_caches().await {
                return;
            }
            if self.defer(&key) {
                continue;
            }
            let mut processing = Box::pin(self.process(&key));
            if timeout(SLOW, &mut processing).await.is_ok() {
                continue;
            }
            let tenant = self.reconciler.tenant(&key);
            if !self.slow.lock().add_worker(&tenant) {
                processing.await;
                continue;
            }
            self.spawn();
            processing.await;
            return self.work_for(&tenant).await;
        }
    }

    async fn work_for(&self, tenant: &str) {
        while self.reconciler.wait_for_caches().await {
            let Some(key) = self.slow.lock().next_or_leave(tenant) else { return };
            Box::pin(self.process(&key)).await;
        }
    }

    /// Returns whether the key was passed to its tenant's own workers.
    fn defer(&self, key: &Key) -> bool {
        if !self.slow.lock().may_defer() {
            return false;
        }
        let tenant = self.reconciler.tenant(key);
        self.slow.lock().defer(&tenant, key)
    }

    /// Returns when the key is reconciled, or its plan has moved to its own task.
    async fn process(&self, key: &Key) {
        let pacing = Arc::new(Notify::new());
        let mut reconciling = Box::pin(reconcile(self.reconciler.clone(), key.clone(), pacing.clone()));
        let may_detach = async {
            pacing.notified().await;
            self.paced.clone().acquire_owned().await
        };
        let permit = tokio::select! {
            biased;
            () = &mut reconciling => return,
            permit = may_detach => permit,
        };
        self.tasks.spawn(self.name, async move {
            reconciling.await;
            drop(permit);
        });
    }
}

async fn reconcile(reconciler: Arc<Reconciler>, key: Key, pacing: Arc<Notify>) {
    let cooldown = reconciler.process(&key, &pacing).await;
    if cooldown < COOLDOWN_MIN {
        return reconciler.queue.done(&key);
    }
    // The queue holds the key back until it is done, while the worker continues with other keys.
    let queue = reconciler.queue.clone();
    tokio::spawn(async move {
        sleep(cooldown).await;
        queue.done(&key);
    });
}
