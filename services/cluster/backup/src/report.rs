//! What the cluster learns of backups: metrics, and a ConfigMap for `stay status` and `stay doctor`.

use std::{collections::BTreeMap, sync::LazyLock, time::Duration};

use anyhow::{Context, Result};
use api_client::{Client, Error};
use jiff::Timestamp;
use prometheus::{IntCounterVec, IntGauge, Opts, Registry, TextEncoder, core::Collector};
use proto::{Kind, k8s::core::v1::ConfigMap};

use crate::{
    last_copies::{Release, Releases},
    manifest::{MANUAL, Manifest, VolumeCopy},
};

/// Without a quorum the record cannot be written.
const RECORD_TIMEOUT: Duration = Duration::from_secs(20);
/// Followed by a volume's uid; the value is a [`Release`] in JSON.
const RELEASED: &str = "released.";
/// These limits keep the record below the size limit of a ConfigMap.
const RELEASES_MAX: usize = 1000;
const VOLUMES_MAX: usize = 10_000;
const LOST_MAX: usize = 20;
const UID_PREFIX_CHARS: usize = 8;

pub type Record = BTreeMap<String, String>;

/// The ConfigMap, without data.
pub fn empty_record() -> ConfigMap {
    let mut record = ConfigMap::default();
    (record.meta_mut().namespace, record.meta_mut().name) = ("kube-system".into(), "last-backup".into());
    record
}

/// Changes the record. It is written only if it differs.
pub async fn edit(client: &Client, change: impl Fn(&mut Record)) -> Result<ConfigMap> {
    let empty = empty_record();
    let editing = async {
        loop {
            let old = match client.get::<ConfigMap>(&empty.meta().namespace, &empty.meta().name).await {
                Err(error) if error.is_not_found() => empty.clone(),
                found => found?,
            };
            let mut new = old.clone();
            change(&mut new.data);
            if new == old {
                return anyhow::Ok(old);
            }
            let written = if old == empty { client.create(&new).await } else { client.update(&new).await };
            match written {
                // Another master was first.
                Err(error) if error.is_conflict() || matches!(error, Error::AlreadyExists(_)) => {}
                written => return Ok(written?),
            }
        }
    };
    tokio::time::timeout(RECORD_TIMEOUT, editing).await.context("no response")?
}

/// Notes a backup as the last one.
pub fn note_backup(record: &mut Record, manifest: &Manifest, location: &str) {
    let values = [
        ("finished", manifest.time.to_string()),
        ("master", manifest.master.clone()),
        ("folder", location.to_owned()),
        ("revision", manifest.revision.to_string()),
    ];
    record.extend(values.map(|(key, value)| (key.to_owned(), value)));
    if !manifest.claims_pending {
        note_volumes(record, manifest);
    }
}

/// For `stay doctor`: `volumes` and `volumes.MASTER` have uid prefixes of the saved volumes, and `lost.MASTER` has a line
/// `UID CLAIM TIME` for each lost volume that is neither restored nor given up.
fn note_volumes(record: &mut Record, manifest: &Manifest) {
    let copies = manifest.copies();
    let saved = copies.iter().take(VOLUMES_MAX).filter_map(|copy| copy.volume.uid.get(..UID_PREFIX_CHARS));
    let saved = saved.collect::<Vec<_>>().join(" ");
    if manifest.series == MANUAL {
        record.extend((!saved.is_empty()).then(|| ("volumes".to_owned(), saved)));
        return;
    }
    set(record, format!("volumes.{}", manifest.master), saved);
    let lost: Vec<VolumeCopy> = copies.into_iter().filter(|copy| copy.is_lost).collect();
    note_lost(record, format!("lost.{}", manifest.master), &lost);
}

pub fn note_lost(record: &mut Record, key: String, lost: &[VolumeCopy]) {
    let releases = releases_in(record);
    let kept = lost.iter().filter(|copy| releases.of(copy).is_none()).take(LOST_MAX);
    let lines: Vec<_> = kept.map(|copy| format!("{} {} {}", copy.volume.uid, copy.claim, copy.time)).collect();
    set(record, key, lines.join("\n"));
}

