//! Resize in place: what a pod was given, what its containers have, and what changes. Pure.
//!
//! A pod keeps the resources it was given until the node has room for others. They are in its status in the API: that
//! is where a restarted kubelet finds them.

use std::{borrow::Cow, cmp::Reverse, collections::BTreeMap};

use objects::{
    condition::POD_RESIZE_PENDING,
    pod::{Qos, qos_class},
    reason,
};
use proto::{
    Kind,
    k8s::{
        core::v1::{Container as ContainerSpec, Pod, ResourceRequirements},
        resource::Quantity,
    },
};
use serde_json::{Value, json};

use super::{
    admission,
    resources::{container_resources, legacy_cpu_shares},
    snapshot::{Snapshot, spec, status},
    status_resources,
};
use crate::runtime::{Container, Resources};

type Amounts = BTreeMap<String, Quantity>;

/// A resize for which the node has no room.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PendingResize {
    /// Of the pod's spec.
    generation: i64,
    /// "Deferred", or "Infeasible" if the pod does not even fit alone.
    pub reason: &'static str,
    pub message: String,
}

impl PendingResize {
    /// None if the node has room for the pod as it is now beside the others.
    pub fn of(pod: &Pod, admitted: &admission::Admitted, allocatable: &Amounts) -> Option<Self> {
        let (reason, rejection) = match admission::check(pod, std::iter::empty(), allocatable) {
            Err(rejection) => (reason::INFEASIBLE, rejection),
            Ok(()) => (reason::DEFERRED, admitted.check_resize(pod, allocatable).err()?),
        };
        let message = rejection.message.trim_start_matches("Pod was rejected: ").to_owned();
        Some(Self { generation: pod.meta().generation, reason, message })
    }

    /// For a pod whose containers would get another number of CPUs for themselves.
    pub fn of_exclusive_cpus(pod: &Pod, given: &Pod) -> Option<Self> {
        let counts = |pod| {
            Vec::from_iter(
                crate::cpu_manager::exclusive_counts(pod)
                    .into_iter()
                    .map(|(container, count)| (&container.name, count)),
            )
        };
        let message = "Resize is infeasible for Guaranteed Pods alongside CPU Manager policy \"static\"".to_owned();
        (counts(pod) != counts(given)).then(|| Self {
            generation: pod.meta().generation,
            reason: reason::INFEASIBLE,
            message,
        })
    }

    /// Whether it deserves an Event after another one. The message alone changes with every pod of the node.
    pub fn is_news_after(&self, known: Option<&Self>) -> bool {
        known.is_none_or(|known| (known.generation, known.reason) != (self.generation, self.reason))
    }
}

/// Of the pods whose resizes wait, the lowest gets room first: by priority, QoS class and time. Follows `sortPendingResizes`.
pub fn rank(pod: &Pod) -> (Reverse<i32>, bool, i64) {
    let pending = status(pod).conditions.iter().find(|condition| condition.r#type == POD_RESIZE_PENDING);
    let since = pending.and_then(|pending| pending.last_transition_time).map_or(i64::MAX, |time| time.seconds);
    (Reverse(spec(pod).priority.unwrap_or(0)), qos_class(spec(pod)) != Qos::Guaranteed, since)
}

/// Key of failures to change a container's resources. No container can have this name.
pub fn failure_key(container: &str) -> String {
    format!("(resize) {container}")
}

/// Requests and limits, also of a container without any.
fn amounts(resources: Option<&ResourceRequirements>) -> (Cow<'_, Amounts>, Cow<'_, Amounts>) {
    match resources {
        Some(resources) => (Cow::Borrowed(&resources.requests), Cow::Borrowed(&resources.limits)),
        None => (Cow::Owned(Amounts::new()), Cow::Owned(Amounts::new())),
    }
}

fn containers(pod: &Pod) -> impl Iterator<Item = &ContainerSpec> {
    objects::pod::containers(pod)
}

/// Those of all containers, then those of the pod as a whole.
fn all_amounts(pod: &Pod) -> impl Iterator<Item = (Cow<'_, Amounts>, Cow<'_, Amounts>)> {
    let resources = containers(pod).map(|container| container.resources.as_ref());
    resources.chain([spec(pod).resources.as_ref()]).map(amounts)
}

pub fn has_same_resources(one: &Pod, other: &Pod) -> bool {
    all_amounts(one).eq(all_amounts(other))
}

/// The pod with the resources of another version of it.
pub fn with_resources_of(pod: &Pod, other: &Pod) -> Pod {
    let mut pod = pod.clone();
    if let Some(spec) = &mut pod.spec {
        spec.resources.clone_from(&objects::pod::spec(other).resources);
        for container in spec.init_containers.iter_mut().chain(&mut spec.containers) {
            if let Some(other) = objects::pod::container(other, &container.name) {
                container.resources.clone_from(&other.resources);
            }
        }
    }
    pod
}

/// The pod as its status says that the node had accepted it. One that has not started is accepted as it is.
pub fn accepted(pod: &Pod) -> Pod {
    let mut accepted = pod.clone();
    let known = status(pod);
    let Some(spec) = accepted.spec.as_mut().filter(|_| known.start_time.is_some()) else { return accepted };
    if let Some(whole) = &mut spec.resources {
        status_resources::restore_pod_level(whole, &spec.overhead, known);
    }
    for container in spec.init_containers.iter_mut().chain(&mut spec.containers) {
        let mut statuses = known.init_container_statuses.iter().chain(&known.container_statuses);
        let Some(reported) = statuses.find(|status| status.name == container.name) else { continue };
        if let (Some(own), Some(actual)) = (&mut container.resources, &reported.resources) {
            own.requests.clone_from(&reported.allocated_resources);
            own.limits.clone_from(&actual.limits);
        }
    }
    accepted
}

/// What to do about a running container whose resources differ from its spec.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    Update(Resources),
    Restart,
}

