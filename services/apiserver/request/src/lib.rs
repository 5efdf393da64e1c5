//! Requests, users, responses and errors, the same for REST and gRPC. The lowest layer of the API server: no I/O.

#![cfg_attr(test, allow(clippy::unwrap_used))]

pub mod author;
mod causes;
pub mod interned;
pub mod memory;
pub mod named;
pub mod notes;
pub mod options;
pub mod percent;
pub mod protobuf_field;
pub mod state;
pub mod status_error;
pub mod testing;
pub mod user;
pub mod verbs;
pub mod write;

use std::{
    any::Any,
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use proto::{codec::ResourceInfo, k8s::meta::v1::ObjectMeta};
use tokio::sync::OnceCell;

pub use self::{
    causes::Causes,
    interned::{CUSTOM_ARM, GroupVersionKind},
};
use crate::status_error::{Result, StatusError};

/// Largest request body, and largest gRPC message of a request.
pub const BODY_BYTES_MAX: usize = 3 * 1024 * 1024;

/// The user that a request runs as. The server adds it to each request's extensions, as `Arc<RequestContext>`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestContext {
    /// "system:node:n1"
    pub user: String,
    /// "system:nodes"
    pub groups: Vec<String>,
    /// The uid of a service account; empty for most users.
    pub uid: String,
    /// More about the user, by key: which pod a token belongs to, for example.
    pub extra: BTreeMap<String, Vec<String>>,
}

/// The resource that a request names, or one object of it.
#[derive(Clone, Copy)]
pub struct Target<'a> {
    pub resource: &'static ResourceInfo,
    /// Empty for cluster-scoped resources, and for lists over all namespaces.
    pub namespace: &'a str,
    pub name: &'a str,
    /// "status", "scale", "binding", "eviction", "finalize" or empty.
    pub subresource: &'a str,
}

/// An object read from the store, with its resourceVersion.
pub struct StoredObject {
    /// The requested resource; for a `Scale` the scaled one.
    pub resource: &'static ResourceInfo,
    pub revision: u64,
    /// The message's bytes (`k8s.api.core.v1.Pod`), resourceVersion included. No envelope.
    pub raw: Bytes,
    /// The kind of `raw`: the resource's own or its subresource's.
    pub gvk: GroupVersionKind,
    json: OnceLock<Bytes>,
    row: OnceLock<Bytes>,
    converted: OnceLock<Box<ConvertedObject>>,
}

/// A custom object as one version of its resource has it, after that version's entry in the catalog, which is only compared.
type ConvertedObject = OnceCell<(Arc<dyn Any + Send + Sync>, Arc<StoredObject>)>;

impl std::fmt::Debug for StoredObject {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Stored").field("kind", &self.gvk.kind).field("revision", &self.revision).finish_non_exhaustive()
    }
}

impl StoredObject {
    pub fn new(resource: &'static ResourceInfo, revision: u64, raw: Bytes) -> Self {
        Self::with_kind(resource, GroupVersionKind::of(resource), revision, raw)
    }

    pub fn with_kind(resource: &'static ResourceInfo, gvk: GroupVersionKind, revision: u64, raw: Bytes) -> Self {
        let (json, row, converted) = Default::default();
        Self { resource, revision, raw, gvk, json, row, converted }
    }

    /// The object as JSON, encoded once and cached.
    ///
    /// # Errors
    /// If the stored bytes cannot be decoded.
    pub fn json(&self) -> Result<Bytes> {
        if let Some(json) = self.json.get() {
            return Ok(json.clone());
        }
        let mut out = Vec::with_capacity(self.raw.len() * 4);
        self.write_json(&mut out)?;
        Ok(self.json.get_or_init(|| out.into()).clone())
    }

    /// Appends the object as JSON, of which no copy is kept.
    ///
    /// # Errors
    /// If the stored bytes cannot be decoded.
    pub fn write_json(&self, out: &mut Vec<u8>) -> Result<()> {
        let GroupVersionKind { message, api_version, kind, .. } = self.gvk;
        proto::codec::proto_to_json(message, &self.raw, Some((api_version, kind)), out).map_err(StatusError::internal)
    }

    /// The object's row in a Table, rendered once and cached.
    pub fn row(&self, render: impl FnOnce(&Self) -> Bytes) -> Bytes {
        self.row.get_or_init(|| render(self)).clone()
    }

    /// The object of a watch event in another version, for all watches that want it.
    pub fn converted(&self) -> &ConvertedObject {
        self.converted.get_or_init(Box::default)
    }

