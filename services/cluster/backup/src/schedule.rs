//! Scheduled backups. Each master backs up by itself, and deletes only its own: see docs/design/0025.
//!
//! A failure never stops the master, and a run that finds nothing changed writes nothing.

use std::time::Duration;

use anyhow::{Context, Result};
use api_client::events::{Recorder, WARNING};
use forestay_pki::certificates::Holder;
use health::copies::{Method, RecordedCopy, Schedule, Storage};
use jiff::Timestamp;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::k8s::core::v1::ConfigMap;
use tracing::{error, warn};

use crate::{
    changes,
    inventory::Inventory,
    manifest::Manifest,
    options::BackupOptions,
    origin, peer_copies, recorded,
    remote::Remote,
    report::{self, Outcome},
    retention::Name,
    series::Series,
    series_claims, space, stale_records,
    transfer::blocking,
};

/// No backup competes with the start.
const START_DELAY: Duration = Duration::from_secs(300);
/// The longest wait after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(3600);
/// A run that takes longer counts as failed until it ends. Nothing can interrupt a thread that waits for a dead NFS server.
const OVERDUE_HOURS: u64 = 3;
const MESSAGE_CHARS_MAX: usize = 900;

/// Backs up for as long as it is polled. The API must serve.
pub async fn run(options: BackupOptions, shutdown: Shutdown) {
    if let Err(error) = Box::pin(origin::record(&options.local)).await {
        warn!(error = format!("{error:#}"), "cannot record the backup from which the cluster was restored");
    }
    let backups = async {
        if let Err(error) = Box::pin(keep_backed_up(&options, &shutdown)).await {
            error!(error = format!("{error:#}"), "scheduled backups are not running on this master");
        }
    };
    let copies = async {
        if let Err(error) = Box::pin(peer_copies::run(&options, &shutdown)).await {
            error!(error = format!("{error:#}"), "this master is not copying the volumes of other machines");
        }
    };
    tokio::join!(backups, copies, Box::pin(stale_records::run(&options)));
}

async fn keep_backed_up(options: &BackupOptions, shutdown: &Shutdown) -> Result<()> {
    let (flags, master) = (&options.flags, options.local.node_name());
    let (interval, key) = (flags.backup_interval, report::schedule_key(&master));
    if interval.is_zero() {
        if flags.backup_s3.is_some() || flags.backup_claims {
            warn!("--backup-s3 and --backup-claims have no effect on a master with --backup-interval 0s");
        }
        let client = options.local.client_as(&Holder::Admin)?;
        return report::edit(&client, |record| drop(record.remove(&key))).await.map(drop);
    }
    if let Some(Err(error)) = flags.backup_s3.as_ref().map(|prefix| Remote::open(prefix, &flags.s3)) {
        error!(error = format!("{error:#}"), "backups to S3 will fail");
    }
    tokio::time::sleep(interval.min(START_DELAY)).await;
    let (client, tasks) = (options.local.client_as(&Holder::Admin)?, Tasks::new());
    let events = Recorder::start(client.clone(), "backup", &master, &tasks, shutdown.clone());
    // Restarts must not use up the backups that are kept.
    let mut age_min = interval;
    let mut in_s3 = None;
    let announce = |record: &ConfigMap, failure: &str| {
        error!(error = failure, "backup failed");
        events.event(record, WARNING, "BackupFailed", format!("On {master}: {failure}"));
        Outcome::Failed.count();
    };
    loop {
        let mut run = Run { in_s3, ..Run::default() };
        let overdue = async {
            let failure = format!(
                "the backup has not finished after {OVERDUE_HOURS} hours: check S3 and the disk that holds --backup-dir"
            );
            let recorded = report::edit(&client, |record| drop(record.insert(key.clone(), failure.clone()))).await;
            announce(&recorded.unwrap_or_else(|_| report::empty_record()), &failure);
        };
        let ended = watched(Box::pin(run.back_up(options, std::mem::take(&mut age_min))), overdue).await;
        in_s3 = run.in_s3.take();
        let failure = ended.err().map(|error| format!("{error:#}").chars().take(MESSAGE_CHARS_MAX).collect::<String>());
        let recorded = report::edit(&client, |record| {
            record.insert(key.clone(), failure.clone().unwrap_or_else(|| "ok".to_owned()));
            let interval = if flags.backup_claims { interval } else { Duration::ZERO };
            for (method, copies) in &run.copies {
                Schedule { method: *method, master: master.clone(), interval }.write(record, copies);
            }
            if let Some((manifest, folder)) = &run.backup
                && (run.is_new || !report::has_backup_since(record, manifest.time))
            {
                report::note_backup(record, manifest, folder);
            }
        });
        let record = recorded.await.unwrap_or_else(|error| {
            warn!(error = format!("{error:#}"), "cannot record the backup status in the cluster");
            report::empty_record()
        });
        let mut delay = interval.saturating_sub(run.waited);
        match failure {
            Some(failure) => {
                announce(&record, &failure);
                delay = delay.min(RETRY_DELAY);
            }
            None if run.is_new => Outcome::Made.count(),
            None => Outcome::Unchanged.count(),
        }
        tokio::time::sleep(delay).await;
    }
}

