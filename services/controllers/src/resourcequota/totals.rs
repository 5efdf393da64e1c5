//! The usage of one quota, updated from the objects that changed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use api_client::{Handle, Reflector};
use controller_runtime::{Key, Watches};
use objects::{
    meta::controller_of,
    quota::{self, usage},
    resource_claim::{extended_claim_owner, is_extended_claim_of},
    resources::{Amount, Resources},
    selector::Labels,
};
use proto::{
    Kind,
    k8s::{
        core::v1::{PersistentVolumeClaim, Pod, ResourceQuota, Service},
        resource::v1::{DeviceClass, ResourceClaim},
    },
};

use super::{limits, sums::Sums};
use crate::selection::{Change, Feed, Interest, Selectable};

/// The index of claims for extended resources by their pod, as "namespace/name" and as its uid.
const BY_POD: &str = "extended resources of";
/// An index with one value, which lists the DeviceClasses that name an extended resource.
const EXTENDED: &str = "extended";

pub struct Feeds {
    pods: Feed<Pod>,
    services: Feed<Service>,
    volume_claims: Feed<PersistentVolumeClaim>,
    device_claims: Feed<ResourceClaim>,
}

pub struct Totals {
    quota: Arc<ResourceQuota>,
    classes: Vec<Arc<DeviceClass>>,
    is_subscribed: bool,
    pods: Sums,
    services: Sums,
    volume_claims: Sums,
    device_claims: Sums,
    /// The last second in which each terminating pod counts, by name and by time.
    overdue_by_name: BTreeMap<Arc<str>, i64>,
    overdue_by_time: BTreeSet<(i64, Arc<str>)>,
    /// The pod uid of each claim for extended resources.
    claim_owners: BTreeMap<Arc<str>, String>,
}

impl Feeds {
    pub fn new() -> Self {
        Self {
            pods: Feed::new(Interest::Quota),
            services: Feed::new(Interest::Quota),
            volume_claims: Feed::new(Interest::Quota),
            device_claims: Feed::new(Interest::Quota),
        }
    }

    pub fn watch(&self, watches: Watches) -> Watches {
        let watches = self.services.watch(self.pods.watch(watches));
        self.device_claims
            .watch(self.volume_claims.watch(watches))
            .index::<ResourceClaim>(BY_POD, |claim| {
                let owner = extended_claim_owner(claim).and(controller_of(claim.meta()));
                let namespace = &claim.meta().namespace;
                owner.iter().flat_map(|it| [&it.name, &it.uid]).map(|id| format!("{namespace}/{id}")).collect()
            })
            .index::<DeviceClass>(EXTENDED, |class| {
                class.spec.iter().flat_map(|spec| &spec.extended_resource_name).map(|_| String::new()).collect()
            })
    }

    pub fn unsubscribe(&self, caches: &Reflector, key: &Key) {
        self.pods.unsubscribe(caches, key);
        self.services.unsubscribe(caches, key);
        self.volume_claims.unsubscribe(caches, key);
        self.device_claims.unsubscribe(caches, key);
    }

    /// Brings totals to the caches' revision. Counts from scratch if the quota's spec or a relevant DeviceClass has changed.
    pub fn update(&self, caches: &Reflector, known: Option<Totals>, quota: &Arc<ResourceQuota>, now: i64) -> Totals {
        let key = &Key::of(&**quota);
        let limits_extended = quota::covers_all(quota) && limits(quota).any(|limit| usage::is_extended_limit(limit));
        let classes = if limits_extended { caches.cache::<DeviceClass>().by_index(EXTENDED, "") } else { Vec::new() };
        let known = known.filter(|known| known.quota.spec == quota.spec && known.classes == classes);
        let mut totals = known.unwrap_or_else(|| {
            self.unsubscribe(caches, key);
            Totals::new(quota, classes)
        });
        let is_subscribed = std::mem::replace(&mut totals.is_subscribed, true);
        for (name, service) in changes(caches, &self.services, key, &totals.services, is_subscribed) {
            totals.services.set(name, service.map(|service| usage::of_service(&service.load())));
        }
        for (name, claim) in changes(caches, &self.volume_claims, key, &totals.volume_claims, is_subscribed) {
            let claim = claim.map(|claim| claim.load()).filter(|claim| quota::covers_claim(quota, claim));
            totals.volume_claims.set(name, claim.map(|claim| usage::of_claim(&claim)));
        }
        let mut pods = changes(caches, &self.pods, key, &totals.pods, is_subscribed);
        let overdue = totals.overdue_by_time.iter().take_while(|(second, _)| *second < now);
        pods.extend(overdue.map(|(_, name)| (name.clone(), caches.cache::<Pod>().handle(&key.namespace, name))));
        let mut claims = changes(caches, &self.device_claims, key, &totals.device_claims, is_subscribed);
        if limits_extended {
            totals.add_dependent_claims(caches, &pods, &mut claims);
        }
        for (name, pod) in pods {
            totals.set_pod(name, pod.map(|pod| pod.load()).as_deref(), now);
        }
        for (name, claim) in claims {
            let used = claim.map(|claim| {
                let claim = claim.load();
                let mut used = usage::of_resource_claim(&claim);
                if limits_extended {
                    used.add(&extended_resources(caches, &claim, now));
                }
                used
            });
            totals.device_claims.set(name, used);
        }
        totals
    }
}

