//! Local volumes on loop devices.

use std::{
    fs,
    os::unix::fs::{FileExt, MetadataExt},
    process::Command,
};

use client_testing::FakeApi;
use kubelet_pod::dns::ClusterDns;
use proto::k8s::{
    core::v1::{
        ObjectReference, PersistentVolumeClaimSpec, PersistentVolumeClaimVolumeSource, PersistentVolumeSource,
        PersistentVolumeSpec, PodSpec, Volume, VolumeMount, VolumeSource,
    },
    resource::Quantity,
};

use super::*;
use crate::{Volumes, mounts_below, unmount_below};

const DISK_BYTES: u64 = 16 << 20;

/// A node with a loop device on an empty file.
struct Testbed {
    api: FakeApi,
    client: Client,
    dir: tempfile::TempDir,
    device: PathBuf,
}

impl Drop for Testbed {
    fn drop(&mut self) {
        let _ = unmount_below(self.dir.path());
        let _ = Command::new("losetup").arg("-d").arg(&self.device).status();
    }
}

fn run(program: &str, flags: &[&str], path: &Path) -> String {
    let ended = Command::new(program).args(flags).arg(path).output().unwrap();
    assert!(ended.status.success(), "{program}: {}", String::from_utf8_lossy(&ended.stderr));
    String::from_utf8(ended.stdout).unwrap().trim().to_owned()
}

/// None, with a message, where nobody may mount.
async fn testbed() -> Option<Testbed> {
    if !crate::test_privileges::may_mount() {
        skips::skip("root", "mounting is not permitted");
        return None;
    }
    let ((client, api), dir) = (FakeApi::start().await, tempfile::tempdir().unwrap());
    let file = dir.path().join("disk");
    fs::File::create(&file).unwrap().set_len(DISK_BYTES).unwrap();
    let device = run("losetup", &["--find", "--show"], &file).into();
    Some(Testbed { api, client, dir, device })
}

impl Testbed {
    /// Binds the claim "data" to a local volume.
    fn put_claim(&self, path: &Path, fs_type: Option<&str>, options: &[&str]) {
        let spec = PersistentVolumeClaimSpec { volume_name: "disk".into(), ..Default::default() };
        let mut claim = PersistentVolumeClaim { spec: Some(spec), ..Default::default() };
        (claim.meta_mut().namespace, claim.meta_mut().name) = ("default".into(), "data".into());
        claim.status.get_or_insert_default().phase = "Bound".into();
        let uid = self.api.put(&claim).meta().uid.clone();
        let local = LocalVolumeSource { path: path.display().to_string(), fs_type: fs_type.map(str::to_owned) };
        let spec = PersistentVolumeSpec {
            persistent_volume_source: Some(PersistentVolumeSource { local: Some(local), ..Default::default() }),
            claim_ref: Some(ObjectReference { uid, ..Default::default() }),
            mount_options: options.iter().map(|option| (*option).to_owned()).collect(),
            ..Default::default()
        };
        let mut volume = PersistentVolume { spec: Some(spec), ..Default::default() };
        volume.meta_mut().name = "disk".into();
        self.api.put(&volume);
    }

    fn kubelet(&self) -> ClaimedVolumes {
        ClaimedVolumes::new(self.client.clone(), "n1".into(), self.dir.path().join("volumes"))
    }

    fn files(&self) -> Volumes {
        Volumes::new(self.dir.path().into(), ClusterDns::default(), self.dir.path().join("none"))
    }

    /// Has a kubelet that knows nothing yet mount the claim for a pod.
    async fn mount(&self, uid: &str, read_only: bool) -> Result<PodVolume, String> {
        let prepared = self.kubelet().prepare(&pod(uid, read_only), &self.files().pod_dir(uid).unwrap()).await;
        prepared.map(|volumes| volumes["files"].clone()).map_err(|error| error.to_string())
    }

    fn mounts(&self) -> usize {
        mounts_below(self.dir.path()).unwrap().len()
    }
}

