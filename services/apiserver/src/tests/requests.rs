//! What every request passes: audit, priority and fairness, metrics.

use std::time::Duration;

use eventually::{eventually, satisfies};
use expect_test::expect;
use http::{HeaderMap, Request, header};
use http_body_util::{BodyExt, Full};
use hyper_util::rt::{TokioExecutor, TokioIo};
use proto::{
    forestay::api::v1::{self as wire, objects_client::ObjectsClient},
    k8s::{core::v1::ConfigMap, flowcontrol::v1::FlowSchema},
};
use serde_json::Value;
use tonic_health::pb::{HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient};

use super::*;
use crate::audit::{AuditLog, LogOptions};

fn user(name: &str, group: &str) -> RequestContext {
    RequestContext {
        user: name.into(),
        groups: vec![group.into(), "system:authenticated".into()],
        ..Default::default()
    }
}

/// Sends a REST request over a connection of this user.
async fn send(
    cluster: &Cluster,
    user: RequestContext,
    method: &str,
    path: &str,
    body: &str,
) -> (u16, HeaderMap, String) {
    let stream = TokioIo::new(cluster.server.connect_as(user).await);
    let (mut sender, connection) = hyper::client::conn::http2::handshake(TokioExecutor::new(), stream).await.unwrap();
    tokio::spawn(connection);
    let request = Request::builder()
        .method(method)
        .uri(format!("http://apiserver{path}"))
        .header(header::CONTENT_TYPE, "application/json")
        .header(header::USER_AGENT, "test")
        .body(Full::new(Bytes::copy_from_slice(body.as_bytes())));
    let (parts, body) = sender.send_request(request.unwrap()).await.unwrap().into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    (parts.status.as_u16(), parts.headers, String::from_utf8_lossy(&body).into_owned())
}

const POLICY: &str = "
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
omitManagedFields: true
rules:
- {level: None, nonResourceURLs: [/version]}
- {level: RequestResponse, verbs: [create]}
- {level: Metadata}
";

