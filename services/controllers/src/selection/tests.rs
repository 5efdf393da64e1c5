//! Changes one field at a time, and waits until the running controllers have written what a recount gives. A wrong total and a
//! lost wake-up both fail.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use client_testing::FakeApi;
use controller_runtime::Manager;
use objects::{
    meta::{controlled_by, controller_of},
    pod::{is_deleting, is_ready, is_terminal, spec, status},
    quota::{self, usage},
    resource_claim::{EXTENDED_ANNOTATION, is_extended_claim_of},
    resources::Resources,
    selector::Labels,
};
use process_runtime::{
    clock,
    shutdown::{Shutdown, Tasks},
};
use proto::{
    Kind, Resource,
    k8s::{
        apps::v1::{Deployment, ReplicaSet},
        core::v1::{Container, Node, PersistentVolumeClaim, Pod, ResourceQuota, Service, ServicePort},
        discovery::v1::EndpointSlice,
        intstr::IntOrString,
        meta::v1::{LabelSelector, LabelSelectorRequirement},
        policy::v1::PodDisruptionBudget,
        resource::{
            Quantity,
            v1::{DeviceClass, DeviceRequest, ExactDeviceRequest, ResourceClaim},
        },
    },
};

use super::matching;
use crate::{
    DisruptionBudgets, EndpointsOfServices, ResourceQuotas,
    catalog::Catalog,
    random_changes::Random,
    testing::{ago, labels, named, now, ready, running},
};

const GPU: &str = "example.com/gpu";
const LIMITS: [&str; 6] =
    ["pods", "count/pods", "requests.cpu", "requests.example.com/gpu", "requests.storage", "services.nodeports"];

fn quantity(text: &str) -> Quantity {
    Quantity { string: text.to_owned() }
}

/// Edits, creates or occasionally deletes one of `count` objects.
fn change<K: Resource>(fake: &FakeApi, random: &mut Random, count: usize, edit: impl FnOnce(&mut Random, &mut K)) {
    let mut object: K = named(&format!("{}-{}", K::PLURAL, random.below(count)));
    let (namespace, name) = (object.meta().namespace.clone(), object.meta().name.clone());
    if fake.get::<K>(&namespace, &name).is_none() {
        edit(random, &mut object);
        fake.put(&object);
    } else if random.below(12) == 0 {
        fake.remove::<K>(&namespace, &name);
    } else {
        fake.edit(&namespace, &name, |object| edit(random, object));
    }
}

fn edit_pod(random: &mut Random, pod: &mut Pod) {
    if pod.spec.is_none() {
        *pod = ready(running(pod.clone(), random.pick(&["nodes-0", "nodes-1"]), "10.0.0.1"), 5);
        pod.spec.get_or_insert_default().containers = vec![Container::default()];
        pod.meta_mut().labels = labels(&[("app", "a"), ("tier", "a")]);
        pod.meta_mut().labels.extend((0..random.pick(&[0, 20])).map(|number| (format!("b{number}"), String::new())));
    }
    let (meta, spec, status) =
        (pod.metadata.as_mut().unwrap(), pod.spec.as_mut().unwrap(), pod.status.as_mut().unwrap());
    let requests = &mut spec.containers[0].resources.get_or_insert_default().requests;
    match random.below(9) {
        0 => drop(meta.labels.insert(random.pick(&["app", "tier"]).into(), random.pick(&["a", "b"]).into())),
        1 => status.conditions[0].status = random.pick(&["True", "False"]).into(),
        2 => status.phase = random.pick(&["Running", "Running", "Failed"]).into(),
        3 => status.pod_ips[0].ip = format!("10.0.0.{}", random.below(9)),
        4 => drop(requests.insert("cpu".into(), quantity(random.pick(&["1", "250m", "1e28"])))),
        5 => drop(requests.insert(GPU.into(), quantity(random.pick(&["1", "2"])))),
        6 => spec.active_deadline_seconds = random.pick(&[None, Some(5)]),
        7 => {
            meta.deletion_timestamp = random.pick(&[None, Some(ago(0))]);
            meta.deletion_grace_period_seconds = Some(random.pick(&[-1, 10_000_000_000]));
        }
        _ => {
            let owner: ReplicaSet = named(random.pick(&["replicasets-0", "replicasets-1"]));
            meta.owner_references = vec![controlled_by(&owner)];
        }
    }
}

