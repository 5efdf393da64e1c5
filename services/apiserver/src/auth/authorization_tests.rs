use std::time::Instant;

use proto::k8s::rbac::v1::{RoleBinding, RoleRef, Subject};

use super::*;

fn context(user: &str, groups: &[&str]) -> RequestContext {
    RequestContext {
        user: user.into(),
        groups: groups.iter().map(|group| (*group).to_owned()).collect(),
        ..Default::default()
    }
}

fn attributes<'a>(verb: &'a str, resource: &'a str, namespace: &'a str, name: &'a str) -> Attributes<'a> {
    let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
    let (resource, group) = resource.split_once('.').unwrap_or((resource, ""));
    Attributes { verb, group, resource, subresource, namespace, name, ..Attributes::default() }
}

/// The words are verbs and resources: "get pods".
fn may(user: &RequestContext, namespace: &str, request: &str) -> bool {
    let (verb, resource) = request.split_once(' ').unwrap();
    Authorizer::default().authorize_now(user, &attributes(verb, resource, namespace, "x")).is_ok()
}

#[test]
fn unknown_users_are_forbidden() {
    let authorizer = Authorizer::default();
    let error =
        authorizer.authorize_now(&context("eve", &[]), &attributes("get", "pods", "default", "web")).unwrap_err();
    assert_eq!(error.code(), 403);
    assert_eq!(
        error.message(),
        "pods \"web\" is forbidden: User \"eve\" cannot get resource \"pods\" in API group \"\" in the namespace \
         \"default\""
    );
}

#[test]
fn superusers_may_do_everything() {
    let (authorizer, admin) = (Authorizer::default(), context("admin", &["system:masters"]));
    assert_eq!(authorizer.authorize_now(&admin, &attributes("delete", "nodes", "", "n1")), Ok(Decision::Allow));
    assert!(now(authorizer.authorize_path(&admin, "get", "/metrics")).is_ok());
}

#[test]
fn a_node_is_told_why_it_may_not() {
    let node = context("system:node:n1", &["system:nodes"]);
    let error = Authorizer::default().authorize_now(&node, &attributes("get", "secrets", "shop", "key")).unwrap_err();
    let why = "in the namespace \"shop\": no relationship found between node 'n1' and this object";
    assert!(error.message().ends_with(why), "{error}");
    // The user name without the group system:nodes is no node.
    assert!(!may(&context("system:node:n1", &[]), "shop", "get services"));
    assert!(may(&node, "shop", "get services"));
    // Routes lead to all nodes' pods.
    assert!(may(&node, "", "watch nodes"));
    // The group alone gives no right to volumes: each node has those of its own.
    assert!(!may(&context("eve", &["system:nodes"]), "", "update persistentvolumes"));
}

#[test]
fn components_hold_what_they_need() {
    let scheduler = context("system:kube-scheduler", &[]);
    for request in [
        "create pods/binding",
        "watch nodes",
        "update pods/status",
        "delete pods",
        "update persistentvolumeclaims",
        "update persistentvolumes",
        "watch csinodes.storage.k8s.io",
        "watch csidrivers.storage.k8s.io",
        "watch csistoragecapacities.storage.k8s.io",
        "watch volumeattachments.storage.k8s.io",
        "create events",
    ] {
        assert!(may(&scheduler, "shop", request), "{request}");
    }
    assert!(may(&scheduler, "kube-node-lease", "watch leases.coordination.k8s.io"));
    assert!(may(&scheduler, "kube-system", "update leases.coordination.k8s.io"));
    for request in ["list secrets", "create pods", "delete persistentvolumeclaims", "update leases.coordination.k8s.io"]
    {
        assert!(!may(&scheduler, "shop", request), "{request}");
    }

    let proxy = context("system:kube-proxy", &[]);
    for request in [
        "watch services",
        "watch endpointslices.discovery.k8s.io",
        "watch nodes",
        "watch namespaces",
        "watch pods",
        "watch networkpolicies.networking.k8s.io",
    ] {
        assert!(may(&proxy, "", request), "{request}");
    }
    assert!(!may(&proxy, "", "watch secrets") && !may(&proxy, "", "update services") && !may(&proxy, "", "get pods"));

    let controllers = context("system:kube-controller-manager", &[]);
    for request in [
        "create pods",
        "watch secrets",
        "patch deployments.apps/status",
        "update namespaces/finalize",
        "create controllerrevisions.apps",
        "create endpointslices.discovery.k8s.io",
        "create persistentvolumes",
        "create serviceaccounts",
        "escalate clusterroles.rbac.authorization.k8s.io",
        "deletecollection widgets.example.com",
    ] {
        assert!(may(&controllers, "shop", request), "{request}");
    }
    for request in ["create pods/exec", "create clusterrolebindings.rbac.authorization.k8s.io", "impersonate users"] {
        assert!(!may(&controllers, "shop", request), "{request}");
    }
}

#[test]
fn paths_are_open_to_whom_kubernetes_opens_them() {
    let may_get =
        |user: &RequestContext, path: &str| now(Authorizer::default().authorize_path(user, "get", path)).is_ok();
    let (anonymous, known) = (RequestContext::anonymous(), context("eve", &["system:authenticated"]));
    assert!(may_get(&anonymous, "/healthz") && may_get(&anonymous, "/version"));
    assert!(!may_get(&anonymous, "/apis") && !may_get(&anonymous, "/metrics"));
    assert!(may_get(&known, "/apis/apps/v1") && may_get(&known, "/openapi/v3") && !may_get(&known, "/metrics"));
    assert!(may_get(&context("prometheus", &["system:monitoring"]), "/metrics"));
    assert!(now(Authorizer::default().authorize_path(&known, "post", "/apis")).is_err());
}

/// Run with `--run-ignored all --no-capture`, in a release build for figures.
#[test]
#[ignore = "a benchmark"]
fn decisions_take_microseconds_with_thousands_of_bindings() {
    const BINDINGS: usize = 10_000;
    const DECISIONS: u32 = 1_000_000;
    let authorizer = Authorizer::default();
    for number in 0..BINDINGS {
        let subject = |kind: &str, name: String| Subject { kind: kind.into(), name, ..Default::default() };
        let binding = RoleBinding {
            role_ref: Some(RoleRef { kind: "ClusterRole".into(), name: "edit".into(), ..Default::default() }),
            subjects: vec![
                subject("User", format!("user-{}", number % 1000)),
                subject("Group", format!("group-{}", number % 100)),
            ],
            ..Default::default()
        };
        authorizer.rbac.set("rolebindings", &format!("ns-{}", number % 500), &format!("b-{number}"), &binding);
    }
    let user = context("user-7", &["group-7", "system:authenticated"]);
    for (what, namespace, expected) in [("allowed", "ns-7", true), ("denied", "ns-8", false)] {
        let request = attributes("get", "pods", namespace, "web");
        let start = Instant::now();
        for _ in 0..DECISIONS {
            let request = std::hint::black_box(request.as_rule_request());
            assert_eq!(authorizer.rbac.allows(&user, namespace, &request), expected);
        }
        println!("{what}: {} ns", start.elapsed().as_nanos() / u128::from(DECISIONS));
    }
}
