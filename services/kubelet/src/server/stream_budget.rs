//! Limits the open log, exec, attach and port-forward streams by the node's memory, and shares them among namespaces.

use std::{collections::HashMap, sync::Arc};

use futures::StreamExt;
use parking_lot::Mutex;
use tonic::Status;

use super::ResponseStream;

/// The memory that a node needs for each unit. A stalled stream holds about a third of its units' memory at most.
const UNIT_BYTES: u64 = 4 << 20;
const UNITS_MIN: u64 = 128;
/// Leaves some of a connection's HTTP/2 streams for other calls.
const UNITS_MAX: u64 = super::STREAMS_MAX as u64 - 512;
/// 256 stalled streams would fill the receive window of an API server's connection.
const NAMESPACE_STREAMS_MAX: u64 = 208;
/// Additional units and streams for port-forwards. API servers call webhooks that way, even if logs have used up the rest.
const FORWARD_RESERVE: u64 = 32;

/// The kinds of streams, with their cost in units.
#[derive(Clone, Copy)]
pub enum StreamKind {
    PortForward = 1,
    Command = 2,
    /// A line can have 1 MiB.
    Log = 4,
}

#[derive(Clone, Copy, Default)]
struct Usage {
    streams: u64,
    units: u64,
    forwards: u64,
}

pub struct StreamBudget {
    units: u64,
    /// By the namespace of the pod.
    usage: Mutex<HashMap<String, Usage>>,
}

/// Released on drop.
pub struct StreamPermit {
    budget: Arc<StreamBudget>,
    namespace: String,
    units: u64,
    forwards: u64,
}

impl StreamBudget {
    pub fn new(memory_bytes: u64) -> Arc<Self> {
        Arc::new(Self { units: (memory_bytes / UNIT_BYTES).clamp(UNITS_MIN, UNITS_MAX), usage: Mutex::default() })
    }

    /// A namespace can use half of what the others have left, and for its port-forwards half of the rest.
    pub fn acquire(self: &Arc<Self>, namespace: &str, kind: StreamKind) -> Result<StreamPermit, Status> {
        let (mut usage, units) = (self.usage.lock(), kind as u64);
        let own = usage.get(namespace).copied().unwrap_or_default();
        let forwards = u64::from(matches!(kind, StreamKind::PortForward));
        let (held, reserve) =
            if forwards > 0 { (own.forwards, FORWARD_RESERVE) } else { (own.units - own.forwards, 0) };
        let free = (self.units + reserve).saturating_sub(usage.values().map(|usage| usage.units).sum());
        if own.streams >= NAMESPACE_STREAMS_MAX + reserve || held + units > (held + free) / 2 {
            return Err(Status::resource_exhausted(format!(
                "too many log, exec, attach and port-forward streams are open on this node, {} of them in namespace \
                 {namespace:?}: close some and retry",
                own.streams
            )));
        }
        usage.insert(
            namespace.to_owned(),
            Usage { streams: own.streams + 1, units: own.units + units, forwards: own.forwards + forwards },
        );
        Ok(StreamPermit { budget: self.clone(), namespace: namespace.to_owned(), units, forwards })
    }
}

impl StreamPermit {
    /// Keeps the permit until `stream` is dropped.
    pub fn attach<T: 'static>(self, stream: ResponseStream<T>) -> ResponseStream<T> {
        Box::pin(stream.inspect(move |_| {
            let _permit = &self;
        }))
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        let mut usage = self.budget.usage.lock();
        if let Some(own) = usage.remove(&self.namespace).filter(|own| own.streams > 1) {
            usage.insert(
                self.namespace.clone(),
                Usage {
                    streams: own.streams - 1,
                    units: own.units - self.units,
                    forwards: own.forwards - self.forwards,
                },
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greedy_namespace_leaves_streams_for_others() {
        let budget = StreamBudget::new(512 << 20);
        let open = |namespace| {
            budget
                .acquire(namespace, StreamKind::Log)
                .ok()
                .map(|it| it.attach::<()>(futures::stream::pending().boxed()))
        };
        let open_all = |namespace| std::iter::from_fn(|| open(namespace)).take(100).collect::<Vec<_>>();
        let (first, second) = (open_all("a"), open_all("b"));
        assert_eq!((first.len(), second.len(), open_all("c").len()), (16, 8, 4));
        assert!(budget.acquire("a", StreamKind::PortForward).is_ok());
        drop((first, second));
        assert!(budget.usage.lock().is_empty());
    }
}
