//! The keys of service-account tokens: one set in the store, which all API servers share. The first key signs, all verify.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use apiserver_request::status_error::{Result, StatusError};
use apiserver_storage::{Store, keys, store_error};
use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use bytes::Bytes;
use futures::StreamExt;
use jiff::Timestamp;
use jsonwebtoken::{Algorithm, DecodingKey};
use parking_lot::RwLock;
use process_runtime::shutdown::Shutdown;
use proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
    compare::{CompareResult, CompareTarget, TargetUnion},
    request_op::Request,
};
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair},
};
use rustls::pki_types::{PrivateKeyDer, pem::PemObject};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};
use tracing::{info, warn};

use super::key_pair::{PublicKey, to_pkcs8};

/// Interval of attempts to read and watch the keys.
const RETRY: Duration = Duration::from_millis(250);

/// A key pair for ES256, or an imported one for RS256.
pub struct SigningKey {
    /// Names the key in tokens: a hash of its public half.
    pub id: String,
    pub created: Timestamp,
    /// PKCS #8 in DER.
    private: Vec<u8>,
    public: PublicKey,
    /// It is from Kubernetes, and has the id that it had there.
    is_imported: bool,
}

/// Keeps the private half out of logs.
impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SigningKey").field("id", &self.id).field("created", &self.created).finish_non_exhaustive()
    }
}

/// A key as the store has it.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredKey {
    created: String,
    private_key: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_imported: bool,
}

impl SigningKey {
    fn generate(now: Timestamp) -> Result<Self> {
        let private = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &SystemRandom::new());
        let private = private.map_err(|_| StatusError::internal("cannot generate random numbers for a new key"))?;
        Self::of(private.as_ref().to_vec(), now, false)
    }

    fn of(private: Vec<u8>, created: Timestamp, is_imported: bool) -> Result<Self> {
        let why = "a service account signing key is neither an ECDSA P-256 key nor an RSA key of 2048 to 4096 bits";
        let public = PublicKey::of(&private).ok_or_else(|| StatusError::internal(why))?;
        let hash = if is_imported { Sha256::digest(public.to_der()) } else { Sha256::digest(public.bytes()) };
        Ok(Self { id: URL_SAFE_NO_PAD.encode(hash), created, private, public, is_imported })
    }

    fn read(stored: &StoredKey) -> Result<Self> {
        let damaged =
            |error: &dyn fmt::Display| StatusError::internal(format!("cannot read a stored signing key: {error}"));
        let created = stored.created.parse().map_err(|error: jiff::Error| damaged(&error))?;
        Self::of(STANDARD.decode(&stored.private_key).map_err(|error| damaged(&error))?, created, stored.is_imported)
    }

    /// Signs claims.
    ///
    /// # Errors
    /// If they cannot be written as JSON.
    pub fn sign(&self, claims: &impl Serialize) -> Result<String> {
        super::jose::sign(claims, &self.id, &self.private, self.algorithm()).map_err(StatusError::internal)
    }

    pub fn algorithm(&self) -> Algorithm {
        self.public.algorithm()
    }

    pub fn public_key(&self) -> DecodingKey {
        self.public.for_verifying()
    }

    /// In DER: the private half as PKCS #8, and the public one as a SubjectPublicKeyInfo.
    pub fn export(&self) -> (&[u8], Vec<u8>) {
        (&self.private, self.public.to_der())
    }

    /// Whether Kubernetes knows it by the id in its tokens.
    pub fn is_imported(&self) -> bool {
        self.is_imported
    }

    pub(crate) fn to_jwk(&self) -> Value {
        self.public.to_jwk(&self.id)
    }
}

/// All keys, the one that signs first.
#[derive(Clone, Debug, Default)]
pub struct KeySet(Vec<Arc<SigningKey>>);

