//! Lists in parts and long watches, over REST and gRPC.

use std::time::Duration;

use apiserver_request::testing::names;
use axum::body::Body;
use http_body_util::BodyExt;
use proto::{
    envelope,
    forestay::api::{v1 as wire, v1::objects_client::ObjectsClient},
    k8s::core::v1::{ConfigMap, ConfigMapList},
};
use serde_json::Value;
use tower::ServiceExt;

use super::*;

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

/// A user whose rights were revoked went on reading.
#[tokio::test(start_paused = true)]
async fn a_watch_over_grpc_ends_after_half_an_hour_to_an_hour_and_is_resumed() {
    let cluster = cluster().await;
    let client = ObjectsClient::new(cluster.server.channel_as(RequestContext::apiserver()));
    let target = wire::Target { resource: "configmaps".into(), namespace: "default".into(), ..Default::default() };
    let open = async |from_revision| {
        let set = wire::WatchSet { target: Some(target.clone()), from_revision, ..Default::default() };
        client.clone().watch(wire::WatchRequest { sets: vec![set] }).await.unwrap().into_inner()
    };
    let (began, mut last) = (tokio::time::Instant::now(), 0);
    let mut first = open(0).await;
    let minutes = |count: u64| Duration::from_secs(count * 60);
    let end = async {
        // The end is no error, which clients would log.
        while let Some(message) = first.message().await.unwrap() {
            last = message.revision;
        }
    };
    tokio::time::timeout(minutes(90), end).await.expect("the watch ends");
    assert!((minutes(30)..minutes(61)).contains(&began.elapsed()), "{:?}", began.elapsed());
    cluster.create(&named("default", "a", ConfigMap::default())).await.unwrap();
    let mut resumed = open(last).await;
    let events = loop {
        let message = resumed.message().await.unwrap().unwrap();
        assert!(!message.initial && !message.synced);
        if !message.events.is_empty() {
            break message.events;
        }
    };
    assert_eq!(events.len(), 1);
}
