//! Leader election: an [`Elector`] ensures with a Lease object that at most one of several processes leads.

use std::time::Duration;

use api_client::{Client, Error};
use jiff::Timestamp;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind,
    k8s::{coordination::v1::Lease, meta::v1::MicroTime},
};
use tokio::time::Instant;
use tracing::{debug, info, warn};

use crate::metrics;

/// On the lease: the leader's version, and the second of its last renewal. Leaders before version 0.3 leave it as it is, by which
/// API servers know them.
const RENEWED_BY: &str = "forestay.dev/renewed-by";

/// The lease, the candidate's identity, and the timing.
#[derive(Clone, Debug)]
pub struct Options {
    pub namespace: String,
    pub name: String,
    /// Unique for each candidate.
    pub identity: String,
    /// After this long without a renewal, another candidate takes the lease.
    pub lease_duration: Duration,
    /// A leader that cannot renew for this long steps down; less than `lease_duration`.
    pub renew_deadline: Duration,
    /// Between two renewals of a leader. Each is a write to the disk of every member of the store.
    pub renew_period: Duration,
    /// Between two attempts of a candidate, and of a leader whose renewal failed.
    pub retry_period: Duration,
}

impl Options {
    pub fn new(namespace: &str, name: &str, identity: &str) -> Self {
        Self {
            namespace: namespace.to_owned(),
            name: name.to_owned(),
            identity: identity.to_owned(),
            lease_duration: Duration::from_secs(6),
            renew_deadline: Duration::from_secs(4),
            renew_period: Duration::from_secs(2),
            retry_period: Duration::from_millis(500),
        }
    }
}

/// A term of leadership. Drop it once all work of the leader has ended.
///
/// The lease is renewed until then, even during shutdown, so that no other process leads while writes are in progress.
pub struct Term {
    over: Shutdown,
    done: Shutdown,
    revision: u64,
}

impl Term {
    /// A term without an election, for a single process.
    pub fn endless(shutdown: &Shutdown) -> Self {
        Self { over: shutdown.child(), done: Shutdown::new(), revision: 0 }
    }

    /// Triggered when leadership is lost, or by the shutdown: all work of the leader must stop.
    pub fn over(&self) -> &Shutdown {
        &self.over
    }

    /// The store revision at its start. All writes of earlier leaders are older.
    pub fn revision(&self) -> u64 {
        self.revision
    }
}

impl Drop for Term {
    fn drop(&mut self) {
        self.over.trigger();
        self.done.trigger();
    }
}

/// A candidate.
pub struct Elector {
    client: Client,
    options: Options,
    /// The last observed state of the lease, and when it was first observed. The lease's own timestamps are not used,
    /// since clocks of other machines may differ.
    seen: Option<(Lease, Instant)>,
}

impl Elector {
    pub fn new(client: Client, options: Options) -> Self {
        metrics::set_leader(&options.name, false);
        Self { client: metrics::measured(client), options, seen: None }
    }

    /// Waits for leadership; `None` if `shutdown` is triggered before.
    ///
    /// When the term is dropped, the lease is released, so that another candidate can take over at once.
    pub async fn lead(mut self, tasks: &Tasks, shutdown: Shutdown) -> Option<Term> {
        let acquired = loop {
            let asked = Instant::now();
            match tokio::time::timeout(self.options.renew_deadline, self.acquire_or_renew()).await {
                Ok(Ok(true)) => break asked,
                Ok(Ok(false)) => {}
                Ok(Err(error)) => debug!(lease = self.options.name, %error, "cannot acquire the lease"),
                Err(_) => debug!(lease = self.options.name, "acquiring the lease timed out"),
            }
            tokio::select! {
                () = shutdown.triggered() => return None,
                () = tokio::time::sleep(self.options.retry_period) => {}
            }
        };
        info!(lease = self.options.name, identity = self.options.identity, "became leader");
        metrics::set_leader(&self.options.name, true);
        let revision = self.seen.as_ref().map_or(0, |(lease, _)| objects::meta::revision(lease.meta()));
        let term = Term { over: shutdown.child(), done: Shutdown::new(), revision };
        let (over, done) = (term.over.clone(), term.done.clone());
        tasks.spawn("leader election", async move {
            self.renew_while_leading(acquired, &done).await;
            metrics::set_leader(&self.options.name, false);
            over.trigger();
            self.release().await;
        });
        Some(term)
    }

