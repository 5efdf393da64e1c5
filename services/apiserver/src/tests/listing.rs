use std::time::Duration;

use apiserver_request::Selection;
use axum::body::Body;
use http_body_util::BodyExt;
use proto::{
    Kind, envelope,
    forestay::api::{v1 as wire, v1::objects_client::ObjectsClient},
    k8s::core::v1::{ConfigMap, ConfigMapList, Pod},
};
use serde_json::Value;
use tower::ServiceExt;

use super::*;

fn names<K: Kind>(objects: &[K]) -> Vec<String> {
    objects.iter().map(|object| proto::Kind::meta(object).name.clone()).collect()
}

async fn three_maps() -> Cluster {
    let cluster = cluster().await;
    for name in ["a", "b", "c"] {
        let mut map = named("default", name, ConfigMap::default());
        map.meta_mut().labels.insert("odd".into(), (name != "b").to_string());
        cluster.create(&map).await.unwrap();
    }
    cluster
}

#[tokio::test]
async fn all_pages_have_the_same_revision() {
    let cluster = three_maps().await;
    let target = cluster.target::<ConfigMap>("default", "");
    let first = ListOptions { limit: 2, ..Default::default() };
    let page = cluster.api().list(&cluster.context, target, first).await.unwrap();
    assert_eq!((page.items.len(), page.remaining), (2, Some(1)));
    // Changes between two pages are not visible.
    cluster.create(&named("default", "d", ConfigMap::default())).await.unwrap();
    cluster.delete::<ConfigMap>("default", "c", DeleteOptions::default()).await.unwrap();
    let next = ListOptions { limit: 2, continue_: page.continue_, ..Default::default() };
    let last = cluster.api().list(&cluster.context, target, next).await.unwrap();
    assert_eq!(last.revision, page.revision);
    assert_eq!(
        last.items.iter().map(|stored| typed::<ConfigMap>(stored).meta().name.clone()).collect::<Vec<_>>(),
        ["c"]
    );
    assert_eq!((last.continue_.as_str(), last.remaining), ("", None));
}

#[tokio::test]
async fn pages_are_full_with_selectors() {
    let cluster = three_maps().await;
    let by = |labels: &str, fields: &str, limit| ListOptions {
        selection: Selection { labels: labels.into(), fields: fields.into() },
        limit,
        ..Default::default()
    };
    let list = async |options| names(&cluster.list::<ConfigMap>("default", options).await.unwrap());
    assert_eq!(list(by("odd=true", "", 0)).await, ["a", "c"]);
    assert_eq!(list(by("odd=true", "", 2)).await, ["a", "c"]);
    assert_eq!(list(by("odd!=true", "", 0)).await, ["b"]);
    assert_eq!(list(by("", "metadata.name=b", 0)).await, ["b"]);
    assert_eq!(list(by("", "metadata.name!=b", 0)).await, ["a", "c"]);
    let error = cluster.list::<ConfigMap>("default", by("", "spec.x=1", 0)).await.unwrap_err();
    assert_eq!((error.code(), error.message()), (400, "field label not supported: spec.x"));
}

#[tokio::test]
async fn pods_are_selected_by_node_and_phase() {
    let cluster = cluster().await;
    cluster.create(&pod("a")).await.unwrap();
    let mut placed = pod("b");
    placed.spec.as_mut().unwrap().node_name = "n1".into();
    cluster.create(&placed).await.unwrap();
    let fields = |fields: &str| ListOptions {
        selection: Selection { labels: String::new(), fields: fields.into() },
        ..Default::default()
    };
    let list = async |selector| names(&cluster.list::<Pod>("", fields(selector)).await.unwrap());
    assert_eq!(list("spec.nodeName=n1").await, ["b"]);
    assert_eq!(list("spec.nodeName=").await, ["a"]);
    assert_eq!(list("status.phase=Pending,spec.nodeName!=n1").await, ["a"]);
    assert_eq!(list("spec.hostNetwork=false").await, ["a", "b"]);
}

#[tokio::test]
async fn old_revisions_are_listed_until_they_are_compacted() {
    let cluster = three_maps().await;
    let target = cluster.target::<ConfigMap>("default", "");
    let now = cluster.api().list(&cluster.context, target, ListOptions::default()).await.unwrap().revision;
    cluster.delete::<ConfigMap>("default", "a", DeleteOptions::default()).await.unwrap();
    let exact = ListOptions { revision: now, exact: true, ..Default::default() };
    assert_eq!(cluster.list::<ConfigMap>("default", exact.clone()).await.unwrap().len(), 3);
    let ahead = ListOptions { revision: now + 100, ..Default::default() };
    assert_eq!(cluster.list::<ConfigMap>("default", ahead).await.unwrap_err().code(), 504);

    let (version, revision) = apiserver_storage::compaction::compact_once(&cluster.store, 0, 0).await.unwrap();
    assert_eq!(version, 1);
    apiserver_storage::compaction::compact_once(&cluster.store, version, revision).await.unwrap();
    let error = cluster.list::<ConfigMap>("default", exact).await.unwrap_err();
    assert_eq!((error.code(), error.reason()), (410, "Expired"));
}

