//! What only a runtime of CRI has.

use std::{fs, time::Duration};

use eventually::eventually;
use kubelet::Options;
use nix::sys::signal::{Signal, kill};
use proto::{
    Kind,
    forestay::node::v1::LogsRequest,
    k8s::{
        core::v1::{EmptyDirVolumeSource, ImageVolumeSource, Node, Pod, PodSecurityContext, VolumeSource},
        meta::v1::DeleteOptions,
    },
};

use crate::{
    builders::{first, phase, share},
    contract::target,
    testbed::{IMAGE, Testbed, Variant, container_id, in_variant, is_node_ready, node_problem, pod},
};

#[test]
fn a_followed_log_is_complete_across_rotations_and_goes_with_its_pod() {
    const LINES: usize = 200_000;
    in_variant(Variant::CONTAINERD, async |testbed: &Testbed| {
        testbed.stop_kubelet().await;
        testbed.start_kubelet_with(Options { relist_interval: Duration::from_millis(200), ..testbed.options() });
        let write = |from: usize| {
            format!(
                "busybox awk 'BEGIN {{ for (n = 1; n <= {LINES}; n++) printf \"line %020d\\n\", {from} + n }}' >/proc/1/fd/1"
            )
        };
        testbed.client.create(&pod("web", &[("main", "sleep 1000")])).await.unwrap();
        let web = testbed.until_ready("web").await;
        let request = LogsRequest { target: target("web"), follow: true, ..Default::default() };
        let mut log = testbed.node().await.logs(request).await.unwrap().into_inner();
        let link = testbed.dir().join(format!("log/containers/web_default_main-{}.log", container_id(&web)));
        let file = testbed.dir().join(format!("log/pods/default_web_{}/main/0.log", web.meta().uid));
        assert_eq!(fs::read_link(&link).unwrap(), file);
        let writes = async {
            testbed.shell("web", "main", &write(0)).await;
            eventually("the log is rotated", async || file.with_extension("log.1").exists()).await;
            testbed.shell("web", "main", &write(LINES)).await;
        };
        let expected: String = (1..=2 * LINES).map(|number| format!("line {number:020}\n")).collect();
        let reads = async {
            let mut output = Vec::new();
            while !output.ends_with(&expected.as_bytes()[expected.len() - 20..]) {
                output.extend_from_slice(&log.message().await.unwrap().unwrap().chunk);
            }
            output
        };
        let output = tokio::join!(writes, reads).1;
        assert_eq!((output.len(), output == expected.as_bytes()), (expected.len(), true));

        testbed.client.delete::<Pod>("default", "web", DeleteOptions::default()).await.unwrap();
        let is_empty = |name: &&str| fs::read_dir(testbed.dir().join(name)).unwrap().next().is_none();
        eventually("the files are gone", async || ["log/pods", "log/containers"].iter().all(is_empty)).await;
    });
}

#[test]
fn a_containerd_that_hangs_or_is_killed_touches_no_container() {
    in_variant(Variant::CONTAINERD, async |testbed: &Testbed| {
        testbed.client.create(&pod("web", &[("a", "sleep 1000")])).await.unwrap();
        let before = testbed.until_ready("web").await;
        testbed.until_api("the node is ready", is_node_ready).await;
        kill(testbed.engine_pid(), Signal::SIGSTOP).unwrap();
        let noticed = testbed.api.until("it hangs", |api| node_problem(api).starts_with("container runtime is down"));
        let noticed = tokio::time::timeout(Duration::from_secs(60), noticed).await;
        testbed.restart_engine();
        noticed.unwrap();
        testbed.until_api("the node is ready again", is_node_ready).await;
        testbed.client.create(&pod("later", &[("a", "sleep 1000")])).await.unwrap();
        let later = testbed.until_ready("later").await.status.unwrap().pod_ip;
        assert!(testbed.shell("web", "a", &format!("ping -c 1 -W 5 {later}")).await.contains(" 0% packet loss"));
        assert_eq!(testbed.until_ready("web").await.meta().resource_version, before.meta().resource_version);
    });
}

