//! `/metrics`: the kubelet itself, its process, and the volumes of claims. `/metrics/probes`: results of probes.

use std::collections::BTreeMap;

use jiff::SignedDuration;
use kubelet_host::machine_info::DiskSpace;
use prometheus::{core::Collector, process_collector::ProcessCollector};

use super::{Definition, Metrics, Sample};
use crate::{
    executor::start_counts::Starts, metrics::WorkMetrics, node::KUBELET_VERSION, pod::terminations::Terminations,
    probe::ProbeCounts, server::claim_usage::ClaimUsage,
};

/// How many containers the runtime has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunningContainers {
    /// Pods whose sandbox runs.
    pub pods: usize,
    pub running: usize,
    pub exited: usize,
}

const OF_VOLUMES: &[Definition<DiskSpace>] = &[
    ("kubelet_volume_stats_available_bytes", "Number of available bytes in the volume.", |space| {
        space.available_bytes as f64
    }),
    ("kubelet_volume_stats_capacity_bytes", "Capacity of the volume in bytes.", |space| space.capacity_bytes as f64),
    ("kubelet_volume_stats_inodes", "Total number of inodes in the volume.", |space| space.inodes as f64),
    ("kubelet_volume_stats_inodes_free", "Number of free inodes in the volume.", |space| space.inodes_free as f64),
    ("kubelet_volume_stats_inodes_used", "Number of used inodes in the volume.", |space| space.inodes_used() as f64),
    ("kubelet_volume_stats_used_bytes", "Number of used bytes in the volume.", |space| space.used_bytes as f64),
];

pub fn kubelet(
    node: &str,
    containers: RunningContainers,
    starts: Starts,
    ends: &Terminations,
    claims: &[ClaimUsage],
    work: &WorkMetrics,
) -> String {
    let mut metrics = Metrics::default();
    metrics.gauge(
        "kubelet_node_name",
        "The node's name. The value is always 1.",
        [Sample::now(vec![("node", node)], 1.0)],
    );
    let by_state = [("exited", containers.exited), ("running", containers.running)];
    let by_state = by_state.map(|(state, count)| Sample::now(vec![("container_state", state)], count as f64));
    metrics.gauge("kubelet_running_containers", "Number of containers by state.", by_state);
    let pods = [Sample::now(Vec::new(), containers.pods as f64)];
    metrics.gauge("kubelet_running_pods", "Number of pods with a running sandbox.", pods);
    for (name, help, count) in [
        ("kubelet_started_pods_errors_total", "Number of sandboxes that failed to start.", starts.errors),
        ("kubelet_started_pods_total", "Number of attempts to start a sandbox.", starts.pods),
        (
            "kubelet_started_user_namespaced_pods_errors_total",
            "Number of failed attempts to start a pod with a user namespace.",
            starts.user_namespaced_errors,
        ),
        (
            "kubelet_started_user_namespaced_pods_total",
            "Number of attempts to start a pod with a user namespace.",
            starts.user_namespaced_pods,
        ),
    ] {
        metrics.counter(name, help, [Sample::now(Vec::new(), count as f64)]);
    }
    let ends: Vec<_> = ends.all().into_iter().map(|(end, count)| (end, end.exit_code.to_string(), count)).collect();
    let ends = ends.iter().map(|(end, code, count)| {
        let labels = vec![("container_type", end.container_type), ("exit_code", code.as_str()), ("reason", end.reason)];
        Sample::now(labels, *count as f64)
    });
    metrics.counter("kubelet_terminated_containers_total", "Number of containers that have terminated.", ends);
    let panics = crate::panics::counts().map(|(work, count)| Sample::now(vec![("work", work)], count as f64));
    metrics.counter(
        "kubelet_pod_panics_total",
        "Number of panics in pod workers. The interrupted work is retried.",
        panics,
    );
    // Several pods may use a claim.
    let claims: BTreeMap<(&str, &str), &DiskSpace> =
        claims.iter().map(|usage| ((usage.namespace.as_str(), usage.claim.as_str()), &usage.space)).collect();
    for (name, help, value) in OF_VOLUMES {
        let samples = claims.iter().map(|((namespace, claim), space)| {
            Sample::now(vec![("namespace", *namespace), ("persistentvolumeclaim", *claim)], value(space))
        });
        metrics.gauge(name, help, samples);
    }
    let version = ["major", "minor"].into_iter().zip(KUBELET_VERSION.trim_start_matches('v').split('.'));
    let version = version.chain([("git_version", KUBELET_VERSION)]).collect();
    metrics.gauge("kubernetes_build_info", "The version of the kubelet.", [Sample::now(version, 1.0)]);
    metrics.0.extend(work.collect());
    metrics.0.extend(ProcessCollector::for_self().collect());
    metrics.text()
}

