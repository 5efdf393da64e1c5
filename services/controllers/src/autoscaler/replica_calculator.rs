//! How many replicas a metric asks for, where some pods are not ready or not measured. Pure.
//!
//! The arithmetic is Kubernetes': pods without a measurement count as idle before scaling up, and as busy before
//! scaling down.

use std::{collections::BTreeMap, sync::Arc};

use jiff::{SignedDuration, Timestamp};
use objects::{
    condition::{self, is_true},
    pod::{is_deleting, is_sidecar, phase, spec, status},
    resources::{Amount, pod_requests},
};
use process_runtime::clock::later;
use proto::{
    Kind,
    k8s::{core::v1::Pod, metrics::v1beta1::PodMetrics},
};

use super::adapter::MetricValue;
use crate::time::instant;

/// A container may need this long to start, and much CPU time for it.
const CPU_INITIALIZATION: SignedDuration = SignedDuration::from_secs(300);
/// A pod that was not ready within this time after its start has never been ready.
const READINESS_DELAY: SignedDuration = SignedDuration::from_secs(30);
/// A shorter window is that of a kubelet's first measurement of a container.
const FULL_WINDOW_MIN: SignedDuration = SignedDuration::from_secs(10);

/// The pods of a target, and what was measured of them.
pub struct PodUsage<'a> {
    pub pods: &'a [Arc<Pod>],
    /// Why there are no metrics, if there are none.
    pub metrics: Result<&'a [PodMetrics], &'a str>,
    /// The replicas that are wanted now.
    pub replicas: i32,
    /// The replicas that exist.
    pub existing: i32,
    pub tolerance: Tolerance,
    pub now: Timestamp,
}

/// How far a metric may be off its target, as a part of it, before the number of replicas changes.
#[derive(Clone, Copy, Debug)]
pub struct Tolerance {
    pub down: f64,
    pub up: f64,
}

/// A metric: the usage of a resource by a container or by the whole pod.
#[derive(Clone, Copy, Debug)]
pub struct Measure<'a> {
    /// "cpu" or "memory"
    pub resource: &'a str,
    /// Empty: the whole pod.
    pub container: &'a str,
}

