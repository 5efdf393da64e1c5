//! Workloads that an earlier version stored go on making their objects.

use apiserver_request::{
    RequestContext,
    state::RequestState,
    status_error::Result,
    testing::{from_yaml, raw},
};
use apiserver_storage::{Write, keys};
use objects::annotation::INVALID_TEMPLATE;
use proto::{
    Kind, Resource,
    k8s::{
        apps::v1::{ControllerRevision, Deployment, ReplicaSet, StatefulSet},
        batch::v1::{CronJob, Job},
        core::v1::Pod,
    },
};
use serde_json::{Value, json};

use crate::{
    handlers::stored::to_storage,
    tests::{Cluster, cluster},
};

/// Version 0.2 ran it: a hook that sleeps beyond the grace period, a header with a blank, half a device.
fn template(restart_policy: &str) -> Value {
    json!({ "metadata": { "labels": { "app": "web" } }, "spec": { "restartPolicy": restart_policy, "containers": [{
        "name": "web",
        "image": "web:1",
        "lifecycle": { "preStop": { "sleep": { "seconds": 60 } } },
        "readinessProbe": { "httpGet": { "port": 80, "httpHeaders": [{ "name": "a b", "value": "c" }] } },
        "resources": { "limits": { "example.com/gpu": "500m" } },
    }] } })
}

fn workload(template: &Value) -> Value {
    json!({ "selector": { "matchLabels": { "app": "web" } }, "template": template })
}

fn object<K: Resource>(name: &str, part: &str, value: &Value) -> K {
    from_yaml(&json!({ "metadata": { "namespace": "default", "name": name, "uid": name }, part: value }).to_string())
}

fn child<K: Resource>(owner: &impl Resource, name: &str, spec: &Value) -> K {
    let mut child: K = object(name, "spec", spec);
    child.meta_mut().owner_references = vec![objects::meta::controlled_by(owner)];
    child
}

/// Stores it unchecked, as an earlier version has.
async fn store<K: Resource>(cluster: &Cluster, object: K) -> K {
    let name = &object.meta().name;
    let resource = cluster.target::<K>("default", name).resource;
    let value = Some(to_storage(resource, &raw(&object)).unwrap());
    let write = Write { key: keys::object(resource, "default", name), value, ..Write::default() };
    cluster.api().objects.commit(&write).await.unwrap();
    object
}

/// Creates an object as the controller of its owner.
async fn create<K: Resource>(cluster: &Cluster, object: &K) -> Result<K> {
    let owner = objects::meta::controller_of(object.meta()).map(|owner| owner.kind.to_lowercase()).unwrap_or_default();
    create_as(cluster, &format!("system:serviceaccount:kube-system:{owner}-controller"), object).await
}

async fn create_as<K: Resource>(cluster: &Cluster, user: &str, object: &K) -> Result<K> {
    let context = RequestContext { user: user.to_owned(), ..RequestContext::apiserver() };
    cluster.create_in(&RequestState::of(&context), object).await
}

fn valid_template() -> Value {
    json!({ "metadata": { "labels": { "app": "web" } }, "spec": { "containers": [{ "name": "web", "image": "web:2" }] } })
}

/// A revision of the StatefulSet, and a pod of that revision.
fn revision_and_pod(set: &StatefulSet, template: &Value) -> (ControllerRevision, Pod) {
    let mut revision: ControllerRevision = object("db-1", "data", &json!({ "spec": { "template": template } }));
    revision.meta_mut().owner_references = vec![objects::meta::controlled_by(set)];
    let mut pod: Pod = child(set, "db-0", &template["spec"]);
    pod.meta_mut().labels.insert("controller-revision-hash".into(), "db-1".into());
    (revision, pod)
}

async fn refusal<K: Resource + std::fmt::Debug>(cluster: &Cluster, object: &K) -> String {
    let error = create(cluster, object).await.unwrap_err();
    assert_eq!(error.code(), 422);
    error.to_string()
}

