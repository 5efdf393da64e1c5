//! `/metrics/resource`: CPU time and memory, which metrics-server reads.

use proto::Kind;

use super::{Labels, Metrics, Sample, seconds, started_at};
use crate::server::stats::{MeasuredContainer, MeasuredPod, Measurement};

/// The metrics of a measurement.
pub fn resource(measured: &Measurement) -> String {
    let time_ms = measured.node.time_ms;
    let at = |labels, value| Sample { labels, value, time_ms };
    let containers =
        || measured.pods.iter().flat_map(|pod| pod.containers.iter().map(move |container| (pod, container)));
    let running = || measured.pods.iter().filter(|pod| !pod.containers.is_empty());
    let mut metrics = Metrics::default();
    metrics.counter(
        "container_cpu_usage_seconds_total",
        "Cumulative CPU time consumed by the container.",
        containers().map(|(pod, container)| at(of_container(pod, container), seconds(container.total.cpu_ns))),
    );
    metrics.gauge(
        "container_memory_working_set_bytes",
        "Container working set in bytes.",
        containers().map(|(pod, container)| at(of_container(pod, container), container.total.memory_bytes as f64)),
    );
    metrics.gauge(
        "container_start_time_seconds",
        "Container start time, in seconds since the Unix epoch.",
        containers().filter_map(|(pod, container)| {
            Some(Sample::now(of_container(pod, container), started_at(pod, container)? as f64))
        }),
    );
    metrics.counter(
        "node_cpu_usage_seconds_total",
        "Cumulative CPU time consumed by the node.",
        [at(Vec::new(), seconds(measured.node_cpu_ns))],
    );
    metrics.gauge(
        "node_memory_working_set_bytes",
        "Node working set in bytes.",
        [at(Vec::new(), measured.node.memory_bytes as f64)],
    );
    metrics.counter(
        "pod_cpu_usage_seconds_total",
        "Cumulative CPU time consumed by the pod.",
        running().map(|pod| at(of_pod(pod), seconds(pod.cpu_ns))),
    );
    metrics.gauge(
        "pod_memory_working_set_bytes",
        "Pod working set in bytes.",
        running().map(|pod| at(of_pod(pod), pod.usage().memory_bytes as f64)),
    );
    metrics.gauge(
        "container_swap_usage_bytes",
        "Swap used by the container in bytes.",
        containers().map(|(pod, container)| at(of_container(pod, container), container.total.memory.swap as f64)),
    );
    metrics.gauge(
        "node_swap_usage_bytes",
        "Swap used by the node in bytes.",
        [at(Vec::new(), measured.node_memory.swap as f64)],
    );
    let swap = |pod: &MeasuredPod| pod.containers.iter().map(|container| container.total.memory.swap).sum::<u64>();
    metrics.gauge(
        "pod_swap_usage_bytes",
        "Swap used by the pod in bytes.",
        running().map(|pod| at(of_pod(pod), swap(pod) as f64)),
    );
    let errors = f64::from(u8::from(measured.is_incomplete));
    for name in ["resource_scrape_error", "scrape_error"] {
        let help = "1 if the container runtime did not respond and container metrics are missing, 0 otherwise.";
        metrics.gauge(name, help, [Sample::now(Vec::new(), errors)]);
    }
    metrics.text()
}

fn of_pod(measured: &MeasuredPod) -> Labels<'_> {
    let meta = measured.pod.meta();
    vec![("namespace", meta.namespace.as_str()), ("pod", meta.name.as_str())]
}

fn of_container<'a>(pod: &'a MeasuredPod, container: &'a MeasuredContainer) -> Labels<'a> {
    let mut labels = vec![("container", container.name.as_str())];
    labels.extend(of_pod(pod));
    labels
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::server::metrics::tests::measurement;

    #[test]
    fn cpu_time_and_memory_have_the_time_of_their_measurement() {
        expect![[r#"
            # HELP container_cpu_usage_seconds_total Cumulative CPU time consumed by the container.
            # TYPE container_cpu_usage_seconds_total counter
            container_cpu_usage_seconds_total{container="c",namespace="shop",pod="web"} 2.5 1700000060000
            # HELP container_memory_working_set_bytes Container working set in bytes.
            # TYPE container_memory_working_set_bytes gauge
            container_memory_working_set_bytes{container="c",namespace="shop",pod="web"} 7 1700000060000
            # HELP container_start_time_seconds Container start time, in seconds since the Unix epoch.
            # TYPE container_start_time_seconds gauge
            container_start_time_seconds{container="c",namespace="shop",pod="web"} 1700000000
            # HELP node_cpu_usage_seconds_total Cumulative CPU time consumed by the node.
            # TYPE node_cpu_usage_seconds_total counter
            node_cpu_usage_seconds_total 9 1700000060000
            # HELP node_memory_working_set_bytes Node working set in bytes.
            # TYPE node_memory_working_set_bytes gauge
            node_memory_working_set_bytes 1073741824 1700000060000
            # HELP pod_cpu_usage_seconds_total Cumulative CPU time consumed by the pod.
            # TYPE pod_cpu_usage_seconds_total counter
            pod_cpu_usage_seconds_total{namespace="shop",pod="web"} 3 1700000060000
            # HELP pod_memory_working_set_bytes Pod working set in bytes.
            # TYPE pod_memory_working_set_bytes gauge
            pod_memory_working_set_bytes{namespace="shop",pod="web"} 7 1700000060000
            # HELP container_swap_usage_bytes Swap used by the container in bytes.
            # TYPE container_swap_usage_bytes gauge
            container_swap_usage_bytes{container="c",namespace="shop",pod="web"} 0 1700000060000
            # HELP node_swap_usage_bytes Swap used by the node in bytes.
            # TYPE node_swap_usage_bytes gauge
            node_swap_usage_bytes 0 1700000060000
            # HELP pod_swap_usage_bytes Swap used by the pod in bytes.
            # TYPE pod_swap_usage_bytes gauge
            pod_swap_usage_bytes{namespace="shop",pod="web"} 0 1700000060000
            # HELP resource_scrape_error 1 if the container runtime did not respond and container metrics are missing, 0 otherwise.
            # TYPE resource_scrape_error gauge
            resource_scrape_error 0
            # HELP scrape_error 1 if the container runtime did not respond and container metrics are missing, 0 otherwise.
            # TYPE scrape_error gauge
            scrape_error 0
        "#]]
        .assert_eq(&resource(&measurement()));
    }
}
