//! Rules that keep users, nodes and controllers from gaining privileges.

use apiserver_auth::attributes::Attributes;
use apiserver_request::{Patch, PatchKind, PodBinding};
use apiserver_storage::keys;
use expect_test::expect;
use objects::annotation::CONFIG_MIRROR;
use proto::{
    Kind,
    etcdserverpb::{PutRequest, RequestOp, TxnRequest, request_op},
    k8s::{
        apps::v1::Deployment,
        coordination::v1::Lease,
        core::v1::{Binding, Node, Service},
        rbac::v1::{ClusterRole, ClusterRoleBinding},
        resource::v1::ResourceClaim,
    },
};

use crate::{controllers::older_masters, tests::*};

const APP_ARMOR: &str = "container.apparmor.security.beta.kubernetes.io/c";

/// A pod with one container `c`. The texts are further fields of its annotations, its spec and that container.
fn pod_with(name: &str, annotations: &str, spec: &str, container: &str) -> Pod {
    from_yaml(&format!(
        "{{metadata: {{namespace: default, name: {name}, annotations: {{{annotations}}}}},
          spec: {{containers: [{{name: c, image: i, {container}}}], {spec}}}}}"
    ))
}

fn outcome<K>(result: Result<K>) -> String {
    result.map_or_else(|error| format!("{} {}\n", error.code(), error.message()), |_| "ok\n".to_owned())
}

async fn outcomes<K: Resource>(cluster: &Cluster, objects: impl IntoIterator<Item = K>) -> String {
    let mut text = String::new();
    for object in objects {
        text += &outcome(cluster.create(&object).await);
    }
    text
}

async fn put(cluster: &Cluster, key: String, value: Vec<u8>) {
    let put = PutRequest { key: key.into(), value: value.into(), ..Default::default() };
    let success = vec![RequestOp { request: Some(request_op::Request::RequestPut(put)) }];
    cluster.store.txn(TxnRequest { success, ..Default::default() }).await.unwrap();
}

/// Stores an object unchecked, as an earlier version has.
async fn store<K: Resource>(cluster: &Cluster, mut object: K) -> K {
    object.meta_mut().uid = "stored".to_owned();
    let meta = object.meta();
    let key = keys::object(cluster.target::<K>("", "").resource, &meta.namespace, &meta.name);
    put(cluster, key, proto::envelope::wrap(K::API_VERSION, K::KIND, &object.encode_to_vec())).await;
    cluster.get(&meta.namespace, &meta.name).await.unwrap()
}

