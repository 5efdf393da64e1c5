//! Why a HorizontalPodAutoscaler does not scale.

use objects::{
    condition::{self, find},
    meta::controller_of,
    pod::{is_live, is_ready, is_sidecar, spec},
    reason,
    resources::pod_requests,
    selector::Labels,
};
use proto::{
    Kind,
    k8s::{
        apps::v1::{Deployment, ReplicaSet, StatefulSet},
        autoscaling::v2::{HorizontalPodAutoscaler, MetricSpec},
        core::v1::{Container, Pod, ReplicationController},
    },
};
use shell_command::command;

use crate::{
    remedies::{argument, set_at},
    report::ObjectRef,
    snapshot::{Found, Snapshot},
    steps::{Cause, Steps, quoted},
};

/// Until then, a pod may not have been measured.
const NEW_SECONDS: i64 = 60;

pub fn explain(snapshot: &Snapshot, autoscaler: &HorizontalPodAutoscaler, steps: &mut Steps) -> Option<Cause> {
    let (object, spec) = (ObjectRef::of(autoscaler), autoscaler.spec.clone().unwrap_or_default());
    let status = autoscaler.status.clone().unwrap_or_default();
    let target = spec.scale_target_ref.clone().unwrap_or_default();
    let target = ObjectRef::new(&target.api_version, &target.kind, &object.namespace, &target.name);
    let is = |kind: &str, wanted: &str| find(&status.conditions, kind).filter(|condition| condition.status == wanted);
    if status.conditions.is_empty() {
        steps.problem(object.clone(), "has no status yet");
        return Some(Cause::normal(format!("{object} is new: autoscalers are evaluated every 15 seconds.")));
    }
    if let Some(unable) = is(condition::ABLE_TO_SCALE, condition::FALSE) {
        steps.problem(object.clone(), format!("cannot scale {target}"));
        steps.evidence(&unable.message);
        let text = match matches!(selector(snapshot, &target), Selector::NoTarget) {
            true => format!("{object} has nothing to scale: {target} does not exist."),
            false => format!("{object} cannot scale {target}: {}.", quoted(&unable.message)),
        };
        return Some(Cause::new(text).run("Correct spec.scaleTargetRef", command!("stay edit {}", argument(&object))));
    }
    if let Some(inactive) = is(condition::SCALING_ACTIVE, condition::FALSE) {
        steps.problem(object.clone(), format!("has no metrics for scaling {target}: {}", inactive.reason));
        steps.evidence(&inactive.message);
        return Some(without_metrics(snapshot, &spec.metrics, &object, &target, &inactive.reason, &inactive.message));
    }
    if let Some(limited) = is(condition::SCALING_LIMITED, condition::TRUE) {
        let (min, max) = (spec.min_replicas.unwrap_or(1), spec.max_replicas);
        steps.problem(object.clone(), format!("scales {target} between {min} and {max} replicas: {}", limited.reason));
        steps.evidence(&limited.message);
        return Some(at_limit(&object, &target, &limited.reason, min, max));
    }
    steps
        .ok(object, format!("is keeping {target} at {} replicas, as required by its metrics", status.current_replicas));
    None
}

