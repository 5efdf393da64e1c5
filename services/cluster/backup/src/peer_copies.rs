//! Keeps one copy of each volume of the other machines on this master: see docs/design/0106.
//!
//! A copy is deleted only after its successor is verified and durable. A failure affects only one volume.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use anyhow::{Context, Result, anyhow, ensure};
use api_client::{Client, Reflector, Selection};
use forestay_data_dir::{
    scratch::Scratch,
    shared_directory::{self, PrivateDirectory},
};
use forestay_pki::certificates::Holder;
use futures::FutureExt;
use health::copies::{Copies, Method, Schedule};
use jiff::Timestamp;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::k8s::core::v1::PersistentVolume;
use tokio::time::{Instant, sleep, timeout};
use tracing::{info, warn};

use crate::{
    claims::{self, TooLarge},
    contents::cluster_id,
    inventory::{Inventory, Volume, restored_at},
    manifest::{Manifest, publish},
    options::BackupOptions,
    peer_directory::{self, DIRECTORY, HeldCopy, SERIES},
    peer_plan::{self, fingerprint, seconds},
    peer_space, recorded, report, sandbox,
    snapshots::CurrentSnapshot,
    space::{self, Reserve},
    transfer::{CHUNK_TIMEOUT, blocking},
};

/// The delay after the start, and after a change of a volume.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// After this time a round starts no further copy, so that results are recorded and new volumes come first.
const ROUND_TIME: Duration = Duration::from_secs(20);
const RETRY_DELAY: Duration = Duration::from_secs(15);
const NODE_POLL_INTERVAL: Duration = Duration::from_secs(60);
const PRUNE_INTERVAL: Duration = Duration::from_secs(3600);
const COPY_TIMEOUT_MIN: Duration = Duration::from_secs(600);
/// Copies stop a twentieth of the disk earlier than backups of the store, but at most this much.
const MARGIN_BYTES_MAX: u64 = 2 << 30;
const REASONS_MAX: usize = 20;
const REASON_CHARS_MAX: usize = 400;
const ARCHIVE: &str = "claim-1.tar";

#[derive(Clone)]
struct Copier {
    options: BackupOptions,
    master: String,
    backups: PathBuf,
    /// Zero if this master only looks after the copies that it already has.
    interval: Duration,
}

struct Failure {
    uid: String,
    reason: String,
    delay: Duration,
    /// In Unix seconds.
    retry: u64,
}

/// By the volume's fingerprint.
type Failures = BTreeMap<String, Failure>;

/// Copies volumes for as long as it is polled.
pub async fn run(options: &BackupOptions, shutdown: &Shutdown) -> Result<()> {
    let (flags, local) = (&options.flags, &options.local);
    // With --backup-claims the scheduled backups have all volumes, and supervised masters share one machine.
    let is_enabled = flags.volume_copies == Some(true) && !flags.backup_claims && !local.is_supervised;
    let copier = Copier {
        options: options.clone(),
        master: local.node_name(),
        backups: flags.folder(&local.data_dir),
        interval: if is_enabled { flags.backup_interval } else { Duration::ZERO },
    };
    let settle_time = flags.backup_interval.clamp(Duration::from_secs(1), SETTLE_TIME);
    sleep(settle_time).await;
    if flags.volume_copies.is_none() && !tokio::fs::try_exists(copier.backups.join(DIRECTORY)).await.unwrap_or(false) {
        return Ok(());
    }
    let (client, tasks) = (local.client_as(&Holder::Admin)?, Tasks::new());
    let volumes = Reflector::builder(client.clone())
        .watch::<PersistentVolume>(Selection::default())
        .start(&tasks, shutdown.clone());
    let (mut changes, mut failures) = (volumes.changes(), Failures::new());
    volumes.synced().await;
    loop {
        while changes.recv().now_or_never().flatten().is_some() {}
        let delay = Box::pin(copier.round(&client, &mut failures)).await.unwrap_or_else(|error| {
            warn!(error = format!("{error:#}"), "cannot update the copies of volumes; retrying");
            RETRY_DELAY
        });
        let has_changed = tokio::select! {
            change = timeout(delay, changes.recv()) => change.map(|change| change.is_some()),
            () = peer_space::until_full(options) => continue,
        };
        match has_changed {
            Ok(true) => sleep(settle_time).await,
            Ok(false) => return Ok(()),
            Err(_) => {}
        }
    }
}

