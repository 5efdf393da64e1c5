//! Runs the contract tests of the fake API server against the real one, and creates, reads, patches and deletes an
//! object of every kind.

use std::collections::HashMap;

use api_client::{Client, Error, PatchKind, Selection, Target};
use forestay::role::ProcessContext;
use forestay_pki::certificates::Holder;
use proto::{
    Object,
    codec::{self, ResourceInfo},
    forestay::{
        api::v1::View,
        node::v1::{StatsRequest, node_client::NodeClient},
    },
    k8s::{meta::v1::DeleteOptions, metrics::v1beta1::NodeMetrics},
};
use serde_json::{Value, json};
use tests::{cluster::Cluster, eventually, poll};
use tonic::Code;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_apiserver_keeps_the_contract() {
    let cluster = Cluster::start(&[]).await;
    client_testing::contract::all(&cluster.client).await;
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_object_of_every_kind_lives_from_create_to_delete() {
    let cluster = Cluster::start(&[]).await;
    let manifests = model::yaml::parse(include_str!("data/every-kind.yaml"), "every-kind.yaml").unwrap();
    let mut manifests: HashMap<String, Value> = manifests
        .into_iter()
        .map(|document| {
            (format!("{} {}", text(&document.value["apiVersion"]), text(&document.value["kind"])), document.value)
        })
        .collect();
    let mut failures = Vec::new();
    for info in codec::schema().resources() {
        let kind = format!("{} {}", info.api_version(), info.resource.kind);
        // What cannot be deleted is answered and not kept.
        if !info.resource.verbs.iter().any(|verb| verb == "delete") {
            continue;
        }
        let lived = match manifests.remove(&kind) {
            Some(manifest) => live(&cluster.client, info, manifest).await,
            None => Err("has no object in every-kind.yaml".to_owned()),
        };
        failures.extend(lived.err().map(|why| format!("{kind}: {why}")));
    }
    assert!(failures.is_empty(), "{} kinds do not work:\n{}", failures.len(), failures.join("\n"));
    assert!(manifests.is_empty(), "these kinds are unknown: {:?}", manifests.keys());
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_nodes_use_is_told_at_the_apis_port() {
    let cluster = Cluster::start(&[]).await;
    let channel = ProcessContext::new(cluster.settings.clone()).channel_as(&Holder::Admin).unwrap();
    let stats = |node: &str| {
        let (mut client, request) = (NodeClient::new(channel.clone()), StatsRequest { node: node.to_owned() });
        async move { client.stats(request).await }
    };
    eventually("the node tells of its use", || async {
        let told = stats("n1").await.ok()?.into_inner();
        told.node.filter(|usage| usage.memory_bytes > 0)
    })
    .await;
    let metrics = eventually("the resource metrics API has the node", || async {
        cluster.client.get::<NodeMetrics>("", "n1").await.ok()
    })
    .await;
    assert!(
        metrics.usage.contains_key("cpu") && metrics.window.is_some_and(|window| window.duration > 0),
        "{metrics:?}"
    );
    assert_eq!(stats("").await.unwrap_err().code(), Code::InvalidArgument);
    assert_eq!(stats("n9").await.unwrap_err().code(), Code::NotFound);
    cluster.stop().await.unwrap();
}

/// Creates, reads, patches and deletes an object. The error names the step that failed.
async fn live(client: &Client, info: &ResourceInfo, manifest: Value) -> Result<(), String> {
    let named = &info.resource;
    let target = Target {
        group: named.group.clone(),
        version: named.version.clone(),
        resource: named.plural.clone(),
        namespace: if named.namespaced { "default".to_owned() } else { String::new() },
        name: text(&manifest["metadata"]["name"]).to_owned(),
        subresource: String::new(),
    };
    let at = |step: &'static str| move |error: Error| format!("{step}: {error}");
    let read = |object: &Object| {
        codec::proto_to_value(info.message, &object.raw, Some((&info.api_version(), &named.kind))).unwrap()
    };

    let sent = codec::value_to_proto(info.message, &manifest).map_err(|error| format!("read its manifest: {error}"))?;
    if let Some(issue) = sent.issues.first() {
        return Err(format!("read its manifest: {issue}"));
    }
    let sent = Object::from_raw(&info.api_version(), &named.kind, info.arm, sent.bytes.into());
    let made = client.create_object(target.clone(), sent).await.map_err(at("create"))?;
    if made.arm != info.arm {
        return Err(format!("create: answered with a {} {}", made.api_version, made.kind));
    }
    let got = client.get_object(target.clone(), View::Full).await.map_err(at("get"))?;
    // `stringData` of Secrets is write-only.
    let lost =
        manifest.as_object().unwrap().keys().find(|key| *key != "stringData" && read(&got)[key.as_str()].is_null());
    if let Some(lost) = lost {
        return Err(format!("get: {lost} is gone"));
    }

    let all = Target { name: String::new(), ..target.clone() };
    let (listed, _) = client.list_objects(all, Selection::default(), View::Full).await.map_err(at("list"))?;
    if !listed.iter().any(|object| read(object)["metadata"]["uid"] == read(&got)["metadata"]["uid"]) {
        return Err("list: it is not there".to_owned());
    }

    let patch = json!({ "metadata": { "labels": { "patched": "yes" } } }).to_string();
    let patched = client.patch_object(target.clone(), PatchKind::Merge, patch.into()).await.map_err(at("patch"))?;
    if read(&patched)["metadata"]["labels"]["patched"] != "yes" {
        return Err("patch: it changed nothing".to_owned());
    }

    let now = DeleteOptions { grace_period_seconds: Some(0), ..DeleteOptions::default() };
    client.delete_object(target.clone(), now).await.map_err(at("delete"))?;
    // A namespace goes when all is gone that its controller finds in it.
    let gone = poll(tests::TIMEOUT, || async {
        let left = client.get_object(target.clone(), View::Full).await;
        left.is_err_and(|error| error.is_not_found()).then_some(())
    });
    gone.await.map_err(|_| "delete: it is still there".to_owned())
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
