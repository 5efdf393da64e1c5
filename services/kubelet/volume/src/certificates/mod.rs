//! The sources `clusterTrustBundle` (KEP-3257) and `podCertificate` (KEP-4317) of projected volumes.
//!
//! A source that cannot be read keeps the files that it has, so that the pod's other volumes go on, and its containers restart.
//! Keys are held in memory: after a restart the kubelet asks for new certificates.

mod bundles;
mod key;
mod on_demand;
mod requests;

use std::{
    collections::{BTreeSet, HashMap},
    path::Path,
    sync::Arc,
    time::Duration,
};

use api_client::{
    Cache, Client, Reflector, Selection,
    events::{Recorder, WARNING},
};
use files::file_tree::UntrustedFile;
use jiff::{SignedDuration, Timestamp};
use kubelet_host::path_name::FileName;
use kubelet_pod::expansion::Allowance;
use objects::{pod::spec, reason};
use parking_lot::Mutex;
use process_runtime::{
    clock::Clock,
    shutdown::{Shutdown, Tasks},
    tick,
};
use proto::{
    Kind,
    k8s::{
        certificates::v1::{ClusterTrustBundle, PodCertificateRequest},
        core::v1::{
            ClusterTrustBundleProjection, Node, Pod, PodCertificateProjection, ServiceAccount, Volume, VolumeProjection,
        },
    },
};
use tokio::{
    sync::{Notify, mpsc, watch},
    time::{Instant, timeout, timeout_at},
};

use self::{key::PrivateKey, on_demand::OnDemand, requests::Issuance};
use super::payload::{self, CertificateFiles};

/// How long the API, or a signer's first answer, may hold up a pod before it is tried again later.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// How often due certificates are looked for, and failed requests are repeated.
const INTERVAL: Duration = Duration::from_secs(30);
/// Renewals of many pods are spread over this time.
const JITTER_SECONDS_MAX: i64 = 300;

