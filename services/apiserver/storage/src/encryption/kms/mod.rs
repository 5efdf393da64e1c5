//! KMS plugins: programs beside the API server that hold the key which encrypts all others.
//!
//! The API is version 2 of Kubernetes', gRPC over a Unix socket. The plugin encrypts a seed, which is stored beside each value that
//! it protects. It is asked for its state again and again: once it names another key, a new seed is made for what is written then.

pub(super) mod api;
mod data_key;
pub mod testing;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::Duration,
};

use hyper_util::rt::TokioIo;
use prost::Message;
use rand::Rng;
use tokio::{net::UnixStream, sync::watch, time::Instant};
use tokio_util::task::AbortOnDropHandle;
use tonic::{
    Response, Status,
    transport::{Channel, Endpoint},
};
use tracing::{info, warn};
use uuid::Uuid;

use self::{
    api::{
        DecryptRequest, EncryptRequest, EncryptedDekSourceType as SourceType, EncryptedObject, StatusRequest,
        key_management_service_client::KeyManagementServiceClient,
    },
    data_key::{KeySource, SEED_BYTES},
};
use super::metrics::EncryptionMetrics;
use crate::expiring_cache::ExpiringCache;

/// How often a plugin is asked for its state, and how often one that is not healthy.
const HEALTHY_INTERVAL: Duration = Duration::from_secs(60);
const FAILED_INTERVAL: Duration = Duration::from_secs(10);
/// A seed encrypts for so long after the plugin was last healthy. Whoever has changed the key knows then that nobody uses the old
/// one any more.
const SEED_TIME_MAX: Duration = Duration::from_secs(180);
/// How long decrypted seeds are kept, and how many.
const KEPT_TIME: Duration = Duration::from_secs(24 * 3600);
const KEPT_MAX: usize = 16_384;
const KEY_ID_BYTES_MAX: usize = 1 << 10;
const ENCRYPTED_SEED_BYTES_MAX: usize = 1 << 10;
const ANNOTATIONS_BYTES_MAX: usize = 32 << 10;
const VERSIONS: [&str; 2] = ["v2", "v2beta1"];

/// What the configuration says of a plugin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KmsOptions {
    pub name: String,
    pub socket: PathBuf,
    /// Of each call.
    pub timeout: Duration,
}

/// A plugin of the configuration.
pub(super) struct KmsPlugin {
    pub options: KmsOptions,
    /// What its values begin with: `k8s:enc:kms:v2:NAME:`.
    pub prefix: String,
    /// Set when the configuration is used.
    running: OnceLock<Running>,
}

struct Running {
    connection: Arc<Connection>,
    _checks: AbortOnDropHandle<()>,
}

/// What is kept about a plugin.
struct Connection {
    options: KmsOptions,
    client: KeyManagementServiceClient<Channel>,
    metrics: Arc<EncryptionMetrics>,
    state: watch::Sender<State>,
    /// What it has decrypted, by the form in the store.
    sources: ExpiringCache<Source, Arc<KeySource>>,
}

#[derive(Clone, Default)]
struct State {
    /// The last check's result; `None` before the first.
    health: Option<Result<(), String>>,
    /// The newest seed, and until when it encrypts.
    seed: Option<(Arc<Seed>, Instant)>,
}

struct Seed {
    source: Source,
    keys: Arc<KeySource>,
}

/// Where the key of a value comes from, as it is stored beside the value.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Source {
    source_type: i32,
    encrypted: Vec<u8>,
    key_id: String,
    annotations: BTreeMap<String, Vec<u8>>,
}

impl Source {
    /// # Errors
    /// What is wrong with what a plugin has said.
    fn check(self) -> Result<Self, String> {
        let Self { encrypted, key_id, annotations, .. } = &self;
        check_key_id(key_id)?;
        if encrypted.is_empty() || encrypted.len() > ENCRYPTED_SEED_BYTES_MAX {
            return Err(format!(
                "an encrypted key of {} bytes (expected 1 to {ENCRYPTED_SEED_BYTES_MAX} bytes)",
                encrypted.len()
            ));
        }
        let size: usize = annotations.iter().map(|(key, value)| key.len() + value.len()).sum();
        if size > ANNOTATIONS_BYTES_MAX {
            return Err(format!("annotations totaling {size} bytes (the limit is {ANNOTATIONS_BYTES_MAX} bytes)"));
        }
        let is_domain = |key: &&String| key.contains('.') && objects::validate::dns_subdomain(key).is_empty();
        match annotations.keys().find(|key| !is_domain(key)) {
            Some(key) => Err(format!("the annotation {key:?}, whose name is not a valid domain name")),
            None => Ok(self),
        }
    }