/// Waits for `run`, and carries out `overdue` if that takes too long.
async fn watched<F: Future + Unpin>(mut run: F, overdue: impl Future<Output = ()>) -> F::Output {
    match tokio::time::timeout(Duration::from_secs(OVERDUE_HOURS * 3600), &mut run).await {
        Ok(ended) => ended,
        Err(_) => tokio::join!(run, overdue).0,
    }
}

/// What a run has reached, also if a later step fails.
#[derive(Default)]
struct Run {
    /// The newest good backup, and its folder.
    backup: Option<(Manifest, String)>,
    is_new: bool,
    /// The volumes in that backup, and in its upload.
    copies: Vec<(Method, Vec<RecordedCopy>)>,
    /// How much of the interval had passed, if no backup was due yet.
    waited: Duration,
    /// The last backup that this process has read back from S3.
    in_s3: Option<Name>,
}

impl Run {
    /// Makes a backup unless the last one is current or younger than `age_min`, and sees to it that S3 has it.
    async fn back_up(&mut self, options: &BackupOptions, age_min: Duration) -> Result<()> {
        let flags = options.flags.clone();
        let store = options.local.store.as_ref().context("the store is running in another process")?;
        let own = options.clone();
        let series = blocking(move || Series::open(&own)).await?;
        let own = series.clone();
        // Before the space is needed: `--backup-keep` may have been lowered to make room.
        let last = blocking(move || own.verify_and_prune()).await?;
        // Before the snapshot: a write between the two causes one backup too many, not one too few.
        let fingerprint = changes::fingerprint(options, store).await?;
        // The store does not show changes of their data.
        let client = options.local.client_as(&Holder::Admin)?;
        let has_claims =
            flags.backup_claims && !Inventory::read(&client).await.is_ok_and(|found| found.claims.is_empty());
        let age = |last: &Manifest| Duration::try_from(Timestamp::now().duration_since(last.time)).unwrap_or_default();
        let mut claims_added = Ok(());
        let manifest = match last.filter(|last| last.check_complete().is_ok()) {
            Some(last) if age(&last) < age_min => {
                self.waited = age(&last);
                last
            }
            Some(last) if last.fingerprint == fingerprint && !has_claims && last.last_copies.is_empty() => last,
            _ => {
                let mut made = series.add(options, fingerprint, has_claims).await?;
                self.is_new = true;
                if made.claims_pending {
                    claims_added = series_claims::add(options, &series, made.clone()).await.map(|whole| made = whole);
                }
                made
            }
        };
        let folder = series.path(&series.name(&manifest));
        self.backup = Some((manifest.clone(), folder.display().to_string()));
        let (name, path, data_dir) =
            (series.name(&manifest), folder.display().to_string(), options.local.data_dir.clone());
        let storage = blocking(move || Ok(space::storage(&folder, &data_dir))).await?;
        let mut uploaded = None;
        if !manifest.claims_pending {
            self.copies.push((Method::Scheduled, recorded::entries(Method::Scheduled, &manifest, &path, storage)));
            uploaded = flags.backup_s3.as_ref().map(|prefix| {
                let object = prefix.join(&name.to_string()).to_string();
                (Method::Uploaded, recorded::entries(Method::Uploaded, &manifest, &object, Storage::Remote))
            });
        }
        let mut in_s3 = self.in_s3.take();
        let (ended, in_s3) = blocking(move || {
            let pruned = series.prune(&manifest);
            let copied = flags.backup_s3.as_ref().map_or(Ok(()), |prefix| {
                let copied =
                    Remote::open(prefix, &flags.s3).and_then(|remote| remote.mirror(&series, &manifest, &mut in_s3));
                copied.with_context(|| format!("the backup was saved locally, but the copy to {prefix} failed"))
            });
            Ok((copied.and(pruned).and(manifest.check_complete()), in_s3))
        })
        .await?;
        self.copies.extend(uploaded.filter(|_| in_s3.as_ref() == Some(&name)));
        self.in_s3 = in_s3;
        claims_added.context("the store was backed up, but the claims were not").and(ended)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_run_that_hangs_is_reported_and_may_still_end() {
        let (report, reported) = tokio::sync::oneshot::channel();
        assert_eq!(watched(reported, async { report.send(7).unwrap() }).await, Ok(7));
        watched(std::future::ready(()), async { panic!("it was not overdue") }).await;
    }
}