#[tokio::test]
async fn a_deployment_of_an_earlier_version_makes_replica_sets_and_pods() {
    let cluster = cluster().await;
    let template = template("Always");
    let deployment: Deployment = store(&cluster, object("web", "spec", &workload(&template))).await;
    refusal(&cluster, &object::<ReplicaSet>("alone", "spec", &workload(&template))).await;
    let set: ReplicaSet = create(&cluster, &child(&deployment, "web-1", &workload(&template))).await.unwrap();

    // A webhook puts its container first.
    let mut spec = template["spec"].clone();
    spec["containers"].as_array_mut().unwrap().insert(0, json!({ "name": "proxy", "image": "proxy:1" }));
    let mut pod: Pod = create(&cluster, &child(&set, "web-1-a", &spec)).await.unwrap();
    pod.spec.as_mut().unwrap().containers[1].image = "web:2".into();
    cluster.update(&pod).await.unwrap();

    let mut stranger: Pod = child(&set, "web-1-b", &spec);
    stranger.meta_mut().owner_references[0].uid = "other".into();
    refusal(&cluster, &stranger).await;
    spec["containers"][1]["lifecycle"]["preStop"]["sleep"]["seconds"] = json!(61);
    let refused = refusal(&cluster, &child::<Pod>(&set, "web-1-c", &spec)).await;
    assert!(refused.contains("preStop.sleep") && !refused.contains("httpHeaders"), "{refused}");
}

#[tokio::test]
async fn a_cron_job_of_an_earlier_version_makes_jobs_and_pods() {
    let cluster = cluster().await;
    let spec = json!({ "template": template("Never") });
    let of_cron = json!({ "schedule": "@daily", "jobTemplate": { "spec": spec } });
    let cron: CronJob = store(&cluster, object("nightly", "spec", &of_cron)).await;
    let job: Job = create(&cluster, &child(&cron, "nightly-1", &spec)).await.unwrap();
    create(&cluster, &child::<Pod>(&job, "nightly-1-a", &spec["template"]["spec"])).await.unwrap();
}

#[tokio::test]
async fn a_stateful_set_makes_pods_of_its_earlier_revision() {
    let cluster = cluster().await;
    let (earlier, mut mended) = (template("Always"), template("Always"));
    mended["spec"]["containers"] = json!([{ "name": "web", "image": "web:2" }]);
    let set: StatefulSet = store(&cluster, object("db", "spec", &workload(&mended))).await;
    let mut revision: ControllerRevision = object("db-1", "data", &json!({ "spec": { "template": earlier } }));
    revision.meta_mut().owner_references = vec![objects::meta::controlled_by(&set)];
    store(&cluster, revision).await;
    let mut pod: Pod = child(&set, "db-0", &earlier["spec"]);
    refusal(&cluster, &pod).await;
    pod.meta_mut().labels.insert("controller-revision-hash".into(), "db-1".into());
    create(&cluster, &pod).await.unwrap();
}

#[tokio::test]
async fn no_pod_inherits_a_mistake_that_endangers_the_node() {
    let cluster = cluster().await;
    let mut template = template("Always");
    template["spec"]["volumes"] = json!([{ "name": "data", "emptyDir": {} }]);
    template["spec"]["containers"][0]["volumeMounts"] =
        json!([{ "name": "data", "mountPath": "/data", "mountPropagation": "Bidirectional", "subPathExpr": "../.." }]);
    let set: ReplicaSet = store(&cluster, object("web", "spec", &workload(&template))).await;
    let refused = refusal(&cluster, &child::<Pod>(&set, "web-a", &template["spec"])).await;
    assert!(refused.contains("mountPropagation") && refused.contains("subPathExpr"), "{refused}");
}

#[tokio::test]
async fn only_the_owners_controller_inherits_errors() {
    let (cluster, template) = (cluster().await, template("Always"));
    let set: ReplicaSet = store(&cluster, object("web", "spec", &workload(&template))).await;
    let pod: Pod = child(&set, "web-a", &template["spec"]);
    for user in [
        "admin",
        "system:serviceaccount:default:replicaset-controller",
        "system:serviceaccount:kube-system:job-controller",
    ] {
        assert_eq!(create_as(&cluster, user, &pod).await.unwrap_err().code(), 422, "{user}");
    }
    create_as(&cluster, "system:kube-controller-manager", &pod).await.unwrap();
}

#[tokio::test]
async fn values_and_map_keys_cannot_make_an_error_harmless() {
    let (mut by_value, mut by_key) = (valid_template(), valid_template());
    by_value["spec"]["volumes"] = json!([{ "name": "/var/lib/PVC name/../marker", "emptyDir": {} }]);
    by_key["spec"]["containers"][0]["resources"] = json!({ "limits": { "a.resources.claims/b": "-1" } });
    for template in [by_value, by_key] {
        let cluster = cluster().await;
        let set: StatefulSet = cluster.create(&object("db", "spec", &workload(&valid_template()))).await.unwrap();
        let (revision, pod) = revision_and_pod(&set, &template);
        store(&cluster, revision).await;
        refusal(&cluster, &pod).await;
        assert_eq!(create_as(&cluster, "dev", &pod).await.unwrap_err().code(), 422);
    }
}