fn at_limit(object: &ObjectRef, target: &ObjectRef, reason: &str, min: i32, max: i32) -> Cause {
    let patch = |field: &str| {
        let patch = format!(r#"{{"spec":{{"{field}":NUMBER}}}}"#);
        command!("stay patch {} --type=merge -p {}", argument(object), patch)
    };
    match reason {
        reason::TOO_MANY_REPLICAS => {
            Cause::new(format!("{object} has reached its maximum of {max} replicas, and {target} needs more."))
                .run("Raise the maximum number of replicas", patch("maxReplicas"))
        }
        reason::TOO_FEW_REPLICAS => {
            Cause::normal(format!("{object} is at its minimum of {min} replicas, although {target} needs fewer."))
                .run("Lower the minimum number of replicas", patch("minReplicas"))
        }
        _ => Cause::normal(format!("{object} is scaling {target} at the maximum rate that its spec.behavior allows.")),
    }
}

fn without_metrics(
    snapshot: &Snapshot,
    metrics: &[MetricSpec],
    object: &ObjectRef,
    target: &ObjectRef,
    reason: &str,
    message: &str,
) -> Cause {
    if reason == reason::SCALING_DISABLED {
        return Cause::new(format!("{object} is inactive because {target} is scaled to 0."))
            .run("Scale the workload up to one replica", command!("stay scale {} --replicas=1", argument(target)));
    }
    if reason == reason::AMBIGUOUS_SELECTOR {
        return Cause::new(format!(
            "{object} is inactive because another HorizontalPodAutoscaler scales the same pods."
        ))
        .run(
            "List the autoscalers and delete one of the two that conflict",
            command!("stay get hpa -n {}", object.namespace),
        );
    }
    let pods = pods_of(snapshot, target);
    if let Some((container, resource)) =
        pods.iter().flatten().find_map(|pod| metrics.iter().find_map(|metric| missing_request(pod, metric)))
    {
        return Cause::new(format!(
            "{object} cannot compute the utilization of {target}: container {container:?} does not request any {resource}."
        ))
        .with([set_at(
            target,
            "Set a resource request",
            "resources",
            command!("-c {} --requests={}=AMOUNT", container, resource),
        )]);
    }
    let is_new =
        |pod: &Pod| pod.meta().creation_timestamp.is_some_and(|time| snapshot.now - time.seconds < NEW_SECONDS);
    let needs_adapter = matches!(
        reason,
        reason::FAILED_GET_PODS_METRIC | reason::FAILED_GET_OBJECT_METRIC | reason::FAILED_GET_EXTERNAL_METRIC
    );
    if !needs_adapter && pods.is_some_and(|pods| pods.iter().all(|pod| !is_ready(pod) || is_new(pod))) {
        // If the pods are broken, that is the workload's problem.
        return Cause::normal(format!(
            "{object} has no metrics for the pods of {target}: either none of them is ready or they have all just started."
        ))
        .run("Check the pods", command!("stay why {}", argument(target)));
    }
    if needs_adapter {
        return Cause::new(format!("{object} uses a metric that no adapter serves: {}.", quoted(message)))
            .advise("Install an adapter for the metric, such as prometheus-adapter or KEDA")
            .advise("Or scale on CPU or memory usage, which does not require an adapter");
    }
    Cause::new(format!("{object} cannot compute the replica count: {}.", quoted(message)))
        .run("Check that metrics are available", command!("stay top pods -n {}", object.namespace))
}

/// How the pods of an autoscaler's target are found.
enum Selector {
    Labels(Labels),
    NoTarget,
    /// The target is a custom resource, or may not be read.
    Unknown,
}

fn selector(snapshot: &Snapshot, target: &ObjectRef) -> Selector {
    fn of<K>(found: Found<'_, K>, labels: fn(&K) -> Option<Labels>) -> Selector {
        match found {
            Found::Present(object) => labels(object).map_or(Selector::Unknown, Selector::Labels),
            Found::Absent => Selector::NoTarget,
            Found::Unknown => Selector::Unknown,
        }
    }
    let ObjectRef { api_version, kind, namespace, name } = target;
    match (api_version.as_str(), kind.as_str()) {
        (Deployment::API_VERSION, Deployment::KIND) => {
            of(snapshot.get::<Deployment>(namespace, name), |it| Labels::of(it.spec.as_ref()?.selector.as_ref()).ok())
        }
        (ReplicaSet::API_VERSION, ReplicaSet::KIND) => {
            of(snapshot.get::<ReplicaSet>(namespace, name), |it| Labels::of(it.spec.as_ref()?.selector.as_ref()).ok())
        }
        (StatefulSet::API_VERSION, StatefulSet::KIND) => {
            of(snapshot.get::<StatefulSet>(namespace, name), |it| Labels::of(it.spec.as_ref()?.selector.as_ref()).ok())
        }
        (ReplicationController::API_VERSION, ReplicationController::KIND) => {
            of(snapshot.get::<ReplicationController>(namespace, name), |it| {
                Some(Labels::exactly(&it.spec.as_ref()?.selector))
            })
        }
        _ => Selector::Unknown,
    }
}

/// The pods of the target; without its selector, those that it controls.
fn pods_of<'a>(snapshot: &'a Snapshot, target: &ObjectRef) -> Option<Vec<&'a Pod>> {
    let selector = selector(snapshot, target);
    let pods = snapshot.list::<Pod>(&target.namespace)?.into_iter().map(|pod| &**pod).filter(|pod| is_live(pod));
    Some(match selector {
        Selector::Labels(labels) => pods.filter(|pod| labels.matches(&pod.meta().labels)).collect(),
        Selector::NoTarget | Selector::Unknown => {
            let own: Vec<&Pod> = pods.filter(|pod| controls(snapshot, target, pod)).collect();
            (!own.is_empty()).then_some(own)?
        }
    })
}

/// Whether the target is the controller of the pod, or of a workload above it.
fn controls(snapshot: &Snapshot, target: &ObjectRef, pod: &Pod) -> bool {
    const DEPTH_MAX: usize = 3;
    let namespace = &target.namespace;
    let owners = std::iter::successors(controller_of(pod.meta()), |owner| {
        controller_of(match owner.kind.as_str() {
            ReplicaSet::KIND => snapshot.get::<ReplicaSet>(namespace, &owner.name).present()?.meta(),
            Deployment::KIND => snapshot.get::<Deployment>(namespace, &owner.name).present()?.meta(),
            StatefulSet::KIND => snapshot.get::<StatefulSet>(namespace, &owner.name).present()?.meta(),
            _ => return None,
        })
    });
    owners.take(DEPTH_MAX).any(|owner| owner.kind == target.kind && owner.name == target.name)
}

/// Utilization is a share of the request: a container that has none, and the resource.
fn missing_request<'a>(pod: &'a Pod, metric: &'a MetricSpec) -> Option<(&'a str, &'a str)> {
    let (resource, target, only) = match (&metric.resource, &metric.container_resource) {
        (Some(source), _) => (&source.name, &source.target, None),
        (_, Some(source)) => (&source.name, &source.target, Some(&source.container)),
        _ => return None,
    };
    let has_own = spec(pod).resources.as_ref().is_some_and(|whole| !whole.requests.is_empty());
    let is_requested = only.is_none() && has_own && pod_requests(pod).0.contains_key(resource);
    if is_requested || target.as_ref()?.average_utilization.is_none() {
        return None;
    }
    let lacks = |container: &&Container| {
        only.is_none_or(|only| *only == container.name)
            && container.resources.as_ref().is_none_or(|own| !own.requests.contains_key(resource))
    };
    let sidecars = spec(pod).init_containers.iter().filter(|container| is_sidecar(container));
    Some((&spec(pod).containers.iter().chain(sidecars).find(lacks)?.name, resource))
}