#[tokio::test]
async fn old_history_is_compacted() {
    let often = Options { compaction_interval: Duration::from_millis(20), ..Options::default() };
    let cluster = cluster_with(often).await;
    let made = cluster.create(&named("default", "a", ConfigMap::default())).await.unwrap();
    let revision = made.meta().resource_version.parse().unwrap();
    let then = ListOptions { revision, exact: true, ..Default::default() };
    let compacted = async {
        while let Ok(maps) = cluster.list::<ConfigMap>("default", then.clone()).await {
            assert_eq!(names(&maps), ["a"]);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        cluster.list::<ConfigMap>("default", then).await.unwrap_err()
    };
    let error = tokio::time::timeout(Duration::from_secs(30), compacted).await.expect("it is never compacted");
    assert_eq!(error.reason(), "Expired");
    cluster.get::<ConfigMap>("default", "a").await.unwrap();
}

#[tokio::test]
async fn an_expired_continue_token_can_be_replaced() {
    let cluster = three_maps().await;
    let target = cluster.target::<ConfigMap>("default", "");
    let first = ListOptions { limit: 1, ..Default::default() };
    let page = cluster.api().list(&cluster.context, target, first).await.unwrap();
    cluster.delete::<ConfigMap>("default", "b", DeleteOptions::default()).await.unwrap();
    let (version, revision) = apiserver_storage::compaction::compact_once(&cluster.store, 0, 0).await.unwrap();
    apiserver_storage::compaction::compact_once(&cluster.store, version, revision).await.unwrap();
    let next = ListOptions { continue_: page.continue_, ..Default::default() };
    let error = cluster.list::<ConfigMap>("default", next).await.unwrap_err();
    assert_eq!((error.code(), error.reason()), (410, "Expired"));
    let rest = error.status().metadata.as_ref().unwrap().r#continue.clone();
    let next = ListOptions { continue_: rest, ..Default::default() };
    assert_eq!(names(&cluster.list::<ConfigMap>("default", next).await.unwrap()), ["c"]);
}

/// client-go recognizes the cause and lists the newest revision.
#[tokio::test]
async fn a_future_revision_is_a_timeout_with_its_cause() {
    let cluster = cluster().await;
    for exact in [false, true] {
        let ahead = ListOptions { revision: 1 << 40, exact, ..Default::default() };
        let error = cluster.list::<ConfigMap>("default", ahead).await.unwrap_err();
        assert_eq!((error.code(), error.reason()), (504, "Timeout"));
        assert_eq!(error.status().details.as_ref().unwrap().causes[0].reason, "ResourceVersionTooLarge");
    }
}

/// Six ConfigMaps of 1 MB and a small one, in the order of their names: more than one part of a list.
async fn large_maps() -> (Cluster, Vec<ConfigMap>) {
    let cluster = cluster().await;
    let mut maps = Vec::new();
    for name in ["a", "b", "c", "d", "e", "f", "g"] {
        let mut map = named("default", name, ConfigMap::default());
        map.data.insert("text".into(), name.repeat(if name == "g" { 1 } else { 1_000_000 }));
        maps.push(cluster.create(&map).await.unwrap());
    }
    let first = cluster.list::<ConfigMap>("default", ListOptions::default()).await.unwrap();
    assert!(first.len() < 6, "the first part has all large maps: make more of them");
    (cluster, maps)
}

/// Compares without printing megabytes.
fn check_maps(listed: &[ConfigMap], expected: &[ConfigMap]) {
    assert_eq!(names(listed), names(expected));
    assert!(listed == expected, "the names are right, but not the contents");
}

#[tokio::test]
async fn a_list_in_parts_comes_whole_and_in_order_over_http() {
    let (cluster, maps) = large_maps().await;
    let get = async |query: &str, accept: &str| {
        let request = http::Request::get(format!("/api/v1/namespaces/default/configmaps{query}"));
        let request = request.header("accept", accept).extension(Arc::new(RequestContext::apiserver()));
        let router = crate::http::router(cluster.server.api().clone(), axum::Router::new());
        let response = router.oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
        assert_eq!(response.status(), http::StatusCode::OK);
        response.into_body().collect().await.unwrap().to_bytes()
    };
    // The page ends in the second part.
    for (query, count, remaining) in [("", 7_usize, None), ("?limit=6", 6, Some(1_i64))] {
        let list: Value = serde_json::from_slice(&get(query, "application/json").await).unwrap();
        let items = list["items"].as_array().unwrap();
        let listed: Vec<&str> = items.iter().map(|item| item["metadata"]["name"].as_str().unwrap()).collect();
        assert_eq!(names(&maps[..count]), listed);
        assert!(items.iter().zip(&maps).all(|(item, map)| item["data"]["text"] == map.data["text"].as_str()));
        assert_eq!(list["metadata"]["remainingItemCount"].as_i64(), remaining);

        let body = get(query, "application/vnd.kubernetes.protobuf").await;
        let list = ConfigMapList::decode(envelope::unwrap(&body).unwrap().1).unwrap();
        check_maps(&list.items, &maps[..count]);
        let meta = list.metadata.unwrap();
        assert_eq!((meta.remaining_item_count, meta.r#continue.is_empty()), (remaining, remaining.is_none()));
    }
}

#[tokio::test]
async fn a_list_in_parts_comes_whole_and_in_order_over_grpc() {
    let (cluster, maps) = large_maps().await;
    let mut client = ObjectsClient::new(cluster.server.channel_as(RequestContext::apiserver()));
    let target = wire::Target { resource: "configmaps".into(), namespace: "default".into(), ..Default::default() };
    // The page ends in the second part.
    for (limit, count, remaining) in [(0_i64, 7_usize, None), (6, 6, Some(1_i64))] {
        let request = wire::ListRequest { target: Some(target.clone()), limit, ..Default::default() };
        let mut messages = client.list(request).await.unwrap().into_inner();
        let (mut listed, mut last) = (Vec::new(), wire::ListResponse::default());
        while let Some(message) = messages.message().await.unwrap() {
            listed.extend(message.items.iter().map(|item| item.decode_as::<ConfigMap>().unwrap()));
            last = message;
        }
        check_maps(&listed, &maps[..count]);
        assert_eq!((last.remaining, last.r#continue.is_empty()), (remaining, remaining.is_none()));
    }
}
