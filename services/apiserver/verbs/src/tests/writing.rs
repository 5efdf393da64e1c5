use apiserver_request::{FieldValidation, Patch, PatchKind, PodBinding, status_error::StatusError};
use apiserver_storage::Entry;
use proto::{
    Kind,
    k8s::{
        apps::v1::{Deployment, DeploymentSpec},
        coordination::v1::{Lease, LeaseSpec},
        core::v1::{ConfigMap, Namespace, Node, Pod, PodStatus, PodTemplateSpec, ReplicationController, Secret, Taint},
        meta::v1::{LabelSelector, ObjectMeta},
        networking::v1::{Ingress, IngressBackend, IngressServiceBackend, IngressSpec, ServiceBackendPort},
    },
};

use super::*;
use crate::handlers::guaranteed_update::{UpdateRequest, UpdateScope};

#[tokio::test]
async fn a_new_pod_gets_system_fields_and_defaults() {
    let cluster = cluster().await;
    let made = cluster.create(&pod("web")).await.unwrap();
    let spec = made.spec.clone().unwrap();
    assert_eq!(made.meta().uid.len(), 36);
    assert_eq!(made.meta().generation, 1);
    assert!(made.meta().resource_version.parse::<u64>().unwrap() > 1);
    assert_eq!(spec.restart_policy, "Always");
    assert_eq!(spec.service_account_name, "default");
    assert_eq!(spec.termination_grace_period_seconds, Some(30));
    assert_eq!(spec.tolerations.len(), 2);
    assert_eq!(spec.containers[0].image_pull_policy, "IfNotPresent");
    let status = made.status.clone().unwrap();
    assert_eq!((status.phase.as_str(), status.qos_class.as_str()), ("Pending", "BestEffort"));
    assert_eq!(cluster.get::<Pod>("default", "web").await.unwrap(), made);
}

#[tokio::test]
async fn validation_errors_name_the_field() {
    let mut broken = pod("web");
    let spec = broken.spec.as_mut().unwrap();
    spec.containers[0].image.clear();
    spec.containers[0].name = "Not_A_Name".into();
    let error = cluster().await.create(&broken).await.unwrap_err();
    assert_eq!((error.code(), error.reason()), (422, "Invalid"));
    let causes = error.status().details.clone().unwrap().causes;
    assert!(error.message().starts_with("Pod \"web\" is invalid: [spec.containers[0].name: Invalid value: "));
    assert_eq!(causes[1].field, "spec.containers[0].image");
    assert_eq!((causes[1].reason.as_str(), causes[1].message.as_str()), ("FieldValueRequired", "Required value"));
}

#[tokio::test]
async fn an_existing_name_and_a_missing_namespace_are_errors() {
    let cluster = cluster().await;
    cluster.create(&pod("web")).await.unwrap();
    let error = cluster.create(&pod("web")).await.unwrap_err();
    assert_eq!((error.code(), error.message()), (409, "pods \"web\" already exists"));
    let error = cluster.create(&named("nowhere", "web", pod("web"))).await.unwrap_err();
    assert_eq!((error.code(), error.message()), (404, "namespaces \"nowhere\" not found"));
}

#[tokio::test]
async fn names_are_generated_until_one_is_free() {
    let cluster = cluster().await;
    let mut unnamed = pod("");
    unnamed.meta_mut().generate_name = "web-".into();
    let (one, other) = (cluster.create(&unnamed).await.unwrap(), cluster.create(&unnamed).await.unwrap());
    assert_ne!(one.meta().name, other.meta().name);
    assert!(one.meta().name.starts_with("web-") && one.meta().name.len() == 9);
}

#[tokio::test]
async fn an_update_of_an_older_state_conflicts() {
    let cluster = cluster().await;
    let mut first = cluster.create(&pod("web")).await.unwrap();
    first.meta_mut().labels.insert("a".into(), "1".into());
    let second = cluster.update(&first).await.unwrap();
    assert_ne!(second.meta().resource_version, first.meta().resource_version);
    first.meta_mut().labels.insert("a".into(), "2".into());
    let error = cluster.update(&first).await.unwrap_err();
    assert_eq!(error.code(), 409);
    assert_eq!(
        error.message(),
        "Operation cannot be fulfilled on pods \"web\": the object has been modified; please apply your changes to \
         the latest version and try again"
    );
}

#[tokio::test]
async fn an_update_that_changes_nothing_keeps_the_resource_version() {
    let cluster = cluster().await;
    let made = cluster.create(&pod("web")).await.unwrap();
    let mut same = made.clone();
    same.meta_mut().resource_version.clear();
    assert_eq!(cluster.update(&same).await.unwrap(), made);
}

