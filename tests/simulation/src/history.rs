//! What the harness gives to the workload and to the invariants.
//!
//! A run: [`crate::workload::prepare`], once for all seeds; [`crate::workload::run`] under faults; the faults end; the
//! harness waits until [`crate::invariants::Checker::converged`] holds; then only heartbeats may be written.
//! [`crate::invariants::Checker::transaction`] sees every transaction from the empty store on.

use std::{
    any::Any,
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use api_client::Client;
use bytes::Bytes;
use proto::{Kind, Resource, envelope, k8s::meta::v1::ObjectMeta};
use rand::rngs::StdRng;

/// Annotation of a pod: its containers end so many seconds after their start. Without it they run until it is deleted.
pub const RUN_SECONDS: &str = "simulation/run-seconds";
/// Annotation of a pod: the probability in percent that it then ends as Failed.
pub const FAILURE_PERCENT: &str = "simulation/failure-percent";
/// Annotation of a pod: it runs, but never becomes ready.
pub const NEVER_READY: &str = "simulation/never-ready";
/// The CSI driver of all nodes. Its volumes need attaching, which a model of its attacher does. Nothing provisions them.
pub const CSI_DRIVER: &str = "disks.simulation";

/// What the workload gets.
pub struct Users {
    /// An administrator. Any call may fail, and a failed write may have been applied.
    pub client: Client,
    pub rng: StdRng,
    /// Those to choose from; empty for all.
    pub scenarios: Vec<String>,
    /// Faults end after this time. The workload may go on after it, to finish what it began.
    pub duration: Duration,
}

/// One version of a stored object, decoded when first needed.
pub struct Stored {
    pub api_version: String,
    pub kind: String,
    /// Its resourceVersion is empty.
    pub meta: ObjectMeta,
    /// The revision that wrote it.
    pub revision: u64,
    /// The revision that created it.
    pub create_revision: u64,
    pub raw: Bytes,
    decoded: OnceLock<Box<dyn Any + Send + Sync>>,
}

impl Stored {
    /// `None` for a value that is no object.
    pub fn read(value: &Bytes, create_revision: u64, revision: u64) -> Option<Self> {
        let (api_version, kind, raw) = envelope::parts(value).ok()?;
        Some(Self {
            api_version: api_version.to_owned(),
            kind: kind.to_owned(),
            meta: envelope::metadata(raw).ok()?,
            revision,
            create_revision,
            raw: value.slice_ref(raw),
            decoded: OnceLock::new(),
        })
    }

    /// The object, if it is a `K`.
    pub fn get<K: Kind>(&self) -> Option<&K> {
        if self.kind != K::KIND || self.api_version != K::API_VERSION {
            return None;
        }
        let decode = || K::decode_bytes(self.raw.clone()).expect("the API server has encoded it");
        self.decoded.get_or_init(|| Box::new(decode())).downcast_ref()
    }
}

/// The creation, change or deletion of an object.
#[derive(Clone)]
pub struct Change {
    /// See [`key`].
    pub key: String,
    pub before: Option<Arc<Stored>>,
    pub after: Option<Arc<Stored>>,
}

/// A committed transaction, without the keys that hold no object.
#[derive(Clone)]
pub struct Transaction {
    pub revision: u64,
    /// Simulated time since the cluster's start. Jumps of wall clocks do not affect it.
    pub time: Duration,
    pub changes: Vec<Change>,
}

/// All objects, by [`key`].
#[derive(Clone, Default)]
pub struct State {
    pub objects: BTreeMap<String, Arc<Stored>>,
}

impl State {
    pub fn get<K: Resource>(&self, namespace: &str, name: &str) -> Option<&K> {
        self.objects.get(&key::<K>(namespace, name))?.get()
    }

    pub fn all<K: Resource>(&self) -> impl Iterator<Item = &K> {
        let prefix = key::<K>("", "");
        let from = self.objects.range(prefix.clone()..);
        from.take_while(move |(key, _)| key.starts_with(&prefix)).filter_map(|(_, stored)| stored.get())
    }
}

/// The key in the store: `/registry/[<group>/]<plural>/[<namespace>/]<name>`.
pub fn key<K: Resource>(namespace: &str, name: &str) -> String {
    let folders = ["/registry", K::GROUP, K::PLURAL, namespace].into_iter().filter(|part| !part.is_empty());
    folders.chain([name]).collect::<Vec<_>>().join("/")
}

/// An invariant does not hold.
#[derive(Clone, Debug, PartialEq)]
pub struct Violation {
    pub invariant: &'static str,
    pub message: String,
    /// The report shows the last changes of the objects whose keys contain one of these.
    pub keys: Vec<String>,
}