/// An empty value removes the key.
pub fn set(record: &mut Record, key: String, value: String) {
    record.remove(&key);
    record.extend((!value.is_empty()).then_some((key, value)));
}

pub async fn read(client: &Client) -> Result<Record> {
    Ok(edit(client, |_| {}).await.context("cannot read the backup status")?.data)
}

pub async fn releases(client: &Client) -> Result<Releases> {
    Ok(releases_in(&read(client).await?))
}

pub fn releases_in(record: &Record) -> Releases {
    let parse = |(key, value): (&String, &String)| {
        Some((key.strip_prefix(RELEASED)?.into(), serde_json::from_str(value).ok()?))
    };
    Releases(record.iter().filter_map(parse).collect())
}

/// Records the release of a volume, which each master applies in its next backup.
pub async fn release(client: &Client, uid: &str, release: &Release) -> Result<()> {
    let value = serde_json::to_string(release)?;
    let change = |record: &mut Record| {
        let Releases(all) = releases_in(record);
        if let Some((oldest, _)) = all.iter().min_by_key(|(_, it)| it.time).filter(|_| all.len() >= RELEASES_MAX) {
            record.remove(&format!("{RELEASED}{oldest}"));
        }
        record.insert(format!("{RELEASED}{uid}"), value.clone());
        for (_, lost) in record.iter_mut().filter(|(key, _)| key.starts_with("lost")) {
            *lost = lost.lines().filter(|line| !line.starts_with(uid)).collect::<Vec<_>>().join("\n");
        }
    };
    edit(client, change).await.map(drop).context("cannot update the backup status")
}

pub fn has_backup_since(record: &Record, time: Timestamp) -> bool {
    record.get("finished").and_then(|text| text.parse::<Timestamp>().ok()).is_some_and(|last| last >= time)
}

/// The key whose value is "ok", or why the last scheduled backup of a master failed.
pub fn schedule_key(master: &str) -> String {
    format!("schedule.{master}")
}

/// How a run of the schedule ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Made,
    Unchanged,
    Failed,
}

impl Outcome {
    fn label(self) -> &'static str {
        match self {
            Self::Made => "made",
            Self::Unchanged => "unchanged",
            Self::Failed => "failed",
        }
    }

    pub fn count(self) {
        METRICS.runs.with_label_values(&[self.label()]).inc();
        METRICS.failing.set(i64::from(self == Self::Failed));
        if self != Self::Failed {
            METRICS.last_success.set(Timestamp::now().as_second());
        }
    }
}

struct Metrics {
    registry: Registry,
    runs: IntCounterVec,
    failing: IntGauge,
    last_success: IntGauge,
}

static METRICS: LazyLock<Metrics> = LazyLock::new(|| Metrics::new().expect("the names are valid and distinct"));

impl Metrics {
    fn new() -> prometheus::Result<Self> {
        let runs = Opts::new("forestay_backup_runs_total", "Number of scheduled backup runs on this master.");
        let runs = IntCounterVec::new(runs, &["result"])?;
        for outcome in [Outcome::Made, Outcome::Unchanged, Outcome::Failed] {
            runs.with_label_values(&[outcome.label()]).reset();
        }
        let failing = IntGauge::new("forestay_backup_failing", "1 if the last scheduled backup failed, 0 otherwise.")?;
        let last_success = IntGauge::new(
            "forestay_backup_last_success_timestamp_seconds",
            "Time at which a backup was last created or confirmed to be up to date; 0 before the first run.",
        )?;
        let registry = Registry::new();
        let all: [Box<dyn Collector>; 3] =
            [Box::new(runs.clone()), Box::new(failing.clone()), Box::new(last_success.clone())];
        all.into_iter().try_for_each(|metric| registry.register(metric))?;
        Ok(Self { registry, runs, failing, last_success })
    }
}

/// In Prometheus' text format.
pub fn metrics_text() -> String {
    TextEncoder::new().encode_to_string(&METRICS.registry.gather()).unwrap_or_default()
}