impl KeySet {
    /// The key of a Kubernetes cluster, in PEM format. It goes on signing, so that tokens hold on the way back too.
    ///
    /// # Errors
    /// If that is no private key of a supported type.
    pub fn import(pem: &str, now: Timestamp) -> Result<Self> {
        let key = PrivateKeyDer::from_pem_slice(pem.as_bytes())
            .map_err(|_| StatusError::bad_request("no PEM-encoded private key was found"))?;
        Ok(Self(vec![Arc::new(SigningKey::of(to_pkcs8(&key), now, true)?)]))
    }

    /// Reads the value of [`keys::SIGNING_KEYS`].
    ///
    /// # Errors
    /// If it is damaged.
    pub fn read(value: &[u8]) -> Result<Self> {
        let stored: Vec<StoredKey> = serde_json::from_slice(value)
            .map_err(|error| StatusError::internal(format!("cannot read the stored signing keys: {error}")))?;
        Ok(Self(stored.iter().map(|key| SigningKey::read(key).map(Arc::new)).collect::<Result<_>>()?))
    }

    pub fn to_value(&self) -> Vec<u8> {
        let stored = self.0.iter().map(|key| StoredKey {
            created: key.created.to_string(),
            private_key: STANDARD.encode(&key.private),
            is_imported: key.is_imported,
        });
        serde_json::to_vec(&stored.collect::<Vec<_>>()).expect("texts can be written as JSON")
    }

    /// With a new key that signs from now on.
    fn with_new(&self, now: Timestamp) -> Result<Self> {
        let mut keys = vec![Arc::new(SigningKey::generate(now)?)];
        keys.extend(self.0.iter().cloned());
        Ok(Self(keys))
    }

    /// Without a key that does not sign any more. Its tokens end at once.
    fn without(&self, id: &str) -> Result<Self> {
        let Some(at) = self.0.iter().position(|key| key.id == id) else {
            return Err(StatusError::new(
                404,
                "NotFound",
                format!("there is no signing key {id:?}: run `forestay signing-keys list` to see the keys"),
            ));
        };
        if at == 0 {
            let why = format!("the key {id:?} is the current signing key: rotate the keys first");
            return Err(StatusError::bad_request(why));
        }
        let mut keys = self.0.clone();
        keys.remove(at);
        Ok(Self(keys))
    }

    /// The key that signs; `None` until the keys have been read.
    pub fn signing(&self) -> Option<&SigningKey> {
        self.0.first().map(|key| &**key)
    }

    pub fn find(&self, id: &str) -> Option<&SigningKey> {
        self.iter().find(|key| key.id == id)
    }

    pub fn iter(&self) -> impl Iterator<Item = &SigningKey> {
        self.0.iter().map(|key| &**key)
    }
}

/// The cluster's keys, as the store has them.
#[derive(Clone)]
pub struct SigningKeys(Arc<Shared>);

struct Shared {
    store: Arc<dyn Store>,
    current: RwLock<Arc<KeySet>>,
    /// When the keys were last read because of a token with an unknown one, in seconds since 1970.
    searched: AtomicI64,
}

impl SigningKeys {
    pub fn new(store: Arc<dyn Store>) -> Self {
        Self(Arc::new(Shared { store, current: RwLock::default(), searched: AtomicI64::new(0) }))
    }

    /// The keys as last read.
    pub fn current(&self) -> Arc<KeySet> {
        self.0.current.read().clone()
    }

    /// The key that a token names. Another API server may have made it a moment ago: reads the store once a second at most.
    pub async fn find(&self, id: &str, now_seconds: i64) -> Result<Option<DecodingKey>> {
        let found = |keys: &KeySet| keys.find(id).map(SigningKey::public_key);
        if let Some(key) = found(&self.current()) {
            return Ok(Some(key));
        }
        if self.0.searched.swap(now_seconds, Ordering::Relaxed) == now_seconds {
            return Ok(None);
        }
        self.read().await?;
        Ok(found(&self.current()))
    }