/// Why a source has no files.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the ClusterTrustBundles have not been loaded yet")]
    BundlesUnknown,
    #[error("clustertrustbundle {0:?} not found")]
    BundleNotFound(String),
    #[error("combination of signerName and labelSelector matched zero ClusterTrustBundles")]
    NoBundleMatches,
    #[error("{0}")]
    TooLarge(String),
    #[error("this node cannot generate keys of keyType {0}: use ED25519, ECDSAP256 or ECDSAP384")]
    KeyType(String),
    #[error("generate a key: {0}")]
    Key(#[from] rcgen::Error),
    #[error("cannot create a PodCertificateRequest: this node is not registered")]
    NoNode,
    #[error("cannot create a PodCertificateRequest: {0}")]
    Api(#[from] api_client::Error),
    #[error("cannot create a PodCertificateRequest: no response within {ANSWER_MAX:?}")]
    Timeout,
    #[error("credential bundle is not issued yet")]
    NotIssued,
    #[error("PodCertificateRequest {outcome} permanently: reason={reason:?} message={message:?}")]
    Refused { outcome: &'static str, reason: String, message: String },
}

pub struct Setup {
    pub client: Client,
    pub node_name: String,
    pub nodes: Cache<Node>,
    pub recorder: Recorder,
    pub clock: Arc<dyn Clock>,
}

/// The trust bundles and certificates of all pods of a node.
pub struct PodCertificates {
    setup: Setup,
    bundles: OnDemand,
    requests: OnDemand,
    shared: Arc<Shared>,
}

/// What the watches' listeners use.
#[derive(Default)]
struct Shared {
    /// By uid.
    pods: Mutex<HashMap<String, Arc<PodSources>>>,
    /// Uids of pods whose files must be written again.
    stale: Mutex<BTreeSet<String>>,
    has_stale: Notify,
}

struct PodSources {
    bundles: Vec<ClusterTrustBundleProjection>,
    has_certificates: bool,
    /// One for each `podCertificate`, in the order of the pod's spec. Held during a request, so that there is one at a time.
    issuances: tokio::sync::Mutex<Vec<Issuance>>,
    due_at: Mutex<Timestamp>,
    /// One of its requests has changed.
    answered: watch::Sender<()>,
}

/// A volume's name, a source's paths, and the content for each of them.
type Outcome<'a> = (&'a str, Vec<&'a str>, Result<Vec<Vec<u8>>, Error>);

impl PodCertificates {
    pub fn new(setup: Setup, tasks: &Tasks, shutdown: &Shutdown) -> Self {
        let (bundles, requests) = (OnDemand::new(tasks, shutdown), OnDemand::new(tasks, shutdown));
        Self { setup, bundles, requests, shared: Arc::default() }
    }

    /// The files of a volume's sources; asks for the certificates that are missing or due. `pod_dir` has the present files.
    ///
    /// # Errors
    /// Names the volume of a source that cannot be read and has no files yet.
    pub async fn for_volume(
        &self,
        pod: &Pod,
        volume: &Volume,
        pod_dir: &Path,
    ) -> Result<CertificateFiles, crate::Error> {
        let mut files = CertificateFiles::new();
        let has_certificates = super::projections(volume).any(|source| source.pod_certificate.is_some());
        if !has_certificates && super::projections(volume).all(|source| source.cluster_trust_bundle.is_none()) {
            return Ok(files);
        }
        let mut bundles: Vec<_> = sources(pod, |source| source.cluster_trust_bundle.as_ref());
        let certificates: Vec<_> = sources(pod, |source| source.pod_certificate.as_ref());
        let new = || {
            Arc::new(PodSources {
                bundles: bundles.iter().map(|(_, source)| (*source).clone()).collect(),
                has_certificates: !certificates.is_empty(),
                issuances: tokio::sync::Mutex::new(certificates.iter().map(|_| Issuance::default()).collect()),
                due_at: Mutex::new(Timestamp::MAX),
                answered: watch::Sender::new(()),
            })
        };
        let known = self.shared.pods.lock().entry(pod.meta().uid.clone()).or_insert_with(new).clone();
        // Requests wait for their signer; the bundles are read after that, and are the latest.
        let mut outcomes =
            if has_certificates { self.certificates(pod, &certificates, &known).await } else { Vec::new() };
        outcomes.retain(|(name, ..)| *name == volume.name);
        bundles.retain(|(name, _)| *name == volume.name);
        outcomes.extend(self.anchors(&bundles).await);
        for (name, paths, outcome) in outcomes {
            let contents = outcome.or_else(|error| {
                let error = crate::Error::Volume { volume: name.to_owned(), why: error.to_string() };
                let folder = crate::volume_dir(pod_dir, payload::PROJECTED, FileName::volume(name)?);
                let read =
                    |path: &str| UntrustedFile::beneath(&folder, Path::new(path))?.read(payload::POD_BYTES_MAX as u64);
                let present: Option<Vec<_>> = paths.iter().map(|path| read(path).ok()).collect();
                let Some(present) = present else { return Err(error) };
                self.setup.recorder.event(pod, WARNING, reason::FAILED_MOUNT, error.to_string());
                Ok(present)
            })?;
            files.extend(paths.iter().map(|path| (name.to_owned(), (*path).to_owned())).zip(contents));
        }
        Ok(files)
    }

    async fn anchors<'a>(&self, sources: &[(&'a str, &'a ClusterTrustBundleProjection)]) -> Vec<Outcome<'a>> {
        if sources.is_empty() {
            return Vec::new();
        }
        let reflector = self.bundles.get(|| {
            let shared = self.shared.clone();
            let watch = Reflector::builder(self.setup.client.clone()).watch::<ClusterTrustBundle>(Selection::default());
            watch.on::<ClusterTrustBundle>(move |_, before, after| {
                [before, after].into_iter().flatten().for_each(|bundle| shared.bundle_changed(bundle));
            })
        });
        let is_synced = timeout(ANSWER_MAX, reflector.synced()).await.is_ok();
        let (all, mut allowance) = (reflector.cache().list(), Allowance::new(payload::POD_BYTES_MAX));
        let outcome = |&(volume, source): &(&'a str, &'a ClusterTrustBundleProjection)| {
            let anchors =
                if is_synced { bundles::anchors(source, &all, &mut allowance) } else { Err(Error::BundlesUnknown) };
            (volume, vec![source.path.as_str()], anchors.map(|anchors| vec![anchors]))
        };
        sources.iter().map(outcome).collect()
    }

    async fn certificates<'a>(
        &self,
        pod: &Pod,
        sources: &[(&'a str, &'a PodCertificateProjection)],
        known: &PodSources,
    ) -> Vec<Outcome<'a>> {
        if sources.is_empty() {
            return Vec::new();
        }
        let reflector = self.requests.get(|| {
            let shared = self.shared.clone();
            let own = Selection { fields: format!("spec.nodeName={}", self.setup.node_name), ..Default::default() };
            let watch = Reflector::builder(self.setup.client.clone()).watch::<PodCertificateRequest>(own);
            watch.on::<PodCertificateRequest>(move |_, before, after| {
                after.or(before).into_iter().for_each(|request| shared.request_changed(request));
            })
        });
        let (mut issuances, mut answered) = (known.issuances.lock().await, known.answered.subscribe());
        self.observe(pod, &mut issuances, &reflector);
        let (now, mut failure, mut is_first) = (self.setup.clock.now(), None, false);
        for (index, (issuance, (_, source))) in issuances.iter_mut().zip(sources).enumerate() {
            if failure.is_none() && issuance.needs_request(now) {
                let requested = timeout(ANSWER_MAX, self.request(pod, source, issuance)).await;
                failure = requested.unwrap_or(Err(Error::Timeout)).err().map(|error| (index, error));
                is_first |= failure.is_none() && issuance.credential().is_err();
            }
        }
        // Most signers answer at once.
        let deadline = Instant::now() + ANSWER_MAX;
        while is_first
            && issuances.iter().any(|issuance| issuance.pending().is_some())
            && timeout_at(deadline, answered.changed()).await.is_ok()
        {
            self.observe(pod, &mut issuances, &reflector);
        }
        *known.due_at.lock() = issuances.iter().map(Issuance::due_at).min().unwrap_or(Timestamp::MAX);
        let mut outcomes: Vec<_> = issuances
            .iter()
            .zip(sources)
            .map(|(issuance, &(volume, source))| files_of(volume, source, issuance))
            .collect();
        if let Some((index, error)) = failure {
            outcomes[index].2 = Err(error);
        }
        outcomes
    }

    /// Takes the signers' answers, and reports what has gone wrong.
    fn observe(&self, pod: &Pod, issuances: &mut [Issuance], reflector: &Reflector) {
        // Read before the cache, which is at least as new.
        let revision = if reflector.is_synced() { reflector.revision() } else { 0 };
        let cache = reflector.cache::<PodCertificateRequest>();
        for issuance in issuances {
            let request = issuance.pending().and_then(|name| cache.get(&pod.meta().namespace, name));
            let jitter = SignedDuration::from_secs(rand::random_range(0..JITTER_SECONDS_MAX));
            let refusal = issuance.observe(request.as_deref(), revision, jitter);
            for (reason, message) in refusal.into_iter().chain(issuance.lapses(self.setup.clock.now())) {
                self.setup.recorder.event(pod, WARNING, &reason, &message);
            }
        }
    }

    async fn request(
        &self,
        pod: &Pod,
        source: &PodCertificateProjection,
        issuance: &mut Issuance,
    ) -> Result<(), Error> {
        let Setup { client, node_name, nodes, .. } = &self.setup;
        let (key, stub) = PrivateKey::generate(&source.key_type)?;
        let node = nodes.get("", node_name).ok_or(Error::NoNode)?;
        let account: ServiceAccount = client.get(&pod.meta().namespace, &spec(pod).service_account_name).await?;
        let created = client.create(&requests::request(source, pod, &account, &node, stub)).await?;
        issuance.requested(&created, key);
        Ok(())
    }

    /// Forgets the keys of a deleted pod, and ends the watches that no other needs.
    pub fn forget(&self, uid: &str) {
        let mut pods = self.shared.pods.lock();
        pods.remove(uid);
        if pods.values().all(|pod| pod.bundles.is_empty()) {
            self.bundles.stop();
        }
        if !pods.values().any(|pod| pod.has_certificates) {
            self.requests.stop();
        }
    }

    /// Sends the uid of each pod whose files must be written again, until shutdown.
    pub async fn run(self: Arc<Self>, changed: mpsc::Sender<String>, shutdown: Shutdown) {
        let mut ticks = tokio::time::interval(INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let uids = tokio::select! {
                () = shutdown.triggered() => return,
                () = self.shared.has_stale.notified() => std::mem::take(&mut *self.shared.stale.lock()),
                _ = ticks.tick() => {
                    ticks.reset_at(tick::deadline(INTERVAL));
                    self.due()
                }
            };
            for uid in uids {
                if changed.send(uid).await.is_err() {
                    return;
                }
            }
        }
    }

    /// Pods with a certificate that is missing or due.
    fn due(&self) -> BTreeSet<String> {
        let (now, pods) = (self.setup.clock.now(), self.shared.pods.lock());
        pods.iter().filter(|(_, pod)| *pod.due_at.lock() <= now).map(|(uid, _)| uid.clone()).collect()
    }
}

