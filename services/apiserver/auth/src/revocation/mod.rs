//! Revoked client certificates: one key of the store for each revocation, which every API server follows (docs/design/0016).

mod connection;
mod list;

use std::{ops::Bound, sync::Arc, time::Duration};

use apiserver_kinds::AnyObject;
use apiserver_request::status_error::{Result, StatusError, unauthorized};
pub use apiserver_request::user::NODE_USER;
use apiserver_storage::{Store, keys, store_error};
use bytes::Bytes;
use futures::StreamExt;
use process_runtime::shutdown::Shutdown;
use proto::{
    etcdserverpb::{
        Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
        compare::{CompareResult, CompareTarget, TargetUnion},
        request_op::Request,
    },
    k8s::core::v1::Node,
    mvccpb::{KeyValue, event::EventType},
};
use tokio::sync::watch;
use tracing::warn;

pub use self::{
    connection::CertificateCheck,
    list::{Certificate, List, NODE_GROUP, Name, Revocation},
};

/// The API group and the resource by which roles name revocations.
pub const GROUP: &str = "forestay.dev";
pub const RESOURCE: &str = "revocations";

/// Interval of attempts to read and watch the revocations.
const RETRY: Duration = Duration::from_millis(250);
/// Revocations that are read at once.
const PAGE: i64 = 1000;
/// How long a write waits for this server's own list to have it.
const CATCH_UP: Duration = Duration::from_secs(2);

/// The cluster's revocations, as the store has them.
#[derive(Clone)]
pub struct Revocations {
    store: Arc<dyn Store>,
    list: watch::Sender<List>,
    /// The authority that is left when another is dropped.
    remaining_ca_pem: watch::Sender<String>,
}

/// The key and value that the transaction which removes an object also stores: a node's certificates end with its Node.
pub fn on_removal(object: &dyn AnyObject, now_seconds: i64) -> Option<(String, Bytes)> {
    object.as_kind::<Node>()?;
    let revocation = Revocation::new(now_seconds, "the node was deleted");
    Some((key_of(&Name::of_node(&object.meta().name)), revocation.to_value().into()))
}

impl Revocations {
    pub fn new(store: Arc<dyn Store>) -> Self {
        Self { store, list: watch::Sender::default(), remaining_ca_pem: watch::Sender::default() }
    }

    /// Cuts the open connections with a certificate of another authority. The handshake decides about new ones.
    pub fn disconnect_other_authorities(&self, ca_pem: String) {
        self.remaining_ca_pem.send_replace(ca_pem);
    }

    /// Why a certificate is refused, if it is.
    pub fn refusal(&self, certificate: &Certificate) -> Option<String> {
        self.list.borrow().refusal(certificate)
    }

    /// Whether a revocation may concern a certificate of this user. It saves reading the certificate.
    pub fn may_concern(&self, user: &str) -> bool {
        let revocations = &self.list.borrow().revocations;
        // Serial numbers sort first.
        matches!(revocations.keys().next(), Some(Name::Serial(_)))
            || revocations.contains_key(&Name::User(user.to_owned()))
    }

    /// Notifies of each change from now on.
    pub fn changes(&self) -> watch::Receiver<impl Send + Sync + use<>> {
        self.list.subscribe()
    }

    /// So many revocations whose names follow `after`.
    pub fn page(&self, after: Option<&Name>, count: usize) -> Vec<(Name, Revocation)> {
        let list = self.list.borrow();
        let following = list.revocations.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        following.take(count).map(|(name, revocation)| (name.clone(), revocation.clone())).collect()
    }

    /// Stores a revocation, in place of an earlier one of this name.
    ///
    /// # Errors
    /// If the store does not answer.
    pub async fn create(&self, name: &Name, revocation: &Revocation) -> Result<()> {
        self.commit(Vec::new(), put(name, revocation)).await.map(drop)
    }

    /// Takes a revocation back.
    ///
    /// # Errors
    /// 404, or if the store does not answer.
    pub async fn delete(&self, name: &Name) -> Result<()> {
        let delete = DeleteRangeRequest { key: key_of(name).into(), ..DeleteRangeRequest::default() };
        let exists = compare(name, CompareResult::Greater, 0);
        if self.commit(vec![exists], Request::RequestDeleteRange(delete)).await? {
            return Ok(());
        }
        Err(StatusError::new(
            404,
            "NotFound",
            format!("{name} has not been revoked: run `forestay revocations list` to see the revocations"),
        ))
    }

