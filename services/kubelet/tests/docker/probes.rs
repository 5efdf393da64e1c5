//! Probes and lifecycle hooks.

use eventually::eventually;
use proto::k8s::{
    core::v1::{ContainerPort, Event, HttpGetAction, Lifecycle, Pod, Probe, ProbeHandler, TcpSocketAction},
    intstr::IntOrString,
    meta::v1::DeleteOptions,
};

use crate::{
    builders::{exec, first, hook, host_path, probe, share, waits_for},
    testbed::{Testbed, in_testbed, pod},
};

#[test]
fn a_failing_liveness_probe_restarts_and_a_readiness_probe_gates() {
    in_testbed(async |testbed: &Testbed| {
        let mut sick = pod("sick", &[("a", "mkdir /www; echo up > /www/index.html; httpd -p 80 -h /www; sleep 1000")]);
        let container = &mut sick.spec.as_mut().unwrap().containers[0];
        container.liveness_probe = Some(probe(exec("test ! -e /sick")));
        let port = IntOrString { int_val: 80, ..Default::default() };
        let get = HttpGetAction { path: "/index.html".into(), port: Some(port), ..Default::default() };
        container.readiness_probe = Some(probe(ProbeHandler { http_get: Some(get), ..Default::default() }));
        testbed.client.create(&sick).await.unwrap();
        testbed.until_ready("sick").await;
        testbed.shell("sick", "a", "touch /sick").await;
        testbed
            .until_pod("sick", "the sick container is restarted", |pod| {
                let status = &pod.status.as_ref().unwrap().container_statuses[0];
                status.restart_count == 1 && status.ready
            })
            .await;
        testbed.until_event("Killing", "Container a failed liveness probe, will be restarted").await;
        // A container that is being stopped is not probed again.
        let reported = testbed.api.list::<Event>();
        let failed = reported.iter().filter(|event| event.message.starts_with("Liveness probe failed"));
        assert_eq!(failed.map(|event| event.count).collect::<Vec<_>>(), [1]);
    });
}

