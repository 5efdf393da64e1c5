//! The resource metrics API, with a kubelet that reports fixed numbers.

use std::sync::atomic::{AtomicUsize, Ordering};

use apiserver_request::Selection;
use expect_test::{Expect, expect};
use futures::stream::BoxStream;
use process_runtime::{
    shutdown::Shutdown,
    tls::{Ca, ClientAuth, ClientTls, Subject, server_config},
};
use proto::{
    forestay::node::{v1 as wire, v1::node_server::NodeServer},
    k8s::{
        core::v1::{DaemonEndpoint, Node, NodeAddress, NodeDaemonEndpoints, NodeStatus},
        metrics::v1beta1::{NodeMetrics, PodMetrics},
    },
};
use tonic::{Request, Response, Status, Streaming, service::RoutesBuilder};

use super::*;

/// Reports a node with the pods "web", of two containers, and "ended", of none.
#[derive(Clone, Default)]
struct Kubelet {
    /// The uids of both pods.
    uids: Arc<parking_lot::Mutex<Vec<String>>>,
    requests: Arc<AtomicUsize>,
}

type Stream<T> = BoxStream<'static, Result<T, Status>>;

fn unused<T>() -> Result<T, Status> {
    Err(Status::unimplemented("this kubelet only measures"))
}

#[tonic::async_trait]
impl wire::node_server::Node for Kubelet {
    type LogsStream = Stream<wire::LogsResponse>;
    type ExecStream = Stream<wire::StreamResponse>;
    type AttachStream = Stream<wire::StreamResponse>;
    type PortForwardStream = Stream<wire::PortForwardResponse>;

    async fn stats(&self, _: Request<wire::StatsRequest>) -> Result<Response<wire::StatsResponse>, Status> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        let used = |cpu_milli: u64, mebibytes: u64| wire::Usage {
            cpu_nanocores: cpu_milli * 1_000_000 + 7,
            memory_bytes: mebibytes << 20,
            time_ms: 1_800_000_000_500,
            window_ms: 15_250,
        };
        let container =
            |name: &str, cpu, memory| wire::ContainerStats { name: name.into(), r#use: Some(used(cpu, memory)) };
        let containers = [vec![container("app", 250, 64), container("log", 1, 3)], Vec::new()];
        let uids = self.uids.lock().clone();
        let pods = uids.into_iter().zip(containers).map(|(uid, containers)| wire::PodStats {
            uid,
            r#use: Some(used(251, 67)),
            containers,
            ..Default::default()
        });
        Ok(Response::new(wire::StatsResponse { node: Some(used(1500, 2048)), pods: pods.collect() }))
    }

    async fn logs(&self, _: Request<wire::LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
        unused()
    }

    async fn exec(&self, _: Request<Streaming<wire::StreamRequest>>) -> Result<Response<Self::ExecStream>, Status> {
        unused()
    }

    async fn attach(&self, _: Request<Streaming<wire::StreamRequest>>) -> Result<Response<Self::AttachStream>, Status> {
        unused()
    }

    async fn port_forward(
        &self,
        _: Request<Streaming<wire::PortForwardRequest>>,
    ) -> Result<Response<Self::PortForwardStream>, Status> {
        unused()
    }

    async fn import_image(
        &self,
        _: Request<Streaming<wire::ImportImageRequest>>,
    ) -> Result<Response<wire::ImportImageResponse>, Status> {
        unused()
    }
}

/// A cluster with the node n1, whose kubelet answers, and n2, whose port nobody serves.
async fn measured_cluster() -> (Cluster, Kubelet) {
    let (ca, hour) = (Ca::create("test").unwrap(), std::time::Duration::from_secs(3600));
    let server = ca.issue(&Subject::server("system:node:n1", ["127.0.0.1"]), hour).unwrap();
    let client = ca.issue(&Subject::client("apiserver", &["system:masters"]), hour).unwrap();
    let tls = ClientTls { ca_pem: ca.cert_pem().to_owned(), identity: Some(client) };
    let cluster = cluster_with(crate::ApiOptions { kubelets: Some(tls), ..Default::default() }.into()).await;

    let (kubelet, listener) = (Kubelet::default(), tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap());
    let closed = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().port();
    for (name, port) in [("n1", listener.local_addr().unwrap().port()), ("n2", closed)] {
        let node = Node { status: Some(status(port)), ..Node::default() };
        let mut node = named("", name, node);
        node.metadata.get_or_insert_default().labels.insert("zone".into(), name.into());
        cluster.create(&node).await.unwrap();
    }
    let config = server_config(&server, ca.cert_pem(), ClientAuth::Required, &["h2"]).unwrap();
    let mut routes = RoutesBuilder::default();
    routes.add_service(NodeServer::new(kubelet.clone()));
    tokio::spawn(process_runtime::grpc::serve(listener, config, routes, Shutdown::new()));

    for (name, node) in [("web", "n1"), ("ended", "n1"), ("lost", "n2"), ("waiting", "")] {
        let mut pod = pod(name);
        pod.metadata.get_or_insert_default().labels.insert("app".into(), name.into());
        pod.spec.get_or_insert_default().node_name = node.into();
        let created = cluster.create(&pod).await.unwrap();
        kubelet.uids.lock().push(created.metadata.unwrap().uid);
    }
    kubelet.uids.lock().truncate(2);
    (cluster, kubelet)
}

