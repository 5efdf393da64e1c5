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
use jsonwebtoken::DecodingKey;
use parking_lot::RwLock;
use process_runtime::shutdown::Shutdown;
use proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
    compare::{CompareResult, CompareTarget, TargetUnion},
    request_op::Request,
};
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair},
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tracing::{info, warn};

/// Interval of attempts to read and watch the keys.
const RETRY: Duration = Duration::from_millis(250);
/// Bytes of a coordinate of P-256.
const COORDINATE: usize = 32;

/// A key pair for ES256.
pub struct SigningKey {
    /// Names the key in tokens: a hash of its public half.
    pub id: String,
    pub created: Timestamp,
    /// PKCS #8 in DER.
    private: Vec<u8>,
    /// The uncompressed point: 4, x, y.
    public: Vec<u8>,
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
}

impl SigningKey {
    fn generate(now: Timestamp) -> Result<Self> {
        let private = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &SystemRandom::new());
        let private = private.map_err(|_| StatusError::internal("the machine has no random numbers for a new key"))?;
        Self::of(private.as_ref().to_vec(), now)
    }

    fn of(private: Vec<u8>, created: Timestamp) -> Result<Self> {
        let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &private, &SystemRandom::new());
        let pair = pair.map_err(|error| StatusError::internal(format!("a key of service-account tokens: {error}")))?;
        let public = pair.public_key().as_ref().to_vec();
        Ok(Self { id: URL_SAFE_NO_PAD.encode(Sha256::digest(&public)), created, private, public })
    }

    fn read(stored: &StoredKey) -> Result<Self> {
        let damaged = |error: &dyn fmt::Display| StatusError::internal(format!("a stored signing key: {error}"));
        let created = stored.created.parse().map_err(|error: jiff::Error| damaged(&error))?;
        Self::of(STANDARD.decode(&stored.private_key).map_err(|error| damaged(&error))?, created)
    }

    /// Signs claims.
    ///
    /// # Errors
    /// If they cannot be written as JSON.
    pub fn sign(&self, claims: &impl Serialize) -> Result<String> {
        super::jose::sign(claims, &self.id, &self.private).map_err(StatusError::internal)
    }

    pub fn public_key(&self) -> DecodingKey {
        DecodingKey::from_ec_der(&self.public)
    }

    /// The public half as a JSON Web Key (RFC 7517).
    pub(crate) fn to_jwk(&self) -> Value {
        let (x, y) = self.public[1..].split_at(COORDINATE);
        let encode = |coordinate: &[u8]| URL_SAFE_NO_PAD.encode(coordinate);
        json!({ "use": "sig", "kty": "EC", "kid": self.id, "crv": "P-256", "alg": "ES256", "x": encode(x), "y": encode(y) })
    }
}

/// All keys, the one that signs first.
#[derive(Clone, Debug, Default)]
pub struct KeySet(Vec<Arc<SigningKey>>);

impl KeySet {
    fn read(value: &[u8]) -> Result<Self> {
        let stored: Vec<StoredKey> = serde_json::from_slice(value)
            .map_err(|error| StatusError::internal(format!("the stored signing keys: {error}")))?;
        Ok(Self(stored.iter().map(|key| SigningKey::read(key).map(Arc::new)).collect::<Result<_>>()?))
    }

    fn to_value(&self) -> Vec<u8> {
        let stored = self
            .0
            .iter()
            .map(|key| StoredKey { created: key.created.to_string(), private_key: STANDARD.encode(&key.private) });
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
            return Err(StatusError::new(404, "NotFound", format!("there is no signing key {id:?}: list the keys")));
        };
        if at == 0 {
            let why = format!("the key {id:?} signs new tokens: rotate the keys first");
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
        info!(key = keys.signing().map(|key| &key.id), "a new key signs service-account tokens");
        Ok(keys)
    }

    /// Removes a key, and so ends its tokens.
    ///
    /// # Errors
    /// For an unknown key, and for the one that signs.
    pub async fn remove(&self, id: &str) -> Result<Arc<KeySet>> {
        let keys = self.change(|keys| keys.without(id)).await?;
        info!(key = id, "removed a key of service-account tokens");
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
                        warn!(%error, "cannot follow the keys of service-account tokens, trying again");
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
    use jsonwebtoken::Algorithm;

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
}
