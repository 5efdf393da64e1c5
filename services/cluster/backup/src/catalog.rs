//! `forestay backups`: the backups in a folder or in S3, and the choice of one by its time.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context, Result, bail, ensure};
use forestay_data_dir::shared_directory;
use forestay_pki::certificates::Holder;
use health::copies::{Copies, Method};
use jiff::Timestamp;
use tracing::warn;

use crate::{
    entry::{Entry, size},
    flags::{ListFlags, Location, S3Flags},
    last_copies::Release,
    manifest::{MANIFEST, Manifest, copy_time},
    options::BackupOptions,
    recorded,
    remote::{self, Remote},
    report,
    retention::Name,
    s3::Bucket,
    transfer::blocking,
};

/// The list shows the claims of this many backups in S3, at one request each.
const COUNTED_MAX: usize = 100;

/// Returns the table to print.
///
/// # Errors
/// Where the folder or bucket cannot be read.
pub async fn list(options: BackupOptions, ListFlags { from, give_up_volume }: ListFlags) -> Result<String> {
    let shows_volumes = from.is_none();
    let place = from.unwrap_or_else(|| Location::Folder(options.flags.folder(&options.local.data_dir)));
    if let Some(uid) = give_up_volume {
        return give_up(options, place, uid).await;
    }
    // Listing also works on a machine without a cluster.
    let volumes = match options.local.client_as(&Holder::Admin) {
        Ok(client) if shows_volumes => recorded::table(Copies::read(&client).await),
        _ => String::new(),
    };
    let none = format!("No backups in {place}.\n{volumes}");
    let entries = blocking(move || {
        let mut entries = entries(&place, &options.flags.s3)?;
        // Listing S3 works without the key.
        if let Location::S3(prefix) = &place
            && let Ok(remote) = Remote::open(prefix, &options.flags.s3)
        {
            for entry in entries.iter_mut().rev().take(COUNTED_MAX) {
                let Location::S3(object) = &entry.location else { continue };
                entry.claims = remote.manifest(object).ok().map(|found| found.copies().len());
            }
        }
        Ok(entries)
    })
    .await?;
    let Some(width) = entries.iter().map(|entry| entry.name.master.len().clamp(6, 64)).max() else { return Ok(none) };
    let has_claims = entries.iter().any(|entry| entry.claims > Some(0));
    let line = |time: &str, master: &str, cluster: &str, size: &str, claims: &str, backup: &str| {
        let claims = if has_claims { format!("{claims:>6}   ") } else { String::new() };
        format!("{time:20}   {master:width$}   {cluster:8}   {size:>10}   {claims}{backup}\n")
    };
    let mut table = line("TIME", "MASTER", "CLUSTER", "SIZE", "CLAIMS", "BACKUP");
    for Entry { name, bytes, claims, location } in entries {
        let claims = claims.map_or("?".to_owned(), |count| count.to_string());
        let size = format!("{:.1}Mi", bytes as f64 / f64::from(1_u32 << 20));
        table += &line(&name.time.to_string(), &name.master, &name.cluster, &size, &claims, &location.to_string());
    }
    Ok(table + &volumes)
}

/// Tells all masters to stop keeping the last copy of a volume.
async fn give_up(options: BackupOptions, place: Location, uid: String) -> Result<String> {
    let (s3, wanted) = (options.flags.s3.clone(), uid.clone());
    let client = options.local.client_as(&Holder::Admin)?;
    let copies = Copies::read(&client).await.all;
    let on_peer = copies.into_iter().find(|copy| copy.method == Method::Peer && copy.volume == uid);
    let claim = blocking(move || {
        let manifests = entries(&place, &s3)?.into_iter().rev().filter_map(|entry| manifest(&entry.location, &s3).ok());
        let copy = manifests.flat_map(|manifest| manifest.last_copies).find(|copy| copy.volume.uid == wanted);
        copy.map(|copy| copy.claim).or(on_peer.map(|copy| copy.claim)).with_context(|| {
            format!(
                "no backup in {place} retains the last copy of volume {wanted}: run `stay doctor` to list the \
                 retained volumes"
            )
        })
    })
    .await?;
    let release = Release { time: copy_time(), copy_time: copy_time(), restored_to: None };
    report::release(&client, &uid, &release).await?;
    Ok(format!(
        "Stopped retaining volume {uid} for claim {claim}. Its copy will be deleted when the existing backups expire.\n"
    ))
}

