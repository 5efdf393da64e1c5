//! CNI plugins that are missing, fail or are interrupted.

use std::{fs, os::unix::fs::PermissionsExt, time::Duration};

use eventually::eventually;
use kubelet::{Options, PodNetwork, UnreachableRuntime};
use proto::{Kind, k8s::core::v1::Pod};
use serde_json::json;

use crate::testbed::{Testbed, Variant, in_variant, is_node_ready, node_problem, pod, sh};

/// A plugin that runs `add` for ADD, then passes on the result of the one before it.
fn put_plugin(testbed: &Testbed, version: &str, add: &str) {
    let script = format!(
        "#!/bin/sh\ncase $CNI_COMMAND in\nVERSION) echo '{version}' ;;\nADD) {add}\n\
         python3 -c 'import json, sys; json.dump(json.load(sys.stdin)[\"prevResult\"], sys.stdout)' ;;\nesac\n"
    );
    // By another process: one that this test starts meanwhile would inherit the open file, which then could not be run.
    let (draft, path) = (testbed.dir().join("draft"), testbed.dir().join("cni/bin/last"));
    fs::write(&draft, script).unwrap();
    fs::set_permissions(&draft, fs::Permissions::from_mode(0o755)).unwrap();
    sh(&format!("cp {0} {0}.2 && mv {0}.2 {1}", draft.display(), path.display()));
}

const VERSIONS: &str = r#"{"supportedVersions": ["1.0.0"]}"#;

async fn only_pods_in_the_hosts_network_start_without_an_add_on(testbed: &Testbed) {
    fs::remove_file(testbed.dir().join("cni/net.d/10-test.conflist")).unwrap();
    testbed.until_api("the node is not ready", |api| node_problem(api).contains("NetworkReady=false")).await;
    let mut add_on = pod("add-on", &[("a", "sleep 1000")]);
    add_on.spec.as_mut().unwrap().host_network = true;
    testbed.client.create(&add_on).await.unwrap();
    testbed.client.create(&pod("web", &[("a", "sleep 1000")])).await.unwrap();
    assert_eq!(testbed.until_ready("add-on").await.status.unwrap().pod_ip, "192.0.2.10");
    testbed.until_event("NetworkNotReady", "network is not ready: container runtime network not ready").await;
    testbed.put_network(&[]);
    testbed.until_ready("web").await;
    testbed.until_api("the node is ready", is_node_ready).await;
}

#[test]
fn docker_waits_for_a_network_add_on() {
    in_variant(Variant::DOCKER_WITH_PLUGINS, only_pods_in_the_hosts_network_start_without_an_add_on);
}

#[test]
fn containerd_waits_for_a_network_add_on() {
    in_variant(Variant::CONTAINERD_WITH_PLUGINS, only_pods_in_the_hosts_network_start_without_an_add_on);
}