impl Shared {
    fn bundle_changed(&self, bundle: &ClusterTrustBundle) {
        for (uid, pod) in self.pods.lock().iter() {
            if pod.bundles.iter().any(|source| bundles::selects(source, bundle)) {
                self.mark_stale(uid);
            }
        }
    }

    fn request_changed(&self, request: &PodCertificateRequest) {
        let uid = request.spec.as_ref().map_or("", |spec| &spec.pod_uid);
        if let Some(pod) = self.pods.lock().get(uid) {
            pod.answered.send_replace(());
            self.mark_stale(uid);
        }
    }

    fn mark_stale(&self, uid: &str) {
        self.stale.lock().insert(uid.to_owned());
        self.has_stale.notify_one();
    }
}

/// The sources of one kind in the projected volumes that a pod mounts, with the volumes' names.
fn sources<S>(pod: &Pod, of_kind: fn(&VolumeProjection) -> Option<&S>) -> Vec<(&str, &S)> {
    let (mut found, used) = (Vec::new(), super::used(pod));
    for volume in spec(pod).volumes.iter().filter(|volume| used.contains(&volume.name)) {
        found.extend(super::projections(volume).filter_map(of_kind).map(|source| (volume.name.as_str(), source)));
    }
    found
}

fn files_of<'a>(volume: &'a str, source: &'a PodCertificateProjection, issuance: &Issuance) -> Outcome<'a> {
    // Path, and whether the file has the key and the chain.
    let files = [
        (source.credential_bundle_path.as_str(), true, true),
        (source.key_path.as_str(), true, false),
        (source.certificate_chain_path.as_str(), false, true),
    ];
    let files = || files.into_iter().filter(|(path, ..)| !path.is_empty());
    let contents = issuance.credential().map(|held| {
        let content = |(_, has_key, has_chain): (&str, bool, bool)| {
            [if has_key { held.key.pem() } else { "" }, if has_chain { held.chain.as_str() } else { "" }]
                .concat()
                .into_bytes()
        };
        files().map(content).collect()
    });
    (volume, files().map(|(path, ..)| path).collect(), contents)
}

#[cfg(test)]
mod tests;
