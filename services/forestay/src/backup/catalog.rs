//! `forestay backups`: the backups in a folder or in S3, and the choice of one by its time.

use std::{collections::BTreeMap, fs, path::Path};

use anyhow::{Context, Result, bail, ensure};
use jiff::Timestamp;
use tracing::warn;

use super::{
    blocking,
    flags::{ListFlags, Location, S3Flags},
    manifest::Manifest,
    remote,
    retention::Name,
    s3::Bucket,
};

#[derive(Clone, Debug)]
pub struct Entry {
    pub name: Name,
    pub bytes: u64,
    pub location: Location,
}

/// Returns the table to print.
///
/// # Errors
/// Where the folder or bucket cannot be read.
pub async fn list(ListFlags { settings, from }: ListFlags) -> Result<String> {
    let place = from.unwrap_or_else(|| Location::Folder(settings.backups.folder(&settings.data_dir)));
    let none = format!("No backups in {place}.\n");
    let entries = blocking(move || entries(&place, &settings.backups.s3)).await?;
    let Some(width) = entries.iter().map(|entry| entry.name.master.len().clamp(6, 64)).max() else { return Ok(none) };
    let line = |time: &str, master: &str, cluster: &str, size: &str, backup: &str| {
        format!("{time:20}   {master:width$}   {cluster:8}   {size:>10}   {backup}\n")
    };
    let mut table = line("TIME", "MASTER", "CLUSTER", "SIZE", "BACKUP");
    for Entry { name, bytes, location } in entries {
        let size = format!("{:.1}Mi", bytes as f64 / f64::from(1_u32 << 20));
        table += &line(&name.time.to_string(), &name.master, &name.cluster, &size, &location.to_string());
    }
    Ok(table)
}

/// The oldest first. Blocks.
pub fn entries(place: &Location, s3: &S3Flags) -> Result<Vec<Entry>> {
    let entries = match place {
        Location::Folder(folder) => in_folder(folder),
        Location::S3(prefix) => Bucket::open(&prefix.bucket, s3).and_then(|bucket| remote::list(&bucket, prefix)),
    };
    let mut entries = entries.with_context(|| format!("list {place}"))?;
    entries.sort_by_key(|entry| entry.name.time);
    Ok(entries)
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
        let manifest = Manifest::read(&path).unwrap_or_else(|error| {
            warn!(folder = %path.display(), error = format!("{error:#}"), "cannot read a backup");
            None
        });
        // A damaged one is listed too: `--to-time` must not pass over it in silence.
        if let Some(name) = manifest.map(|manifest| manifest.name("")).or_else(|| Name::parse(&text)) {
            entries.push(Entry { name, bytes: size(&path), location: Location::Folder(path) });
        }
    }
    Ok(entries)
}

/// Of the files of a backup.
pub fn size(folder: &Path) -> u64 {
    let files = fs::read_dir(folder).into_iter().flatten().flatten();
    files.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
}

/// The newest of sorted `entries` that is not later than `time`.
pub fn choose(entries: &[Entry], time: Timestamp) -> Result<&Entry> {
    let oldest = entries.first().context("there are none: --from names the folder or prefix that has the backups")?;
    let earlier = &entries[..entries.partition_point(|entry| entry.name.time <= time)];
    let Some(newest) = earlier.last() else { bail!("none is as old as {time}: the oldest is of {}", oldest.name.time) };
    let known = earlier.iter().filter(|entry| !entry.name.cluster.is_empty());
    let clusters: BTreeMap<_, _> = known.map(|entry| (&entry.name.cluster, entry.location.to_string())).collect();
    ensure!(
        clusters.len() <= 1,
        "they are of different clusters: pass one of these as --from, without --to-time: {}",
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
            location: Location::Folder(short.into()),
        });
        let at = |time: &str| match choose(&entries, format!("2027-03-01T{time}Z").parse().unwrap()) {
            Ok(entry) => entry.location.to_string(),
            Err(error) => error.to_string(),
        };
        assert!(at("09:59").ends_with("the oldest is of 2027-03-01T10:00:00Z"));
        assert_eq!([at("10:59:59"), at("11:00")], ["100000Z_m1_old", "110000Z_m2_old"]);
        assert!(at("12:00").ends_with("without --to-time: 120000Z_m1_new, 110000Z_m2_old"));
    }
}