/// A node uses one certificate as client and as server, so both sets of Kubernetes' names have the same values.
pub fn certificate(remaining: SignedDuration, renewal_errors: u64) -> String {
    let mut metrics = Metrics::default();
    for name in ["kubelet_certificate_manager_client_ttl_seconds", "kubelet_certificate_manager_server_ttl_seconds"] {
        let seconds = Sample::now(Vec::new(), remaining.as_secs() as f64);
        metrics.gauge(name, "Number of seconds until the node's certificate expires.", [seconds]);
    }
    for name in ["kubelet_certificate_manager_client_expiration_renew_errors", "kubelet_server_expiration_renew_errors"]
    {
        metrics.counter(
            name,
            "Number of failed certificate renewals.",
            [Sample::now(Vec::new(), renewal_errors as f64)],
        );
    }
    metrics.text()
}

pub fn probes(counts: &ProbeCounts) -> String {
    let counts = counts.all();
    let samples = counts.iter().map(|(probe, count)| {
        let labels = vec![
            ("container", probe.container.as_str()),
            ("namespace", probe.pod.namespace.as_str()),
            ("pod", probe.pod.name.as_str()),
            ("pod_uid", probe.pod.uid.as_str()),
            ("probe_type", probe.kind.as_str()),
            ("result", probe.result),
        ];
        Sample::now(labels, *count as f64)
    });
    let mut metrics = Metrics::default();
    metrics.counter("prober_probe_total", "Number of probes by result.", samples);
    metrics.text()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::{
        probe::{ProbeKind, ProbeOutcome},
        runtime::{Container, PodKey},
    };

    #[test]
    fn the_space_of_claims_is_shown_by_claim() {
        let space = DiskSpace { capacity_bytes: 100, available_bytes: 60, used_bytes: 30, inodes: 9, inodes_free: 5 };
        let usage = ClaimUsage {
            namespace: "shop".into(),
            claim: "data".into(),
            pod_uid: "u1".into(),
            volume: "files".into(),
            space,
        };
        let ends = Terminations::default();
        ends.add(&Default::default(), &Container { exit_code: 139, ..Default::default() });
        let starts = Starts { pods: 7, errors: 6, user_namespaced_pods: 5, user_namespaced_errors: 4 };
        let containers = RunningContainers { pods: 1, running: 2, exited: 3 };
        let text = kubelet("n1", containers, starts, &ends, &[usage.clone(), usage], &WorkMetrics::default());
        let is_shown =
            |line: &&str| line.starts_with("kubelet_") && !line.contains("_panics") && !line.contains("_pleg");
        let samples: Vec<&str> = text.lines().filter(is_shown).collect();
        expect![[r#"
            kubelet_node_name{node="n1"} 1
            kubelet_running_containers{container_state="exited"} 3
            kubelet_running_containers{container_state="running"} 2
            kubelet_running_pods 1
            kubelet_started_pods_errors_total 6
            kubelet_started_pods_total 7
            kubelet_started_user_namespaced_pods_errors_total 4
            kubelet_started_user_namespaced_pods_total 5
            kubelet_terminated_containers_total{container_type="container",exit_code="139",reason="Error"} 1
            kubelet_volume_stats_available_bytes{namespace="shop",persistentvolumeclaim="data"} 60
            kubelet_volume_stats_capacity_bytes{namespace="shop",persistentvolumeclaim="data"} 100
            kubelet_volume_stats_inodes{namespace="shop",persistentvolumeclaim="data"} 9
            kubelet_volume_stats_inodes_free{namespace="shop",persistentvolumeclaim="data"} 5
            kubelet_volume_stats_inodes_used{namespace="shop",persistentvolumeclaim="data"} 4
            kubelet_volume_stats_used_bytes{namespace="shop",persistentvolumeclaim="data"} 30
        "#]]
        .assert_eq(&(samples.join("\n") + "\n"));
        assert!(text.contains("\nkubelet_pod_panics_total{work=\"pod-worker\"} "), "{text}");
        assert!(text.contains("\nprocess_resident_memory_bytes "), "{text}");
    }

    #[test]
    fn probes_are_counted_until_their_pod_is_gone() {
        let counts = ProbeCounts::default();
        let pod = PodKey { namespace: "shop".into(), name: "web".into(), uid: "u1".into() };
        for result in ["successful", "failed", "successful"] {
            let (pod, container) = (pod.clone(), "c".to_owned());
            counts.add(ProbeOutcome { pod, container, kind: ProbeKind::Readiness, result });
        }
        expect![[r#"
            # HELP prober_probe_total Number of probes by result.
            # TYPE prober_probe_total counter
            prober_probe_total{container="c",namespace="shop",pod="web",pod_uid="u1",probe_type="Readiness",result="failed"} 1
            prober_probe_total{container="c",namespace="shop",pod="web",pod_uid="u1",probe_type="Readiness",result="successful"} 2
        "#]]
        .assert_eq(&probes(&counts));
        counts.forget("u1");
        assert_eq!(probes(&counts), "");
    }
}