impl Copier {
    fn wants(&self, volume: &Volume) -> bool {
        !self.interval.is_zero() && volume.has_directory && volume.node != self.master
    }

    /// In Unix seconds. The volumes of one snapshot are due together.
    fn due(
        &self,
        volume: &Volume,
        inventory: &Inventory,
        held: &[HeldCopy],
        failures: &Failures,
        now: Timestamp,
    ) -> u64 {
        let alone = |volume: &Volume| {
            let retry = failures.get(&fingerprint(volume)).map_or(0, |failure| failure.retry);
            peer_plan::due(volume, held, self.interval, now).max(retry)
        };
        let own = alone(volume);
        let group = inventory
            .claims
            .values()
            .filter(|other| volume.snapshot_group.contains(&other.directory) && other.node == volume.node);
        group.map(alone).fold(own, u64::min)
    }

    /// Prunes and records the copies, and makes those that are due. Returns the time until the next round.
    async fn round(&self, client: &Client, failures: &mut Failures) -> Result<Duration> {
        let (cluster, inventory) = (cluster_id(&self.options.local).await?, Inventory::read(client).await?);
        failures.retain(|key, _| inventory.claims.values().any(|volume| fingerprint(volume) == *key));
        let mut held = self.prune_and_record(client, &cluster, &inventory, failures).await?;
        let (now, started) = (Timestamp::now(), Instant::now());
        let (mut queue, mut delay) = (Vec::new(), PRUNE_INTERVAL);
        for (claim, volume) in &inventory.claims {
            if !self.wants(volume) {
                continue;
            }
            let due = self.due(volume, &inventory, &held, failures, now);
            if due > seconds(now) {
                delay = delay.min(Duration::from_secs(due - seconds(now)));
            } else if inventory.ready_nodes.contains(&volume.id.node_uid) {
                queue.push((due, claim.clone(), volume.clone()));
            } else {
                delay = delay.min(NODE_POLL_INTERVAL);
            }
        }
        queue.sort_by_key(|(due, _, volume)| (*due, volume.snapshot_group.first().cloned(), volume.requested_bytes));
        let (mut snapshot, mut group, mut time) = (CurrentSnapshot::default(), BTreeSet::<String>::new(), now);
        for (_, claim, volume) in queue {
            if !group.contains(&volume.directory) {
                if started.elapsed() > ROUND_TIME {
                    return Ok(Duration::ZERO);
                }
                group.clone_from(&volume.snapshot_group);
                // Rounded down, so that the copy has every earlier write.
                time = Timestamp::from_second(Timestamp::now().as_second())?;
            }
            let (attempted, previous) = (Instant::now(), failures.remove(&fingerprint(&volume)));
            match self.copy(client, &cluster, &claim, &volume, &held, (&mut snapshot, time)).await {
                Ok(now_held) => held = now_held,
                Err(error) => {
                    let reason: String =
                        format!("{error:#}").replace('\n', " ").chars().take(REASON_CHARS_MAX).collect();
                    warn!(claim, error = reason, "cannot copy a volume");
                    // A volume that is too large fails late, and must not keep the disk busy.
                    let backoff = previous.map_or(RETRY_DELAY, |previous| previous.delay * 2);
                    let delay = backoff.max(attempted.elapsed() * 4).min(self.interval);
                    let retry = seconds(Timestamp::now()) + delay.as_secs();
                    failures.insert(fingerprint(&volume), Failure { uid: volume.id.uid.clone(), reason, delay, retry });
                }
            }
            // The next round records the result.
            delay = Duration::ZERO;
        }
        Ok(delay)
    }

