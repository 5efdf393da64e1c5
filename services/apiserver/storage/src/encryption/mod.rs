//! Encryption at rest: values of chosen resources are encrypted before they reach the store.
//!
//! Configuration and stored bytes are those of kube-apiserver, so that either can read what the other one wrote.

mod cipher;
mod config;
mod kms;
mod metrics;
mod store;

use std::{borrow::Cow, collections::HashMap, path::PathBuf, sync::Arc, time::Duration};

use anyhow::Result;
use bytes::Bytes;
use parking_lot::RwLock;
use tokio::time::Instant;
use tracing::{info, warn};

pub use self::kms::testing as kms_testing;
pub use self::store::EncryptedStore;
use self::{cipher::Cipher, kms::KmsPlugin, metrics::EncryptionMetrics};

/// The beginning of all encrypted values.
const ENCRYPTED: &[u8] = b"k8s:enc:";
/// How often the configuration file is compared with the one in use.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

/// One key of the configuration, or `identity`.
enum Provider {
    Identity,
    /// The cipher, and the prefix of its values: `k8s:enc:aescbc:v1:key1:`.
    Cipher(String, Box<dyn Cipher>),
    Kms(Arc<KmsPlugin>),
}

/// The providers of each resource, by group and plural; `*` stands for all. The first one encrypts, all decrypt.
#[derive(Default)]
struct Providers {
    rules: HashMap<(String, String), Vec<Provider>>,
    /// All that the rules name.
    plugins: Vec<Arc<KmsPlugin>>,
}

/// A value as it was before encryption.
#[derive(Debug, PartialEq, Eq)]
struct Decrypted {
    value: Bytes,
    /// Another provider than the first one has written it.
    is_stale: bool,
}

impl Providers {
    /// The providers of a resource; `None` if it is not configured.
    fn of(&self, group: &str, plural: &str) -> Option<&[Provider]> {
        let find = |group: &str, plural: &str| self.rules.get(&(group.to_owned(), plural.to_owned()));
        find(group, plural).or_else(|| find(group, "*")).or_else(|| find("*", "*")).map(Vec::as_slice)
    }
}

impl Providers {
    /// Connects to the KMS plugins that are new.
    fn start(&self, metrics: &Arc<EncryptionMetrics>) {
        self.plugins.iter().for_each(|plugin| plugin.start(metrics));
    }

    /// `None` without KMS plugins.
    fn plugin_health(&self) -> Option<Result<(), String>> {
        let failure = |plugin: &Arc<KmsPlugin>| Some(format!("{}: {}", plugin.options.name, plugin.health().err()?));
        let failures: Vec<String> = self.plugins.iter().filter_map(failure).collect();
        (!self.plugins.is_empty()).then(|| if failures.is_empty() { Ok(()) } else { Err(failures.join("; ")) })
    }
}

/// Encrypts the value of a key with the first provider.
///
/// # Errors
/// Why its KMS plugin cannot.
async fn encrypt(providers: Option<&[Provider]>, key: &[u8], value: Bytes) -> Result<Bytes, String> {
    let (prefix, encrypted) = match providers.and_then(<[Provider]>::first) {
        None | Some(Provider::Identity) => return Ok(value),
        Some(Provider::Cipher(prefix, cipher)) => (prefix, cipher.encrypt(&value, key)),
        Some(Provider::Kms(plugin)) => (&plugin.prefix, plugin.encrypt(&value, key).await?),
    };
    Ok([prefix.as_bytes(), &encrypted].concat().into())
}

/// Decrypts the value of a key with the provider that wrote it.
///
/// # Errors
/// Says why no provider can read it.
async fn decrypt(providers: Option<&[Provider]>, key: &[u8], value: Bytes) -> Result<Decrypted, Cow<'static, str>> {
    let is_encrypted = value.starts_with(ENCRYPTED);
    let Some(providers) = providers else {
        return match is_encrypted {
            true => Err("it is encrypted, and --encryption-provider-config has no provider for its resource".into()),
            false => Ok(Decrypted { value, is_stale: false }),
        };
    };
    let mut failure = Cow::Borrowed(match is_encrypted {
        true => "--encryption-provider-config lacks the key that it was encrypted with",
        false => "it is not encrypted, and --encryption-provider-config has no `identity: {}` for its resource",
    });
    for (index, provider) in providers.iter().enumerate() {
        let is_first = index == 0;
        match provider {
            Provider::Identity if is_encrypted => {}
            Provider::Identity => return Ok(Decrypted { value, is_stale: !is_first }),
            Provider::Cipher(prefix, cipher) => {
                let Some(encrypted) = value.strip_prefix(prefix.as_bytes()) else { continue };
                if let Some(decrypted) = cipher.decrypt(encrypted, key) {
                    return Ok(Decrypted { value: decrypted.into(), is_stale: !is_first });
                }
                failure = "it was encrypted with another key of this name, for another object, or is damaged".into();
            }
            Provider::Kms(plugin) => {
                let Some(encrypted) = value.strip_prefix(plugin.prefix.as_bytes()) else { continue };
                match plugin.decrypt(encrypted, key).await {
                    Ok((value, is_old)) => return Ok(Decrypted { value: value.into(), is_stale: is_old || !is_first }),
                    Err(why) => failure = why.into(),
                }
            }
        }
    }
    Err(failure)
}

/// The configuration file and its providers. A changed file is read again within seconds.
struct Configuration {
    path: PathBuf,
    metrics: Arc<EncryptionMetrics>,
    current: RwLock<Current>,
}

struct Current {
    providers: Arc<Providers>,
    text: String,
    checked: Instant,
}

impl Configuration {
    fn open(path: PathBuf) -> Result<Self> {
        let (text, providers) = config::read(&path, &[])?;
        let metrics = Arc::default();
        providers.start(&metrics);
        let current = Current { providers: providers.into(), text, checked: Instant::now() };
        Ok(Self { path, metrics, current: RwLock::new(current) })
    }

    fn providers(&self) -> Arc<Providers> {
        let current = self.current.read();
        if current.checked.elapsed() < RELOAD_INTERVAL {
            return current.providers.clone();
        }
        drop(current);
        let mut current = self.current.write();
        if current.checked.elapsed() >= RELOAD_INTERVAL {
            current.checked = Instant::now();
            match config::read(&self.path, &current.providers.plugins) {
                Ok((text, _)) if text == current.text => {}
                Ok((text, providers)) => {
                    providers.start(&self.metrics);
                    info!(file = %self.path.display(), "read the changed encryption configuration");
                    (current.text, current.providers) = (text, providers.into());
                }
                Err(error) => warn!(
                    error = format!("{error:#}"),
                    "cannot read the encryption configuration, going on with the one before"
                ),
            }
        }
        current.providers.clone()
    }
}
