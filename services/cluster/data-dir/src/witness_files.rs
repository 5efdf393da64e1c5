//! The folder of a witness. It is inside the data directory and has its own lock, so that a node can run beside it.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use nix::fcntl::Flock;
use process_runtime::tls::{self, ClientAuth, Identity, Request, write_private};
use proto::forestay::cluster::v1::{WitnessCredentials, WitnessSettings};
use raft_store::witness::WitnessFile;
use rustls::ServerConfig;
use serde_json::json;
use tracing::warn;

use crate::{
    error::{Error, Result, cannot, failed, require},
    lock::lock_data_dir,
};

/// With its key, so that both change at once.
const CERTIFICATE: &str = "witness.crt";
const AUTHORITIES: &str = "store-ca.crt";
const SETTINGS: &str = "settings.json";

#[derive(Clone)]
pub struct Files(PathBuf);

impl Files {
    pub fn in_data_dir(data_dir: &Path) -> Self {
        Self(data_dir.join("witness"))
    }

    pub fn folder(&self) -> &Path {
        &self.0
    }

    pub fn exist(&self) -> bool {
        self.0.exists()
    }

    pub fn has_joined(&self) -> bool {
        self.vote().0.exists()
    }

    /// For a master that is about to start in the same data directory.
    pub fn check_not_joined(&self) -> Result<()> {
        require(!self.has_joined(), Error::HasWitness(self.0.clone()))?;
        Ok(())
    }

    /// Creates the folder if it is missing.
    pub fn lock(&self) -> Result<Flock<File>> {
        lock_data_dir(&self.0)
    }

    /// # Errors
    /// Where the witness runs.
    pub fn remove(&self) -> Result<()> {
        let _lock = self.lock()?;
        if self.has_joined() {
            // First, so that an interrupted removal leaves no vote without a certificate.
            fs::remove_file(self.vote().0).map_err(cannot("remove the vote in", &self.0))?;
            warn!(
                "a witness cannot remove itself from the cluster: if `forestay members` on a master still lists this witness, remove it with `forestay members --remove`"
            );
        }
        files::file_tree::remove(&self.0).map_err(cannot("remove", &self.0))
    }

    pub fn vote(&self) -> WitnessFile {
        WitnessFile(self.0.join("vote"))
    }

    /// A server with it follows what [`Files::save`] writes.
    pub fn identity(&self) -> Result<Identity> {
        let path = self.0.join(CERTIFICATE);
        Ok(Identity::read(&path, &path)?.with_trust_file(&self.0.join(AUTHORITIES)))
    }

    pub fn authorities(&self) -> Result<String> {
        let path = self.0.join(AUTHORITIES);
        fs::read_to_string(&path).map_err(cannot("read", &path))
    }

    /// Empty until a master has brought them.
    pub fn settings(&self) -> Result<WitnessSettings> {
        #[derive(serde::Deserialize)]
        struct Stored {
            flags: Vec<String>,
            masters: Vec<String>,
            api_authorities: String,
        }
        let path = self.0.join(SETTINGS);
        if !path.exists() {
            return Ok(WitnessSettings::default());
        }
        let read = || io::Result::Ok(serde_json::from_slice(&fs::read(&path)?)?);
        let Stored { flags, masters, api_authorities } = read().map_err(cannot("read", &path))?;
        Ok(WitnessSettings { flags, masters, api_authorities })
    }

    pub fn save_settings(&self, WitnessSettings { flags, masters, api_authorities }: &WitnessSettings) -> Result<()> {
        let stored = json!({"flags": flags, "masters": masters, "api_authorities": api_authorities});
        Ok(write_private(&self.0.join(SETTINGS), &stored.to_string())?)
    }

    /// # Errors
    /// Where the certificate is not for `key`; nothing is written then.
    pub fn save(
        &self,
        WitnessCredentials { certificate, authorities }: &WitnessCredentials,
        key: &Request,
    ) -> Result<()> {
        server_config(&Identity::new(certificate.clone(), key.key_pem.clone()), authorities)?;
        write_private(&self.0.join(AUTHORITIES), authorities)?;
        write_private(&self.0.join(CERTIFICATE), &format!("{}\n{}", certificate.trim_end(), key.key_pem))?;
        // The directory may be new.
        files::sync_parent(&self.0).map_err(cannot("sync", &self.0))
    }
}

/// Only masters have client certificates of the store's authority.
pub fn server_config(identity: &Identity, authorities: &str) -> Result<Arc<ServerConfig>> {
    tls::server_config(identity, authorities, ClientAuth::Required, &["h2"])
        .map_err(failed("cannot use the witness's certificate"))
}
