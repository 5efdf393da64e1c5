//! Certificate rotation: reloads a certificate and its key when their files change, so that new connections use them.

use std::{
    fmt, fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::SystemTime,
};

use parking_lot::Mutex;
use rustls::{
    SignatureScheme,
    client::ResolvesClientCert,
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};

use super::{Error, Identity, provider};

/// The files of an identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Files {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// Metadata that changes when a file is rewritten or replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FileStamp {
    #[cfg(unix)]
    inode: u64,
    bytes: u64,
    modified: SystemTime,
}

impl FileStamp {
    pub fn of(path: &Path) -> Option<Self> {
        let metadata = fs::metadata(path).ok()?;
        Some(Self {
            #[cfg(unix)]
            inode: std::os::unix::fs::MetadataExt::ino(&metadata),
            bytes: metadata.len(),
            modified: metadata.modified().ok()?,
        })
    }
}

type Stamp = [FileStamp; 2];

impl Files {
    fn stamp(&self) -> Option<Stamp> {
        Some([FileStamp::of(&self.certificate)?, FileStamp::of(&self.key)?])
    }
}

pub(super) struct ReloadingCertificate {
    files: Option<Files>,
    current: Mutex<(Option<Stamp>, Arc<CertifiedKey>)>,
}

impl ReloadingCertificate {
    /// # Errors
    /// The certificate or the key is invalid, or they do not belong together.
    pub fn new(identity: &Identity) -> Result<Self, Error> {
        // Without a stamp, the first handshake reads the files again: they may have changed since `identity` was read.
        Ok(Self { files: identity.files.clone(), current: Mutex::new((None, Arc::new(certified(identity)?))) })
    }

    fn current(&self) -> Arc<CertifiedKey> {
        let mut current = self.current.lock();
        if let Some(files) = &self.files
            && let Some(stamp) = files.stamp().filter(|stamp| current.0.as_ref() != Some(stamp))
        {
            // If only one of the files has been replaced so far, keep the old pair and try again at the next handshake.
            if let Ok(renewed) = Identity::read(&files.certificate, &files.key).and_then(|read| certified(&read)) {
                *current = (Some(stamp), Arc::new(renewed));
            }
        }
        current.1.clone()
    }
}

pub(super) fn certified(identity: &Identity) -> Result<CertifiedKey, Error> {
    let (chain, key) = identity.parts()?;
    Ok(CertifiedKey::from_der(chain, key, &provider())?)
}

impl fmt::Debug for ReloadingCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReloadingCertificate").field("files", &self.files).finish_non_exhaustive()
    }
}

impl ResolvesServerCert for ReloadingCertificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current())
    }
}

impl ResolvesClientCert for ReloadingCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.current())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::tls::{Ca, Subject, write_private};

    #[test]
    fn handshakes_use_a_new_certificate_once_its_key_is_there() {
        let folder = tempfile::tempdir().unwrap();
        let (certificate, key) = (folder.path().join("a.crt"), folder.path().join("a.key"));
        let ca = Ca::create("test").unwrap();
        let issue = || ca.issue(&Subject::client("a", &[]), Duration::from_secs(60)).unwrap();
        let (first, second) = (issue(), issue());
        write_private(&key, &first.key_pem).unwrap();
        write_private(&certificate, &first.cert_pem).unwrap();
        let reloading = ReloadingCertificate::new(&Identity::read(&certificate, &key).unwrap()).unwrap();
        let uses = |identity: &Identity| reloading.current().cert == identity.parts().unwrap().0;
        assert!(uses(&first));
        write_private(&key, &second.key_pem).unwrap();
        assert!(uses(&first), "the new key does not belong to the old certificate");
        write_private(&certificate, &second.cert_pem).unwrap();
        assert!(uses(&second));
    }
}
