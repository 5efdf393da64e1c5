//! Admission webhooks, with an HTTPS server of this test.

use std::time::Duration;

use apiserver_request::{Patch, PatchKind};
use axum::{Router, extract::Request as HttpRequest, response::IntoResponse};
use base64::{Engine, engine::general_purpose::STANDARD};
use eventually::{eventually, satisfies};
use expect_test::expect;
use http_body_util::BodyExt;
use parking_lot::Mutex;
use process_runtime::tls::{Ca, ClientAuth, Subject, server_config};
use proto::{
    Kind, Object,
    forestay::api::{v1 as wire, v1::objects_client::ObjectsClient},
    k8s::{
        admissionregistration::v1::{
            MutatingWebhookConfiguration, ValidatingWebhookConfiguration, WebhookClientConfig,
        },
        apps::v1::Deployment,
        autoscaling::v1::Scale,
        core::v1::ConfigMap,
    },
};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::{https::serve_https, *};
use crate::audit::{AuditLog, LogOptions};

/// What a webhook answers, by the path of its URL and the request.
type Answer = fn(&str, &Value) -> Value;

/// A running server for webhooks.
struct Hooks {
    port: u16,
    ca: Ca,
    /// The requests of all reviews.
    seen: Arc<Mutex<Vec<Value>>>,
}

