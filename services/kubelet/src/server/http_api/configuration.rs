//! `/configz`: the kubelet's settings as a `KubeletConfiguration` of Kubernetes. Pure.

use std::time::Duration;

use objects::ip_family::Cidrs;
use serde_json::{Value, json};

use crate::{Options, runtime::CgroupDriver};

/// The settings that Forestay's kubelet has, too.
pub fn configuration(options: &Options, pod_cidr: Cidrs, port: u16, cgroup_driver: CgroupDriver) -> Value {
    let cgroup_driver = match cgroup_driver {
        CgroupDriver::Cgroupfs => "cgroupfs",
        CgroupDriver::Systemd => "systemd",
    };
    let seconds = |duration: Duration| format!("{}s", duration.as_secs());
    json!({ "kubeletconfig": {
        "port": port,
        "authentication": { "anonymous": { "enabled": false }, "webhook": { "enabled": true } },
        "authorization": { "mode": "Webhook" },
        "cgroupDriver": cgroup_driver,
        "cgroupRoot": options.cgroup_root,
        "clusterDNS": options.cluster_dns,
        "clusterDomain": options.cluster_domain,
        "cpuManagerPolicy": if options.exclusive_cpus.is_some() { "static" } else { "none" },
        "enableSystemLogHandler": options.system_logs.is_some(),
        "maxPods": options.pods_max,
        "nodeLeaseDurationSeconds": options.lease_duration.as_secs(),
        "nodeStatusReportFrequency": seconds(options.status_interval),
        "podCIDR": pod_cidr.to_string(),
        "resolvConf": options.resolv_conf,
        "shutdownGracePeriod": seconds(options.shutdown_grace.total),
        "shutdownGracePeriodCriticalPods": seconds(options.shutdown_grace.critical_pods),
        "systemReserved": options.reserved,
    } })
}