#[tokio::test]
async fn pods_are_refused_for_propagation_nfs_and_dns_as_in_kubernetes() {
    let cluster = cluster().await;
    let mounting = |name: &str, mode: &str, is_privileged: bool| {
        let container = format!(
            "volumeMounts: [{{name: v, mountPath: /v, mountPropagation: {mode}}}], securityContext: {{privileged: {is_privileged}}}"
        );
        pod_with(name, "", "volumes: [{name: v, emptyDir: {}}]", &container)
    };
    let pods = [
        mounting("a", "Bidirectional", false),
        mounting("b", "Bidirectional", true),
        mounting("c", "HostToContainer", false),
        mounting("d", "rshared", true),
        pod_with("e", "", "volumes: [{name: v, nfs: {server: '', path: relative}}]", ""),
        pod_with("f", "", "volumes: [{name: v, nfs: {server: '-o', path: /}}]", ""),
        pod_with("g", "", "dnsConfig: {nameservers: [nonsense, 1.0.0.1, 1.0.0.2, 1.0.0.3]}", ""),
        pod_with("h", "", r#"dnsConfig: {searches: ["a\nb"], options: [{name: ''}, {name: ndots, value: "1\n"}]}"#, ""),
        pod_with("i", "", "dnsConfig: {nameservers: ['fd00::1'], searches: ['.', _sip._tcp.a_b.example.]}", ""),
    ];
    expect![[r#"
        422 Pod "a" is invalid: spec.containers[0].volumeMounts.mountPropagation: Forbidden: Bidirectional mount propagation is available only to privileged containers
        ok
        ok
        422 Pod "d" is invalid: spec.containers[0].volumeMounts.mountPropagation: Unsupported value: "rshared": supported values: "Bidirectional", "HostToContainer", "None"
        422 Pod "e" is invalid: [spec.volumes[0].nfs.server: Required value, spec.volumes[0].nfs.path: Invalid value: "relative": must be an absolute path]
        422 Pod "f" is invalid: spec.volumes[0].nfs.server: Invalid value: "-o": must be a host name or an IP address
        422 Pod "g" is invalid: [spec.dnsConfig.nameservers: Invalid value: ["nonsense","1.0.0.1","1.0.0.2","1.0.0.3"]: must not have more than 3 nameservers, spec.dnsConfig.nameservers[0]: Invalid value: "nonsense": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)]
        422 Pod "h" is invalid: [spec.dnsConfig.searches[0]: Invalid value: "a\nb": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '_', '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '_?[a-z0-9]([-_a-z0-9]*[a-z0-9])?(\._?[a-z0-9]([-_a-z0-9]*[a-z0-9])?)*'), spec.dnsConfig.options[0]: Required value: must not be empty, spec.dnsConfig.options[1].value: Invalid value: "1\n": must not contain line breaks]
        ok
    "#]].assert_eq(&outcomes(&cluster, pods).await);
}

#[tokio::test]
async fn stored_objects_that_break_these_rules_can_be_updated_scaled_and_deleted() {
    let cluster = cluster().await;
    let spec = "volumes: [{name: v, nfs: {server: '', path: x}}], dnsConfig: {nameservers: [x]}";
    let mount = "volumeMounts: [{name: v, mountPath: /v, mountPropagation: Bidirectional}]";
    let mut pod = pod_with("old", &format!("{CONFIG_MIRROR}: x, {APP_ARMOR}: wrong"), spec, mount);
    let mut deployment: Deployment =
        from_yaml("{spec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}}}}");
    let template = deployment.spec.as_mut().unwrap().template.as_mut().unwrap();
    template.spec.clone_from(&pod.spec);
    template.metadata.as_mut().unwrap().annotations.clone_from(&pod.meta().annotations);

    pod.meta_mut().finalizers.push("example.com/held".into());
    let mut pod = store(&cluster, pod).await;
    pod.spec.as_mut().unwrap().containers[0].image = "newer".into();
    let pod = cluster.update(&pod).await.unwrap();
    cluster.update_status(&pod).await.unwrap();
    assert!(!cluster.delete::<Pod>("default", "old", DeleteOptions::default()).await.unwrap());
    let mut pod: Pod = cluster.get("default", "old").await.unwrap();
    pod.meta_mut().finalizers.clear();
    cluster.update(&pod).await.unwrap();
    assert_eq!(cluster.get::<Pod>("default", "old").await.unwrap_err().code(), 404);

    let mut deployment = store(&cluster, named("default", "old", deployment)).await;
    deployment.spec.as_mut().unwrap().replicas = Some(3);
    cluster.update(&deployment).await.unwrap();

    let mut service = store(&cluster, service("old", "169.254.1.53")).await;
    service.meta_mut().labels.insert("a".into(), "b".into());
    cluster.update(&service).await.unwrap();
}

fn service(name: &str, external_ips: &str) -> Service {
    named("default", name, from_yaml(&format!("{{spec: {{ports: [{{port: 80}}], externalIPs: [{external_ips}]}}}}")))
}

#[tokio::test]
async fn external_ips_are_no_addresses_of_the_node_itself() {
    let addresses = ["169.254.1.53", "'::ffff:127.0.0.1'", "127.0.0.1", "'fe80::1'", "239.1.1.1", "192.0.2.1"];
    let services = addresses.map(|address| service("s", address));
    expect![[r#"
        422 Service "s" is invalid: spec.externalIPs[0]: Invalid value: "169.254.1.53": may not be in the link-local range (169.254.0.0/16, fe80::/10)
        422 Service "s" is invalid: spec.externalIPs[0]: Invalid value: "::ffff:127.0.0.1": must not be an IPv4-mapped IPv6 address
        422 Service "s" is invalid: spec.externalIPs[0]: Invalid value: "127.0.0.1": may not be in the loopback range (127.0.0.0/8, ::1/128)
        422 Service "s" is invalid: spec.externalIPs[0]: Invalid value: "fe80::1": may not be in the link-local range (169.254.0.0/16, fe80::/10)
        422 Service "s" is invalid: spec.externalIPs[0]: Invalid value: "239.1.1.1": must be an externally reachable address
        ok
    "#]].assert_eq(&outcomes(&cluster().await, services).await);
}

#[tokio::test]
async fn where_external_ips_are_denied_services_keep_theirs_and_get_no_others() {
    let cluster = cluster_with(ApiOptions { denies_external_ips: true, ..ApiOptions::default() }).await;
    assert_eq!(
        outcomes(&cluster, [service("s", "192.0.2.1"), service("s", "")]).await,
        "403 services \"s\" is forbidden: Use of external IPs is denied by admission control\nok\n"
    );
    let mut stored = store(&cluster, service("old", "192.0.2.1, 192.0.2.2")).await;
    stored.spec.as_mut().unwrap().external_ips.pop();
    let mut stored = cluster.update(&stored).await.unwrap();
    stored.spec.as_mut().unwrap().external_ips.push("192.0.2.2".into());
    assert_eq!(cluster.update(&stored).await.unwrap_err().code(), 403);
}

#[tokio::test]
async fn a_mirror_pod_has_a_node_and_no_credentials() {
    let mirror = |spec: &str, container: &str| pod_with("m", &format!("{CONFIG_MIRROR}: x"), spec, container);
    let pods = [
        mirror("", ""),
        mirror("nodeName: n1, serviceAccountName: a", ""),
        mirror("nodeName: n1, serviceAccount: a", ""),
        mirror("nodeName: n1", "envFrom: [{secretRef: {name: s}}]"),
        mirror("nodeName: n1, volumes: [{name: v, projected: {sources: [{serviceAccountToken: {path: t}}]}}]", ""),
        mirror("nodeName: n1", ""),
    ];
    expect![[r#"
        422 Pod "m" is invalid: metadata.annotations[kubernetes.io/config.mirror]: Invalid value: "x": must set spec.nodeName if mirror pod annotation is set
        403 pods "m" is forbidden: a mirror pod may not reference service accounts
        403 pods "m" is forbidden: a mirror pod may not reference service accounts
        403 pods "m" is forbidden: a mirror pod may not reference secrets
        403 pods "m" is forbidden: a mirror pod may not use ServiceAccountToken volume projections
        ok
    "#]].assert_eq(&outcomes(&cluster().await, pods).await);
}

#[tokio::test]
async fn no_write_changes_the_mirror_and_app_armor_annotations() {
    let cluster = cluster().await;
    let annotations = format!("{CONFIG_MIRROR}: x, {APP_ARMOR}: unconfined");
    let mut annotated = cluster.create(&pod_with("annotated", &annotations, "nodeName: n1", "")).await.unwrap();
    let mut plain = cluster.create(&pod("plain")).await.unwrap();
    plain.meta_mut().annotations = std::mem::take(&mut annotated.meta_mut().annotations);
    let mut text = String::new();
    for pod in [&annotated, &plain] {
        let refusal = outcome(cluster.update(pod).await);
        assert_eq!(outcome(cluster.update_status(pod).await), refusal);
        text += &refusal;
    }
    let binding: Binding =
        from_yaml(&format!("{{metadata: {{name: plain, annotations: {{{annotations}}}}}, target: {{name: n1}}}}"));
    let target = Target { subresource: "binding", ..cluster.target::<Pod>("default", "plain") };
    text += &outcome(cluster.api().create(&cluster.request(), target, raw(&binding), &WriteOptions::default()).await);
    expect![[r#"
        422 Pod "annotated" is invalid: [metadata.annotations[container.apparmor.security.beta.kubernetes.io/c]: Forbidden: may not remove or update AppArmor annotations, metadata.annotations[kubernetes.io/config.mirror]: Forbidden: may not remove or update mirror pod annotation]
        422 Pod "plain" is invalid: [metadata.annotations[container.apparmor.security.beta.kubernetes.io/c]: Forbidden: may not add AppArmor annotations, metadata.annotations[kubernetes.io/config.mirror]: Forbidden: may not add mirror pod annotation, metadata.annotations[kubernetes.io/config.mirror]: Invalid value: "x": must set spec.nodeName if mirror pod annotation is set]
        422 Pod "plain" is invalid: [metadata.annotations[container.apparmor.security.beta.kubernetes.io/c]: Forbidden: may not add AppArmor annotations, metadata.annotations[kubernetes.io/config.mirror]: Forbidden: may not add mirror pod annotation]
    "#]].assert_eq(&text);
}

#[tokio::test]
async fn the_app_armor_annotation_becomes_a_field_of_pods_and_not_of_templates() {
    let cluster = cluster().await;
    let strict = format!("{APP_ARMOR}: localhost/strict");
    let pod = cluster.create(&pod_with("p", &strict, "", "")).await.unwrap();
    let profile = pod.spec.unwrap().containers.remove(0).security_context.unwrap().app_armor_profile.unwrap();
    assert_eq!((profile.r#type.as_str(), profile.localhost_profile()), ("Localhost", "strict"));

    let deployment: Deployment = from_yaml(&format!(
        "{{spec: {{selector: {{matchLabels: {{a: b}}}},
          template: {{metadata: {{labels: {{a: b}}, annotations: {{{strict}}}}}, spec: {{containers: [{{name: c, image: i}}]}}}}}}}}"
    ));
    let created = cluster.create(&named("default", "d", deployment)).await.unwrap();
    assert_eq!(created.spec.unwrap().template.unwrap().spec.unwrap().containers[0].security_context, None);

    let pods = [
        pod_with("a", &format!("{APP_ARMOR}x: strict"), "", ""),
        pod_with("b", &strict, "", "securityContext: {appArmorProfile: {type: Unconfined}}"),
        pod_with("c", &strict, "", "securityContext: {appArmorProfile: {type: Localhost, localhostProfile: lax}}"),
        pod_with("d", &strict, "securityContext: {appArmorProfile: {type: RuntimeDefault}}", ""),
    ];
    expect![[r#"
        422 Pod "a" is invalid: [metadata.annotations[container.apparmor.security.beta.kubernetes.io/cx]: Invalid value: "cx": container not found, metadata.annotations[container.apparmor.security.beta.kubernetes.io/cx]: Invalid value: "strict": invalid AppArmor profile name: "strict"]
        422 Pod "b" is invalid: spec.containers[0].securityContext.appArmorProfile.type: Forbidden: apparmor type in annotation and field must match
        422 Pod "c" is invalid: spec.containers[0].securityContext.appArmorProfile.localhostProfile: Forbidden: apparmor profile in annotation and field must match
        ok
    "#]].assert_eq(&outcomes(&cluster, pods).await);
}

/// Makes an older API server's registration, or replaces it by that of this version.
async fn register_apiserver(cluster: &Cluster, is_older: bool) {
    let address = "192.0.2.7:6443".parse().unwrap();
    let value = if is_older { format!("{address}") } else { older_masters::registration(address) };
    put(cluster, format!("{}{address}", keys::MASTER_LEASES), value.into()).await;
    older_masters::follow(cluster.api(), &mut None).await.unwrap();
}

/// With a paused clock the server's own look at the masters cannot come between.
#[tokio::test(start_paused = true)]
async fn a_node_of_version_0_1_takes_the_token_only_from_its_own_pods() {
    let cluster = cluster().await;
    let node = "{status: {nodeInfo: {kubeletVersion: v1.36.0+forestay}, conditions: [{type: Ready, status: 'True'}]}}";
    cluster.create(&named::<Node>("", "old", from_yaml(node))).await.unwrap();
    // The answer waits until admission has seen the namespace, and so the node.
    cluster.create(&namespace("later")).await.unwrap();
    let has_token = |pod: Pod| {
        let spec = pod.spec.unwrap();
        assert_eq!(spec.volumes.len(), spec.containers[0].volume_mounts.len());
        !spec.volumes.is_empty()
    };
    for (node, keeps_token) in [("old", false), ("new", true)] {
        let placed = pod_with(&format!("on-{node}"), "", &format!("nodeName: {node}"), "");
        assert_eq!(has_token(cluster.create(&placed).await.unwrap()), keeps_token);
        assert!(has_token(cluster.create(&pod(node)).await.unwrap()));
        let binding =
            PodBinding { namespace: "default".into(), name: node.into(), uid: String::new(), node: node.into() };
        cluster.api().bind(&cluster.request(), vec![binding]).await.remove(0).unwrap();
        assert_eq!(has_token(cluster.get("default", node).await.unwrap()), keeps_token);
    }
    register_apiserver(&cluster, true).await;
    assert!(!has_token(cluster.create(&pod("bound-by-anybody")).await.unwrap()));
}

#[tokio::test(start_paused = true)]
async fn the_controller_manager_has_the_rights_of_all_controllers_only_beside_older_masters() {
    const MANAGER: &str = "system:kube-controller-manager";
    let cluster = cluster().await;
    let may_create = async |resource: &str, subresource: &str| {
        older_masters::follow(cluster.api(), &mut None).await.unwrap();
        let user = RequestContext { user: MANAGER.into(), ..Default::default() };
        let request = Attributes { verb: "create", resource, subresource, namespace: "default", ..Default::default() };
        cluster.api().authorizer.authorize(&user, &request).await.is_ok()
    };
    assert!(!may_create("pods", "").await);

    register_apiserver(&cluster, true).await;
    let mut binding: ClusterRoleBinding = cluster.get("", MANAGER).await.unwrap();
    binding.subjects =
        from_yaml::<ClusterRoleBinding>(&format!("{{subjects: [{{kind: User, name: '{MANAGER}'}}]}}")).subjects;
    cluster.update(&binding).await.unwrap();
    assert!(may_create("pods", "").await && may_create("serviceaccounts", "token").await);
    register_apiserver(&cluster, false).await;
    assert!(!may_create("pods", "").await && !may_create("serviceaccounts", "token").await);

    // The annotation is from a renewal one second after 1970 began.
    let lease = |renewed: &str| {
        let manifest = format!(
            "{{metadata: {{annotations: {{forestay.dev/renewed-by: 0.3.0@1}}}},
              spec: {{holderIdentity: m1, renewTime: '1970-01-01T00:00:{renewed}.000000Z'}}}}"
        );
        named::<Lease>("kube-system", "kube-controller-manager", from_yaml(&manifest))
    };
    store(&cluster, lease("03")).await;
    assert!(may_create("pods", "").await, "an older leader has renewed it since");
    store(&cluster, lease("01")).await;
    assert!(!may_create("pods", "").await);
}

/// A service account on the node `n1` that may update the status of claims, and has these further rules.
async fn account_with(cluster: &Cluster, name: &str, rules: &str) -> RequestContext {
    let status = "{apiGroups: [resource.k8s.io], resources: [resourceclaims/status], verbs: [update, patch]}";
    cluster
        .create(&named::<ClusterRole>("", name, from_yaml(&format!("{{rules: [{status}, {rules}]}}"))))
        .await
        .unwrap();
    let binding = format!(
        "{{roleRef: {{kind: ClusterRole, name: {name}}}, subjects: [{{kind: ServiceAccount, namespace: default, name: {name}}}]}}"
    );
    cluster.create(&named::<ClusterRoleBinding>("", name, from_yaml(&binding))).await.unwrap();
    let extra = [("authentication.kubernetes.io/node-name".to_owned(), vec!["n1".to_owned()])].into();
    RequestContext { user: format!("system:serviceaccount:default:{name}"), extra, ..Default::default() }
}

#[tokio::test]
async fn each_part_of_a_claims_status_needs_its_own_right() {
    let cluster = cluster().await;
    let binding = "{apiGroups: [resource.k8s.io], resources: [resourceclaims/binding], verbs: [update]}";
    let driver = "{apiGroups: [resource.k8s.io], resources: [resourceclaims/driver], resourceNames: [gpu.example.com], \
                  verbs: ['associated-node:update']}";
    let (binder, driver) =
        (account_with(&cluster, "binder", binding).await, account_with(&cluster, "driver", driver).await);
    let claim: ResourceClaim = from_yaml("{spec: {devices: {requests: [{name: r, exactly: {deviceClassName: gpu}}]}}}");
    cluster.create(&named("default", "c", claim)).await.unwrap();
    let target = Target { subresource: "status", ..cluster.target::<ResourceClaim>("default", "c") };
    let device = "driver: gpu.example.com, pool: p, device: d";
    let allocation = |node: &str, is_admin: bool| {
        format!(
            "allocation: {{devices: {{results: [{{request: r, {device}, adminAccess: {is_admin}}}]}}, nodeSelector: \
             {{nodeSelectorTerms: [{{matchFields: [{{key: metadata.name, operator: In, values: [{node}]}}]}}]}}}}"
        )
    };
    let (here, there) = (allocation("n1", false), allocation("n2", false));
    let mut text = String::new();
    for (user, status) in [
        (&driver, here.clone()),
        (&binder, allocation("n1", true)),
        (&binder, there.clone()),
        (&driver, format!("{there}, devices: [{{{device}}}]")),
        (&binder, String::new()),
        (&binder, here.clone()),
        (&driver, format!("{here}, devices: [{{driver: other.example.com, pool: p, device: d}}]")),
        (&driver, format!("{here}, devices: [{{{device}}}]")),
        (&binder, here.clone()),
        (&binder, String::new()),
    ] {
        let mut claim: ResourceClaim = cluster.get("default", "c").await.unwrap();
        claim.status = from_yaml::<ResourceClaim>(&format!("{{status: {{{status}}}}}")).status;
        text += &outcome(
            cluster.api().update(&RequestState::of(user), target, raw(&claim), &WriteOptions::default()).await,
        );
    }
    expect![[r#"
        422 ResourceClaim.resource.k8s.io "c" is invalid: status.allocation: Forbidden: changing status.allocation or status.reservedFor requires resource="resourceclaims/binding", verb="update" permission: resourceclaims.resource.k8s.io is forbidden: User "system:serviceaccount:default:driver" cannot update resource "resourceclaims/binding" in API group "resource.k8s.io" at the cluster scope
        422 ResourceClaim.resource.k8s.io "c" is invalid: status.allocation.devices.results[0].adminAccess: Forbidden: admin access to devices requires the `resource.kubernetes.io/admin-access: true` label on the containing namespace
        ok
        422 ResourceClaim.resource.k8s.io "c" is invalid: status.devices: Forbidden: changing status.devices requires resource="resourceclaims/driver", verb="[arbitrary-node:update]" permission: resourceclaims.resource.k8s.io "gpu.example.com" is forbidden: User "system:serviceaccount:default:driver" cannot arbitrary-node:update resource "resourceclaims/driver" in API group "resource.k8s.io" in the namespace "default"
        ok
        ok
        422 ResourceClaim.resource.k8s.io "c" is invalid: status.devices: Forbidden: changing status.devices requires resource="resourceclaims/driver", verb="[associated-node:update arbitrary-node:update]" permission: resourceclaims.resource.k8s.io "other.example.com" is forbidden: User "system:serviceaccount:default:driver" cannot associated-node:update resource "resourceclaims/driver" in API group "resource.k8s.io" in the namespace "default"
        ok
        422 ResourceClaim.resource.k8s.io "c" is invalid: status.devices: Forbidden: changing status.devices requires resource="resourceclaims/driver", verb="[associated-node:update arbitrary-node:update]" permission: resourceclaims.resource.k8s.io "gpu.example.com" is forbidden: User "system:serviceaccount:default:binder" cannot associated-node:update resource "resourceclaims/driver" in API group "resource.k8s.io" in the namespace "default"
        ok
    "#]].assert_eq(&text);

    let body =
        format!("apiVersion: resource.k8s.io/v1\nkind: ResourceClaim\nmetadata: {{name: c}}\nstatus: {{{here}}}");
    let patch = Patch { kind: PatchKind::Apply, body: body.as_bytes(), force: true };
    let options = WriteOptions { field_manager: "binder".into(), ..WriteOptions::default() };
    let refused = outcome(cluster.api().patch(&RequestState::of(&binder), target, patch, &options).await);
    assert!(refused.contains(r#"requires resource="resourceclaims/binding", verb="patch" permission"#), "{refused}");
}
