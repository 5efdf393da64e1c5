//! Leader election: an [`Elector`] ensures with a Lease object that at most one of several processes leads.
//!
//! The lease is short, so that a dead leader is replaced soon. An overloaded leader would lose it again and again, and each new term
//! adds load. So after a late renewal it takes longer leases for a while, about as long as those of client-go.
//! Candidates for a fenced lease ignore that extension if the holder's machine stops answering.

use std::{net::SocketAddr, time::Duration};

use api_client::{Client, Error, Fence, WatchRequest, WatchSet, target};
use futures::StreamExt;
use jiff::Timestamp;
use objects::{annotation, fencing};
use process_runtime::{
    machine_probe::is_silent,
    shutdown::{Shutdown, Tasks},
    tick,
};
use proto::{
    Kind,
    forestay::api::v1::watch_event,
    k8s::{coordination::v1::Lease, meta::v1::MicroTime},
};
use tokio::time::{Instant, timeout_at};
use tracing::{debug, info, warn};

use crate::{
    metrics,
    token_renewal::{Pacing, TokenRenewal},
};

/// After a late renewal, `lease_duration` and `renew_deadline` are this many times as long.
const EXTENSION_FACTOR: u32 = 3;
/// Leases are short again after this many renewal periods without a late renewal.
const EXTENSION_PERIODS: u32 = 150;
/// A candidate that watches the lease still reads it after this many renewal periods: a single API server stores renewals only
/// for 15 s after a read (design 0031).
const WATCH_PERIODS: u32 = 5;
/// Long enough for one retransmission.
const PROBE_DURATION: Duration = Duration::from_millis(1500);

/// The lease, the candidate's identity, and the timing.
#[derive(Clone, Debug)]
pub struct Options {
    pub namespace: String,
    pub name: String,
    /// Unique for each candidate.
    pub identity: String,
    /// After this long without a renewal, another candidate takes the lease, unless the lease names a longer time.
    pub lease_duration: Duration,
    /// A leader that cannot renew for this long steps down; less than `lease_duration`.
    pub renew_deadline: Duration,
    /// Between two renewals of a leader. With several members of the store, each is a write to all their disks.
    pub renew_period: Duration,
    /// Between two attempts of a candidate that sees no renewals, and of a leader whose renewal failed.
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
    handover_revision: u64,
    fence: Option<Fence>,
}

impl Term {
    /// A term without an election, for a single process.
    pub fn endless(shutdown: &Shutdown) -> Self {
        Self { over: shutdown.child(), done: Shutdown::new(), revision: 0, handover_revision: 0, fence: None }
    }

    /// Triggered when leadership is lost, or by the shutdown: all work of the leader must stop.
    pub fn over(&self) -> &Shutdown {
        &self.over
    }

    /// The store revision at its start. All writes of earlier leaders are older.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Caches that have reached this revision have the writes of earlier leaders. It is older than [`Term::revision`] if the
    /// lease was released or is new, so that caches which were filled before the election need not wait for a bookmark.
    pub fn handover_revision(&self) -> u64 {
        self.handover_revision
    }

