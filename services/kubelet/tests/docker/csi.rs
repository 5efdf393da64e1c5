//! Volumes of a CSI driver in containers.

use objects::volume::{BLOCK, FILESYSTEM};
use process_runtime::shutdown::Shutdown;
use proto::{
    Kind,
    k8s::{
        core::v1::{
            CsiPersistentVolumeSource, PersistentVolume, PersistentVolumeClaim, PersistentVolumeClaimSpec,
            PersistentVolumeClaimStatus, PersistentVolumeClaimVolumeSource, PersistentVolumeSource,
            PersistentVolumeSpec, Pod, VolumeDevice, VolumeSource,
        },
        meta::v1::DeleteOptions,
        storage::v1::{CsiDriver, CsiDriverSpec, CsiNode},
    },
};

use crate::{
    builders::{first, named, share, volume},
    testbed::{Testbed, in_testbed, pod},
};

mod plugin_api {
    pub use kubelet::plugin_api::*;
}

#[path = "../csi_driver/mod.rs"]
mod csi_driver;

const DRIVER: &str = "folders.example.org";

/// A claim that is bound to a volume of the driver, both with this name.
fn put_claim(testbed: &Testbed, name: &str, mode: &str) -> VolumeSource {
    let claim = PersistentVolumeClaim {
        spec: Some(PersistentVolumeClaimSpec { volume_name: name.into(), ..Default::default() }),
        status: Some(PersistentVolumeClaimStatus { phase: "Bound".into(), ..Default::default() }),
        ..Default::default()
    };
    let claim = testbed.api.put(&named(claim, name));
    let csi = CsiPersistentVolumeSource { driver: DRIVER.into(), volume_handle: name.into(), ..Default::default() };
    let spec = PersistentVolumeSpec {
        persistent_volume_source: Some(PersistentVolumeSource { csi: Some(csi), ..Default::default() }),
        volume_mode: Some(mode.into()),
        claim_ref: Some(api_client::events::reference(&claim)),
        ..Default::default()
    };
    let mut disk = PersistentVolume { spec: Some(spec), ..Default::default() };
    disk.meta_mut().name = name.into();
    testbed.api.put(&disk);
    let source = PersistentVolumeClaimVolumeSource { claim_name: name.into(), read_only: false };
    VolumeSource { persistent_volume_claim: Some(source), ..Default::default() }
}

#[test]
fn a_container_has_the_files_and_devices_of_a_driver() {
    in_testbed(async |testbed: &Testbed| {
        let mut object = CsiDriver::default();
        object.meta_mut().name = DRIVER.into();
        object.spec = Some(CsiDriverSpec { attach_required: Some(false), ..Default::default() });
        testbed.api.put(&object);
        let (root, storage, shutdown) = (testbed.dir().join("plugins"), testbed.dir().join("storage"), Shutdown::new());
        let driver = csi_driver::FolderDriver::start(DRIVER, &root, &storage, &shutdown);
        testbed
            .until_api("the driver is registered", |api| {
                api.get::<CsiNode>("", "n1").and_then(|node| node.spec).is_some_and(|spec| !spec.drivers.is_empty())
            })
            .await;

        let mut web = pod("web", &[("a", "sleep 1000")]);
        share(&mut web, "files", put_claim(testbed, "files", FILESYSTEM), "/data");
        web.spec.as_mut().unwrap().volumes.push(volume("raw", put_claim(testbed, "raw", BLOCK)));
        first(&mut web).volume_devices = vec![VolumeDevice { name: "raw".into(), device_path: "/dev/raw".into() }];
        testbed.client.create(&web).await.unwrap();
        testbed.until_ready("web").await;
        let shown = testbed.shell("web", "a", "echo kept > /data/file; test -b /dev/raw && echo a device").await;
        assert_eq!(shown, "a device\n");
        assert_eq!(std::fs::read_to_string(storage.join("files/file")).unwrap(), "kept\n");

        // The driver outlives the kubelet, and the pod both.
        driver.take_calls();
        testbed.restart_kubelet().await;
        testbed.client.delete::<Pod>("default", "web", DeleteOptions::default()).await.unwrap();
        testbed.until_gone("web").await;
        let calls = driver.take_calls();
        let mut calls: Vec<&str> = calls.lines().map(|call| call.split(" for ").next().unwrap()).collect();
        calls.retain(|call| call.starts_with("un"));
        // Volumes are released concurrently, so only the calls for each volume have an order.
        calls.sort_by_key(|call| call.ends_with("raw"));
        assert_eq!(calls, ["unpublish files", "unstage files", "unpublish raw", "unstage raw"]);
        assert!(storage.join("files/file").exists());
        shutdown.trigger();
    });
}