/// What the mean over the pods should be.
#[derive(Clone, Copy, Debug)]
pub enum Target {
    /// Percent of the requests.
    Utilization(i32),
    /// Thousandths of the resource's unit.
    AverageMilli(i64),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Recommendation {
    pub replicas: i32,
    /// The mean that was measured, in percent of the requests.
    pub utilization: Option<i32>,
    pub average_milli: i64,
}

/// One measurement of one pod.
struct Sample {
    milli: i64,
    at: Timestamp,
    window: SignedDuration,
}

impl Tolerance {
    fn covers(self, ratio: f64) -> bool {
        (1.0 - self.down..=1.0 + self.up).contains(&ratio)
    }
}

/// The number of replicas that brings the metric to its target.
///
/// # Errors
/// Kubernetes' message about the missing metrics.
pub(crate) fn recommend(usage: &PodUsage<'_>, measure: Measure<'_>, target: Target) -> Result<Recommendation, String> {
    let mut samples = samples(usage, measure)?;
    // Load that has just moved to a new pod is still in the longer means of the others, and would count twice.
    if measure.resource == "cpu" && samples.values().any(|sample| sample.window >= FULL_WINDOW_MIN) {
        samples.retain(|_, sample| sample.window >= FULL_WINDOW_MIN);
    }
    recommend_by(usage, &samples, measure, target)
}

/// As [`recommend`], by a metric that an adapter has measured of each pod.
///
/// # Errors
/// As [`recommend`].
pub(crate) fn recommend_by_values(
    usage: &PodUsage<'_>,
    values: &[MetricValue],
    average_milli: i64,
) -> Result<Recommendation, String> {
    let sample = |value: &MetricValue| {
        (value.object.clone(), Sample { milli: value.milli, at: usage.now, window: SignedDuration::ZERO })
    };
    let samples = values.iter().map(sample).collect();
    recommend_by(usage, &samples, Measure { resource: "", container: "" }, Target::AverageMilli(average_milli))
}

/// The number of replicas for a metric that is not of pods: its value grows with the work of all of them.
///
/// # Errors
/// There are no pods.
pub(crate) fn recommend_by_total(usage: &PodUsage<'_>, milli: i64, target_milli: i64) -> Result<i32, String> {
    let ratio = milli as f64 / target_milli as f64;
    // Follows `getUsageRatioReplicaCount`: without replicas, the target is what one can do.
    if usage.replicas == 0 {
        return Ok(ceil(ratio));
    }
    if usage.tolerance.covers(ratio) {
        return Ok(usage.replicas);
    }
    if usage.pods.is_empty() {
        let why = "no pods returned by selector while calculating replica count";
        return Err(format!("unable to calculate ready pods: {why}"));
    }
    let is_ready = |pod: &&Arc<Pod>| phase(pod) == phase::RUNNING && is_true(&status(pod).conditions, condition::READY);
    Ok(ceil(ratio * usage.pods.iter().filter(is_ready).count() as f64))
}

/// The number of replicas for a metric that is divided among the pods, and the part that each has now.
pub fn recommend_by_share(usage: &PodUsage<'_>, milli: i64, average_milli: i64) -> (i32, i64) {
    let (value, average, existing) = (milli as f64, average_milli as f64, f64::from(usage.existing));
    let is_close = usage.tolerance.covers(value / (average * existing));
    (if is_close { usage.existing } else { ceil(value / average) }, (value / existing.max(1.0)).ceil() as i64)
}

fn recommend_by(
    usage: &PodUsage<'_>,
    samples: &BTreeMap<String, Sample>,
    measure: Measure<'_>,
    target: Target,
) -> Result<Recommendation, String> {
    let PodUsage { pods, replicas: current, tolerance, .. } = *usage;
    if pods.is_empty() {
        return Err("no pods returned by selector while calculating replica count".to_owned());
    }
    let Groups { ready, unready, missing } = group(pods, samples, measure.resource, usage.now);
    let mut values: BTreeMap<&str, i64> = ready.iter().map(|name| (*name, samples[*name].milli)).collect();
    if values.is_empty() {
        return Err("did not receive metrics for targeted pods (pods might be unready)".to_owned());
    }
    let requests = match target {
        Target::Utilization(_) => requests(pods, measure)?,
        Target::AverageMilli(_) => BTreeMap::new(),
    };
    let measured = mean(&values, &requests, target)?;
    let recommend = |replicas| Ok(Recommendation { replicas, ..measured.recommendation });
    let has_idle = !unready.is_empty() && measured.ratio > 1.0;
    if !has_idle && missing.is_empty() {
        let is_within = tolerance.covers(measured.ratio);
        return recommend(if is_within { current } else { ceil(measured.ratio * values.len() as f64) });
    }

    let busy = |name: &str| match target {
        Target::Utilization(percent) => {
            requests.get(name).copied().unwrap_or(0).saturating_mul(percent.max(100).into()) / 100
        }
        Target::AverageMilli(milli) => milli,
    };
    if measured.ratio < 1.0 {
        values.extend(missing.iter().map(|name| (*name, busy(name))));
    } else if measured.ratio > 1.0 {
        values.extend(missing.iter().map(|name| (*name, 0)));
    }
    if has_idle {
        values.extend(unready.iter().map(|name| (*name, 0)));
    }
    let ratio = mean(&values, &requests, target)?.ratio;
    let turns = |before: f64, after: f64| (before < 1.0 && after > 1.0) || (before > 1.0 && after < 1.0);
    let replicas = ceil(ratio * values.len() as f64);
    let is_contrary = (ratio < 1.0 && replicas > current) || (ratio > 1.0 && replicas < current);
    recommend(if tolerance.covers(ratio) || turns(measured.ratio, ratio) || is_contrary { current } else { replicas })
}

/// The next whole number; `as` keeps it within its bounds.
fn ceil(replicas: f64) -> i32 {
    replicas.ceil() as i32
}

/// What was measured of each pod, by name. Pods of which a container was not measured are left out.
fn samples(
    usage: &PodUsage<'_>,
    Measure { resource, container }: Measure<'_>,
) -> Result<BTreeMap<String, Sample>, String> {
    let unable = |why: &str| format!("unable to get metrics for resource {resource}: {why}");
    let metrics = usage
        .metrics
        .map_err(|error| unable(&format!("unable to fetch metrics from resource metrics API: {error}")))?;
    if metrics.is_empty() {
        return Err(unable("no metrics returned from resource metrics API"));
    }
    let sample = |metrics: &PodMetrics| {
        let mut containers = metrics.containers.iter().filter(|found| container.is_empty() || found.name == container);
        let milli = |amount: Option<Amount>| amount.map(|amount| amount.milli_value());
        let first = milli(containers.next()?.usage.get(resource).and_then(Amount::of))?;
        let all = containers.try_fold(first, |sum, next| {
            Some(sum.saturating_add(milli(next.usage.get(resource).and_then(Amount::of))?))
        });
        let window = metrics.window.map_or(0, |window| window.duration);
        Some(Sample {
            milli: all?,
            at: metrics.timestamp.as_ref().map_or(usage.now, instant),
            window: SignedDuration::from_nanos(window),
        })
    };
    Ok(metrics.iter().filter_map(|pod| Some((pod.meta().name.clone(), sample(pod)?))).collect())
}

/// Names of pods by what their measurements are worth. Failed and terminating pods are in none of the groups.
#[derive(Default)]
struct Groups<'a> {
    ready: Vec<&'a str>,
    unready: Vec<&'a str>,
    missing: Vec<&'a str>,
}

