//! An unreadable resource or a rejected write affects only the work that needs it.
#![allow(clippy::result_large_err)]

use std::time::Duration;

use api_client::{Client, error::failure};
use client_testing::FakeApi;
use controllers::Options;
use process_runtime::shutdown::Shutdown;
use proto::{
    Kind,
    k8s::{
        core::v1::{ConfigMap, Event, Namespace, Pod, ReplicationController, ResourceQuota, Secret, Service},
        discovery::v1::EndpointSlice,
        meta::v1::{DeleteOptions, OwnerReference},
        resource::Quantity,
    },
};

fn start(client: &Client) {
    let options = Options { namespace_deletion_grace: Duration::ZERO, root_ca_pem: "ca".into(), ..Options::default() };
    tokio::spawn(controllers::run(options, client.clone(), Shutdown::new()));
}

fn named<K: Kind>(namespace: &str, name: &str) -> K {
    let mut object = K::default();
    (object.meta_mut().namespace, object.meta_mut().name) = (namespace.into(), name.into());
    object
}

fn owned<K: Kind, O: Kind>(name: &str, owner: &O) -> K {
    let mut object: K = named("default", name);
    let (name, uid) = (owner.meta().name.clone(), owner.meta().uid.clone());
    let owner = OwnerReference { api_version: "v1".into(), kind: O::KIND.into(), name, uid, ..Default::default() };
    object.meta_mut().owner_references.push(owner);
    object
}

fn add_web(fake: &FakeApi) {
    let (mut controller, mut service) =
        (named::<ReplicationController>("default", "web"), named::<Service>("default", "web"));
    let spec = controller.spec.get_or_insert_default();
    (spec.replicas, spec.selector) = (Some(1), [("app".into(), "web".into())].into());
    spec.template.get_or_insert_default().metadata.get_or_insert_default().labels = spec.selector.clone();
    service.spec.get_or_insert_default().selector = spec.selector.clone();
    fake.put(&controller);
    fake.put(&service);
}

#[tokio::test]
async fn workloads_run_while_other_resources_are_unreadable() {
    let (client, fake) = FakeApi::start().await;
    fake.set_unreadable(&["configmaps", "secrets", "resourcequotas", "endpoints", "jobs"]);
    add_web(&fake);
    start(&client);
    fake.until("there is a pod", |fake| fake.list::<Pod>().len() == 1).await;
    fake.until("there is a slice", |fake| fake.list::<EndpointSlice>().len() == 1).await;
    fake.until("a new namespace has the CA", |fake| fake.get::<ConfigMap>("default", "kube-root-ca.crt").is_some())
        .await;
}

#[tokio::test]
async fn garbage_collector_waits_for_unreadable_owners_and_dependents() {
    let (client, fake) = FakeApi::start().await;
    let exists = |name: &str| fake.get::<ConfigMap>("default", name).is_some();
    fake.put(&owned::<ConfigMap, _>("dependent", &fake.put(&named::<Secret>("default", "owner"))));
    fake.put(&owned::<Secret, _>("orphan", &fake.put(&named::<ConfigMap>("default", "orphaning"))));
    let orphan = DeleteOptions { propagation_policy: Some("Orphan".into()), ..Default::default() };
    client.delete::<ConfigMap>("default", "orphaning", orphan).await.unwrap();
    fake.set_unreadable(&["secrets"]);
    start(&client);
    // The second round begins after the collector has seen all objects above.
    for _ in 0..2 {
        fake.put(&owned::<ConfigMap, _>("garbage", &fake.put(&named::<ConfigMap>("default", "gone"))));
        fake.remove::<ConfigMap>("default", "gone");
        fake.until("other garbage is collected", |_| !exists("garbage")).await;
    }
    assert!(exists("dependent") && exists("orphaning"));
    fake.remove::<Secret>("default", "owner");
    fake.set_unreadable(&[]);
    fake.until("the collector catches up", |_| !exists("dependent") && !exists("orphaning")).await;
    assert!(fake.get::<Secret>("default", "orphan").unwrap().meta().owner_references.is_empty());
}

#[tokio::test]
async fn only_the_namespace_of_an_unreadable_object_stays_terminating() {
    let (client, fake) = FakeApi::start().await;
    for name in ["broken", "sound"] {
        client.create(&named::<Namespace>("", name)).await.unwrap();
        fake.put(&named::<Secret>(name, "s"));
        client.delete::<Namespace>("", name, DeleteOptions::default()).await.unwrap();
    }
    fake.set_unreadable(&["secrets"]);
    start(&client);
    fake.until("the other namespace is deleted", |fake| fake.get::<Namespace>("", "sound").is_none()).await;
    let conditions = || fake.get::<Namespace>("", "broken").unwrap().status.unwrap_or_default().conditions;
    fake.until("a condition says why", |_| conditions().iter().any(|it| it.message.contains("cannot list secrets")))
        .await;
    fake.set_unreadable(&[]);
    fake.until("the deletion finishes", |fake| fake.get::<Namespace>("", "broken").is_none()).await;
    assert!(fake.list::<Secret>().is_empty());
}

#[tokio::test]
async fn quota_keeps_the_usage_of_unreadable_resources() {
    let (client, fake) = FakeApi::start().await;
    let mut quota: ResourceQuota = named("default", "q");
    let amounts = ["pods", "secrets", "services"].map(|name| (name.to_owned(), Quantity { string: "3".into() }));
    quota.spec.get_or_insert_default().hard = amounts.clone().into();
    quota.status.get_or_insert_default().used = amounts.into();
    fake.put(&quota);
    let used = || {
        Vec::from_iter(fake.list::<ResourceQuota>().remove(0).status.unwrap().used.into_values().map(|it| it.string))
    };
    fake.set_unreadable(&["secrets", "services"]);
    start(&client);
    fake.until("only pods are recounted", |_| used() == ["0", "3", "3"]).await;
    fake.set_unreadable(&[]);
    fake.until("all are recounted", |_| used() == ["0", "0", "0"]).await;
}

#[tokio::test]
async fn failed_writes_are_reported_and_do_not_block_others() {
    let (client, fake) = FakeApi::start().await;
    fake.refuse(|_, target, _| match &*target.resource {
        "endpoints" => Err(failure(403, "Forbidden", "exceeded quota")),
        "pods" => Err(failure(500, "InternalError", "failed calling webhook")),
        _ => Ok(()),
    });
    add_web(&fake);
    start(&client);
    fake.until("there is a slice", |fake| fake.list::<EndpointSlice>().len() == 1).await;
    fake.until("there is an event", |fake| fake.list::<Event>().iter().any(|it| it.reason == "FailedToCreateEndpoint"))
        .await;
    let conditions = || fake.list::<ReplicationController>().remove(0).status.unwrap_or_default().conditions;
    fake.until("there is a condition", |_| conditions().iter().any(|it| it.reason == "FailedCreate")).await;
}
