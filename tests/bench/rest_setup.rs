//! The objects that REST benchmarks begin with.

use http::Method;
use proto::{
    Kind,
    k8s::{
        core::v1::{Namespace, Pod, ServiceAccount},
        meta::v1::ObjectMeta,
    },
};
use tests::eventually;

use crate::{
    creates::unscheduled,
    rest::{JSON, Rest},
};

/// Creates a CustomResourceDefinition, and waits until every client can list `collection`.
pub async fn define(clients: &[Rest], definition: String, collection: &str) {
    clients[0].post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition).await;
    for rest in clients {
        let is_served = async || rest.send(Method::GET, collection, JSON, Vec::new()).await.status().is_success();
        eventually("the custom resource is served", is_served).await;
    }
}

/// Returns its name once it takes pods.
pub async fn create_namespace(rest: &Rest, name: &str) -> String {
    let metadata = Some(ObjectMeta { name: name.to_owned(), ..ObjectMeta::default() });
    rest.create(&Namespace { metadata, ..Namespace::default() }).await;
    eventually("the namespace has its account", || rest.get::<ServiceAccount>(name, "default")).await;
    name.to_owned()
}

/// A pod that no scheduler picks up.
pub fn pod(namespace: &str, number: usize) -> Pod {
    let mut pod = unscheduled(format!("p-{number}"));
    namespace.clone_into(&mut pod.meta_mut().namespace);
    pod
}
