//! Shows a move until it ends.

use std::{io::IsTerminal as _, time::Duration};

use anyhow::{Context as _, bail};
use api_client::Client;
use objects::volume::moves::{Move, Phase};
use proto::k8s::core::v1::PersistentVolume;
use tokio::time::Instant;

use crate::output::Streams;

const POLL: Duration = Duration::from_millis(500);
/// How long the command waits for the API, or for a move that is blocked.
const BLOCKED_MAX: Duration = Duration::from_secs(120);
const BAR_WIDTH: usize = 24;

/// `volume` holds the record.
pub async fn follow(client: &Client, volume: &str, mut record: Move, streams: &mut Streams<'_>) -> anyhow::Result<()> {
    let (mut shown, mut has_bar, mut last_active) = (String::new(), false, Instant::now());
    while !record.phase.is_final() {
        tokio::time::sleep(POLL).await;
        let read = client.get::<PersistentVolume>("", volume).await;
        if std::mem::take(&mut has_bar) {
            write!(streams.err.raw(), "\r\x1b[K")?;
        }
        match read {
            Err(error) if error.is_transient() => record.waiting = error.to_string(),
            read => {
                let stored = Move::read(&read?).filter(|stored| stored.token == record.token);
                record = stored.context("the record of the move was replaced: see `stay volume list`")?;
            }
        }
        let line = activity(&record);
        if line != shown && !record.phase.is_final() {
            writeln!(streams.err, "{line}")?;
            shown = line;
        }
        if record.waiting.is_empty() && record.phase != Phase::Pending {
            last_active = Instant::now();
        } else if last_active.elapsed() > BLOCKED_MAX {
            bail!("the move is blocked, and will continue in the cluster when it can: run `stay doctor`");
        }
        if std::io::stderr().is_terminal() && matches!(record.phase, Phase::Copying | Phase::CopyingChanges) {
            write!(streams.err, "{}", bar(record.copied_bytes, record.total_bytes))?;
            has_bar = true;
        }
        streams.err.flush()?;
    }
    let Move { source, target, members, error, phase, .. } = &record;
    if *phase == Phase::Failed {
        bail!("cannot move the volumes from node {source} to {target}: {error}");
    }
    for member in members {
        let class = member.layout.map(|layout| format!("class {} on ", layout.class())).unwrap_or_default();
        writeln!(streams.out, "persistentvolumeclaim/{} moved to {class}node {target}", member.claim)?;
    }
    if record.switchover {
        return Ok(());
    }
    Ok(writeln!(streams.err, "Node {source} keeps the old files until you purge them: see `stay volume list`.")?)
}

fn activity(record: &Move) -> String {
    let phase = match record.phase {
        Phase::Pending => "Waiting for the controller, which requires Forestay 0.5 or later",
        Phase::Copying if record.switchover => "Stopping the pods",
        Phase::CopyingChanges if record.switchover => "Switching",
        Phase::Copying => "Copying while the pods run",
        Phase::Stopping => "Stopping the pods",
        Phase::CopyingChanges => "Copying the changes",
        Phase::Switching | Phase::Succeeded => "Switching",
        Phase::RollingBack | Phase::Failed => "Rolling back",
    };
    if record.waiting.is_empty() { phase.to_owned() } else { format!("{phase} (retrying: {})", record.waiting) }
}

fn bar(copied: u64, total: u64) -> String {
    let filled = copied.saturating_mul(BAR_WIDTH as u64) / total.max(copied).max(1);
    format!("[{:BAR_WIDTH$}] {}/{} MiB", "=".repeat(filled as usize), copied >> 20, total.max(copied) >> 20)
}