fn pod(uid: &str, read_only: bool) -> Pod {
    let claim = PersistentVolumeClaimVolumeSource { claim_name: "data".into(), read_only };
    let volume_source = Some(VolumeSource { persistent_volume_claim: Some(claim), ..Default::default() });
    let volume_mounts = vec![VolumeMount { name: "files".into(), ..Default::default() }];
    let spec = PodSpec {
        volumes: vec![Volume { name: "files".into(), volume_source }],
        containers: vec![Container { volume_mounts, ..Default::default() }],
        security_context: Some(PodSecurityContext { fs_group: Some(4242), ..Default::default() }),
        ..Default::default()
    };
    let mut pod = Pod { spec: Some(spec), ..Default::default() };
    (pod.meta_mut().namespace, pod.meta_mut().uid) = ("default".into(), uid.into());
    pod
}

/// The type and the options of a mount.
fn shown(path: &Path) -> String {
    run("findmnt", &["--noheadings", "--output", "FSTYPE,OPTIONS"], path)
}

#[tokio::test]
async fn an_empty_device_is_formatted_once_shared_by_pods_and_unmounted_after_the_last() {
    let Some(testbed) = testbed().await else { return };
    testbed.put_claim(&testbed.device, None, &["noexec"]);
    assert!(testbed.mount("reader", true).await.unwrap_err().contains("cannot be formatted"));
    let (one, two) = tokio::join!(testbed.mount("one", false), testbed.mount("two", false));
    let (one, two) = (one.unwrap(), two.unwrap());
    assert!(shown(&one.path).starts_with("ext4") && shown(&one.path).contains("noexec"), "{}", shown(&one.path));
    assert_eq!(fs::metadata(&one.path).unwrap().gid(), 4242);
    fs::write(one.path.join("file"), "kept").unwrap();
    let reader = testbed.mount("reader", true).await.unwrap();
    assert!(reader.read_only && reader.path.join("file").exists() && two.path.join("file").exists());
    assert_eq!((testbed.mount("one", false).await.unwrap(), testbed.mounts()), (one, 3));

    testbed.files().remove("one").await.unwrap();
    testbed.files().discard("reader").await.unwrap();
    testbed.files().remove_written_files("two").await.unwrap();
    assert_eq!(testbed.mounts(), 0);
    let later = testbed.mount("later", false).await.unwrap();
    assert_eq!(fs::read_to_string(later.path.join("file")).unwrap(), "kept");
}

#[tokio::test]
async fn a_device_with_anything_on_it_is_not_formatted() {
    let Some(testbed) = testbed().await else { return };
    let device = fs::OpenOptions::new().write(true).open(&testbed.device).unwrap();
    let refusal = async |fs_type| {
        testbed.put_claim(&testbed.device, Some(fs_type), &[]);
        let before = fs::read(&testbed.device).unwrap();
        let refused = testbed.mount("one", false).await.unwrap_err();
        assert!(fs::read(&testbed.device).unwrap() == before, "{refused}");
        refused
    };
    assert!(refusal("../ext4").await.contains("is not a valid file system type"));
    for offset in [9000, DISK_BYTES - 4] {
        device.write_all_at(b"data", offset).unwrap();
        assert!(refusal("ext4").await.contains("is not empty"));
        device.write_all_at(&[0; 4], offset).unwrap();
    }
    run("mkswap", &[], &testbed.device);
    assert!(refusal("ext4").await.contains("mount failed"));
}

#[tokio::test]
async fn a_device_keeps_its_type_and_is_not_written_for_pods_that_only_read() {
    let Some(testbed) = testbed().await else { return };
    run("mkfs.ext3", &["-F"], &testbed.device);
    testbed.put_claim(&testbed.device, None, &[]);
    let reader = testbed.mount("reader", true).await.unwrap();
    assert!(shown(&reader.path).starts_with("ext3") && fs::write(reader.path.join("file"), "").is_err());
    assert!(testbed.mount("writer", false).await.unwrap_err().contains("is mounted read-only"));
}

