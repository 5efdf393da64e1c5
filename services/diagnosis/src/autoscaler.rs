//! Why a HorizontalPodAutoscaler does not scale.

use model::condition::find;
use proto::k8s::autoscaling::v2::HorizontalPodAutoscaler;

use crate::{
    remedies::{argument, set_at},
    report::ObjectRef,
    snapshot::Snapshot,
    steps::{Cause, Steps, quoted},
};

pub fn explain(_: &Snapshot, autoscaler: &HorizontalPodAutoscaler, steps: &mut Steps) -> Option<Cause> {
    let (object, spec) = (ObjectRef::of(autoscaler), autoscaler.spec.clone().unwrap_or_default());
    let status = autoscaler.status.clone().unwrap_or_default();
    let target = spec.scale_target_ref.clone().unwrap_or_default();
    let target = ObjectRef {
        api_version: target.api_version,
        kind: target.kind,
        namespace: object.namespace.clone(),
        name: target.name,
    };
    let is = |kind: &str, wanted: &str| find(&status.conditions, kind).filter(|condition| condition.status == wanted);
    if status.conditions.is_empty() {
        steps.problem(object.clone(), "has no status yet");
        return Some(Cause::normal(format!("{object} is new: autoscalers are evaluated every 15 seconds.")));
    }
    if let Some(unable) = is("AbleToScale", "False") {
        steps.problem(object.clone(), format!("cannot scale {target}"));
        steps.evidence(&unable.message);
        let text = match unable.message.contains("not found") {
            true => format!("{object} scales nothing: {target} does not exist."),
            false => format!("{object} cannot scale {target}: {}.", quoted(&unable.message)),
        };
        return Some(Cause::new(text).run("Correct spec.scaleTargetRef", format!("stay edit {}", argument(&object))));
    }
    if let Some(inactive) = is("ScalingActive", "False") {
        steps.problem(object.clone(), format!("has no metrics by which to scale {target}: {}", inactive.reason));
        steps.evidence(&inactive.message);
        return Some(without_metrics(&object, &target, &inactive.reason, &inactive.message));
    }
    if let Some(limited) = is("ScalingLimited", "True") {
        let (min, max) = (spec.min_replicas.unwrap_or(1), spec.max_replicas);
        steps.problem(object.clone(), format!("scales {target} between {min} and {max} replicas: {}", limited.reason));
        steps.evidence(&limited.message);
        return Some(at_limit(&object, &target, &limited.reason, min, max));
    }
    steps.ok(object, format!("keeps {target} at {} replicas, as its metrics ask for", status.current_replicas));
    None
}

fn at_limit(object: &ObjectRef, target: &ObjectRef, reason: &str, min: i32, max: i32) -> Cause {
    let patch = |field: &str| {
        let patch = format!(r#"'{{"spec":{{"{field}":NUMBER}}}}'"#);
        format!("stay patch {} --type=merge -p {patch}", argument(object))
    };
    match reason {
        "TooManyReplicas" => {
            Cause::new(format!("{object} has reached its maximum of {max} replicas, and {target} needs more."))
                .run("Raise the maximum", patch("maxReplicas"))
        }
        "TooFewReplicas" => {
            Cause::normal(format!("{object} keeps its minimum of {min} replicas, although {target} needs fewer."))
                .run("Lower the minimum", patch("minReplicas"))
        }
        _ => Cause::normal(format!("{object} changes {target} no faster than its spec.behavior allows.")),
    }
}

fn without_metrics(object: &ObjectRef, target: &ObjectRef, reason: &str, message: &str) -> Cause {
    if reason == "ScalingDisabled" {
        return Cause::new(format!("{object} does nothing because {target} is scaled to 0."))
            .run("Start it with one replica", format!("stay scale {} --replicas=1", argument(target)));
    }
    if reason == "AmbiguousSelector" {
        return Cause::new(format!(
            "{object} does nothing because another HorizontalPodAutoscaler scales the same pods."
        ))
        .run("Find it, and delete one of them", format!("stay get hpa -n {}", object.namespace));
    }
    if let Some((_, rest)) = message.split_once("missing request for ") {
        let resource = rest.split(' ').next().unwrap_or_default();
        let container = rest.split_once("in container ").and_then(|(_, rest)| rest.split(' ').next()).unwrap_or("*");
        return Cause::new(format!(
            "{object} cannot compute the utilization of {target}: its container {container:?} requests no {resource}."
        ))
        .with([set_at(
            target,
            "Request what a pod needs",
            "resources",
            &format!("-c {container} --requests={resource}=AMOUNT"),
        )]);
    }
    if message.contains("did not receive metrics") || message.contains("no metrics returned") {
        return Cause::new(format!("{object} has no metrics of the pods of {target}: none is ready, or all are new."))
            .run("See whether they work", format!("stay why {}", argument(target)));
    }
    if matches!(reason, "FailedGetPodsMetric" | "FailedGetObjectMetric" | "FailedGetExternalMetric") {
        return Cause::new(format!("{object} follows a metric that no adapter serves: {}.", quoted(message)))
            .advise("Install an adapter for it, such as prometheus-adapter or KEDA")
            .advise("Or follow CPU or memory, which need none");
    }
    Cause::new(format!("{object} cannot compute a number of replicas: {}.", quoted(message)))
        .run("See whether there are metrics", format!("stay top pods -n {}", object.namespace))
}
