//! Autoscalers, and the measured usage that they follow.

use objects::resources::Resources;
use prost::Message;
use proto::{
    Kind,
    k8s::{
        autoscaling::{
            v1::{HorizontalPodAutoscaler as FirstAutoscaler, Scale},
            v2::{HorizontalPodAutoscaler, MetricSpec, MetricStatus, MetricTarget, MetricValueStatus},
        },
        meta::v1::Duration,
        metrics::v1beta1::{NodeMetrics, PodMetrics},
        resource::Quantity,
    },
};

use super::{AGE, Cell, Column, NAME, Printer, Row, age, or, text};

pub static AUTOSCALERS: Printer = printer!(AUTOSCALER_COLUMNS, HorizontalPodAutoscaler, autoscaler);
pub static FIRST_AUTOSCALERS: Printer = printer!(AUTOSCALER_COLUMNS, FirstAutoscaler, first_autoscaler);
pub static SCALES: Printer = printer!(SCALE_COLUMNS, Scale, |scale: &Scale, now| {
    Row::of([
        text(&scale.meta().name),
        i64::from(scale.spec.as_ref().map_or(0, |spec| spec.replicas)).into(),
        i64::from(scale.status.as_ref().map_or(0, |status| status.replicas)).into(),
        age(scale.meta().creation_timestamp.as_ref(), now).into(),
    ])
});
pub static NODE_METRICS: Printer = printer!(METRICS_COLUMNS, NodeMetrics, |node: &NodeMetrics, _| {
    metrics(&node.meta().name, &Resources::of(&node.usage), node.window)
});
pub static POD_METRICS: Printer = printer!(METRICS_COLUMNS, PodMetrics, |pod: &PodMetrics, _| {
    let mut usage = Resources::default();
    pod.containers.iter().for_each(|container| usage.add(&Resources::of(&container.usage)));
    metrics(&pod.meta().name, &usage, pod.window)
});

const AUTOSCALER_COLUMNS: &[Column] = &[
    NAME,
    Column::text("Reference", "The kind and name of the scale target."),
    Column::text("Targets", "The current and target values of each metric."),
    Column::text("MinPods", "The minimum number of replicas."),
    Column::text("MaxPods", "The maximum number of replicas."),
    Column::text("Replicas", "The last observed number of replicas."),
    AGE,
];

const SCALE_COLUMNS: &[Column] = &[
    Column::text("Name", NAME.description),
    Column::integer("Desired", "The desired number of replicas."),
    Column::integer("Available", "The current number of replicas."),
    AGE,
];

const METRICS_COLUMNS: &[Column] = &[
    NAME,
    Column::text("cpu", "The mean CPU usage in cores."),
    Column::text("memory", "The memory working set in bytes."),
    Column::text("Window", "The measurement window."),
];

/// Metrics shown; the others are counted.
const SHOWN: usize = 2;
const UNKNOWN: &str = "<unknown>";

fn metrics(name: &str, usage: &Resources, window: Option<Duration>) -> Row {
    let seconds = window.map_or(0.0, |window| window.duration as f64 / 1e9);
    let used = |resource| usage.get(resource).to_string().into();
    Row::of([text(name), used("cpu"), used("memory"), format!("{seconds}s").into()])
}

fn autoscaler(autoscaler: &HorizontalPodAutoscaler, now: i64) -> Row {
    let spec = autoscaler.spec.clone().unwrap_or_default();
    let status = autoscaler.status.clone().unwrap_or_default();
    let target = spec.scale_target_ref.unwrap_or_default();
    let metrics = spec.metrics.iter().enumerate().map(|(at, metric)| target_of(metric, status.current_metrics.get(at)));
    row(
        &autoscaler.meta().name,
        &format!("{}/{}", target.kind, target.name),
        &metrics.collect::<Vec<_>>(),
        [spec.min_replicas, Some(spec.max_replicas), Some(status.current_replicas)],
        age(autoscaler.meta().creation_timestamp.as_ref(), now),
    )
}

fn first_autoscaler(autoscaler: &FirstAutoscaler, now: i64) -> Row {
    let spec = autoscaler.spec.clone().unwrap_or_default();
    let status = autoscaler.status.unwrap_or_default();
    let target = spec.scale_target_ref.unwrap_or_default();
    let cpu = spec
        .target_cpu_utilization_percentage
        .map(|wanted| format!("cpu: {}/{wanted}%", percent(status.current_cpu_utilization_percentage, UNKNOWN)));
    row(
        &autoscaler.meta().name,
        &format!("{}/{}", target.kind, target.name),
        &cpu.into_iter().collect::<Vec<_>>(),
        [spec.min_replicas, Some(spec.max_replicas), Some(status.current_replicas)],
        age(autoscaler.meta().creation_timestamp.as_ref(), now),
    )
}

fn row(name: &str, reference: &str, metrics: &[String], replicas: [Option<i32>; 3], age: String) -> Row {
    let targets = match metrics.len() {
        0 => "<none>".to_owned(),
        count if count > SHOWN => format!("{} + {} more...", metrics[..SHOWN].join(", "), count - SHOWN),
        _ => metrics.join(", "),
    };
    let number = |number: Option<i32>| number.map_or_else(|| "<unset>".into(), |number| Cell::from(i64::from(number)));
    let [min, max, current] = replicas.map(number);
    // Of the three, the minimum alone is text.
    Row::of([text(name), text(reference), targets.into(), min.to_string().into(), max, current, age.into()])
}

