//! Resize in place, as the kernel sees it.

use proto::{
    Kind,
    k8s::core::v1::{Pod, ResourceRequirements},
};

use crate::{
    builders::quantities,
    testbed::{Testbed, in_testbed, pod},
};

fn resources(cpu: &str, memory: &str) -> Option<ResourceRequirements> {
    let (requests, limits) = (quantities(&[("cpu", "100m")]), quantities(&[("cpu", cpu), ("memory", memory)]));
    Some(ResourceRequirements { requests, limits, ..Default::default() })
}

#[test]
fn limits_of_a_whole_pod_bound_its_containers_and_are_resized_without_a_restart() {
    in_testbed(async |testbed: &Testbed| {
        let mut web = pod("web", &[("a", "sleep 1000")]);
        web.spec.as_mut().unwrap().resources = resources("500m", "64Mi");
        testbed.client.create(&web).await.unwrap();
        let web = testbed.until_ready("web").await;
        let container_id = |pod: &Pod| objects::pod::status(pod).container_statuses[0].container_id.clone();
        let of_pod = format!("burstable/pod{}", web.meta().uid);
        let of_container = format!("{of_pod}/{}", crate::testbed::container_id(&web));
        let limits = |cgroup: &str| {
            let quota = testbed.cgroup(cgroup, "cpu", "cpu.cfs_quota_us", "cpu.max");
            let memory = testbed.cgroup(cgroup, "memory", "memory.limit_in_bytes", "memory.max");
            (quota.split(' ').next().unwrap().parse::<u64>().unwrap(), memory.parse::<u64>().unwrap() >> 20)
        };
        assert_eq!([limits(&of_pod), limits(&of_container)], [(50_000, 64); 2]);

        for (cpu, memory, expected) in [("800m", "96Mi", (80_000, 96)), ("200m", "32Mi", (20_000, 32))] {
            let mut resized: Pod = testbed.api.get("default", "web").unwrap();
            resized.spec.as_mut().unwrap().resources = resources(cpu, memory);
            testbed.api.put(&resized);
            let is_done = |pod: &Pod| {
                let status = objects::pod::status(pod);
                let is_resizing = status.conditions.iter().any(|condition| condition.r#type.starts_with("PodResize"));
                let limits = |resources: Option<ResourceRequirements>| resources.map(|resources| resources.limits);
                limits(status.resources.clone()) == limits(resources(cpu, memory)) && !is_resizing
            };
            let resized = testbed.until_pod("web", "the resize is done", is_done).await;
            assert_eq!([limits(&of_pod), limits(&of_container)], [expected; 2]);
            assert_eq!(container_id(&resized), container_id(&web));
        }
    });
}