async fn a_plugin_that_is_missing_or_talks_nonsense_makes_the_node_not_ready_and_removes_nothing(testbed: &Testbed) {
    testbed.client.create(&pod("web", &[("a", "sleep 1000")])).await.unwrap();
    let before = testbed.until_ready("web").await;
    testbed.put_network(&[json!({"type": "last"})]);
    testbed.until_api("it is missing", |api| node_problem(api).contains("failed to find plugin \"last\"")).await;
    put_plugin(testbed, "nonsense", "true");
    testbed.until_api("it is quoted", |api| node_problem(api).contains("not valid JSON: \"nonsense\"")).await;
    put_plugin(testbed, VERSIONS, r#"echo '{"code": 7, "msg": "no room"}'; exit 1"#);
    testbed.until_api("the node is ready", is_node_ready).await;
    testbed.client.create(&pod("later", &[("a", "sleep 1000")])).await.unwrap();
    testbed.until_event("FailedCreatePodSandBox", "no room").await;
    put_plugin(testbed, VERSIONS, "true");
    testbed.until_ready("later").await;
    assert_eq!(testbed.leases().len(), 2);
    assert_eq!(testbed.until_ready("web").await.meta().resource_version, before.meta().resource_version);
}

#[test]
fn docker_is_not_ready_with_a_broken_plugin() {
    in_variant(
        Variant::DOCKER_WITH_PLUGINS,
        a_plugin_that_is_missing_or_talks_nonsense_makes_the_node_not_ready_and_removes_nothing,
    );
}

#[test]
fn containerd_is_not_ready_with_a_broken_plugin() {
    in_variant(
        Variant::CONTAINERD_WITH_PLUGINS,
        a_plugin_that_is_missing_or_talks_nonsense_makes_the_node_not_ready_and_removes_nothing,
    );
}

#[test]
fn a_pod_starts_once_a_mistake_in_the_configuration_is_corrected() {
    in_variant(Variant::DOCKER_WITH_PLUGINS, async |testbed: &Testbed| {
        // The bridge fails DEL, too.
        sh(&format!("sed -i s/host-local/host-locl/ {}/cni/net.d/10-test.conflist", testbed.dir().display()));
        testbed.client.create(&pod("web", &[("a", "sleep 1000")])).await.unwrap();
        testbed.until_event("FailedCreatePodSandBox", "host-locl").await;
        testbed.put_network(&[]);
        testbed.until_ready("web").await;
    });
}

#[test]
fn a_plugin_whose_status_fails_makes_the_node_not_ready() {
    in_variant(Variant::DOCKER_WITH_PLUGINS, async |testbed: &Testbed| {
        let failing_status = r#"true ;; STATUS) echo '{"code": 50, "msg": "no agent"}'; exit 1"#;
        put_plugin(testbed, r#"{"supportedVersions": ["1.1.0"]}"#, failing_status);
        let config = json!({"cniVersion": "1.1.0", "name": "first", "type": "last"});
        fs::write(testbed.dir().join("cni/net.d/00-first.conf"), config.to_string()).unwrap();
        testbed.until_api("it is quoted", |api| node_problem(api).contains("failed (STATUS): no agent")).await;
    });
}

#[test]
fn no_address_leaks_when_the_kubelet_ends_among_the_plugins_or_a_sandbox_is_removed_by_hand() {
    in_variant(Variant::DOCKER_WITH_PLUGINS, async |testbed: &Testbed| {
        let reached = testbed.dir().join("reached");
        put_plugin(testbed, VERSIONS, &format!("[ -e {0} ] || {{ touch {0}; sleep 1000; }}", reached.display()));
        testbed.put_network(&[json!({"type": "last"})]);
        testbed.client.create(&pod("web", &[("a", "sleep 1000")])).await.unwrap();
        eventually("the last plugin runs", async || reached.exists()).await;
        testbed.stop_kubelet().await;
        let given = testbed.leases();
        assert_eq!(given.len(), 1);
        let options = Options { relist_interval: Duration::from_millis(300), ..testbed.options() };
        testbed.start_kubelet_with(options.clone());
        let ip = testbed.until_ready("web").await.status.unwrap().pod_ip;
        assert_eq!((testbed.leases(), given.contains(&ip)), (vec![ip], false));

        testbed.stop_kubelet().await;
        let ids = testbed.docker(&["ps", "-aq"]);
        testbed.docker(&[&["rm", "-f"][..], &ids.split_whitespace().collect::<Vec<_>>()].concat());
        assert!(testbed.api.remove::<Pod>("default", "web"));
        testbed.start_kubelet_with(options);
        eventually("the address is released", async || testbed.leases().is_empty()).await;
    });
}

#[test]
fn the_bandwidth_of_a_pod_is_limited_and_services_are_reached_over_a_bridge() {
    in_variant(Variant::DOCKER_WITH_PLUGINS, async |testbed: &Testbed| {
        testbed.put_network(&[json!({"type": "bandwidth", "capabilities": {"bandwidth": true}})]);
        let (stop_proxy, proxy) = testbed.start_proxy();
        let mut web = pod("web", &[("a", "mkdir /www; echo found > /www/index.html; httpd -f -p 8080 -h /www")]);
        web.meta_mut().annotations.insert("kubernetes.io/ingress-bandwidth".into(), "8M".into());
        testbed.client.create(&web).await.unwrap();
        let ip = testbed.until_ready("web").await.status.unwrap().pod_ip;
        assert!(sh("tc qdisc").contains("rate 8Mbit"), "{}", sh("tc qdisc"));
        testbed.client.create(&pod("client", &[("a", "sleep 1000")])).await.unwrap();
        testbed.until_ready("client").await;
        crate::network::put_service(testbed, "hello", "10.96.0.20", &[(&ip, "")]);
        testbed.until_shell_prints("client", "a", "busybox timeout 5 wget -q -O - http://hello/", "found").await;
        stop_proxy.trigger();
        proxy.await.unwrap().unwrap();
    });
}

#[test]
fn the_network_changes_only_once_no_pod_runs() {
    in_variant(Variant::CONTAINERD, async |testbed: &Testbed| {
        testbed.client.create(&pod("web", &[("a", "sleep 1000")])).await.unwrap();
        testbed.until_ready("web").await;
        testbed.stop_kubelet().await;
        let changed = Options { pod_network: PodNetwork::Cni, ..testbed.options() };
        let refused = kubelet::run(changed.clone(), testbed.client.clone(), process_runtime::shutdown::Shutdown::new());
        let error = refused.await.unwrap_err().to_string();
        assert!(error.contains("--runtime cri --pod-network builtin "), "{error}");

        // As `forestay reset --keep-data` does, without the node's flags.
        let runtime = Options::default().runtime;
        kubelet::remove_containers(&Options { runtime, ..changed.clone() }, UnreachableRuntime::Fail).await.unwrap();
        assert_eq!(fs::read_dir(testbed.dir().join("cni/net.d")).unwrap().count(), 0);
        testbed.put_network(&[]);
        testbed.start_kubelet_with(changed);
        eventually("the plugins have connected the pod", async || testbed.leases().len() == 1).await;
    });
}
