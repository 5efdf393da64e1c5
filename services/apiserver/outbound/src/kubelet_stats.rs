//! What kubelets report about the use of their nodes and pods. One request per node at a time, and each answer is kept for a few
//! seconds for all who ask.

use std::{collections::HashMap, future::Future, sync::Arc, time::Duration};

use apiserver_request::status_error::Result;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use proto::forestay::node::v1::StatsResponse;
use tokio::time::Instant;
use tracing::debug;

/// How long an answer is used. A node that did not answer is left out for the same time.
const KEPT: Duration = Duration::from_secs(10);
/// How long a node may take. Kubelets measure for a second.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// Nodes asked at the same time by one request.
const PARALLEL_MAX: usize = 64;

/// The last answer of a node, and when it came; locked while the node is asked.
type Slot = Arc<tokio::sync::Mutex<Option<(Instant, Option<Arc<StatsResponse>>)>>>;

#[derive(Default)]
pub struct KubeletStats {
    nodes: Mutex<HashMap<String, Slot>>,
}

impl KubeletStats {
    /// The stats of these nodes, by name; `ask` sends a request to one. Nodes that do not answer are left out.
    pub async fn of<Answer>(
        &self,
        nodes: impl IntoIterator<Item = String>,
        ask: impl Fn(String) -> Answer + Sync,
    ) -> HashMap<String, Arc<StatsResponse>>
    where
        Answer: Future<Output = Result<StatsResponse>> + Send,
    {
        let slots: Vec<(String, Slot)> = {
            let mut known = self.nodes.lock();
            // Nodes that nobody asks about any more.
            known.retain(|_, slot| {
                Arc::strong_count(slot) > 1 || slot.try_lock().is_ok_and(|last| last.as_ref().is_some_and(is_fresh))
            });
            nodes.into_iter().map(|node| (node.clone(), known.entry(node).or_default().clone())).collect()
        };
        let ask = &ask;
        let stats = stream::iter(slots).map(|(node, slot)| async move {
            let mut last = slot.lock().await;
            if let Some((_, answer)) = last.as_ref().filter(|last| is_fresh(last)) {
                return answer.clone().map(|answer| (node, answer));
            }
            let answer = answer_in_time(&node, ask(node.clone())).await.map(Arc::new);
            *last = Some((Instant::now(), answer.clone()));
            answer.map(|answer| (node, answer))
        });
        stats.buffer_unordered(PARALLEL_MAX).filter_map(std::future::ready).collect().await
    }
}

fn is_fresh((at, _): &(Instant, Option<Arc<StatsResponse>>)) -> bool {
    at.elapsed() < KEPT
}

async fn answer_in_time(
    node: &str,
    answer: impl Future<Output = Result<StatsResponse>> + Send,
) -> Option<StatsResponse> {
    match tokio::time::timeout(ANSWER_MAX, answer).await {
        Ok(Ok(stats)) => Some(stats),
        Ok(Err(error)) => {
            debug!(node, %error, "cannot get a node's stats");
            None
        }
        Err(_) => {
            debug!(node, "cannot get a node's stats: the request timed out");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use apiserver_request::status_error::StatusError;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_node_is_asked_once_in_a_while_and_silent_ones_are_left_out() {
        let (stats, asked) = (KubeletStats::default(), AtomicUsize::new(0));
        let ask = async |nodes: &[&str]| {
            let nodes: Vec<String> = nodes.iter().map(|node| (*node).to_owned()).collect();
            let found = stats.of(nodes, |node| {
                asked.fetch_add(1, Ordering::Relaxed);
                async move {
                    match node.as_str() {
                        "broken" => Err(StatusError::unavailable("no route")),
                        "silent" => std::future::pending().await,
                        _ => Ok(StatsResponse::default()),
                    }
                }
            });
            let mut found: Vec<String> = found.await.into_keys().collect();
            found.sort();
            (found.join(" "), asked.swap(0, Ordering::Relaxed))
        };
        assert_eq!(ask(&["a", "b", "broken", "silent"]).await, ("a b".into(), 4));
        assert_eq!(ask(&["b", "broken", "c", "silent"]).await, ("b c".into(), 1));
        let (one, other) = tokio::join!(ask(&["d"]), ask(&["d"]));
        assert_eq!((one.0, other.0, one.1 + other.1), ("d".into(), "d".into(), 1));
        tokio::time::advance(KEPT).await;
        assert_eq!(ask(&["a"]).await, ("a".into(), 1));
        assert_eq!(stats.nodes.lock().len(), 1, "the others are forgotten");
    }
}
