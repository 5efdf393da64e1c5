//! What API servers ask and tell each other about renewals. Builds of different versions do so, too: no tag changes its meaning.

use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use proto::k8s::meta::v1::MicroTime;
use tokio::time::Instant;

use super::table::Renewal;

/// A time on the clock of the server that answers.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Cursor {
    /// Random for each start of that server.
    #[prost(fixed64, tag = "1")]
    pub start: u64,
    #[prost(uint64, tag = "2")]
    pub micros_since_start: u64,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Question {
    /// Of the last answer. It also tells how far the sender is informed.
    #[prost(message, optional, tag = "1")]
    pub since: Option<Cursor>,
    /// A client of the sender watches Leases of nodes.
    #[prost(bool, tag = "2")]
    pub is_watched: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Answer {
    #[prost(message, optional, tag = "1")]
    pub until: Option<Cursor>,
    #[prost(message, repeated, tag = "2")]
    pub renewals: Vec<SentRenewal>,
}

/// A [`Renewal`]. Clocks differ, so it has an age in place of a time.
#[derive(Clone, PartialEq, Message)]
pub(super) struct SentRenewal {
    #[prost(string, tag = "1")]
    pub node: String,
    #[prost(int64, tag = "2")]
    revision: i64,
    #[prost(bytes = "bytes", tag = "3")]
    value: Bytes,
    #[prost(message, optional, tag = "4")]
    renew_time: Option<MicroTime>,
    #[prost(uint32, tag = "5")]
    age_millis: u32,
    #[prost(uint32, tag = "6")]
    patience_millis: u32,
}

impl SentRenewal {
    pub(super) fn of(node: &str, renewal: &Renewal, now: Instant) -> Self {
        let millis = |duration: Duration| u32::try_from(duration.as_millis()).unwrap_or(u32::MAX);
        Self {
            node: node.to_owned(),
            revision: renewal.revision,
            value: renewal.value.clone(),
            renew_time: Some(renewal.renew_time),
            age_millis: millis(now.saturating_duration_since(renewal.arrived_at)),
            patience_millis: millis(renewal.patience),
        }
    }

    pub(super) fn received(&self, now: Instant) -> Renewal {
        Renewal {
            revision: self.revision,
            // Or it would keep the whole answer in memory.
            value: Bytes::copy_from_slice(&self.value),
            renew_time: self.renew_time.unwrap_or_default(),
            arrived_at: now.checked_sub(Duration::from_millis(self.age_millis.into())).unwrap_or(now),
            patience: Duration::from_millis(self.patience_millis.into()),
        }
    }
}