fn group<'a>(pods: &'a [Arc<Pod>], samples: &BTreeMap<String, Sample>, resource: &str, now: Timestamp) -> Groups<'a> {
    let mut groups = Groups::default();
    for pod in pods {
        let name = pod.meta().name.as_str();
        match (phase(pod), samples.get(name)) {
            _ if is_deleting(pod) => {}
            (phase::FAILED, _) => {}
            (phase::PENDING, _) => groups.unready.push(name),
            (_, None) => groups.missing.push(name),
            (_, Some(sample)) if resource == "cpu" && !counts(pod, sample, now) => groups.unready.push(name),
            _ => groups.ready.push(name),
        }
    }
    groups
}

/// Whether a pod's CPU usage is that of its work, not of its start.
fn counts(pod: &Pod, sample: &Sample, now: Timestamp) -> bool {
    let ready = condition::find(&status(pod).conditions, condition::READY);
    let (Some(ready), Some(start)) = (ready, status(pod).start_time.as_ref().map(instant)) else { return false };
    let changed = ready.last_transition_time.as_ref().map_or(Timestamp::MIN, instant);
    let is_unready = ready.status == condition::FALSE;
    if later(start, CPU_INITIALIZATION) > now {
        !is_unready && sample.at >= later(changed, sample.window)
    } else {
        !(is_unready && later(start, READINESS_DELAY) > changed)
    }
}

/// The requests of each pod in thousandths, by name.
fn requests<'a>(pods: &'a [Arc<Pod>], measure: Measure<'_>) -> Result<BTreeMap<&'a str, i64>, String> {
    pods.iter().map(|pod| Ok((pod.meta().name.as_str(), request(pod, measure)?))).collect()
}