#[tokio::test]
async fn a_local_folder_has_its_options_and_grows_with_its_claim() {
    let Some(testbed) = testbed().await else { return };
    let folder = testbed.dir.path().join("folder");
    fs::create_dir(&folder).unwrap();
    testbed.put_claim(&folder, None, &["noexec"]);
    let kubelet = testbed.kubelet();
    let path = kubelet.prepare(&pod("one", false), &testbed.files().pod_dir("one").unwrap()).await.unwrap()["files"]
        .path
        .clone();
    assert!(shown(&path).contains("noexec"), "{}", shown(&path));
    fs::write(path.join("file"), "").unwrap();

    let size: BTreeMap<_, _> = [("storage".to_owned(), Quantity { string: "2Gi".into() })].into();
    testbed.api.edit::<PersistentVolumeClaim>("default", "data", |claim| {
        let status = claim.status.as_mut().unwrap();
        status.allocated_resources = size.clone();
        status.allocated_resource_statuses.insert("storage".into(), "NodeResizePending".into());
    });
    kubelet.grow_all().await;
    let status = testbed.api.get::<PersistentVolumeClaim>("default", "data").unwrap().status.unwrap();
    assert_eq!((status.capacity, status.allocated_resource_statuses.len()), (size, 0));
    testbed.files().remove("one").await.unwrap();
    assert!(folder.join("file").exists());
}

#[tokio::test]
async fn read_write_once_pod_volume_waits_for_the_first_pod_to_finish() {
    let Some(testbed) = testbed().await else { return };
    testbed.put_claim(&testbed.device, None, &[]);
    testbed.api.edit("", "disk", |volume: &mut PersistentVolume| {
        volume.spec.as_mut().unwrap().access_modes = vec!["ReadWriteOncePod".into()];
    });
    let kubelet = testbed.kubelet();
    let mount = async |uid: &str| kubelet.prepare(&pod(uid, false), &testbed.files().pod_dir(uid).unwrap()).await;
    mount("one").await.unwrap();
    assert!(mount("two").await.unwrap_err().to_string().contains("ReadWriteOncePod"));
    kubelet.release("one").await.unwrap();
    mount("two").await.unwrap();
    fs::write(testbed.files().create_pod_dir("running").unwrap().join(crate::HOSTS), "").unwrap();
    mount("running").await.unwrap();
}

#[tokio::test]
async fn fs_group_is_not_applied_while_another_pod_uses_the_volume() {
    let Some(testbed) = testbed().await else { return };
    testbed.put_claim(&testbed.device, None, &[]);
    let kubelet = testbed.kubelet();
    let group_after = async |uid: &str, group: i64| {
        let mut pod = pod(uid, false);
        pod.spec.get_or_insert_default().security_context.get_or_insert_default().fs_group = Some(group);
        let volumes = kubelet.prepare(&pod, &testbed.files().pod_dir(uid).unwrap()).await.unwrap();
        fs::metadata(&volumes["files"].path).unwrap().gid()
    };
    assert_eq!((group_after("one", 11).await, group_after("two", 22).await), (11, 11));
    kubelet.release("one").await.unwrap();
    kubelet.forget("two");
    assert_eq!(group_after("three", 33).await, 33);
}

#[tokio::test]
async fn missing_block_device_is_a_failed_mapping() {
    let Some(testbed) = testbed().await else { return };
    testbed.put_claim(&testbed.dir.path().join("missing"), None, &[]);
    testbed.api.edit::<PersistentVolume>("", "disk", |volume| {
        volume.spec.as_mut().unwrap().volume_mode = Some(BLOCK.into());
    });
    let (kubelet, mut pod) = (testbed.kubelet(), pod("one", false));
    // At first, a container mounts it as a file system.
    for expected in ["FailedMount", "FailedMapVolume"] {
        let error = kubelet.prepare_volume(&pod, &spec(&pod).volumes[0], testbed.dir.path()).await.unwrap_err();
        assert_eq!(error.event_reason(), expected);
        pod.spec.as_mut().unwrap().containers[0].volume_mounts.clear();
    }
}