    /// Reads the keys. The first API server of a cluster makes one.
    ///
    /// # Errors
    /// If the store does not answer, or has damaged keys.
    pub async fn load(&self, now: Timestamp) -> Result<()> {
        if self.read().await?.1.signing().is_none() {
            self.change(|keys| if keys.signing().is_some() { Ok(keys.clone()) } else { keys.with_new(now) }).await?;
        }
        Ok(())
    }

    /// Adds a key that signs from now on. Tokens of the others stay valid.
    ///
    /// # Errors
    /// As [`SigningKeys::load`].
    pub async fn rotate(&self, now: Timestamp) -> Result<Arc<KeySet>> {
        let keys = self.change(|keys| keys.with_new(now)).await?;
        info!(key = keys.signing().map(|key| &key.id), "service account tokens are now signed with a new key");
        Ok(keys)
    }

    /// Removes a key, and so ends its tokens.
    ///
    /// # Errors
    /// For an unknown key, and for the one that signs.
    pub async fn remove(&self, id: &str) -> Result<Arc<KeySet>> {
        let keys = self.change(|keys| keys.without(id)).await?;
        info!(key = id, "removed a service account signing key");
        Ok(keys)
    }

    /// Reads the keys from the store, with the revision of that read and that of their last change.
    pub async fn read(&self) -> Result<(i64, Arc<KeySet>, i64)> {
        let key = Bytes::from_static(keys::SIGNING_KEYS.as_bytes());
        let answer = self.0.store.range(RangeRequest { key, ..RangeRequest::default() }).await.map_err(store_error)?;
        let revision = answer.header.map_or(0, |header| header.revision);
        let (keys, changed) = match answer.kvs.first() {
            Some(pair) => (KeySet::read(&pair.value)?, pair.mod_revision),
            None => (KeySet::default(), 0),
        };
        let keys = Arc::new(keys);
        self.0.current.write().clone_from(&keys);
        Ok((revision, keys, changed))
    }

    /// Writes what `change` makes of the keys, unless another API server has changed them meanwhile.
    async fn change(&self, change: impl Fn(&KeySet) -> Result<KeySet> + Send + Sync) -> Result<Arc<KeySet>> {
        loop {
            let (_, keys, changed) = self.read().await?;
            let transaction = write(&change(&keys)?, changed);
            if self.0.store.txn(transaction).await.map_err(store_error)?.succeeded {
                return Ok(self.read().await?.1);
            }
        }
    }

    /// Keeps the keys as the store has them, until `shutdown`. Calls `changed` after each change.
    pub async fn follow(self, changed: impl Fn() + Send + Sync, shutdown: Shutdown) {
        loop {
            tokio::select! {
                () = shutdown.triggered() => return,
                followed = self.follow_once(&changed) => {
                    if let Err(error) = followed {
                        warn!(%error, "cannot watch the service account signing keys, retrying");
                    }
                }
            }
            tokio::select! {
                () = shutdown.triggered() => return,
                () = tokio::time::sleep(RETRY) => {}
            }
        }
    }

    async fn follow_once(&self, changed: &(impl Fn() + Send + Sync)) -> Result<()> {
        let (revision, ..) = self.read().await?;
        changed();
        let create = WatchCreateRequest {
            key: Bytes::from_static(keys::SIGNING_KEYS.as_bytes()),
            start_revision: revision + 1,
            ..WatchCreateRequest::default()
        };
        let mut responses = self.0.store.watch(create).await.map_err(store_error)?;
        while let Some(response) = responses.next().await {
            let response = response.map_err(store_error)?;
            if response.canceled {
                break;
            }
            if !response.events.is_empty() {
                self.read().await?;
                changed();
            }
        }
        Ok(())
    }
}

