//! `/metrics/cadvisor`: containers, pods and the machine, as cAdvisor shows them.

use std::path::Path;

use kubelet_host::{cgroup::QUOTA_PERIOD_US, machine_info::MachineInfo};
use proto::Kind;

use super::{Definition, Labels, Metrics, Sample, seconds, started_at, status_of};
use crate::{
    network::veth::{InterfaceStats, POD_INTERFACE, Traffic},
    pod::{
        resources::container_resources,
        snapshot::{container as container_spec, spec},
    },
    runtime::{DiskStats, Stats, Throttling},
    server::stats::{MeasuredContainer, MeasuredPod, Measurement},
};

const COUNTERS: &[Definition<Stats>] = &[
    ("container_cpu_system_seconds_total", "Cumulative system CPU time consumed, in seconds.", |stats| {
        seconds(stats.cpu_system_ns)
    }),
    ("container_cpu_user_seconds_total", "Cumulative user CPU time consumed, in seconds.", |stats| {
        seconds(stats.cpu_user_ns)
    }),
];

const GAUGES: &[Definition<Stats>] = &[
    ("container_memory_cache", "Page cache size in bytes.", |stats| stats.memory.cache as f64),
    ("container_memory_mapped_file", "Size of memory-mapped files in bytes.", |stats| stats.memory.mapped_files as f64),
    ("container_memory_rss", "Memory usage excluding page cache, in bytes.", |stats| stats.memory.rss as f64),
    ("container_memory_swap", "Swap usage in bytes.", |stats| stats.memory.swap as f64),
    ("container_memory_usage_bytes", "Memory usage including page cache, in bytes.", |stats| stats.memory.usage as f64),
    ("container_memory_working_set_bytes", "Working set size in bytes.", |stats| stats.memory_bytes as f64),
    ("container_threads", "Number of threads in the container.", |stats| stats.threads as f64),
];

/// Counters of containers with a CPU limit.
const OF_LIMITED_CONTAINERS: &[Definition<Throttling>] = &[
    ("container_cpu_cfs_periods_total", "Number of elapsed CPU enforcement periods.", |cpu| cpu.periods as f64),
    ("container_cpu_cfs_throttled_periods_total", "Number of periods in which the container was throttled.", |cpu| {
        cpu.throttled_periods as f64
    }),
    ("container_cpu_cfs_throttled_seconds_total", "Total time the container was throttled, in seconds.", |cpu| {
        seconds(cpu.throttled_ns)
    }),
];

const OF_DISKS: &[Definition<DiskStats>] = &[
    ("container_fs_reads_bytes_total", "Number of bytes read from the device.", |disk| disk.read_bytes as f64),
    ("container_fs_reads_total", "Number of reads from the device.", |disk| disk.reads as f64),
    ("container_fs_writes_bytes_total", "Number of bytes written to the device.", |disk| disk.written_bytes as f64),
    ("container_fs_writes_total", "Number of writes to the device.", |disk| disk.writes as f64),
];

const OF_RECEIVED: &[Definition<Traffic>] = &[
    ("container_network_receive_bytes_total", "Number of bytes received.", |traffic| traffic.bytes as f64),
    ("container_network_receive_errors_total", "Number of receive errors.", |traffic| traffic.errors as f64),
    ("container_network_receive_packets_dropped_total", "Number of inbound packets dropped.", |traffic| {
        traffic.dropped as f64
    }),
    ("container_network_receive_packets_total", "Number of packets received.", |traffic| traffic.packets as f64),
];

const OF_SENT: &[Definition<Traffic>] = &[
    ("container_network_transmit_bytes_total", "Number of bytes transmitted.", |traffic| traffic.bytes as f64),
    ("container_network_transmit_errors_total", "Number of transmit errors.", |traffic| traffic.errors as f64),
    ("container_network_transmit_packets_dropped_total", "Number of outbound packets dropped.", |traffic| {
        traffic.dropped as f64
    }),
    ("container_network_transmit_packets_total", "Number of packets transmitted.", |traffic| traffic.packets as f64),
];