    /// Makes sure that a certificate which was just issued is not taken for one from before a revocation. `renewed` is the
    /// certificate that it replaces, if that one was the proof of identity.
    ///
    /// # Errors
    /// 401 if `renewed` has been revoked meanwhile: the new one must not be handed out. Or if the store does not answer.
    pub async fn admit(&self, issued: &Certificate, renewed: Option<&Certificate>) -> Result<()> {
        for name in issued.names.iter().filter(|name| matches!(name, Name::User(_))) {
            loop {
                let request = RangeRequest { key: key_of(name).into(), ..RangeRequest::default() };
                let Some(pair) = self.store.range(request).await.map_err(store_error)?.kvs.pop() else { break };
                let mut revocation = Revocation::read(&pair.value);
                if renewed.is_some_and(|old| old.names.contains(name) && revocation.covers(name, old)) {
                    return Err(unauthorized(&revocation.refusal(name)));
                }
                if !revocation.covers(name, issued) {
                    break;
                }
                revocation.except(issued);
                let is_unchanged = compare(name, CompareResult::Equal, pair.mod_revision);
                if self.commit(vec![is_unchanged], put(name, &revocation)).await? {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Returns whether the comparisons held.
    async fn commit(&self, compare: Vec<Compare>, change: Request) -> Result<bool> {
        let transaction =
            TxnRequest { compare, success: vec![RequestOp { request: Some(change) }], failure: Vec::new() };
        let answer = self.store.txn(transaction).await.map_err(store_error)?;
        if answer.succeeded {
            let (revision, mut list) = (answer.header.map_or(0, |header| header.revision), self.list.subscribe());
            // It is stored either way, and the other API servers follow as they can.
            let _ = tokio::time::timeout(CATCH_UP, list.wait_for(|list| list.revision >= revision)).await.is_ok();
        }
        Ok(answer.succeeded)
    }

    /// Reads all revocations, and returns the revision of that read.
    ///
    /// # Errors
    /// If the store does not answer.
    pub async fn load(&self) -> Result<i64> {
        let (mut read, mut key) = (List::default(), Bytes::from_static(keys::REVOCATIONS.as_bytes()));
        let range_end = keys::prefix_end(&key);
        loop {
            let (range_end, revision) = (range_end.clone(), read.revision);
            let request = RangeRequest { key, range_end, limit: PAGE, revision, ..RangeRequest::default() };
            let page = self.store.range(request).await.map_err(store_error)?;
            if revision == 0 {
                read.revision = page.header.map_or(0, |header| header.revision);
            }
            let pairs = page.kvs.iter().filter_map(|pair| Some((name_of(pair)?, Revocation::read(&pair.value))));
            read.revocations.extend(pairs);
            match page.kvs.last().filter(|_| page.more) {
                Some(last) => key = [last.key.as_ref(), b"\0".as_slice()].concat().into(),
                None => break,
            }
        }
        let revision = read.revision;
        self.list.send_if_modified(|list| {
            let is_newer = list.revision < revision;
            if is_newer {
                *list = read;
            }
            is_newer
        });
        Ok(revision)
    }

    /// Keeps the list as the store has it, until `shutdown`.
    pub async fn follow(self, shutdown: Shutdown) {
        let following = async {
            let mut has_failed = false;
            loop {
                let followed = self.follow_once().await;
                if let (Err(error), false) = (&followed, has_failed) {
                    warn!(%error, "cannot watch certificate revocations, retrying");
                }
                has_failed = followed.is_err();
                tokio::time::sleep(RETRY).await;
            }
        };
        tokio::select! {
            () = shutdown.triggered() => {}
            () = following => {}
        }
    }

    async fn follow_once(&self) -> Result<()> {
        let key = Bytes::from_static(keys::REVOCATIONS.as_bytes());
        let (range_end, start_revision) = (keys::prefix_end(&key), self.load().await? + 1);
        let create = WatchCreateRequest { key, range_end, start_revision, ..WatchCreateRequest::default() };
        let mut responses = self.store.watch(create).await.map_err(store_error)?;
        while let Some(response) = responses.next().await {
            let response = response.map_err(store_error)?;
            if response.canceled {
                break;
            }
            for event in response.events {
                let is_deleted = event.r#type() == EventType::Delete;
                let Some((name, pair)) = event.kv.and_then(|pair| Some((name_of(&pair)?, pair))) else { continue };
                self.list.send_modify(|list| {
                    // A read may have overtaken the watch.
                    if pair.mod_revision < list.revision {
                        return;
                    }
                    list.revision = pair.mod_revision;
                    if is_deleted {
                        list.revocations.remove(&name);
                    } else {
                        list.revocations.insert(name, Revocation::read(&pair.value));
                    }
                });
            }
        }
        Ok(())
    }
}

fn key_of(name: &Name) -> String {
    format!("{}{name}", keys::REVOCATIONS)
}

fn name_of(pair: &KeyValue) -> Option<Name> {
    std::str::from_utf8(&pair.key).ok()?.strip_prefix(keys::REVOCATIONS)?.parse().ok()
}

fn put(name: &Name, revocation: &Revocation) -> Request {
    let (key, value) = (key_of(name).into(), revocation.to_value().into());
    Request::RequestPut(PutRequest { key, value, ..PutRequest::default() })
}

/// Compares the revision of the last change; that is 0 without such a revocation.
fn compare(name: &Name, result: CompareResult, revision: i64) -> Compare {
    Compare {
        result: result.into(),
        target: CompareTarget::Mod.into(),
        key: key_of(name).into(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        range_end: Bytes::new(),
    }
}
