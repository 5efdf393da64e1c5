//! Restarts and outages of the kubelet and of Docker.

use eventually::{TIMEOUT, eventually, poll};
use kubelet::{Options, RuntimeChoice};
use process_runtime::shutdown::Shutdown;
use proto::{
    Kind,
    k8s::core::v1::{EmptyDirVolumeSource, Node, Pod, ResourceRequirements, VolumeSource},
};

use crate::{
    builders::{exec, first, probe, quantities, share},
    testbed::{IMAGE, Testbed, Variant, in_testbed, in_variant, is_node_ready, node_problem, pod, sh},
};

#[test]
fn a_restarted_kubelet_keeps_its_containers_and_their_readiness() {
    in_testbed(async |testbed: &Testbed| {
        let mut web = pod("web", &[("a", "sleep 1000"), ("b", "sleep 1000")]);
        web.spec.as_mut().unwrap().containers[0].readiness_probe = Some(probe(exec("true")));
        web.spec.as_mut().unwrap().containers[1].startup_probe = Some(probe(exec("true")));
        testbed.client.create(&web).await.unwrap();
        let before = testbed.until_ready("web").await;
        let ids = testbed.docker(&["ps", "-aq", "--no-trunc"]);
        testbed.restart_kubelet().await;
        // A new pod shows that the kubelet has resumed its work.
        testbed.client.create(&pod("later", &[("a", "sleep 1000")])).await.unwrap();
        let later = testbed.until_ready("later").await.status.unwrap();
        let after = testbed.api.get::<Pod>("default", "web").unwrap();
        // The status was never written, so readiness did not change even for a moment.
        assert_eq!(before.meta().resource_version, after.meta().resource_version);
        let after = after.status.unwrap();
        assert_ne!(later.pod_ip, after.pod_ip);
        let now = testbed.docker(&["ps", "-aq", "--no-trunc"]);
        assert!(ids.lines().all(|id| now.contains(id)));
        assert!(
            testbed.shell("web", "a", &format!("ping -c 1 -W 2 {}", later.pod_ip)).await.contains("0% packet loss")
        );
    });
}

#[test]
fn a_restarted_kubelet_removes_pods_deleted_in_its_absence() {
    in_testbed(async |testbed: &Testbed| {
        for name in ["orphan", "pruned"] {
            let mut web = pod(name, &[("a", "sleep 1000")]);
            let memory = EmptyDirVolumeSource { medium: "Memory".into(), ..Default::default() };
            share(&mut web, "fast", VolumeSource { empty_dir: Some(memory), ..Default::default() }, "/fast");
            let requests = quantities(&[("cpu", "10m")]);
            first(&mut web).resources = Some(ResourceRequirements { requests, ..Default::default() });
            testbed.client.create(&web).await.unwrap();
            testbed.until_ready(name).await;
        }
        testbed.stop_kubelet().await;
        let pruned = testbed.api.get::<Pod>("default", "pruned").unwrap().meta().uid.clone();
        let ids = testbed.docker(&["ps", "-aq", "--filter", &format!("label=io.kubernetes.pod.uid={pruned}")]);
        testbed.docker(&[&["rm", "-f"][..], &ids.split_whitespace().collect::<Vec<_>>()].concat());
        for name in ["orphan", "pruned"] {
            assert!(testbed.api.remove::<Pod>("default", name));
        }
        testbed.start_kubelet();
        let pods = testbed.options().root_dir.join("pods");
        let is_clean = || {
            let files = std::fs::read_dir(&pods).unwrap().count();
            files == 0 && testbed.docker(&["ps", "-aq"]).is_empty() && !sh("ip -o link").contains("fsp")
        };
        poll(TIMEOUT, async || is_clean()).await.unwrap_or_else(|_| {
            panic!("{:?} {} {}", std::fs::read_dir(&pods), testbed.docker(&["ps", "-a"]), sh("ip -o link"))
        });
        let root = testbed.options().cgroup_root;
        assert_eq!(sh(&format!("find /sys/fs/cgroup -type d -path '*{root}*pod*'")), "");
        if testbed.has_slices() {
            assert_eq!(sh(&format!("systemctl list-units --all --plain --no-legend '{root}*pod*'")), "");
            assert_eq!(sh(&format!("find /run/systemd/system.control -name '{root}*pod*'")), "");
        }
    });
}