/// Blocks.
pub fn manifest(backup: &Location, s3: &S3Flags) -> Result<Manifest> {
    let read = || {
        match backup {
        Location::Folder(directory) => Manifest::read(directory)?.with_context(|| {
            format!(
                "the backup has no {MANIFEST}, and therefore no claim data (to select a backup from a directory of backups, \
                 use --to-time)"
            )
        }),
        Location::S3(object) => Remote::open(object, s3)?.manifest(object),
    }
    };
    read().with_context(|| format!("cannot read {backup}"))
}

/// The oldest first. Blocks.
pub fn entries(place: &Location, s3: &S3Flags) -> Result<Vec<Entry>> {
    let entries = match place {
        Location::Folder(folder) => in_folder(folder),
        Location::S3(prefix) => Bucket::open(&prefix.bucket, s3).and_then(|bucket| remote::list(&bucket, prefix)),
    };
    let mut entries = entries.with_context(|| format!("cannot list {place}"))?;
    entries.sort_by_key(|entry| entry.name.time);
    Ok(entries)
}

/// The entries among which `--to-time` chooses, oldest first. Blocks.
pub fn candidates(place: &Location, s3: &S3Flags) -> Result<Vec<Entry>> {
    let entries = entries(place, s3)?;
    match place {
        Location::Folder(_) => Ok(entries),
        Location::S3(prefix) => Remote::open(prefix, s3)?.authentic(entries),
    }
}

fn in_folder(folder: &Path) -> Result<Vec<Entry>> {
    let mut entries = Vec::new();
    if !folder.try_exists()? {
        return Ok(entries);
    }
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let (path, text) = (entry.path(), entry.file_name().to_string_lossy().into_owned());
        // Hidden ones are unfinished.
        if text.starts_with('.') || !path.is_dir() {
            continue;
        }
        if shared_directory::is_foreign(&path) {
            warn!(directory = %path.display(), "ignoring a directory owned by another user");
            continue;
        }
        let manifest = Manifest::read(&path).unwrap_or_else(|error| {
            warn!(folder = %path.display(), error = format!("{error:#}"), "cannot read a backup");
            None
        });
        let claims = manifest.as_ref().map(|manifest| manifest.copies().len());
        // A damaged one is listed too: `--to-time` must not pass over it in silence.
        if let Some(name) = manifest.map(|manifest| manifest.name("")).or_else(|| Name::parse(&text)) {
            entries.push(Entry { name, bytes: size(&path), claims, location: Location::Folder(path) });
        }
    }
    Ok(entries)
}

/// The newest of sorted `entries` that is not later than `time`.
pub fn choose(entries: &[Entry], time: Timestamp) -> Result<&Entry> {
    let oldest = entries.first().context("no backups found: pass the backup directory or prefix as --from")?;
    let earlier = &entries[..entries.partition_point(|entry| entry.name.time <= time)];
    let Some(newest) = earlier.last() else {
        bail!("no backup was taken at or before {time}: the oldest was taken at {}", oldest.name.time)
    };
    let known = earlier.iter().filter(|entry| !entry.name.cluster.is_empty());
    let clusters: BTreeMap<_, _> = known.map(|entry| (&entry.name.cluster, entry.location.to_string())).collect();
    ensure!(
        clusters.len() <= 1,
        "the backups belong to different clusters: omit --to-time and pass one of these backups as --from: {}",
        clusters.into_values().collect::<Vec<_>>().join(", ")
    );
    Ok(newest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_chooses_no_later_backup_and_none_among_several_clusters() {
        let entries = ["100000Z_m1_old", "110000Z_m2_old", "120000Z_m1_new"].map(|short| Entry {
            name: Name::parse(&format!("2027-03-01T{short}_s")).unwrap(),
            bytes: 0,
            claims: None,
            location: Location::Folder(short.into()),
        });
        let at = |time: &str| match choose(&entries, format!("2027-03-01T{time}Z").parse().unwrap()) {
            Ok(entry) => entry.location.to_string(),
            Err(error) => error.to_string(),
        };
        assert!(at("09:59").ends_with("the oldest was taken at 2027-03-01T10:00:00Z"));
        assert_eq!([at("10:59:59"), at("11:00")], ["100000Z_m1_old", "110000Z_m2_old"]);
        assert!(at("12:00").ends_with("as --from: 120000Z_m1_new, 110000Z_m2_old"));
    }
}