/// None if the container has what its spec says.
pub fn change(snapshot: &Snapshot, running: &Container, spec: &ContainerSpec) -> Option<Change> {
    let actual = running.resources?;
    let mut wanted = container_resources(snapshot.spec(), spec, 1);
    // Limits that the node does not have would differ for ever.
    let discarded = snapshot.discarded_limits;
    for (is_discarded, wanted, actual) in [
        (discarded.cpu_shares, &mut wanted.cpu_shares, actual.cpu_shares),
        (discarded.cpu_quota, &mut wanted.cpu_quota_us, actual.cpu_quota_us),
        (discarded.memory, &mut wanted.memory_bytes, actual.memory_bytes),
    ] {
        if is_discarded {
            *wanted = actual;
        }
    }
    // An upgrade is not a resize.
    if actual.cpu_shares != wanted.cpu_shares && actual.cpu_shares == legacy_cpu_shares(spec) {
        let requested = |resources: &ResourceRequirements| resources.requests.get("cpu").map(Quantity::milli);
        let request = spec.resources.as_ref().and_then(requested);
        if reported_resources(snapshot, running).is_none_or(|reported| requested(reported) == request) {
            wanted.cpu_shares = actual.cpu_shares;
        }
    }
    // A container that was started on exclusive CPUs has no quota.
    if (actual.cpu_quota_us, actual.cpu_shares) == (0, wanted.cpu_shares)
        && crate::cpu_manager::exclusive_counts(snapshot.pod).iter().any(|(container, _)| container.name == spec.name)
    {
        wanted.cpu_quota_us = 0;
    }
    let has_cpu = (wanted.cpu_shares, wanted.cpu_quota_us) == (actual.cpu_shares, actual.cpu_quota_us);
    let has_memory = wanted.memory_bytes == actual.memory_bytes;
    // The kernel knows nothing of memory requests.
    let requests_memory = || {
        let requested = |resources: &ResourceRequirements| resources.requests.get("memory").cloned();
        let reported = reported_resources(snapshot, running).map(requested);
        reported.is_none_or(|reported| reported == spec.resources.as_ref().and_then(requested))
    };
    let restarts_for = |resource: &str| {
        let mut policies = spec.resize_policy.iter();
        policies.any(|policy| policy.resource_name == resource && policy.restart_policy == "RestartContainer")
    };
    if (!has_cpu && restarts_for("cpu")) || (restarts_for("memory") && !(has_memory && requests_memory())) {
        return Some(Change::Restart);
    }
    let updated = Resources { oom_score_adj: actual.oom_score_adj, ..wanted };
    (!has_cpu || !has_memory).then_some(Change::Update(updated))
}

/// The new memory limit, if it is stricter. Only then does usage matter: page cache can fill any limit.
pub fn lowered_memory_limit(actual: Option<Resources>, wanted: &Resources) -> Option<u64> {
    let before = actual.map(|actual| actual.memory_bytes).filter(|limit| *limit > 0).unwrap_or(i64::MAX);
    (1..before).contains(&wanted.memory_bytes).then_some(wanted.memory_bytes.unsigned_abs())
}