/// `cpu: 35%/80%`, `memory: 120Mi/200Mi`, `<unknown>/10 (avg)`
fn target_of(metric: &MetricSpec, status: Option<&MetricStatus>) -> String {
    let of_resource = |name: &str, target: Option<&MetricTarget>, current: Option<&MetricValueStatus>| {
        let target = target.cloned().unwrap_or_default();
        let current = current.cloned().unwrap_or_default();
        match &target.average_value {
            Some(wanted) => format!("{name}: {}/{}", amount(current.average_value.as_ref()), wanted.string),
            None => {
                let wanted = percent(target.average_utilization, "<auto>");
                format!("{name}: {}/{wanted}", percent(current.average_utilization, UNKNOWN))
            }
        }
    };
    let of_other = |target: Option<&MetricTarget>, current: Option<&MetricValueStatus>| {
        let target = target.cloned().unwrap_or_default();
        let current = current.cloned().unwrap_or_default();
        match (&target.average_value, &target.value) {
            (Some(wanted), _) => format!("{}/{} (avg)", amount(current.average_value.as_ref()), wanted.string),
            (None, wanted) => format!("{}/{}", amount(current.value.as_ref()), amount(wanted.as_ref())),
        }
    };
    if let Some(source) = &metric.resource {
        let current = status.and_then(|status| status.resource.as_ref()?.current.as_ref());
        return of_resource(&source.name, source.target.as_ref(), current);
    }
    if let Some(source) = &metric.container_resource {
        let current = status.and_then(|status| status.container_resource.as_ref()?.current.as_ref());
        return of_resource(&source.name, source.target.as_ref(), current);
    }
    if let Some(source) = &metric.pods {
        let current = status.and_then(|status| status.pods.as_ref()?.current.as_ref()?.average_value.as_ref());
        let wanted = source.target.as_ref().and_then(|target| target.average_value.as_ref());
        return format!("{}/{}", amount(current), amount(wanted));
    }
    if let Some(source) = &metric.object {
        return of_other(source.target.as_ref(), status.and_then(|status| status.object.as_ref()?.current.as_ref()));
    }
    if let Some(source) = &metric.external {
        return of_other(source.target.as_ref(), status.and_then(|status| status.external.as_ref()?.current.as_ref()));
    }
    "<unknown type>".to_owned()
}

fn percent(percent: Option<i32>, absent: &str) -> String {
    percent.map_or_else(|| absent.to_owned(), |percent| format!("{percent}%"))
}

fn amount(quantity: Option<&Quantity>) -> &str {
    quantity.map_or(UNKNOWN, |quantity| or(&quantity.string, "0"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use expect_test::expect;
    use proto::k8s::{
        autoscaling::v2::{
            CrossVersionObjectReference, HorizontalPodAutoscalerSpec, HorizontalPodAutoscalerStatus,
            ResourceMetricSource, ResourceMetricStatus,
        },
        metrics::v1beta1::ContainerMetrics,
    };

    use super::*;

    fn resource(name: &str, target: MetricTarget) -> MetricSpec {
        MetricSpec {
            resource: Some(ResourceMetricSource { name: name.into(), target: Some(target) }),
            ..Default::default()
        }
    }

    #[test]
    fn an_autoscaler_shows_measured_and_wanted_values() {
        let quantity = |text: &str| Some(Quantity { string: text.into() });
        let metrics = vec![
            resource("cpu", MetricTarget { average_utilization: Some(80), ..Default::default() }),
            resource("memory", MetricTarget { average_value: quantity("200Mi"), ..Default::default() }),
            MetricSpec::default(),
        ];
        let current = MetricValueStatus { average_utilization: Some(35), ..Default::default() };
        let measured = ResourceMetricStatus { name: "cpu".into(), current: Some(current) };
        let target =
            CrossVersionObjectReference { kind: "Deployment".into(), name: "web".into(), ..Default::default() };
        let mut web = HorizontalPodAutoscaler {
            spec: Some(HorizontalPodAutoscalerSpec {
                scale_target_ref: Some(target),
                max_replicas: 9,
                metrics,
                ..Default::default()
            }),
            status: Some(HorizontalPodAutoscalerStatus {
                current_replicas: 3,
                current_metrics: vec![MetricStatus { resource: Some(measured), ..Default::default() }],
                ..Default::default()
            }),
            ..Default::default()
        };
        web.meta_mut().name = "web".into();
        expect![[r#"
            Name       web
            Reference  Deployment/web
            Targets    cpu: 35%/80%, memory: <unknown>/200Mi + 1 more...
            MinPods    <unset>
            MaxPods    9
            Replicas   3
            Age        <unknown>
        "#]]
        .assert_eq(&super::super::show::row(&AUTOSCALERS, &autoscaler(&web, 0)));
    }

    #[test]
    fn the_usage_of_a_pod_is_that_of_its_containers() {
        let container = |cpu: &str, memory: &str| ContainerMetrics {
            usage: BTreeMap::from([
                ("cpu".to_owned(), Quantity { string: cpu.into() }),
                ("memory".to_owned(), Quantity { string: memory.into() }),
            ]),
            ..Default::default()
        };
        let web = PodMetrics {
            window: Some(Duration { duration: 15_250_000_000 }),
            containers: vec![container("1500000n", "1Mi"), container("2m", "3Mi")],
            ..Default::default()
        };
        expect![[r#"
            Name    
            cpu     3500u
            memory  4Mi
            Window  15.25s
        "#]]
        .assert_eq(&super::super::show::row(&POD_METRICS, &POD_METRICS.row(&web.encode_to_vec(), 0).unwrap()));
    }
}
