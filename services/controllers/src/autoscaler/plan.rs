//! Plans the replicas and the status of an autoscaler by the measured usage. Pure.
//!
//! It looks at its metrics every 15 seconds. A look that changes the number of replicas writes that number only; the
//! status follows in the next plan, which knows whether it was accepted.
//!
//! Only the condition `ScaledToZero` is written before: a workload that was left at zero without it would never start again.

use std::sync::Arc;

use api_client::{Target, events::WARNING};
use controller_runtime::{Action, action::Write};
use jiff::{SignedDuration, Timestamp};
use objects::{condition, reason, selector::Labels};
use process_runtime::clock::later;
use proto::{
    Kind, Object,
    k8s::{
        autoscaling::{
            v1::Scale,
            v2::{HorizontalPodAutoscaler, HorizontalPodAutoscalerSpec, HorizontalPodAutoscalerStatus, MetricSpec},
        },
        core::v1::Pod,
        metrics::v1beta1::PodMetrics,
    },
};

use super::{
    adapter::Values,
    adapter_metrics::Adapters,
    behavior::{History, normalize},
    metrics::{self, Proposal},
    replica_calculator::PodUsage,
    status,
};
use crate::time::api_time;

/// Time between two looks at the metrics.
const INTERVAL: SignedDuration = SignedDuration::from_secs(15);

/// Everything a plan depends on.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub autoscaler: Arc<HorizontalPodAutoscaler>,
    pub target: TargetState,
    /// The pods of the target.
    pub pods: Vec<Arc<Pod>>,
    /// All autoscalers that select these pods, if there are several.
    pub rivals: Vec<String>,
    pub memory: AutoscalerState,
    pub now: Timestamp,
}

/// The scale of the target and the usage of its pods, or the error messages of the API server.
#[derive(Clone, Debug)]
pub struct TargetState {
    pub scale: Result<ScaleTarget, String>,
    pub usage: Result<Vec<PodMetrics>, String>,
    /// The values of those metrics that adapters serve.
    pub adapters: Vec<(MetricSpec, Values)>,
}

/// The scale of the target, and where it is written.
#[derive(Clone, Debug, PartialEq)]
pub struct ScaleTarget {
    pub target: Target,
    pub scale: Scale,
}

impl ScaleTarget {
    /// The labels of the target's pods, as text; empty where it has none.
    pub fn selector(&self) -> &str {
        self.scale.status.as_ref().map_or("", |status| &status.selector)
    }
}

/// The state of an autoscaler between plans.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AutoscalerState {
    /// The last look at the metrics: when, and for which spec.
    looked: Option<(Timestamp, Option<HorizontalPodAutoscalerSpec>)>,
    history: History,
    /// The status after a change of the number of replicas, until it is written.
    unwritten: Option<HorizontalPodAutoscalerStatus>,
}

/// The result of a look at the metrics.
struct Decision {
    /// As it is where nothing is scaled.
    status: HorizontalPodAutoscalerStatus,
    /// What the metrics ask for, before any limit.
    recommendation: Option<i32>,
    rescale: Option<Rescale>,
    /// Reasons and messages of events.
    warnings: Vec<(&'static str, String)>,
}

struct Rescale {
    from: i32,
    to: i32,
    reason: String,
}

impl AutoscalerState {
    /// Whether it is time to look at the metrics. A new spec is followed at once.
    pub fn is_due(&self, autoscaler: &HorizontalPodAutoscaler, now: Timestamp) -> bool {
        let is_waiting = |(at, spec): &(Timestamp, _)| *spec == autoscaler.spec && now < later(*at, INTERVAL);
        self.unwritten.is_none() && !self.looked.as_ref().is_some_and(is_waiting)
    }

