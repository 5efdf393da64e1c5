//! Webhooks that decide who somebody is and what they may do, with servers of this test.

use std::time::Duration;

use apiserver_auth::{
    authentication::AuthenticationOptions,
    authorization::Mode,
    webhook::{
        access::{AccessWebhook, AccessWebhookOptions},
        tokens::{TokenWebhook, TokenWebhookOptions},
    },
};
use proto::k8s::{authorization::v1::SubjectAccessReview, core::v1::ConfigMap, rbac::v1::Role};
use serde_json::{Value, json};

use super::{test_webhook::TestWebhook, *};

#[tokio::test]
async fn a_webhook_knows_the_users_of_other_tokens() {
    let webhook = TestWebhook::start(|review| {
        let status = match review["spec"]["token"].as_str().unwrap() {
            "janes" => json!({ "authenticated": true, "user": { "username": "jane", "uid": "7", "groups": ["devs"] } }),
            "of-mail" => json!({ "authenticated": true, "user": { "username": "jane" }, "audiences": ["mail"] }),
            "broken" => return (500, Value::Null),
            _ => json!({ "error": "never seen" }),
        };
        (200, json!({ "apiVersion": review["apiVersion"], "kind": review["kind"], "status": status }))
    })
    .await;
    let options = TokenWebhookOptions {
        server: webhook.server.clone(),
        version: "v1".into(),
        cache_ttl: Duration::from_secs(3600),
    };
    let webhook_of_tokens = Some(Arc::new(TokenWebhook::new(options).unwrap()));
    let authentication = AuthenticationOptions { webhook: webhook_of_tokens, ..Default::default() };
    let cluster = cluster_with(crate::ApiOptions { authentication, ..Default::default() }.into()).await;
    let verify = async |token: &str| {
        // As after some seconds.
        cluster.api().authentication.verified.clear();
        let verified = cluster.api().authentication.verify_token(token, cluster.api()).await;
        verified.map(|verified| verified.user.clone()).map_err(|error| error.to_string())
    };
    for _ in 0..2 {
        let jane = verify("janes").await.unwrap();
        assert_eq!((jane.user.as_str(), jane.uid.as_str()), ("jane", "7"));
        assert_eq!(jane.groups, ["devs", "system:authenticated"]);
        assert_eq!(verify("x").await.unwrap_err(), "Unauthorized: never seen");
    }
    let own = cluster.api().authentication.options.audiences.clone();
    let expected = |token: &str| {
        json!({
            "kind": "TokenReview", "apiVersion": "authentication.k8s.io/v1", "metadata": {}, "status": {},
            "spec": { "token": token, "audiences": own },
        })
    };
    assert_eq!(webhook.take(), [expected("janes"), expected("x")], "each is asked for once");
    let of_mail = cluster.api().authentication.verify_token("of-mail", cluster.api()).await.unwrap();
    assert!(of_mail.accepted_by(&own, &own).is_empty());
    // A bootstrap token that the cluster does not have may be one of the webhook's.
    assert_eq!(verify("abcdef.0123456789abcdef").await.unwrap_err(), "Unauthorized: never seen");
}

/// On several threads, as a server: what cannot wait asks, too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_webhook_allows_and_forbids_what_roles_do_not() {
    let webhook = TestWebhook::start(|review| {
        let attributes = &review["spec"]["resourceAttributes"];
        let status = match (attributes["resource"].as_str(), attributes["verb"].as_str()) {
            (Some("secrets"), _) => json!({ "denied": true, "reason": "secrets are secret" }),
            (Some("configmaps"), Some("get")) | (Some("roles"), Some("create")) => json!({ "allowed": true }),
            (Some("nodes"), _) => return (503, Value::Null),
            _ => json!({ "reason": "ask the others" }),
        };
        (200, json!({ "status": status }))
    })
    .await;
    let options = AccessWebhookOptions {
        server: webhook.server.clone(),
        version: "v1".into(),
        authorized_ttl: Duration::from_secs(3600),
        unauthorized_ttl: Duration::ZERO,
    };
    let webhook_of_access = Mode::Webhook(Arc::new(AccessWebhook::new(options).unwrap()));
    let authorization_modes = vec![webhook_of_access, Mode::Node, Mode::Rbac];
    let cluster = cluster_with(crate::ApiOptions { authorization_modes, ..Default::default() }.into()).await;
    let jane = RequestContext {
        user: "jane".into(),
        groups: vec!["system:authenticated".into()],
        ..RequestContext::default()
    };
    cluster.create(&named("default", "m", ConfigMap::default())).await.unwrap();
    let get = async |plural: &str, name: &str| {
        let resource = cluster.api().find("", plural).unwrap();
        let namespace = if resource.resource.namespaced { "default" } else { "" };
        let target = Target { resource, namespace, name, subresource: "" };
        cluster.api().get(&jane, target).await.map(drop).map_err(|error| error.message().to_owned())
    };
    for _ in 0..2 {
        assert_eq!(get("configmaps", "m").await, Ok(()));
    }
    assert_eq!(webhook.take().len(), 1, "the answer is kept");
    assert!(get("secrets", "s").await.unwrap_err().ends_with("\"default\": secrets are secret"));
    assert!(get("pods", "p").await.unwrap_err().ends_with("\"default\": ask the others"));
    // Without an answer the others decide.
    assert!(get("nodes", "n1").await.unwrap_err().ends_with("at the cluster scope"));

    let review = "spec: {user: jane, resourceAttributes: {namespace: default, verb: list, resource: secrets}}";
    let reviewed: SubjectAccessReview = cluster.create(&from_yaml(review)).await.unwrap();
    let status = reviewed.status.unwrap();
    assert_eq!((status.allowed, status.denied, status.reason.as_str()), (false, true, "secrets are secret"));

    // While a role is checked, the webhook is asked whether its writer may give away any rights.
    webhook.take();
    let rules = "rules: [{apiGroups: [''], resources: [pods], verbs: [get]}]";
    let role = named("default", "r", from_yaml::<Role>(rules));
    let as_jane = Cluster { context: jane.clone(), ..cluster };
    let error = as_jane.create(&role).await.unwrap_err();
    assert!(error.message().contains("not currently held"), "{error}");
    let verbs =
        webhook.take().iter().map(|review| review["spec"]["resourceAttributes"]["verb"].clone()).collect::<Vec<_>>();
    assert_eq!(verbs, ["create", "escalate"]);
}
