//! Volume binding: binds the claims that have waited for a pod, reserves its devices, then binds the pod.
//!
//! The scheduler only writes its decision: the selected node to a claim whose volume is provisioned, or the claim to an
//! existing volume.
//! The volume controllers do the rest; the pod is bound once all its claims are.

use std::{sync::Arc, time::Duration};

use api_client::{Cache, Client, Error, events::reference, panics};
use objects::{
    meta::{is_deleting, revision},
    volume::{BOUND_BY_CONTROLLER, SELECTED_NODE, is_bound, is_claimed, is_reachable, is_reserved_for},
};
use process_runtime::shutdown::Shutdown;
use proto::{
    Kind,
    k8s::core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod},
};
use tokio::{sync::Notify, time::timeout};
use tracing::{Instrument, info};

use crate::{
    bind::{BindResult, Binding, bind},
    bind_devices::DeviceReserver,
    cache::{ClaimBinding, ClaimVolume},
    recorders::Recorders,
    scheduling_loop::PANICS,
    spans,
    waiting_pods::{PREEMPTED, WaitingPods},
};

/// How often to check that the pod still exists.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Attempts to write a claim or volume, which others may change at the same time.
const ATTEMPTS_MAX: usize = 5;

pub struct ClaimBinder {
    pub client: Client,
    pub pods: Cache<Pod>,
    pub nodes: Cache<Node>,
    pub claims: Cache<PersistentVolumeClaim>,
    pub volumes: Cache<PersistentVolume>,
    /// Notified when a claim or volume has changed.
    pub changed: Notify,
    pub waiting: WaitingPods,
    pub devices: DeviceReserver,
}

impl ClaimBinder {
    /// Binds the claims, then the pod. If that takes longer than the pod's profile allows, another node is tried. Returns
    /// nothing if `shutdown` is triggered first.
    pub async fn bind(&self, mut binding: Binding, recorders: &Recorders, shutdown: &Shutdown) -> Vec<BindResult> {
        let pod = binding.pod.key.clone();
        let span = spans::bind(&pod, &binding.node);
        let preparation = self.prepare(&mut binding, recorders).instrument(span.clone());
        let prepared = tokio::select! {
            () = shutdown.triggered() => return Vec::new(),
            prepared = panics::contain_async(PANICS, &pod, preparation) => prepared,
        };
        let mut results = match prepared.unwrap_or_else(|panic| Err(panic.to_string())) {
            Ok(()) => bind(&self.client, vec![binding]).await,
            Err(why) => {
                info!(parent: &span, why, "cannot bind the pod's claims");
                vec![BindResult { binding, failure: Some(why) }]
            }
        };
        for BindResult { binding, .. } in results.iter_mut().filter(|result| result.failure.is_some()) {
            let released = self.devices.release(&binding.pod, &mut binding.devices).instrument(span.clone());
            let _ = panics::contain_async(PANICS, &pod, released).await;
        }
        results
    }

    async fn prepare(&self, binding: &mut Binding, recorders: &Recorders) -> Result<(), String> {
        let bound = timeout(binding.pod.profile.volume_binding_timeout, self.bind_claims(binding)).await;
        let bound = bound.unwrap_or_else(|_| Err("timed out waiting for the claims to be bound".to_owned()));
        bound.map_err(|why| format!("binding volumes: {why}"))?;
        let Binding { pod, node, devices, .. } = binding;
        let failed = |why: String| format!("allocating devices: {why}");
        if !self.devices.reserve(pod, devices).await.map_err(failed)? {
            if let Some(regarding) = self.pods.get(&pod.key.namespace, &pod.key.name) {
                let message = format!("waiting for the devices on node {node} to become ready");
                recorders.event(&regarding, "Normal", "BindingConditionsPending", &message);
            }
            self.devices.until_ready(pod, devices, &self.changed, &self.waiting).await.map_err(failed)?;
        }
        if self.waiting.finish(&pod.uid) { Ok(()) } else { Err(PREEMPTED.to_owned()) }
    }

    async fn bind_claims(&self, binding: &Binding) -> Result<(), String> {
        let mut written = Vec::new();
        for claim in &binding.claims {
            written.push(self.write(claim).await?);
        }
        loop {
            // Subscribed before the caches are read, so that no change is missed.
            let changed = self.changed.notified();
            if self.waiting.is_preempted(&binding.pod.uid) {
                return Err(PREEMPTED.to_owned());
            }
            if self.are_bound(binding, &written)? {
                return Ok(());
            }
            let _ = timeout(CHECK_INTERVAL, changed).await;
        }
    }

