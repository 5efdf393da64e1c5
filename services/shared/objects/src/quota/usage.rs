//! What objects use, under every name that a quota may have for it.

use std::borrow::Cow;

use proto::k8s::{
    core::v1::{ContainerStatus, PersistentVolumeClaim, Pod, Service},
    resource::v1::{DeviceClass, ResourceClaim},
};

use crate::{
    annotation,
    meta::is_deleting,
    pod::{container_status, is_sidecar, is_terminal, spec},
    resource_claim::CLASS_RESOURCE_PREFIX,
    resources::{Amount, Resources, pod_limits, pod_requests},
};

/// Between the storage class and what is limited: `gold.storageclass.storage.k8s.io/requests.storage`.
const STORAGE_CLASS: &str = ".storageclass.storage.k8s.io/";
const CLAIMS: &str = "persistentvolumeclaims";
const STORAGE: &str = "requests.storage";
/// After the device class: `gpu.deviceclass.resource.k8s.io/devices`.
const DEVICES: &str = ".deviceclass.resource.k8s.io/devices";
/// Group and plural.
pub const RESOURCE_CLAIMS: (&str, &str) = ("resource.k8s.io", "resourceclaims");
/// The devices that one claim can get.
const DEVICES_MAX: i64 = 32;

/// Group and plural of resources that quotas never count.
const UNCOUNTED: [(&str, &str); 2] = [("", "events"), ("events.k8s.io", "events")];

/// Whether quotas count the objects of a resource at all.
pub fn is_countable(group: &str, plural: &str) -> bool {
    !UNCOUNTED.contains(&(group, plural))
}

/// Group and plural of the resource whose objects a limit counts. `None` for names that nothing counts.
pub fn counted_resource(limit: &str) -> Option<(&str, &str)> {
    if let Some(counted) = limit.strip_prefix("count/") {
        let (plural, group) = counted.split_once('.').unwrap_or((counted, ""));
        return is_countable(group, plural).then_some((group, plural));
    }
    if let Some((_, of_class)) = limit.split_once(STORAGE_CLASS) {
        return [STORAGE, CLAIMS].contains(&of_class).then_some(("", CLAIMS));
    }
    if limit.ends_with(DEVICES) {
        return Some(RESOURCE_CLAIMS);
    }
    match limit {
        "pods" | "services" | "replicationcontrollers" | "resourcequotas" | "secrets" | "configmaps" | CLAIMS => {
            Some(("", limit))
        }
        "services.nodeports" | "services.loadbalancers" => Some(("", "services")),
        STORAGE => Some(("", CLAIMS)),
        _ => is_of_containers(limit).then_some(("", "pods")),
    }
}

/// "cpu", "requests.cpu", "limits.cpu", "hugepages-2Mi", "requests.example.com/gpu"
fn is_of_containers(limit: &str) -> bool {
    if let Some(name) = limit.strip_prefix("limits.") {
        return is_compute(name);
    }
    match limit.strip_prefix("requests.") {
        Some(name) => is_compute(name) || is_huge_pages(name) || name.contains('/'),
        None => is_compute(limit) || is_huge_pages(limit),
    }
}

fn is_compute(name: &str) -> bool {
    matches!(name, "cpu" | "memory" | "ephemeral-storage")
}

fn is_huge_pages(name: &str) -> bool {
    name.starts_with("hugepages-")
}

/// A number of objects: "pods" and "count/pods", "count/jobs.batch".
pub fn of_objects(group: &str, plural: &str, count: usize) -> Resources {
    let amount = amount(count);
    let mut used = Resources::default();
    if group.is_empty() {
        used.set(plural, amount);
        used.set(&format!("count/{plural}"), amount);
    } else {
        used.set(&format!("count/{plural}.{group}"), amount);
    }
    used
}

