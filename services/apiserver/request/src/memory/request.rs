//! The reservations of one request.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;

use super::budget::{Account, Pool, Reservation};
use crate::status_error::{Result, StatusError};

/// One part of a list as stored and with its resource versions, and the part that is being sent.
pub const LIST_BYTES: usize = 12 << 20;
/// How long a request waits for memory.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Clones share the reservations. The default, for administrators and components, has no limits and allocates nothing.
#[derive(Clone, Default)]
pub struct RequestMemory(Option<Arc<Limited>>);

struct Limited {
    account: Arc<Account>,
    state: Mutex<State>,
}

struct State {
    held: Reservation,
    /// The part of `held` for the body or the largest message.
    buffer_bytes: usize,
    /// Bytes of incomplete WebSocket messages, once they are counted.
    pending_bytes: Option<usize>,
    is_buffer_rejected: bool,
    work: Option<Reservation>,
    /// The part of `work` for the object or patch that the client has sent.
    sent_bytes: usize,
}

impl RequestMemory {
    /// Starts with the stream and its headers, which may overdraw the share.
    ///
    /// # Errors
    /// 429 if there is no room even to send a rejection.
    pub fn new(account: Arc<Account>, stream_bytes: usize) -> Result<Self> {
        let mut held = account.reservation(Pool::Requests);
        if !held.try_overdraw(stream_bytes) {
            return Err(account.exhausted(Pool::Requests));
        }
        let state =
            State { held, buffer_bytes: 0, pending_bytes: None, is_buffer_rejected: false, work: None, sent_bytes: 0 };
        Ok(Self(Some(Arc::new(Limited { account, state: Mutex::new(state) }))))
    }

    pub fn account(&self) -> Option<&Arc<Account>> {
        self.0.as_ref().map(|limited| &limited.account)
    }

    pub fn is_limited(&self) -> bool {
        self.0.is_some()
    }

    /// Reserves more until the response has been sent.
    ///
    /// # Errors
    /// 429, without waiting.
    pub fn hold(&self, bytes: usize) -> Result<()> {
        let Some(Limited { account, state }) = self.0.as_deref() else { return Ok(()) };
        if state.lock().held.try_grow(bytes) { Ok(()) } else { Err(account.exhausted(Pool::Requests)) }
    }

    /// Like [`Self::hold`], until the result is dropped.
    ///
    /// # Errors
    /// 429, without waiting.
    pub fn hold_separately(&self, bytes: usize) -> Result<Option<Reservation>> {
        let Some(account) = self.account() else { return Ok(None) };
        let mut held = account.reservation(Pool::Requests);
        if held.try_grow(bytes) { Ok(Some(held)) } else { Err(account.exhausted(Pool::Requests)) }
    }

    /// Like [`Self::hold`], for a buffer that grows to `bytes` and never shrinks.
    ///
    /// # Errors
    /// 429, without waiting.
    pub fn buffer(&self, bytes: usize) -> Result<()> {
        let Some(Limited { account, state }) = self.0.as_deref() else { return Ok(()) };
        let mut state = state.lock();
        let missing = bytes.saturating_sub(state.buffer_bytes);
        if missing > 0 && !state.held.try_grow(missing) {
            state.is_buffer_rejected = true;
            return Err(account.exhausted(Pool::Requests));
        }
        state.buffer_bytes += missing;
        Ok(())
    }

    /// The error of [`Self::buffer`], if it has failed. Readers of a body know only that it broke off.
    pub fn buffer_error(&self) -> Option<StatusError> {
        let Limited { account, state } = self.0.as_deref()?;
        state.lock().is_buffer_rejected.then(|| account.exhausted(Pool::Requests))
    }

    /// From now on, [`Self::received`] bytes are buffered until they are [`Self::consumed`].
    pub fn expect_messages(&self) {
        if let Some(limited) = &self.0 {
            limited.state.lock().pending_bytes = Some(0);
        }
    }

    /// # Errors
    /// As [`Self::buffer`].
    pub fn received(&self, bytes: usize) -> Result<()> {
        // A message is copied once when it is assembled or decoded.
        self.buffer(2 * self.update_pending(|pending| pending + bytes))
    }

    pub fn consumed(&self, bytes: usize) {
        self.update_pending(|pending| pending.saturating_sub(bytes));
    }