#[tokio::test]
async fn spec_and_status_are_updated_separately() {
    let cluster = cluster().await;
    let controller = ReplicationController {
        metadata: Some(ObjectMeta { namespace: "default".into(), name: "web".into(), ..Default::default() }),
        spec: Some(proto::k8s::core::v1::ReplicationControllerSpec {
            template: Some(proto::k8s::core::v1::PodTemplateSpec {
                metadata: Some(ObjectMeta { labels: [("app".into(), "web".into())].into(), ..Default::default() }),
                spec: pod("x").spec,
            }),
            ..Default::default()
        }),
        ..Default::default()
    };
    let made = cluster.create(&controller).await.unwrap();
    let spec = made.spec.clone().unwrap();
    assert_eq!((spec.replicas, spec.selector.len(), made.meta().labels.len()), (Some(1), 1, 1));

    let mut changed = made.clone();
    changed.spec.as_mut().unwrap().replicas = Some(3);
    changed.status.get_or_insert_default().replicas = 7;
    let changed = cluster.update(&changed).await.unwrap();
    assert_eq!((changed.meta().generation, changed.status.clone().unwrap_or_default().replicas), (2, 0));

    let mut reported = changed.clone();
    reported.spec.as_mut().unwrap().replicas = Some(9);
    reported.status.get_or_insert_default().replicas = 3;
    let reported = cluster.update_status(&reported).await.unwrap();
    assert_eq!((reported.meta().generation, reported.spec.clone().unwrap().replicas), (2, Some(3)));
    assert_eq!(reported.status.unwrap().replicas, 3);
}

#[tokio::test]
async fn most_of_a_pod_spec_is_immutable() {
    let cluster = cluster().await;
    let mut made = cluster.create(&pod("web")).await.unwrap();
    made.spec.as_mut().unwrap().containers[0].image = "nginx:2".into();
    let made = cluster.update(&made).await.unwrap();
    let mut moved = made.clone();
    moved.spec.as_mut().unwrap().node_name = "n1".into();
    let error = cluster.update(&moved).await.unwrap_err();
    assert_eq!(error.code(), 422);
    assert!(error.message().contains("pod updates may not change fields other than"), "{error}");
}

#[tokio::test]
async fn a_pod_is_bound_once() {
    let cluster = cluster().await;
    let mut made = cluster.create(&pod("web")).await.unwrap();
    made.status.as_mut().unwrap().nominated_node_name = "n3".into();
    let made = cluster.update_status(&made).await.unwrap();
    let binding = |uid: &str, node: &str| PodBinding {
        namespace: "default".into(),
        name: "web".into(),
        uid: uid.into(),
        node: node.into(),
    };
    let results = cluster
        .api()
        .bind(&cluster.request(), vec![binding("other", "n1"), binding(&made.meta().uid, "n1"), binding("", "n2")])
        .await;
    let codes: Vec<_> = results.iter().map(|result| result.as_ref().map_err(StatusError::code)).collect();
    assert_eq!(codes.iter().filter(|code| code.is_ok()).count(), 1);
    let bound = cluster.get::<Pod>("default", "web").await.unwrap();
    assert!(objects::pod::is_scheduled(&bound));
    let status = bound.status.unwrap();
    assert!(objects::condition::is_true(&status.conditions, "PodScheduled"));
    assert_eq!(status.nominated_node_name, "", "it waits for no node any more");
}

async fn patch(cluster: &Cluster, subresource: &str, kind: PatchKind, body: &str) -> Result<StoredObject> {
    let target = Target { subresource, ..cluster.target::<Pod>("default", "web") };
    let options = WriteOptions { field_validation: FieldValidation::Strict, ..Default::default() };
    let patch = Patch { kind, body: body.as_bytes(), force: false };
    cluster.api().patch(&cluster.request(), target, patch, &options).await.map(|written| written.object)
}