/// A quota follows only the kinds that it limits.
fn changes<K: Selectable>(
    caches: &Reflector,
    feed: &Feed<K>,
    key: &Key,
    sums: &Sums,
    is_subscribed: bool,
) -> Vec<Change<K>> {
    if !sums.has_limits() {
        Vec::new()
    } else if is_subscribed {
        feed.changes(caches, key)
    } else {
        feed.subscribe(caches, key, Labels::everything())
    }
}

impl Totals {
    fn new(quota: &Arc<ResourceQuota>, classes: Vec<Arc<DeviceClass>>) -> Self {
        let counts = |limit: &str, resource: (&str, &str)| usage::counted_resource(limit) == Some(resource);
        let unscoped = || limits(quota).filter(|_| quota::covers_all(quota));
        Self {
            quota: quota.clone(),
            classes,
            is_subscribed: false,
            pods: Sums::new(limits(quota).filter(|limit| counts(limit, ("", "pods")))),
            services: Sums::new(unscoped().filter(|limit| counts(limit, ("", "services")))),
            volume_claims: Sums::new(limits(quota).filter(|limit| counts(limit, ("", "persistentvolumeclaims")))),
            device_claims: Sums::new(
                unscoped().filter(|limit| counts(limit, usage::RESOURCE_CLAIMS) || usage::is_extended_limit(limit)),
            ),
            overdue_by_name: BTreeMap::new(),
            overdue_by_time: BTreeSet::new(),
            claim_owners: BTreeMap::new(),
        }
    }

    pub fn used(&self, limit: &str) -> Amount {
        let mut used = Amount::default();
        for sums in [&self.pods, &self.services, &self.volume_claims, &self.device_claims] {
            used += sums.total(limit);
        }
        used
    }

    /// The last second in which all terminating pods still count.
    pub fn next_overdue(&self) -> Option<i64> {
        self.overdue_by_time.first().map(|(second, _)| *second)
    }

    fn set_pod(&mut self, name: Arc<str>, pod: Option<&Pod>, now: i64) {
        let pod = pod.filter(|pod| quota::covers(&self.quota, pod));
        if let Some(second) = self.overdue_by_name.remove(&name) {
            self.overdue_by_time.remove(&(second, name.clone()));
        }
        if let Some(second) = pod.and_then(usage::overdue_at).filter(|second| *second >= now) {
            self.overdue_by_name.insert(name.clone(), second);
            self.overdue_by_time.insert((second, name.clone()));
        }
        self.pods.set(name, pod.map(|pod| usage::of_pod(pod, now)));
    }

    /// The usage of a claim for extended resources also depends on its pod, and on that pod's other claims.
    fn add_dependent_claims(
        &mut self,
        caches: &Reflector,
        pods: &[Change<Pod>],
        claims: &mut Vec<Change<ResourceClaim>>,
    ) {
        let mut owners: BTreeSet<String> = pods.iter().map(|(name, _)| name.to_string()).collect();
        for (name, claim) in &*claims {
            owners.extend(self.claim_owners.remove(name));
            if let Some(uid) = claim.as_ref().map(Handle::load).as_deref().and_then(extended_claim_owner) {
                self.claim_owners.insert(name.clone(), uid.to_owned());
                owners.insert(uid.to_owned());
            }
        }
        let dependent = owners.iter().flat_map(|owner| claims_of(caches, &self.quota.meta().namespace, owner));
        claims.extend(dependent.map(|claim| (Arc::from(claim.meta().name.as_str()), Some(Handle::from(claim)))));
    }
}

fn claims_of(caches: &Reflector, namespace: &str, pod: &str) -> Vec<Arc<ResourceClaim>> {
    caches.cache::<ResourceClaim>().by_index(BY_POD, &format!("{namespace}/{pod}"))
}

/// The extended resources that a claim uses and no pod is counted for.
fn extended_resources(caches: &Reflector, claim: &ResourceClaim, now: i64) -> Resources {
    let (namespace, classes) = (&claim.meta().namespace, caches.cache::<DeviceClass>());
    let pod = controller_of(claim.meta()).and_then(|owner| caches.cache::<Pod>().get(namespace, &owner.name));
    let pod = pod.filter(|pod| {
        is_extended_claim_of(claim, pod, claims_of(caches, namespace, &pod.meta().uid).iter().map(Arc::as_ref))
    });
    let counted = pod.map(|pod| usage::of_pod(&pod, now)).unwrap_or_default();
    usage::of_claimed_extended_resources(claim, |name| classes.get("", name), &counted)
}