/// Stores the keys if they were last changed at `revision`; 0: if there are none.
fn write(new: &KeySet, revision: i64) -> TxnRequest {
    let key = Bytes::from_static(keys::SIGNING_KEYS.as_bytes());
    let put = PutRequest { key: key.clone(), value: new.to_value().into(), ..PutRequest::default() };
    TxnRequest {
        compare: vec![Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key,
            target_union: Some(TargetUnion::ModRevision(revision)),
            range_end: Bytes::new(),
        }],
        success: vec![RequestOp { request: Some(Request::RequestPut(put)) }],
        failure: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use apiserver_storage::testing::MemoryStore;
    use serde_json::json;

    use super::*;
    use crate::tokens::jose;

    fn ids(keys: &KeySet) -> Vec<String> {
        keys.iter().map(|key| key.id.clone()).collect()
    }

    #[tokio::test]
    async fn api_servers_that_start_together_share_one_key() {
        let store: Arc<dyn Store> = Arc::new(MemoryStore::new());
        let (first, second) = (SigningKeys::new(store.clone()), SigningKeys::new(store));
        let now = Timestamp::UNIX_EPOCH;
        let (one, other) = tokio::join!(first.load(now), second.load(now));
        one.and(other).unwrap();
        assert_eq!(ids(&first.current()), ids(&second.current()));
        assert_eq!(first.current().iter().count(), 1);
    }

    #[tokio::test]
    async fn after_a_rotation_the_new_key_signs_and_the_old_one_verifies_until_it_is_removed() {
        let store: Arc<dyn Store> = Arc::new(MemoryStore::new());
        let (first, second) = (SigningKeys::new(store.clone()), SigningKeys::new(store));
        first.load(Timestamp::UNIX_EPOCH).await.unwrap();
        second.load(Timestamp::UNIX_EPOCH).await.unwrap();
        let token = first.current().signing().unwrap().sign(&json!({ "sub": "web" })).unwrap();
        let old = ids(&first.current()).remove(0);
        assert_eq!(first.remove(&old).await.unwrap_err().code(), 400, "it signs");

        let rotated = first.rotate(Timestamp::UNIX_EPOCH).await.unwrap();
        assert_eq!((ids(&rotated).len(), &ids(&rotated)[1]), (2, &old));
        // The other API server has not seen the new key yet.
        let new = ids(&rotated).remove(0);
        assert!(second.find(&new, 1).await.unwrap().is_some());
        let key = second.find(&old, 1).await.unwrap().unwrap();
        assert_eq!(jose::verify::<Value>(&token, &key, Algorithm::ES256).unwrap()["sub"], "web");

        second.remove(&old).await.unwrap();
        first.read().await.unwrap();
        assert!(first.find(&old, 2).await.unwrap().is_none());
        assert_eq!(first.remove(&old).await.unwrap_err().code(), 404);
    }

    /// The id is that of Kubernetes: the SHA-256 of the public key's DER.
    #[test]
    fn an_imported_key_signs_and_keeps_its_id() {
        let shell = |line: &str, input: &[u8]| {
            let mut command = std::process::Command::new("sh");
            command.args(["-c", line]).env("KEY", std::str::from_utf8(input).unwrap()).output().unwrap().stdout
        };
        for line in
            ["openssl genrsa -traditional 2048", "openssl genrsa 2048", "openssl ecparam -name prime256v1 -genkey"]
        {
            let pem = shell(line, b"");
            let stored = KeySet::import(std::str::from_utf8(&pem).unwrap(), Timestamp::UNIX_EPOCH).unwrap().to_value();
            let keys = KeySet::read(&stored).unwrap();
            let (key, public) =
                (keys.signing().unwrap(), shell(r#"echo "$KEY" | openssl pkey -pubout -outform DER"#, &pem));
            assert_eq!((&key.id, key.export().1), (&URL_SAFE_NO_PAD.encode(Sha256::digest(&public)), public), "{line}");
            let token = key.sign(&json!({ "sub": "web" })).unwrap();
            assert_eq!(jose::verify::<Value>(&token, &key.public_key(), key.algorithm()).unwrap()["sub"], "web");
        }
    }
}
