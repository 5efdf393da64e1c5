//! HorizontalPodAutoscalers are stored as `autoscaling/v2`. This converts `autoscaling/v1`, which has fields only for a CPU target.

pub(super) mod annotations;

use std::collections::BTreeMap;

use proto::k8s::autoscaling::{
    v1::{
        CrossVersionObjectReference as FirstReference, HorizontalPodAutoscaler as First,
        HorizontalPodAutoscalerSpec as FirstSpec, HorizontalPodAutoscalerStatus as FirstStatus,
    },
    v2::{
        CrossVersionObjectReference, HorizontalPodAutoscaler, MetricSpec, MetricStatus, MetricTarget,
        MetricValueStatus, ResourceMetricSource, ResourceMetricStatus,
    },
};

use self::annotations::{BEHAVIOR, CONDITIONS, CURRENT_METRICS, METRICS};
use crate::conversion::ApiVersion;

const RESOURCE: &str = "Resource";
const CPU: &str = "cpu";

impl ApiVersion for First {
    type Storage = HorizontalPodAutoscaler;

    fn from_storage(stored: &HorizontalPodAutoscaler) -> Self {
        let spec = stored.spec.as_ref().map(|spec| FirstSpec {
            scale_target_ref: spec.scale_target_ref.clone().map(|target| FirstReference {
                kind: target.kind,
                name: target.name,
                api_version: target.api_version,
            }),
            min_replicas: spec.min_replicas,
            max_replicas: spec.max_replicas,
            target_cpu_utilization_percentage: spec.metrics.iter().find_map(cpu_target_percent),
        });
        let status = stored.status.as_ref().map(|status| FirstStatus {
            observed_generation: status.observed_generation,
            last_scale_time: status.last_scale_time,
            current_replicas: status.current_replicas,
            desired_replicas: status.desired_replicas,
            current_cpu_utilization_percentage: status.current_metrics.iter().find_map(cpu_current_percent),
        });
        let mut metadata = stored.metadata.clone();
        annotate(&mut metadata.get_or_insert_default().annotations, stored);
        Self { metadata, spec, status }
    }

    fn update_storage(&self, stored: &mut HorizontalPodAutoscaler) {
        let annotation = |key: &str| self.metadata.as_ref()?.annotations.get(key).map(String::as_str);
        let sent = self.spec.clone().unwrap_or_default();
        let spec = stored.spec.get_or_insert_default();
        spec.scale_target_ref = sent.scale_target_ref.map(|target| CrossVersionObjectReference {
            kind: target.kind,
            name: target.name,
            api_version: target.api_version,
        });
        (spec.min_replicas, spec.max_replicas) = (sent.min_replicas, sent.max_replicas);
        spec.metrics = annotation(METRICS).and_then(annotations::to_metrics).unwrap_or_default();
        spec.metrics.extend(sent.target_cpu_utilization_percentage.map(cpu_target));
        spec.behavior = annotation(BEHAVIOR).and_then(annotations::to_behavior);

        let sent = self.status.unwrap_or_default();
        let status = stored.status.get_or_insert_default();
        (status.observed_generation, status.last_scale_time) = (sent.observed_generation, sent.last_scale_time);
        (status.current_replicas, status.desired_replicas) = (sent.current_replicas, sent.desired_replicas);
        let measured = annotation(CURRENT_METRICS).and_then(annotations::to_current_metrics);
        status.current_metrics =
            measured.unwrap_or_else(|| sent.current_cpu_utilization_percentage.map(cpu_status).into_iter().collect());
        status.conditions = annotation(CONDITIONS).and_then(annotations::to_conditions).unwrap_or_default();
    }
}

/// Writes what v1 has no fields for.
fn annotate(all: &mut BTreeMap<String, String>, stored: &HorizontalPodAutoscaler) {
    annotations::remove(all, &BTreeMap::new());
    let (spec, status) = (stored.spec.as_ref(), stored.status.as_ref());
    let others = spec.into_iter().flat_map(|spec| &spec.metrics).filter(|metric| cpu_target_percent(metric).is_none());
    for (key, text) in [
        (METRICS, annotations::of_metrics(others)),
        (BEHAVIOR, spec.and_then(|spec| spec.behavior.as_ref()).map(annotations::of_behavior)),
        (CURRENT_METRICS, status.and_then(|status| annotations::of_current_metrics(&status.current_metrics))),
        (CONDITIONS, status.and_then(|status| annotations::of_conditions(&status.conditions))),
    ] {
        all.extend(text.map(|text| (key.to_owned(), text)));
    }
}

/// The target CPU utilization in percent of the requests; `None` for other metrics.
fn cpu_target_percent(metric: &MetricSpec) -> Option<i32> {
    metric.resource.as_ref().filter(|resource| resource.name == CPU)?.target.as_ref()?.average_utilization
}

/// The measured CPU utilization in percent of the requests; `None` for other metrics.
fn cpu_current_percent(metric: &MetricStatus) -> Option<i32> {
    metric.resource.as_ref().filter(|resource| resource.name == CPU)?.current.as_ref()?.average_utilization
}

pub(super) fn cpu_target(percent: i32) -> MetricSpec {
    let target = MetricTarget {
        r#type: "Utilization".to_owned(),
        average_utilization: Some(percent),
        ..MetricTarget::default()
    };
    MetricSpec {
        r#type: RESOURCE.to_owned(),
        resource: Some(ResourceMetricSource { name: CPU.to_owned(), target: Some(target) }),
        ..MetricSpec::default()
    }
}

fn cpu_status(percent: i32) -> MetricStatus {
    let current = MetricValueStatus { average_utilization: Some(percent), ..MetricValueStatus::default() };
    MetricStatus {
        r#type: RESOURCE.to_owned(),
        resource: Some(ResourceMetricStatus { name: CPU.to_owned(), current: Some(current) }),
        ..MetricStatus::default()
    }
}
