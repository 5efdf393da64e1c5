//! Custom resources in a whole cluster: the API server serves them, and the controllers look after their objects.

mod migration;

use api_client::{DynamicObject, Partial, target_of};
use proto::{
    Kind,
    forestay::api::v1::View,
    k8s::{
        apiextensions::v1::CustomResourceDefinition,
        core::v1::{ConfigMap, Namespace, ResourceQuota, ResourceQuotaSpec},
        meta::v1::{DeleteOptions, OwnerReference},
        resource::Quantity,
    },
};
use tests::{cluster::Cluster, eventually};

const DEFINITION: &str = "widgets.contract.example.com";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn custom_objects_go_with_their_namespace_and_their_definition() {
    let cluster = Cluster::start(&[]).await;
    let client = &cluster.client;
    client_testing::contract::custom_resources(client).await;
    let resources = client.resources().await.unwrap();
    let widgets = resources.into_iter().find(|resource| resource.plural == "widgets").unwrap();

    let mut shop = Namespace::default();
    shop.meta_mut().name = "shop".into();
    client.create(&shop).await.unwrap();
    let in_shop = target_of(&widgets, "shop", "w");
    let widget = DynamicObject::new(&widgets, "shop", "w").to_object().unwrap();
    client.create_object(in_shop.clone(), widget).await.unwrap();
    client.delete::<Namespace>("", "shop", DeleteOptions::default()).await.unwrap();
    eventually("the namespace is gone", || async { client.get::<Namespace>("", "shop").await.err() }).await;
    assert!(client.get_object(in_shop, View::Full).await.unwrap_err().is_not_found());

    // The contract has left a widget in its namespace.
    let target = target_of(&widgets, "custom-resources", "w");
    let owner = Partial::of(&client.get_object(target.clone(), View::Metadata).await.unwrap()).unwrap();
    let mut map = ConfigMap::default();
    (map.meta_mut().namespace, map.meta_mut().name) = ("custom-resources".into(), "of-w".into());
    map.meta_mut().owner_references = vec![OwnerReference {
        api_version: owner.api_version,
        kind: owner.kind,
        name: owner.metadata.name,
        uid: owner.metadata.uid,
        ..Default::default()
    }];
    client.create(&map).await.unwrap();
    client.delete::<CustomResourceDefinition>("", DEFINITION, DeleteOptions::default()).await.unwrap();
    let definition = || async { client.get::<CustomResourceDefinition>("", DEFINITION).await.err() };
    eventually("the definition is gone", definition).await;
    assert!(client.get_object(target, View::Full).await.unwrap_err().is_not_found());
    let dependent = || async { client.get::<ConfigMap>("custom-resources", "of-w").await.err() };
    eventually("what belonged to the widget is gone", dependent).await;
    cluster.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quota_counts_the_objects_of_a_new_definition_and_refuses_one_too_many() {
    let cluster = Cluster::start(&[]).await;
    let client = &cluster.client;
    // It leaves a widget in another namespace, which does not count.
    client_testing::contract::custom_resources(client).await;
    let resources = client.resources().await.unwrap();
    let widgets = &resources.into_iter().find(|resource| resource.plural == "widgets").unwrap();
    let count = &format!("count/{DEFINITION}");
    let hard = [(count.clone(), Quantity { string: "1".into() })].into();
    let spec = ResourceQuotaSpec { hard, ..ResourceQuotaSpec::default() };
    let mut quota = ResourceQuota { spec: Some(spec), ..ResourceQuota::default() };
    (quota.meta_mut().namespace, quota.meta_mut().name) = ("default".into(), "few".into());
    client.create(&quota).await.unwrap();
    let shows = |used: &'static str| async move {
        let status = client.get::<ResourceQuota>("default", "few").await.unwrap().status?;
        (status.used.get(count)?.string == used).then_some(())
    };
    let create = |name: &'static str| async move {
        let widget = DynamicObject::new(widgets, "default", name).to_object().unwrap();
        client.create_object(target_of(widgets, "default", name), widget).await
    };

    eventually("the quota shows no widget", || shows("0")).await;
    create("first").await.unwrap();
    eventually("the quota shows one widget", || shows("1")).await;
    let refusal = create("second").await.unwrap_err();
    assert_eq!(refusal.status().code, 403, "{refusal}");
    assert!(refusal.to_string().contains(&format!("exceeded quota: few, requested: {count}=1")), "{refusal}");
    cluster.stop().await.unwrap();
}
