//! Store leases that delete objects with a time to live, such as Events after an hour.

use std::time::{Duration, Instant};

use apiserver_request::status_error::Result;
use tokio::sync::Mutex;

use crate::{Store, store_error};

/// Objects written within this time share one lease, so they may live this much longer.
const SHARED_FOR: Duration = Duration::from_secs(60);

/// The lease for new objects with a time to live.
#[derive(Default)]
pub struct TtlLeases(Mutex<Option<Shared>>);

struct Shared {
    id: i64,
    ttl_seconds: i64,
    until: Instant,
}

impl TtlLeases {
    /// A lease that expires in `ttl_seconds` or a little later; 0 (no lease) if `ttl_seconds` is 0.
    pub async fn lease(&self, store: &std::sync::Arc<dyn Store>, ttl_seconds: i64) -> Result<i64> {
        if ttl_seconds == 0 {
            return Ok(0);
        }
        let mut shared = self.0.lock().await;
        if let Some(shared) =
            shared.as_ref().filter(|known| known.ttl_seconds == ttl_seconds && Instant::now() < known.until)
        {
            return Ok(shared.id);
        }
        let extra = i64::try_from(SHARED_FOR.as_secs()).unwrap_or(0);
        let id = store.lease_grant(ttl_seconds + extra).await.map_err(store_error)?;
        *shared = Some(Shared { id, ttl_seconds, until: Instant::now() + SHARED_FOR });
        Ok(id)
    }
}