    /// A client whose writes are refused once a later term has begun, however late they arrive. The API server checks this only
    /// for the leases of [`fencing::LEASES`]: in a term of another lease, `client` stays as it is.
    pub fn fenced(&self, client: Client) -> Client {
        match &self.fence {
            Some(fence) => client.with_fence(fence.clone()),
            None => client,
        }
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
    /// When a renewal was last late, while leases are extended for that.
    late_at: Option<Instant>,
    /// The revision since which nobody held the lease, if that was so when it was last read.
    vacant_since: Option<u64>,
    /// Its term has begun: it renews the lease, and no longer acquires it.
    is_leading: bool,
    /// While it leads with a lease that is fenced.
    token_renewal: Option<TokenRenewal>,
    annotation: Option<(&'static str, Option<String>)>,
    /// The address of the last holder of an extended lease, and whether its machine answered at first. A firewall may hide it.
    probed: Option<(SocketAddr, bool)>,
    /// The value of `seen`'s time when the holder's machine was found to be down.
    abandoned: Option<Instant>,
    /// False once a watch was forbidden. An election needs only `get`, `create` and `update`.
    may_watch: bool,
}

impl Elector {
    pub fn new(client: Client, options: Options) -> Self {
        metrics::set_leader(&options.name, false);
        Self {
            client: metrics::measured(client),
            options,
            seen: None,
            late_at: None,
            vacant_since: None,
            is_leading: false,
            token_renewal: None,
            annotation: None,
            probed: None,
            abandoned: None,
            may_watch: true,
        }
    }

    /// While it leads, the lease has this annotation; without a value, it lacks it.
    #[must_use]
    pub fn with_annotation(self, key: &'static str, value: Option<String>) -> Self {
        Self { annotation: Some((key, value)), ..self }
    }

    /// Waits for leadership; `None` if `shutdown` is triggered before.
    ///
    /// When the term is dropped, the lease is released, so that another candidate can take over at once.
    pub async fn lead(mut self, tasks: &Tasks, shutdown: Shutdown) -> Option<Term> {
        let acquired = loop {
            let asked = Instant::now();
            match tokio::time::timeout(self.extended(self.options.renew_deadline), self.acquire_or_renew()).await {
                Ok(Ok(true)) => break asked,
                Ok(Ok(false)) => self.probe_holder().await,
                Ok(Err(error)) => debug!(lease = self.options.name, %error, "cannot acquire the lease"),
                Err(_) => {
                    debug!(lease = self.options.name, "timed out acquiring the lease");
                    self.late_at = Some(Instant::now());
                }
            }
            tokio::select! {
                () = shutdown.triggered() => return None,
                () = self.until_next_attempt() => {}
            }
        };
        info!(lease = self.options.name, identity = self.options.identity, "became leader");
        metrics::set_leader(&self.options.name, true);
        let revision = self.seen.as_ref().map_or(0, |(lease, _)| objects::meta::revision(lease.meta()));
        let handover_revision = self.vacant_since.unwrap_or(revision);
        let fence = fencing::fenced_lease(&self.options.namespace, &self.options.name)
            .map(|lease| Fence::new(fencing::Token { lease, revision: revision.cast_signed() }));
        let pacing = Pacing { pause_min: self.options.retry_period, reset_after: self.options.renew_period };
        self.token_renewal = fence.clone().map(|fence| TokenRenewal::new(fence, pacing));
        let term = Term { over: shutdown.child(), done: Shutdown::new(), revision, handover_revision, fence };
        // If somebody else begins a term in this leader's name, its renewals are refused like its other writes, and it steps down.
        self.client = term.fenced(self.client);
        self.is_leading = true;
        let (over, done) = (term.over.clone(), term.done.clone());
        tasks.spawn("leader election", async move {
            self.renew_while_leading(acquired, &done).await;
            metrics::set_leader(&self.options.name, false);
            over.trigger();
            if let Some(renewal) = &self.token_renewal {
                renewal.fence.close();
            }
            // Otherwise writes may still be in progress.
            if done.is_triggered() {
                self.release().await;
            }
        });
        Some(term)
    }

    /// Waits while another holder renews the lease in time, and otherwise for one retry period.
    async fn until_next_attempt(&mut self) {
        let retry_at = Instant::now() + self.options.retry_period;
        let limit = self.options.renew_period.saturating_mul(WATCH_PERIODS);
        if let Ok(Err(error)) = tokio::time::timeout(limit, self.follow_renewals()).await {
            debug!(lease = self.options.name, %error, "cannot watch the lease");
            self.may_watch = !error.is_forbidden();
        }
        tokio::time::sleep_until(retry_at).await;
    }

    /// Records renewals until one is overdue, or anything else happens to the lease. A takeover still needs a read, so a watch
    /// that lags cannot cause one.
    async fn follow_renewals(&mut self) -> Result<(), Error> {
        let Options { namespace, name, identity, lease_duration, renew_period, retry_period, .. } = &self.options;
        let patience = renew_period.saturating_add(*retry_period).min(*lease_duration);
        let Some((seen, since)) = &mut self.seen else { return Ok(()) };
        if !self.may_watch || holder(seen).is_empty() || holder(seen) == identity || since.elapsed() >= patience {
            return Ok(());
        }
        let from_revision = objects::meta::revision(seen.meta());
        let set = WatchSet { target: Some(target::<Lease>(namespace, name)), from_revision, ..WatchSet::default() };
        let opened = timeout_at(*since + patience, self.client.watch(WatchRequest { sets: vec![set] })).await;
        let Some(mut messages) = opened.ok().transpose()? else { return Ok(()) };
        while let Ok(Some(message)) = timeout_at(*since + patience, messages.next()).await {
            for event in message?.events {
                let object = event.object.as_ref().filter(|_| event.r#type() != watch_event::Type::Deleted);
                let lease = object.and_then(|object| object.decode_as::<Lease>().ok());
                let Some(lease) = lease.filter(|lease| has_same_terms(lease, seen)) else { return Ok(()) };
                if lease.spec != seen.spec {
                    *since = Instant::now();
                }
                *seen = lease;
            }
        }
        Ok(())
    }

    /// Renews the lease until `done`, or until leadership is lost. The lease duration counts from the start of a
    /// renewal, since other candidates may count from then.
    async fn renew_while_leading(&mut self, mut renewed: Instant, done: &Shutdown) {
        let mut renew_at = renewed + self.options.renew_period;
        let mut deadline = renewed + self.extended(self.options.renew_deadline);
        loop {
            tokio::select! {
                () = done.triggered() => return,
                () = tokio::time::sleep_until(renew_at) => {}
                () = self.new_token_is_due() => {}
            }
            if let Some(renewal) = &mut self.token_renewal {
                renewal.begin_if_due(micro_now());
            }
            let asked = Instant::now();
            // All leaders of a process renew at the same tick, which wakes it once.
            renew_at = tick::deadline(self.options.renew_period);
            self.late_at = last_late(&self.options, self.late_at, renewed, asked);
            let next_deadline = asked + self.extended(self.options.renew_deadline);
            // A renewal that shortens the lease may be stored although its answer is lost.
            deadline = deadline.min(next_deadline);
            match timeout_at(deadline, self.renew()).await {
                Ok(Ok(true)) => {
                    self.late_at = last_late(&self.options, self.late_at, renewed, Instant::now());
                    (renewed, deadline) = (asked, next_deadline);
                }
                Ok(Ok(false)) => {
                    return warn!(lease = self.options.name, "lost leadership: another process holds the lease");
                }
                Ok(Err(error)) if Instant::now() < deadline => {
                    debug!(%error, "cannot renew the lease");
                    renew_at = Instant::now() + self.options.retry_period;
                }
                Ok(Err(_)) | Err(_) => {
                    return warn!(lease = self.options.name, "lost leadership: the lease could not be renewed in time");
                }
            }
        }
    }

    /// Checks whether the holder of an extended lease is down rather than slow. Fencing makes a wrong result harmless.
    async fn probe_holder(&mut self) {
        let Some((lease, since)) = &self.seen else { return };
        let is_extended = lease_duration(&self.options, lease) > self.options.lease_duration;
        let is_fenced = fencing::fenced_lease(&self.options.namespace, &self.options.name).is_some();
        let Some(address) = holder_address(lease).filter(|_| is_extended && is_fenced) else { return };
        if self.probed.is_none_or(|(probed, _)| probed != address) {
            self.probed = Some((address, !is_silent(address, PROBE_DURATION).await));
        } else if self.probed == Some((address, true))
            && since.elapsed() + PROBE_DURATION >= self.options.lease_duration
            && is_silent(address, PROBE_DURATION).await
        {
            self.abandoned = Some(*since);
        }
    }

    async fn new_token_is_due(&self) {
        match &self.token_renewal {
            Some(renewal) => renewal.due().await,
            None => std::future::pending().await,
        }
    }

    fn extended(&self, duration: Duration) -> Duration {
        if self.late_at.is_some() { duration.saturating_mul(EXTENSION_FACTOR) } else { duration }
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
                self.vacant_since = Some(0);
                let mut lease = Lease::default();
                (lease.meta_mut().namespace, lease.meta_mut().name) = (namespace.clone(), name.clone());
                return self.written(self.client.create(&self.with_holder(lease)).await);
            }
            Err(error) => return Err(error),
        };
        if let Some(renewal) = &mut self.token_renewal {
            renewal.observe(&present);
        }
        let has_changed = self.seen.as_ref().is_none_or(|(seen, _)| seen.spec != present.spec);
        if has_changed {
            self.seen = Some((present.clone(), Instant::now()));
        }
        let holder = holder(&present);
        self.vacant_since = holder.is_empty().then(|| objects::meta::revision(present.meta()));
        if holder == identity && has_changed {
            // An earlier term was lost, or the answer to a write. A deferred renewal that was stored changes only the version.
            self.late_at = Some(Instant::now());
        }
        let duration = lease_duration(&self.options, &present);
        let is_expired =
            self.seen.as_ref().is_some_and(|(_, since)| since.elapsed() >= duration || self.abandoned == Some(*since));
        if holder.is_empty() || holder == identity || is_expired {
            return self.written(self.client.update(&self.with_holder(present)).await);
        }
        Ok(false)
    }

    /// Evaluates the result of a write. A conflict is no error: another candidate was faster.
    fn written(&mut self, answer: Result<Lease, Error>) -> Result<bool, Error> {
        match answer {
            Ok(lease) => {
                if let Some(renewal) = &mut self.token_renewal {
                    renewal.observe(&lease);
                }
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
        let is_own = spec.holder_identity.as_ref() == Some(&self.options.identity);
        if !is_own {
            spec.lease_transitions = Some(spec.lease_transitions.map_or(0, |transitions| transitions + 1));
        }
        // A new term of the same holder must shut out the writes of its last one, too.
        if !is_own || !self.is_leading {
            spec.acquire_time = Some(now);
        }
        spec.acquire_time = self.token_renewal.as_ref().and_then(|renewal| renewal.acquire_time).or(spec.acquire_time);
        spec.holder_identity = Some(self.options.identity.clone());
        let seconds = self.extended(self.options.lease_duration).as_millis().div_ceil(1000);
        spec.lease_duration_seconds = i32::try_from(seconds).ok();
        spec.renew_time = Some(now);
        let renewal = format!("{}@{}", env!("CARGO_PKG_VERSION"), now.seconds);
        lease.meta_mut().annotations.insert(annotation::RENEWED_BY.to_owned(), renewal);
        match &self.annotation {
            Some((key, Some(value))) => drop(lease.meta_mut().annotations.insert((*key).to_owned(), value.clone())),
            Some((key, None)) => drop(lease.meta_mut().annotations.remove(*key)),
            None => {}
        }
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

/// When a renewal was last late, counting the one that follows `renewed`; `None` if that is long ago. A renewal is late once it has
/// used a quarter of the time between its turn and its deadline.
fn last_late(options: &Options, late_at: Option<Instant>, renewed: Instant, now: Instant) -> Option<Instant> {
    let allowed = options.renew_deadline.saturating_sub(options.renew_period) / 4;
    if now - renewed > options.renew_period + allowed {
        return Some(now);
    }
    late_at.filter(|at| now - *at < options.renew_period.saturating_mul(EXTENSION_PERIODS))
}

/// How long a candidate waits for a renewal: at least as long as the holder says, as in client-go's `isLeaseValid`.
fn lease_duration(options: &Options, lease: &Lease) -> Duration {
    let seconds = lease.spec.as_ref().and_then(|spec| u64::try_from(spec.lease_duration_seconds?).ok());
    options.lease_duration.max(Duration::from_secs(seconds.unwrap_or(0)))
}

fn has_same_terms(new: &Lease, old: &Lease) -> bool {
    let seconds = |lease: &Lease| lease.spec.as_ref()?.lease_duration_seconds;
    holder(new) == holder(old) && seconds(new) == seconds(old)
}

fn holder(lease: &Lease) -> &str {
    lease.spec.as_ref().and_then(|spec| spec.holder_identity.as_deref()).unwrap_or_default()
}

/// The identities of Forestay's scheduler and controllers have the form `NAME_ADDRESS:PORT`.
fn holder_address(lease: &Lease) -> Option<SocketAddr> {
    holder(lease).rsplit_once('_')?.1.parse().ok()
}

/// The current time in the format of leases.
pub fn micro_now() -> MicroTime {
    let now = Timestamp::now();
    MicroTime { seconds: now.as_second(), nanos: now.subsec_nanosecond() / 1000 * 1000 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_renewal_extends_leases_for_five_minutes() {
        let (options, start) = (Options::new("", "", "a"), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(last_late(&options, None, at(0), at(2)), None);
        assert_eq!(last_late(&options, None, at(0), at(3)), Some(at(3)));
        assert_eq!(last_late(&options, Some(at(3)), at(300), at(302)), Some(at(3)));
        assert_eq!(last_late(&options, Some(at(3)), at(302), at(304)), None);
    }

    #[test]
    fn a_candidate_waits_as_long_as_the_holder_says() {
        let waits = |seconds| {
            let mut lease = Lease::default();
            lease.spec.get_or_insert_default().lease_duration_seconds = seconds;
            lease_duration(&Options::new("", "", "a"), &lease).as_secs()
        };
        assert_eq!([Some(18), Some(1), Some(-1), None].map(waits), [18, 6, 6, 6]);
    }
}