    fn stored(&self, encrypted_data: Vec<u8>) -> EncryptedObject {
        let Self { source_type, encrypted, key_id, annotations } = self.clone();
        EncryptedObject {
            encrypted_data,
            key_id,
            encrypted_dek_source: encrypted,
            annotations,
            encrypted_dek_source_type: source_type,
        }
    }
}

fn check_key_id(id: &str) -> Result<(), String> {
    if id.is_empty() || id.len() > KEY_ID_BYTES_MAX {
        return Err(format!("a key_id of {} bytes (expected 1 to {KEY_ID_BYTES_MAX} bytes)", id.len()));
    }
    Ok(())
}

impl KmsPlugin {
    pub fn new(options: KmsOptions) -> Self {
        let prefix = format!("k8s:enc:kms:v2:{}:", options.name);
        Self { options, prefix, running: OnceLock::new() }
    }

    /// Connects to the plugin, and begins to check it. Later calls do nothing.
    pub fn start(&self, metrics: &Arc<EncryptionMetrics>) {
        self.running.get_or_init(|| {
            let connection = Arc::new(Connection {
                options: self.options.clone(),
                client: KeyManagementServiceClient::new(connect(&self.options.socket)),
                metrics: metrics.clone(),
                state: watch::Sender::default(),
                sources: ExpiringCache::new(KEPT_MAX),
            });
            let checks = tokio::spawn(connection.clone().check_for_ever());
            Running { connection, _checks: AbortOnDropHandle::new(checks) }
        });
    }

    /// # Errors
    /// Why the plugin cannot be used.
    pub(crate) fn health(&self) -> Result<(), String> {
        let state = self.running.get().map(|running| running.connection.state.borrow().clone()).unwrap_or_default();
        state.health.unwrap_or_else(|| Err("the plugin has not been checked yet".to_owned()))
    }

    /// Encrypts a value for a place in the store.
    ///
    /// # Errors
    /// The plugin has not been healthy for some minutes.
    pub(crate) async fn encrypt(&self, value: &[u8], place: &[u8]) -> Result<Vec<u8>, String> {
        let connection = self.connection()?;
        // The first check begins with the server, and ends after two calls.
        let mut states = connection.state.subscribe();
        let state = states.wait_for(|state| state.health.is_some()).await.map_err(|error| error.to_string())?.clone();
        let Some((seed, _)) = state.seed.filter(|(_, until)| Instant::now() < *until) else {
            let why = state.health.and_then(Result::err).unwrap_or_default();
            return Err(format!("the KMS plugin {:?} cannot encrypt: {why}", self.options.name));
        };
        connection.metrics.used_key("to_storage", &self.options.name, &seed.source.key_id);
        Ok(seed.source.stored(seed.keys.encrypt(value, place)).encode_to_vec())
    }

    /// Decrypts the value at a place in the store. Returns whether another key would encrypt it now, too.
    ///
    /// # Errors
    /// The plugin cannot decrypt the value's key, or the value is damaged.
    pub(crate) async fn decrypt(&self, stored: &[u8], place: &[u8]) -> Result<(Vec<u8>, bool), String> {
        let connection = self.connection()?;
        let stored = EncryptedObject::decode(stored).map_err(|error| format!("the value is corrupt: {error}"))?;
        let EncryptedObject { encrypted_data, key_id, encrypted_dek_source, annotations, encrypted_dek_source_type } =
            stored;
        let source =
            Source { source_type: encrypted_dek_source_type, encrypted: encrypted_dek_source, key_id, annotations };
        let current = connection.state.borrow().seed.as_ref().map(|(seed, _)| seed.clone());
        let is_old = current
            .as_ref()
            .is_some_and(|seed| (&seed.source.key_id, seed.source.source_type) != (&source.key_id, source.source_type));
        connection.metrics.used_key("from_storage", &self.options.name, &source.key_id);
        let keys = match current.filter(|seed| seed.source == source) {
            Some(seed) => seed.keys.clone(),
            None => connection.sources.get(source.clone(), connection.decrypt_source(source)).await?,
        };
        let value = keys.decrypt(&encrypted_data, place);
        value
            .map(|value| (value, is_old))
            .ok_or_else(|| "the value is corrupt, or was encrypted for another object".to_owned())
    }

    fn connection(&self) -> Result<&Connection, String> {
        let running = self
            .running
            .get()
            .ok_or_else(|| format!("the KMS plugin {:?} has not been initialized yet", self.options.name))?;
        Ok(&running.connection)
    }
}

