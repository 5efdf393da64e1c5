//! `stay why` names the causes that only a kubelet on Docker shows: pulls, logs, probes and ports.

use proto::k8s::{
    core::v1::{Container, HttpGetAction, Pod, Probe, ProbeHandler},
    intstr::IntOrString,
};
use tests::machines::{
    cluster::{Cluster, PORT, web_on},
    in_testbed,
};

use super::{service, ways::until_stay_says};

fn pod(name: &str, change: fn(&mut Container)) -> Pod {
    let mut pod = web_on("w1", name, name);
    change(&mut pod.spec.as_mut().unwrap().containers[0]);
    pod
}

/// Asks for a page that the server does not have.
fn probe(port: i32) -> Probe {
    let port = Some(IntOrString { int_val: port, ..IntOrString::default() });
    let get = HttpGetAction { path: "/missing".into(), port, ..HttpGetAction::default() };
    let handler = ProbeHandler { http_get: Some(get), ..ProbeHandler::default() };
    Probe { handler: Some(handler), period_seconds: 1, failure_threshold: 1, ..Probe::default() }
}

fn shell(line: &str) -> Vec<String> {
    ["/bin/sh", "-c", line].map(str::to_owned).into()
}

#[test]
fn what_docker_and_probes_report_is_named() {
    in_testbed(async |testbed| {
        testbed.start(&[("m1", 0), ("w1", 0)]);
        let cluster = Cluster::start(testbed, &["m1"], &["w1"], &[]).await;
        service(&cluster.client).await;
        for pod in [
            pod("unpulled", |web| (web.image, web.image_pull_policy) = ("127.0.0.1:1/web:1".into(), "Always".into())),
            pod("crashing", |web| web.command = shell("echo fatal: no database; exit 3")),
            pod("unready", |web| web.readiness_probe = Some(probe(PORT))),
            pod("restarted", |web| web.liveness_probe = Some(probe(81))),
            pod("web", |web| web.command = shell("exec /bin/httpd -f -p 81")),
        ] {
            cluster.client.create(&pod).await.unwrap();
        }
        for (subject, expected) in [
            (
                "pod/restarted",
                "keeps restarting because its liveness probe is failing: nothing is listening on port 81",
            ),
            ("pod/unpulled", "w1 cannot reach the registry 127.0.0.1:1"),
            ("pod/crashing", "Its log says: fatal: no database"),
            ("pod/unready", "its readiness probe is failing: /missing on port 8080 responds with status 404"),
            ("service/web", "routes to port 8080 of pod/web, but nothing is listening there"),
        ] {
            until_stay_says(&cluster, &format!("why {subject} -n default"), &[expected]).await;
        }
    });
}