/// The resources in the API's status of this container.
pub fn reported_resources<'a>(snapshot: &Snapshot<'a>, running: &Container) -> Option<&'a ResourceRequirements> {
    let known = status(snapshot.pod);
    let mut statuses = known.init_container_statuses.iter().chain(&known.container_statuses);
    let reported = statuses.find(|status| status.container_id.ends_with(&running.id))?;
    reported.resources.as_ref()
}

/// Whether containers still have other resources than they should, with the error that holds it up; empty if none does.
pub fn progress(snapshot: &Snapshot) -> Option<String> {
    let mut is_changing = false;
    for container in containers(snapshot.pod) {
        let running = snapshot.state.newest(&container.name).filter(|newest| newest.is_running());
        if running.is_some_and(|running| change(snapshot, running, container).is_some()) {
            is_changing = true;
            if let Some(failure) = snapshot.failures.get(&failure_key(&container.name)) {
                return Some(failure.message.clone());
            }
        }
    }
    is_changing.then(String::new)
}

/// The message of an Event, with the resources of all containers.
pub fn event_message(pod: &Pod, what: &str, error: &str) -> String {
    let amounts = |amounts: &Amounts| {
        let entries = amounts.iter().map(|(name, amount)| (name.clone(), Value::from(amount.string.clone())));
        Value::Object(entries.collect())
    };
    let summary = |containers: &[ContainerSpec]| {
        let one = |container: &ContainerSpec| {
            let own = container.resources.clone().unwrap_or_default();
            let lists = [("limits", &own.limits), ("requests", &own.requests)].into_iter();
            let lists = lists.filter(|(_, list)| !list.is_empty()).map(|(name, list)| (name.to_owned(), amounts(list)));
            json!({ "name": container.name, "resources": Value::Object(lists.collect()) })
        };
        Value::Array(containers.iter().map(one).collect())
    };
    let spec = spec(pod);
    let mut message = serde_json::Map::new();
    if !spec.init_containers.is_empty() {
        message.insert("initContainers".to_owned(), summary(&spec.init_containers));
    }
    message.insert("containers".to_owned(), summary(&spec.containers));
    message.insert("generation".to_owned(), pod.meta().generation.into());
    if !error.is_empty() {
        message.insert("error".to_owned(), error.into());
    }
    format!("Pod resize {what}: {}", Value::Object(message))
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::ContainerResizePolicy;

    use super::*;
    use crate::pod::fixture::{PodFixture, pod};

    fn requirements(cpu: &str, memory: &str) -> Option<ResourceRequirements> {
        let list: Amounts = [("cpu", cpu), ("memory", memory)]
            .map(|(name, text)| (name.into(), Quantity { string: text.into() }))
            .into();
        Some(ResourceRequirements { requests: list.clone(), limits: list, ..Default::default() })
    }

    /// A pod that runs with 100m of CPU and 64Mi, and whose status says so.
    fn running(policy: &[(&str, &str)]) -> PodFixture {
        let mut fixture = pod(&["a"]);
        let container = &mut fixture.spec().containers[0];
        container.resources = requirements("100m", "64Mi");
        container.resize_policy = policy
            .iter()
            .map(|(name, policy)| ContainerResizePolicy {
                resource_name: (*name).into(),
                restart_policy: (*policy).into(),
            })
            .collect();
        fixture = fixture.sandbox().running("a").started(5);
        let spec = fixture.pod.spec.clone().unwrap();
        fixture.state.containers[0].resources = Some(container_resources(&spec, &spec.containers[0], 1));
        fixture.status_reported()
    }

    fn resized(mut fixture: PodFixture, cpu: &str, memory: &str) -> PodFixture {
        fixture.spec().containers[0].resources = requirements(cpu, memory);
        fixture
    }

    #[test]
    fn containers_are_updated_in_place_or_restarted_as_their_policy_says() {
        assert_eq!(running(&[]).plan(), "");
        assert_eq!(resized(running(&[]), "200m", "64Mi").plan(), "resize a to 204 20000 67108864");
        assert_eq!(resized(running(&[]), "100m", "32Mi").plan(), "resize a to 102 10000 33554432");
        let restarts = || running(&[("memory", "RestartContainer"), ("cpu", "NotRequired")]);
        assert_eq!(resized(restarts(), "200m", "64Mi").plan(), "resize a to 204 20000 67108864");
        assert_eq!(resized(restarts(), "200m", "32Mi").plan(), "stop a in 30s Resized");
    }

    #[test]
    fn legacy_shares_for_a_zero_request_are_kept_unless_the_request_has_changed() {
        let mut fixture = running(&[("cpu", "RestartContainer")]);
        let own = fixture.spec().containers[0].resources.as_mut().unwrap();
        own.requests.insert("cpu".into(), Quantity { string: "0".into() });
        let reported = own.clone();
        assert_eq!(fixture.plan(), "stop a in 30s Resized");
        fixture.pod.status.as_mut().unwrap().container_statuses[0].resources = Some(reported);
        assert_eq!(fixture.plan(), "");
    }

    /// Versions up to 0.3 started such containers with a quota.
    #[test]
    fn container_with_exclusive_cpus_is_not_resized_with_or_without_a_quota() {
        for cpu_quota_us in [0, 100_000] {
            let mut fixture = resized(running(&[]), "1", "64Mi");
            let actual = fixture.state.containers[0].resources.as_mut().unwrap();
            (actual.cpu_shares, actual.cpu_quota_us) = (1024, cpu_quota_us);
            assert_eq!(fixture.plan(), "");
        }
    }

    /// Without a memory cgroup Docker forgets the limit: the container was updated or restarted without end.
    #[test]
    fn limits_that_the_node_does_not_have_are_not_compared() {
        for policy in [&[][..], &[("memory", "RestartContainer")]] {
            let mut fixture = running(policy);
            fixture.state.containers[0].resources.as_mut().unwrap().memory_bytes = 0;
            assert_ne!(fixture.plan(), "");
            fixture.discarded_limits.memory = true;
            assert_eq!(fixture.plan(), "");
            assert_eq!(resized(fixture, "200m", "64Mi").plan(), "resize a to 204 20000 0");
        }
    }

    #[test]
    fn the_status_shows_old_resources_until_the_container_has_the_new_ones() {
        let mut fixture = resized(running(&[]), "200m", "64Mi");
        let shown = |fixture: &PodFixture| {
            let status = super::super::status::status(&fixture.snapshot());
            let container = &status.container_statuses[0];
            let condition = status.conditions.iter().find(|condition| condition.r#type == "PodResizeInProgress");
            (
                container.allocated_resources["cpu"].string.clone(),
                container.resources.as_ref().unwrap().limits["cpu"].string.clone(),
                condition.map(|condition| condition.reason.clone()),
            )
        };
        assert_eq!(shown(&fixture), ("200m".into(), "100m".into(), Some(String::new())));
        fixture = fixture.failed(&failure_key("a"), crate::pod::snapshot::FailureReason::Resize, "too small", 99);
        assert_eq!(shown(&fixture).2.as_deref(), Some("Error"));
        assert_eq!(fixture.plan(), "wake at 104", "it is tried again");
        let spec = fixture.pod.spec.clone().unwrap();
        fixture.state.containers[0].resources = Some(container_resources(&spec, &spec.containers[0], 1));
        assert_eq!(shown(&fixture), ("200m".into(), "200m".into(), None));
    }

    #[test]
    fn a_resize_is_deferred_only_if_the_pod_fits_alone() {
        let allocatable = requirements("2", "1Gi").unwrap().requests;
        let pending = |cpu: &str, other: &str| {
            let (pod, other) = (resized(running(&[]), cpu, "64Mi").pod, resized(running(&[]), other, "64Mi").pod);
            let mut admitted = admission::Admitted::default();
            admitted.set("other", Some(other.into()));
            PendingResize::of(&pod, &admitted, &allocatable)
        };
        assert_eq!(pending("1", "1"), None);
        let deferred = pending("1", "1500m").unwrap();
        let infeasible = pending("3", "1500m").unwrap();
        assert_eq!((deferred.reason, infeasible.reason), ("Deferred", "Infeasible"));
        // The event came again whenever another pod had come or gone.
        let later = pending("1", "1600m").unwrap();
        assert!(later.message != deferred.message && !later.is_news_after(Some(&deferred)));
        assert!(deferred.is_news_after(None) && deferred.is_news_after(Some(&infeasible)));
    }

    #[test]
    fn deferred_resizes_get_room_by_priority_then_class_then_age() {
        let ranked = |priority, is_guaranteed, second| {
            let mut fixture = if is_guaranteed { running(&[]) } else { pod(&["a"]) };
            fixture.spec().priority = Some(priority);
            fixture.pending_resize = Some(PendingResize::default());
            rank(&fixture.at_second(second).status_reported().pod)
        };
        let ranks = [ranked(1, false, 400), ranked(0, true, 300), ranked(0, false, 100), ranked(0, false, 200)];
        assert!(ranks.is_sorted_by(|one, next| one < next), "{ranks:?}");
    }

    #[test]
    fn other_resources_or_another_image_end_a_back_off() {
        let crashing = || {
            let mut fixture = resized(pod(&["a"]), "100m", "64Mi").sandbox().exited("a", 1);
            let hash = crate::pod::runtime_config::container_hash(&fixture.spec().containers[0]);
            let dead = &mut fixture.state.containers[0];
            (dead.failures, dead.hash, dead.resources) = (6, hash, running(&[]).state.containers[0].resources);
            fixture
        };
        assert!(crashing().plan().starts_with("wake at"));
        let mut updated = crashing();
        updated.spec().containers[0].image = "mended".into();
        for changed in [updated, resized(crashing(), "100m", "128Mi")] {
            assert_eq!(changed.plan(), "start a 1 after 1");
            assert!(!changed.status().contains("CrashLoopBackOff"));
        }
    }

    #[test]
    fn a_restarted_kubelet_finds_in_the_status_what_it_had_accepted() {
        let before = running(&[]).pod;
        let after = resized(running(&[]), "4", "64Mi").pod;
        assert!(has_same_resources(&accepted(&after), &before) && !has_same_resources(&after, &before));
        assert!(has_same_resources(&with_resources_of(&after, &before), &before));
        let mut new = after.clone();
        new.status = None;
        assert!(has_same_resources(&accepted(&new), &after), "a new pod is checked as a whole");
    }

    #[test]
    fn resources_of_the_whole_pod_are_found_in_its_status_without_overhead_and_sums() {
        let mut fixture = running(&[]);
        let whole = |cpu: &str| {
            let mut whole = requirements(cpu, "1Gi").unwrap();
            (_, _) = (whole.requests.remove("memory"), whole.limits.remove("memory"));
            Some(whole)
        };
        (fixture.spec().resources, fixture.spec().overhead) =
            (whole("1"), requirements("50m", "8Mi").unwrap().requests);
        let mut fixture = fixture.status_reported();
        assert!(has_same_resources(&fixture.pod, &accepted(&fixture.pod)));
        fixture.spec().resources = whole("2");
        assert_eq!(objects::pod::spec(&accepted(&fixture.pod)).resources, whole("1"));
    }

    #[test]
    fn resources_of_the_whole_pod_are_reported_once_its_containers_have_them() {
        let mut fixture = pod(&["a"]).sandbox().running("a");
        fixture.spec().resources = requirements("1", "64Mi");
        let spec = fixture.pod.spec.clone().unwrap();
        fixture.state.containers[0].resources = Some(container_resources(&spec, &spec.containers[0], 1));
        let limit = |fixture: &PodFixture| status(&fixture.pod).resources.as_ref().unwrap().limits["memory"].value();
        fixture = fixture.status_reported();
        fixture.spec().resources = requirements("1", "32Mi");
        fixture = fixture.status_reported();
        assert_eq!(limit(&fixture), 64 << 20);
        assert_eq!(limit(&fixture.after_plan(1).status_reported()), 32 << 20);
    }

    #[test]
    fn events_have_the_resources_of_all_containers() {
        let message = event_message(&running(&[]).pod, "started", "");
        let resources = r#"{"limits":{"cpu":"100m","memory":"64Mi"},"requests":{"cpu":"100m","memory":"64Mi"}}"#;
        let expected =
            format!(r#"Pod resize started: {{"containers":[{{"name":"a","resources":{resources}}}],"generation":0}}"#);
        assert_eq!(message, expected);
    }

    #[test]
    fn only_a_stricter_memory_limit_is_compared_with_usage() {
        let limited = |memory_bytes| Resources { memory_bytes, ..Default::default() };
        for (before, after, expected) in [(8, 4, Some(4)), (0, 4, Some(4)), (4, 4, None), (4, 8, None), (4, 0, None)] {
            assert_eq!(lowered_memory_limit(Some(limited(before)), &limited(after)), expected);
        }
    }
}
