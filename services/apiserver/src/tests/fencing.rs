//! The fencing token on the wire.

use axum::body::Body;
use http::Request;
use objects::fencing::HEADER;
use proto::k8s::coordination::v1::Lease;

use super::*;

async fn create_with(cluster: &Cluster, token: &str) -> u16 {
    let request = Request::post("/api/v1/namespaces/default/configmaps").header("content-type", "application/json");
    let request = request.header(HEADER, token).body(Body::from(r#"{"metadata": {"generateName": "a-"}}"#)).unwrap();
    cluster.server.answer_as(cluster.context.clone(), request).await.status().as_u16()
}

#[tokio::test]
async fn a_request_is_stored_refused_or_invalid_by_its_fencing_token() {
    let cluster = cluster().await;
    let mut lease = named("kube-system", "kube-scheduler", Lease::default());
    lease.spec.get_or_insert_default().holder_identity = Some("a".to_owned());
    let acquired = objects::meta::revision(cluster.create(&lease).await.unwrap().metadata.as_ref().unwrap());
    assert_eq!(create_with(&cluster, &format!("kube-scheduler={acquired}")).await, 201);
    assert_eq!(create_with(&cluster, &format!("kube-scheduler={}", acquired - 1)).await, 409);
    assert_eq!(create_with(&cluster, "an-operator=1").await, 400);
}
