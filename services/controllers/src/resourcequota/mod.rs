//! ResourceQuota status: what is in use, counted anew.
//!
//! The apiserver counts each creation on the quota in the creation's own transaction; this controller counts off what
//! was deleted or has ended, and whatever else drifted. Its write carries the quota's revision, so that a creation
//! between counting and writing makes it count again.

use std::{collections::BTreeSet, sync::Arc};

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::{
    meta::controller_of,
    quota::{self, usage},
    resource_claim::is_extended_claim_of,
    resources::Resources,
};
use proto::{
    Kind,
    k8s::{
        core::v1::{PersistentVolumeClaim, Pod, ResourceQuota, Service},
        resource::v1::{DeviceClass, ResourceClaim},
    },
    schema::Resource,
};

use crate::catalog::Catalog;

/// Resources whose objects use more than their number says.
const MEASURED: [(&str, &str); 4] =
    [("", "pods"), ("", "services"), ("", "persistentvolumeclaims"), usage::RESOURCE_CLAIMS];

pub struct ResourceQuotas {
    pub catalog: Arc<Catalog>,
}

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub quota: Arc<ResourceQuota>,
    /// What every object of the namespace uses, as far as the quota's scopes cover it.
    pub used: Resources,
    /// The limits that count something.
    pub known: BTreeSet<String>,
    /// When a terminating pod stops to count.
    pub next_overdue: Option<Timestamp>,
}

/// Whether only the number of a resource's objects counts.
fn is_counted(group: &str, plural: &str) -> bool {
    usage::is_countable(group, plural) && !MEASURED.contains(&(group, plural))
}

impl Controller for ResourceQuotas {
    type Snapshot = Snapshot;
    const NAME: &'static str = "resourcequota";

    fn watches(&self, watches: Watches) -> Watches {
        watches
            .each::<ResourceQuota>()
            .map::<Pod>(|caches, pod| of_namespace(caches, &pod.meta().namespace))
            .map::<Service>(|caches, service| of_namespace(caches, &service.meta().namespace))
            .map::<PersistentVolumeClaim>(|caches, claim| of_namespace(caches, &claim.meta().namespace))
            .map::<ResourceClaim>(|caches, claim| of_namespace(caches, &claim.meta().namespace))
            .map::<DeviceClass>(|caches, _| with_limit(caches, usage::is_extended_limit))
    }

