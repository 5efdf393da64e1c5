//! Paced controllers against the fake API server, which starts no pods.

use api_client::Reflector;
use client_testing::FakeApi;
use controller_runtime::{Action, Controller, Key, Manager, Watches};
use jiff::Timestamp;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind,
    k8s::core::v1::{ConfigMap, Pod},
};

const PODS: usize = 300;

/// Keeps `PODS` pods while a ConfigMap exists.
struct ManyPods;

impl Controller for ManyPods {
    type Snapshot = Vec<Action>;
    const NAME: &'static str = "many-pods";
    const IS_PACED: bool = true;

    fn watches(&self, watches: Watches) -> Watches {
        watches.each::<ConfigMap>().map::<Pod>(|_, _| vec![Key::new("default", "web")])
    }

    fn observe(&self, caches: &Reflector, key: &Key, _: Timestamp) -> Option<Vec<Action>> {
        let pods = caches.cache::<Pod>().list();
        if !caches.cache::<ConfigMap>().contains(&key.namespace, &key.name) {
            return Some(pods.iter().map(|pod| Action::remove(&**pod)).collect());
        }
        let mut pod = Pod::default();
        (pod.meta_mut().namespace, pod.meta_mut().generate_name) = ("default".into(), "web-".into());
        Some(vec![Action::create(&pod); PODS.saturating_sub(pods.len())])
    }

    fn plan(actions: &Vec<Action>) -> Vec<Action> {
        actions.clone()
    }
}

#[tokio::test]
async fn paced_plan_writes_each_pod_once_although_none_starts() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let manager = Manager::new(client, process_runtime::clock::system()).with(ManyPods);
    let _running = manager.start("test", &tasks, shutdown.clone());
    let count = |verb: &str| fake.writes().iter().filter(|write| write.starts_with(verb)).count();
    let mut map = ConfigMap::default();
    (map.meta_mut().namespace, map.meta_mut().name) = ("default".into(), "web".into());
    fake.put(&map);
    fake.until("all pods exist", |fake| fake.list::<Pod>().len() >= PODS).await;
    fake.remove::<ConfigMap>("default", "web");
    fake.until("all pods are deleted", |fake| fake.list::<Pod>().is_empty()).await;
    assert_eq!((count("create pods"), count("delete pods")), (PODS, PODS));
    shutdown.trigger();
}
