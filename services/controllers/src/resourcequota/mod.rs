//! ResourceQuota status: what is in use, from running sums.
//!
//! The apiserver counts each creation on the quota in the creation's own transaction; this controller counts off what
//! was deleted or has ended, and whatever else drifted. Its write carries the quota's revision, so that a creation
//! between counting and writing makes it count again.

mod sums;
mod totals;

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use api_client::Reflector;
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::{
    quota::{self, usage},
    resources::Resources,
};
use parking_lot::Mutex;
use proto::{
    Kind,
    k8s::{core::v1::ResourceQuota, resource::v1::DeviceClass},
    schema::Resource,
};

use self::totals::{Feeds, Totals};
use crate::{catalog::Catalog, ownership::all_keys};

/// The index of quotas by the resources that they limit, as "plural.group" and as "namespace/plural.group".
const BY_RESOURCE: &str = "resource";
/// The value in that index for limits on extended resources.
const EXTENDED: &str = "extended";

/// Resources whose objects use more than their number says.
const MEASURED: [(&str, &str); 4] =
    [("", "pods"), ("", "services"), ("", "persistentvolumeclaims"), usage::RESOURCE_CLAIMS];

const DEVICE_CLASSES: (&str, &str) = ("resource.k8s.io", "deviceclasses");

pub struct ResourceQuotas {
    catalog: Arc<Catalog>,
    feeds: Feeds,
    totals: Mutex<HashMap<Key, Totals>>,
}

impl ResourceQuotas {
    pub fn new(catalog: Arc<Catalog>) -> Self {
        Self { catalog, feeds: Feeds::new(), totals: Mutex::default() }
    }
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
        watches.each::<ResourceQuota>().index::<ResourceQuota>(BY_RESOURCE, limited_resources).optional(|watches| {
            let watches = self.feeds.watch(watches).map::<DeviceClass>(|caches, _| limiting(caches, EXTENDED));
            let resources = MEASURED.into_iter().chain([DEVICE_CLASSES]);
            resources.fold(watches, |watches, (group, plural)| {
                watches.map_coverage(group, plural, all_keys::<ResourceQuota>)
            })
        })
    }

    fn watches_of(&self, watches: Watches, Resource { group, plural, namespaced, .. }: &Resource) -> Watches {
        if !namespaced || !is_counted(group, plural) {
            return watches;
        }
        let resource = format!("{plural}.{group}");
        let everywhere = resource.clone();
        watches
            .on_meta(group, plural, move |caches, before, after| {
                // Updates do not change a count.
                let Some(meta) = before.xor(after) else { return Vec::new() };
                limiting(caches, &format!("{}/{resource}", meta.namespace))
            })
            .map_coverage(group, plural, move |caches| limiting(caches, &everywhere))
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let mut all = self.totals.lock();
        let totals = all.remove(key);
        let Some(quota) = caches.cache::<ResourceQuota>().get(&key.namespace, &key.name) else {
            self.feeds.unsubscribe(caches, key);
            return None;
        };
        let totals = self.feeds.update(caches, totals, &quota, now.as_second());
        let (mut used, mut known) = (Resources::default(), BTreeSet::new());
        let lacks_devices =
            [usage::RESOURCE_CLAIMS, DEVICE_CLASSES].iter().any(|(group, plural)| caches.is_unreadable(group, plural));
        for limit in limits(&quota) {
            let Some((group, plural)) = usage::counted_resource(limit) else { continue };
            if caches.is_unreadable(group, plural) || (lacks_devices && usage::is_extended_limit(limit)) {
                continue;
            }
            // What is not watched yet must not be called zero.
            if !self.catalog.is_namespaced(group, plural) || !caches.is_watched(group, plural) {
                continue;
            }
            let amount = if is_counted(group, plural) && quota::covers_all(&quota) {
                usage::of_objects(group, plural, caches.count_in(group, plural, &key.namespace)).get(limit)
            } else {
                totals.used(limit)
            };
            used.set(limit, amount);
            known.insert(limit.clone());
        }
        let next_overdue = totals.next_overdue().and_then(|second| Timestamp::from_second(second.checked_add(1)?).ok());
        all.insert(key.clone(), totals);
        Some(Snapshot { quota, used, known, next_overdue })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

/// The status as counted, where it is not what is stored.
pub fn plan(Snapshot { quota, used, known, next_overdue }: &Snapshot) -> Vec<Action> {
    let mut actions: Vec<Action> = next_overdue.iter().map(|time| Action::WakeAt(*time)).collect();
    let hard = quota.spec.as_ref().map(|spec| spec.hard.clone()).unwrap_or_default();
    let stored = quota.status.clone().unwrap_or_default();
    // Usage that cannot be counted here stays as stored. Admission or another controller may maintain it.
    let mut wanted = Resources::of(&stored.used);
    wanted.0.retain(|name, _| hard.contains_key(name));
    wanted.0.extend(known.iter().map(|name| (name.clone(), used.get(name))));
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

fn limits(quota: &ResourceQuota) -> impl Iterator<Item = &String> {
    quota.spec.iter().flat_map(|spec| spec.hard.keys())
}

fn limited_resources(quota: &ResourceQuota) -> Vec<String> {
    let resources = limits(quota).filter_map(|limit| usage::counted_resource(limit));
    let counted = resources.filter(|(group, plural)| is_counted(group, plural));
    let namespace = &quota.meta().namespace;
    counted
        .flat_map(|(group, plural)| [format!("{plural}.{group}"), format!("{namespace}/{plural}.{group}")])
        .chain(limits(quota).any(|limit| usage::is_extended_limit(limit)).then(|| EXTENDED.to_owned()))
        .collect()
}

/// The quotas with this value in [`BY_RESOURCE`].
fn limiting(caches: &Reflector, resource: &str) -> Vec<Key> {
    caches.cache::<ResourceQuota>().by_index(BY_RESOURCE, resource).iter().map(|quota| Key::of(&**quota)).collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proptest::prelude::*;
    use proto::k8s::{
        core::v1::{Container, ContainerStatus, Pod, ResourceQuotaSpec, ResourceRequirements},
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
    fn terminating_quota_is_recounted_and_keeps_uncountable_usage() {
        let mut stored = quota(&[("pods", "4"), ("example.com/seats", "9")]);
        stored.meta_mut().deletion_timestamp = Some(crate::testing::ago(1));
        stored.status.get_or_insert_default().used =
            quota(&[("pods", "3"), ("example.com/seats", "2"), ("secrets", "1")]).spec.unwrap().hard;
        let actions = plan(&Snapshot { known: ["pods".to_owned()].into(), ..snapshot(stored, &[]) });
        assert_eq!(actions[0].to_string(), "status resourcequota/limit example.com/seats=2 pods=0");
    }

    #[test]
    fn resizing_pod_counts_with_its_larger_size() {
        for (wanted, actual) in [("1", "2"), ("2", "1")] {
            let (mut pod, resources) =
                (asking("a", wanted), asking("a", actual).spec.unwrap().containers.remove(0).resources);
            pod.status.as_mut().unwrap().container_statuses.push(ContainerStatus { resources, ..Default::default() });
            assert_eq!(
                plan(&snapshot(quota(&[("cpu", "4")]), &[pod]))[0].to_string(),
                "status resourcequota/limit cpu=2"
            );
        }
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
