//! Workloads that an earlier version stored go on making their objects.

use apiserver_request::testing::{from_yaml, raw};
use apiserver_storage::{Write, keys};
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

async fn refusal<K: Resource + std::fmt::Debug>(cluster: &Cluster, object: &K) -> String {
    let error = cluster.create(object).await.unwrap_err();
    assert_eq!(error.code(), 422);
    error.to_string()
}

#[tokio::test]
async fn a_deployment_of_an_earlier_version_makes_replica_sets_and_pods() {
    let cluster = cluster().await;
    let template = template("Always");
    let deployment: Deployment = store(&cluster, object("web", "spec", &workload(&template))).await;
    refusal(&cluster, &object::<ReplicaSet>("alone", "spec", &workload(&template))).await;
    let set: ReplicaSet = cluster.create(&child(&deployment, "web-1", &workload(&template))).await.unwrap();

    // A webhook puts its container first.
    let mut spec = template["spec"].clone();
    spec["containers"].as_array_mut().unwrap().insert(0, json!({ "name": "proxy", "image": "proxy:1" }));
    let mut pod: Pod = cluster.create(&child(&set, "web-1-a", &spec)).await.unwrap();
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
    let job: Job = cluster.create(&child(&cron, "nightly-1", &spec)).await.unwrap();
    cluster.create(&child::<Pod>(&job, "nightly-1-a", &spec["template"]["spec"])).await.unwrap();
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
    cluster.create(&pod).await.unwrap();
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
