//! Secrets that hold tokens: those of service accounts get their token and go with their account, bootstrap tokens go when they
//! expire.
//!
//! The apiserver fills in the token when a Secret is written. Here is what it cannot see: an account that comes later, or is
//! deleted.

mod plan;

use std::{collections::HashMap, sync::Arc};

use api_client::{Client, Error, Partial, Reflector};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::annotation;
use parking_lot::Mutex;
use proto::{
    Kind,
    k8s::{
        core::v1::{Secret, ServiceAccount},
        meta::v1::ObjectMeta,
    },
};
use tracing::warn;

pub(crate) use plan::Expiration;
use plan::{Snapshot, plan, remove_reference};

/// The index of Secrets by their account: "default/builder".
const BY_ACCOUNT: &str = "account";
pub(crate) const BOOTSTRAP_NAMESPACE: &str = "kube-system";
pub(crate) const BOOTSTRAP_PREFIX: &str = "bootstrap-token-";

pub struct TokenSecrets {
    client: Client,
    /// Those that were read for their next plan; absent where that failed. The caches have only their metadata.
    secrets: Mutex<HashMap<Key, Option<Arc<Secret>>>>,
    /// The last metadata of the tokens that their accounts list in `secrets`.
    referenced: Mutex<HashMap<Key, Arc<Partial>>>,
}

#[derive(Debug)]
pub enum Observed {
    Present(Snapshot),
    /// A deleted token that its account still lists.
    Deleted {
        account: Arc<ServiceAccount>,
        name: String,
    },
}

impl TokenSecrets {
    pub fn new(client: Client) -> Self {
        Self { client, secrets: Mutex::default(), referenced: Mutex::default() }
    }

    /// The account that still lists a deleted token. References to Secrets that never existed are left alone.
    fn dangling_reference(&self, caches: &Reflector, key: &Key) -> Option<Arc<ServiceAccount>> {
        let current = caches.metadata("", "secrets")?.get(&key.namespace, &key.name);
        let mut referenced = self.referenced.lock();
        let previous = referenced.remove(key);
        let token = current.clone().or(previous)?;
        let uid = token.metadata.annotations.get(annotation::SERVICE_ACCOUNT_UID)?;
        let owner = account(caches, &token.metadata)
            .filter(|it| it.meta().uid == *uid && it.secrets.iter().any(|secret| secret.name == key.name))?;
        referenced.insert(key.clone(), token);
        current.is_none().then_some(owner)
    }
}

impl Controller for TokenSecrets {
    type Snapshot = Observed;
    const NAME: &'static str = "tokens";

    fn watches(&self, watches: Watches) -> Watches {
        watches
            .index_metadata("", "secrets", BY_ACCOUNT, |secret| account_of(&secret.metadata).into_iter().collect())
            .map_metadata("", "secrets", |_, secret| {
                let meta = &secret.metadata;
                let is_meant = account_of(meta).is_some() || is_bootstrap_token(meta);
                is_meant.then(|| Key::new(&meta.namespace, &meta.name)).into_iter().collect()
            })
            .map::<ServiceAccount>(|caches, account| {
                let secrets = caches.metadata("", "secrets");
                let secrets = secrets.map(|secrets| secrets.by_index(BY_ACCOUNT, &objects::meta::key(account.meta())));
                let key = |secret: &Arc<Partial>| Key::new(&secret.metadata.namespace, &secret.metadata.name);
                secrets.iter().flatten().map(key).collect()
            })
    }

    async fn fetch(&self, caches: &Reflector, key: &Key, _: Timestamp) {
        self.secrets.lock().remove(key);
        let known = caches.metadata("", "secrets").and_then(|secrets| secrets.get(&key.namespace, &key.name));
        if !known.is_some_and(|secret| is_open(caches, &secret.metadata)) {
            return;
        }
        let secret = match self.client.get::<Secret>(&key.namespace, &key.name).await {
            Ok(secret) => Some(Arc::new(secret)),
            Err(Error::NotFound(_)) => return,
            Err(error) => {
                warn!(%error, "cannot read a service account token Secret");
                None
            }
        };
        self.secrets.lock().insert(key.clone(), secret);
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Observed> {
        if let Some(account) = self.dangling_reference(caches, key) {
            return Some(Observed::Deleted { account, name: key.name.clone() });
        }
        let secret = self.secrets.lock().get(key).cloned()?;
        let account = secret.as_ref().and_then(|secret| account(caches, secret.meta()));
        Some(Observed::Present(Snapshot { secret, account, now }))
    }

    fn plan(observed: &Observed) -> Vec<Action> {
        match observed {
            Observed::Present(snapshot) => plan(snapshot),
            Observed::Deleted { account, name } => vec![remove_reference(account, name)],
        }
    }
}

/// Whether there may be something to do for a Secret with this metadata.
fn is_open(caches: &Reflector, meta: &ObjectMeta) -> bool {
    let uid = meta.annotations.get(annotation::SERVICE_ACCOUNT_UID).filter(|uid| !uid.is_empty());
    let is_complete = uid.is_some() && account(caches, meta).is_some_and(|account| uid == Some(&account.meta().uid));
    is_bootstrap_token(meta) || !is_complete
}

fn account(caches: &Reflector, secret: &ObjectMeta) -> Option<Arc<ServiceAccount>> {
    caches.cache().get(&secret.namespace, secret.annotations.get(annotation::SERVICE_ACCOUNT_NAME)?)
}

fn account_of(secret: &ObjectMeta) -> Option<String> {
    secret.annotations.get(annotation::SERVICE_ACCOUNT_NAME).map(|account| format!("{}/{account}", secret.namespace))
}

pub(crate) fn is_bootstrap_token(meta: &ObjectMeta) -> bool {
    meta.namespace == BOOTSTRAP_NAMESPACE && meta.name.starts_with(BOOTSTRAP_PREFIX)
}
