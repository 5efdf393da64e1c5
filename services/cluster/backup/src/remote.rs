//! A backup in S3: one object, the encrypted tar archive of its folder, with the manifest first. Everything here blocks.

use std::{
    fs::{self, File},
    io::{self, Read},
    path::Path,
};

use anyhow::{Context, Result, ensure};
use digest_io::IoWrapper;
use files::Writeback;
use forestay_data_dir::shared_directory::{self, TEXT_BYTES_MAX};
use sha2::{Digest, Sha256};
use tracing::{info, warn};

use crate::{
    encryption::{Decryptor, Encryptor, Key},
    entry::{self, Entry},
    flags::{Location, S3Flags, S3Path},
    manifest::{MANIFEST, Manifest},
    retention::Name,
    s3::{Bucket, is_download_error},
    series::Series,
    space::Reserve,
};

pub fn list(bucket: &Bucket, prefix: &S3Path) -> Result<Vec<Entry>> {
    let entry = |(name, bytes): (String, u64)| {
        Some(Entry { name: Name::parse(&name)?, bytes, claims: None, location: Location::S3(prefix.join(&name)) })
    };
    Ok(bucket.list(&prefix.join("").key)?.into_iter().filter_map(entry).collect())
}

/// A prefix or an object, with all that it takes to use it.
pub struct Remote {
    path: S3Path,
    bucket: Bucket,
    key: Key,
}

impl Remote {
    /// Reads files and variables, and sends nothing.
    pub fn open(path: &S3Path, flags: &S3Flags) -> Result<Self> {
        let bucket = Bucket::open(&path.bucket, flags)?;
        Ok(Self { path: path.clone(), bucket, key: Key::read(flags.backup_key_file.as_deref())? })
    }

    /// Uploads a backup below this prefix, and reads it back.
    pub fn upload(&self, folder: &Path, manifest: &Manifest, name: &Name) -> Result<S3Path> {
        let object = self.path.join(&name.to_string());
        self.write(folder, manifest, &object)?;
        let read = self.read_back(&object, manifest);
        if read.as_ref().is_err_and(is_download_error) {
            return read
                .map(|()| object)
                .context("the backup was uploaded and remains in S3, but could not be verified");
        }
        if read.is_err() && self.bucket.delete(&object.key).is_err() {
            warn!(%object, "a backup that could not be read back remains in S3");
        }
        read.map(|()| object)
    }

    fn write(&self, folder: &Path, manifest: &Manifest, object: &S3Path) -> Result<()> {
        self.bucket.upload(&object.key, entry::size(folder), |out| {
            let mut archive = tar::Builder::new(Encryptor::new(&self.key, out)?);
            for file in [MANIFEST.to_owned()].into_iter().chain(manifest.all_files()) {
                let (opened, mut header) = (shared_directory::open(&folder.join(&file))?, tar::Header::new_gnu());
                let found = opened.metadata()?;
                header.set_metadata(&found);
                archive.append_data(&mut header, &file, opened.take(found.len()))?;
            }
            archive.into_inner()?.finish()?;
            Ok(())
        })
    }

    /// Checks that the object is intact, and is the backup with this manifest.
    fn read_back(&self, object: &S3Path, manifest: &Manifest) -> Result<()> {
        let read = || {
            let mut archive = self.archive(object)?;
            let mut entries = archive.entries()?;
            ensure!(
                Manifest::parse(&manifest_text(&mut entries)?)? == *manifest,
                "the object contains a different backup"
            );
            for file in manifest.all_files() {
                let mut hasher = IoWrapper(Sha256::new());
                io::copy(&mut entries.next().with_context(|| format!("the backup is missing {file}"))??, &mut hasher)?;
                ensure!(manifest.files.get(&file) == Some(&hex::encode(hasher.0.finalize())), "{file} is damaged");
            }
            Ok(io::copy(&mut archive.into_inner(), &mut io::sink())?)
        };
        read().map(drop).with_context(|| format!("cannot read back {object}"))
    }

    fn archive<'a>(&'a self, object: &'a S3Path) -> Result<tar::Archive<impl Read + 'a>> {
        ensure!(!object.key.is_empty(), "this location is a bucket: specify a backup in it, or add --to-time");
        Ok(tar::Archive::new(Decryptor::new(&self.key, self.bucket.download(&object.key))?))
    }

