//! [`EncryptedStore`]: encrypts what goes to a store, and decrypts what comes from it.

use std::{path::PathBuf, sync::Arc};

use anyhow::Result;
use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream::BoxStream};
use proto::{
    codec::schema,
    etcdserverpb::{
        RangeRequest, RangeResponse, StatusResponse, TxnRequest, TxnResponse, WatchCreateRequest, WatchResponse,
        request_op::Request, response_op::Response,
    },
    mvccpb::KeyValue,
};
use tonic::Status;
use tracing::error;

use super::{Configuration, Provider, Providers, SecretsKeys, decrypt, encrypt};
use crate::{EncryptionError, Store, history, keys};

/// A store whose values are encrypted as a configuration file says, and with the cluster's own keys.
pub struct EncryptedStore {
    store: Arc<dyn Store>,
    configuration: Arc<Configuration>,
}

impl EncryptedStore {
    /// # Errors
    /// If the file cannot be read, or has a mistake.
    pub fn open(store: Arc<dyn Store>, configuration: PathBuf) -> Result<Self> {
        Self::new(store, Some(configuration))
    }

    /// Without a file it passes everything through until it gets keys.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn new(store: Arc<dyn Store>, configuration: Option<PathBuf>) -> Result<Self> {
        Ok(Self { store, configuration: Arc::new(Configuration::open(configuration)?) })
    }

    /// Replaces the cluster's own keys, for all requests and events from now on.
    pub fn set_keys(&self, keys: SecretsKeys) {
        self.configuration.set_keys(keys);
    }

    /// Decrypts a value of a resource from another store, whose keys need not be laid out as ours.
    ///
    /// # Errors
    /// Why no provider can read it.
    pub async fn decrypt_foreign(&self, group: &str, plural: &str, pair: &KeyValue) -> Result<Bytes, EncryptionError> {
        let providers = self.configuration.providers();
        Ok(decrypt(providers.of(group, plural), &pair.key, pair.value.clone()).await?.value)
    }

    /// Encrypts a value for such a store.
    ///
    /// # Errors
    /// Why the KMS plugin cannot.
    pub async fn encrypt_foreign(
        &self,
        group: &str,
        plural: &str,
        key: &[u8],
        value: Bytes,
    ) -> Result<Bytes, EncryptionError> {
        encrypt(self.configuration.providers().of(group, plural), key, value).await
    }
}

/// Group and plural of the resource that a key belongs to, and the length of that part of the key.
fn resource_of(key: &[u8]) -> Option<(&str, &str, usize)> {
    if [keys::SIGNING_KEYS, keys::FRONT_PROXY].iter().any(|private| key == private.as_bytes()) {
        // Who has these keys can be any service account, or any user of an aggregated API server.
        return Some(("", "secrets", key.len()));
    }
    let key = std::str::from_utf8(key).ok()?;
    if let Some(rest) = key.strip_prefix(history::CHANGES) {
        // The history of an object is as secret as the object.
        let mut parts = rest.split('/');
        let (namespace, group, plural) = (parts.next()?, parts.next()?, parts.next()?);
        return Some((group, plural, history::CHANGES.len() + namespace.len() + group.len() + plural.len() + 3));
    }
    let mut parts = key.strip_prefix(keys::ROOT)?.split('/');
    let first = parts.next()?;
    let length = keys::ROOT.len() + first.len() + 1;
    if schema().resource("", first).is_some() {
        return Some(("", first, length));
    }
    // Groups of custom resources have a dot; other keys are allocations and the like.
    let plural = parts.next()?;
    let is_resource = first.contains('.') || schema().resource(first, plural).is_some();
    is_resource.then_some((first, plural, length + plural.len() + 1))
}

/// Finds the providers of one key after the other. Most keys of an answer are of one resource.
struct ProviderLookup<'a> {
    providers: &'a Providers,
    prefix: Bytes,
    found: Option<&'a [Provider]>,
}

impl<'a> ProviderLookup<'a> {
    fn new(providers: &'a Providers) -> Self {
        Self { providers, prefix: Bytes::new(), found: None }
    }

    fn of(&mut self, key: &Bytes) -> Option<&'a [Provider]> {
        if self.prefix.is_empty() || !key.starts_with(&self.prefix) {
            let resource = resource_of(key);
            self.prefix = resource.map_or_else(Bytes::new, |(.., length)| key.slice(..length.min(key.len())));
            self.found = resource.and_then(|(group, plural, _)| self.providers.of(group, plural));
        }
        self.found
    }

    async fn decrypt(&mut self, pair: &mut KeyValue) -> Result<(), Status> {
        // Some answers have keys alone.
        if pair.value.is_empty() {
            return Ok(());
        }
        let decrypted = decrypt(self.of(&pair.key), &pair.key, pair.value.clone()).await;
        // Nobody rewrites the history before a key is removed.
        if decrypted.is_err() && pair.key.starts_with(history::CHANGES.as_bytes()) {
            pair.value.clear();
            return Ok(());
        }
        let key = || String::from_utf8_lossy(&pair.key);
        pair.value = decrypted.map_err(|why| Status::internal(format!("cannot decrypt {}: {why}", key())))?.value;
        Ok(())
    }
}