#[test]
fn a_pod_recovers_from_containers_that_docker_restarted() {
    in_testbed(async |testbed: &Testbed| {
        let script = "mkdir -p /www; echo here > /www/index.html; exec httpd -f -p 8080 -h /www";
        testbed.client.create(&pod("web", &[("a", script)])).await.unwrap();
        testbed.until_ready("web").await;
        for kind in ["container", "podsandbox"] {
            let label = format!("label=io.kubernetes.docker.type={kind}");
            let running = || testbed.docker(&["ps", "-q", "--no-trunc", "--filter", &label]).trim().to_owned();
            let before = running();
            testbed.docker(&["restart", "-t", "1", &before]);
            let is_healed = |pod: &Pod| {
                let status = pod.status.as_ref().unwrap();
                let newest = status.container_statuses[0].container_id.trim_start_matches("docker://").to_owned();
                let only = testbed.docker(&[
                    "ps",
                    "-q",
                    "--no-trunc",
                    "--filter",
                    "label=io.kubernetes.docker.type=container",
                ]);
                // Docker may restart a container before the kubelet notices. A restarted sandbox must always be
                // replaced.
                let is_replaced = kind == "container" || running() != before;
                status.container_statuses[0].ready && only.trim() == newest && is_replaced
            };
            let healed = poll(TIMEOUT, async || is_healed(&testbed.api.get("default", "web").unwrap())).await;
            assert!(healed.is_ok(), "{kind}: {}", testbed.docker(&["ps", "-a"]));
            let ip = testbed.api.get::<Pod>("default", "web").unwrap().status.unwrap().pod_ip;
            assert!(testbed.get(&format!("{ip}:8080")).await.contains("here"));
        }
    });
}

#[test]
fn a_docker_that_hangs_makes_the_node_not_ready_and_touches_no_container() {
    use nix::sys::signal::{Signal, kill};
    in_testbed(async |testbed: &Testbed| {
        testbed.client.create(&pod("web", &[("a", "sleep 1000")])).await.unwrap();
        let before = testbed.until_ready("web").await;
        testbed.until_api("the node is ready", is_node_ready).await;
        kill(testbed.engine_pid(), Signal::SIGSTOP).unwrap();
        testbed.until_api("the node is not ready", |api| !is_node_ready(api)).await;
        kill(testbed.engine_pid(), Signal::SIGCONT).unwrap();
        testbed.until_api("the node is ready again", is_node_ready).await;
        testbed.client.create(&pod("later", &[("a", "sleep 1000")])).await.unwrap();
        testbed.until_ready("later").await;
        let after = testbed.api.get::<Pod>("default", "web").unwrap();
        assert_eq!(before.meta().resource_version, after.meta().resource_version);
    });
}

/// After a change of the host name, the kubelet removed the volumes of pods whose containers ran on.
#[test]
fn files_stay_while_a_container_runs_under_another_node_name() {
    in_testbed(async |testbed: &Testbed| {
        let uid = "of-the-earlier-name";
        let labels = [
            "forestay.dev/node=earlier".to_owned(),
            format!("io.kubernetes.pod.uid={uid}"),
            "io.kubernetes.pod.name=web".to_owned(),
            "io.kubernetes.pod.namespace=default".to_owned(),
            "io.kubernetes.container.name=a".to_owned(),
            "io.kubernetes.docker.type=container".to_owned(),
        ];
        let mut words = vec!["run", "--detach", "--network=none"];
        words.extend(labels.iter().flat_map(|label| ["--label", label.as_str()]));
        let id = testbed.docker(&[&words[..], &[IMAGE, "/bin/sleep", "1000"]].concat());
        let pods = testbed.options().root_dir.join("pods");
        std::fs::create_dir_all(pods.join(uid)).unwrap();
        testbed.stop_kubelet().await;
        let options = Options { relist_interval: std::time::Duration::from_millis(100), ..testbed.options() };
        let shutdown = Shutdown::new();
        let running = tokio::spawn(kubelet::run(options, testbed.client.clone(), shutdown.clone()));
        // The second is removed by a later round than the first, which has looked at all folders by then.
        for unused in ["first", "second"] {
            std::fs::create_dir(pods.join(unused)).unwrap();
            eventually("the unused directory is removed", async || !pods.join(unused).exists()).await;
        }
        shutdown.trigger();
        running.await.unwrap().unwrap();
        assert!(pods.join(uid).exists());

        kubelet::clean_up(&testbed.options(), kubelet::UnreachableRuntime::Fail).await.unwrap();
        assert!(!pods.join(uid).exists() && !testbed.docker(&["ps", "-aq", "--no-trunc"]).contains(id.trim()));
    });
}

#[test]
fn a_node_names_its_handlers_and_the_runtime_that_it_misses_at_its_start() {
    in_variant(Variant::DOCKER, async |testbed: &Testbed| {
        testbed.stop_kubelet().await;
        let status = testbed.api.get::<Node>("", "n1").unwrap().status.unwrap();
        let handlers: Vec<&str> = status.runtime_handlers.iter().map(|handler| handler.name.as_str()).collect();
        assert!(handlers[0].is_empty() && handlers.contains(&"runc"), "{handlers:?}");
        assert!(status.features.unwrap().supplemental_groups_policy());

        let socket = testbed.dir().join("none.sock");
        for (runtime, question) in [
            (RuntimeChoice::Docker { socket: socket.clone() }, "is dockerd running?"),
            (RuntimeChoice::Cri { socket }, "is containerd running?"),
        ] {
            let options = Options { runtime, ..testbed.options() };
            kubelet::run(options, testbed.client.clone(), Shutdown::new()).await.unwrap_err();
            let problem = node_problem(&testbed.api);
            assert!(problem.starts_with("container runtime is down: ") && problem.ends_with(question), "{problem}");
        }
    });
}
