//! A backup in S3: one object, the encrypted tar archive of its folder, with the manifest first. Everything here blocks.

use std::{
    fs::{self, File},
    io::{self, Read},
    path::Path,
};

use anyhow::{Context, Result, ensure};
use tracing::{info, warn};

use super::{
    catalog::{self, Entry},
    encryption::{Decryptor, Encryptor, Key},
    flags::{Location, S3Flags, S3Path},
    manifest::{MANIFEST, Manifest},
    retention::Name,
    s3::Bucket,
    series::Series,
    space::Reserve,
};

const MANIFEST_BYTES_MAX: u64 = 64 << 20;

pub fn list(bucket: &Bucket, prefix: &S3Path) -> Result<Vec<Entry>> {
    let entry = |(name, bytes): (String, u64)| {
        Some(Entry { name: Name::parse(&name)?, bytes, location: Location::S3(prefix.join(&name)) })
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
        let read = self.read_back(&object);
        if read.is_err() && self.bucket.delete(&object.key).is_err() {
            warn!(%object, "a backup that could not be read back remains in S3");
        }
        read.map(|()| object)
    }

    fn write(&self, folder: &Path, manifest: &Manifest, object: &S3Path) -> Result<()> {
        self.bucket.upload(&object.key, catalog::size(folder), |out| {
            let mut archive = tar::Builder::new(Encryptor::new(&self.key, out)?);
            archive.sparse(false);
            for file in [MANIFEST.to_owned()].into_iter().chain(manifest.all_files()) {
                archive.append_path_with_name(folder.join(&file), &file)?;
            }
            archive.into_inner()?.finish()?;
            Ok(())
        })
    }

    fn read_back(&self, object: &S3Path) -> Result<()> {
        let read = Decryptor::new(&self.key, self.bucket.download(&object.key))
            .and_then(|mut plain| Ok(io::copy(&mut plain, &mut io::sink())?));
        read.map(drop).with_context(|| format!("read {object} back"))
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
            && let Err(error) = self.read_back(&object)
        {
            // It is never deleted: it may be the only one, and the fault the network's.
            warn!(error = format!("{error:#}"), "uploading a backup again");
            self.write(&folder, manifest, &object)?;
            self.read_back(&object)?;
        }
        *verified = Some(name);
        for old in series.surplus(names, manifest, |name| self.manifest_of(name).ok()) {
            self.bucket.delete(&self.path.join(&old.to_string()).key).with_context(|| format!("delete {old}"))?;
        }
        Ok(())
    }

    fn manifest_of(&self, name: &Name) -> Result<Manifest> {
        let object = self.path.join(&name.to_string());
        let mut archive = tar::Archive::new(Decryptor::new(&self.key, self.bucket.download(&object.key))?);
        Manifest::parse(&manifest_text(&mut archive.entries()?)?)
    }

    /// Downloads the manifest of this object into `folder`, and the files that `choose` names.
    pub fn download(
        &self,
        folder: &Path,
        reserve: &Reserve,
        choose: impl Fn(&Manifest) -> Result<Vec<String>>,
    ) -> Result<()> {
        ensure!(!self.path.key.is_empty(), "it is a bucket: name a backup in it, or add --to-time");
        let mut archive = tar::Archive::new(Decryptor::new(&self.key, self.bucket.download(&self.path.key))?);
        let mut entries = archive.entries()?;
        let text = manifest_text(&mut entries)?;
        let manifest = Manifest::parse(&text)?;
        // Backups are chosen by their names, which are not authenticated.
        if let Some(name) = self.path.key.rsplit('/').next().and_then(Name::parse) {
            let own = manifest.name(&name.series);
            ensure!(own == name, "it holds another backup than its name says: {own}");
        }
        fs::write(folder.join(MANIFEST), text)?;
        let mut wanted = choose(&manifest)?;
        while let Some(missing) = wanted.first() {
            let mut entry = entries.next().with_context(|| format!("it lacks {missing}"))??;
            let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            if wanted.contains(&name) {
                reserve.check(entry.size())?;
                io::copy(&mut entry, &mut File::create_new(folder.join(&name))?)?;
                wanted.retain(|other| *other != name);
            }
        }
        Ok(())
    }
}

fn manifest_text(entries: &mut tar::Entries<'_, impl Read>) -> Result<Vec<u8>> {
    let mut text = Vec::new();
    entries.next().context("it is empty")??.take(MANIFEST_BYTES_MAX).read_to_end(&mut text)?;
    Ok(text)
}