fn request(pod: &Pod, Measure { resource, container }: Measure<'_>) -> Result<i64, String> {
    let name = &pod.meta().name;
    let has_own = spec(pod).resources.as_ref().is_some_and(|whole| !whole.requests.is_empty());
    if has_own && container.is_empty() {
        let request = pod_requests(pod).0.get(resource).map(Amount::milli_value);
        return request.ok_or_else(|| format!("missing pod-level request for {resource} in Pod {name}"));
    }
    let sidecars = spec(pod).init_containers.iter().filter(|container| is_sidecar(container));
    let mut containers = spec(pod).containers.iter().chain(sidecars);
    let of = |found: &proto::k8s::core::v1::Container| {
        let requests = found.resources.as_ref().map(|resources| &resources.requests);
        let request = requests.and_then(|requests| requests.get(resource)).and_then(Amount::of);
        request
            .map(|request| request.milli_value())
            .ok_or_else(|| format!("missing request for {resource} in container {} of Pod {name}", found.name))
    };
    if container.is_empty() {
        return containers.try_fold(0_i64, |sum, found| of(found).map(|milli| sum.saturating_add(milli)));
    }
    let found = containers.find(|found| found.name == container);
    of(found.ok_or_else(|| format!("container {container} not found in Pod {name}"))?)
}

/// The mean of some pods: compared with the target, and as it is reported.
struct Mean {
    /// 1 at the target.
    ratio: f64,
    recommendation: Recommendation,
}

fn mean(values: &BTreeMap<&str, i64>, requests: &BTreeMap<&str, i64>, target: Target) -> Result<Mean, String> {
    let total: i128 = values.values().copied().map(i128::from).sum();
    let average_milli = i64::try_from(total / values.len().max(1) as i128).unwrap_or(i64::MAX);
    let recommendation = Recommendation { replicas: 0, utilization: None, average_milli };
    match target {
        Target::AverageMilli(target) => Ok(Mean { ratio: average_milli as f64 / target as f64, recommendation }),
        Target::Utilization(target) => {
            let requested: i128 = values.keys().filter_map(|name| requests.get(name)).copied().map(i128::from).sum();
            let percent = (total * 100).checked_div(requested).ok_or("no metrics returned matched known pods")?;
            let percent = i32::try_from(percent).unwrap_or(i32::MAX);
            let recommendation = Recommendation { utilization: Some(percent), ..recommendation };
            Ok(Mean { ratio: f64::from(percent) / f64::from(target), recommendation })
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::k8s::{
        core::v1::{Container, ResourceRequirements},
        resource::Quantity,
    };

    use super::*;
    use crate::testing::{now, pod};

    fn container(name: &str, cpu: &str) -> Container {
        let mut resources = ResourceRequirements::default();
        resources.requests.insert("cpu".into(), Quantity { string: cpu.into() });
        Container { name: name.into(), resources: Some(resources), ..Container::default() }
    }

    #[test]
    fn requests_include_sidecars_unless_the_pod_has_its_own() {
        let mut web = pod("web", &[]);
        let sidecar = Container { restart_policy: Some("Always".into()), ..container("logs", "30m") };
        web.spec.get_or_insert_default().containers = vec![container("app", "200m")];
        web.spec.get_or_insert_default().init_containers = vec![container("setup", "400m"), sidecar];
        let cpu = |pod: &Pod| {
            ["", "logs", "setup"].map(|container| request(pod, Measure { resource: "cpu", container }).ok())
        };
        assert_eq!(cpu(&web), [Some(230), Some(30), None]);
        web.spec.get_or_insert_default().resources = container("", "700m").resources;
        assert_eq!(cpu(&web), [Some(700), Some(30), None]);
    }

    #[test]
    fn average_is_taken_over_the_existing_replicas() {
        let tolerance = Tolerance { down: 0.1, up: 0.1 };
        let usage = PodUsage { pods: &[], metrics: Err("unused"), replicas: 9, existing: 4, tolerance, now: now() };
        assert_eq!([410, 610].map(|total| recommend_by_share(&usage, total, 100)), [(4, 103), (7, 153)]);
    }
}
