//! ResourceClaims: makes those that pods want from templates, and ends the use of a claim when its pods have ended.
//!
//! The scheduler allocates devices to a claim and reserves it for a pod; the node prepares them.

mod plan;
pub mod taint_rules;
pub mod taints;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::{
    meta::controller_of,
    pod::{is_terminal, spec, status},
    resource_claim::{ENTRY_ANNOTATION, PodClaim, extended_claim_name},
};
use proto::{
    Kind,
    k8s::{
        core::v1::Pod,
        meta::v1::OwnerReference,
        resource::v1::{ResourceClaim, ResourceClaimTemplate},
    },
};

use crate::volumes::first_pods;

/// The index of pods by their claims, and by the templates of these: "namespace/name".
const BY_CLAIM: &str = "resourceclaim";
const BY_TEMPLATE: &str = "resourceclaimtemplate";
/// Like [`BY_CLAIM`], without the pods that are done.
const BY_WANTED_CLAIM: &str = "wanted resourceclaim";
/// The index of generated claims by "namespace/pod uid/entry".
const BY_ENTRY: &str = "entry of pod";

/// Makes the claims of pods from their templates.
pub struct PodResourceClaims;

/// Frees claims that no pod uses any more.
pub struct ResourceClaims;

/// One entry of a pod's `resourceClaims`.
#[derive(Clone, Debug)]
pub struct Entry {
    pub name: String,
    /// The claim's name, also if it does not exist yet; None: none is needed.
    pub claim_name: Option<String>,
    pub claim: Option<Arc<ResourceClaim>>,
    /// The name of the template; None if the pod names a claim itself.
    pub template_name: Option<String>,
    pub template: Option<Arc<ResourceClaimTemplate>>,
}

#[derive(Clone, Debug)]
pub struct PodSnapshot {
    pub pod: Arc<Pod>,
    pub entries: Vec<Entry>,
}

/// A claim, with the pods that it names and, if it is not allocated, one pod that wants it.
#[derive(Clone, Debug)]
pub struct ClaimSnapshot {
    pub claim: Arc<ResourceClaim>,
    pub pods: Vec<Arc<Pod>>,
}

fn owning_pod(claim: &ResourceClaim) -> Option<&OwnerReference> {
    controller_of(claim.meta()).filter(|owner| owner.kind == Pod::KIND && owner.api_version == "v1")
}

fn key_text(namespace: &str, name: &str) -> String {
    format!("{namespace}/{name}")
}

/// The names of a pod's claims, also of those that are still to be made.
fn claim_names(pod: &Pod) -> Vec<String> {
    let named = spec(pod).resource_claims.iter().filter_map(|entry| plan::claim_name(pod, entry));
    named.chain(extended_claim_name(pod).map(str::to_owned)).collect()
}

/// Whether two states of a pod use their claims alike.
fn is_same_use(before: &Pod, after: &Pod) -> bool {
    before.meta().uid == after.meta().uid
        && before.meta().deletion_timestamp == after.meta().deletion_timestamp
        && spec(before).node_name == spec(after).node_name
        && is_terminal(before) == is_terminal(after)
        && status(before).resource_claim_statuses == status(after).resource_claim_statuses
        && extended_claim_name(before) == extended_claim_name(after)
}

fn index_pods(watches: Watches) -> Watches {
    watches
        .index::<Pod>(BY_CLAIM, |pod| {
            claim_names(pod).iter().map(|name| key_text(&pod.meta().namespace, name)).collect()
        })
        .index::<Pod>(BY_TEMPLATE, |pod| {
            let templates =
                spec(pod).resource_claims.iter().filter_map(|entry| entry.resource_claim_template_name.as_ref());
            templates.map(|name| key_text(&pod.meta().namespace, name)).collect()
        })
}

fn pods_by(caches: &Reflector, index: &str, namespace: &str, name: &str) -> Vec<Key> {
    let pods = caches.cache::<Pod>().by_index(index, &key_text(namespace, name));
    pods.iter().map(|pod| Key::of(pod.as_ref())).collect()
}

impl Controller for PodResourceClaims {
    type Snapshot = PodSnapshot;
    const NAME: &'static str = "podresourceclaim";

