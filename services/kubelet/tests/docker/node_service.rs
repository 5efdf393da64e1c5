//! The gRPC service `forestay.node.v1`, and logs.

use eventually::eventually;
use kubelet::{Options, runtime::docker::LogDriver};
use proto::forestay::node::v1::{
    Container as Target, ImportImageRequest, LogsRequest, PodStats, PortForwardRequest, StatsRequest,
};

use crate::{
    builders::{first, phase},
    testbed::{self, Testbed, in_testbed, pod, sh},
};

/// Docker's own stream lost or repeated lines when the log was rotated.
#[test]
fn a_followed_log_is_complete_across_rotations() {
    const LINES: usize = 250_000;
    in_testbed(async |testbed: &Testbed| {
        let wait = "while ! test -e /go; do sleep 0.05; done";
        let script =
            format!("{wait}; n=1; while [ $n -le {LINES} ]; do echo line $n of {LINES}; n=$((n+1)); done; sleep 1000");
        testbed.client.create(&pod("web", &[("a", &script)])).await.unwrap();
        testbed.until_ready("web").await;
        let target = Some(Target { namespace: "default".into(), pod: "web".into(), ..Default::default() });
        let request = LogsRequest { target, follow: true, ..Default::default() };
        let mut node = testbed.node().await;
        let mut log = node.logs(request.clone()).await.unwrap().into_inner();
        testbed.shell("web", "a", "touch /go").await;
        let mut output = Vec::new();
        let end = format!("line {LINES} of {LINES}\n");
        while !output.ends_with(end.as_bytes()) {
            output.extend_from_slice(&log.message().await.unwrap().unwrap().chunk);
        }
        let output = String::from_utf8(output).unwrap();
        let expected = (1..=LINES).map(|n| format!("line {n} of {LINES}"));
        let wrong = output.lines().zip(expected).find(|(output, expected)| output != expected);
        assert_eq!((wrong, output.lines().count()), (None, LINES));
        // The log was rotated.
        let files = sh(&format!("ls {}/data/containers/*/local-logs/container.log.1", testbed.dir().display()));
        assert_eq!(files.lines().count(), 1, "{files}");
        let request = LogsRequest { follow: false, tail_lines: Some(1), limit_bytes: Some(4), ..request };
        let mut log = node.logs(request).await.unwrap().into_inner();
        assert_eq!(log.message().await.unwrap().unwrap().chunk, "line");
    });
}

async fn log_of(testbed: &Testbed, pod: &str) -> Vec<u8> {
    let target = Some(Target { namespace: "default".into(), pod: pod.into(), ..Default::default() });
    let mut log = testbed.node().await.logs(LogsRequest { target, ..Default::default() }).await.unwrap().into_inner();
    let mut output = Vec::new();
    while let Some(part) = log.message().await.unwrap() {
        output.extend_from_slice(&part.chunk);
    }
    output
}

/// Docker's `json-file` replaced bytes that are no UTF-8, and the character at 16 KiB of a line.
#[test]
fn a_log_has_the_bytes_that_were_written_and_older_containers_keep_theirs() {
    in_testbed(async |testbed: &Testbed| {
        testbed.stop_kubelet().await;
        testbed.start_kubelet_with(Options { log_driver: LogDriver::JsonFile, ..testbed.options() });
        testbed.client.create(&pod("old", &[("a", "echo before; sleep 1000")])).await.unwrap();
        let before = testbed.until_ready("old").await.status.unwrap().container_statuses;
        testbed.restart_kubelet().await;

        let script = r"printf x; yes ä | head -n 10000 | tr -d '\n'; printf '\ncaf\351\0\r\nno end'";
        let mut new = pod("new", &[("a", script)]);
        new.spec.as_mut().unwrap().restart_policy = "Never".into();
        testbed.client.create(&new).await.unwrap();
        testbed.until_pod("new", "it has ended", |pod| phase(pod) == "Succeeded").await;
        let expected = [b"x", "ä".repeat(10_000).as_bytes(), b"\ncaf\xe9\0\r\nno end"].concat();
        assert!(log_of(testbed, "new").await == expected);

        eventually("the log has a line", async || !log_of(testbed, "old").await.is_empty()).await;
        assert_eq!(log_of(testbed, "old").await, b"before\n");
        let after = testbed.until_ready("old").await.status.unwrap().container_statuses;
        assert_eq!(after[0].container_id, before[0].container_id);
        let id = after[0].container_id.trim_start_matches("docker://");
        assert!(testbed.dir().join(format!("data/containers/{id}/{id}-json.log")).exists());
    });
}

#[test]
fn port_forward_stats_and_image_import_work() {
    in_testbed(async |testbed: &Testbed| {
        let mut node = testbed.node().await;
        let archive = testbed::busybox(testbed.dir());
        let (head, tail) = archive.split_at(1000);
        let first_part =
            ImportImageRequest { image: "given:1".into(), chunk: head.to_vec().into(), ..Default::default() };
        let rest = tail
            .chunks(64 * 1024)
            .map(|chunk| ImportImageRequest { chunk: chunk.to_vec().into(), ..Default::default() });
        let parts: Vec<ImportImageRequest> = std::iter::once(first_part).chain(rest).collect();
        let id = node.import_image(futures::stream::iter(parts)).await.unwrap().into_inner().id;
        assert!(id.starts_with("sha256:"), "{id}");

        let script = "mkdir /www; echo here > /www/index.html; httpd -p 8081 -h /www; httpd -p 127.0.0.1:8080 -h /www; \
                      while true; do :; done";
        let mut web = pod("web", &[("a", script)]);
        first(&mut web).image = "given:1".into();
        testbed.client.create(&web).await.unwrap();
        testbed.until_ready("web").await;

        // The second server listens on the pod's localhost only.
        let target = Some(Target { namespace: "default".into(), pod: "web".into(), ..Default::default() });
        let ask = |port: u32| PortForwardRequest {
            target: target.clone(),
            port,
            payload: b"GET / HTTP/1.0\r\n\r\n".to_vec().into(),
            ..Default::default()
        };
        let output = loop {
            let asked = futures::StreamExt::chain(futures::stream::iter([ask(8080)]), futures::stream::pending());
            let Ok(answer) = node.port_forward(asked).await else { continue };
            let mut answer = answer.into_inner();
            let mut output = Vec::new();
            while let Some(part) = answer.message().await.unwrap() {
                output.extend_from_slice(&part.payload);
            }
            break String::from_utf8(output).unwrap();
        };
        assert!(output.ends_with("here\n"), "{output}");
        let refused = node.port_forward(futures::stream::iter([ask(9)])).await.unwrap_err();
        assert!(refused.message().contains("port 9"), "{refused}");

        let at_pod_ip = |port| futures::stream::iter([PortForwardRequest { at_pod_ip: true, ..ask(port) }]);
        assert!(node.port_forward(at_pod_ip(8080)).await.is_err());
        assert!(node.port_forward(at_pod_ip(8081)).await.is_ok());

        let stats = node.stats(StatsRequest::default()).await.unwrap().into_inner();
        let of_web: &PodStats = stats.pods.iter().find(|pod| pod.name == "web").unwrap();
        let used = of_web.r#use.unwrap();
        // The container runs a busy loop. Even on a busy machine it gets a measurable share of a core.
        assert!(used.cpu_nanocores > 20_000_000 && used.memory_bytes > 100_000, "{used:?}");
        assert_eq!(of_web.containers[0].r#use, of_web.r#use);
        assert!(stats.node.unwrap().memory_bytes > used.memory_bytes);
    });
}