#[tokio::test]
async fn requests_are_recorded_as_the_policy_says() {
    let folder = tempfile::tempdir().unwrap();
    let (policy, path) = (folder.path().join("policy.yaml"), folder.path().join("audit.log"));
    std::fs::write(&policy, POLICY).unwrap();
    let audit = AuditLog::open(Some(&policy), LogOptions { path: path.clone(), ..LogOptions::default() }).unwrap();
    let cluster = cluster_with(Options { audit: Some(audit), ..Options::default() }).await;
    let jane = || user("jane", "system:masters");
    let maps = "/api/v1/namespaces/default/configmaps";
    send(&cluster, jane(), "GET", "/version", "").await;
    let (code, headers, body) =
        send(&cluster, jane(), "POST", maps, r#"{"metadata":{"name":"a"},"data":{"x":"1"}}"#).await;
    assert_eq!(code, 201, "{body}");
    let secrets = "/api/v1/namespaces/default/secrets";
    send(&cluster, jane(), "POST", secrets, r#"{"metadata":{"name":"s"},"stringData":{"x":"hidden"}}"#).await;
    send(&cluster, jane(), "GET", &format!("{maps}/missing?pretty=1"), "").await;
    let mut grpc = ObjectsClient::new(cluster.server.channel_as(jane()));
    let object = proto::Object::of(&named("default", "b", ConfigMap::default()));
    grpc.create(wire::CreateRequest { object: Some(object.clone()), ..Default::default() }).await.unwrap();
    grpc.create(wire::CreateRequest { object: Some(object), ..Default::default() }).await.unwrap_err();

    let log = eventually("all requests are audited", async || {
        satisfies(std::fs::read_to_string(&path).unwrap(), |log| log.matches('\n').count() >= 5)
    })
    .await;
    let events: Vec<Value> = log.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let shown = events.iter().map(|event| {
        let text =
            |pointer: &str| event.pointer(pointer).map_or("-".to_owned(), |value| value.to_string().replace('"', ""));
        let fields =
            ["/level", "/verb", "/requestURI", "/user/username", "/responseStatus/code", "/requestObject/data/x"];
        let reason = text("/responseStatus/reason");
        format!("{} {} {reason}\n", fields.map(text).join(" "), text("/responseObject/metadata/name"))
    });
    expect![[r#"
        RequestResponse create /api/v1/namespaces/default/configmaps jane 201 1 a -
        Metadata create /api/v1/namespaces/default/secrets jane 201 - - -
        Metadata get /api/v1/namespaces/default/configmaps/missing?pretty=1 jane 404 - - NotFound
        RequestResponse create /api/v1/namespaces/default/configmaps jane 200 - b -
        RequestResponse create /api/v1/namespaces/default/configmaps jane 409 - - AlreadyExists
    "#]]
    .assert_eq(&shown.collect::<String>());
    assert_eq!(events[0]["auditID"], headers["audit-id"].to_str().unwrap());
    assert_eq!((&events[0]["stage"], &events[0]["userAgent"]), (&"ResponseComplete".into(), &"test".into()));
    assert!(!log.contains("hidden") && !log.contains("managedFields"), "{log}");
}

/// The audit log waited for the end of the stream.
#[tokio::test]
async fn streams_that_are_no_resources_are_not_held_back_for_the_audit_log() {
    let folder = tempfile::tempdir().unwrap();
    let (policy, path) = (folder.path().join("policy.yaml"), folder.path().join("audit.log"));
    std::fs::write(&policy, "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: RequestResponse}]\n").unwrap();
    let audit = AuditLog::open(Some(&policy), LogOptions { path, ..LogOptions::default() }).unwrap();
    let cluster = cluster_with(Options { audit: Some(audit), ..Options::default() }).await;
    let mut health = HealthClient::new(cluster.server.channel_as(user("jane", "system:masters")));
    let first = async { health.watch(HealthCheckRequest::default()).await.unwrap().into_inner().message().await };
    let first = tokio::time::timeout(Duration::from_secs(10), first).await.expect("the first answer comes at once");
    assert_eq!(first.unwrap().unwrap().status(), ServingStatus::Serving);
}

#[tokio::test]
async fn answers_name_the_flow_schema_and_metrics_count_them() {
    let cluster = cluster().await;
    let schema = eventually("the schema has a status", async || {
        cluster.get::<FlowSchema>("", "global-default").await.ok().filter(|schema| schema.status.is_some())
    })
    .await;
    let condition = &schema.status.as_ref().unwrap().conditions[0];
    assert_eq!((condition.r#type.as_str(), condition.status.as_str()), ("Dangling", "False"));

    let (_, headers, _) = send(&cluster, user("jane", "devs"), "GET", "/version", "").await;
    assert_eq!(headers["x-kubernetes-pf-flowschema-uid"], proto::Kind::meta(&schema).uid.as_str());
    let (code, _, metrics) = send(&cluster, user("admin", "system:masters"), "GET", "/metrics", "").await;
    assert_eq!(code, 200);
    for line in [
        r#"apiserver_flowcontrol_dispatched_requests_total{flow_schema="global-default",priority_level="global-default"} 1"#,
        r#"apiserver_flowcontrol_current_executing_requests{flow_schema="exempt",priority_level="exempt"} 1"#,
        r#"apiserver_flowcontrol_nominal_limit_seats{priority_level="workload-low"} 245"#,
        r#"apiserver_current_inflight_requests{request_kind="readOnly"} 1"#,
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line} is not in\n{metrics}");
    }
}

#[tokio::test(start_paused = true)]
async fn requests_without_a_seat_are_sent_away_with_a_time_to_come_back() {
    let cluster = cluster_with(Options { requests_max: 0, mutating_requests_max: 0, ..Options::default() }).await;
    let (code, headers, body) = send(&cluster, user("jane", "devs"), "GET", "/version", "").await;
    assert_eq!((code, headers["retry-after"].to_str().unwrap()), (429, "1"), "{body}");
    let mut grpc = ObjectsClient::new(cluster.server.channel_as(user("jane", "devs")));
    let call = tokio::time::timeout(Duration::from_secs(60), grpc.version(wire::VersionRequest {}));
    assert_eq!(call.await.unwrap().unwrap_err().code(), tonic::Code::ResourceExhausted);
    let (code, ..) = send(&cluster, user("admin", "system:masters"), "GET", "/version", "").await;
    assert_eq!(code, 200, "exempt requests need no seat");
    let (.., metrics) = send(&cluster, user("admin", "system:masters"), "GET", "/metrics", "").await;
    assert!(metrics.contains(r#"apiserver_request_terminations_total{code="429","#), "{metrics}");
}

#[tokio::test]
async fn a_log_line_names_its_request() {
    let cluster = cluster().await;
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_max_level(tracing::Level::DEBUG).with_writer(log.reopen().unwrap());
    // With a single subscriber, tracing would let the thread of another test decide which lines are off.
    let _second = tracing::Dispatch::new(tracing_subscriber::registry());
    let _logging =
        tracing::subscriber::set_default(subscriber.with_ansi(false).with_target(false).without_time().finish());

    let jane = || user("jane\ndoe", "system:masters");
    send(
        &cluster,
        jane(),
        "POST",
        "/api/v1/namespaces/by-rest/configmaps?token=hidden",
        r#"{"metadata":{"name":"a"}}"#,
    )
    .await;
    let object = Some(proto::Object::of(&named("by-grpc", "a", ConfigMap::default())));
    let mut grpc = ObjectsClient::new(cluster.server.channel_as(jane()));
    grpc.create(wire::CreateRequest { object, ..Default::default() }).await.unwrap_err();

    let log = std::fs::read_to_string(log.path()).unwrap();
    let lines = log.split_inclusive('\n').filter(|line| line.contains("jane"));
    expect![[r#"
        DEBUG request{verb="create" path="/api/v1/namespaces/by-rest/configmaps" user="jane\ndoe"}: admission control rejected a write rule="NamespaceLifecycle" code=404
        DEBUG request{verb="create" path="/api/v1/namespaces/by-grpc/configmaps" user="jane\ndoe"}: admission control rejected a write rule="NamespaceLifecycle" code=404
    "#]].assert_eq(&lines.collect::<String>());
}
