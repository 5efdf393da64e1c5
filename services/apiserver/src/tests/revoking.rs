//! Client certificates that the handshake accepts and the API refuses.

use std::time::Duration;

use apiserver_auth::revocation::{Certificate, Name, Revocation};
use eventually::eventually;
use process_runtime::tls::{Identity, KUBELET_CLIENT};
use proto::{
    Kind,
    forestay::api::{v1 as wire, v1::objects_client::ObjectsClient},
    k8s::core::v1::Node,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic::{Code, transport::Channel};

use super::{one_port::serve, *};

fn facts(identity: &Identity) -> Certificate {
    Certificate::of(&identity.certificate().unwrap())
}

/// Asks for something that every user may have.
async fn ask(channel: &Channel) -> std::result::Result<(), (Code, String)> {
    let answer = ObjectsClient::new(channel.clone()).version(wire::VersionRequest::default()).await;
    answer.map(drop).map_err(|status| (status.code(), status.message().to_owned()))
}

/// Waits until the API server knows that a certificate is revoked, and returns why.
async fn until_revoked(cluster: &Cluster, identity: &Identity) -> String {
    eventually("the certificate is revoked", async || cluster.api().revocations().refusal(&facts(identity))).await
}

#[tokio::test]
async fn the_certificate_for_kubelets_has_no_rights_in_the_api() {
    let cluster = cluster().await;
    let server = serve(&cluster).await;
    let (code, why) =
        ask(&server.channel(Some(server.identity(KUBELET_CLIENT, &["system:masters"])))).await.unwrap_err();
    assert!(code == Code::Unauthenticated && why.contains("for kubelets only"), "{code:?}: {why}");
}

#[tokio::test]
async fn a_revocation_holds_on_every_server_and_ends_open_connections() {
    let first = cluster().await;
    let second = cluster_on(Options::default(), first.store.clone(), Arc::new(first.store.clone())).await;
    let server = serve(&second).await;
    let (ann, other) = (server.identity("ann", &["system:masters"]), server.identity("ann", &["system:masters"]));
    let channel = server.channel(Some(ann.clone()));
    assert_eq!(ask(&channel).await, Ok(()));
    let mut watch = server.stream(&ann).await;
    watch.write_all(b"GET /api/v1/namespaces?watch=true HTTP/1.1\r\nHost: localhost\r\n\r\n").await.unwrap();
    let mut head = [0; 12];
    watch.read_exact(&mut head).await.unwrap();
    assert_eq!(&head, b"HTTP/1.1 200");

    let name = Name::Serial(ann.certificate().unwrap().serial_number().unwrap());
    first.api().revocations().create(&name, &Revocation::new(0, "stolen")).await.unwrap();
    until_revoked(&second, &ann).await;
    assert!(ask(&channel).await.is_err());
    assert_eq!(ask(&server.channel(Some(other))).await, Ok(()));
    let mut rest = Vec::new();
    let ended = tokio::time::timeout(Duration::from_secs(60), watch.read_to_end(&mut rest)).await;
    assert!(ended.is_ok(), "the watch goes on");

    let later = cluster_on(Options::default(), first.store.clone(), Arc::new(first.store.clone())).await;
    assert!(later.api().revocations().refusal(&facts(&ann)).is_some(), "a server that starts has the list");
    second.api().revocations().delete(&name).await.unwrap();
    assert_eq!(ask(&server.channel(Some(ann))).await, Ok(()));
    assert_eq!(second.api().revocations().delete(&name).await.unwrap_err().code(), 404);
}

#[tokio::test]
async fn a_node_loses_its_certificates_when_its_object_goes() {
    let cluster = cluster().await;
    let server = serve(&cluster).await;
    let kubelets = ["w1", "w2"].map(|name| server.identity(&format!("system:node:{name}"), &["system:nodes"]));
    let mut held = named("", "w2", Node::default());
    held.meta_mut().finalizers.push("example.com/hold".into());
    for node in [named("", "w1", Node::default()), held] {
        cluster.create(&node).await.unwrap();
    }
    for name in ["w2", "w1"] {
        cluster.delete::<Node>("", name, DeleteOptions::default()).await.unwrap();
    }
    assert!(until_revoked(&cluster, &kubelets[0]).await.contains("node w1 was deleted"));
    assert_eq!(cluster.api().revocations().refusal(&facts(&kubelets[1])), None, "its Node is still there");
    let mut held = cluster.get::<Node>("", "w2").await.unwrap();
    held.meta_mut().finalizers.clear();
    cluster.update(&held).await.unwrap();
    until_revoked(&cluster, &kubelets[1]).await;
}

#[tokio::test]
async fn a_new_certificate_counts_although_the_revocation_was_dated_ahead() {
    let cluster = cluster().await;
    let (server, revocations) = (serve(&cluster).await, cluster.api().revocations());
    let [old, joined, renewed] = [(); 3].map(|()| facts(&server.identity("system:node:w1", &[])));
    let ahead = Revocation::new(cluster.api().now_seconds() + 36_000, "");
    revocations.create(&Name::of_node("w1"), &ahead).await.unwrap();
    assert_eq!(revocations.admit(&renewed, Some(&old)).await.unwrap_err().code(), 401);
    revocations.admit(&joined, None).await.unwrap();
    revocations.admit(&renewed, Some(&joined)).await.unwrap();
    revocations.load().await.unwrap();
    assert_eq!([old, joined, renewed].map(|it| revocations.refusal(&it).is_some()), [true, false, false]);
}
