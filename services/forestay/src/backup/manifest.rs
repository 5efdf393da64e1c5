//! `backup.json`: when and where a backup was made, and the checksums of its files. Backups up to version 0.2 have none.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::Path,
};

use anyhow::{Context, Result, ensure};
use jiff::Timestamp;
use process_runtime::tls::write_private;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::retention::Name;

pub const MANIFEST: &str = "backup.json";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    /// When the store was copied, rounded up to a second: the backup has no later write.
    pub time: Timestamp,
    pub master: String,
    /// The start of the uid of `kube-system`, which outlasts a restore. Empty if the API did not serve.
    pub cluster: String,
    pub revision: i64,
    /// Of a scheduled backup: the same for as long as nothing changes.
    pub fingerprint: String,
    /// The SHA-256 of each file.
    pub files: BTreeMap<String, String>,
    /// The file of each claim, by `NAMESPACE/NAME`.
    pub claims: BTreeMap<String, String>,
    /// Why claims could not be copied.
    pub missing_claims: BTreeMap<String, String>,
}

impl Manifest {
    pub fn read(folder: &Path) -> Result<Option<Self>> {
        match fs::read(folder.join(MANIFEST)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            text => Self::parse(&text.with_context(|| format!("read {MANIFEST}"))?).map(Some),
        }
    }

    pub fn parse(text: &[u8]) -> Result<Self> {
        let manifest: Self = serde_json::from_slice(text).with_context(|| format!("{MANIFEST} is damaged"))?;
        let is_sound = manifest.files.keys().all(|name| !name.contains('/'))
            && manifest.claims.values().all(|name| manifest.files.contains_key(name));
        ensure!(is_sound, "{MANIFEST} is damaged: it names a file that is no part of the backup");
        Ok(manifest)
    }

    /// Adds the checksums that it lacks, and writes it. Blocks.
    pub fn write(mut self, folder: &Path) -> Result<Self> {
        for entry in fs::read_dir(folder)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            let sum = self.files.remove(&name).map_or_else(|| checksum(folder, &name), Ok)?;
            self.files.insert(name, sum);
        }
        write_private(&folder.join(MANIFEST), &serde_json::to_string_pretty(&self)?)?;
        super::sync(Some(folder))?;
        Ok(self)
    }

    /// The files that are not of claims.
    pub fn cluster_files(&self) -> Vec<String> {
        self.files.keys().filter(|name| self.claims.values().all(|file| file != *name)).cloned().collect()
    }

    /// With those of claims last, so that a restore of the cluster need not download them.
    pub fn all_files(&self) -> Vec<String> {
        self.cluster_files().into_iter().chain(self.claims.values().cloned()).collect()
    }

    /// Blocks.
    pub fn verify(&self, folder: &Path, files: &[String]) -> Result<()> {
        for name in files {
            let is_whole = self.files.get(name) == Some(&checksum(folder, name)?);
            ensure!(is_whole, "{name} is damaged: its checksum does not match; use another backup");
        }
        Ok(())
    }

    pub fn name(&self, series: &str) -> Name {
        let (master, cluster, series) = (self.master.clone(), self.cluster.clone(), series.to_owned());
        Name { time: self.time, master, cluster, series, is_complete: self.missing_claims.is_empty() }
    }

    pub fn check_complete(&self) -> Result<()> {
        let Some((claim, why)) = self.missing_claims.first_key_value() else { return Ok(()) };
        let (missing, all) = (self.missing_claims.len(), self.missing_claims.len() + self.claims.len());
        anyhow::bail!("the backup was made, but lacks {missing} of {all} claims; {claim}: {why}")
    }
}

fn checksum(folder: &Path, name: &str) -> Result<String> {
    let mut hasher = Sha256::new();
    let read = File::open(folder.join(name)).and_then(|mut file| io::copy(&mut file, &mut hasher));
    read.with_context(|| format!("read {name}"))?;
    Ok(hex::encode(hasher.finalize()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fuzz_an_accepted_manifest_names_only_its_own_files() {
        let sample = r#"{"time": "2027-03-01T10:00:00Z", "master": "m1", "cluster": "c", "revision": 1, "fingerprint": "",
            "files": {"a": "00", "b": "11"}, "claims": {"shop/db": "b"}, "missingClaims": {"shop/x": "gone"}}"#;
        fuzzing::fuzz(&[sample], &["../", "\\u002f", "-009999", "null"], |bytes| {
            let Ok(manifest) = Manifest::parse(bytes) else { return false };
            assert!(manifest.all_files().iter().all(|name| manifest.files.contains_key(name) && !name.contains('/')));
            assert_eq!(manifest.name("s").to_string().ends_with("_s"), manifest.check_complete().is_ok());
            true
        });
    }
}
