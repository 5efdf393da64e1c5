//! The metrics of an autoscaler: what each asks for, and which decides. Pure.

use objects::resources::Amount;
use proto::k8s::{
    autoscaling::v2::{
        ContainerResourceMetricStatus, HorizontalPodAutoscalerSpec, HorizontalPodAutoscalerStatus, HpaScalingRules,
        MetricSpec, MetricStatus, MetricTarget, MetricValueStatus, ResourceMetricStatus,
    },
    resource::Quantity,
};

use super::{
    adapter_metrics::Adapters,
    replica_calculator::{Measure, PodUsage, Recommendation, Target, Tolerance, recommend},
};

/// How far a metric may be off its target, where `behavior` does not say it.
const TOLERANCE: f64 = 0.1;

/// The number of replicas that the metrics ask for, and the metric that decides.
#[derive(Clone, Debug, PartialEq)]
pub struct Proposal {
    pub replicas: i32,
    pub metric: String,
}

/// Why there is no recommendation.
#[derive(Clone, Debug, PartialEq)]
pub struct Problem {
    /// Reason and message of the condition ScalingActive.
    pub reason: &'static str,
    pub message: String,
    /// The message of the event.
    pub error: String,
}

/// One metric that cannot be used.
pub(super) struct Failure {
    pub reason: &'static str,
    pub error: String,
    /// What failed: "failed to get cpu resource metric value".
    pub context: String,
}

pub fn tolerance(spec: &HorizontalPodAutoscalerSpec) -> Tolerance {
    let of = |rules: Option<&HpaScalingRules>| {
        let own =
            rules.and_then(|rules| rules.tolerance.as_ref()).and_then(|own| proto::quantity::parse(&own.string).ok());
        own.map_or(TOLERANCE, |own| own.as_f64())
    };
    let behavior = spec.behavior.as_ref();
    Tolerance {
        down: of(behavior.and_then(|behavior| behavior.scale_down.as_ref())),
        up: of(behavior.and_then(|behavior| behavior.scale_up.as_ref())),
    }
}

/// The metric that asks for the most replicas decides. While one cannot be used, the others may add replicas but not
/// remove any.
///
/// Writes the measured values into the status, and events about metrics that cannot be used into `warnings`.
///
/// # Errors
/// Why there is no number to follow.
pub fn propose(
    metrics: &[MetricSpec],
    usage: &PodUsage<'_>,
    adapters: &Adapters<'_>,
    status: &mut HorizontalPodAutoscalerStatus,
    warnings: &mut Vec<(&'static str, String)>,
) -> Result<Proposal, Problem> {
    let mut best: Option<Proposal> = None;
    let mut failures = Vec::new();
    for metric in metrics {
        match measure(metric, usage, adapters) {
            Ok((proposal, current)) => {
                status.current_metrics.push(current);
                if best.as_ref().is_none_or(|best| proposal.replicas > best.replicas) {
                    best = Some(proposal);
                }
            }
            Err(failure) => {
                // Values keep the places of their metrics.
                status.current_metrics.push(MetricStatus::default());
                warnings.push((failure.reason, failure.error.clone()));
                failures.push(failure);
            }
        }
    }
    let Some(first) = failures.first() else { return Ok(best.unwrap_or_else(|| unchanged(usage))) };
    let (failed, all) = (failures.len(), metrics.len());
    match best.filter(|best| best.replicas >= usage.replicas) {
        Some(best) => Ok(best),
        None => Err(Problem {
            reason: first.reason,
            message: format!("the HPA was unable to compute the replica count: {}", first.error),
            error: format!(
                "invalid metrics ({failed} invalid out of {all}), first error is: {}: {}",
                first.context, first.error
            ),
        }),
    }
}

/// For an autoscaler without metrics, which the API does not accept.
fn unchanged(usage: &PodUsage<'_>) -> Proposal {
    Proposal { replicas: usage.replicas, metric: String::new() }
}

/// What one metric asks for, and its value.
fn measure(
    metric: &MetricSpec,
    usage: &PodUsage<'_>,
    adapters: &Adapters<'_>,
) -> Result<(Proposal, MetricStatus), Failure> {
    if let Some(source) = &metric.resource {
        let measure = Measure { resource: &source.name, container: "" };
        let context = format!("failed to get {} resource metric value", source.name);
        let found = resource(measure, source.target.as_ref(), usage);
        let (proposal, current) =
            found.map_err(|error| Failure { reason: "FailedGetResourceMetric", error, context })?;
        let resource = Some(ResourceMetricStatus { name: source.name.clone(), current: Some(current) });
        return Ok((proposal, MetricStatus { r#type: metric.r#type.clone(), resource, ..Default::default() }));
    }
    if let Some(source) = &metric.container_resource {
        let measure = Measure { resource: &source.name, container: &source.container };
        let context = format!("failed to get {} container metric value", source.container);
        let found = resource(measure, source.target.as_ref(), usage);
        let (proposal, current) =
            found.map_err(|error| Failure { reason: "FailedGetContainerResourceMetric", error, context })?;
        let (name, container) = (source.name.clone(), source.container.clone());
        let container_resource = Some(ContainerResourceMetricStatus { name, container, current: Some(current) });
        return Ok((
            proposal,
            MetricStatus { r#type: metric.r#type.clone(), container_resource, ..Default::default() },
        ));
    }
    adapters.measure(metric, usage)
}

fn resource(
    measure: Measure<'_>,
    target: Option<&MetricTarget>,
    usage: &PodUsage<'_>,
) -> Result<(Proposal, MetricValueStatus), String> {
    let Measure { resource, container } = measure;
    let target = target.cloned().unwrap_or_default();
    let average = target.average_value.as_ref().and_then(Amount::of);
    let (wanted, kind, metric) = match (average, target.average_utilization) {
        (Some(average), _) => (Target::AverageMilli(average.milli_value()), "usage", format!("{resource} resource")),
        (None, Some(percent)) => {
            let of = if container.is_empty() { "resource" } else { "container resource" };
            let metric = format!("{resource} {of} utilization (percentage of request)");
            (Target::Utilization(percent), "utilization", metric)
        }
        (None, None) => {
            let error = "invalid resource metric source: neither an average utilization target nor an average value \
                         (usage) target was set";
            return Err(error.to_owned());
        }
    };
    let found =
        recommend(usage, measure, wanted).map_err(|error| format!("failed to get {resource} {kind}: {error}"))?;
    let Recommendation { replicas, utilization, average_milli } = found;
    let current = MetricValueStatus {
        average_value: Some(quantity(resource, average_milli)),
        average_utilization: utilization,
        ..Default::default()
    };
    Ok((Proposal { replicas, metric }, current))
}

/// Memory is written in powers of 1024, as the metrics are.
fn quantity(resource: &str, milli: i64) -> Quantity {
    match resource {
        "memory" if milli % 1000 == 0 => Amount::bytes(u64::try_from(milli / 1000).unwrap_or(0)).quantity(),
        _ => Amount::milli(milli).quantity(),
    }
}
