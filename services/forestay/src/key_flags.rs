//! Flags for the encryption of Secrets, and for an operator's own authorities.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use clap::Args;
use jiff::Timestamp;
use process_runtime::tls::Ca;
use tracing::warn;

use crate::{
    keyring::{self, Authority, Keyring, SecretsKey},
    settings::absolute,
};

/// The flags that give authorities.
pub const AUTHORITY_FLAGS: &str = "cluster-ca-file cluster-ca-key-file store-ca-file store-ca-key-file";

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Keys")]
pub struct KeyFlags {
    /// Encrypt Secrets in the store, present ones too, with a key that the cluster makes. It holds for all masters, and stays on
    #[arg(long)]
    pub secrets_encryption: bool,

    /// Your own authority for a new cluster or for `keys rotate-authorities`: a root, or an intermediate followed by its
    /// issuers, in PEM format [default: the cluster makes one]
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub cluster_ca_file: Option<PathBuf>,

    /// The private key of --cluster-ca-file: RSA or ECDSA, in PEM format
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub cluster_ca_key_file: Option<PathBuf>,

    /// Like --cluster-ca-file, for the connections of the store
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub store_ca_file: Option<PathBuf>,

    /// The private key of --store-ca-file
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub store_ca_key_file: Option<PathBuf>,
}

/// The authorities that the flags name.
#[derive(Clone, Default)]
pub(crate) struct Given {
    cluster: Option<Authority>,
    store: Option<Authority>,
}

impl Given {
    /// Those of cluster and store. One that is not given is made, with `suffix` after its name.
    pub fn or_generated(self, suffix: &str) -> Result<(Authority, Authority)> {
        let generate = |name: &str| Authority::generate(&format!("{name}{suffix}"));
        Ok((
            self.cluster.map_or_else(|| generate("forestay"), Ok)?,
            self.store.map_or_else(|| generate("forestay-store"), Ok)?,
        ))
    }

    pub fn is_in(&self, keyring: &Keyring) -> bool {
        [(&self.cluster, &keyring.cluster), (&self.store, &keyring.store)].into_iter().all(|(given, present)| {
            given.as_ref().is_none_or(|given| present.trusted().any(|trusted| trusted.key == given.key))
        })
    }
}

impl KeyFlags {
    /// # Errors
    /// Names the file that cannot be read, or why the authority is unfit.
    pub(crate) fn given(&self) -> Result<Given> {
        Ok(Given {
            cluster: read("--cluster-ca", self.cluster_ca_file.as_deref(), self.cluster_ca_key_file.as_deref())?,
            store: read("--store-ca", self.store_ca_file.as_deref(), self.store_ca_key_file.as_deref())?,
        })
    }

    fn names_authority(&self) -> bool {
        let files = [&self.cluster_ca_file, &self.cluster_ca_key_file, &self.store_ca_file, &self.store_ca_key_file];
        files.iter().any(|file| file.is_some())
    }

    /// Makes the keyring of a new cluster in `folder`, if a flag asks for one.
    ///
    /// # Errors
    /// As [`KeyFlags::given`]; nothing is written then.
    pub(crate) fn create_keyring(&self, folder: &Path) -> Result<()> {
        if !self.secrets_encryption && !self.names_authority() {
            return Ok(());
        }
        if ["ca.crt", "store-ca.crt", keyring::FILE].iter().any(|name| folder.join(name).exists()) {
            let is_used = || Some(self.given().ok()?.is_in(&Keyring::load(folder).ok()?));
            if self.names_authority() && is_used() != Some(true) {
                warn!(
                    "--cluster-ca-file and --store-ca-file have no effect, since the cluster has its authorities: `forestay keys rotate-authorities` replaces them"
                );
            }
            return Ok(());
        }
        let (cluster, store) = self.given()?.or_generated("")?;
        let key = self.secrets_encryption.then(|| SecretsKey::generate(Timestamp::now()));
        let created = Keyring::create(cluster, store, key)?;
        let _lock = keyring::lock(folder)?;
        created.save(folder)
    }
}

fn read(flag: &str, certificate: Option<&Path>, key: Option<&Path>) -> Result<Option<Authority>> {
    let (certificate, key) = match (certificate, key) {
        (None, None) => return Ok(None),
        (Some(certificate), Some(key)) => (certificate, key),
        _ => bail!("{flag}-file and {flag}-key-file belong together: pass both"),
    };
    let named = [format!("{flag}-file {}", certificate.display()), format!("{flag}-key-file {}", key.display())];
    let cert_pem = fs::read_to_string(certificate).with_context(|| format!("read {}", named[0]))?;
    let key_pem = fs::read_to_string(key).with_context(|| format!("read {}", named[1]))?;
    Ok(Some(Ca::import(&cert_pem, &key_pem, Timestamp::now()).with_context(|| named.join(" with "))?.into()))
}