impl Hooks {
    async fn start(answer: Answer) -> Self {
        let ca = Ca::create("hooks").unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let identity = ca.issue(&Subject::server("hooks", ["localhost"]), Duration::from_secs(3600)).unwrap();
        let config = server_config(&identity, ca.cert_pem(), ClientAuth::Optional, &["http/1.1"]).unwrap();
        let seen = Arc::<Mutex<Vec<Value>>>::default();
        let log = seen.clone();
        let router = Router::new().fallback(async move |request: HttpRequest| {
            let path = request.uri().path().to_owned();
            assert_eq!(request.uri().query(), Some("timeout=10s"));
            let body = request.into_body().collect().await.unwrap().to_bytes();
            let review: Value = serde_json::from_slice(&body).unwrap();
            assert_eq!(
                (&review["apiVersion"], &review["kind"]),
                (&json!("admission.k8s.io/v1"), &json!("AdmissionReview"))
            );
            let mut response = answer(&path, &review["request"]);
            response["uid"] = review["request"]["uid"].clone();
            log.lock().push(review["request"].clone());
            json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response })
                .to_string()
                .into_response()
        });
        serve_https(listener, config, router);
        Self { port, ca, seen }
    }

    /// A configuration with webhooks: the paths of their URLs, and more fields.
    fn configuration<K: Resource>(&self, name: &str, webhooks: &[(&str, Value)]) -> K {
        let webhook = |(path, more): &(&str, Value)| {
            let mut webhook = json!({
                "name": format!("{path}.example.com"),
                "clientConfig": {
                    "url": format!("https://localhost:{}/{path}", self.port),
                    "caBundle": STANDARD.encode(self.ca.cert_pem()),
                },
                "rules": [{ "operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["configmaps"] }],
                "sideEffects": "None",
                "admissionReviewVersions": ["v1"],
            });
            webhook.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            webhook
        };
        let object = json!({
            "apiVersion": K::API_VERSION, "kind": K::KIND, "metadata": { "name": name },
            "webhooks": webhooks.iter().map(webhook).collect::<Vec<_>>(),
        });
        from_yaml(&object.to_string())
    }

    /// What each review was about, in order.
    fn transcript(&self) -> String {
        let seen = std::mem::take(&mut *self.seen.lock());
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let line = |request: &Value| {
            let resource = &request["resource"];
            let part = match text(&request["subResource"]) {
                part if part.is_empty() => part,
                part => format!("/{part}"),
            };
            let of = |name: &str| text(&request[name]["kind"]);
            format!(
                "{} {}/{}{part} {:?} object={} old={}\n",
                text(&request["operation"]),
                text(&resource["version"]),
                text(&resource["resource"]),
                text(&request["name"]),
                of("object"),
                of("oldObject"),
            )
        };
        seen.iter().map(line).collect()
    }
}

fn patch(operations: Value) -> Value {
    json!({ "allowed": true, "patchType": "JSONPatch", "patch": STANDARD.encode(operations.to_string()) })
}

fn config_map(name: &str) -> ConfigMap {
    named("default", name, ConfigMap { data: [("a".to_owned(), "b".to_owned())].into(), ..ConfigMap::default() })
}

/// Adds the name of the path to the data, and refuses what says so.
fn sign(path: &str, request: &Value) -> Value {
    match path {
        "/refuse" => {
            json!({ "allowed": false, "status": { "message": "no such thing", "code": 403 }, "warnings": ["careful"] })
        }
        "/allow" => json!({ "allowed": true, "warnings": [format!("seen {}", request["name"].as_str().unwrap())] }),
        path => {
            let signed = request["object"]["data"]["signed"].as_str().unwrap_or_default();
            patch(json!([{ "op": "add", "path": "/data/signed", "value": format!("{signed}{}", &path[1..]) }]))
        }
    }
}

#[tokio::test]
async fn mutating_webhooks_change_objects_one_after_the_other() {
    let (cluster, hooks) = (cluster().await, Hooks::start(sign).await);
    let again = json!({ "reinvocationPolicy": "IfNeeded" });
    let of_labelled = json!({ "objectSelector": { "matchLabels": { "x": "y" } } });
    let other = json!({ "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": "other" } } });
    let expression = "has(object.metadata.name) && object.metadata.name == 'other'";
    let condition = json!({ "matchConditions": [{ "name": "other", "expression": expression }] });
    let webhooks = [("a", again), ("b", json!({})), ("c", of_labelled), ("d", other), ("e", condition)];
    cluster.create::<MutatingWebhookConfiguration>(&hooks.configuration("sign", &webhooks)).await.unwrap();

    // The first sees what the second has changed.
    let created = cluster.create(&config_map("one")).await.unwrap();
    assert_eq!(created.data["signed"], "aba");
    let mut labelled = config_map("one");
    labelled.meta_mut().labels.insert("x".into(), "y".into());
    assert_eq!(cluster.update(&labelled).await.unwrap().data["signed"], "abca");
    expect![[r#"
        CREATE v1/configmaps "one" object=ConfigMap old=
        CREATE v1/configmaps "one" object=ConfigMap old=
        CREATE v1/configmaps "one" object=ConfigMap old=
        UPDATE v1/configmaps "one" object=ConfigMap old=ConfigMap
        UPDATE v1/configmaps "one" object=ConfigMap old=ConfigMap
        UPDATE v1/configmaps "one" object=ConfigMap old=ConfigMap
        UPDATE v1/configmaps "one" object=ConfigMap old=ConfigMap
    "#]]
    .assert_eq(&hooks.transcript());

    let mut generated = config_map("");
    generated.meta_mut().generate_name = "made-".into();
    assert!(cluster.create(&generated).await.unwrap().meta().name.len() > 5);
    let request = hooks.seen.lock()[0].clone();
    assert_eq!((&request["name"], &request["object"]["metadata"]["uid"]), (&Value::Null, &Value::Null));
    assert_eq!(request["userInfo"], json!({ "username": "system:apiserver", "groups": ["system:masters"] }));
    assert_eq!(request["options"], json!({ "kind": "CreateOptions", "apiVersion": "meta.k8s.io/v1" }));
}

#[tokio::test]
async fn validating_webhooks_refuse_every_kind_of_write() {
    let (cluster, hooks) = (cluster().await, Hooks::start(sign).await);
    let everything = |operations: Value| {
        let rule = json!({ "operations": operations, "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*/*"] });
        json!({ "rules": [rule] })
    };
    cluster.create(&config_map("one")).await.unwrap();
    let watching = [("allow", everything(json!(["CREATE", "UPDATE"]))), ("refuse", everything(json!(["DELETE"])))];
    cluster.create::<ValidatingWebhookConfiguration>(&hooks.configuration("watch", &watching)).await.unwrap();

    let error = cluster.delete::<ConfigMap>("default", "one", DeleteOptions::default()).await.unwrap_err();
    let expected = "admission webhook \"refuse.example.com\" denied the request: no such thing";
    assert_eq!((error.code(), error.message()), (403, expected));

    let deployment: Deployment = from_yaml(
        "{apiVersion: apps/v1, kind: Deployment, metadata: {name: web, namespace: default}, spec: {selector: {matchLabels: \
         {a: b}}, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: a, image: x}]}}}}",
    );
    cluster.create(&deployment).await.unwrap();
    let target = Target { subresource: "scale", ..cluster.target::<Deployment>("default", "web") };
    let to_three = Patch { kind: PatchKind::Merge, body: br#"{"spec":{"replicas":3}}"#, force: false };
    let scaled = cluster.api().patch(&cluster.request(), target, to_three, &WriteOptions::default()).await.unwrap();
    assert_eq!(Scale::decode(scaled.object.raw).unwrap().spec.unwrap().replicas, 3);
    expect![[r#"
        DELETE v1/configmaps "one" object= old=ConfigMap
        CREATE v1/deployments "web" object=Deployment old=
        UPDATE v1/deployments/scale "web" object=Scale old=Scale
    "#]]
    .assert_eq(&hooks.transcript());

    // Nobody is locked out.
    cluster.delete::<ValidatingWebhookConfiguration>("", "watch", DeleteOptions::default()).await.unwrap();
    assert!(cluster.delete::<ConfigMap>("default", "one", DeleteOptions::default()).await.unwrap());
}

#[tokio::test]
async fn webhooks_see_generated_names_and_resource_versions() {
    let (cluster, hooks) = (cluster().await, Hooks::start(|_, _| json!({ "allowed": true })).await);
    let rule = json!({ "operations": ["*"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["namespaces"] });
    let of_labelled = json!({ "rules": [rule], "namespaceSelector": { "matchLabels": { "x": "y" } } });
    let webhooks = [("maps", json!({})), ("namespaces", of_labelled)];
    cluster.create::<MutatingWebhookConfiguration>(&hooks.configuration("change", &webhooks)).await.unwrap();
    cluster.create::<ValidatingWebhookConfiguration>(&hooks.configuration("check", &webhooks)).await.unwrap();

    let mut generated = namespace("");
    generated.meta_mut().generate_name = "made-".into();
    cluster.create(&generated).await.unwrap();
    assert_eq!(hooks.transcript(), "", "the new namespace lacks the label");

    let mut generated = config_map("");
    generated.meta_mut().generate_name = "made-".into();
    let mut map = cluster.create(&generated).await.unwrap();
    map.data.insert("c".into(), "d".into());
    cluster.update(&map).await.unwrap();
    let [first, second, updates @ ..] = &hooks.seen.lock()[..] else { panic!("too few reviews") };
    assert_eq!((&first["name"], &second["name"]), (&Value::Null, &json!(map.meta().name)));
    let versions: Vec<_> = updates.iter().map(|update| &update["object"]["metadata"]["resourceVersion"]).collect();
    assert_eq!(versions, [map.meta().resource_version.as_str(); 2]);
}

#[tokio::test]
async fn rules_match_other_versions_of_a_resource() {
    let (cluster, hooks) = (cluster().await, Hooks::start(|_, _| json!({ "allowed": true })).await);
    let rule = json!({
        "operations": ["CREATE"], "apiGroups": ["autoscaling"], "apiVersions": ["v1"], "resources": ["horizontalpodautoscalers"],
    });
    let webhooks = [("old", json!({ "rules": [rule] })), ("exact", json!({ "rules": [rule], "matchPolicy": "Exact" }))];
    cluster.create::<ValidatingWebhookConfiguration>(&hooks.configuration("old", &webhooks)).await.unwrap();
    let scaler: proto::k8s::autoscaling::v2::HorizontalPodAutoscaler = from_yaml(
        "{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: web, namespace: default}, spec: \
         {maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}}}",
    );
    cluster.create(&scaler).await.unwrap();
    let [request] = <[Value; 1]>::try_from(hooks.seen.lock().clone()).unwrap();
    assert_eq!((&request["resource"]["version"], &request["requestResource"]["version"]), (&json!("v1"), &json!("v2")));
    assert_eq!(request["object"]["apiVersion"], "autoscaling/v1");
}

#[tokio::test]
async fn a_failing_webhook_refuses_or_is_ignored() {
    let (cluster, hooks) = (cluster().await, Hooks::start(sign).await);
    let nobody = json!({ "clientConfig": { "url": "https://localhost:1/x" } });
    let mut ignored = nobody.clone();
    ignored["failurePolicy"] = json!("Ignore");
    cluster.create::<ValidatingWebhookConfiguration>(&hooks.configuration("a", &[("a", ignored)])).await.unwrap();
    cluster.create(&config_map("one")).await.unwrap();
    cluster.create::<MutatingWebhookConfiguration>(&hooks.configuration("b", &[("b", nobody)])).await.unwrap();
    let error = cluster.create(&config_map("two")).await.unwrap_err();
    let expected = "Internal error occurred: failed calling webhook \"b.example.com\": failed to call webhook: Post \
                    \"https://localhost:1/x?timeout=10s\": ";
    assert!(error.code() == 500 && error.message().starts_with(expected), "{error}");
    let metrics = cluster.api().metrics_text();
    for line in [
        r#"apiserver_admission_webhook_fail_open_count{name="a.example.com",type="validating"} 1"#,
        r#"apiserver_admission_webhook_rejection_count{error_type="calling_webhook_error",name="b.example.com",operation="CREATE",rejection_code="503",type="admit"} 1"#,
    ] {
        assert!(metrics.contains(line), "{metrics}");
    }
}

#[tokio::test]
async fn users_see_the_warnings_of_webhooks() {
    let (cluster, hooks) = (cluster().await, Hooks::start(sign).await);
    let webhooks = [("allow", json!({})), ("refuse", json!({ "objectSelector": { "matchLabels": { "x": "y" } } }))];
    cluster.create::<ValidatingWebhookConfiguration>(&hooks.configuration("warn", &webhooks)).await.unwrap();
    let mut client = ObjectsClient::new(cluster.server.channel_as(cluster.context.clone()));
    let mut create = async |map: &ConfigMap| {
        client.create(wire::CreateRequest { object: Some(Object::of(map)), ..Default::default() }).await
    };
    assert_eq!(create(&config_map("one")).await.unwrap().metadata().get("warning").unwrap(), "seen one");
    let mut refused = config_map("two");
    refused.meta_mut().labels.insert("x".into(), "y".into());
    let error = create(&refused).await.unwrap_err();
    let mut warnings: Vec<_> = error.metadata().get_all("warning").iter().map(|it| it.to_str().unwrap()).collect();
    // Both were asked at the same time.
    warnings.sort_unstable();
    assert_eq!(warnings, ["careful", "seen two"]);
}

#[tokio::test]
async fn the_audit_log_has_the_annotations_of_webhooks_and_patches_only_at_the_level_request() {
    fn annotate(path: &str, request: &Value) -> Value {
        let mut response = sign(path, request);
        response["auditAnnotations"] = json!({ "path": path });
        response
    }
    let folder = tempfile::tempdir().unwrap();
    let (policy, path) = (folder.path().join("policy.yaml"), folder.path().join("audit.log"));
    let rules = "apiVersion: audit.k8s.io/v1\nkind: Policy\nomitStages: [RequestReceived]\n\
                 rules: [{level: Request, verbs: [create]}, {level: Metadata}]\n";
    std::fs::write(&policy, rules).unwrap();
    let audit = AuditLog::open(Some(&policy), LogOptions { path: path.clone(), ..LogOptions::default() }).unwrap();
    let cluster = cluster_with(Options { audit: Some(audit), ..Options::default() }).await;
    let hooks = Hooks::start(annotate).await;
    cluster.create::<MutatingWebhookConfiguration>(&hooks.configuration("sign", &[("a", json!({}))])).await.unwrap();
    // The second answers with a patch, which a validating webhook must not.
    let webhooks = [("allow", json!({})), ("broken", json!({ "failurePolicy": "Ignore" }))];
    cluster.create::<ValidatingWebhookConfiguration>(&hooks.configuration("check", &webhooks)).await.unwrap();

    let jane = RequestContext { user: "jane".into(), groups: vec!["system:masters".into()], ..Default::default() };
    let mut client = ObjectsClient::new(cluster.server.channel_as(jane));
    let mut map = config_map("one");
    client.create(wire::CreateRequest { object: Some(Object::of(&map)), ..Default::default() }).await.unwrap();
    map.data.insert("c".into(), "d".into());
    client.update(wire::UpdateRequest { object: Some(Object::of(&map)), ..Default::default() }).await.unwrap();

    let log = eventually("all requests are audited", async || {
        satisfies(std::fs::read_to_string(&path).unwrap(), |log| log.matches('\n').count() >= 2)
    })
    .await;
    let mut lines = Vec::new();
    for event in log.lines() {
        let event: Value = serde_json::from_str(event).unwrap();
        for (key, value) in event["annotations"].as_object().unwrap() {
            lines.push(format!("{} {key}: {}\n", event["level"].as_str().unwrap(), value.as_str().unwrap()));
        }
    }
    lines.sort();
    expect![[r#"
        Metadata a.example.com/path: /a
        Metadata allow.example.com/path: /allow
        Metadata failed-open.validating.webhook.admission.k8s.io/round_0_index_1: broken.example.com
        Metadata mutation.webhook.admission.k8s.io/round_0_index_0: {"configuration":"sign","webhook":"a.example.com","mutated":true}
        Request a.example.com/path: /a
        Request allow.example.com/path: /allow
        Request failed-open.validating.webhook.admission.k8s.io/round_0_index_1: broken.example.com
        Request mutation.webhook.admission.k8s.io/round_0_index_0: {"configuration":"sign","webhook":"a.example.com","mutated":true}
        Request patch.webhook.admission.k8s.io/round_0_index_0: {"configuration":"sign","webhook":"a.example.com","patch":[{"op":"add","path":"/data/signed","value":"a"}],"patchType":"JSONPatch"}
    "#]]
    .assert_eq(&lines.concat());
}

/// Webhooks that write the user's name, or rules of their own, gain nothing.
#[tokio::test]
async fn webhooks_cannot_give_rights_that_the_user_lacks() {
    fn add_rule(_: &str, _: &Value) -> Value {
        let rule = json!({ "apiGroups": ["*"], "resources": ["*"], "verbs": ["*"] });
        patch(json!([{ "op": "add", "path": "/rules", "value": [rule] }]))
    }
    let (cluster, hooks) = (cluster().await, Hooks::start(add_rule).await);
    let rule = json!({
        "operations": ["CREATE"], "apiGroups": ["rbac.authorization.k8s.io"], "apiVersions": ["v1"], "resources": ["clusterroles"],
    });
    let webhooks = [("rules", json!({ "rules": [rule] }))];
    let manifest = |name: &str, verbs: &str| {
        format!(
            "{{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {{name: {name}}}, rules: [{{apiGroups: \
             [rbac.authorization.k8s.io], resources: [clusterroles], verbs: [{verbs}]}}]}}"
        )
    };
    let role: proto::k8s::rbac::v1::ClusterRole = from_yaml(&manifest("own", "create"));
    cluster.create(&role).await.unwrap();
    let binding: proto::k8s::rbac::v1::ClusterRoleBinding = from_yaml(
        "{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: jane}, roleRef: {apiGroup: \
         rbac.authorization.k8s.io, kind: ClusterRole, name: own}, subjects: [{apiGroup: rbac.authorization.k8s.io, kind: \
         User, name: jane}]}",
    );
    cluster.create(&binding).await.unwrap();
    cluster.create::<MutatingWebhookConfiguration>(&hooks.configuration("rules", &webhooks)).await.unwrap();
    let jane = RequestContext { user: "jane".into(), ..RequestContext::default() };
    let role: proto::k8s::rbac::v1::ClusterRole = from_yaml(&manifest("more", "create"));
    let target = cluster.target::<proto::k8s::rbac::v1::ClusterRole>("", "");
    let error =
        cluster.api().create(&RequestState::of(&jane), target, raw(&role), &WriteOptions::default()).await.unwrap_err();
    assert!(error.code() == 403 && error.message().contains("attempting to grant RBAC permissions"), "{error}");
}

#[tokio::test]
async fn pods_keep_the_standard_of_their_namespace() {
    let cluster = cluster().await;
    let mut strict = namespace("strict");
    strict.meta_mut().labels.insert("pod-security.kubernetes.io/enforce".into(), "baseline".into());
    cluster.create(&strict).await.unwrap();
    let pod = |name: &str, host_network: bool| {
        let mut pod = pod(name);
        pod.meta_mut().namespace = "strict".into();
        pod.spec.as_mut().unwrap().host_network = host_network;
        pod
    };
    cluster.create(&pod("good", false)).await.unwrap();
    assert_eq!(
        cluster.create(&pod("bad", true)).await.unwrap_err().message(),
        "pods \"bad\" is forbidden: violates PodSecurity \"baseline:latest\": host namespaces (hostNetwork=true)"
    );
    strict.meta_mut().labels.insert("pod-security.kubernetes.io/enforce".into(), "lax".into());
    let error = cluster.update(&strict).await.unwrap_err();
    assert!(
        error.code() == 422 && error.message().contains("must be one of privileged, baseline, restricted"),
        "{error}"
    );
}

#[tokio::test]
async fn a_webhook_that_does_not_answer_is_given_up() {
    let cluster = cluster().await;
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}/x", silent.local_addr().unwrap());
    let config = WebhookClientConfig { url: Some(url.clone()), ..WebhookClientConfig::default() };
    let webhook = apiserver_outbound::webhook::Webhook::for_admission(&config).unwrap();
    let error = webhook
        .call(&cluster.api().connections.service_clients, Vec::new(), Duration::from_millis(50))
        .await
        .unwrap_err();
    assert_eq!(error.message, format!("Post \"{url}?timeout=0s\": context deadline exceeded"));

    // The time for a request is over, even if it could go on without the webhook.
    let hook = json!({
        "name": "silent.example.com", "clientConfig": { "url": url }, "sideEffects": "None", "failurePolicy": "Ignore",
        "admissionReviewVersions": ["v1"],
        "rules": [{ "operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["configmaps"] }],
    });
    let configuration = json!({ "metadata": { "name": "silent" }, "webhooks": [hook] });
    cluster.create::<ValidatingWebhookConfiguration>(&from_yaml(&configuration.to_string())).await.unwrap();
    let deadline = tokio::time::Instant::now() + Duration::from_millis(50);
    let request = RequestState::new(Arc::new(cluster.context.clone()), Some(deadline));
    let error = cluster.create_in(&request, &config_map("one")).await.unwrap_err();
    assert_eq!((error.code(), error.reason()), (504, "Timeout"));
}