async fn decrypt_all(providers: &Providers, response: &mut RangeResponse) -> Result<(), Status> {
    if providers.rules.is_empty() {
        return Ok(());
    }
    let mut lookup = ProviderLookup::new(providers);
    for pair in &mut response.kvs {
        lookup.decrypt(pair).await?;
    }
    Ok(())
}

/// A value that cannot be decrypted is emptied, which [`Event`](crate::Event) takes for unreadable: one object must
/// not end the watch of all others.
async fn decrypt_events(providers: &Providers, response: &mut WatchResponse) {
    if providers.rules.is_empty() {
        return;
    }
    let mut lookup = ProviderLookup::new(providers);
    for event in &mut response.events {
        for pair in event.kv.iter_mut().chain(&mut event.prev_kv) {
            if let Err(status) = lookup.decrypt(pair).await {
                error!(error = status.message(), "cannot read a store event");
                pair.value = Bytes::new();
            }
        }
    }
}

#[async_trait]
impl Store for EncryptedStore {
    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        let mut response = self.store.range(request).await?;
        decrypt_all(&self.configuration.providers(), &mut response).await?;
        Ok(response)
    }

    async fn range_within(&self, request: RangeRequest, bytes_max: usize) -> Result<RangeResponse, Status> {
        let mut response = self.store.range_within(request, bytes_max).await?;
        decrypt_all(&self.configuration.providers(), &mut response).await?;
        Ok(response)
    }

    async fn txn(&self, mut request: TxnRequest) -> Result<TxnResponse, Status> {
        let providers = self.configuration.providers();
        if providers.rules.is_empty() {
            return self.store.txn(request).await;
        }
        for op in request.success.iter_mut().chain(&mut request.failure) {
            match &mut op.request {
                Some(Request::RequestPut(put)) => {
                    let resource = resource_of(&put.key);
                    let found = resource.and_then(|(group, plural, _)| providers.of(group, plural));
                    let encrypted = encrypt(found, &put.key, std::mem::take(&mut put.value)).await;
                    put.value = encrypted.map_err(|error| Status::internal(error.to_string()))?;
                }
                Some(Request::RequestTxn(_)) => return Err(Status::unimplemented("nested transactions")),
                Some(Request::RequestRange(_) | Request::RequestDeleteRange(_)) | None => {}
            }
        }
        let mut response = self.store.txn(request).await?;
        for op in &mut response.responses {
            if let Some(Response::ResponseRange(range)) = &mut op.response {
                decrypt_all(&providers, range).await?;
            }
        }
        Ok(response)
    }

    async fn compact(&self, revision: i64) -> Result<(), Status> {
        self.store.compact(revision).await
    }

    async fn watch(
        &self,
        create: WatchCreateRequest,
    ) -> Result<BoxStream<'static, Result<WatchResponse, Status>>, Status> {
        let configuration = self.configuration.clone();
        let responses = self.store.watch(create).await?.then(move |response| {
            let configuration = configuration.clone();
            async move {
                let mut response = response?;
                decrypt_events(&configuration.providers(), &mut response).await;
                Ok(response)
            }
        });
        Ok(responses.boxed())
    }

    async fn lease_grant(&self, ttl_seconds: i64) -> Result<i64, Status> {
        self.store.lease_grant(ttl_seconds).await
    }

    async fn lease_keep_alive(&self, id: i64) -> Result<i64, Status> {
        self.store.lease_keep_alive(id).await
    }

    async fn lease_revoke(&self, id: i64) -> Result<(), Status> {
        self.store.lease_revoke(id).await
    }

    async fn status(&self) -> Result<StatusResponse, Status> {
        self.store.status().await
    }

    async fn metrics_text(&self) -> String {
        let own = self.configuration.path.as_ref().map(|_| self.configuration.metrics.text());
        self.store.metrics_text().await + &own.unwrap_or_default()
    }

    async fn is_stale(&self, key: &str) -> Result<bool, Status> {
        if self.configuration.providers().rules.is_empty() {
            return Ok(false);
        }
        let key = Bytes::copy_from_slice(key.as_bytes());
        // A value without providers is never stale, and the read would need a round trip to a quorum.
        if ProviderLookup::new(&self.configuration.providers()).of(&key).is_none() {
            return Ok(false);
        }
        let response = self.store.range(RangeRequest { key, ..RangeRequest::default() }).await?;
        let (providers, stored) = (self.configuration.providers(), response.kvs.into_iter().next());
        let Some(KeyValue { key, value, .. }) = stored else { return Ok(false) };
        let decrypted = decrypt(ProviderLookup::new(&providers).of(&key), &key, value).await;
        Ok(decrypted.is_ok_and(|decrypted| decrypted.is_stale))
    }

    fn is_local_replica(&self) -> bool {
        self.store.is_local_replica()
    }

    fn encrypts(&self, group: &str, plural: &str) -> bool {
        let providers = self.configuration.providers();
        providers
            .of(group, plural)
            .and_then(<[Provider]>::first)
            .is_some_and(|first| !matches!(first, Provider::Identity))
    }

    fn plugin_health(&self) -> Option<Result<(), EncryptionError>> {
        self.configuration.providers().plugin_health()
    }
}