    /// Writes the binding of a claim. Returns the resourceVersion of the claim or volume that records it.
    async fn write(&self, binding: &ClaimBinding) -> Result<u64, String> {
        let (namespace, name) = binding.claim.split_once('/').unwrap_or_default();
        let mut attempts = 0;
        loop {
            let claim: PersistentVolumeClaim =
                self.client.get(namespace, name).await.map_err(|error| error.to_string())?;
            let result = match &binding.volume {
                _ if is_bound(&claim) => Ok(revision(claim.meta())),
                ClaimVolume::Provisioned => self.select_node(claim, &binding.node).await,
                ClaimVolume::Existing(volume) => self.reserve(volume, &claim).await,
            };
            attempts += 1;
            match result {
                Err(Failure::Api(error)) if error.is_conflict() && attempts < ATTEMPTS_MAX => {}
                Err(Failure::Api(error)) => return Err(error.to_string()),
                Err(Failure::Taken(why)) => return Err(why),
                Ok(version) => return Ok(version),
            }
        }
    }

    async fn select_node(&self, mut claim: PersistentVolumeClaim, node: &Arc<str>) -> Result<u64, Failure> {
        match claim.meta().annotations.get(SELECTED_NODE) {
            Some(selected) if **selected == **node => return Ok(revision(claim.meta())),
            Some(selected) => {
                let name = &claim.meta().name;
                return Err(Failure::Taken(format!(
                    "the volume for claim {name:?} is being provisioned on node {selected:?}"
                )));
            }
            None => {}
        }
        claim.meta_mut().annotations.insert(SELECTED_NODE.to_owned(), node.to_string());
        let written = self.client.fence_if_unknown(self.client.update(&claim).await).await.map_err(Failure::Api)?;
        Ok(revision(written.meta()))
    }

    async fn reserve(&self, volume: &str, claim: &PersistentVolumeClaim) -> Result<u64, Failure> {
        let mut volume: PersistentVolume = self.client.get("", volume).await.map_err(Failure::Api)?;
        let is_reserved = is_reserved_for(&volume, claim);
        if is_claimed(&volume) && !is_reserved {
            return Err(Failure::Taken(format!("volume {:?} was bound to another claim", volume.meta().name)));
        }
        let spec = volume.spec.get_or_insert_default();
        if spec.claim_ref.as_ref().is_none_or(|claim| claim.uid.is_empty()) {
            spec.claim_ref = Some(reference(claim));
            if !is_reserved {
                volume.meta_mut().annotations.insert(BOUND_BY_CONTROLLER.to_owned(), "yes".to_owned());
            }
            volume = self.client.fence_if_unknown(self.client.update(&volume).await).await.map_err(Failure::Api)?;
        }
        Ok(revision(volume.meta()))
    }

    /// Whether the pod can be bound now; an error if it never can be on this node.
    fn are_bound(&self, Binding { pod, node, claims, .. }: &Binding, written: &[u64]) -> Result<bool, String> {
        let found = self.pods.get(&pod.key.namespace, &pod.key.name);
        if found.is_none_or(|found| found.meta().uid != pod.uid || is_deleting(found.meta())) {
            return Err("the pod is being deleted".to_owned());
        }
        let Some(labels) = self.nodes.get("", node).map(|node| node.meta().labels.clone()) else {
            return Err(format!("node {node:?} not found"));
        };
        for (binding, written) in claims.iter().zip(written) {
            let (namespace, name) = binding.claim.split_once('/').unwrap_or_default();
            let claim = self.claims.get(namespace, name).filter(|claim| !is_deleting(claim.meta()));
            let claim = claim.ok_or_else(|| format!("claim {name:?} was deleted"))?;
            if is_bound(&claim) {
                let volume = claim.spec.as_ref().and_then(|spec| self.volumes.get("", &spec.volume_name));
                match volume {
                    Some(volume) if is_reachable(&volume, &labels) => continue,
                    Some(volume) => return Err(format!("node {node:?} cannot use volume {:?}", volume.meta().name)),
                    // The watch has not delivered it yet.
                    None => return Ok(false),
                }
            }
            let is_withdrawn = |volume: Arc<PersistentVolume>| {
                revision(volume.meta()) >= *written && !is_reserved_for(&volume, &claim)
            };
            if let ClaimVolume::Existing(volume) = &binding.volume
                && self.volumes.get("", volume).is_none_or(is_withdrawn)
            {
                return Err(format!("volume {volume:?} is no longer reserved for claim {name:?}"));
            }
            let selected = claim.meta().annotations.get(SELECTED_NODE);
            let is_current = revision(claim.meta()) >= *written;
            let is_provisioned = binding.volume == ClaimVolume::Provisioned;
            if is_current && is_provisioned && selected.is_none_or(|selected| **selected != **node) {
                return Err(format!("no volume was provisioned for claim {name:?} on node {node:?}"));
            }
            return Ok(false);
        }
        Ok(true)
    }
}

enum Failure {
    Api(Error),
    /// Another pod or claim was faster.
    Taken(String),
}
