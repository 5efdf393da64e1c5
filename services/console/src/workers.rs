//! Backpressure for explanations and plans, which read much and compute long: few run at a time, each on a thread that serves no
//! requests, and none for longer than somebody waits for it.

use std::{sync::Arc, time::Duration};

use api_client::{Error, error::failure};
use tokio::{
    runtime::Handle,
    sync::{Semaphore, mpsc},
    time::timeout,
};

/// How long a request waits for a worker.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long its work may take.
const WORK_TIMEOUT: Duration = Duration::from_secs(30);

/// Tells work that nobody waits for it any more.
pub type IsCancelled = Box<dyn Fn() -> bool + Sync>;

/// Runs one sort of work. Clones share the limit.
#[derive(Clone)]
pub struct Workers {
    /// What they make, in the plural.
    name: &'static str,
    free: Arc<Semaphore>,
}

impl Workers {
    pub fn new(name: &'static str, count: usize) -> Self {
        Self { name, free: Arc::new(Semaphore::new(count)) }
    }

    /// Runs `work`. When its request ends, it is dropped at its next `await`, and asked to stop before.
    ///
    /// # Errors
    /// That of `work`; 429 if no worker becomes free; 504 if it takes too long.
    pub async fn run<T: Send + 'static, F: Future<Output = Result<T, Error>>>(
        &self,
        work: impl FnOnce(IsCancelled) -> F + Send + 'static,
    ) -> Result<T, Error> {
        let name = self.name;
        let Ok(Ok(permit)) = timeout(QUEUE_TIMEOUT, self.free.clone().acquire_owned()).await else {
            let message = format!("this server is busy with other {name}: try again later");
            return Err(Error::from_status(failure(429, "TooManyRequests", message)));
        };
        let (results, mut result) = mpsc::channel(1);
        let runtime = Handle::current();
        tokio::task::spawn_blocking(move || {
            let _permit = permit;
            let waited_for = results.clone();
            runtime.block_on(async {
                tokio::select! {
                    done = work(Box::new(move || waited_for.is_closed())) => drop(results.try_send(done)),
                    () = results.closed() => {}
                }
            });
        });
        let (code, reason, message) = match timeout(WORK_TIMEOUT, result.recv()).await {
            Ok(Some(done)) => return done,
            Ok(None) => (500, "InternalError", format!("internal error while processing {name}: see the server log")),
            Err(_) => {
                let seconds = WORK_TIMEOUT.as_secs();
                (
                    504,
                    "Timeout",
                    format!("{name} are limited to {seconds} s on the server: use `stay why` or `stay plan`"),
                )
            }
        };
        Err(Error::from_status(failure(code, reason, message)))
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_request_is_refused_if_no_worker_becomes_free() {
        let refused = Workers::new("plans", 0).run(|_| async { Ok(()) }).await.unwrap_err();
        assert_eq!(refused.status().code, 429);
    }

    /// The test's runtime has one thread, which the work would otherwise keep forever.
    #[tokio::test]
    async fn work_holds_up_no_request_and_ends_with_its_own() {
        let workers = Workers::new("plans", 1);
        let (begin, begun) = oneshot::channel();
        let mut endless = Box::pin(workers.run(|is_cancelled| async move {
            begin.send(()).unwrap();
            while !is_cancelled() {
                std::thread::yield_now();
            }
            Ok(())
        }));
        tokio::select! {
            _ = &mut endless => panic!("it ends only when it is cancelled"),
            _ = begun => assert_eq!(workers.free.available_permits(), 0),
        }
        drop(endless);
        assert_eq!(workers.run(|_| async { Ok(7) }).await.unwrap(), 7);
    }
}