/// A running container with its labels.
struct Row<'a> {
    pod: &'a MeasuredPod,
    container: &'a MeasuredContainer,
    /// The cgroup and the runtime's name.
    id: String,
    name: String,
}

impl<'a> Row<'a> {
    fn new(pod: &'a MeasuredPod, container: &'a MeasuredContainer) -> Self {
        let meta = pod.pod.meta();
        let name =
            format!("k8s_{}_{}_{}_{}_{}", container.name, meta.name, meta.namespace, meta.uid, container.attempt);
        Self { pod, container, id: format!("{}/{}", pod.cgroup, container.id), name }
    }

    fn labels(&self) -> Labels<'_> {
        let image = status_of(self.pod, self.container).map_or("", |status| &status.image);
        labels(&self.id, &self.container.name, image, &self.name, Some(self.pod))
    }

    fn sample(&self, measured: &Measurement, value: fn(&Stats) -> f64) -> Sample<'_> {
        at(measured, self.labels(), value(&self.container.total))
    }

    fn with(&self, name: &'static str, value: &'a str) -> Labels<'_> {
        let mut labels = self.labels();
        labels.push((name, value));
        labels
    }
}

/// All metrics have these labels, with empty values where one does not apply.
fn labels<'a>(
    id: &'a str,
    container: &'a str,
    image: &'a str,
    name: &'a str,
    pod: Option<&'a MeasuredPod>,
) -> Labels<'a> {
    let meta = pod.map(|measured| measured.pod.meta());
    let (namespace, pod) = meta.map_or(("", ""), |meta| (meta.namespace.as_str(), meta.name.as_str()));
    vec![("container", container), ("id", id), ("image", image), ("name", name), ("namespace", namespace), ("pod", pod)]
}

/// The metrics of a measurement on this machine.
pub fn cadvisor(measured: &Measurement, machine: &MachineInfo) -> String {
    let pods = || measured.pods.iter();
    let rows: Vec<Row> = pods().flat_map(|pod| pod.containers.iter().map(move |one| Row::new(pod, one))).collect();
    let mut metrics = Metrics::default();
    add_cpu(&mut metrics, measured, &rows);
    for (name, help, value) in COUNTERS {
        metrics.counter(name, help, rows.iter().map(|row| row.sample(measured, *value)));
    }
    for (name, help, value) in GAUGES {
        metrics.gauge(name, help, rows.iter().map(|row| row.sample(measured, *value)));
    }
    add_disks(&mut metrics, measured, &rows);
    add_traffic(&mut metrics, measured);
    add_spec(&mut metrics, &rows);
    add_machine(&mut metrics, machine);
    metrics.text()
}

fn at<'a>(measured: &Measurement, labels: Labels<'a>, value: f64) -> Sample<'a> {
    Sample { labels, value, time_ms: measured.node.time_ms }
}

fn add_cpu(metrics: &mut Metrics, measured: &Measurement, rows: &[Row]) {
    let mut of_node = labels("/", "", "", "", None);
    of_node.push(("cpu", "total"));
    let of_node = at(measured, of_node, seconds(measured.node_cpu_ns));
    let of_containers =
        rows.iter().map(|row| at(measured, row.with("cpu", "total"), seconds(row.container.total.cpu_ns)));
    let help = "CPU time consumed by the container, or by the node if id is \"/\".";
    metrics.counter("container_cpu_usage_seconds_total", help, of_containers.chain([of_node]));
    let limited = || rows.iter().filter(|row| row.container.total.throttling.periods > 0);
    for (name, help, value) in OF_LIMITED_CONTAINERS {
        metrics.counter(
            name,
            help,
            limited().map(|row| at(measured, row.labels(), value(&row.container.total.throttling))),
        );
    }
}

