//! A device plugin over real sockets.

use proto::k8s::{
    core::v1::{PodSpec, ResourceRequirements},
    resource::Quantity,
};

use super::{ledger::DeviceCount, *};
use device_plugin::{NullPlugin, RESOURCE, devices};

mod plugin_api {
    pub use crate::plugin_api::*;
}

#[path = "../../tests/device_plugin/mod.rs"]
mod device_plugin;

const WAIT_MAX: Duration = Duration::from_secs(20);

/// A pod whose containers ask for so many devices.
fn pod(uid: &str, counts: &[usize]) -> Pod {
    let container = |(index, count): (usize, &usize)| {
        let limits = [(RESOURCE.to_owned(), Quantity { string: count.to_string() })].into();
        let resources = Some(ResourceRequirements { limits, ..Default::default() });
        Container { name: format!("c{index}"), resources, ..Default::default() }
    };
    let containers = counts.iter().enumerate().map(container).collect();
    let mut pod = Pod { spec: Some(PodSpec { containers, ..Default::default() }), ..Default::default() };
    pod.meta_mut().uid = uid.into();
    pod
}

async fn until_counts(manager: &DeviceManager, capacity: usize, allocatable: usize) {
    let mut counts = manager.counts();
    let expected = DeviceCount { capacity, allocatable };
    let waited = counts.wait_for(|counts| counts.get(RESOURCE) == Some(&expected));
    let is_reached = tokio::time::timeout(WAIT_MAX, waited).await.is_ok();
    assert!(is_reached, "{expected:?}: {:?}", manager.counts().borrow());
}

#[tokio::test]
async fn a_plugin_offers_devices_and_containers_get_them() {
    let folder = tempfile::tempdir().unwrap();
    let (sockets, checkpoint) = (folder.path().join("device-plugins"), folder.path().join("devices.json"));
    let (shutdown, (changes, mut changed)) = (Shutdown::new(), mpsc::channel(8));
    let manager = Arc::new(DeviceManager::open(Some(checkpoint.clone()), changes.clone(), shutdown.clone()));
    let serving = tokio::spawn(registration::serve(sockets.clone(), manager.clone(), async {}, shutdown.clone()));
    let plain = pod("p", &[1, 2]);
    assert!(!manager.has_requests(&plain), "nobody has said that the node has these devices");

    let (list, listed) = watch::channel(devices(&["a", "b", "c"]));
    let (started, mut starts) = mpsc::unbounded_channel();
    let plugin = || NullPlugin { devices: listed.clone(), started: started.clone() };
    let first_plugin = plugin().start(&sockets).await;
    until_counts(&manager, 3, 3).await;
    let mut has_run = false;
    registration::serve(sockets.clone(), manager.clone(), async { has_run = true }, shutdown.clone()).await;
    assert!(!has_run, "a second kubelet on the machine serves nothing");

    manager.allocate(&plain).await.unwrap();
    let containers = &spec(&plain).containers;
    let first = manager.prepare(&plain, &containers[0]).await.unwrap();
    assert_eq!(first.env, [("GPUS".to_owned(), "c".to_owned())], "the plugin prefers the last one");
    assert_eq!((first.devices[0].container_path.as_str(), first.mounts[0].read_only), ("/dev/gpu-c", true));
    assert_eq!(starts.recv().await.unwrap(), ["c"]);
    let error = manager.allocate(&pod("q", &[1])).await.unwrap_err();
    assert_eq!(error, "requested number of devices unavailable for example.com/gpu. Requested: 1, Available: 0");

    // Only the pod that has the device is told.
    let mut ill = devices(&["a", "b", "c"]);
    ill[0].health = "Unhealthy".into();
    list.send_replace(ill);
    until_counts(&manager, 3, 2).await;
    assert_eq!(changed.recv().await.unwrap(), "p");
    let health = manager.health("p")["c1"][0].resources.iter().map(|one| one.health.clone()).collect::<Vec<_>>();
    assert_eq!(health, ["Unhealthy", "Healthy"]);

    // A restarted kubelet knows who has which, and waits for the plugin.
    drop(first_plugin);
    until_counts(&manager, 3, 0).await;
    assert!(manager.prepare(&plain, &containers[0]).await.unwrap_err().ends_with("to reconnect"));
    shutdown.trigger();
    serving.await.unwrap();
    let shutdown = Shutdown::new();
    let manager = Arc::new(DeviceManager::open(Some(checkpoint), changes, shutdown.clone()));
    assert_eq!(manager.counts().borrow()[RESOURCE], DeviceCount::default());
    let waiting = manager.prepare(&plain, &containers[0]).await.unwrap_err();
    assert_eq!(waiting, "no device plugin has registered example.com/gpu yet");
    tokio::spawn(registration::serve(sockets.clone(), manager.clone(), async {}, shutdown.clone()));
    list.send_replace(devices(&["a", "b", "broken", "c"]));
    let _second_plugin = plugin().start(&sockets).await;
    until_counts(&manager, 4, 4).await;
    assert_eq!(manager.prepare(&plain, &containers[0]).await.unwrap().env[0].1, "c");
    assert_eq!(manager.allocate(&pod("q", &[1])).await.unwrap_err(), "this one is broken");
    manager.retain(|uid| uid != "p");
    assert!(manager.allocate(&pod("r", &[1])).await.is_ok(), "it gets one that was freed");
    shutdown.trigger();
}

#[tokio::test]
async fn plugin_is_asked_again_after_an_unreadable_list() {
    let (folder, shutdown) = (tempfile::tempdir().unwrap(), Shutdown::new());
    let manager = Arc::new(DeviceManager::open(None, mpsc::channel(1).0, shutdown.clone()));
    tokio::spawn(registration::serve(folder.path().into(), manager.clone(), async {}, shutdown));
    let (list, listed) = watch::channel(devices(&["a"]));
    let _plugin = NullPlugin { devices: listed, started: mpsc::unbounded_channel().0 }.start(folder.path()).await;
    until_counts(&manager, 1, 1).await;
    // Larger than a gRPC message may be.
    list.send_replace(devices(&[&"x".repeat(5 << 20)]));
    until_counts(&manager, 1, 0).await;
    list.send_replace(devices(&["a", "b"]));
    tokio::time::pause();
    tokio::time::advance(RECONNECT_DELAY).await;
    tokio::time::resume();
    until_counts(&manager, 2, 2).await;
}
