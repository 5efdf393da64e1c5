//! Long requests: Docker reports their progress in a stream of messages.

use std::{collections::HashMap, pin::pin, time::Duration};

use bollard::{errors::Error as BollardError, models::CreateImageInfo};
use futures::{Stream, StreamExt};
use tokio::time::Instant;

use super::convert::runtime_error;
use crate::{Error, PullProgress};

/// A registry that sends nothing for so long has stalled. Pulls of other images wait for this one.
const SILENCE_MAX: Duration = Duration::from_secs(300);

/// The first report of a pull comes after this time, and each further one after twice as long: a pod gets a limited number of events.
const FIRST_REPORT: Duration = Duration::from_secs(10);

/// Sums up the messages of a pull, which are each about one layer.
pub struct Layers {
    by_id: HashMap<String, PullProgress>,
    reported_at: Instant,
    interval: Duration,
}

impl Layers {
    pub fn new() -> Self {
        Self { by_id: HashMap::new(), reported_at: Instant::now(), interval: FIRST_REPORT }
    }

    /// Returns the sum when a report is due.
    pub fn count(&mut self, message: &CreateImageInfo) -> Option<PullProgress> {
        let (id, detail) = (message.id.as_ref()?, message.progress_detail.clone().unwrap_or_default());
        match message.status.as_deref()? {
            "Downloading" => {
                let received_bytes = detail.current.unwrap_or(0);
                // A registry need not say how large a layer is.
                let total_bytes = detail.total.unwrap_or(0).max(received_bytes);
                self.by_id.insert(id.clone(), PullProgress { received_bytes, total_bytes });
            }
            "Download complete" => {
                let layer = self.by_id.get_mut(id)?;
                layer.received_bytes = layer.total_bytes;
            }
            _ => {}
        }
        if self.by_id.is_empty() || self.reported_at.elapsed() < self.interval {
            return None;
        }
        (self.reported_at, self.interval) = (Instant::now(), 2 * self.interval);
        let sum = |of: fn(&PullProgress) -> i64| self.by_id.values().map(of).fold(0, i64::saturating_add);
        Some(PullProgress {
            received_bytes: sum(|layer| layer.received_bytes),
            total_bytes: sum(|layer| layer.total_bytes),
        })
    }
}

/// Waits until the request has ended. Dropping its messages cancels it.
///
/// # Errors
/// It fails, or makes no progress.
pub async fn finish<T>(messages: impl Stream<Item = Result<T, BollardError>>) -> Result<(), Error> {
    let mut messages = pin!(messages);
    loop {
        match tokio::time::timeout(SILENCE_MAX, messages.next()).await {
            Ok(Some(message)) => message.map(drop).map_err(runtime_error)?,
            Ok(None) => return Ok(()),
            Err(_) => return Err(Error::Timeout { what: "waiting for pull progress", limit: SILENCE_MAX }),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_long_pull_reports_the_sum_of_its_layers_ever_less_often() {
        let mut layers = Layers::new();
        let mut after = async |seconds: u64, message: &str| {
            tokio::time::advance(Duration::from_secs(seconds)).await;
            let report = layers.count(&serde_json::from_str(message).unwrap());
            report.map(|sum| (sum.received_bytes, sum.total_bytes))
        };
        let downloading = |id, current| {
            format!(r#"{{"status":"Downloading","id":"{id}","progressDetail":{{"current":{current},"total":100}}}}"#)
        };
        assert_eq!(after(9, &downloading("a", 10)).await, None);
        assert_eq!(after(1, &downloading("b", 20)).await, Some((30, 200)));
        assert_eq!(after(19, r#"{"status":"Download complete","id":"a","progressDetail":{}}"#).await, None);
        let extracting = r#"{"status":"Extracting","id":"a","progressDetail":{"current":1,"total":100}}"#;
        assert_eq!(after(1, extracting).await, Some((120, 200)));
    }

    /// A few stalled pulls took all slots, and the node pulled no more images.
    #[tokio::test(start_paused = true)]
    async fn a_request_may_take_long_but_not_stall() {
        let message = |number: u32| async move {
            tokio::time::sleep(SILENCE_MAX / 2).await;
            Ok(number)
        };
        let slow = || stream::iter(0..9).then(message);
        finish(slow()).await.unwrap();
        let stalled = finish(slow().chain(stream::pending())).await.unwrap_err();
        assert_eq!(stalled.to_string(), "waiting for pull progress took longer than 300s");
    }
}