/// A pod that has ended, or should have, takes up nothing but its place in the store.
pub fn of_pod(pod: &Pod, now_seconds: i64) -> Resources {
    let mut used = Resources::default();
    used.set("count/pods", Amount::count(1));
    if is_terminal(pod) || overdue_at(pod).is_some_and(|seconds| seconds < now_seconds) {
        return used;
    }
    used.set("pods", Amount::count(1));
    let pod = with_held_resources(pod);
    for (name, amount) in pod_requests(&pod).0 {
        used.set(&format!("requests.{name}"), amount);
        if !name.contains('/') {
            used.set(&name, amount);
        }
    }
    for (name, amount) in pod_limits(&pod).0.into_iter().filter(|(name, _)| is_compute(name)) {
        used.set(&format!("limits.{name}"), amount);
    }
    used
}

/// The statuses of containers and sidecars whose resources differ from their spec, because a resize is not complete.
pub fn resizing_containers(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    let sidecars = spec(pod).init_containers.iter().filter(|container| is_sidecar(container));
    sidecars.chain(&spec(pod).containers).filter_map(move |container| {
        let status = container_status(pod, &container.name)?;
        let (desired, actual) = (container.resources.as_ref()?, status.resources.as_ref()?);
        let is_allocated = status.allocated_resources.is_empty() || status.allocated_resources == desired.requests;
        (!is_allocated || actual.requests != desired.requests || actual.limits != desired.limits).then_some(status)
    })
}

/// During a resize, the largest of the desired, allocated and actual amounts counts.
fn with_held_resources(pod: &Pod) -> Cow<'_, Pod> {
    let mut held = Cow::Borrowed(pod);
    for status in resizing_containers(pod) {
        let spec = held.to_mut().spec.get_or_insert_default();
        let container = spec.init_containers.iter_mut().chain(&mut spec.containers).find(|it| it.name == status.name);
        let Some(own) = container.and_then(|container| container.resources.as_mut()) else { continue };
        let Some(actual) = &status.resources else { continue };
        let (mut requests, mut limits) = (Resources::of(&own.requests), Resources::of(&own.limits));
        requests.raise_to(&Resources::of(&actual.requests));
        requests.raise_to(&Resources::of(&status.allocated_resources));
        limits.raise_to(&Resources::of(&actual.limits));
        (own.requests, own.limits) = (requests.quantities(), limits.quantities());
    }
    held
}

/// The second since 1970 at which a terminating pod stops to count, as its node may be lost.
pub fn overdue_at(pod: &Pod) -> Option<i64> {
    let meta = pod.metadata.as_ref().filter(|meta| is_deleting(meta) && !is_terminal(pod))?;
    Some(meta.deletion_timestamp?.seconds.saturating_add(meta.deletion_grace_period_seconds?))
}

/// Node ports count as soon as the Service wants them.
pub fn of_service(service: &Service) -> Resources {
    let mut used = of_objects("", "services", 1);
    let Some(spec) = &service.spec else { return used };
    let is_balanced = spec.r#type == "LoadBalancer";
    if is_balanced {
        used.set("services.loadbalancers", Amount::count(1));
    }
    let ports = if is_balanced && spec.allocate_load_balancer_node_ports == Some(false) {
        spec.ports.iter().filter(|port| port.node_port != 0).count()
    } else {
        spec.ports.len()
    };
    if is_balanced || spec.r#type == "NodePort" {
        used.set("services.nodeports", amount(ports));
    }
    used
}

/// The storage that a claim requests or has allocated already, in total and by storage class.
pub fn of_claim(claim: &PersistentVolumeClaim) -> Resources {
    let mut used = of_objects("", CLAIMS, 1);
    let spec = claim.spec.clone().unwrap_or_default();
    let annotated =
        claim.metadata.as_ref().and_then(|meta| meta.annotations.get(annotation::BETA_STORAGE_CLASS)).cloned();
    let class = annotated.or(spec.storage_class_name).filter(|class| !class.is_empty());
    if let Some(class) = &class {
        used.set(&format!("{class}{STORAGE_CLASS}{CLAIMS}"), Amount::count(1));
    }
    let requested = spec.resources.and_then(|resources| Amount::of(resources.requests.get("storage")?));
    let Some(requested) = requested else { return used };
    let allocated = claim.status.as_ref().and_then(|status| Amount::of(status.allocated_resources.get("storage")?));
    let storage = whole_bytes(requested.max(allocated.unwrap_or_default()));
    used.set(STORAGE, storage);
    if let Some(class) = &class {
        used.set(&format!("{class}{STORAGE_CLASS}{STORAGE}"), storage);
    }
    used
}

