//! The API over TLS, as Prometheus and the API server use it.

use std::time::Duration;

use api_client::{Reflector, Selection};
use client_testing::fake::FakeApi;
use http_body_util::BodyExt;
use process_runtime::{
    shutdown::Tasks,
    tls::{Ca, ClientTls, Identity, Subject, Usage, channel},
};
use tokio::net::TcpListener;
use tonic::{body::Body as GrpcBody, transport::Channel};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tower::{Service, ServiceExt};

use super::{access::tests::FakeReviews, *};
use crate::{
    ServerTls,
    pod::runtime_config::NodeConfig,
    runtime::{ContainerConfig, PodKey, Runtime, SandboxConfig, fake::Fake},
    server::direct_clients::{AUTHORIZATION_TIMEOUT, CLIENT_UNAUTHORIZED_MAX},
    static_pods::NodePods,
    volume::claims::ClaimedVolumes,
};

const HOUR: Duration = Duration::from_secs(3600);

struct Kubelet {
    address: String,
    ca: Ca,
    shutdown: Shutdown,
    _api: FakeApi,
    _logs: tempfile::TempDir,
}

/// A kubelet's server with the pod "web" and its running container "c".
async fn kubelet() -> Kubelet {
    let (client, api) = FakeApi::start().await;
    let mut pod = Pod::default();
    pod.meta_mut().name = "web".into();
    pod.meta_mut().namespace = "shop".into();
    pod.spec
        .get_or_insert_default()
        .containers
        .push(proto::k8s::core::v1::Container { name: "c".into(), ..Default::default() });
    let key = crate::pod::snapshot::key(&api.put(&pod));
    let runtime = Fake::new();
    start_container(&runtime, &key).await;

    let shutdown = Shutdown::new();
    let tasks = Tasks::of(&shutdown);
    let reflector =
        Reflector::builder(client.clone()).watch::<Pod>(Selection::default()).start(&tasks, shutdown.clone());
    reflector.synced().await;
    let service = NodeService::new(
        Arc::new(runtime),
        NodeConfig::default(),
        NodePods::new(reflector.cache(), Default::default()),
        true,
    );
    let volumes = ClaimedVolumes::new(client, "n1".into(), PathBuf::new());
    let logs = tempfile::tempdir().unwrap();
    std::fs::write(logs.path().join("syslog"), "booted").unwrap();
    let details = NodeDetails {
        name: "n1".into(),
        machine: MachineInfo::default(),
        directories: ["/".into(), "/".into()],
        claims: ClaimMeter::new(Arc::new(volumes)),
        ephemeral: None,
        probes: ProbeCounts::default(),
        terminations: Terminations::default(),
        starts: Default::default(),
        work: Default::default(),
        identity: None,
        is_beside_control_plane: false,
        gateway_metrics: None,
        system_logs: Some(SystemLogs::new(logs.path().into())),
        config: serde_json::json!({ "kubeletconfig": {} }),
    };
    let access = Access::new("n1".into(), FakeReviews::default());
    let http = HttpApi::new(service.clone(), access, details, shutdown.clone());
    let ca = Ca::create("cluster").unwrap();
    let server = Subject { usage: Usage::Server, ..Subject::server("n1", ["127.0.0.1"]) };
    let is_revoked: crate::IsRevoked = Arc::new(|_| Box::pin(async { false }));
    let tls =
        ServerTls { identity: ca.issue(&server, HOUR).unwrap(), client_ca_pem: ca.cert_pem().to_owned(), is_revoked };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("https://{}", listener.local_addr().unwrap());
    tokio::spawn(service.serve(http, listener, Some(Arc::new(tls)), shutdown.clone()));
    Kubelet { address, ca, shutdown, _api: api, _logs: logs }
}

async fn start_container(runtime: &Fake, pod: &PodKey) {
    let sandbox = SandboxConfig { pod: pod.clone(), ..Default::default() };
    runtime.start_sandbox(&sandbox).await.unwrap();
    let config = ContainerConfig { pod: pod.clone(), name: "c".into(), ..Default::default() };
    let id = runtime.create_container(&config).await.unwrap();
    runtime.start_container(&id).await.unwrap();
}

impl Kubelet {
    fn channel(&self, identity: Option<Identity>) -> Channel {
        let tls = ClientTls { ca_pem: self.ca.cert_pem().to_owned(), identity };
        channel(std::slice::from_ref(&self.address), &tls).unwrap()
    }

    fn administrator(&self) -> Identity {
        self.ca.issue(&Subject::client("admin", &["system:masters"]), HOUR).unwrap()
    }
}