#[tokio::test]
async fn patches_of_three_kinds_change_an_object() {
    let cluster = cluster().await;
    cluster.create(&pod("web")).await.unwrap();
    patch(&cluster, "", PatchKind::Merge, r#"{"metadata":{"labels":{"a":"1"}}}"#).await.unwrap();
    patch(&cluster, "", PatchKind::Json, r#"[{"op":"add","path":"/metadata/labels/b","value":"2"}]"#).await.unwrap();
    let strategic = r#"{"spec":{"containers":[{"name":"c","image":"nginx:9"}]}}"#;
    let changed: Pod = typed(&patch(&cluster, "", PatchKind::Strategic, strategic).await.unwrap());
    assert_eq!(changed.meta().labels.len(), 2);
    assert_eq!(changed.spec.as_ref().unwrap().containers.len(), 1);
    assert_eq!(changed.spec.as_ref().unwrap().containers[0].image, "nginx:9");
    assert_eq!(changed.meta().generation, 2);

    let error = patch(&cluster, "", PatchKind::Merge, r#"{"spec":{"nodeNam":"x"}}"#).await.unwrap_err();
    assert_eq!(
        (error.code(), error.message()),
        (
            422,
            r#" "" is invalid: patch: Invalid value: "{\"spec\":{\"nodeNam\":\"x\"}}": strict decoding error: unknown field "spec.nodeNam""#
        )
    );
    let stale = r#"{"metadata":{"resourceVersion":"1","labels":{"c":"3"}}}"#;
    assert_eq!(patch(&cluster, "", PatchKind::Merge, stale).await.unwrap_err().code(), 409);
    let status = r#"{"status":{"phase":"Running"},"spec":{"nodeName":"n1"}}"#;
    let reported: Pod = typed(&patch(&cluster, "status", PatchKind::Strategic, status).await.unwrap());
    assert_eq!(reported.status.unwrap().phase, "Running");
    assert_eq!(reported.spec.unwrap().node_name, "");
}

#[tokio::test]
async fn an_error_for_a_large_object_has_its_size_and_the_limit() {
    let map = ConfigMap { data: [("a".into(), "x".repeat(2 << 20))].into(), ..Default::default() };
    let error = cluster().await.create(&named("default", "big", map)).await.unwrap_err();
    assert_eq!((error.code(), error.reason()), (413, "RequestEntityTooLarge"));
    assert!(error.message().contains("1572864") && error.message().contains("20971"), "{error}");
}

#[tokio::test]
async fn string_data_of_secrets_becomes_data_and_immutable_secrets_do_not_change() {
    let cluster = cluster().await;
    let secret = Secret { string_data: [("k".into(), "v".into())].into(), immutable: Some(true), ..Default::default() };
    let mut made = cluster.create(&named("default", "s", secret)).await.unwrap();
    assert_eq!((made.data["k"].as_slice(), made.r#type.as_str()), (b"v".as_slice(), "Opaque"));
    assert!(made.string_data.is_empty());
    made.data.insert("k".into(), b"w".to_vec());
    assert!(cluster.update(&made).await.unwrap_err().message().contains("field is immutable when `immutable` is set"));
}

#[tokio::test]
async fn a_dry_run_stores_nothing() {
    let cluster = cluster().await;
    let before = cluster.store.revision();
    let options = WriteOptions { dry_run: true, ..Default::default() };
    let written = cluster
        .api()
        .create(&cluster.request(), cluster.target::<Pod>("default", ""), raw(&pod("web")), &options)
        .await;
    assert_eq!(typed::<Pod>(&written.unwrap().object).meta().name, "web");
    assert_eq!(cluster.store.revision(), before);
}

#[tokio::test]
async fn a_node_accesses_only_its_own_objects() {
    let mut cluster = cluster().await;
    cluster.create(&pod("web")).await.unwrap();
    cluster.context =
        RequestContext { user: "system:node:n1".into(), groups: vec!["system:nodes".into()], ..Default::default() };
    cluster.create(&named("", "n1", Node::default())).await.unwrap();
    assert_eq!(cluster.create(&named("", "n2", Node::default())).await.unwrap_err().code(), 403);
    // The pod is not scheduled yet.
    assert_eq!(cluster.get::<Pod>("default", "web").await.unwrap_err().code(), 403);
    assert_eq!(cluster.list::<Pod>("", ListOptions::default()).await.unwrap_err().code(), 403);
    let binding = PodBinding { namespace: "default".into(), name: "web".into(), uid: String::new(), node: "n1".into() };
    cluster.api().bind(&RequestState::apiserver(), vec![binding]).await.remove(0).unwrap();
    let mut mine = cluster.get::<Pod>("default", "web").await.unwrap();
    mine.status = Some(PodStatus { phase: "Running".into(), ..Default::default() });
    assert_eq!(cluster.update_status(&mine).await.unwrap().status.unwrap().phase, "Running");
    assert_eq!(cluster.update(&mine).await.unwrap_err().code(), 403);
}

#[tokio::test]
async fn a_node_takes_neither_the_pod_cidr_nor_the_wireguard_key_of_another() {
    let node = |name: &str, pod_cidr: &str, key: &str| {
        let mut node = named("", name, Node::default());
        node.spec.get_or_insert_default().pod_cidr = pod_cidr.into();
        node.meta_mut().annotations.insert(objects::annotation::WIREGUARD_KEY.into(), key.into());
        node
    };
    let mut cluster = cluster().await;
    cluster.create(&node("n2", "10.244.2.0/24", "second")).await.unwrap();
    cluster.context =
        RequestContext { user: "system:node:n1".into(), groups: vec!["system:nodes".into()], ..Default::default() };
    for (pod_cidr, key) in
        [("10.244.2.0/24", "own"), ("10.244.2.128/25", "own"), ("10.244.0.0/16", "own"), ("", "second")]
    {
        let refusal = cluster.create(&node("n1", pod_cidr, key)).await.unwrap_err();
        assert!(refusal.code() == 403 && refusal.message().contains(r#"of node "n2""#), "{refusal:?}");
    }
    let mut own = cluster.create(&node("n1", "10.244.1.0/24", "own")).await.unwrap();
    own.meta_mut().annotations.insert(objects::annotation::WIREGUARD_KEY.into(), "second".into());
    assert_eq!(cluster.update(&own).await.unwrap_err().code(), 403);
    assert_eq!(cluster.update_status(&own).await.unwrap_err().code(), 403);
    own.meta_mut().annotations.insert(objects::annotation::WIREGUARD_KEY.into(), "new".into());
    cluster.update(&own).await.unwrap();
}

/// A kubelet sends the Node as it has read it; the taints may have changed since.
#[tokio::test]
async fn a_status_update_of_a_node_does_not_change_its_taints() {
    let mut cluster = cluster().await;
    cluster.context =
        RequestContext { user: "system:node:n1".into(), groups: vec!["system:nodes".into()], ..Default::default() };
    let mut node = cluster.create(&named("", "n1", Node::default())).await.unwrap();
    node.spec.get_or_insert_default().taints = vec![Taint { key: "stale".into(), ..Taint::default() }];
    node.meta_mut().resource_version.clear();
    assert_eq!(cluster.update(&node).await.unwrap_err().code(), 403);
    node.status.get_or_insert_default().phase = "Running".into();
    let updated = cluster.update_status(&node).await.unwrap();
    assert_eq!(updated.status.unwrap().phase, "Running");
    assert!(updated.spec.is_none_or(|spec| spec.taints.iter().all(|taint| taint.key != "stale")));
}

/// The version "0" replaces any state, as none does.
#[tokio::test]
async fn a_node_is_restricted_whatever_version_it_sends() {
    let mut cluster = cluster().await;
    cluster.context =
        RequestContext { user: "system:node:n1".into(), groups: vec!["system:nodes".into()], ..Default::default() };
    let node = cluster.create(&named("", "n1", Node::default())).await.unwrap();
    for version in ["", "0", node.meta().resource_version.as_str()] {
        let mut tainted = node.clone();
        tainted.meta_mut().resource_version = version.into();
        let mut labelled = tainted.clone();
        tainted.spec.get_or_insert_default().taints = vec![Taint { key: "own".into(), ..Taint::default() }];
        labelled.meta_mut().labels.insert("node-role.kubernetes.io/db".into(), String::new());
        assert_eq!(cluster.update(&tainted).await.unwrap_err().code(), 403, "PUT {version:?}");
        assert_eq!(cluster.update_status(&labelled).await.unwrap_err().code(), 403, "PUT status {version:?}");
        for (subresource, change) in [
            ("", r#""spec":{"taints":[{"key":"own","effect":"NoSchedule"}]}"#),
            ("status", r#""status":{"phase":"Running"}"#),
        ] {
            let labels = r#""labels":{"node-role.kubernetes.io/db":""}"#;
            let body = format!(r#"{{"metadata":{{"resourceVersion":{version:?},{labels}}},{change}}}"#);
            let target = Target { subresource, ..cluster.target::<Node>("", "n1") };
            let patch = Patch { kind: PatchKind::Merge, body: body.as_bytes(), force: false };
            let patched = cluster.api().patch(&cluster.request(), target, patch, &WriteOptions::default()).await;
            assert_eq!(patched.unwrap_err().code(), 403, "PATCH {subresource} {version:?}");
        }
    }
    let mut stale = node;
    stale.meta_mut().resource_version = "1".into();
    assert_eq!(cluster.update(&stale).await.unwrap_err().code(), 409);
}

#[tokio::test]
async fn the_first_namespaces_are_created() {
    let cluster = cluster().await;
    let names: Vec<String> = cluster
        .list::<Namespace>("", ListOptions::default())
        .await
        .unwrap()
        .iter()
        .map(|ns| ns.meta().name.clone())
        .collect();
    assert_eq!(names, ["default", "kube-node-lease", "kube-public", "kube-system"]);
}

/// Writes that reach the store together share a disk sync. Leaders need their answer at once.
#[tokio::test(start_paused = true)]
async fn only_renewals_of_node_leases_wait_for_each_other() {
    let cluster = cluster().await;
    let began = tokio::time::Instant::now();
    let renew = async |namespace: &str, name: &str, at: u64| {
        let mut lease = cluster.create(&named(namespace, name, Lease::default())).await.unwrap();
        tokio::time::sleep(std::time::Duration::from_millis(at)).await;
        lease.spec = Some(LeaseSpec { holder_identity: Some(name.into()), ..LeaseSpec::default() });
        cluster.update(&lease).await.unwrap();
        began.elapsed().as_millis()
    };
    let nodes = "kube-node-lease";
    let written = tokio::join!(renew(nodes, "n1", 10), renew(nodes, "n2", 70), renew("kube-system", "leader", 20));
    assert_eq!(written, (110, 110, 20));
}

#[tokio::test]
async fn a_stored_mistake_does_not_hinder_other_changes() {
    let cluster = super::cluster().await;
    let port = Some(ServiceBackendPort { number: 80, ..Default::default() });
    let service = Some(IngressServiceBackend { name: "web".into(), port });
    let default_backend = Some(IngressBackend { service, ..Default::default() });
    let spec = Some(IngressSpec { default_backend, ..Default::default() });
    cluster
        .create(&apiserver_request::testing::named("default", "web", Ingress { spec, ..Default::default() }))
        .await
        .unwrap();
    let request = UpdateRequest {
        registered: &cluster.api().catalog.find("networking.k8s.io", "ingresses").unwrap(),
        namespace: "default",
        name: "web",
        scope: UpdateScope::Internal,
        dry_run: false,
    };
    let without_backend = |old: &dyn apiserver_kinds::AnyObject, _: &Entry| {
        let mut broken = old.duplicate();
        broken.as_kind_mut::<Ingress>().unwrap().spec = Some(IngressSpec::default());
        Ok(broken)
    };
    cluster.api().guaranteed_update(request, without_backend).await.unwrap();

    let mut ingress = cluster.get::<Ingress>("default", "web").await.unwrap();
    ingress.meta_mut().labels.insert("a".into(), "b".into());
    let mut ingress = cluster.update(&ingress).await.unwrap();
    ingress.spec.as_mut().unwrap().ingress_class_name = Some("a/b".into());
    let error = cluster.update(&ingress).await.unwrap_err();
    assert!(error.message().contains("spec.ingressClassName") && !error.message().contains("rules"), "{error}");
}

/// The first release stored Deployments without any. `kubectl describe` and the controller need them.
#[tokio::test]
async fn objects_of_an_earlier_version_get_the_defaults_of_their_kind() {
    let cluster = super::cluster().await;
    let template = PodTemplateSpec {
        metadata: Some(ObjectMeta { labels: [("app".into(), "web".into())].into(), ..Default::default() }),
        spec: apiserver_request::testing::pod("web").spec,
    };
    let selector = LabelSelector { match_labels: [("app".into(), "web".into())].into(), ..Default::default() };
    let spec = DeploymentSpec { selector: Some(selector), template: Some(template), ..Default::default() };
    let deployment = apiserver_request::testing::named(
        "default",
        "web",
        Deployment { spec: Some(spec.clone()), ..Default::default() },
    );
    let complete = cluster.create(&deployment).await.unwrap();
    let request = UpdateRequest {
        registered: &cluster.api().catalog.find("apps", "deployments").unwrap(),
        namespace: "default",
        name: "web",
        scope: UpdateScope::Internal,
        dry_run: false,
    };
    let bare = |old: &dyn apiserver_kinds::AnyObject, _: &Entry| {
        let mut old_object = old.duplicate();
        old_object.as_kind_mut::<Deployment>().unwrap().spec = Some(spec.clone());
        Ok(old_object)
    };
    cluster.api().guaranteed_update(request, bare).await.unwrap();
    assert_eq!(cluster.get::<Deployment>("default", "web").await.unwrap().spec.unwrap().replicas, None);

    crate::controllers::stored_defaults::run(cluster.api()).await;
    assert_eq!(cluster.get::<Deployment>("default", "web").await.unwrap().spec, complete.spec);
}
