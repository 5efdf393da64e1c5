//! `backup.json`: when and where a backup was made, and the checksums of its files. Backups up to version 0.2 have none.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{self, Read},
    path::Path,
};

use anyhow::{Context, Result, ensure};
use digest_io::IoWrapper;
use forestay_data_dir::shared_directory;
use jiff::Timestamp;
use process_runtime::tls::write_private;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::retention::Name;

pub const MANIFEST: &str = "backup.json";
/// The series of `forestay backup`.
pub const MANUAL: &str = "manual";
const UNKNOWN_UID: &str = "unknown-";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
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
    /// See [`Name::series`]. Version 0.3 wrote neither this field nor the following ones.
    #[serde(default)]
    pub series: String,
    /// True if claims were requested and copying them has not finished.
    #[serde(default)]
    pub claims_pending: bool,
    /// The volume of each copied or missing claim.
    #[serde(default)]
    pub volumes: BTreeMap<String, VolumeId>,
    /// Copies inherited from earlier backups.
    #[serde(default)]
    pub last_copies: Vec<VolumeCopy>,
    /// The newest backup up to each of these times may have last copies that were not inherited.
    #[serde(default)]
    pub gaps: BTreeSet<Timestamp>,
    /// Why claims were copied without a snapshot. Before version 0.5, all were.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inconsistent_claims: BTreeMap<String, String>,
}

/// The uids of a PersistentVolume and of its Node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeId {
    pub uid: String,
    pub node_uid: String,
}

impl VolumeId {
    /// Stands in for the uid that version 0.3 did not record.
    fn unknown(claim: &str) -> Self {
        Self { uid: format!("{UNKNOWN_UID}{}", hex::encode(&Sha256::digest(claim)[..12])), ..Self::default() }
    }

    pub fn is_unknown(&self) -> bool {
        self.uid.starts_with(UNKNOWN_UID)
    }
}

/// The archive of a volume in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeCopy {
    pub claim: String,
    pub volume: VolumeId,
    /// The time of the backup that copied the volume from its node.
    pub time: Timestamp,
    pub file: String,
    /// Whether a later attempt to copy the volume failed, or the volume was deleted while its node was down.
    pub is_lost: bool,
}

impl Manifest {
    pub fn read(folder: &Path) -> Result<Option<Self>> {
        match shared_directory::read_text(&folder.join(MANIFEST)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            text => Self::parse(text.with_context(|| format!("cannot read {MANIFEST}"))?.as_bytes()).map(Some),
        }
    }

    pub fn parse(text: &[u8]) -> Result<Self> {
        let manifest: Self = serde_json::from_slice(text).with_context(|| format!("{MANIFEST} is damaged"))?;
        let is_sound = manifest.files.keys().all(|name| !name.contains('/'))
            && manifest.copies().iter().all(|copy| manifest.files.contains_key(&copy.file));
        ensure!(is_sound, "{MANIFEST} is damaged: it lists a file that is not part of the backup");
        Ok(manifest)
    }

    /// Adds the checksums that it lacks, and writes it. Blocks.
    pub fn write(mut self, folder: &Path) -> Result<Self> {
        for entry in fs::read_dir(folder)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            let sum = self.files.remove(&name).map_or_else(|| checksum(folder, &name), Ok)?;
            self.files.insert(name, sum);
        }
        self.files.remove(MANIFEST);
        write_private(&folder.join(MANIFEST), &serde_json::to_string_pretty(&self)?)?;
        Ok(self)
    }

    /// New copies first, then inherited ones.
    pub fn copies(&self) -> Vec<VolumeCopy> {
        let new = self.claims.iter().map(|(claim, file)| VolumeCopy {
            claim: claim.clone(),
            volume: self.volumes.get(claim).cloned().unwrap_or_else(|| VolumeId::unknown(claim)),
            time: self.time,
            file: file.clone(),
            is_lost: false,
        });
        new.chain(self.last_copies.iter().cloned()).collect()
    }

    /// Whether this backup has inherited the last copies of lost volumes. Version 0.3 left them in older backups.
    pub fn has_inherited(&self) -> bool {
        !self.claims_pending && (self.missing_claims.is_empty() || !self.volumes.is_empty())
    }

    /// The files that are not of claims.
    pub fn cluster_files(&self) -> Vec<String> {
        let archives: BTreeSet<_> = self.copies().into_iter().map(|copy| copy.file).collect();
        self.files.keys().filter(|name| !archives.contains(*name)).cloned().collect()
    }

    /// With those of claims last, so that a restore of the cluster need not download them.
    pub fn all_files(&self) -> Vec<String> {
        self.cluster_files().into_iter().chain(self.copies().into_iter().map(|copy| copy.file)).collect()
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
        Name { time: self.time, master, cluster, series, is_complete: self.check_complete().is_ok() }
    }

    /// Whether `name` is the name of this backup. Unlike the manifest, names in S3 are not authenticated.
    pub fn has_name(&self, name: &Name) -> bool {
        self.name(&name.series) == *name && name.series.starts_with(&self.series)
    }

    pub fn check_complete(&self) -> Result<()> {
        ensure!(
            !self.claims_pending,
            "the backup contains the cluster's objects, but no claim data: --backup-claims requires a running API server. Keep the volumes on the nodes, and back up again when the cluster is running"
        );
        let Some((claim, why)) = self.missing_claims.first_key_value() else { return Ok(()) };
        let (missing, all) = (self.missing_claims.len(), self.missing_claims.len() + self.claims.len());
        anyhow::bail!("the backup was created, but is missing {missing} of {all} claims; {claim}: {why}")
    }
}

pub fn checksum(folder: &Path, name: &str) -> Result<String> {
    let mut hasher = IoWrapper(Sha256::new());
    let read = shared_directory::open(&folder.join(name))
        .and_then(|file| io::copy(&mut (&file).take(file.metadata()?.len()), &mut hasher));
    read.with_context(|| format!("cannot read {name}"))?;
    Ok(hex::encode(hasher.0.finalize()))
}

/// See [`Manifest::time`].
pub(crate) fn copy_time() -> Timestamp {
    let now = Timestamp::now();
    Timestamp::from_second(now.as_second() + 1).unwrap_or(now)
}

/// Gives a finished backup its name, durably.
pub(crate) fn publish(from: &Path, to: &Path) -> Result<()> {
    fs::rename(from, to)
        .and_then(|()| files::sync_parent(to))
        .with_context(|| format!("cannot create {}", to.display()))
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