/// The devices that a claim may get at most, by device class. Follows `claimEvaluator.Usage`.
pub fn of_resource_claim(claim: &ResourceClaim) -> Resources {
    let devices = |class: &str, mode: &str, count: i64| {
        let count = if mode == "All" { DEVICES_MAX } else { count.max(0) };
        Resources([(format!("{class}{DEVICES}"), Amount::count(count))].into())
    };
    let mut used = of_objects(RESOURCE_CLAIMS.0, RESOURCE_CLAIMS.1, 1);
    for request in claim.spec.iter().flat_map(|spec| &spec.devices).flat_map(|devices| &devices.requests) {
        let exactly = request.exactly.iter().map(|it| devices(&it.device_class_name, &it.allocation_mode, it.count));
        let choices = request.first_available.iter();
        let mut most = Resources::default();
        for choice in exactly.chain(choices.map(|it| devices(&it.device_class_name, &it.allocation_mode, it.count))) {
            most.raise_to(&choice);
        }
        used.add(&most);
    }
    used
}

/// Whether a limit is on an extended resource. Besides pods, the claims to a device class that stands for it count.
pub fn is_extended_limit(limit: &str) -> bool {
    limit.strip_prefix("requests.").is_some_and(|name| name.contains('/'))
}

/// The devices of a claim as the extended resources that their classes stand for, without those that are `counted` already:
/// what the pod uses whose extended claim it is. Follows `addExtendedResourceQuota`.
pub fn of_claimed_extended_resources<C: AsRef<DeviceClass>>(
    claim: &ResourceClaim,
    class_named: impl Fn(&str) -> Option<C>,
    counted: &Resources,
) -> Resources {
    let mut used = Resources::default();
    for (limit, amount) in of_resource_claim(claim).0 {
        let Some(class) = limit.strip_suffix(DEVICES) else { continue };
        let explicit =
            class_named(class).and_then(|class| class.as_ref().spec.as_ref()?.extended_resource_name.clone());
        for name in explicit.into_iter().chain([format!("{CLASS_RESOURCE_PREFIX}{class}")]) {
            *used.0.entry(format!("requests.{name}")).or_default() += amount;
        }
    }
    used.0.iter_mut().for_each(|(limit, amount)| *amount -= counted.get(limit));
    used.0.retain(|_, amount| *amount > Amount::default());
    used
}

fn whole_bytes(amount: Amount) -> Amount {
    let rounded = Amount::bytes(u64::try_from(amount.value()).unwrap_or_default());
    if rounded == amount { amount } else { rounded }
}