    fn next_look(&self, now: Timestamp) -> Timestamp {
        self.looked.as_ref().map_or(now, |(at, _)| later(*at, INTERVAL))
    }
}

pub fn plan(snapshot: &Snapshot) -> Vec<Action> {
    let Snapshot { autoscaler, memory, now, .. } = snapshot;
    if let Some(status) = &memory.unwritten {
        let written = status::update(autoscaler, status.clone());
        return written.into_iter().chain([Action::WakeAt(memory.next_look(*now))]).collect();
    }
    if !memory.is_due(autoscaler, *now) {
        return vec![Action::WakeAt(memory.next_look(*now))];
    }
    let Decision { mut status, rescale, warnings, .. } = decide(snapshot);
    if needs_zero_condition(autoscaler, rescale.as_ref()) {
        status::set_scaled_to_zero(&mut status, true, *now);
        return status::update(autoscaler, status).into_iter().chain([Action::WakeAt(*now)]).collect();
    }
    let warning = |(reason, message)| Action::event(&**autoscaler, WARNING, reason, message);
    let mut actions: Vec<Action> = warnings.into_iter().map(warning).collect();
    match (rescale, &snapshot.target.scale) {
        // Look again at once: the status has to follow.
        (Some(rescale), Ok(target)) => actions.extend([scale(autoscaler, target, &rescale), Action::WakeAt(*now)]),
        _ => {
            actions.extend(status::update(autoscaler, status));
            actions.push(Action::WakeAt(later(*now, INTERVAL)));
        }
    }
    actions
}

/// What is known after the plan was carried out. `refusal` is the message of what the API refused.
pub fn remember(snapshot: &Snapshot, refusal: Option<&str>) -> AutoscalerState {
    let Snapshot { autoscaler, memory, now, .. } = snapshot;
    let mut memory = memory.clone();
    if memory.unwritten.is_some() {
        memory.unwritten = None;
        return memory;
    }
    if !memory.is_due(autoscaler, *now) {
        return memory;
    }
    let Decision { mut status, recommendation, rescale, .. } = decide(snapshot);
    if needs_zero_condition(autoscaler, rescale.as_ref()) {
        return memory;
    }
    memory.looked = Some((*now, autoscaler.spec.clone()));
    memory.history.prune(*now);
    if memory.history.recommendations.is_empty() {
        // What runs now counts as recommended: a new controller does not scale down at once.
        memory.history.recommendations.extend(snapshot.replicas().map(|replicas| (*now, replicas)));
    }
    memory.history.recommendations.extend(recommendation.map(|replicas| (*now, replicas)));
    let Some(Rescale { from, to, .. }) = rescale else { return memory };
    if let Some(error) = refusal {
        let message = format!("the HPA controller was unable to update the target scale: {error}");
        status::set(&mut status, condition::ABLE_TO_SCALE, false, "FailedUpdateScale", message, *now);
        if to == 0 {
            status::set_scaled_to_zero(&mut status, false, *now);
        }
    } else {
        let message = format!("the HPA controller was able to update the target scale to {to}");
        status::set(&mut status, condition::ABLE_TO_SCALE, true, "SucceededRescale", message, *now);
        if from == 0 || to == 0 {
            status::set_scaled_to_zero(&mut status, to == 0, *now);
        }
        (status.desired_replicas, status.last_scale_time) = (to, Some(api_time(*now)));
        memory.history.changes.push((*now, to - from));
    }
    memory.unwritten = Some(status);
    memory
}

fn needs_zero_condition(autoscaler: &HorizontalPodAutoscaler, rescale: Option<&Rescale>) -> bool {
    rescale.is_some_and(|rescale| rescale.to == 0) && !autoscaler.status.as_ref().is_some_and(status::is_scaled_to_zero)
}

impl Snapshot {
    /// The replicas that are wanted now.
    fn replicas(&self) -> Option<i32> {
        let target = self.target.scale.as_ref().ok()?;
        Some(target.scale.spec.as_ref().map_or(0, |spec| spec.replicas))
    }

