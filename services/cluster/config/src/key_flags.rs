//! Flags for the encryption of Secrets, and for an operator's own authorities.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use clap::Args;
use forestay_machine::path_flag::absolute;
use forestay_pki::{given_authorities::Given, keyring::Authority};
use jiff::Timestamp;
use process_runtime::tls::Ca;

/// The flags that give authorities.
pub const AUTHORITY_FLAGS: &str = "cluster-ca-file cluster-ca-key-file store-ca-file store-ca-key-file";

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Keys")]
pub struct KeyFlags {
    /// Encrypt new and existing Secrets in the store with a generated key. Applies to all masters and cannot be turned
    /// off. This is the default for a new cluster without --encryption-provider-config
    #[arg(long)]
    pub secrets_encryption: bool,

    /// Create a new cluster that does not encrypt Secrets and therefore does not keep their values in the history
    #[arg(long, conflicts_with = "secrets_encryption")]
    pub no_secrets_encryption: bool,

    /// Do not keep the values of Secrets in the history. This setting is saved when a cluster is created; for an
    /// existing cluster, pass it to all masters
    #[arg(long, conflicts_with = "history_secret_values")]
    pub no_history_secret_values: bool,

    /// Your own CA for a new cluster or for `keys rotate-authorities`: a root, or an intermediate followed by its
    /// issuers, in PEM format [default: a generated CA]
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub cluster_ca_file: Option<PathBuf>,

    /// Private key for --cluster-ca-file (RSA or ECDSA), in PEM format
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub cluster_ca_key_file: Option<PathBuf>,

    /// Like --cluster-ca-file, but for store connections
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub store_ca_file: Option<PathBuf>,

    /// Private key for --store-ca-file
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub store_ca_key_file: Option<PathBuf>,
}

impl KeyFlags {
    /// # Errors
    /// Names the file that cannot be read, or why the authority is unfit.
    pub fn given(&self) -> Result<Given> {
        Ok(Given {
            cluster: read("--cluster-ca", self.cluster_ca_file.as_deref(), self.cluster_ca_key_file.as_deref())?,
            store: read("--store-ca", self.store_ca_file.as_deref(), self.store_ca_key_file.as_deref())?,
        })
    }

    pub(crate) fn names_authority(&self) -> bool {
        let files = [&self.cluster_ca_file, &self.cluster_ca_key_file, &self.store_ca_file, &self.store_ca_key_file];
        files.iter().any(|file| file.is_some())
    }
}

fn read(flag: &str, certificate: Option<&Path>, key: Option<&Path>) -> Result<Option<Authority>> {
    let (certificate, key) = match (certificate, key) {
        (None, None) => return Ok(None),
        (Some(certificate), Some(key)) => (certificate, key),
        _ => bail!("{flag}-file and {flag}-key-file must be used together: pass both"),
    };
    let named = [format!("{flag}-file {}", certificate.display()), format!("{flag}-key-file {}", key.display())];
    let cert_pem = fs::read_to_string(certificate).with_context(|| format!("cannot read {}", named[0]))?;
    let key_pem = fs::read_to_string(key).with_context(|| format!("cannot read {}", named[1]))?;
    Ok(Some(Ca::import(&cert_pem, &key_pem, Timestamp::now()).with_context(|| named.join(" with "))?.into()))
}