    /// Renews the lease until `done`, or until leadership is lost. The lease duration counts from the start of a
    /// renewal, since other candidates may count from then.
    async fn renew_while_leading(&mut self, mut renewed: Instant, done: &Shutdown) {
        let mut pause = self.options.renew_period.saturating_sub(renewed.elapsed());
        loop {
            tokio::select! {
                () = done.triggered() => return,
                () = tokio::time::sleep(pause) => {}
            }
            let (asked, deadline) = (Instant::now(), renewed + self.options.renew_deadline);
            match tokio::time::timeout_at(deadline, self.renew()).await {
                Ok(Ok(true)) => {
                    (renewed, pause) = (asked, self.options.renew_period.saturating_sub(asked.elapsed()));
                }
                Ok(Ok(false)) => {
                    return warn!(lease = self.options.name, "lost leadership: another process holds the lease");
                }
                Ok(Err(error)) if Instant::now() < deadline => {
                    debug!(%error, "cannot renew the lease");
                    pause = self.options.retry_period;
                }
                Ok(Err(_)) | Err(_) => {
                    return warn!(lease = self.options.name, "lost leadership: the lease could not be renewed in time");
                }
            }
        }
    }

    /// Renews the lease with one request, unless somebody else has written it. Returns whether this candidate holds it.
    async fn renew(&mut self) -> Result<bool, Error> {
        if let Some((own, _)) = self.seen.clone().filter(|(seen, _)| holder(seen) == self.options.identity) {
            match self.client.update(&self.with_holder(own)).await {
                Err(error) if error.is_conflict() || error.is_not_found() => {}
                answer => return self.written(answer),
            }
        }
        self.acquire_or_renew().await
    }

    /// Tries to acquire or renew the lease. Returns whether this candidate holds it.
    async fn acquire_or_renew(&mut self) -> Result<bool, Error> {
        let Options { namespace, name, identity, .. } = &self.options;
        let present = match self.client.get::<Lease>(namespace, name).await {
            Ok(lease) => lease,
            Err(error) if error.is_not_found() => {
                let mut lease = Lease::default();
                (lease.meta_mut().namespace, lease.meta_mut().name) = (namespace.clone(), name.clone());
                return self.written(self.client.create(&self.with_holder(lease)).await);
            }
            Err(error) => return Err(error),
        };
        let has_changed = self.seen.as_ref().is_none_or(|(seen, _)| seen.spec != present.spec);
        if has_changed {
            self.seen = Some((present.clone(), Instant::now()));
        }
        let holder = holder(&present);
        let is_expired = self.seen.as_ref().is_some_and(|(_, since)| since.elapsed() >= self.options.lease_duration);
        if holder.is_empty() || holder == identity || is_expired {
            return self.written(self.client.update(&self.with_holder(present)).await);
        }
        Ok(false)
    }

    /// Evaluates the result of a write. A conflict is no error: another candidate was faster.
    fn written(&mut self, answer: Result<Lease, Error>) -> Result<bool, Error> {
        match answer {
            Ok(lease) => {
                self.seen = Some((lease, Instant::now()));
                Ok(true)
            }
            Err(error) if error.is_conflict() || error.is_already_exists() => Ok(false),
            Err(error) => Err(error),
        }
    }

    fn with_holder(&self, mut lease: Lease) -> Lease {
        let now = micro_now();
        let spec = lease.spec.get_or_insert_default();
        if spec.holder_identity.as_ref() != Some(&self.options.identity) {
            spec.lease_transitions = Some(spec.lease_transitions.map_or(0, |transitions| transitions + 1));
            spec.acquire_time = Some(now);
        }
        spec.holder_identity = Some(self.options.identity.clone());
        spec.lease_duration_seconds = i32::try_from(self.options.lease_duration.as_secs()).ok();
        spec.renew_time = Some(now);
        let renewal = format!("{}@{}", env!("CARGO_PKG_VERSION"), now.seconds);
        lease.meta_mut().annotations.insert(RENEWED_BY.to_owned(), renewal);
        lease
    }

    async fn release(&mut self) {
        let Some((mut lease, _)) = self.seen.take() else { return };
        let spec = lease.spec.get_or_insert_default();
        if spec.holder_identity.as_ref() == Some(&self.options.identity) {
            spec.holder_identity = Some(String::new());
            if let Err(error) = self.client.update(&lease).await {
                debug!(%error, "cannot release the lease");
            }
        }
    }
}

fn holder(lease: &Lease) -> &str {
    lease.spec.as_ref().and_then(|spec| spec.holder_identity.as_deref()).unwrap_or_default()
}

/// The current time in the format of leases.
pub fn micro_now() -> MicroTime {
    let now = Timestamp::now();
    MicroTime { seconds: now.as_second(), nanos: now.subsec_nanosecond() / 1000 * 1000 }
}