/// Containerd 1.6 would run these pods without what they ask for.
#[test]
fn what_needs_containerd_2_takes_effect_or_is_refused() {
    in_variant(Variant::CONTAINERD, async |testbed: &Testbed| {
        let mut users = pod("users", &[("a", "sleep 1000")]);
        users.spec.as_mut().unwrap().host_users = Some(false);
        let empty_dir = Some(EmptyDirVolumeSource::default());
        share(&mut users, "data", VolumeSource { empty_dir, ..Default::default() }, "/data");
        let image = Some(ImageVolumeSource { reference: IMAGE.into(), pull_policy: "Never".into() });
        share(&mut users, "tools", VolumeSource { image, ..Default::default() }, "/tools");
        let mut groups = pod("groups", &[("a", "sleep 1000")]);
        let strict = PodSecurityContext { supplemental_groups_policy: Some("Strict".into()), ..Default::default() };
        groups.spec.as_mut().unwrap().security_context = Some(strict);
        testbed.client.create(&users).await.unwrap();
        testbed.client.create(&groups).await.unwrap();
        if testbed.runtime().await.version().await.unwrap().version.starts_with("1.") {
            testbed.until_event("FailedCreatePodSandBox", "hostUsers: false: containerd 1.").await;
            return testbed.until_event("SupplementalGroupsPolicyNotSupported", "Strict").await;
        }
        testbed.until_ready("users").await;
        let script = "busybox awk '{ print $1, ($2 >= 65536), $3 }' /proc/self/uid_map; touch /data/a; busybox stat -c %u /data/a /etc/hosts";
        assert_eq!(testbed.shell("users", "a", script).await, "0 1 65536\n0\n0\n");
        assert_eq!(testbed.shell("users", "a", "/tools/bin/busybox echo runs").await, "runs\n");
        let node = testbed.api.get::<Node>("", "n1").unwrap().status.unwrap();
        assert!(node.runtime_handlers[0].features.unwrap().user_namespaces());
        let user = testbed.until_ready("groups").await.status.unwrap().container_statuses[0].user.clone();
        assert_eq!(user.unwrap().linux.unwrap().supplemental_groups, [0]);
    });
}

#[test]
fn a_missing_program_is_a_start_error() {
    in_variant(Variant::CONTAINERD, async |testbed: &Testbed| {
        let mut once = pod("once", &[("a", "")]);
        once.spec.as_mut().unwrap().restart_policy = "Never".into();
        first(&mut once).command = vec!["/no/such/program".into()];
        testbed.client.create(&once).await.unwrap();
        let once = testbed.until_pod("once", "the pod fails", |pod| phase(pod) == "Failed").await;
        let ended = once.status.unwrap().container_statuses[0].state.clone().unwrap().terminated.unwrap();
        assert_eq!((ended.exit_code, ended.reason.as_str()), (128, "StartError"));
        assert!(
            ended.message.contains("/no/such/program") && ended.container_id.starts_with("containerd://"),
            "{ended:?}"
        );
    });
}

/// Containerd 1.6 is listed each second, and such a container was created in one list and had exited in the next.
#[test]
fn the_end_of_each_short_container_is_noticed() {
    in_variant(Variant::CONTAINERD, async |testbed: &Testbed| {
        let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
        let mut job = pod("job", &names.map(|name| (name, "sleep 0.2")));
        job.spec.as_mut().unwrap().restart_policy = "Never".into();
        testbed.client.create(&job).await.unwrap();
        testbed.until_pod("job", "all have ended", |pod| phase(pod) == "Succeeded").await;
    });
}

#[test]
fn a_pod_that_ends_with_its_sandbox_releases_its_address() {
    in_variant(Variant::CONTAINERD_WITH_PLUGINS, async |testbed: &Testbed| {
        let mut job = pod("job", &[("a", "sleep 1000")]);
        job.spec.as_mut().unwrap().restart_policy = "Never".into();
        testbed.client.create(&job).await.unwrap();
        let uid = testbed.until_ready("job").await.meta().uid.clone();
        testbed.kill(&testbed.runtime().await.pod(&uid).await.unwrap().sandboxes[0].id);
        testbed.until_pod("job", "it has failed", |pod| phase(pod) == "Failed").await;
        eventually("the address is released", async || testbed.leases().is_empty()).await;
    });
}