fn change_any(fake: &FakeApi, random: &mut Random) {
    match random.below(20) {
        0 => change(fake, random, 2, |random, service: &mut Service| {
            let spec = service.spec.get_or_insert_default();
            spec.selector = labels(&[("tier", "a"), (random.pick(&["app", "tier"]), random.pick(&["a", "b"]))]);
            spec.ports = vec![ServicePort { port: random.pick(&[80, 81]), ..ServicePort::default() }];
            spec.r#type = random.pick(&["ClusterIP", "NodePort"]).into();
        }),
        1 => change(fake, random, 2, |random, budget: &mut PodDisruptionBudget| {
            let values = vec!["b".into(), random.pick(&["a", "c"]).into()];
            let rule =
                LabelSelectorRequirement { key: "app".into(), operator: random.pick(&["In", "NotIn"]).into(), values };
            let spec = budget.spec.get_or_insert_default();
            spec.selector = Some(LabelSelector { match_expressions: vec![rule], ..LabelSelector::default() });
            spec.max_unavailable = Some(IntOrString::default());
        }),
        2 => change(fake, random, 2, |random, quota: &mut ResourceQuota| {
            let spec = quota.spec.get_or_insert_default();
            spec.hard = LIMITS[random.below(3)..].iter().map(|limit| ((*limit).to_owned(), quantity("9"))).collect();
            spec.scopes = random.pick(&[None, None, Some("NotTerminating".to_owned())]).into_iter().collect();
        }),
        3 if random.below(2) == 0 => change(fake, random, 2, |random, set: &mut ReplicaSet| {
            let owner = controlled_by(&named::<Deployment>("deployments-0"));
            set.meta_mut().owner_references = (random.below(3) > 0).then_some(owner).into_iter().collect();
        }),
        3 => change(fake, random, 2, |random, set: &mut ReplicaSet| {
            set.spec.get_or_insert_default().replicas = Some(random.pick(&[1, 2, 4]));
        }),
        4 => change(fake, random, 2, |random, node: &mut Node| {
            node.meta_mut().labels = labels(&[(objects::label::ZONE, random.pick(&["a", "b"]))]);
        }),
        5 => change(fake, random, 2, |random, claim: &mut PersistentVolumeClaim| {
            let requests = &mut claim.spec.get_or_insert_default().resources.get_or_insert_default().requests;
            requests.insert("storage".into(), quantity(random.pick(&["1Gi", "3M"])));
        }),
        6 => change(fake, random, 1, |random, class: &mut DeviceClass| {
            class.spec.get_or_insert_default().extended_resource_name = (random.below(4) > 0).then(|| GPU.to_owned());
        }),
        7 | 8 => change(fake, random, 3, |random, claim: &mut ResourceClaim| {
            let exactly =
                ExactDeviceRequest { device_class_name: "deviceclasses-0".into(), count: 2, ..Default::default() };
            let request = DeviceRequest { exactly: Some(exactly), ..DeviceRequest::default() };
            claim.spec.get_or_insert_default().devices.get_or_insert_default().requests = vec![request];
            claim.meta_mut().annotations = labels(&[(EXTENDED_ANNOTATION, "true")]);
            claim.meta_mut().owner_references = vec![controlled_by(&named::<Pod>(random.pick(&["pods-0", "pods-1"])))];
        }),
        9 => change(fake, random, 1, |random, deployment: &mut Deployment| {
            deployment.spec.get_or_insert_default().replicas = Some(random.pick(&[8, 16]));
        }),
        _ => change(fake, random, 4, edit_pod),
    }
}

fn is_quota_correct(fake: &FakeApi, quota: &ResourceQuota) -> bool {
    let (mut used, pods, claims) = (Resources::default(), fake.list::<Pod>(), fake.list::<ResourceClaim>());
    let of_pod = |pod: &Pod| usage::of_pod(pod, now().as_second());
    let mut parts: Vec<_> = pods.iter().filter(|pod| quota::covers(quota, pod)).map(of_pod).collect();
    if quota::covers_all(quota) {
        parts.extend(fake.list::<Service>().iter().map(usage::of_service));
        parts.extend(fake.list::<PersistentVolumeClaim>().iter().map(usage::of_claim));
        for claim in &claims {
            let counted = pods.iter().find(|pod| is_extended_claim_of(claim, pod, &claims)).map(of_pod);
            let class = |name: &str| fake.get::<DeviceClass>("", name).map(Arc::new);
            parts.push(usage::of_claimed_extended_resources(claim, class, &counted.unwrap_or_default()));
        }
    }
    for part in &parts {
        used.add(part);
    }
    let stored = Resources::of(&quota.status.clone().unwrap_or_default().used);
    quota.spec.iter().flat_map(|spec| spec.hard.keys()).all(|limit| stored.0.get(limit) == Some(&used.get(limit)))
}

fn is_budget_correct(fake: &FakeApi, budget: &PodDisruptionBudget) -> bool {
    let pods = selected(fake, &objects::disruption::selector(budget));
    let owners: BTreeSet<&String> = pods.iter().filter_map(|pod| Some(&controller_of(pod.meta())?.name)).collect();
    let size = |name: &String| {
        let set = fake.get::<ReplicaSet>("default", name)?;
        let deployment = controller_of(set.meta()).and_then(|owner| fake.get::<Deployment>("default", &owner.name));
        Some(match deployment {
            Some(deployment) => (deployment.meta().name.clone(), deployment.spec?.replicas?),
            None => (name.clone(), set.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1)),
        })
    };
    let sizes: Option<BTreeMap<String, i32>> = owners.into_iter().map(size).collect();
    let expected = sizes.map(|sizes| sizes.values().sum::<i32>());
    let healthy = pods.iter().filter(|pod| is_ready(pod) && !is_deleting(pod)).count();
    let status = budget.status.clone().unwrap_or_default();
    let has_failed = status.conditions.iter().any(|condition| condition.reason == objects::reason::SYNC_FAILED);
    let stored = (status.expected_pods, usize::try_from(status.current_healthy).unwrap());
    (!has_failed).then_some(stored) == expected.map(|expected| (expected, healthy))
}