fn add_disks(metrics: &mut Metrics, measured: &Measurement, rows: &[Row]) {
    let disks = rows.iter().flat_map(|row| row.container.total.disks.iter().map(move |disk| (row, disk)));
    let disks: Vec<(&Row, &DiskStats, String)> =
        disks.map(|(row, disk)| (row, disk, device_name(disk.device))).collect();
    for (name, help, value) in OF_DISKS {
        let samples = disks.iter().map(|(row, disk, device)| {
            let mut labels = row.labels();
            labels.push(("device", device.as_str()));
            at(measured, labels, value(disk))
        });
        metrics.counter(name, help, samples);
    }
}

/// "/dev/sda" for 8:0.
fn device_name((major, minor): (u64, u64)) -> String {
    let link = std::fs::read_link(format!("/sys/dev/block/{major}:{minor}")).unwrap_or_default();
    match link.file_name().map(Path::new) {
        Some(name) => format!("/dev/{}", name.display()),
        None => format!("{major}:{minor}"),
    }
}

/// The traffic of pods, and with the id "/" that of the node.
fn add_traffic(metrics: &mut Metrics, measured: &Measurement) {
    let of_pods =
        measured.pods.iter().filter_map(|pod| Some((pod.cgroup.as_str(), Some(pod), POD_INTERFACE, pod.traffic?)));
    let of_node = measured.traffic.of_node().map(|(name, stats)| ("/", None, name, *stats));
    let all: Vec<_> = of_pods.chain(of_node).collect();
    let mut add = |definitions: &[Definition<Traffic>], traffic: fn(&InterfaceStats) -> &Traffic| {
        for (name, help, value) in definitions {
            let samples = all.iter().map(|(id, pod, interface, stats)| {
                let mut labels = labels(id, "", "", "", *pod);
                labels.push(("interface", *interface));
                at(measured, labels, value(traffic(stats)))
            });
            metrics.counter(name, help, samples);
        }
    };
    add(OF_RECEIVED, |stats| &stats.received);
    add(OF_SENT, |stats| &stats.sent);
}

/// Requests and limits, in the kernel's units.
fn add_spec(metrics: &mut Metrics, rows: &[Row]) {
    let specs = rows.iter().filter_map(|row| {
        let spec = spec(&row.pod.pod);
        Some((row, container_resources(spec, &*container_spec(spec, &row.container.name)?, i64::MAX)))
    });
    let specs: Vec<_> = specs.collect();
    let of_all = |value: fn(&crate::runtime::Resources) -> i64| {
        specs.iter().map(move |(row, resources)| Sample::now(row.labels(), value(resources) as f64))
    };
    metrics.gauge(
        "container_spec_cpu_shares",
        "CPU shares; 1024 shares equal one core.",
        of_all(|spec| spec.cpu_shares),
    );
    let limited = || specs.iter().filter(|(_, resources)| resources.cpu_quota_us > 0);
    metrics.gauge(
        "container_spec_cpu_period",
        "CPU limit enforcement period, in microseconds.",
        limited().map(|(row, _)| Sample::now(row.labels(), QUOTA_PERIOD_US as f64)),
    );
    metrics.gauge(
        "container_spec_cpu_quota",
        "CPU limit in microseconds per period.",
        limited().map(|(row, resources)| Sample::now(row.labels(), resources.cpu_quota_us as f64)),
    );
    let help = "Memory limit in bytes, or 0 if unlimited.";
    metrics.gauge("container_spec_memory_limit_bytes", help, of_all(|spec| spec.memory_bytes));
    metrics.gauge(
        "container_start_time_seconds",
        "Container start time, in seconds since the Unix epoch.",
        rows.iter().filter_map(|row| Some(Sample::now(row.labels(), started_at(row.pod, row.container)? as f64))),
    );
}

