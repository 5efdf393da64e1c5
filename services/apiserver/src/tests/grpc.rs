use futures::StreamExt;
use prost::Message;
use proto::{
    Kind, Object,
    forestay::api::v1::{self as wire, objects_client::ObjectsClient},
    k8s::{
        core::v1::{ConfigMap, Pod},
        meta::v1::Status,
        rbac::v1::{Role, RoleBinding},
    },
    rpc,
};
use tonic::{Code, transport::Channel};

use super::*;

fn pods(name: &str) -> Option<wire::Target> {
    Some(wire::Target { resource: "pods".into(), namespace: "default".into(), name: name.into(), ..Default::default() })
}

fn client(cluster: &Cluster) -> ObjectsClient<Channel> {
    ObjectsClient::new(cluster.server.channel_as(RequestContext::apiserver()))
}

async fn make(client: &mut ObjectsClient<Channel>, name: &str) -> Pod {
    let request = wire::CreateRequest { object: Some(Object::of(&pod(name))), ..Default::default() };
    client.create(request).await.unwrap().into_inner().decode_as().unwrap()
}

#[tokio::test]
async fn objects_are_sent_as_their_own_message() {
    let cluster = cluster().await;
    let mut client = client(&cluster);
    let made = make(&mut client, "web").await;
    let got = client.get(wire::GetRequest { target: pods("web"), ..Default::default() }).await.unwrap().into_inner();
    assert_eq!((got.api_version.as_str(), got.kind.as_str()), ("v1", "Pod"));
    assert_eq!(got.decode_as::<Pod>().unwrap(), made);
    let view = wire::View::Metadata.into();
    let meta = client.get(wire::GetRequest { target: pods("web"), view }).await.unwrap().into_inner();
    assert_eq!((meta.arm, meta.metadata.unwrap().name.as_str()), (0, "web"));
}

#[tokio::test]
async fn errors_have_a_kubernetes_status_in_their_details() {
    let cluster = cluster().await;
    let error =
        client(&cluster).get(wire::GetRequest { target: pods("none"), ..Default::default() }).await.unwrap_err();
    assert_eq!(error.code(), Code::NotFound);
    let details = rpc::Status::decode(error.details()).unwrap();
    assert_eq!(details.details[0].type_url, "type.googleapis.com/k8s.api.meta.v1.Status");
    let status = Status::decode(details.details[0].value.as_slice()).unwrap();
    assert_eq!((status.reason.as_str(), status.message.as_str()), ("NotFound", "pods \"none\" not found"));
}

#[tokio::test]
async fn anonymous_users_are_forbidden() {
    let cluster = cluster().await;
    let mut client = ObjectsClient::new(cluster.server.channel_as(RequestContext::anonymous()));
    let error = client.get(wire::GetRequest { target: pods("web"), ..Default::default() }).await.unwrap_err();
    assert_eq!(error.code(), Code::PermissionDenied);
}

#[tokio::test]
async fn lists_and_watches_are_streams() {
    let cluster = cluster().await;
    let mut client = client(&cluster);
    make(&mut client, "a").await;
    let list = wire::ListRequest { target: pods(""), ..Default::default() };
    let chunks: Vec<_> = client.list(list).await.unwrap().into_inner().collect().await;
    let chunk = chunks[0].as_ref().unwrap();
    assert_eq!((chunks.len(), chunk.items.len()), (1, 1));

    let set = wire::WatchSet { target: pods(""), from_revision: chunk.revision, ..Default::default() };
    let mut watch_stream = client.watch(wire::WatchRequest { sets: vec![set] }).await.unwrap().into_inner();
    let made = make(&mut client, "b").await;
    let seen = loop {
        let message = watch_stream.message().await.unwrap().unwrap();
        if !message.events.is_empty() {
            break message;
        }
    };
    assert_eq!(seen.revision.to_string(), made.meta().resource_version);
    assert_eq!(seen.events[0].object.as_ref().unwrap().decode_as::<Pod>().unwrap(), made);
}

#[tokio::test]
async fn status_is_updated_through_its_own_method() {
    let cluster = cluster().await;
    let mut client = client(&cluster);
    let mut made = make(&mut client, "web").await;
    made.status.as_mut().unwrap().phase = "Running".into();
    made.spec.as_mut().unwrap().node_name = "n1".into();
    let request = wire::UpdateRequest { target: pods("web"), object: Some(Object::of(&made)), options: None };
    let changed: Pod = client.update_status(request).await.unwrap().into_inner().decode_as().unwrap();
    assert_eq!(changed.status.unwrap().phase, "Running");
    assert_eq!(changed.spec.unwrap().node_name, "");
}

#[tokio::test]
async fn an_update_without_a_target_is_authorized_for_the_name_of_its_object() {
    let cluster = cluster().await;
    let role: Role = from_yaml(
        "
        metadata: {name: editor, namespace: default}
        rules: [{apiGroups: [''], resources: [configmaps], resourceNames: [settings], verbs: [update]}]
        ",
    );
    cluster.create(&role).await.unwrap();
    let binding: RoleBinding = from_yaml(
        "
        metadata: {name: ann, namespace: default}
        roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: editor}
        subjects: [{apiGroup: rbac.authorization.k8s.io, kind: User, name: ann}]
        ",
    );
    cluster.create(&binding).await.unwrap();
    let ann = RequestContext { user: "ann".into(), ..RequestContext::default() };
    let mut client = ObjectsClient::new(cluster.server.channel_as(ann));
    for (name, expected) in [("settings", Code::Ok), ("others", Code::PermissionDenied)] {
        let map = cluster.create(&named("default", name, ConfigMap::default())).await.unwrap();
        let request = wire::UpdateRequest { object: Some(Object::of(&map)), ..Default::default() };
        let code = client.update(request).await.map_or_else(|status| status.code(), |_| Code::Ok);
        assert_eq!(code, expected, "{name}");
    }
}

#[tokio::test]
async fn watches_end_as_unavailable_when_the_server_stops() {
    let cluster = cluster().await;
    let set = wire::WatchSet { target: pods(""), from_revision: 1, ..Default::default() };
    let mut watch_stream = client(&cluster).watch(wire::WatchRequest { sets: vec![set] }).await.unwrap().into_inner();
    cluster.server.stop().await;
    let ended = loop {
        match watch_stream.message().await {
            Ok(Some(_)) => {}
            ended => break ended,
        }
    };
    // Clients resume after UNAVAILABLE, but not after a stream that ends without an error.
    assert_eq!(ended.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn idle_watch_keeps_no_encode_buffer() {
    let cluster = cluster().await;
    make(&mut client(&cluster), "web").await;
    let sets = vec![wire::WatchSet { target: pods(""), ..Default::default() }];
    let sent = axum::body::Body::from(super::wire::framed(&wire::WatchRequest { sets }));
    let request = super::wire::grpc("watch", "forestay.api.v1.Objects/Watch").body(sent).unwrap();
    let response = cluster.server.answer_as(RequestContext::apiserver(), request).await;
    let mut frames = response.into_body().into_data_stream();
    assert!(frames.next().await.unwrap().unwrap().is_unique());
}
