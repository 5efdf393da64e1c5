//! A watch that runs only while a pod needs it. It has a stream of its own, so that a master without its kind holds up nothing else.

use api_client::{Builder, Reflector};
use parking_lot::Mutex;
use process_runtime::shutdown::{Shutdown, Tasks};

pub struct OnDemand {
    tasks: Tasks,
    shutdown: Shutdown,
    /// With what ends it.
    running: Mutex<Option<(Reflector, Shutdown)>>,
}

impl OnDemand {
    pub fn new(tasks: &Tasks, shutdown: &Shutdown) -> Self {
        Self { tasks: tasks.clone(), shutdown: shutdown.clone(), running: Mutex::default() }
    }

    /// The running watch, or a new one of what `watches` says.
    pub fn get(&self, watches: impl FnOnce() -> Builder) -> Reflector {
        let start = || {
            let stop = self.shutdown.child();
            (watches().start(&self.tasks, stop.clone()), stop)
        };
        self.running.lock().get_or_insert_with(start).0.clone()
    }

    pub fn stop(&self) {
        if let Some((_, stop)) = self.running.lock().take() {
            stop.trigger();
        }
    }
}