    /// Decodes the metadata and skips the rest.
    ///
    /// # Errors
    /// If the stored bytes cannot be decoded.
    pub fn metadata(&self) -> Result<ObjectMeta> {
        proto::envelope::metadata(&self.raw).map_err(StatusError::internal)
    }
}

/// Label and field selectors as text; empty selects everything.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    pub labels: String,
    pub fields: String,
}

#[derive(Clone, Debug, Default)]
pub struct ListOptions {
    pub selection: Selection,
    /// Objects per page; 0 for all.
    pub limit: i64,
    /// Continue token of the previous page; empty for the first.
    pub continue_: String,
    /// 0: the newest. N: revision N if `exact` is set, otherwise N or newer.
    pub revision: u64,
    pub exact: bool,
}

/// One page of a list, or a part of it.
#[derive(Debug, Default)]
pub struct ObjectList {
    pub revision: u64,
    pub items: Vec<StoredObject>,
    /// Continue token for the next page; empty on the last one.
    pub continue_: String,
    /// Objects after this page, if they were counted.
    pub remaining: Option<i64>,
    /// Continue token for the next part, if the page has too many objects to be in memory at once.
    pub rest: String,
}

/// One selection of objects to watch. A watch request may have several.
#[derive(Clone)]
pub struct WatchSet {
    pub resource: &'static ResourceInfo,
    pub namespace: String,
    /// Empty: all objects of the namespace.
    pub name: String,
    pub selection: Selection,
    /// 0: send the current objects first, then changes. N: send the changes after revision N.
    pub from: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    Added,
    Modified,
    Deleted,
}

#[derive(Clone, Debug)]
pub struct Change {
    pub kind: ChangeKind,
    /// Index of the [`WatchSet`] in the request.
    pub set: usize,
    /// For `Deleted`: the last state, with the revision of the deletion.
    pub object: Arc<StoredObject>,
}

/// One message of a watch: all changes of one revision, some of the initial objects (`initial`), or a bookmark (no
/// changes).
#[derive(Clone, Debug, Default)]
pub struct Batch {
    pub revision: u64,
    pub changes: Vec<Change>,
    /// These are objects that exist at `revision`; more may follow.
    pub initial: bool,
    /// All initial objects have been sent. Set once, and only if initial objects were requested.
    pub synced: bool,
}

/// A running watch; dropping it ends the watch. An `Err` is the last item (`Expired`: the history was compacted).
pub type WatchStream = futures::stream::BoxStream<'static, Result<Batch>>;

#[derive(Clone, Debug, Default)]
pub struct WriteOptions {
    pub dry_run: bool,
    pub field_manager: String,
    /// The client program, whose name is the default of `field_manager`.
    pub user_agent: String,
    /// What to do with unknown and duplicate fields in a patch or scale.
    pub field_validation: FieldValidation,
    /// Over gRPC a uid or resourceVersion in a write is always a precondition. REST has Kubernetes' exceptions.
    pub is_rest: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FieldValidation {
    Ignore,
    #[default]
    Warn,
    Strict,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatchKind {
    Json,
    Merge,
    Strategic,
    /// Server-side apply, in YAML or JSON.
    Apply,
}

#[derive(Clone, Debug)]
pub struct Patch<'a> {
    pub kind: PatchKind,
    pub body: &'a [u8],
    /// Server-side apply: take over fields that others own.
    pub force: bool,
}

/// The result of a create, update or patch.
#[derive(Debug)]
pub struct WriteResult {
    pub object: StoredObject,
    /// True for a create.
    pub created: bool,
    /// For the user: `Warning` headers in REST, metadata in gRPC.
    pub warnings: Vec<String>,
}

/// The result of a delete.
#[derive(Debug)]
pub struct DeleteResult {
    /// The object after the call, or its last state if it is gone.
    pub object: StoredObject,
    /// False while finalizers or a grace period delay the deletion.
    pub gone: bool,
}

/// Assigns one pod to a node.
#[derive(Clone, Debug)]
pub struct PodBinding {
    pub namespace: String,
    pub name: String,
    /// If set, the pod must have this uid.
    pub uid: String,
    pub node: String,
}

impl RequestContext {
    /// A client without a certificate.
    pub fn anonymous() -> Self {
        Self {
            user: "system:anonymous".to_owned(),
            groups: vec!["system:unauthenticated".to_owned()],
            ..Self::default()
        }
    }

    /// The apiserver itself.
    pub fn apiserver() -> Self {
        Self { user: "system:apiserver".to_owned(), groups: vec!["system:masters".to_owned()], ..Self::default() }
    }
}
