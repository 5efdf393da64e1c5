//! One watch of all relevant kinds. A new session starts when these kinds change, or the watch fails.

use std::{mem::take, sync::Arc, time::Duration};

use api_client::{Backoff, Client, WatchResponse, events::Recorder};
use controller_runtime::leader_election::Term;
use futures::{FutureExt, Stream, StreamExt};
use gateway_routes::{Kind, Settings};
use tokio::{
    sync::watch,
    task::{JoinError, spawn_blocking},
    time::{Instant, sleep_until, timeout_at},
};

use crate::{
    source::{self, Scope},
    state::{Outputs, State},
    writer::Writer,
};

/// The server sends progress notifications at least every 10 s.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Discovery can lag behind the event of a CRD, so it is repeated with the first message after this delay.
const REDISCOVERY_DELAY: Duration = Duration::from_secs(5);
/// The number of waiting watch messages that are applied before one compilation.
const BATCH_MAX: usize = 1024;
/// Compiling may use a whole core for about this long, and a quarter of a core afterwards.
const BURST: Duration = Duration::from_millis(500);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Api(#[from] api_client::Error),
    #[error("the watch ended or stalled")]
    Ended,
    #[error("compiling routes failed: {0}")]
    Compiler(#[from] JoinError),
}

/// What outlasts a session.
pub struct Controller {
    pub client: Client,
    pub recorder: Recorder,
    pub term: watch::Receiver<Option<Arc<Term>>>,
    pub outputs: Arc<Outputs>,
    pub settings: Settings,
    /// Services, Secrets and the like are not read until there is a Gateway.
    pub watches_dependencies: bool,
    pub scope: Scope,
    pub backoff: Backoff,
}

impl Controller {
    /// Returns `Ok` when other kinds must be watched.
    pub async fn session(&mut self) -> Result<(), Error> {
        let mut state = State::new(self.kinds().await?);
        let mut stream = source::watch(self.client.clone(), &state.kinds, &self.scope);
        let mut writer = Writer::new(self.recorder.clone());
        let (mut is_synced, mut revision, mut resume) = (false, 0, Instant::now());
        // The time at which the work so far is paid off.
        let mut paid = resume;
        let mut rediscover_at = None;
        self.term.mark_changed();
        loop {
            let messages = tokio::select! {
                messages = next_batch(&mut stream, resume) => messages.inspect_err(|error| {
                    self.scope.failed(&state.kinds, if let Error::Api(error) = error { Some(error) } else { None });
                })?,
                Ok(()) = self.term.changed(), if is_synced => {
                    writer.lead(self.term.borrow().as_deref(), &self.client);
                    writer.enqueue(state.compiled.keys().cloned());
                    writer.enqueue(state.snapshot.keys().cloned());
                    continue;
                }
                () = writer.step(&state, revision), if is_synced => continue,
            };
            let (was_synced, mut events) = (is_synced, Vec::new());
            for message in messages {
                is_synced |= message.synced;
                revision = message.revision;
                events.extend(message.events);
            }
            resume = Instant::now();
            if self.scope.widen(&state.kinds, &events) {
                writer.finish().await;
                return Ok(());
            }
            let has_definitions =
                events.iter().any(|event| state.kinds.get(event.set as usize) == Some(&Kind::Definition));
            let may_differ = has_definitions || !was_synced;
            if is_synced && (may_differ || rediscover_at.is_some_and(|at| at <= resume)) {
                rediscover_at = may_differ.then(|| resume + REDISCOVERY_DELAY);
                if self.kinds().await? != state.kinds {
                    writer.finish().await;
                    return Ok(());
                }
            }
            if events.is_empty() && is_synced == was_synced {
                continue;
            }
            let (settings, outputs, started) = (self.settings, self.outputs.clone(), Instant::now());
            state = spawn_blocking(move || {
                state.apply(events);
                if is_synced {
                    state.publish(settings, &outputs);
                }
                state
            })
            .await?;
            if state.lacks_dependencies() {
                self.watches_dependencies = true;
                return Ok(());
            }
            writer.enqueue(take(&mut state.changed));
            if is_synced {
                self.backoff.reset();
                // CRDs that a user deletes stay deleted, so that another release can be installed.
                self.settings.installs_definitions =
                    self.settings.installs_definitions && !state.snapshot.missing_definitions().is_empty();
                paid = paid.max(started) + 4 * started.elapsed().min(BURST);
                resume = Instant::now() + paid.saturating_duration_since(Instant::now() + 3 * BURST);
            }
        }
    }

    async fn kinds(&self) -> Result<Vec<Kind>, Error> {
        let resources = self.client.resources().await?;
        let is_served = |kind: &Kind| {
            resources.iter().any(|resource| resource.plural == kind.plural() && resource.group == kind.group())
        };
        Ok(Kind::ALL
            .into_iter()
            .filter(|kind| self.watches_dependencies || !kind.is_dependency())
            .filter(is_served)
            .collect())
    }
}

async fn next_batch(
    stream: &mut (impl Stream<Item = Result<WatchResponse, api_client::Error>> + Unpin),
    resume: Instant,
) -> Result<Vec<WatchResponse>, Error> {
    if resume > Instant::now() {
        sleep_until(resume).await;
    }
    let first = timeout_at(resume + SILENCE_MAX, stream.next()).await.ok().flatten().ok_or(Error::Ended)?;
    let waiting = std::iter::from_fn(|| stream.next().now_or_never().flatten());
    Ok(std::iter::once(first).chain(waiting).take(BATCH_MAX).collect::<Result<_, _>>()?)
}
