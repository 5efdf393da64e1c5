//! Keeps the history within its age and size. Every API server does it; the strictest settings win.

use std::time::Duration;

use apiserver_request::status_error::Result;
use apiserver_storage::history::{ObjectKey, Row};
use tracing::warn;

use crate::{Api, HistoryOptions};

const INTERVAL: Duration = Duration::from_mins(10);
/// So that one busy object does not push out the changes of all others.
pub const CHANGES_PER_OBJECT_MAX: usize = 1000;

pub async fn run(api: &Api) {
    loop {
        tokio::select! {
            () = api.shutdown.triggered() => return,
            () = tokio::time::sleep(INTERVAL) => {}
        }
        if let Err(error) = prune(api).await {
            warn!(%error, "pruning the history failed, trying again at the next interval");
        }
    }
}

/// Notes from when on changes are recorded, or that none are.
pub async fn begin(api: &Api) -> Result<()> {
    let (now, is_kept) = (api.clock.now().as_millisecond(), !api.options.history.retention.is_zero());
    api.objects.move_history_start(|start| is_kept.then(|| start.unwrap_or(now))).await.map(drop)
}

pub async fn prune(api: &Api) -> Result<()> {
    begin(api).await?;
    let rows = api.objects.history_rows(&ObjectKey::default().selection_prefix(), 0).filter(|_| true).await?;
    let (keys, start) = surplus(rows, api.options.history, api.clock.now().as_millisecond());
    // First, so that nobody takes what is left for complete.
    if keys.is_empty() || !api.objects.move_history_start(|known| known.map(|known| known.max(start))).await? {
        return Ok(());
    }
    api.objects.remove_from_history(&keys).await
}

/// The keys to remove, and the time from which the rest is complete, but for objects that have the most changes.
fn surplus(mut rows: Vec<Row>, options: HistoryOptions, now: i64) -> (Vec<String>, i64) {
    rows.sort_unstable_by(|a, b| (&a.object, b.revision).cmp(&(&b.object, a.revision)));
    let by_object = || rows.chunk_by(|a, b| a.object == b.object);
    let mut keys: Vec<String> =
        by_object().flat_map(|own| own.iter().skip(CHANGES_PER_OBJECT_MAX)).map(|row| row.key.clone()).collect();
    let mut rest: Vec<&Row> = by_object().flat_map(|own| own.iter().take(CHANGES_PER_OBJECT_MAX)).collect();
    rest.sort_unstable_by_key(|row| -row.revision);
    let oldest = now.saturating_sub(options.retention.as_millis().try_into().unwrap_or(i64::MAX));
    let mut bytes = 0;
    let first = rest.iter().find(|row| {
        bytes += row.bytes;
        bytes > options.bytes_max || row.time <= oldest
    });
    // A transaction goes as a whole.
    let last_revision = first.map_or(0, |row| row.revision);
    rest.retain(|row| row.revision <= last_revision);
    keys.extend(rest.iter().map(|row| row.key.clone()));
    (keys, rest.iter().map(|row| row.time).max().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_changes_go_and_then_the_oldest_over_the_size_and_those_of_a_busy_object() {
        let row = |name: &str, revision: i64| {
            let object = ObjectKey::new("a", "", "configmaps", name);
            Row { key: format!("{name}{revision}"), object, revision, time: revision * 1000, bytes: 10, command: 0 }
        };
        let pruned = |rows: Vec<Row>, seconds, bytes_max| {
            let options = HistoryOptions { retention: Duration::from_secs(seconds), bytes_max, ..Default::default() };
            let (mut keys, start) = surplus(rows, options, 5000);
            keys.sort();
            (keys.join(" "), start)
        };
        let few = || vec![row("a", 1), row("a", 2), row("b", 2), row("b", 4)];
        assert_eq!(pruned(few(), 60, 40), (String::new(), 0));
        assert_eq!(pruned(few(), 4, 40), ("a1".to_owned(), 1000));
        assert_eq!(pruned(few(), 60, 25), ("a1 a2 b2".to_owned(), 2000));
        let busy = (2..=1003).map(|revision| row("busy", revision)).chain([row("a", 1)]).collect();
        assert_eq!(pruned(busy, 60, 10_010), ("busy2 busy3".to_owned(), 0));
    }
}