    /// The replicas that exist.
    fn existing_replicas(&self) -> i32 {
        let status = self.target.scale.as_ref().ok().and_then(|target| target.scale.status.as_ref());
        status.map_or(0, |status| status.replicas)
    }
}

fn scale(autoscaler: &HorizontalPodAutoscaler, target: &ScaleTarget, rescale: &Rescale) -> Action {
    let mut scale = target.scale.clone();
    scale.spec.get_or_insert_default().replicas = rescale.to;
    let write = Write {
        target: target.target.clone(),
        object: Object::of(&scale),
        remark: format!("New size: {}; reason: {}", rescale.to, rescale.reason),
        telling: None,
    };
    Action::Update(write).with_event(
        autoscaler,
        ("SuccessfulRescale", "{remark}"),
        ("FailedRescale", "{remark}; error: {error}"),
    )
}

fn decide(snapshot: &Snapshot) -> Decision {
    let Snapshot { autoscaler, now, .. } = snapshot;
    let mut status = autoscaler.status.clone().unwrap_or_default();
    // Autoscalers that version 0.3 stored have no generation until their spec changes.
    status.observed_generation =
        autoscaler.metadata.as_ref().map(|meta| meta.generation).filter(|generation| *generation > 0);
    let spec = autoscaler.spec.clone().unwrap_or_default();
    let mut warnings = Vec::new();
    let current = match &snapshot.target.scale {
        Ok(_) => snapshot.replicas().unwrap_or(0),
        Err(error) => {
            let message = format!("the HPA controller was unable to get the target's current scale: {error}");
            status::set(&mut status, condition::ABLE_TO_SCALE, false, "FailedGetScale", message, *now);
            warnings.push(("FailedGetScale", error.clone()));
            return Decision { status, recommendation: None, rescale: None, warnings };
        }
    };
    let message = "the HPA controller was able to get the target's current scale";
    status::set(&mut status, condition::ABLE_TO_SCALE, true, "SucceededGetScale", message, *now);
    (status.current_replicas, status.current_metrics) = (current, Vec::new());

    let is_scaled_to_zero = status::is_scaled_to_zero(&status);
    if current > 0 && is_scaled_to_zero {
        // Somebody else has added replicas.
        status::set_scaled_to_zero(&mut status, false, *now);
    }
    if current == 0 && !is_scaled_to_zero {
        let message = "scaling is disabled since the replica count of the target is zero";
        status::set(&mut status, condition::SCALING_ACTIVE, false, reason::SCALING_DISABLED, message, *now);
        status.desired_replicas = 0;
        return Decision { status, recommendation: None, rescale: None, warnings };
    }
    let min = spec.min_replicas.unwrap_or(1);
    if current > spec.max_replicas || current < min {
        let (to, reason) = match current > spec.max_replicas {
            true => (spec.max_replicas, "Current number of replicas above Spec.MaxReplicas"),
            false => (min, "Current number of replicas below Spec.MinReplicas"),
        };
        let rescale = Some(Rescale { from: current, to, reason: reason.to_owned() });
        return Decision { status, recommendation: None, rescale, warnings };
    }

    let usage = PodUsage {
        pods: &snapshot.pods,
        metrics: snapshot.target.usage.as_deref().map_err(String::as_str),
        replicas: current,
        existing: snapshot.existing_replicas(),
        tolerance: metrics::tolerance(&spec),
        now: *now,
    };
    let proposed = match selector_problem(snapshot, &mut warnings) {
        Some(problem) => Err(problem),
        None => {
            let adapters = Adapters { namespace: &autoscaler.meta().namespace, values: &snapshot.target.adapters };
            metrics::propose(&spec.metrics, &usage, &adapters, &mut status, &mut warnings)
        }
    };
    let Proposal { replicas: wanted, metric } = match proposed {
        Ok(proposal) => proposal,
        Err(metrics::Problem { reason, message, error }) => {
            status::set(&mut status, condition::SCALING_ACTIVE, false, reason, message, *now);
            warnings.push(("FailedComputeMetricsReplicas", error));
            return Decision { status, recommendation: None, rescale: None, warnings };
        }
    };
    let message = format!("the HPA was able to successfully calculate a replica count from {metric}");
    status::set(&mut status, condition::SCALING_ACTIVE, true, "ValidMetricFound", message, *now);

    let mut history = snapshot.memory.history.clone();
    if history.recommendations.is_empty() {
        history.recommendations.push((*now, current));
    }
    let normalized = normalize(&spec, &history, current, wanted, *now);
    let (reason, message) = normalized.able_to_scale;
    status::set(&mut status, condition::ABLE_TO_SCALE, true, reason, message, *now);
    let (reason, message) = normalized.scaling_limited;
    status::set(&mut status, condition::SCALING_LIMITED, normalized.is_limited, reason, message, *now);
    let reason = if wanted > current { format!("{metric} above target") } else { "All metrics below target".into() };
    let rescale =
        (normalized.replicas != current).then_some(Rescale { from: current, to: normalized.replicas, reason });
    if rescale.is_none() {
        status.desired_replicas = current;
    }
    Decision { status, recommendation: Some(wanted), rescale, warnings }
}

/// Why the pods of the target cannot be told from others.
fn selector_problem(snapshot: &Snapshot, warnings: &mut Vec<(&'static str, String)>) -> Option<metrics::Problem> {
    let selector = snapshot.target.scale.as_ref().ok()?.selector();
    let (event, reason, message, error) = if selector.is_empty() {
        let message = "the HPA target's scale is missing a selector".to_owned();
        ("SelectorRequired", "InvalidSelector", message, "selector is required".to_owned())
    } else if let Err(error) = Labels::parse(selector) {
        let error = format!("couldn't convert selector into a corresponding internal selector object: {error}");
        ("InvalidSelector", "InvalidSelector", error.clone(), error)
    } else if !snapshot.rivals.is_empty() {
        let rivals = snapshot.rivals.join(" ");
        let error = format!("pods by selector {selector} are controlled by multiple HPAs: [{rivals}]");
        (reason::AMBIGUOUS_SELECTOR, reason::AMBIGUOUS_SELECTOR, error.clone(), error)
    } else {
        return None;
    };
    warnings.push((event, error.clone()));
    Some(metrics::Problem { reason, message, error })
}