fn is_service_correct(fake: &FakeApi, service: &Service) -> bool {
    let wanted = service.spec.as_ref().unwrap();
    let (mut expected, mut stored) = (BTreeSet::new(), BTreeSet::new());
    for pod in selected(fake, &Labels::exactly(&wanted.selector)).iter().filter(|pod| !is_terminal(pod)) {
        let zone =
            fake.get::<Node>("", &spec(pod).node_name).map(|node| node.meta().labels[objects::label::ZONE].clone());
        let address = (status(pod).pod_ips[0].ip.clone(), wanted.ports[0].port);
        expected.insert((pod.meta().name.clone(), address, is_ready(pod), is_deleting(pod), zone));
    }
    let is_own = |slice: &EndpointSlice| slice.meta().labels[objects::label::SERVICE_NAME] == service.meta().name;
    for slice in fake.list::<EndpointSlice>().into_iter().filter(is_own) {
        for it in slice.endpoints {
            let (address, state) = ((it.addresses[0].clone(), slice.ports[0].port()), it.conditions.unwrap());
            stored.insert((it.target_ref.unwrap().name, address, state.serving(), state.terminating(), it.zone));
        }
    }
    stored == expected
}

fn selected(fake: &FakeApi, selector: &Labels) -> Vec<Pod> {
    fake.list::<Pod>().into_iter().filter(|pod| selector.matches(&pod.meta().labels)).collect()
}

#[tokio::test]
async fn quotas_budgets_and_slices_equal_a_recount() {
    let (client, fake) = FakeApi::start().await;
    let (catalog, shutdown) = (Arc::new(Catalog::new(client.resources().await.unwrap())), Shutdown::new());
    let tasks = Tasks::of(&shutdown);
    let running = Manager::new(client.clone(), clock::system())
        .with(EndpointsOfServices::new())
        .with(DisruptionBudgets::new(client, catalog.clone()))
        .with(ResourceQuotas::new(catalog))
        .start("test", &tasks, shutdown.clone());
    let mut random = Random::seeded();
    for step in 0..400 {
        for _ in 0..random.pick(&[1, 1, 1, 4]) {
            change_any(&fake, &mut random);
        }
        let (quotas, budgets) = (format!("quotas at step {step}"), format!("budgets at step {step}"));
        fake.until(&quotas, |fake| fake.list().iter().all(|it| is_quota_correct(fake, it))).await;
        fake.until(&budgets, |fake| fake.list().iter().all(|it| is_budget_correct(fake, it))).await;
        let slices = format!("slices at step {step}");
        fake.until(&slices, |fake| fake.list().iter().all(|it| is_service_correct(fake, it))).await;
        let (caches, selector) = (running.caches(), random.pick(&["app=a", "app in (a,b),tier=b", "app=b,tier!=a"]));
        let (_revision, selector) = (caches.read_lock(), Labels::parse(selector).unwrap());
        let scanned = caches.cache::<Pod>().select_in("default", |labels| selector.matches(labels));
        assert_eq!(matching::<Pod>(caches, "default", &selector), scanned);
    }
    shutdown.trigger();
}

#[tokio::test]
async fn quota_releases_an_overdue_pod_that_does_not_change() {
    let (client, fake) = FakeApi::start().await;
    let (catalog, shutdown) = (Arc::new(Catalog::new(client.resources().await.unwrap())), Shutdown::new());
    let (tasks, clock) = (Tasks::of(&shutdown), Arc::new(clock::Manual::at(now())));
    let manager = Manager::new(client, clock.clone()).with(ResourceQuotas::new(catalog));
    let _running = manager.start("test", &tasks, shutdown.clone());
    let uses = |count: &'static str| {
        move |fake: &FakeApi| {
            let status = fake.get::<ResourceQuota>("default", "limit").unwrap().status;
            status.is_some_and(|status| status.used["pods"].string == count)
        }
    };
    let (mut quota, mut pod): (ResourceQuota, Pod) = (named("limit"), named("stuck"));
    quota.spec.get_or_insert_default().hard.insert("pods".into(), quantity("9"));
    fake.put(&quota);
    fake.until("the quota is counted before any pod exists", uses("0")).await;
    (pod.meta_mut().deletion_timestamp, pod.meta_mut().deletion_grace_period_seconds) = (Some(ago(0)), Some(0));
    fake.put(&pod);
    fake.until("the terminating pod counts", uses("1")).await;
    clock.advance(std::time::Duration::from_secs(1));
    fake.until("the overdue pod is released", uses("0")).await;
    shutdown.trigger();
}