    fn watches(&self, watches: Watches) -> Watches {
        let has_claims = |pod: &Pod| !spec(pod).resource_claims.is_empty();
        index_pods(watches)
            .map_changes::<Pod>(is_same_use, move |_, pod| has_claims(pod).then(|| Key::of(pod)).into_iter().collect())
            .index::<ResourceClaim>(BY_ENTRY, |claim| {
                let meta = claim.meta();
                let found = owning_pod(claim).zip(meta.annotations.get(ENTRY_ANNOTATION));
                found.iter().map(|(pod, entry)| format!("{}/{}/{entry}", meta.namespace, pod.uid)).collect()
            })
            .map::<ResourceClaim>(|caches, claim| {
                let mut keys = pods_by(caches, BY_CLAIM, &claim.meta().namespace, &claim.meta().name);
                keys.extend(owning_pod(claim).map(|pod| Key::new(&claim.meta().namespace, &pod.name)));
                keys
            })
            .map::<ResourceClaimTemplate>(|caches, template| {
                pods_by(caches, BY_TEMPLATE, &template.meta().namespace, &template.meta().name)
            })
    }

    fn observe(&self, caches: &Reflector, key: &Key, _: Timestamp) -> Option<PodSnapshot> {
        let pod = caches.cache::<Pod>().get(&key.namespace, &key.name)?;
        let (claims, templates) = (caches.cache::<ResourceClaim>(), caches.cache::<ResourceClaimTemplate>());
        let entry = |entry: &proto::k8s::core::v1::PodResourceClaim| {
            let claim_name = plan::claim_name(&pod, entry);
            let named = claim_name.as_ref().and_then(|name| claims.get(&key.namespace, name));
            let owned = claims.by_index(BY_ENTRY, &format!("{}/{}/{}", key.namespace, pod.meta().uid, entry.name));
            let claim_name =
                plan::replacement(&pod, entry, named.as_deref(), owned.first().map(Arc::as_ref)).or(claim_name);
            let template_name = entry.resource_claim_template_name.clone();
            Entry {
                name: entry.name.clone(),
                claim: claim_name.as_ref().and_then(|name| claims.get(&key.namespace, name)),
                claim_name,
                template: template_name.as_ref().and_then(|name| templates.get(&key.namespace, name)),
                template_name,
            }
        };
        let entries = spec(&pod).resource_claims.iter().map(entry).collect();
        Some(PodSnapshot { pod, entries })
    }

    fn plan(snapshot: &PodSnapshot) -> Vec<Action> {
        plan::of_pod(snapshot)
    }
}

impl Controller for ResourceClaims {
    type Snapshot = ClaimSnapshot;
    const NAME: &'static str = "resourceclaim";

    fn watches(&self, watches: Watches) -> Watches {
        let watches = watches.index::<Pod>(BY_WANTED_CLAIM, |pod| {
            let names = if plan::is_done(pod) { Vec::new() } else { claim_names(pod) };
            names.iter().map(|name| key_text(&pod.meta().namespace, name)).collect()
        });
        index_pods(watches).each::<ResourceClaim>().map_changes::<Pod>(is_same_use, |_, pod| {
            claim_names(pod).iter().map(|name| Key::new(&pod.meta().namespace, name)).collect()
        })
    }

    fn observe(&self, caches: &Reflector, key: &Key, _: Timestamp) -> Option<ClaimSnapshot> {
        let claim = caches.cache::<ResourceClaim>().get(&key.namespace, &key.name)?;
        let consumers = claim.status.iter().flat_map(|status| &status.reserved_for).map(|consumer| &consumer.name);
        let owners = claim.meta().owner_references.iter().filter(|owner| owner.kind == Pod::KIND);
        let names = consumers.chain(owners.map(|owner| &owner.name));
        let cache = caches.cache::<Pod>();
        let mut pods: Vec<Arc<Pod>> = names.filter_map(|name| cache.get(&key.namespace, name)).collect();
        if claim.status.as_ref().is_none_or(|status| status.allocation.is_none()) {
            pods.extend(first_pods(&cache, BY_WANTED_CLAIM, &key_text(&key.namespace, &key.name), 1));
        }
        Some(ClaimSnapshot { claim, pods })
    }

    fn plan(snapshot: &ClaimSnapshot) -> Vec<Action> {
        plan::of_claim(snapshot)
    }
}

/// Whether the pod's claim is already in its status.
fn is_known(pod: &Pod, entry: &Entry) -> bool {
    let entries = &spec(pod).resource_claims;
    let found = entries.iter().find(|one| one.name == entry.name);
    found.is_some_and(|found| {
        PodClaim::of(pod, found) != PodClaim::Missing && plan::claim_name(pod, found) == entry.claim_name
    })
}