impl Connection {
    async fn check_for_ever(self: Arc<Self>) {
        let name = &self.options.name;
        let mut was_healthy = true;
        loop {
            let health = self.check().await;
            match &health {
                Ok(()) if !was_healthy => info!(name, "the KMS plugin is healthy again"),
                Err(why) if was_healthy => warn!(name, why, "the KMS plugin is not healthy"),
                _ => {}
            }
            was_healthy = health.is_ok();
            self.state.send_modify(|state| state.health = Some(health));
            tokio::time::sleep(if was_healthy { HEALTHY_INTERVAL } else { FAILED_INTERVAL }).await;
        }
    }

    /// Asks for the plugin's state, and makes a seed if it has another key.
    async fn check(&self) -> Result<(), String> {
        let until = Instant::now() + SEED_TIME_MAX;
        let mut client = self.client.clone();
        let status = self.answer("Status", client.status(StatusRequest {})).await?;
        if status.healthz != "ok" {
            return Err(format!("the plugin reports: {}", status.healthz));
        }
        if !VERSIONS.contains(&status.version.as_str()) {
            return Err(format!("the plugin uses API version {:?}, but v2 is required", status.version));
        }
        if let Err(why) = check_key_id(&status.key_id) {
            self.metrics.invalid_key_id(&self.options.name, status.key_id.is_empty());
            return Err(format!("the plugin reported {why}"));
        }
        self.metrics.named_key(&self.options.name, &status.key_id);
        let current = self.state.borrow().seed.as_ref().map(|(seed, _)| seed.clone());
        let seed = match current.filter(|seed| seed.source.key_id == status.key_id) {
            Some(seed) => seed,
            None => Arc::new(self.new_seed(&status.key_id).await?),
        };
        self.state.send_modify(|state| state.seed = Some((seed, until)));
        Ok(())
    }

    async fn new_seed(&self, key_id: &str) -> Result<Seed, String> {
        let (source_type, mut secret) = (SourceType::HkdfSha256XnonceAesGcmSeed, [0; SEED_BYTES]);
        rand::rng().fill_bytes(&mut secret);
        let request = EncryptRequest { plaintext: secret.to_vec(), uid: Uuid::new_v4().to_string() };
        let mut client = self.client.clone();
        let encrypted = self.answer("Encrypt", client.encrypt(request)).await?;
        if encrypted.key_id != key_id {
            return Err(
                "the plugin reports one key but encrypts with another: a key rotation may be in progress".to_owned()
            );
        }
        let source = Source {
            source_type: source_type.into(),
            encrypted: encrypted.ciphertext,
            key_id: encrypted.key_id,
            annotations: encrypted.annotations,
        };
        let source = source.check().map_err(|why| format!("the plugin returned {why}"))?;
        info!(name = self.options.name, "new values are now encrypted with a different KMS key");
        Ok(Seed { source, keys: Arc::new(KeySource::new(source_type, &secret)?) })
    }

    async fn decrypt_source(&self, source: Source) -> Result<(Arc<KeySource>, Duration), String> {
        let source_type = SourceType::try_from(source.source_type)
            .map_err(|_| format!("the value's key has unknown type {}", source.source_type))?;
        let Source { encrypted, key_id, annotations, .. } =
            source.check().map_err(|why| format!("the value has {why}"))?;
        let request = DecryptRequest { ciphertext: encrypted, uid: Uuid::new_v4().to_string(), key_id, annotations };
        let mut client = self.client.clone();
        let decrypted = self.answer("Decrypt", client.decrypt(request)).await;
        let decrypted = decrypted
            .map_err(|why| format!("the KMS plugin {:?} cannot decrypt the value's key: {why}", self.options.name))?;
        self.metrics.kept_sources(&self.options.name, self.sources.len());
        Ok((Arc::new(KeySource::new(source_type, &decrypted.plaintext)?), KEPT_TIME))
    }

    async fn answer<T>(
        &self,
        method: &str,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, String> {
        let (began, timeout) = (Instant::now(), self.options.timeout);
        let answer = tokio::time::timeout(timeout, call).await;
        let answer =
            answer.unwrap_or_else(|_| Err(Status::deadline_exceeded(format!("no response within {timeout:?}"))));
        let code = answer.as_ref().map_or_else(|status| status.code(), |_| tonic::Code::Ok);
        self.metrics.called(&self.options.name, method, code, began.elapsed());
        answer.map(Response::into_inner).map_err(|status| status.message().to_owned())
    }
}

/// It connects at the first call, and again after the connection broke.
fn connect(socket: &Path) -> Channel {
    let socket = socket.to_owned();
    let connector = tower::service_fn(move |_: http::Uri| {
        let socket = socket.clone();
        async move { UnixStream::connect(socket).await.map(TokioIo::new) }
    });
    Endpoint::from_static("http://localhost").connect_with_connector_lazy(connector)
}
