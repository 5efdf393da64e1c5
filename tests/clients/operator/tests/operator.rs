//! The operator on clusters of Forestay, where its leader dies, and the cluster's.
#![allow(clippy::unwrap_used)]

use std::{collections::BTreeMap, path::Path, process::Command};

use k8s_openapi::{
    api::{apps::v1::Deployment, coordination::v1::Lease, core::v1::ConfigMap},
    apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition,
};
use kube::{
    Api, Client, Config, CustomResourceExt, Error, ResourceExt,
    api::{DeleteParams, ListParams, Patch, PatchParams, PostParams},
    config::{KubeConfigOptions, Kubeconfig},
    runtime::wait::{await_condition, conditions::is_crd_established},
};
use serde_json::json;
use tests::{
    cluster::Cluster,
    eventually,
    masters::{ChildProcess, LocalCluster, kill},
};
use website_operator::{
    controller::DIRECTORY,
    website::{Website, WebsiteSpec},
};

/// A client of a cluster that knows websites.
async fn client(kubeconfig: &Path) -> Client {
    let kubeconfig = Kubeconfig::read_from(kubeconfig).unwrap();
    let config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await.unwrap();
    let client = Client::try_from(config).unwrap();
    let definitions: Api<CustomResourceDefinition> = Api::all(client.clone());
    definitions.create(&PostParams::default(), &Website::crd()).await.unwrap();
    let established = await_condition(definitions, Website::crd_name(), is_crd_established());
    tokio::time::timeout(tests::TIMEOUT, established).await.expect("the definition is established").unwrap();
    client
}

fn website(name: &str, replicas: i32) -> Website {
    Website::new(name, WebsiteSpec { domain: format!("{name}.example"), text: "Hello".to_owned(), replicas })
}

fn operator(cluster: &LocalCluster, identity: &str) -> ChildProcess {
    let mut command = Command::new(env!("CARGO_BIN_EXE_website-operator"));
    command.args(["--identity", identity, "--lease-seconds=5"]).env("KUBECONFIG", cluster.kubeconfig());
    ChildProcess(command.spawn().unwrap())
}

/// The operator that holds the lease.
async fn leader(client: &Client) -> Option<String> {
    let leases: Api<Lease> = Api::default_namespaced(client.clone());
    leases.get("website-operator").await.ok()?.spec?.holder_identity
}

/// Waits until the status says that so many pods serve the website.
async fn serves(websites: &Api<Website>, name: &str, replicas: i32) {
    eventually(&format!("{replicas} pods serve {name}"), || async {
        let status = websites.get(name).await.ok()?.status?;
        let ready = status.conditions.iter().find(|condition| condition.type_ == "Ready")?;
        (ready.status == "True" && status.replicas == replicas).then_some(())
    })
    .await;
}

/// What the operator wrote outside the website's namespace.
async fn directory(client: &Client) -> Vec<String> {
    let maps: Api<ConfigMap> = Api::default_namespaced(client.clone());
    let map = maps.get(DIRECTORY).await;
    map.ok().and_then(|map| map.data).unwrap_or_default().into_values().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_goes_on_when_its_leader_dies_and_when_the_clusters_does() {
    let cluster = LocalCluster::start(&["--masters=3", "--nodes=1"]).await;
    let client = client(&cluster.kubeconfig()).await;
    let websites: Api<Website> = Api::default_namespaced(client.clone());
    let mut operators = BTreeMap::from(["a", "b"].map(|name| (name.to_owned(), operator(&cluster, name))));
    websites.create(&PostParams::default(), &website("first", 2)).await.unwrap();
    serves(&websites, "first", 2).await;

    let first = leader(&client).await.unwrap();
    operators.remove(&first).expect("one of the two leads");
    let scale = Patch::Merge(json!({ "spec": { "replicas": 3 } }));
    websites.patch_scale("first", &PatchParams::default(), &scale).await.unwrap();
    serves(&websites, "first", 3).await;
    assert_ne!(leader(&client).await, Some(first.clone()), "the dead one leads");
    operators.insert(first.clone(), operator(&cluster, &first));

    let leading = cluster.members().into_iter().find(|(_, part)| part == "leads").unwrap().0;
    kill(cluster.process_of(&leading));
    eventually("another master takes a website", || async {
        match websites.create(&PostParams::default(), &website("second", 1)).await {
            Err(Error::Api(status)) if status.code == 409 => Some(()),
            created => created.ok().map(|_| ()),
        }
    })
    .await;
    serves(&websites, "second", 1).await;
    assert_eq!(directory(&client).await, ["first.example", "second.example"]);

    eventually("it is told to go", || async { websites.delete("first", &DeleteParams::default()).await.ok() }).await;
    eventually("it is gone, with its entry and what it owned", || async {
        let deployments: Api<Deployment> = Api::default_namespaced(client.clone());
        let left = deployments.list(&ListParams::default()).await.ok()?;
        let is_gone = websites.get_opt("first").await.ok()?.is_none();
        (is_gone && left.iter().map(ResourceExt::name_any).eq(["second"])).then_some(())
    })
    .await;
    assert_eq!(directory(&client).await, ["second.example"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_api_server_holds_websites_to_their_schema() {
    let cluster = Cluster::start(&[]).await;
    let client = client(&cluster.kubeconfig()).await;
    let websites: Api<Website> = Api::default_namespaced(client);
    let patch = async |value| websites.patch("one", &PatchParams::default(), &Patch::Merge(value)).await;
    let refusal = |answer: kube::Result<Website>| match answer {
        Err(Error::Api(status)) => (status.code, status.message.clone()),
        other => panic!("not refused: {other:?}"),
    };

    // Without replicas, which have a default, and with a status, which only the subresource writes.
    let apply = Patch::Apply(json!({
        "apiVersion": "forestay.example/v1",
        "kind": "Website",
        "metadata": { "name": "one" },
        "spec": { "domain": "one.example", "text": "Hello" },
        "status": { "replicas": 7 }
    }));
    let created = websites.patch("one", &PatchParams::apply("test"), &apply).await.unwrap();
    assert_eq!((created.spec.replicas, created.status), (1, None));

    let (code, message) = refusal(patch(json!({ "spec": { "replicas": 11 } })).await);
    assert!(code == 422 && message.contains("spec.replicas"), "{code}: {message}");
    let (code, message) = refusal(patch(json!({ "spec": { "domain": "two.example" } })).await);
    assert!(code == 422 && message.contains("a website keeps its domain"), "{code}: {message}");

    websites.create(&PostParams::default(), &website("two", 1)).await.unwrap();
    let found = websites.list(&ListParams::default().fields("spec.domain=two.example")).await.unwrap();
    assert!(found.iter().map(ResourceExt::name_any).eq(["two"]), "{found:?}");
    cluster.stop().await.unwrap();
}
