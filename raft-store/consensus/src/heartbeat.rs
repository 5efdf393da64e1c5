//! Heartbeats do not wait for a follower's disk.
//!
//! openraft answers an append once all earlier ones are durable, even if it has no entries. With slow disks a leader would hear
//! nothing in time, and stop serving. The answer to a heartbeat says only that the follower has granted no later vote, and has the
//! log up to the entry named. The log knows both: a vote is stored before it is granted.

use std::{ops::Range, time::Duration};

use futures::{Stream, StreamExt, stream, stream::BoxStream};
use openraft::{
    alias::LogIdOf,
    errors::Fatal,
    raft::{AppendEntriesRequest, AppendResult},
};
use tokio::sync::mpsc;

use super::{RaftNode, TypeConfig};

/// A shorter sync is waited for. A disk that takes longer hangs, and its member must not count as healthy.
const SLOW_SYNC: Range<Duration> = Duration::from_millis(10)..Duration::from_secs(5);

/// Requests without an answer; more than a leader sends.
const PENDING_MAX: usize = 128;

type Answer = Result<AppendResult<TypeConfig>, Fatal<TypeConfig>>;

impl RaftNode {
    /// Passes appends to consensus. Answers keep the order, and end with the first rejection.
    pub(super) fn stream_append<S>(&self, requests: S) -> BoxStream<'static, Answer>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + 'static,
    {
        // For each request its early answer, or none if consensus answers.
        let (early_answers, pending) = mpsc::channel(PENDING_MAX);
        let raft_node = self.clone();
        let others = requests.filter_map(move |request| {
            let (early_answers, early) = (early_answers.clone(), raft_node.answer_early(&request));
            async move {
                early_answers.send(early).await.ok()?;
                early.is_none().then_some(request)
            }
        });
        let answers: BoxStream<'static, Answer> = self.raft().stream_append(others).boxed();
        let in_order = stream::unfold(Some((pending, answers)), |open| async move {
            let (mut pending, mut answers) = open?;
            let answer: Answer = match pending.recv().await? {
                Some(matching) => Ok(Ok(Some(matching))),
                None => answers.next().await?,
            };
            let open = matches!(answer, Ok(Ok(_))).then_some((pending, answers));
            Some((answer, open))
        });
        in_order.boxed()
    }

    /// Accepts a heartbeat that would wait for a slow sync of later entries. Returns the entry up to which the logs match.
    fn answer_early(&self, request: &AppendEntriesRequest<TypeConfig>) -> Option<LogIdOf<TypeConfig>> {
        let matching = request.prev_log_id.filter(|_| request.entries.is_empty())?;
        if !SLOW_SYNC.contains(&self.log().syncing_for()?) || !self.log().has_durably(&request.vote, &matching) {
            return None;
        }
        // Consensus still needs it, for the election timer and the commit index.
        let (raft, heartbeat) = (self.raft().clone(), AppendEntriesRequest { entries: Vec::new(), ..*request });
        self.spawn(async move {
            let _ = raft.append_entries(heartbeat).await;
        });
        Some(matching)
    }
}