#[test]
fn a_tcp_probe_follows_a_named_port() {
    in_testbed(async |testbed: &Testbed| {
        let script = "while true; do test -e /closed || httpd -f -p 8080; sleep 0.1; done";
        let mut web = pod("web", &[("a", script)]);
        let container = first(&mut web);
        container.ports.push(ContainerPort { name: "http".into(), container_port: 8080, ..Default::default() });
        let port = IntOrString { r#type: 1, str_val: "http".into(), ..Default::default() };
        let socket = TcpSocketAction { port: Some(port), ..Default::default() };
        container.readiness_probe = Some(probe(ProbeHandler { tcp_socket: Some(socket), ..Default::default() }));
        testbed.client.create(&web).await.unwrap();
        let ip = testbed.until_ready("web").await.status.unwrap().pod_ip;
        testbed.shell("web", "a", "touch /closed; killall httpd").await;
        let is_ready = |pod: &Pod| pod.status.as_ref().unwrap().container_statuses[0].ready;
        testbed.until_pod("web", "nobody listens", |pod| !is_ready(pod)).await;
        testbed.until_event("Unhealthy", &format!("Readiness probe failed: dial tcp {ip}:8080")).await;
        testbed.shell("web", "a", "rm /closed").await;
        let web = testbed.until_ready("web").await.status.unwrap();
        assert_eq!(web.container_statuses[0].restart_count, 0);
    });
}

/// Docker does not kill such commands, so each probe would leave another process.
#[test]
fn a_hanging_probe_is_killed() {
    in_testbed(async |testbed: &Testbed| {
        let mut web = pod("web", &[("a", "sleep 1000")]);
        first(&mut web).readiness_probe = Some(Probe { timeout_seconds: 1, ..probe(exec("sleep 777; true")) });
        testbed.client.create(&web).await.unwrap();
        testbed.until_event("Unhealthy", "took longer than 1s").await;
        testbed.until_shell_prints("web", "a", "ps | grep -c '[s]leep 777' || true; echo end", "0\nend").await;
    });
}

#[test]
fn hooks_run_after_the_start_and_before_the_stop() {
    in_testbed(async |testbed: &Testbed| {
        let kept = testbed.dir().join("kept");
        let script = "trap 'echo signal >> /kept/log' USR1; echo main >> /kept/log; while true; do sleep 0.1; done";
        let mut web = pod("web", &[("a", script)]);
        web.spec.as_mut().unwrap().termination_grace_period_seconds = Some(3);
        share(&mut web, "kept", host_path(&kept), "/kept");
        first(&mut web).lifecycle = Some(Lifecycle {
            post_start: hook("while ! test -e /kept/go; do sleep 0.05; done; echo started >> /kept/log"),
            pre_stop: hook("echo leaving >> /kept/log"),
            stop_signal: Some("SIGUSR1".into()),
        });
        testbed.client.create(&web).await.unwrap();
        let log = || std::fs::read_to_string(kept.join("log")).unwrap_or_default();
        testbed.until_event("Started", "Container started").await;
        testbed.until_pod("web", "the container waits for its hook", |pod| waits_for(pod) == "ContainerCreating").await;
        eventually("the main container has started", async || log() == "main\n").await;
        assert_eq!(waits_for(&testbed.api.get("default", "web").unwrap()), "ContainerCreating");
        std::fs::write(kept.join("go"), "").unwrap();
        testbed.until_ready("web").await;
        let asked = std::time::Instant::now();
        testbed.client.delete::<Pod>("default", "web", DeleteOptions::default()).await.unwrap();
        testbed.until_gone("web").await;
        // The container ignores its stop signal, so it gets its whole grace period.
        assert!(asked.elapsed().as_secs() >= 2, "{:?}", asked.elapsed());
        assert_eq!(log(), "main\nstarted\nleaving\nsignal\n");
    });
}

/// As a service mesh: its proxy is up before the application starts, and drains while that ends.
#[test]
fn hooks_run_before_the_next_container_starts_and_before_the_main_ones_end() {
    in_testbed(async |testbed: &Testbed| {
        let kept = testbed.dir().join("kept");
        let ends_after = |word: &str, name: &str| {
            let wait = format!("until grep -q {word} /kept/log; do sleep 0.05; done");
            format!("trap '{wait}; echo {name} >> /kept/log; exit' TERM; touch /up; sleep 1000 & wait")
        };
        let main = format!("echo start >> /kept/log; {}", ends_after("drain", "main"));
        let (sidecar, gate) = (ends_after("drain", "sidecar"), "trap exit TERM; touch /up; sleep 1000 & wait");
        let mut web = pod("web", &[("sidecar", &sidecar), ("gate", gate), ("main", &main)]);
        share(&mut web, "kept", host_path(&kept), "/kept");
        let spec = web.spec.as_mut().unwrap();
        spec.termination_grace_period_seconds = Some(1000);
        let mut sidecar = spec.containers.remove(0);
        sidecar.restart_policy = Some("Always".into());
        sidecar.lifecycle = Some(Lifecycle { pre_stop: hook("echo drain >> /kept/log"), ..Default::default() });
        spec.init_containers.push(sidecar);
        let post_start = hook("sleep 1; echo hook >> /kept/log");
        first(&mut web).lifecycle = Some(Lifecycle { post_start, ..Default::default() });
        testbed.client.create(&web).await.unwrap();
        testbed.until_ready("web").await;
        for container in ["sidecar", "gate", "main"] {
            testbed.until_shell_prints("web", container, "test -e /up && echo yes", "yes").await;
        }
        testbed.client.delete::<Pod>("default", "web", DeleteOptions::default()).await.unwrap();
        testbed.until_gone("web").await;
        assert_eq!(std::fs::read_to_string(kept.join("log")).unwrap(), "hook\nstart\ndrain\nmain\nsidecar\n");
    });
}

/// With shared processes the signal has to reach a command that is not process 1.
#[test]
fn containers_that_share_processes_see_each_other_and_get_their_stop_signal() {
    in_testbed(async |testbed: &Testbed| {
        let kept = testbed.dir().join("kept");
        // "sleep 4242" is in no command line before the trap is set.
        let script = "trap 'echo USR1 > /kept/signal; exit 0' USR1; n=4242; /bin/sleep $n & wait";
        let mut both = pod("both", &[("a", script), ("b", "sleep 1000")]);
        let spec = both.spec.as_mut().unwrap();
        (spec.share_process_namespace, spec.termination_grace_period_seconds) = (Some(true), Some(10));
        share(&mut both, "kept", host_path(&kept), "/kept");
        first(&mut both).lifecycle = Some(Lifecycle { stop_signal: Some("SIGUSR1".into()), ..Default::default() });
        testbed.client.create(&both).await.unwrap();
        testbed.until_ready("both").await;
        testbed.until_shell_prints("both", "b", "ps", "sleep 4242").await;
        testbed.client.delete::<Pod>("default", "both", DeleteOptions::default()).await.unwrap();
        testbed.until_gone("both").await;
        assert_eq!(std::fs::read_to_string(kept.join("signal")).unwrap_or_default(), "USR1\n");
    });
}