fn add_machine(metrics: &mut Metrics, machine: &MachineInfo) {
    let labels = || {
        vec![
            ("boot_id", machine.boot_id.as_str()),
            ("machine_id", machine.machine_id.as_str()),
            ("system_uuid", machine.system_uuid.as_str()),
        ]
    };
    let cores = machine.cpus as f64;
    metrics.gauge("machine_cpu_cores", "Number of logical CPUs.", [Sample::now(labels(), cores)]);
    let memory = machine.memory_bytes as f64;
    metrics.gauge("machine_memory_bytes", "Installed memory in bytes.", [Sample::now(labels(), memory)]);
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::server::metrics::tests::measurement;

    #[test]
    fn dashboards_find_their_metrics() {
        let machine = MachineInfo { cpus: 2, memory_bytes: 1 << 30, boot_id: "b".into(), ..Default::default() };
        let text = cadvisor(&measurement(), &machine);
        let of_container = "container=\"c\",id=\"/kubepods/burstable/podu1/abc\",image=\"web:1\",\
                            name=\"k8s_c_web_shop_u1_0\",namespace=\"shop\",pod=\"web\"";
        let samples = text.lines().filter(|line| !line.starts_with('#'));
        let samples = samples.map(|line| line.replace(of_container, "CONTAINER").replace(" 1700000060000", "") + "\n");
        expect![[r#"
            container_cpu_usage_seconds_total{CONTAINER,cpu="total"} 2.5
            container_cpu_usage_seconds_total{container="",id="/",image="",name="",namespace="",pod="",cpu="total"} 9
            container_cpu_system_seconds_total{CONTAINER} 0.5
            container_cpu_user_seconds_total{CONTAINER} 2
            container_memory_cache{CONTAINER} 4
            container_memory_mapped_file{CONTAINER} 0
            container_memory_rss{CONTAINER} 5
            container_memory_swap{CONTAINER} 0
            container_memory_usage_bytes{CONTAINER} 9
            container_memory_working_set_bytes{CONTAINER} 7
            container_threads{CONTAINER} 3
            container_fs_reads_bytes_total{CONTAINER,device="0:0"} 512
            container_fs_reads_total{CONTAINER,device="0:0"} 1
            container_fs_writes_bytes_total{CONTAINER,device="0:0"} 0
            container_fs_writes_total{CONTAINER,device="0:0"} 0
            container_network_receive_bytes_total{container="",id="/kubepods/burstable/podu1",image="",name="",namespace="shop",pod="web",interface="eth0"} 10
            container_network_receive_errors_total{container="",id="/kubepods/burstable/podu1",image="",name="",namespace="shop",pod="web",interface="eth0"} 0
            container_network_receive_packets_dropped_total{container="",id="/kubepods/burstable/podu1",image="",name="",namespace="shop",pod="web",interface="eth0"} 0
            container_network_receive_packets_total{container="",id="/kubepods/burstable/podu1",image="",name="",namespace="shop",pod="web",interface="eth0"} 1
            container_network_transmit_bytes_total{container="",id="/kubepods/burstable/podu1",image="",name="",namespace="shop",pod="web",interface="eth0"} 20
            container_network_transmit_errors_total{container="",id="/kubepods/burstable/podu1",image="",name="",namespace="shop",pod="web",interface="eth0"} 0
            container_network_transmit_packets_dropped_total{container="",id="/kubepods/burstable/podu1",image="",name="",namespace="shop",pod="web",interface="eth0"} 0
            container_network_transmit_packets_total{container="",id="/kubepods/burstable/podu1",image="",name="",namespace="shop",pod="web",interface="eth0"} 1
            container_spec_cpu_shares{CONTAINER} 2
            container_spec_memory_limit_bytes{CONTAINER} 67108864
            container_start_time_seconds{CONTAINER} 1700000000
            machine_cpu_cores{boot_id="b",machine_id="",system_uuid=""} 2
            machine_memory_bytes{boot_id="b",machine_id="",system_uuid=""} 1073741824
        "#]]
        .assert_eq(&samples.collect::<String>());
    }
}