    fn update_pending(&self, update: impl FnOnce(usize) -> usize) -> usize {
        let Some(limited) = &self.0 else { return 0 };
        let mut state = limited.state.lock();
        state.pending_bytes = state.pending_bytes.map(update);
        state.pending_bytes.unwrap_or(0)
    }

    /// Waits for memory to read objects of unknown size, and until the tenant has accepted its earlier responses.
    ///
    /// # Errors
    /// 429.
    pub async fn reserve_read(&self, bytes: usize) -> Result<()> {
        let Some(limited) = &self.0 else { return Ok(()) };
        Box::pin(limited.work(bytes, 0)).await
    }

    /// Waits for memory to process what the client has sent. It takes `bytes`, and perhaps `extra_bytes` more.
    ///
    /// # Errors
    /// 413 if `bytes` can never be available; 429.
    pub async fn reserve_sent(&self, bytes: usize, extra_bytes: usize) -> Result<()> {
        let Some(limited) = &self.0 else { return Ok(()) };
        limited.check_size(bytes)?;
        limited.state.lock().sent_bytes = bytes;
        Box::pin(limited.work(bytes.saturating_add(extra_bytes), 0)).await
    }

    /// Waits for memory to process a stored object too, which has been read and has `encoded_bytes`.
    ///
    /// # Errors
    /// As [`Self::reserve_sent`].
    pub async fn reserve_stored(&self, bytes: usize, encoded_bytes: usize) -> Result<()> {
        let Some(limited) = &self.0 else { return Ok(()) };
        // The server adds defaults and managedFields. A tenant must still be able to delete what it could create.
        limited.check_size(bytes / 2)?;
        let sent_bytes = limited.state.lock().sent_bytes;
        // At most one of the several copies of the sent object exists so far.
        Box::pin(limited.work(sent_bytes + bytes, encoded_bytes + sent_bytes / 3)).await
    }

    /// Raises the reservation to `bytes` without waiting.
    ///
    /// # Errors
    /// As [`Self::reserve_sent`].
    pub fn reserve_now(&self, bytes: usize) -> Result<()> {
        let Some(limited) = &self.0 else { return Ok(()) };
        limited.check_size(bytes)?;
        let mut state = limited.state.lock();
        let work = state.work.get_or_insert_with(|| limited.account.reservation(Pool::Work));
        let fits = bytes <= work.bytes() || work.try_overdraw(bytes - work.bytes());
        if fits { Ok(()) } else { Err(limited.account.exhausted(Pool::Work)) }
    }

    /// What the `reserve_` methods have reserved.
    pub fn take_work(&self) -> Option<Reservation> {
        self.0.as_ref()?.state.lock().work.take()
    }
}

impl Limited {
    fn check_size(&self, bytes: usize) -> Result<()> {
        let limit = self.account.share_max(Pool::Work);
        if bytes <= limit {
            return Ok(());
        }
        let message = format!(
            "Request entity too large: processing it would use {} MiB of memory, but this API server allows {} MiB; \
             shorten the object's lists and maps, or give the master more memory",
            bytes.div_ceil(1 << 20),
            limit >> 20
        );
        Err(StatusError::new(413, "RequestEntityTooLarge", message))
    }

    /// Raises the reservation to `bytes`. A request that waits releases it first, and holds only `retained_bytes`.
    async fn work(&self, bytes: usize, retained_bytes: usize) -> Result<()> {
        let account = &self.account;
        let bytes = bytes.min(account.share_max(Pool::Work));
        let grows = |work: &mut Reservation| bytes <= work.bytes() || work.try_grow(bytes - work.bytes());
        if self.state.lock().work.as_mut().is_some_and(grows) {
            return Ok(());
        }
        let mut retained = account.reservation(Pool::Requests);
        if retained_bytes > 0 && !retained.try_grow(retained_bytes) {
            return Err(account.exhausted(Pool::Work));
        }
        self.state.lock().work = None;
        let deadline = tokio::time::Instant::now() + WAIT_MAX;
        let reserve = |pool, bytes| async move {
            tokio::time::timeout_at(deadline, account.reserve(pool, bytes)).await.map_err(|_| account.exhausted(pool))
        };
        let work = if bytes > 0 { Some(reserve(Pool::Work, bytes).await?) } else { None };
        reserve(Pool::Responses, 0).await?;
        self.state.lock().work = work;
        Ok(())
    }
}
