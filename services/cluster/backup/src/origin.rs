//! The backup from which a cluster was restored. No snapshot has the record of its own backup, so `forestay restore` leaves a
//! file, and the next start records it.

use std::{fs, path::Path};

use anyhow::{Context, Result};
use forestay_machine::local_machine::LocalMachine;
use forestay_pki::certificates::Holder;
use process_runtime::tls::write_private;

use crate::{
    flags::Location,
    manifest::Manifest,
    recorded,
    report::{self, Record},
    space,
};

/// In the data directory.
const FILE: &str = "restored-from.json";

pub fn save(data_dir: &Path, manifest: &Manifest, backup: &Location, master: String) -> Result<()> {
    let mut record = Record::new();
    let (location, storage) = (backup.to_string(), space::storage_of(backup, data_dir));
    report::note_backup(&mut record, manifest, &location);
    // The location is valid on the restored master, which need not be the one that made the backup.
    recorded::add_manual(&mut record, &Manifest { master, ..manifest.clone() }, &location, storage);
    Ok(write_private(&data_dir.join(FILE), &serde_json::to_string(&record)?)?)
}

/// Does nothing unless a restore came before this start. The states of the earlier masters' schedules are dropped.
pub async fn record(local: &LocalMachine) -> Result<()> {
    let file = local.data_dir.join(FILE);
    if !file.exists() {
        return Ok(());
    }
    let text = fs::read(&file)?;
    // First: at a later start it would replace a newer record.
    fs::remove_file(&file)?;
    let saved: Record = serde_json::from_slice(&text).with_context(|| format!("cannot read {}", file.display()))?;
    report::edit(&local.client_as(&Holder::Admin)?, |record| record.clone_from(&saved)).await.map(drop)
}
