//! The node's copy of one ConfigMap or Secret. It stays outdated from a change until a later read succeeds.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use proto::k8s::core::v1::{ConfigMap, Secret};
use tokio::time::Instant;

/// An older copy is read again even without a watch event.
const AGE_MAX: Duration = Duration::from_mins(30);

#[derive(Clone, Debug, PartialEq)]
pub enum Content {
    Missing,
    ConfigMap(Arc<ConfigMap>),
    Secret(Arc<Secret>),
}

/// Why an object cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ReadError {
    pub message: String,
    pub is_transient: bool,
}

/// Which copies a reader accepts.
#[derive(Clone, Copy, Debug)]
pub enum Freshness {
    /// The watch has reported no later change.
    Watched,
    /// The copy was also requested at this time or later, since the watch may lag.
    Since(Instant),
}

#[derive(Default)]
pub struct Cached {
    state: Mutex<State>,
    /// Held during a request, whose outcome all waiting readers share. Contains the last error and its time.
    request: tokio::sync::Mutex<Option<(ReadError, Instant)>>,
}

#[derive(Default)]
struct State {
    /// The number of changes that the watch has reported.
    changes: u64,
    last_read: Option<Read>,
}

struct Read {
    content: Content,
    requested_at: Instant,
    /// [`State::changes`] at that time.
    changes: u64,
}

impl Cached {
    pub fn invalidate(&self) {
        self.state.lock().changes += 1;
    }

    pub fn exists(&self) -> bool {
        self.state.lock().last_read.as_ref().is_some_and(|read| !matches!(read.content, Content::Missing))
    }

    /// The last copy, unless it may already have been outdated at `since`.
    pub fn fallback(&self, since: Instant) -> Option<Content> {
        let state = self.state.lock();
        let read = state.last_read.as_ref()?;
        (read.changes == state.changes || read.requested_at >= since).then(|| read.content.clone())
    }

    /// Returns a copy that is fresh enough, and otherwise the result of `fetch`.
    pub async fn read(
        &self,
        freshness: Freshness,
        fetch: impl Future<Output = Result<Content, ReadError>>,
    ) -> Result<Content, ReadError> {
        let (began, changes) = (Instant::now(), self.state.lock().changes);
        let mut last_error = self.request.lock().await;
        if let Some(content) = self.fresh(freshness, changes) {
            return Ok(content);
        }
        if let Some((error, _)) = last_error.as_ref().filter(|(_, at)| *at > began) {
            return Err(error.clone());
        }
        let (requested_at, changes) = (Instant::now(), self.state.lock().changes);
        let content = fetch.await.inspect_err(|error| *last_error = Some((error.clone(), Instant::now())))?;
        self.state.lock().last_read = Some(Read { content: content.clone(), requested_at, changes });
        Ok(content)
    }

    fn fresh(&self, freshness: Freshness, changes: u64) -> Option<Content> {
        let state = self.state.lock();
        let read = state.last_read.as_ref().filter(|read| read.changes >= changes)?;
        let is_fresh = match freshness {
            Freshness::Watched => read.requested_at.elapsed() < AGE_MAX,
            Freshness::Since(since) => read.requested_at >= since,
        };
        is_fresh.then(|| read.content.clone())
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const SLOW: Duration = Duration::from_secs(6);

    fn present() -> Result<Content, ReadError> {
        Ok(Content::ConfigMap(Arc::default()))
    }

    fn failure() -> Result<Content, ReadError> {
        Err(ReadError { message: "timeout".into(), is_transient: true })
    }

    async fn read(cached: &Cached, response: Result<Content, ReadError>) -> Result<Content, ReadError> {
        let fetch = async {
            sleep(SLOW).await;
            response
        };
        cached.read(Freshness::Watched, fetch).await
    }

    #[tokio::test(start_paused = true)]
    async fn change_stays_pending_until_a_read_succeeds() {
        let (cached, start) = (Cached::default(), Instant::now());
        read(&cached, Ok(Content::Missing)).await.unwrap();
        cached.invalidate();
        assert_eq!(tokio::join!(read(&cached, failure()), read(&cached, present())), (failure(), failure()));
        assert_eq!((cached.fallback(start), cached.fallback(Instant::now())), (Some(Content::Missing), None));
        assert_eq!(read(&cached, present()).await, present());
    }

    #[tokio::test(start_paused = true)]
    async fn change_during_a_read_causes_another() {
        let cached = Cached::default();
        let _ = tokio::join!(read(&cached, Ok(Content::Missing)), async { cached.invalidate() });
        assert_eq!(read(&cached, present()).await, present());
    }

    #[tokio::test(start_paused = true)]
    async fn unchanged_object_is_read_again_only_when_the_copy_is_old() {
        let cached = Cached::default();
        read(&cached, Ok(Content::Missing)).await.unwrap();
        assert_eq!(read(&cached, present()).await, Ok(Content::Missing));
        sleep(AGE_MAX).await;
        assert_eq!(read(&cached, present()).await, present());
    }
}