    /// Returns the copies that remain. Unless the disk is full, a copy leaves the record before it is deleted.
    async fn prune_and_record(
        &self,
        client: &Client,
        cluster: &str,
        inventory: &Inventory,
        failures: &Failures,
    ) -> Result<Vec<HeldCopy>> {
        let (own, id) = (self.clone(), cluster.to_owned());
        let (all, storage) =
            blocking(move || Ok((own.list(&id)?, space::storage(&own.backups, &own.options.local.data_dir)))).await?;
        let all = peer_space::make_room(&self.options, inventory, all).await?;
        let record = report::read(client).await?;
        let (releases, copies, now) = (report::releases_in(&record), Copies::parse(&record), Timestamp::now());
        let (expired, held): (Vec<HeldCopy>, Vec<HeldCopy>) = all.iter().cloned().partition(|one| {
            let is_unwanted = inventory
                .claims
                .get(&one.copy.claim)
                .is_some_and(|volume| !self.wants(volume) && !peer_plan::is_freshly_restored(volume, now));
            // The volume has moved to this machine, or was restored into a volume here, and has a newer copy since.
            let (uid, since) = match releases.of(&one.copy) {
                Some(release) => (release.restored_to.as_deref().unwrap_or_default(), release.time),
                None => (one.copy.volume.uid.as_str(), one.copy.time),
            };
            let is_superseded = copies.of(uid).iter().any(|copy| copy.method != Method::Manual && copy.time > since);
            (is_unwanted && is_superseded) || peer_plan::is_expired(one, &all, inventory, &releases, now)
        });
        // A cluster without volumes needs no record.
        let interval = if inventory.claims.is_empty() { Duration::ZERO } else { self.interval };
        let schedule = Schedule { method: Method::Peer, master: self.master.clone(), interval };
        let (mut entries, mut lost, mut seen) = (Vec::new(), Vec::new(), Vec::<PathBuf>::new());
        let mut uids = BTreeSet::new();
        for HeldCopy { path, manifest, copy, .. } in &held {
            entries.extend(recorded::entries(Method::Peer, manifest, &path.display().to_string(), storage));
            if !uids.insert(copy.volume.uid.clone()) {
                continue;
            }
            lost.extend(peer_plan::is_lost(copy, inventory).then(|| copy.clone()));
            seen.extend(peer_plan::has_volume(copy, inventory).then(|| path.clone()));
        }
        let skipped: Vec<String> =
            failures.values().take(REASONS_MAX).map(|failure| format!("{} {}", failure.uid, failure.reason)).collect();
        report::edit(client, |record| {
            schedule.write(record, &entries);
            report::note_lost(record, format!("lost-copies.{}", self.master), &lost);
            report::set(record, format!("skipped.{}", self.master), skipped.join("\n"));
        })
        .await?;
        let own = self.clone();
        blocking(move || {
            for path in seen {
                // A failure only shortens the retention after the volume is deleted.
                _ = PrivateDirectory::open(&path).map(|directory| directory.handle.set_modified(SystemTime::now()));
            }
            for HeldCopy { path, .. } in expired {
                // Moved first, so that a crash leaves no partial copy.
                let scratch = own.scratch()?;
                fs::rename(&path, scratch.path().join("old"))
                    .with_context(|| format!("cannot delete {}", path.display()))?;
            }
            Ok(held)
        })
        .await
    }