async fn get(channel: &mut Channel, path: &str, token: &str) -> (u16, String) {
    let request = http::Request::get(path).header("authorization", format!("Bearer {token}"));
    let request = request.body(GrpcBody::empty()).unwrap();
    let response = channel.ready().await.unwrap().call(request).await.unwrap();
    let code = response.status().as_u16();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (code, String::from_utf8(body.to_vec()).unwrap())
}

#[tokio::test]
async fn prometheus_reads_metrics_with_its_token_and_nothing_else() {
    let kubelet = kubelet().await;
    let mut prometheus = kubelet.channel(None);
    for path in ["/metrics", "/metrics/resource", "/metrics/cadvisor", "/metrics/probes", "/metrics/slis"] {
        assert_eq!(get(&mut prometheus, path, "prometheus").await.0, 200, "{path}");
    }
    let (_, text) = get(&mut prometheus, "/metrics/resource", "prometheus").await;
    assert!(
        text.contains("container_cpu_usage_seconds_total{container=\"c\",namespace=\"shop\",pod=\"web\"}"),
        "{text}"
    );
    assert_eq!(get(&mut prometheus, "/metrics", "stranger").await, (401, "Unauthorized".into()));
    for (path, needed) in [("/pods", "[pods proxy]"), ("/runningpods/", "[pods proxy]"), ("/logs/syslog", "[log]")] {
        let (code, text) = get(&mut prometheus, path, "prometheus").await;
        assert!(code == 403 && text.contains(needed), "{path}: {code} {text}");
    }
    // gRPC is for those with a certificate.
    let mut health = HealthClient::new(prometheus);
    let refused = health.check(HealthCheckRequest::default()).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    kubelet.shutdown.trigger();
}

#[tokio::test]
async fn an_administrator_reads_everything() {
    let kubelet = kubelet().await;
    let mut channel = kubelet.channel(Some(kubelet.administrator()));
    for (path, expected) in [
        ("/healthz", "ok"),
        ("/pods/", "{\"kind\":\"PodList\",\"apiVersion\":\"v1\","),
        ("/logs/syslog", "booted"),
        ("/stats/summary", "{\"node\":{\"nodeName\":\"n1\","),
        ("/configz", "{\"kubeletconfig\":{}}"),
        ("/containerLogs/shop/web/c?tailLines=5", "container "),
    ] {
        let (code, text) = get(&mut channel, path, "").await;
        assert!(code == 200 && text.starts_with(expected), "{path}: {code} {text}");
    }
    let running: serde_json::Value = serde_json::from_str(&get(&mut channel, "/runningpods/", "").await.1).unwrap();
    let pod = &running["items"][0];
    assert!(pod["metadata"]["name"] == "web" && pod["spec"]["containers"][0]["name"] == "c", "{running}");
    for (path, code) in [
        ("/nosuch", 404),
        ("/containerLogs/shop/none/c", 404),
        ("/containerLogs/shop/web/d", 404),
        ("/containerLogs/shop/web/c?tail=all&tailLines=-1", 200),
        ("/containerLogs/shop/web/c?tail=-1", 422),
        ("/containerLogs/shop/web/c?limitBytes=0", 422),
    ] {
        assert_eq!(get(&mut channel, path, "").await.0, code, "{path}");
    }
    assert!(HealthClient::new(channel).check(HealthCheckRequest::default()).await.is_ok());
    kubelet.shutdown.trigger();
}

#[tokio::test]
async fn unauthorized_connections_are_limited_and_expire() {
    let kubelet = kubelet().await;
    let mut prometheus = kubelet.channel(None);
    assert_eq!(get(&mut prometheus, "/metrics/slis", "prometheus").await.0, 200);
    let mut strangers: Vec<_> = (0..CLIENT_UNAUTHORIZED_MAX).map(|_| kubelet.channel(None)).collect();
    for stranger in &mut strangers {
        assert_eq!(get(stranger, "/metrics", "stranger").await.0, 401);
    }
    let is_served = async || kubelet.channel(None).oneshot(http::Request::new(GrpcBody::empty())).await.is_ok();
    assert!(!is_served().await);
    assert_eq!(get(&mut prometheus, "/metrics/slis", "prometheus").await.0, 200);
    assert_eq!(get(&mut kubelet.channel(Some(kubelet.administrator())), "/healthz", "").await.0, 200);
    tokio::time::pause();
    tokio::time::advance(AUTHORIZATION_TIMEOUT).await;
    tokio::time::resume();
    eventually::eventually("the strangers are disconnected", is_served).await;
}
