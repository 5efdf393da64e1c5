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
}

#[test]
fn the_controller_manager_only_watches_leads_and_becomes_its_controllers() {
    let (authorizer, manager) = (Authorizer::default(), context("system:kube-controller-manager", &[]));
    let may = |verb, resource, namespace, name| {
        authorizer.authorize_now(&manager, &attributes(verb, resource, namespace, name)).is_ok()
    };
    assert!(may("watch", "widgets.example.com", "", ""));
    assert!(may("update", "leases.coordination.k8s.io", "kube-system", "kube-controller-manager"));
    assert!(may("impersonate", "serviceaccounts", "kube-system", "deployment-controller"));
    assert!(!may("impersonate", "serviceaccounts", "shop", "deployment-controller"));
    assert!(!may("impersonate", "serviceaccounts", "kube-system", "default"));
    assert!(!may("impersonate", "users", "", "admin") && !may("impersonate", "groups", "", "system:masters"));
    for resource in ["serviceaccounts/token", "secrets", "pods", "clusterroles.rbac.authorization.k8s.io"] {
        for verb in ["create", "update", "patch", "delete", "escalate"] {
            assert!(!may(verb, resource, "kube-system", "x"), "{verb} {resource}");
        }
    }
}

/// By account: verbs and resources of all that the plans of its controllers write, and of what they fetch.
const CONTROLLERS: &[(&str, &[(&str, &str)])] = &[
    ("attachdetach-controller", &[("create delete", "volumeattachments.storage.k8s.io"), ("update", "nodes/status")]),
    ("bootstrap-signer", &[("get", "secrets")]),
    (
        "certificate-controller",
        &[
            ("delete", "certificatesigningrequests.certificates.k8s.io"),
            (
                "update",
                "certificatesigningrequests.certificates.k8s.io/approval certificatesigningrequests.certificates.k8s.io/status",
            ),
            ("create", "subjectaccessreviews.authorization.k8s.io"),
        ],
    ),
    ("clusterrole-aggregation-controller", &[("update escalate", "clusterroles.rbac.authorization.k8s.io")]),
    ("cronjob-controller", &[("create delete", "jobs.batch"), ("update", "cronjobs.batch/status")]),
    (
        "customresourcedefinition-controller",
        &[
            (
                "patch",
                "customresourcedefinitions.apiextensions.k8s.io customresourcedefinitions.apiextensions.k8s.io/status",
            ),
            ("deletecollection", "widgets.example.com"),
        ],
    ),
    (
        "daemon-set-controller",
        &[("create update delete", "pods controllerrevisions.apps"), ("update", "daemonsets.apps/status")],
    ),
    (
        "deployment-controller",
        &[("create update delete", "replicasets.apps"), ("update", "deployments.apps deployments.apps/status")],
    ),
    ("device-taint-eviction-controller", &[("delete", "pods"), ("update", "pods/status")]),
    (
        "disruption-controller",
        &[("update", "poddisruptionbudgets.policy/status"), ("get", "widgets.example.com/scale")],
    ),
    ("endpointslice-controller", &[("create update delete", "endpoints endpointslices.discovery.k8s.io")]),
    ("ephemeral-volume-controller", &[("create", "persistentvolumeclaims")]),
    ("generic-garbage-collector", &[("patch delete", "widgets.example.com")]),
    (
        "horizontal-pod-autoscaler",
        &[
            ("get update", "widgets.example.com/scale"),
            ("update", "horizontalpodautoscalers.autoscaling/status"),
            ("list", "pods.metrics.k8s.io queue.external.metrics.k8s.io"),
            ("get", "pods.custom.metrics.k8s.io/requests"),
        ],
    ),
    ("job-controller", &[("create update delete", "pods"), ("update", "jobs.batch/status"), ("delete", "jobs.batch")]),
    (
        "kube-apiserver-serving-clustertrustbundle-publisher",
        &[("list create update delete", "clustertrustbundles.certificates.k8s.io")],
    ),
    (
        "namespace-controller",
        &[("delete deletecollection", "widgets.example.com"), ("update", "namespaces/status namespaces/finalize")],
    ),
    ("node-controller", &[("update", "nodes nodes/status pods/status"), ("delete", "pods")]),
    (
        "persistent-volume-binder",
        &[
            ("create update delete", "persistentvolumes"),
            ("delete", "pods"),
            ("update", "persistentvolumes/status persistentvolumeclaims persistentvolumeclaims/status"),
        ],
    ),
    ("pod-garbage-collector", &[("delete", "pods"), ("update", "pods/status")]),
    ("podcertificaterequestcleaner", &[("delete", "podcertificaterequests.certificates.k8s.io")]),
    ("replicaset-controller", &[("create update delete", "pods"), ("update", "replicasets.apps/status")]),
    ("replication-controller", &[("create update delete", "pods"), ("update", "replicationcontrollers/status")]),
    (
        "resource-claim-controller",
        &[
            ("create update delete", "resourceclaims.resource.k8s.io"),
            ("update", "pods/status resourceclaims.resource.k8s.io/status resourceclaims.resource.k8s.io/binding"),
        ],
    ),
    ("resourcequota-controller", &[("update", "resourcequotas/status")]),
    ("service-account-controller", &[("create", "serviceaccounts configmaps"), ("update", "configmaps")]),
    ("service-cidrs-controller", &[("update", "servicecidrs.networking.k8s.io servicecidrs.networking.k8s.io/status")]),
    ("service-controller", &[("update", "services/status")]),
    (
        "statefulset-controller",
        &[
            ("create update delete", "pods controllerrevisions.apps"),
            ("create update", "persistentvolumeclaims"),
            ("update", "statefulsets.apps/status"),
        ],
    ),
    (
        "storage-version-migrator-controller",
        &[
            ("patch", "secrets widgets.example.com customresourcedefinitions.apiextensions.k8s.io/status"),
            ("get", "customresourcedefinitions.apiextensions.k8s.io"),
            ("get list", "storageversionmigrations.storagemigration.k8s.io"),
            ("update", "storageversionmigrations.storagemigration.k8s.io/status"),
        ],
    ),
    ("tokens-controller", &[("get update delete", "secrets"), ("update", "serviceaccounts")]),
    ("volume-move-controller", &[("get update", "persistentvolumes"), ("get", "nodes"), ("delete list", "pods")]),
    ("volumeattributesclass-protection-controller", &[("update", "volumeattributesclasses.storage.k8s.io")]),
];

#[test]
fn each_controller_can_be_impersonated_and_holds_what_it_needs() {
    let (authorizer, manager) = (Authorizer::default(), context("system:kube-controller-manager", &[]));
    for (account, needs) in CONTROLLERS {
        let impersonation = attributes("impersonate", "serviceaccounts", "kube-system", account);
        authorizer.authorize_now(&manager, &impersonation).unwrap();
        let user = context(&format!("system:serviceaccount:kube-system:{account}"), &[]);
        for (verbs, resources) in *needs {
            for (verb, resource) in verbs.split(' ').flat_map(|verb| resources.split(' ').map(move |it| (verb, it))) {
                authorizer
                    .authorize_now(&user, &attributes(verb, resource, "kube-system", "kube-root-ca.crt"))
                    .unwrap();
            }
        }
        assert!(authorizer.authorize_now(&user, &attributes("create", "secrets", "kube-system", "x")).is_err());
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