#[tokio::test]
async fn forged_revision_passes_on_no_errors() {
    let cluster = cluster().await;
    let set: StatefulSet = cluster.create(&object("db", "spec", &workload(&valid_template()))).await.unwrap();
    let (revision, pod) = revision_and_pod(&set, &template("Always"));
    let mut revision = create_as(&cluster, "dev", &revision).await.unwrap();
    revision.meta_mut().annotations.clear();
    cluster.update(&revision).await.unwrap();
    refusal(&cluster, &pod).await;
}

#[tokio::test]
async fn adopted_revision_passes_on_no_errors() {
    let (cluster, mut template) = (cluster().await, valid_template());
    let claim = |size| json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": size } } });
    template["spec"]["volumes"] =
        json!([{ "name": "v", "ephemeral": { "volumeClaimTemplate": { "spec": claim("-100Gi") } } }]);
    // A claim template hides the volume of the same name from validation.
    let mut spec = workload(&template);
    spec["volumeClaimTemplates"] = json!([{ "metadata": { "name": "v" }, "spec": claim("1Mi") }]);
    let one: StatefulSet = cluster.create(&object("one", "spec", &spec)).await.unwrap();
    let mut revision = create(&cluster, &revision_and_pod(&one, &template).0).await.unwrap();

    let two: StatefulSet = cluster.create(&object("two", "spec", &workload(&valid_template()))).await.unwrap();
    revision.meta_mut().owner_references = vec![objects::meta::controlled_by(&two)];
    cluster.update(&revision).await.unwrap();
    let (_, pod) = revision_and_pod(&two, &template);
    refusal(&cluster, &pod).await;
    assert_eq!(create_as(&cluster, "dev", &pod).await.unwrap_err().code(), 422);
}

#[tokio::test]
async fn new_revision_of_old_template_keeps_its_pods() {
    let (cluster, template) = (cluster().await, template("Always"));
    let set: StatefulSet = store(&cluster, object("db", "spec", &workload(&template))).await;
    let (revision, pod) = revision_and_pod(&set, &template);
    create(&cluster, &revision).await.unwrap();
    cluster.update(&object::<StatefulSet>("db", "spec", &workload(&valid_template()))).await.unwrap();
    create(&cluster, &pod).await.unwrap();
}

#[tokio::test]
async fn revision_that_mounts_a_claim_template_is_not_annotated() {
    let (cluster, mut template) = (cluster().await, valid_template());
    template["spec"]["containers"][0]["volumeMounts"] = json!([{ "name": "data", "mountPath": "/data" }]);
    template["spec"]["volumes"] =
        json!([{ "name": "t", "projected": { "sources": [{ "serviceAccountToken": { "path": "t" } }] } }]);
    let revision: ControllerRevision = object("db-1", "data", &json!({ "spec": { "template": template } }));
    assert!(!cluster.create(&revision).await.unwrap().meta().annotations.contains_key(INVALID_TEMPLATE));
}

#[tokio::test]
async fn harmless_errors_of_all_kinds_are_inherited() {
    let (cluster, mut template) = (cluster().await, valid_template());
    template["spec"] = json!({
        "dnsConfig": { "searches": ["a b"], "options": [{ "name": "" }] },
        "securityContext": { "seLinuxChangePolicy": "MountOption" },
        "resources": { "limits": { "cpu": "1" } },
        "volumes": [{ "name": "v", "nfs": { "server": "nfs", "path": "relative" } }],
        "containers": [{
            "name": "web",
            "image": "web:1",
            "env": [
                { "name": "A", "valueFrom": { "secretKeyRef": { "name": "A", "key": "a b" } } },
                { "name": "B", "valueFrom": { "resourceFieldRef": { "resource": "limits.cpu", "divisor": "3" } } },
            ],
            "envFrom": [{ "configMapRef": { "name": "A" } }],
            "resources": { "limits": { "cpu": "2" }, "claims": [{ "name": "missing" }] },
            "securityContext": { "allowPrivilegeEscalation": false, "capabilities": { "add": ["CAP_SYS_ADMIN"] } },
            "volumeMounts": [{ "name": "v", "mountPath": "/v", "subPath": "a", "subPathExpr": "b", "recursiveReadOnly": "Enabled" }],
        }],
    });
    let set: ReplicaSet = store(&cluster, object("web", "spec", &workload(&template))).await;
    create(&cluster, &child::<Pod>(&set, "web-a", &template["spec"])).await.unwrap();
}