fn amount(count: usize) -> Amount {
    Amount::count(i64::try_from(count).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use proto::k8s::{
        core::v1::{
            Container, PersistentVolumeClaimSpec, PodSpec, ResourceRequirements, ServicePort, ServiceSpec,
            VolumeResourceRequirements,
        },
        meta::v1::{ObjectMeta, Time},
        resource::Quantity,
    };

    use super::*;

    fn check(used: &Resources, expected: Expect) {
        expected.assert_eq(&used.0.iter().map(|(name, amount)| format!("{name}: {amount}\n")).collect::<String>());
    }

    fn quantities(pairs: &[(&str, &str)]) -> crate::resources::Quantities {
        pairs.iter().map(|(name, text)| ((*name).to_owned(), Quantity { string: (*text).to_owned() })).collect()
    }

    fn pod() -> Pod {
        let amounts = quantities(&[("cpu", "1"), ("hugepages-2Mi", "4Mi"), ("example.com/gpu", "2")]);
        let resources = ResourceRequirements { requests: amounts.clone(), limits: amounts, ..Default::default() };
        let container = Container { resources: Some(resources), ..Default::default() };
        Pod { spec: Some(PodSpec { containers: vec![container], ..Default::default() }), ..Default::default() }
    }

    #[test]
    fn a_pod_uses_what_it_requests_until_it_ends() {
        let mut pod = pod();
        check(
            &of_pod(&pod, 0),
            expect![[r#"
                count/pods: 1
                cpu: 1
                hugepages-2Mi: 4Mi
                limits.cpu: 1
                pods: 1
                requests.cpu: 1
                requests.example.com/gpu: 2
                requests.hugepages-2Mi: 4Mi
            "#]],
        );
        pod.metadata = Some(ObjectMeta {
            deletion_timestamp: Some(Time { seconds: 130, nanos: 0 }),
            deletion_grace_period_seconds: Some(30),
            ..Default::default()
        });
        assert_eq!(of_pod(&pod, 160).get("pods"), Amount::count(1));
        check(&of_pod(&pod, 161), expect![["count/pods: 1\n"]]);
    }

    #[test]
    fn claims_count_by_class_and_services_by_their_ports() {
        let requests = quantities(&[("storage", "1.5Gi")]);
        let spec = PersistentVolumeClaimSpec {
            storage_class_name: Some("gold".into()),
            resources: Some(VolumeResourceRequirements { requests, ..Default::default() }),
            ..Default::default()
        };
        check(
            &of_claim(&PersistentVolumeClaim { spec: Some(spec), ..Default::default() }),
            expect![[r#"
                count/persistentvolumeclaims: 1
                gold.storageclass.storage.k8s.io/persistentvolumeclaims: 1
                gold.storageclass.storage.k8s.io/requests.storage: 1536Mi
                persistentvolumeclaims: 1
                requests.storage: 1536Mi
            "#]],
        );
        let port = |node_port| ServicePort { node_port, ..Default::default() };
        let spec = ServiceSpec {
            r#type: "LoadBalancer".into(),
            ports: vec![port(0), port(30001)],
            allocate_load_balancer_node_ports: Some(false),
            ..Default::default()
        };
        let used = of_service(&Service { spec: Some(spec), ..Default::default() });
        assert_eq!((used.get("services.nodeports").value(), used.get("services.loadbalancers").value()), (1, 1));
    }

    #[test]
    fn every_limit_counts_objects_of_one_resource() {
        for (limit, resource) in [
            ("count/jobs.batch", Some(("batch", "jobs"))),
            ("count/pods", Some(("", "pods"))),
            ("count/events", None),
            ("requests.storage", Some(("", CLAIMS))),
            ("gold.storageclass.storage.k8s.io/requests.storage", Some(("", CLAIMS))),
            ("requests.example.com/gpu", Some(("", "pods"))),
            ("limits.example.com/gpu", None),
            ("example.com/gpu", None),
            ("hugepages-2Mi", Some(("", "pods"))),
            ("services.nodeports", Some(("", "services"))),
        ] {
            assert_eq!(counted_resource(limit), resource, "{limit}");
        }
    }

    #[test]
    fn resizing_pod_is_charged_the_larger_amount() {
        for (actual, expected) in [("3", 3), ("500m", 1)] {
            let amounts = quantities(&[("cpu", actual)]);
            let resources = ResourceRequirements { requests: amounts.clone(), limits: amounts, ..Default::default() };
            let status = ContainerStatus { resources: Some(resources), ..Default::default() };
            let mut pod = pod();
            pod.status.get_or_insert_default().container_statuses.push(status);
            let used = of_pod(&pod, 0);
            assert_eq!([used.get("requests.cpu"), used.get("limits.cpu")], [Amount::count(expected); 2]);
        }
    }
}
