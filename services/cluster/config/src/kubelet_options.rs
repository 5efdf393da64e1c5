//! Converts the flags into the options of a kubelet.

use std::{path::Path, time::Duration};

use forestay_machine::host;
use kubelet::runtime::fake::Fake;

use crate::settings::{Settings, choose_runtime};

/// Where device plugins and CSI drivers look for the kubelet.
const PLUGIN_ROOT: &str = "/var/lib/kubelet";
/// How often a node renews its lease within the lease's duration.
const LEASE_RENEWALS: u32 = 4;

/// Kubelet options that `forestay reset` needs too, to find what the kubelet created.
pub fn kubelet_options(settings: &Settings) -> kubelet::Options {
    let lease = Duration::from_secs(settings.node_grace_seconds.max(1));
    kubelet::Options {
        node_name: settings.node_name(),
        runtime: choose_runtime(settings),
        pod_network: settings.kubelet.runtime_flags.pod_network(),
        cni: settings.kubelet.runtime_flags.cni_folders(),
        root_dir: settings.node_directories().kubelet(),
        node_ips: settings.local().advertise_addresses(),
        node_ip_changes: settings.local().address_changes(),
        cluster_cidr: settings.pod_cidr,
        cluster_dns: settings.cluster_dns(),
        cluster_domain: settings.cluster_domain.clone(),
        resolv_conf: settings.resolv_conf.clone().unwrap_or_else(host::resolv_conf_for_pods),
        service_cidr: Some(settings.service_cidr),
        always_tunnel: settings.always_tunnel,
        wireguard: settings.remote.wireguard,
        behind_nat: settings.remote.behind_nat,
        lease_duration: lease,
        lease_interval: lease / LEASE_RENEWALS,
        plugin_root: (settings.runtime.runs_containers()).then(|| PLUGIN_ROOT.into()),
        manifests: settings.kubelet.pod_manifest_path.clone(),
        pods_max: settings.kubelet.max_pods,
        images: settings.kubelet.images(),
        deleted_volume_retention: settings.kubelet.deleted_volume_retention,
        deleted_pods: kubelet::DeletedPodLimits {
            age: settings.kubelet.deleted_pod_retention,
            bytes: u64::from(settings.kubelet.deleted_pods_max_size) << 20,
        },
        eviction: settings.kubelet.eviction().unwrap_or_default(),
        reserved: settings.kubelet.reserved().unwrap_or_default(),
        allowed_unsafe_sysctls: settings.kubelet.allowed_unsafe_sysctls.clone(),
        single_process_oom_kill: settings.kubelet.single_process_oom_kill,
        pod_pids_max: settings.kubelet.pod_max_pids,
        log_driver: settings.kubelet.log_driver(),
        image_dir: settings.kubelet.image_fs_dir.clone(),
        pod_logs: settings.kubelet.pod_logs(),
        system_logs: settings.kubelet.system_logs().filter(|_| settings.runtime.runs_containers()),
        ..kubelet::Options::default()
    }
}

/// A node that has room for many pods, and runs none. Its files are below `folder`.
pub fn hollow_options(node: &str, runtime: Fake, folder: &Path) -> kubelet::Options {
    let capacity = [("cpu", "64"), ("memory", "256Gi"), ("pods", "1000")];
    kubelet::Options {
        node_name: node.to_owned(),
        runtime: kubelet::RuntimeChoice::Fake(runtime),
        root_dir: folder.join("hollow").join(node),
        capacity: capacity.map(|(name, quantity)| (name.to_owned(), quantity.to_owned())).into(),
        pods_max: 1000,
        labels: [("forestay.dev/hollow".to_owned(), "true".to_owned())].into(),
        ..kubelet::Options::default()
    }
}
