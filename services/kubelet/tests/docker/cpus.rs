//! The CPU manager.

use kubelet::{
    Options,
    cpu_manager::{ReservedCpus, topology},
};
use proto::k8s::{
    core::v1::{Pod, ResourceRequirements},
    meta::v1::DeleteOptions,
};

use crate::{
    builders::{first, quantities},
    testbed::{Testbed, pod},
};

pub async fn a_guaranteed_container_has_its_cpu_for_itself(testbed: &Testbed) {
    let all = topology::Topology::read().all();
    let own: topology::CpuSet = all.last().copied().into_iter().collect();
    let start = async || {
        testbed.stop_kubelet().await;
        let exclusive_cpus = Some(ReservedCpus::Listed(&all - &own));
        testbed.start_kubelet_with(Options { exclusive_cpus, ..testbed.options() });
    };
    let cpus_of = async |pod| {
        topology::parse(&testbed.shell(pod, "a", "grep Cpus_allowed_list /proc/1/status | busybox cut -f 2").await)
    };
    let resources = |cpu| {
        let limits = quantities(&[("cpu", cpu), ("memory", "64Mi")]);
        Some(ResourceRequirements { requests: limits.clone(), limits, ..Default::default() })
    };
    start().await;
    testbed.client.create(&pod("shares", &[("a", "sleep 1000")])).await.unwrap();
    testbed.until_ready("shares").await;
    let mut alone = pod("alone", &[("a", "sleep 1000")]);
    first(&mut alone).resources = resources("1");
    testbed.client.create(&alone).await.unwrap();
    testbed.until_ready("alone").await;
    let quota = "cd /sys/fs/cgroup; if test -e cpu.max; then cat cpu.max; else cat cpu/cpu.cfs_quota_us; fi";
    let quota = testbed.shell("alone", "a", quota).await;
    assert!(quota.starts_with("max") || quota.starts_with("-1"), "exclusive CPUs have the quota {quota}");
    assert_eq!((cpus_of("alone").await, cpus_of("shares").await), (Some(own.clone()), Some(&all - &own)));

    start().await;
    testbed.api.edit::<Pod>("default", "alone", |pod| first(pod).resources = resources("500m"));
    testbed.until_event("ResizeInfeasible", "CPU Manager policy").await;
    assert_eq!((cpus_of("alone").await, cpus_of("shares").await), (Some(own.clone()), Some(&all - &own)));

    testbed.client.delete::<Pod>("default", "alone", DeleteOptions::default()).await.unwrap();
    let online = std::fs::read_to_string("/sys/devices/system/cpu/online").unwrap();
    testbed.until_shell_prints("shares", "a", "grep Cpus_allowed_list /proc/1/status", &format!("\t{online}")).await;
}