    fn watches_of(&self, watches: Watches, Resource { group, plural, namespaced, .. }: &Resource) -> Watches {
        if !namespaced || !is_counted(group, plural) {
            return watches;
        }
        let id = (group.clone(), plural.clone());
        watches.map_meta(group, plural, |caches, meta| of_namespace(caches, &meta.namespace)).map_coverage(
            group,
            plural,
            move |caches| {
                with_limit(caches, |limit| usage::counted_resource(limit) == Some((id.0.as_str(), id.1.as_str())))
            },
        )
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let quota = caches.cache::<ResourceQuota>().get(&key.namespace, &key.name)?;
        // What is not watched yet must not be called zero.
        let mut known = self.catalog.namespaced();
        known.retain(|(group, plural)| caches.is_watched(group, plural));
        let mut used = Resources::default();
        let mut next_overdue = None;
        for pod in caches.cache::<Pod>().list_in(&key.namespace) {
            if quota::covers(&quota, &pod) {
                used.add(&usage::of_pod(&pod, now.as_second()));
                let overdue = usage::overdue_at(&pod).filter(|seconds| *seconds >= now.as_second());
                next_overdue = next_overdue.into_iter().chain(overdue).min();
            }
        }
        for claim in caches.cache::<PersistentVolumeClaim>().list_in(&key.namespace) {
            if quota::covers_claim(&quota, &claim) {
                used.add(&usage::of_claim(&claim));
            }
        }
        if quota::covers_all(&quota) {
            for service in caches.cache::<Service>().list_in(&key.namespace) {
                used.add(&usage::of_service(&service));
            }
            let claims = caches.cache::<ResourceClaim>().list_in(&key.namespace);
            let limits_extended = has_limit(&quota, usage::is_extended_limit);
            for claim in &claims {
                used.add(&usage::of_resource_claim(claim));
                if limits_extended {
                    used.add(&extended_resources(caches, claim, &claims, now));
                }
            }
            for (group, plural) in known.iter().filter(|(group, plural)| is_counted(group, plural)) {
                used.add(&usage::of_objects(group, plural, caches.count_in(group, plural, &key.namespace)));
            }
        }
        let is_known = |limit: &&String| {
            let counted = usage::counted_resource(limit);
            counted.is_some_and(|(group, plural)| known.iter().any(|known| known.0 == group && known.1 == plural))
        };
        let known = quota.spec.iter().flat_map(|spec| spec.hard.keys()).filter(is_known).cloned().collect();
        let next_overdue = next_overdue.and_then(|seconds| Timestamp::from_second(seconds + 1).ok());
        Some(Snapshot { quota, used, known, next_overdue })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

/// The status as counted, where it is not what is stored.
pub fn plan(Snapshot { quota, used, known, next_overdue }: &Snapshot) -> Vec<Action> {
    if objects::meta::is_deleting(quota.meta()) {
        return Vec::new();
    }
    let mut actions: Vec<Action> = next_overdue.iter().map(|time| Action::WakeAt(*time)).collect();
    let hard = quota.spec.as_ref().map(|spec| spec.hard.clone()).unwrap_or_default();
    // What nothing counts must not be called zero.
    let wanted = Resources(known.iter().map(|name| (name.clone(), used.get(name))).collect());
    let stored = quota.status.clone().unwrap_or_default();
    if stored.hard == hard && Resources::of(&stored.used) == wanted {
        return actions;
    }
    let said: Vec<String> = wanted.0.iter().map(|(name, amount)| format!("{name}={amount}")).collect();
    let mut updated = ResourceQuota::clone(quota);
    let status = updated.status.get_or_insert_default();
    (status.hard, status.used) = (hard, wanted.quantities());
    actions.push(Action::update_status(&updated).remark(said.join(" ")));
    actions
}

fn of_namespace(caches: &Reflector, namespace: &str) -> Vec<Key> {
    caches.cache::<ResourceQuota>().list_in(namespace).iter().map(|quota| Key::of(quota.as_ref())).collect()
}

/// The extended resources that a claim uses and no pod is counted for. `claims` are those of its namespace.
fn extended_resources(
    caches: &Reflector,
    claim: &ResourceClaim,
    claims: &[Arc<ResourceClaim>],
    now: Timestamp,
) -> Resources {
    let (pods, classes) = (caches.cache::<Pod>(), caches.cache::<DeviceClass>());
    let pod = controller_of(claim.meta()).and_then(|owner| pods.get(&claim.meta().namespace, &owner.name));
    let pod = pod.filter(|pod| is_extended_claim_of(claim, pod, claims.iter().map(Arc::as_ref)));
    let counted = pod.map(|pod| usage::of_pod(&pod, now.as_second())).unwrap_or_default();
    usage::of_claimed_extended_resources(claim, |name| classes.get("", name), &counted)
}

fn has_limit(quota: &ResourceQuota, is_meant: impl Fn(&str) -> bool) -> bool {
    quota.spec.iter().flat_map(|spec| spec.hard.keys()).any(|limit| is_meant(limit))
}

/// The quotas that have such a limit.
fn with_limit(caches: &Reflector, is_meant: impl Fn(&str) -> bool) -> Vec<Key> {
    let quotas = caches.cache::<ResourceQuota>().list();
    quotas.iter().filter(|quota| has_limit(quota, &is_meant)).map(|quota| Key::of(quota.as_ref())).collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proptest::prelude::*;
    use proto::k8s::{
        core::v1::{Container, ResourceQuotaSpec, ResourceRequirements},
        resource::Quantity,
    };

    use super::*;
    use crate::testing::{FakeObjects, acting, check, named, now, pod, settles};

    fn quota(hard: &[(&str, &str)]) -> ResourceQuota {
        let quantity = |text: &str| Quantity { string: text.to_owned() };
        let hard = hard.iter().map(|(name, text)| ((*name).to_owned(), quantity(text))).collect();
        ResourceQuota { spec: Some(ResourceQuotaSpec { hard, ..Default::default() }), ..named("limit") }
    }

    fn asking(name: &str, cpu: &str) -> Pod {
        let mut pod = pod(name, &[]);
        let mut resources = ResourceRequirements::default();
        resources.requests.insert("cpu".into(), Quantity { string: cpu.into() });
        pod.spec.get_or_insert_default().containers =
            vec![Container { resources: Some(resources), ..Default::default() }];
        pod
    }

    fn snapshot(quota: ResourceQuota, pods: &[Pod]) -> Snapshot {
        let mut used = Resources::default();
        let covered = pods.iter().filter(|pod| quota::covers(&quota, pod));
        covered.for_each(|pod| used.add(&usage::of_pod(pod, now().as_second())));
        let known = quota.spec.as_ref().unwrap().hard.keys().cloned().collect();
        Snapshot { quota: Arc::new(quota), used, known, next_overdue: None }
    }

    #[test]
    fn use_is_counted_for_what_the_quota_names() {
        let quota = quota(&[("pods", "4"), ("count/pods", "9"), ("requests.cpu", "2"), ("secrets", "9")]);
        let mut ended = asking("ended", "1");
        ended.status.as_mut().unwrap().phase = "Succeeded".into();
        let pods = [asking("a", "500m"), asking("b", "250m"), ended];
        check(
            plan(&snapshot(quota, &pods)),
            expect![[r#"
            status resourcequota/limit count/pods=3 pods=2 requests.cpu=750m secrets=0
        "#]],
        );
    }

    #[test]
    fn a_scope_narrows_what_is_counted() {
        let mut quota = quota(&[("pods", "4")]);
        quota.spec.as_mut().unwrap().scopes = vec!["BestEffort".into()];
        check(
            plan(&snapshot(quota, &[asking("a", "500m"), pod("b", &[])])),
            expect![[r#"
            status resourcequota/limit pods=1
        "#]],
        );
    }

    #[test]
    fn the_same_use_written_differently_is_no_news() {
        let mut stored = quota(&[("requests.cpu", "2")]);
        let status = stored.status.get_or_insert_default();
        status.hard = stored.spec.as_ref().unwrap().hard.clone();
        status.used.insert("requests.cpu".into(), Quantity { string: "0.5".into() });
        check(plan(&snapshot(stored, &[asking("a", "500m")])), expect![""]);
    }

    proptest! {
        #[test]
        fn quotas_settle(cpus in proptest::collection::vec(0u32..5000, 0..20)) {
            let pods: Vec<Pod> = cpus.iter().enumerate().map(|(at, cpu)| asking(&format!("p{at}"), &format!("{cpu}m"))).collect();
            let mut fake_objects = FakeObjects::default().with([quota(&[("pods", "4"), ("cpu", "2"), ("count/pods", "9")])]);
            let observe = |fake_objects: &FakeObjects| {
                let quota: Arc<ResourceQuota> = fake_objects.get("limit").unwrap();
                snapshot(ResourceQuota::clone(&quota), &pods)
            };
            settles(&mut fake_objects, 2, |fake_objects| plan(&observe(fake_objects)), &[acting::<ResourceQuota>]);
            let status = fake_objects.get::<ResourceQuota>("limit").unwrap().status.clone().unwrap();
            prop_assert_eq!(&status.used["count/pods"].string, &pods.len().to_string());
        }
    }
}
