//! Flags for the encryption of Secrets, and for an operator's own authorities.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use apiserver::HistoryOptions;
use clap::Args;
use jiff::Timestamp;
use process_runtime::tls::Ca;
use tracing::warn;

use crate::{
    keyring::{self, Authority, Keyring, SecretsKey},
    master,
    settings::{Settings, absolute},
};

/// The flags that give authorities.
pub const AUTHORITY_FLAGS: &str = "cluster-ca-file cluster-ca-key-file store-ca-file store-ca-key-file";

/// Ends the name of the first key of a cluster that keeps the values of Secrets in its history. That key is never removed,
/// and reaches every master and backup. A new field of the keyring would be dropped by masters of version 0.3.
const HISTORY_SUFFIX: &str = "-history";

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Keys")]
pub struct KeyFlags {
    /// Encrypt new and existing Secrets in the store with a generated key. Applies to all masters and cannot be turned
    /// off. This is the default for a new cluster without --encryption-provider-config
    #[arg(long)]
    pub secrets_encryption: bool,

    /// Create a new cluster that does not encrypt Secrets, and so does not keep their values in the history
    #[arg(long, conflicts_with = "secrets_encryption")]
    pub no_secrets_encryption: bool,

    /// Do not keep the values of Secrets in the history. A new cluster remembers this; otherwise pass it to all masters
    #[arg(long, conflicts_with = "history_secret_values")]
    pub no_history_secret_values: bool,

    /// Your own CA for a new cluster or for `keys rotate-authorities`: a root, or an intermediate followed by its
    /// issuers, in PEM format [default: a generated CA]
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub cluster_ca_file: Option<PathBuf>,

    /// The private key of --cluster-ca-file: RSA or ECDSA, in PEM format
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub cluster_ca_key_file: Option<PathBuf>,

    /// Like --cluster-ca-file, but for store connections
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
}

impl Settings {
    /// Creates the keyring of a new cluster of `up` or `master`, which encrypts Secrets by default.
    pub(crate) fn create_keyring(&self) -> Result<()> {
        // The cluster's own key would take precedence over the operator's providers.
        let is_default = !self.keys.no_secrets_encryption
            && self.requests.encryption_provider_config.is_none()
            && !master::has_store(self);
        self.create_keyring_with(self.keys.secrets_encryption || is_default)
    }

    /// Creates a keyring if the data directory has no CAs, and the cluster `encrypts` Secrets or is given a CA.
    ///
    /// # Errors
    /// As [`KeyFlags::given`]; nothing is written then.
    pub(crate) fn create_keyring_with(&self, encrypts: bool) -> Result<()> {
        let (flags, pki) = (&self.keys, &self.directories().pki());
        if ["ca.crt", "store-ca.crt", keyring::FILE].iter().any(|name| pki.join(name).exists()) {
            let is_used = || Some(flags.given().ok()?.is_in(&Keyring::load(pki).ok()?));
            if flags.names_authority() && is_used() != Some(true) {
                warn!(
                    "--cluster-ca-file and --store-ca-file have no effect because the cluster already has CAs: replace them with `forestay keys rotate-authorities`"
                );
            }
            if flags.no_secrets_encryption && Keyring::saved(pki)?.is_some_and(|saved| !saved.secrets_keys.is_empty()) {
                warn!("--no-secrets-encryption has no effect: this cluster already encrypts Secrets");
            }
            return Ok(());
        }
        if !encrypts && !flags.names_authority() {
            return Ok(());
        }
        let (cluster, store) = flags.given()?.or_generated("")?;
        let mut key = SecretsKey::generate(Timestamp::now());
        if !flags.no_history_secret_values {
            key.name.push_str(HISTORY_SUFFIX);
        }
        let created = Keyring::create(cluster, store, encrypts.then_some(key))?;
        let _lock = keyring::lock(pki)?;
        created.save(pki)
    }

    /// The options of the history: the flags, and whether the cluster was created to keep the values of Secrets.
    pub(crate) fn history(&self) -> Result<HistoryOptions> {
        let keys = Keyring::saved(&self.directories().pki())?.map(|saved| saved.secrets_keys).unwrap_or_default();
        let is_default = keys.first().is_some_and(|key| key.name.ends_with(HISTORY_SUFFIX));
        let mut options = self.requests.history();
        options.keeps_secret_values |= is_default && !self.keys.no_history_secret_values;
        Ok(options)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{certificates::Certificates, settings::tests::settings, up};

    /// Returns whether a master that starts with `flags` encrypts Secrets, and whether it keeps their values.
    fn start(data_dir: &Path, flags: &[&str]) -> (bool, bool) {
        let settings = Settings { data_dir: data_dir.to_owned(), ..settings(flags) };
        settings.create_keyring().unwrap();
        up::make_certificates(&settings).unwrap();
        let keyring = Keyring::load(&settings.directories().pki()).unwrap();
        (keyring.active_key().is_some(), settings.history().unwrap().keeps_secret_values)
    }

    #[test]
    fn secret_settings_of_a_new_cluster_survive_restart_join_and_restore() {
        for (flags, expected) in [
            (&[][..], (true, true)),
            (&["--no-secrets-encryption"], (false, false)),
            (&["--no-history-secret-values"], (true, false)),
            (&["--encryption-provider-config=/providers"], (false, false)),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let [first, second] = ["first", "second"].map(|name| directory.path().join(name));
            assert_eq!([start(&first, flags), start(&first, &[])], [expected; 2], "{flags:?}");
            let of = |path: &Path| Certificates::of(&process_runtime::ports_and_paths::Directories::below(path));
            of(&second).import_bundle(&of(&first).export_bundle().unwrap()).unwrap();
            assert_eq!(start(&second, &[]), expected, "{flags:?}");
            assert_eq!(start(&second, &["--no-history-secret-values"]), (expected.0, false));
        }
    }

    #[test]
    fn separate_roles_get_no_key_by_default() {
        let directory = tempfile::tempdir().unwrap();
        up::init(&Settings { data_dir: directory.path().to_owned(), ..settings(&[]) }).unwrap();
        assert_eq!(start(directory.path(), &[]), (false, false));
    }
}
