//! Adds claims to a scheduled backup: new copies from the nodes, and the last copies of lost volumes from earlier backups.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, Read},
    path::Path,
    time::Duration,
};

use anyhow::{Result, ensure};
use files::Writeback;
use forestay_data_dir::shared_directory::{self, PrivateDirectory};
use forestay_pki::certificates::Holder;
use tracing::warn;

use crate::{
    claims::{self, Share},
    inventory::Inventory,
    last_copies,
    manifest::{Manifest, VolumeCopy, checksum, publish},
    options::BackupOptions,
    report,
    series::Series,
    space::Reserve,
    transfer::blocking,
};

/// The default of `--backup-claims-timeout` if the interval is shorter.
const TIMEOUT_MIN: Duration = Duration::from_secs(600);

/// Completes a published backup whose claims are pending. Its snapshot can be restored whenever this is interrupted.
pub async fn add(options: &BackupOptions, series: &Series, mut manifest: Manifest) -> Result<Manifest> {
    let (flags, client) = (&options.flags, options.local.client_as(&Holder::Admin)?);
    let (own, published) = (series.clone(), series.path(&series.name(&manifest)));
    let (scratch, held_bytes, earlier) = blocking(move || {
        let earlier = own.finished()?;
        Ok((own.scratch()?, held_bytes(&own, &earlier), earlier))
    })
    .await?;
    let reserve = series.reserve_for_claims(options, &published)?;
    if flags.backup_claims {
        let timeout = flags.backup_claims_timeout.unwrap_or(flags.backup_interval.max(TIMEOUT_MIN));
        claims::export(&options.local, scratch.path(), &reserve, &Share::Fair { held_bytes }, timeout, &mut manifest)
            .await?;
    }
    // Read after the export, so that a claim that was deleted meanwhile does not count as lost.
    let (inventory, releases) = (Inventory::read(&client).await?, report::releases(&client).await?);
    let series = series.clone();
    blocking(move || {
        manifest.verify(scratch.path(), &manifest.claims.values().cloned().collect::<Vec<_>>())?;
        let planned = last_copies::plan(&earlier, &manifest, &inventory, &releases);
        inherit(&series, planned, scratch.path(), &reserve, &mut manifest);
        let directory = PrivateDirectory::open(&published)?;
        for VolumeCopy { file, .. } in manifest.copies() {
            fs::rename(scratch.path().join(&file), directory.path.join(&file))?;
        }
        directory.handle.sync_all()?;
        let manifest = Manifest { claims_pending: false, ..manifest }.write(&directory.path)?;
        publish(&published, &series.path(&series.name(&manifest)))?;
        Ok(manifest)
    })
    .await
}

/// The space that the archives of each namespace take in these backups.
fn held_bytes(series: &Series, backups: &[Manifest]) -> BTreeMap<String, u64> {
    let (mut held, mut seen) = (BTreeMap::<String, u64>::new(), BTreeSet::new());
    for backup in backups {
        let directory = series.path(&series.name(backup));
        // Inherited copies are hard links.
        for copy in backup.copies().iter().filter(|copy| seen.insert((copy.volume.uid.clone(), copy.time))) {
            let bytes = fs::symlink_metadata(directory.join(&copy.file)).map_or(0, |file| file.len());
            *held.entry(claims::namespace(&copy.claim).to_owned()).or_default() += bytes;
        }
    }
    held
}

/// Places the first intact copy of each volume in the directory `to`. Blocks.
pub fn inherit(
    series: &Series,
    planned: Vec<(&Manifest, VolumeCopy)>,
    to: &Path,
    reserve: &Reserve,
    new: &mut Manifest,
) {
    let mut done = BTreeSet::new();
    for (backup, copy) in planned {
        if done.contains(&copy.volume.uid) {
            continue;
        }
        let (from, file) = (series.path(&series.name(backup)), format!("last-copy-{}.tar", done.len() + 1));
        let placed = link_or_copy(&from, &copy.file, &to.join(&file), reserve).and_then(|()| {
            let sum = checksum(to, &file)?;
            ensure!(backup.files.get(&copy.file) == Some(&sum), "{} is damaged", copy.file);
            Ok(sum)
        });
        match placed {
            Ok(sum) => {
                done.insert(copy.volume.uid.clone());
                new.files.insert(file.clone(), sum);
                new.last_copies.push(VolumeCopy { file, ..copy });
            }
            Err(error) => {
                let _ = fs::remove_file(to.join(file));
                warn!(claim = copy.claim, backup = %from.display(), error = format!("{error:#}"), "cannot carry over the last copy of a volume; keeping the backup that contains it");
                new.gaps.insert(backup.time);
            }
        }
    }
}

fn link_or_copy(directory: &Path, name: &str, to: &Path, reserve: &Reserve) -> Result<()> {
    if fs::hard_link(directory.join(name), to).is_ok() {
        return Ok(());
    }
    let source = shared_directory::open(&directory.join(name))?;
    let bytes = source.metadata()?.len();
    reserve.check(bytes)?;
    let target = File::create_new(to)?;
    io::copy(&mut source.take(bytes), &mut Writeback::writer(&target))?;
    Ok(target.sync_all()?)
}