    /// Sees to it that a backup is there and whole, and deletes those that it makes surplus. `verified` is the last one that
    /// was read back: an earlier process may have ended before it did so.
    pub fn mirror(&self, series: &Series, manifest: &Manifest, verified: &mut Option<Name>) -> Result<()> {
        let name = series.name(manifest);
        let (folder, object) = (series.path(&name), self.path.join(&name.to_string()));
        let mut names: Vec<Name> = list(&self.bucket, &self.path)?.into_iter().map(|entry| entry.name).collect();
        if !names.contains(&name) {
            *verified = None;
            self.upload(&folder, manifest, &name)?;
            info!(%object, "backup uploaded");
            names.push(name.clone());
        } else if verified.as_ref() != Some(&name)
            && let Err(error) = self.read_back(&object, manifest)
        {
            // It is never deleted: it may be the only one, and the fault the network's.
            warn!(error = format!("{error:#}"), "retrying a backup upload");
            self.write(&folder, manifest, &object)?;
            self.read_back(&object, manifest)?;
        }
        *verified = Some(name);
        let read = |name: &Name| {
            let warn = |error: &anyhow::Error| warn!(%name, error = format!("{error:#}"), "ignoring an S3 object that is not a valid backup");
            self.manifest(&self.path.join(&name.to_string())).inspect_err(warn).ok()
        };
        for old in series.surplus(names, manifest, read) {
            self.bucket
                .delete(&self.path.join(&old.to_string()).key)
                .with_context(|| format!("cannot delete {old}"))?;
        }
        Ok(())
    }

    /// Drops the entries, sorted oldest first, whose objects are not authentic backups: anyone who can write to the bucket
    /// can choose a name. Returns an error if that leaves none, as a wrong key does.
    pub fn authentic(&self, mut entries: Vec<Entry>) -> Result<Vec<Entry>> {
        let mut newest_error = None;
        for index in (0..entries.len()).rev() {
            let Location::S3(object) = &entries[index].location else { continue };
            match self.manifest(object) {
                Ok(_) => {}
                // An outage must not select an older backup. The rest are authenticated when they are used.
                Err(error) if is_download_error(&error) => break,
                Err(error) => {
                    warn!(%object, error = format!("{error:#}"), "skipping an object that is not an authentic backup");
                    newest_error.get_or_insert(error.context(format!("cannot read {object}")));
                    entries.remove(index);
                }
            }
        }
        match newest_error {
            Some(error) if entries.is_empty() => {
                Err(error.context(format!("{} contains no authentic backup", self.path)))
            }
            _ => Ok(entries),
        }
    }

    pub fn manifest(&self, object: &S3Path) -> Result<Manifest> {
        parse_manifest(object, &manifest_text(&mut self.archive(object)?.entries()?)?)
    }

    /// Downloads the manifest of this object into `folder`, and the files that `choose` names.
    pub fn download(
        &self,
        folder: &Path,
        reserve: &Reserve,
        choose: impl Fn(&Manifest) -> Result<Vec<String>>,
    ) -> Result<()> {
        let mut archive = self.archive(&self.path)?;
        let mut entries = archive.entries()?;
        let text = manifest_text(&mut entries)?;
        let manifest = parse_manifest(&self.path, &text)?;
        fs::write(folder.join(MANIFEST), text)?;
        let mut wanted = choose(&manifest)?;
        while let Some(missing) = wanted.first() {
            let mut entry = entries.next().with_context(|| format!("the backup is missing {missing}"))??;
            let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            if wanted.contains(&name) {
                reserve.check(entry.size())?;
                io::copy(&mut entry, &mut Writeback::writer(&File::create_new(folder.join(&name))?))?;
                wanted.retain(|other| *other != name);
            }
        }
        Ok(())
    }
}

/// Backups are chosen by their names, which are not authenticated.
fn parse_manifest(object: &S3Path, text: &[u8]) -> Result<Manifest> {
    let manifest = Manifest::parse(text)?;
    if let Some(name) = object.key.rsplit('/').next().and_then(Name::parse) {
        let own = manifest.name(&name.series);
        ensure!(own == name, "the object's name does not match its backup: expected {own}");
    }
    Ok(manifest)
}

fn manifest_text(entries: &mut tar::Entries<'_, impl Read>) -> Result<Vec<u8>> {
    let mut text = Vec::new();
    entries.next().context("the backup is empty")??.take(TEXT_BYTES_MAX).read_to_end(&mut text)?;
    Ok(text)
}
