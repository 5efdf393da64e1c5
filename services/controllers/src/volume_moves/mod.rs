//! Moves built-in volumes between nodes, as `stay volume move` requests. A move holds streams for minutes, so each has its
//! own future instead of a key in a work queue.

mod plan;
mod session;
mod steps;
#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, sync::atomic::Ordering::Relaxed, time::Duration};

use anyhow::{Result, ensure};
use api_client::{Client, Reflector, Selection};
use futures::{StreamExt, stream::FuturesUnordered};
use objects::{
    condition,
    volume::moves::{Move, Phase, VOLUME_MOVE},
};
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind,
    k8s::core::v1::{Node, PersistentVolume},
};
use tokio::time::sleep;
use tracing::{info, warn};

use plan::{Event, Permanent};
use steps::{Executor, Progress, Sessions, edit, find};

/// Of progress reports and retries.
const INTERVAL: Duration = Duration::from_secs(2);

/// Runs moves until `over`. `client` has the process's identity, and the fencing token of its term.
pub fn start(client: Client, tasks: &Tasks, over: Shutdown) -> Result<()> {
    let selection = Selection { labels: format!("{VOLUME_MOVE}=true"), ..Selection::default() };
    let reflector = Reflector::builder(client.clone()).watch::<PersistentVolume>(selection).start(tasks, over.clone());
    let client = client.acting_as(session::ACCOUNT)?;
    tasks.spawn("volume moves", async move {
        let (mut changes, mut names, mut running) = (reflector.changes(), BTreeSet::new(), FuturesUnordered::new());
        loop {
            for volume in reflector.cache::<PersistentVolume>().list() {
                let name = &volume.meta().name;
                if Move::read(&volume).is_some_and(|record| !record.phase.is_final()) && names.insert(name.clone()) {
                    running.push(attend(client.clone(), name.clone()));
                }
            }
            tokio::select! {
                () = over.triggered() => return,
                Some(_) = changes.recv() => {}
                Some(name) = running.next() => {
                    names.remove(&name);
                }
            }
        }
    });
    Ok(())
}

/// Returns `name` when that volume's record should be read again.
async fn attend(client: Client, name: String) -> String {
    if let Err(error) = Box::pin(drive(&client, &name)).await {
        warn!(volume = name, error = format!("{error:#}"), "a volume move was interrupted, retrying");
    }
    sleep(INTERVAL).await;
    name
}

/// No step runs after a write of a phase has failed, because that write may have been stored.
async fn drive(client: &Client, name: &str) -> Result<()> {
    let volume = find::<PersistentVolume>(client, name).await?;
    let Some(mut record) = volume.as_ref().and_then(Move::read) else { return Ok(()) };
    let (mut event, mut sessions, progress) = (Event::Resumed, None, Progress::default());
    loop {
        let next = plan::next(&record, event);
        save(client, name, &record, &next).await?;
        if next.phase == record.phase {
            sleep(INTERVAL).await;
        } else {
            info!(volume = name, phase = ?next.phase, error = next.error, "moving a volume");
        }
        record = next;
        if record.phase.is_final() {
            return Ok(());
        }
        if !record.phase.can_roll_back() {
            sessions = None;
        }
        let executor = Executor { client, record: &record, progress: &progress };
        event = tokio::select! {
            done = run_phase(&executor, &mut sessions) => done.unwrap_or_else(failure),
            failed = supervise(&executor, name), if record.phase.can_roll_back() => failed?,
        };
    }
}

fn failure(error: anyhow::Error) -> Event {
    error.downcast::<Permanent>().map_or_else(|error| Event::Failed(format!("{error:#}")), Event::Abandoned)
}

async fn run_phase(executor: &Executor<'_>, sessions: &mut Sessions) -> Result<Event> {
    let record = executor.record;
    if record.phase == Phase::Switching && find::<Node>(executor.client, &record.target).await?.is_none() {
        return Ok(Event::Abandoned(Permanent(format!("node {} was deleted during the switch", record.target))));
    }
    for step in plan::steps(record.phase) {
        Box::pin(executor.run(*step, sessions)).await?;
    }
    Ok(Event::Completed)
}

/// Reports progress until a node fails. Returns an error if the move was canceled.
async fn supervise(executor: &Executor<'_>, name: &str) -> Result<Event> {
    loop {
        sleep(INTERVAL).await;
        match report(executor, name).await {
            Ok(Some(failed)) => return Ok(failed),
            // An election must not restart a long copy.
            Err(error) if !error.downcast_ref::<api_client::Error>().is_some_and(api_client::Error::is_transient) => {
                return Err(error);
            }
            _ => {}
        }
    }
}

async fn report(executor: &Executor<'_>, name: &str) -> Result<Option<Event>> {
    let Executor { client, record, progress } = *executor;
    for node in [&record.source, &record.target] {
        let status = find::<Node>(client, node).await?.and_then(|node| node.status);
        if !status.is_some_and(|status| condition::is_true(&status.conditions, condition::READY)) {
            return Ok(Some(Event::Failed(format!("node {node} is not ready"))));
        }
    }
    let (copied_bytes, total_bytes) = (progress.copied_bytes.load(Relaxed), progress.total_bytes.load(Relaxed));
    save(client, name, record, &Move { copied_bytes, total_bytes, ..record.clone() }).await?;
    Ok(None)
}

async fn save(client: &Client, name: &str, expected: &Move, next: &Move) -> Result<()> {
    let replace = |volume: &mut PersistentVolume| -> Result<()> {
        let is_expected = |stored: Move| {
            stored.id() == expected.id() && stored.phase == expected.phase && stored.error == expected.error
        };
        ensure!(Move::read(volume).is_some_and(is_expected), "the move was canceled or replaced");
        next.write(volume);
        Ok(())
    };
    let exists = edit(client, name, &replace).await?;
    ensure!(exists, "the volume was deleted");
    Ok(())
}