fn status(port: u16) -> NodeStatus {
    let endpoint = DaemonEndpoint { port: port.into() };
    NodeStatus {
        addresses: vec![NodeAddress { r#type: "InternalIP".into(), address: "127.0.0.1".into() }],
        daemon_endpoints: Some(NodeDaemonEndpoints { kubelet_endpoint: Some(endpoint) }),
        ..NodeStatus::default()
    }
}

/// Compares objects as JSON, a line each, without their creation time, which is the present.
fn check<K: Resource>(objects: &[K], expected: Expect) {
    let schema = proto::codec::schema();
    let line = |object: &K| {
        let message = schema.message(K::MESSAGE).unwrap();
        let mut value = proto::codec::proto_to_value(message, &object.encode_to_vec(), None).unwrap();
        assert!(value["metadata"].as_object_mut().unwrap().remove("creationTimestamp").unwrap().is_string());
        format!("{value}\n")
    };
    expected.assert_eq(&objects.iter().map(line).collect::<String>());
}

#[tokio::test]
async fn nodes_and_pods_have_metrics_while_their_kubelet_answers() {
    let (cluster, kubelet) = measured_cluster().await;
    check(
        &cluster.list::<NodeMetrics>("", ListOptions::default()).await.unwrap(),
        expect![[r#"
            {"metadata":{"name":"n1","labels":{"zone":"n1"}},"timestamp":"2027-01-15T08:00:00Z","window":"15.25s","usage":{"cpu":"1500000007n","memory":"2Gi"}}
        "#]],
    );
    check(
        &cluster.list::<PodMetrics>("", ListOptions::default()).await.unwrap(),
        expect![[r#"
            {"metadata":{"name":"web","namespace":"default","labels":{"app":"web"}},"timestamp":"2027-01-15T08:00:00Z","window":"15.25s","containers":[{"name":"app","usage":{"cpu":"250000007n","memory":"64Mi"}},{"name":"log","usage":{"cpu":"1000007n","memory":"3Mi"}}]}
        "#]],
    );
    assert_eq!(cluster.get::<PodMetrics>("default", "web").await.unwrap().containers.len(), 2);
    let stable = cluster.get::<proto::k8s::metrics::v1::PodMetrics>("default", "web").await.unwrap();
    assert_eq!(stable.containers.len(), 2);
    assert_eq!(kubelet.requests.load(Ordering::Relaxed), 1, "one answer serves all requests");
}

#[tokio::test]
async fn metrics_are_selected_by_their_nodes_and_pods() {
    let (cluster, _) = measured_cluster().await;
    let selected = async |labels: &str, fields: &str| {
        let selection = Selection { labels: labels.into(), fields: fields.into() };
        let options = ListOptions { selection, ..ListOptions::default() };
        cluster.list::<PodMetrics>("default", options).await.unwrap().len()
    };
    assert_eq!(selected("app=web", "").await, 1);
    assert_eq!(selected("app=shop", "").await, 0);
    assert_eq!(selected("", "spec.nodeName=n1").await, 1);
    assert_eq!(selected("", "spec.nodeName=n2").await, 0);
    assert_eq!(cluster.list::<PodMetrics>("kube-system", ListOptions::default()).await.unwrap().len(), 0);
}

#[tokio::test]
async fn what_is_not_measured_is_not_found() {
    let (cluster, _) = measured_cluster().await;
    let refused = async |name: &str| cluster.get::<PodMetrics>("default", name).await.unwrap_err().message().to_owned();
    assert_eq!(refused("lost").await, "podmetrics.metrics.k8s.io \"default/lost\" not found");
    assert_eq!(refused("ended").await, "podmetrics.metrics.k8s.io \"default/ended\" not found");
    assert_eq!(refused("nobody").await, "pods \"nobody\" not found");
    let refused = cluster.get::<NodeMetrics>("", "n2").await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (404, "nodemetrics.metrics.k8s.io \"n2\" not found"));
    let stranger = RequestContext { user: "eve".into(), groups: Vec::new(), ..Default::default() };
    let target = cluster.target::<PodMetrics>("default", "web");
    assert_eq!(cluster.api().get(&stranger, target).await.unwrap_err().code(), 403);
}