    /// Returns the newest copy of each volume afterwards.
    async fn copy(
        &self,
        client: &Client,
        cluster: &str,
        claim: &str,
        volume: &Volume,
        held: &[HeldCopy],
        (snapshot, time): (&mut CurrentSnapshot, Timestamp),
    ) -> Result<Vec<HeldCopy>> {
        let own = self.clone();
        let scratch = blocking(move || own.scratch()).await?;
        let (directory, unfinished) = (self.backups.join(DIRECTORY), scratch.path().join("copy"));
        process_runtime::permissions::create_private_dir(&unfinished)?;
        let capacity = space::capacity(&directory)?;
        let reserve = Reserve::configured(&directory, &self.options)?.raised_by(MARGIN_BYTES_MAX.min(capacity / 20));
        reserve.check(0)?;
        let bytes_max = peer_plan::bytes_max(claim, &volume.id.uid, held, capacity, reserve.room()?);
        let (archive, time_max) = (unfinished.join(ARCHIVE), COPY_TIMEOUT_MIN.max(self.interval / 2));
        let copied =
            timeout(time_max, claims::export_one(&self.options.local, volume, snapshot, &archive, &reserve, bytes_max))
                .await;
        let copied = copied.context("copying took more than half of --backup-interval: increase the interval")?;
        let checksum = copied.map_err(|error| match error.is::<TooLarge>() {
            true => anyhow!(
                "the volume exceeds its share of {} MiB in {}: free space there, or set --backup-dir to a larger disk",
                bytes_max >> 20,
                directory.display()
            ),
            false => error,
        })?;
        let current = timeout(CHUNK_TIMEOUT, client.get::<PersistentVolume>("", &volume.name)).await;
        let current = current.context("the API is not responding")??;
        ensure!(restored_at(&current) == volume.restored, "the volume was restored while it was being copied");
        let uid = volume.id.uid.clone();
        let previous = held.iter().find(|old| old.copy.volume.uid == uid).map(|old| old.path.join(&old.copy.file));
        let manifest = Manifest {
            time,
            master: self.master.clone(),
            cluster: cluster.to_owned(),
            fingerprint: fingerprint(volume),
            series: SERIES.to_owned(),
            files: [(ARCHIVE.to_owned(), checksum)].into(),
            claims: [(claim.to_owned(), ARCHIVE.to_owned())].into(),
            volumes: [(claim.to_owned(), volume.id.clone())].into(),
            inconsistent_claims: snapshot.inconsistency.iter().map(|why| (claim.to_owned(), why.clone())).collect(),
            ..Manifest::default()
        };
        let suffix: String = volume.id.uid.chars().filter(char::is_ascii_alphanumeric).take(12).collect();
        let (path, cluster) = (directory.join(manifest.name(&suffix).to_string()), cluster.to_owned());
        let new = blocking(move || {
            let has_files = |archive: PathBuf| shared_directory::open(&archive).is_ok_and(|file| !peer_directory::is_empty(file));
            ensure!(
                has_files(archive) || !previous.is_some_and(has_files),
                "the volume is now empty, so its last copy is kept: restore that copy, or release it with `forestay backups --give-up-volume {uid}`"
            );
            let manifest = manifest.write(&unfinished)?;
            manifest.verify(&unfinished, &manifest.all_files())?;
            publish(&unfinished, &path)?;
            files::sync_parent(&directory)?;
            drop(scratch);
            peer_directory::read(path, &cluster).context("cannot read the new copy")
        })
        .await?;
        info!(claim, directory = %new.path.display(), "volume copied");
        Ok(held.iter().filter(|old| old.copy.volume.uid != volume.id.uid).cloned().chain([new]).collect())
    }

    /// Blocks.
    fn list(&self, cluster: &str) -> Result<Vec<HeldCopy>> {
        let mut held = peer_directory::list(&self.backups, cluster)?;
        held.retain(|held| held.manifest.master == self.master);
        Ok(held)
    }

    /// Blocks.
    fn scratch(&self) -> Result<Scratch> {
        self.options.flags.backup_dir.as_deref().map_or(Ok(()), sandbox::check)?;
        Ok(Scratch::create(&self.backups.join(DIRECTORY).join(format!(".unfinished-{}", self.master)))?)
    }
}
