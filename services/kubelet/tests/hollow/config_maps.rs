//! Pods that refer to ConfigMaps.

use super::*;

/// The node may no longer read what a deleted pod referred to.
#[tokio::test]
async fn objects_of_a_deleted_pod_are_not_watched_while_its_containers_remain() {
    let hollow = start().await;
    let mut settings = ConfigMap::default();
    (settings.meta_mut().namespace, settings.meta_mut().name) = ("default".into(), "settings".into());
    hollow.api.put(&settings);
    hollow.fake.fail_to_stop("a");
    let mut web = pod("web", &["a"]);
    let reference = LocalObjectReference { name: "settings".into() };
    let config_map_ref = ConfigMapEnvSource { local_object_reference: Some(reference), ..Default::default() };
    web.spec.as_mut().unwrap().containers[0].env_from =
        vec![EnvFromSource { config_map_ref: Some(config_map_ref), ..Default::default() }];
    hollow.client.create(&web).await.unwrap();
    let uid = hollow.until_ready("web").await.meta().uid.clone();
    let is_watched = || hollow.api.is_watched::<ConfigMap>("default", "settings");
    eventually("the ConfigMap is watched", async || is_watched()).await;
    hollow.api.remove::<Pod>("default", "web");
    eventually("it is no longer watched", async || !is_watched()).await;
    assert!(hollow.fake.state(&uid).containers.iter().any(|container| container.is_running()));
    hollow.stop().await;
}

#[tokio::test]
async fn creating_a_missing_config_map_ends_the_back_off() {
    let hollow = start_with(|options| options.backoff = BackoffPolicy::default()).await;
    let names: Vec<String> = (0..10).map(|number| format!("map-{number}")).collect();
    let mut web = pod("web", &["a"]);
    for name in &names {
        let reference = LocalObjectReference { name: name.clone() };
        let source = ConfigMapEnvSource { local_object_reference: Some(reference), ..Default::default() };
        let source = EnvFromSource { config_map_ref: Some(source), ..Default::default() };
        web.spec.as_mut().unwrap().containers[0].env_from.push(source);
    }
    hollow.client.create(&web).await.unwrap();
    let create_each = async {
        for name in &names {
            hollow.until_pod("web", name, |pod| format!("{:?}", pod.status).contains(name)).await;
            let mut map = ConfigMap::default();
            (map.meta_mut().namespace, map.meta_mut().name) = ("default".into(), name.clone());
            hollow.api.put(&map);
        }
        hollow.until_ready("web").await;
    };
    // The ten back-offs would add up to 75 seconds.
    tokio::time::timeout(Duration::from_secs(40), create_each).await.expect("the pod waited for its back-off");
    hollow.stop().await;
}
