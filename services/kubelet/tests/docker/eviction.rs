//! Eviction by node pressure.

use nix::mount::{MsFlags, mount};
use proto::k8s::core::v1::{EmptyDirVolumeSource, Node, Pod, ResourceRequirements, VolumeSource};

use crate::{
    builders::{first, phase, quantities, share},
    testbed::{Testbed, in_testbed, pod},
};

/// Restarts the kubelet with its files on a file system of 32 MiB, which the testbed unmounts in the end.
async fn use_small_disk(testbed: &Testbed) {
    testbed.stop_kubelet().await;
    let root = testbed.options().root_dir;
    std::fs::create_dir_all(&root).unwrap();
    mount(Some("tmpfs"), root.as_path(), Some("tmpfs"), MsFlags::empty(), Some("size=32m")).unwrap();
    testbed.start_kubelet();
}

fn has_disk_pressure(node: Node) -> bool {
    let conditions = node.status.unwrap_or_default().conditions;
    conditions.iter().any(|condition| condition.r#type == "DiskPressure" && condition.status == "True")
}

#[test]
fn a_node_short_of_disk_evicts_the_pod_that_uses_most_and_refuses_new_ones() {
    in_testbed(async |testbed: &Testbed| {
        use_small_disk(testbed).await;
        let writer = |name: &str, bytes: u32| {
            let script = format!("head -c {bytes} /dev/zero > /data/file; sleep 1000");
            let mut made = pod(name, &[("a", script.as_str())]);
            let empty_dir = Some(EmptyDirVolumeSource::default());
            share(&mut made, "data", VolumeSource { empty_dir, ..Default::default() }, "/data");
            made
        };
        testbed.client.create(&writer("calm", 100_000)).await.unwrap();
        testbed.until_ready("calm").await;
        assert!(!has_disk_pressure(testbed.api.get::<Node>("", "n1").unwrap()));

        // That leaves 2.4 MB; the default threshold is a tenth of the disk, 3.4 MB.
        testbed.client.create(&writer("greedy", 31_000_000)).await.unwrap();
        let evicted = testbed.until_pod("greedy", "it is evicted", |pod| phase(pod) == "Failed").await.status.unwrap();
        assert_eq!(phase(&testbed.api.get::<Pod>("default", "calm").unwrap()), "Running");
        assert_eq!(evicted.reason, "Evicted");
        let message = "The node was low on resource: ephemeral-storage. Threshold quantity: ";
        assert!(evicted.message.starts_with(message), "{}", evicted.message);
        let disruption = evicted.conditions.iter().find(|condition| condition.r#type == "DisruptionTarget").unwrap();
        assert_eq!((disruption.status.as_str(), disruption.reason.as_str()), ("True", "TerminationByKubelet"));
        testbed.until_api("the node says so", |api| api.get::<Node>("", "n1").is_some_and(has_disk_pressure)).await;

        // The condition outlasts its cause.
        testbed.client.create(&pod("late", &[("a", "sleep 1000")])).await.unwrap();
        let refused = testbed.until_pod("late", "it is refused", |pod| phase(pod) == "Failed").await.status.unwrap();
        let message = "Pod was rejected: The node had condition: [DiskPressure]. ";
        assert_eq!((refused.reason.as_str(), refused.message.as_str()), ("Evicted", message));
    });
}

#[test]
fn a_pod_that_fills_etc_hosts_and_hostname_beyond_its_limit_is_evicted() {
    in_testbed(async |testbed: &Testbed| {
        let script = "for name in hosts hostname; do head -c 3000000 /dev/zero >> /etc/$name; done; sleep 1000";
        let mut filler = pod("filler", &[("a", script)]);
        let limits = quantities(&[("ephemeral-storage", "5Mi")]);
        first(&mut filler).resources = Some(ResourceRequirements { limits, ..Default::default() });
        testbed.client.create(&filler).await.unwrap();
        let evicted = testbed.until_pod("filler", "it is evicted", |pod| phase(pod) == "Failed").await.status.unwrap();
        assert_eq!(evicted.message, "Pod ephemeral local storage usage exceeds the total limit of containers 5Mi. ");
    });
}
