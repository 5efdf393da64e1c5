//! The whole life of volumes, with a driver over a real socket. The test does what the controllers do.

use api_client::Selection;
use client_testing::FakeApi;
use expect_test::expect;
use futures::FutureExt;
use kubelet_host::{plugin_api, plugin_registration};
use process_runtime::clock;
use proto::k8s::{
    core::v1::{
        AttachedVolume, Container, CsiPersistentVolumeSource, CsiVolumeSource, EphemeralContainer,
        EphemeralContainerCommon, ObjectReference, PersistentVolume, PersistentVolumeClaimSpec,
        PersistentVolumeClaimVolumeSource, PersistentVolumeSource, PersistentVolumeSpec, PodSecurityContext, Volume,
        VolumeMount, VolumeSource,
    },
    resource::Quantity,
    storage::v1::{CsiDriverSpec, CsiNode, TokenRequest, VolumeError},
};
use tonic::Status;

use super::*;
use crate::claims::ClaimedVolumes;

#[path = "../../../tests/csi_driver/mod.rs"]
mod csi_driver;

use csi_driver::FolderDriver;

const DRIVER: &str = "folders.example.org";

/// A node with a driver, without pods.
struct Testbed {
    api: FakeApi,
    client: Client,
    dir: tempfile::TempDir,
    driver: FolderDriver,
    shutdown: Shutdown,
    /// That of the kubelet.
    restart: Mutex<Shutdown>,
    tasks: Tasks,
}

impl Drop for Testbed {
    fn drop(&mut self) {
        // A test that failed leaves volumes.
        let _ = crate::unmount_below(self.dir.path());
    }
}

/// None, with a message, where nobody may mount.
async fn testbed() -> Option<Testbed> {
    if !crate::test_privileges::may_mount() {
        skips::skip("root", "mounting is not permitted");
        return None;
    }
    let (client, api) = FakeApi::start().await;
    let mut node = Node::default();
    node.meta_mut().name = "n1".into();
    api.put(&node);
    let (dir, shutdown) = (tempfile::tempdir().unwrap(), Shutdown::new());
    let driver = FolderDriver::start(DRIVER, &dir.path().join("plugins"), &dir.path().join("storage"), &shutdown);
    let restart = Mutex::new(shutdown.child());
    Some(Testbed { api, client, dir, driver, tasks: Tasks::new(), restart, shutdown })
}

impl Testbed {
    /// What a kubelet has that starts now, in place of an earlier one. `pods` are those that have files here.
    async fn kubelet(&self, pods: &[&str]) -> Arc<ClaimedVolumes> {
        self.parts(pods).await.0
    }

    async fn parts(&self, pods: &[&str]) -> (Arc<ClaimedVolumes>, Arc<CsiVolumes>) {
        let shutdown = self.shutdown.child();
        std::mem::replace(&mut *self.restart.lock(), shutdown.clone()).trigger();
        let builder = Reflector::builder(self.client.clone());
        let builder = builder.watch::<Node>(Selection::default()).watch::<CsiDriver>(Selection::default());
        let reflector = builder.start(&self.tasks, shutdown.clone());
        reflector.synced().await;
        let root = self.dir.path().join("plugins");
        let setup = Setup {
            client: self.client.clone(),
            node: "n1".into(),
            root: root.clone(),
            pods: pods.iter().map(|uid| (*uid).to_owned()).collect(),
            reflector,
            tokens: Arc::new(PodTokens::new(self.client.clone(), clock::system())),
            recorder: Recorder::start(self.client.clone(), "kubelet", "n1", &self.tasks, shutdown.clone()),
        };
        let volumes = Arc::new(CsiVolumes::open(setup).unwrap());
        let registration = volumes.start(&self.tasks, &shutdown);
        let registry = root.join("plugins_registry");
        self.tasks.spawn("registration", plugin_registration::run(registry, vec![registration], shutdown));
        let is_registered = async {
            while volumes.drivers.get(DRIVER).is_err() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), is_registered).await.expect("the driver is registered");
        let claims = ClaimedVolumes::new(self.client.clone(), "n1".into(), self.dir.path().join("local"));
        (Arc::new(claims.with_drivers(Some(volumes.clone()))), volumes)
    }

    /// The folder of a pod's files.
    fn files(&self, uid: &str) -> PathBuf {
        self.dir.path().join("pods").join(uid)
    }

    fn put_driver(&self, spec: CsiDriverSpec) {
        let mut driver = CsiDriver { spec: Some(spec), ..Default::default() };
        driver.meta_mut().name = DRIVER.into();
        self.api.put(&driver);
    }

    /// A claim "data" that is bound to the volume "disk".
    fn put_claim(&self) {
        let mut claim = PersistentVolumeClaim {
            spec: Some(PersistentVolumeClaimSpec { volume_name: "disk".into(), ..Default::default() }),
            ..Default::default()
        };
        (claim.meta_mut().namespace, claim.meta_mut().name) = ("default".into(), "data".into());
        let status = claim.status.get_or_insert_default();
        status.phase = "Bound".into();
        status.capacity = [("storage".to_owned(), Quantity { string: "1Gi".into() })].into();
        let claim = self.api.put(&claim);
        let csi = CsiPersistentVolumeSource { driver: DRIVER.into(), volume_handle: "v".into(), ..Default::default() };
        let spec = PersistentVolumeSpec {
            persistent_volume_source: Some(PersistentVolumeSource { csi: Some(csi), ..Default::default() }),
            claim_ref: Some(ObjectReference { uid: claim.meta().uid.clone(), ..Default::default() }),
            ..Default::default()
        };
        let mut volume = PersistentVolume { spec: Some(spec), ..Default::default() };
        volume.meta_mut().name = "disk".into();
        self.api.put(&volume);
    }

    fn in_use(&self) -> Vec<String> {
        self.api.get::<Node>("", "n1").unwrap().status.unwrap_or_default().volumes_in_use
    }

    /// Attaches the volume once the kubelet says that it is in use, as controller and driver do.
    async fn attach(&self) {
        self.api.until("the volume is in use", |_| self.in_use() == [unique_name(DRIVER, "v")]).await;
        let mut attachment = VolumeAttachment::default();
        attachment.meta_mut().name = attachment_name(DRIVER, "v", "n1");
        let status = attachment.status.get_or_insert_default();
        (status.attached, status.attachment_metadata) = (true, [("path".to_owned(), "/dev/x".to_owned())].into());
        self.api.put(&attachment);
        let attached = AttachedVolume { name: unique_name(DRIVER, "v"), ..Default::default() };
        self.api.edit::<Node>("", "n1", |node| node.status.get_or_insert_default().volumes_attached = vec![attached]);
    }

    async fn stop(self) {
        self.shutdown.trigger();
        self.tasks.join(Duration::from_secs(5)).await;
    }
}

fn pod(uid: &str, source: VolumeSource) -> Pod {
    let mut pod = Pod::default();
    let meta = pod.meta_mut();
    (meta.namespace, meta.name, meta.uid) = ("default".into(), format!("pod-{uid}"), uid.into());
    let spec = pod.spec.get_or_insert_default();
    spec.service_account_name = "robot".into();
    spec.volumes = vec![Volume { name: "files".into(), volume_source: Some(source) }];
    spec.containers = vec![Container { volume_mounts: vec![mount("files")], ..Default::default() }];
    pod
}

fn mount(name: &str) -> VolumeMount {
    VolumeMount { name: name.into(), ..Default::default() }
}

fn user(uid: &str) -> Pod {
    let claim = PersistentVolumeClaimVolumeSource { claim_name: "data".into(), read_only: false };
    pod(uid, VolumeSource { persistent_volume_claim: Some(claim), ..Default::default() })
}

#[tokio::test]
async fn a_volume_is_attached_staged_and_published_and_goes_back_in_reverse() {
    let Some(testbed) = testbed().await else { return };
    let kubelet = testbed.kubelet(&[]).await;
    let drivers = testbed.api.get::<CsiNode>("", "n1").unwrap().spec.unwrap().drivers;
    assert_eq!((drivers[0].node_id.as_str(), drivers[0].allocatable.as_ref().unwrap().count), ("folder-node", Some(7)));
    assert_eq!(testbed.api.get::<Node>("", "n1").unwrap().meta().labels["example.org/rack"], "r1");

    testbed.put_claim();
    let (one, two) = (user("one"), user("two"));
    tokio::join!(kubelet.available(&one, |why| panic!("{why}")), testbed.attach()).0.unwrap();
    let path = kubelet.prepare(&one, &testbed.files("one")).await.unwrap()["files"].path.clone();
    fs::write(path.join("file"), "kept").unwrap();
    let second = kubelet.prepare(&two, &testbed.files("two")).await.unwrap()["files"].path.clone();
    assert_eq!(fs::read_to_string(second.join("file")).unwrap(), "kept");
    let expected = expect![[r#"
        stage v
        publish v for one
        publish v for two
    "#]];
    expected.assert_eq(&testbed.driver.take_calls());
    assert_eq!(testbed.driver.last_published().publish_context["path"], "/dev/x");
    assert_eq!(kubelet.spaces_by_drivers("one").await["files"].capacity_bytes, 100);

    // A kubelet that was killed finds the volumes mounted.
    let kubelet = testbed.kubelet(&["one", "two"]).await;
    assert_eq!(kubelet.prepare(&one, &testbed.files("one")).await.unwrap()["files"].path, path);
    kubelet.release("one").await.unwrap();
    assert_eq!(testbed.in_use().len(), 1, "the other pod has it");
    testbed.driver.refuse_next(Status::internal("busy"));
    assert!(kubelet.release("two").await.unwrap_err().to_string().contains("rpc error: code = Internal desc = busy"));
    kubelet.release("two").await.unwrap();
    kubelet.release("two").await.unwrap();
    let expected = expect![[r#"
        unpublish v for one
        unpublish v for two
        unpublish v for two
        unstage v
    "#]];
    expected.assert_eq(&testbed.driver.take_calls());
    assert!(testbed.in_use().is_empty());
    let left = fs::read_dir(testbed.dir.path().join("plugins/pods")).unwrap().count();
    assert_eq!((left, testbed.dir.path().join("storage/v/file").exists()), (0, true));
    testbed.stop().await;
}

/// After a final error the driver may not know the volume; after others it may have mounted it.
#[tokio::test]
async fn only_what_may_be_mounted_is_unmounted() {
    let Some(testbed) = testbed().await else { return };
    testbed.put_driver(CsiDriverSpec { attach_required: Some(false), ..Default::default() });
    testbed.put_claim();
    let kubelet = testbed.kubelet(&[]).await;
    let prepare = async |uid: &str, refusal: Status| {
        testbed.driver.refuse_next(refusal);
        kubelet.prepare(&user(uid), &testbed.files(uid)).await.unwrap_err().to_string()
    };
    let refused = prepare("one", Status::not_found("no such disk")).await;
    let expected = "MountVolume.SetUp failed for volume \"disk\" : rpc error: code = NotFound desc = no such disk";
    assert_eq!(refused, expected);
    kubelet.release("one").await.unwrap();
    prepare("two", Status::unavailable("starting")).await;
    kubelet.release("two").await.unwrap();
    let expected = expect![[r#"
        stage v
        stage v
        unstage v
    "#]];
    expected.assert_eq(&testbed.driver.take_calls());
    assert!(testbed.in_use().is_empty(), "its volumes are not attached");
    testbed.stop().await;
}

#[tokio::test]
async fn a_volume_grows_when_its_claim_says_so() {
    let Some(testbed) = testbed().await else { return };
    testbed.put_driver(CsiDriverSpec { attach_required: Some(false), ..Default::default() });
    testbed.put_claim();
    let kubelet = testbed.kubelet(&[]).await;
    kubelet.prepare(&user("one"), &testbed.files("one")).await.unwrap();
    testbed.driver.take_calls();
    let sizes = |size: &str| [("storage".to_owned(), Quantity { string: size.to_owned() })].into();
    testbed.api.edit::<PersistentVolumeClaim>("default", "data", |claim| {
        let status = claim.status.as_mut().unwrap();
        status.allocated_resources = sizes("2Gi");
        status.allocated_resource_statuses.insert("storage".into(), "NodeResizePending".into());
    });
    kubelet.grow_all().await;
    kubelet.grow_all().await;
    assert_eq!(testbed.driver.take_calls(), "expand v to 2 GiB\n");
    let status = testbed.api.get::<PersistentVolumeClaim>("default", "data").unwrap().status.unwrap();
    assert_eq!((status.capacity, status.allocated_resource_statuses.len()), (sizes("2Gi"), 0));
    kubelet.release("one").await.unwrap();
    testbed.stop().await;
}

#[tokio::test]
async fn a_pods_own_volume_is_made_for_it_with_its_group_and_tokens() {
    let Some(testbed) = testbed().await else { return };
    let source = CsiVolumeSource {
        driver: DRIVER.into(),
        volume_attributes: [("size".to_owned(), "small".to_owned())].into(),
        ..Default::default()
    };
    let mut pod = pod("one", VolumeSource { csi: Some(source), ..Default::default() });
    pod.spec.as_mut().unwrap().security_context =
        Some(PodSecurityContext { fs_group: Some(4242), ..Default::default() });
    testbed.api.put(&pod);
    testbed.put_driver(CsiDriverSpec {
        volume_lifecycle_modes: vec!["Ephemeral".into()],
        pod_info_on_mount: Some(true),
        fs_group_policy: Some("File".into()),
        token_requests: vec![TokenRequest { audience: "vault".into(), expiration_seconds: None }],
        ..Default::default()
    });
    let kubelet = testbed.kubelet(&[]).await;
    let path = kubelet.prepare(&pod, &testbed.files("one")).await.unwrap()["files"].path.clone();
    assert_eq!(std::os::unix::fs::MetadataExt::gid(&fs::metadata(path).unwrap()), 4242);
    let context = testbed.driver.last_published().volume_context;
    assert_eq!((context["size"].as_str(), context["csi.storage.k8s.io/pod.name"].as_str()), ("small", "pod-one"));
    assert!(context[TOKENS].starts_with("{\"vault\":{"), "{context:?}");
    testbed.driver.take_calls();
    kubelet.release("one").await.unwrap();
    assert!(testbed.driver.take_calls().starts_with("unpublish csi-"));
    testbed.stop().await;
}

/// The pod got the files of the claim's volume through it, with the group and the mode that it chose.
#[tokio::test]
async fn a_pods_own_volume_cannot_have_the_name_of_a_persistent_one() {
    let Some(testbed) = testbed().await else { return };
    testbed.put_driver(CsiDriverSpec { attach_required: Some(false), ..Default::default() });
    testbed.put_claim();
    let kubelet = testbed.kubelet(&[]).await;
    let (mut pod, own) = (user("one"), CsiVolumeSource { driver: DRIVER.into(), ..Default::default() });
    let volume_source = Some(VolumeSource { csi: Some(own), ..Default::default() });
    pod.spec.as_mut().unwrap().volumes.push(Volume { name: "disk".into(), volume_source });
    pod.spec.as_mut().unwrap().containers[0].volume_mounts.push(mount("disk"));
    let prepared = kubelet.prepare(&pod, &testbed.files("one")).await;
    kubelet.release("one").await.unwrap();
    assert!(prepared.unwrap_err().to_string().ends_with("give this volume a different name"));
    testbed.stop().await;
}

#[tokio::test]
async fn a_volume_that_its_driver_cannot_unstage_stays_in_use_without_its_pod() {
    let Some(testbed) = testbed().await else { return };
    testbed.put_claim();
    let (kubelet, volumes) = testbed.parts(&[]).await;
    let one = user("one");
    tokio::join!(kubelet.available(&one, |why| panic!("{why}")), testbed.attach()).0.unwrap();
    // A stage without an answer leaves nothing to unpublish: the next call is the one to unstage.
    testbed.driver.refuse_next(Status::unavailable("starting"));
    kubelet.prepare(&one, &testbed.files("one")).await.unwrap_err();
    testbed.driver.refuse_next(Status::internal("busy"));
    kubelet.release("one").await.unwrap();
    assert_eq!((volumes.has_volumes("one"), testbed.in_use().len()), (false, 1));

    let (_kubelet, volumes) = testbed.parts(&[]).await;
    volumes.unstage_left().await;
    assert!(testbed.in_use().is_empty() && volumes.folders.left("n1").unwrap().is_empty());
    assert_eq!(testbed.driver.take_calls(), "stage v\nunstage v\nunstage v\n");
    testbed.stop().await;
}

#[tokio::test]
async fn a_volume_for_one_pod_is_refused_to_a_second() {
    let Some(testbed) = testbed().await else { return };
    testbed.put_driver(CsiDriverSpec { attach_required: Some(false), ..Default::default() });
    testbed.put_claim();
    let for_one = |volume: &mut PersistentVolume| {
        volume.spec.as_mut().unwrap().access_modes = vec![READ_WRITE_ONCE_POD.into()];
    };
    testbed.api.edit::<PersistentVolume>("", "disk", for_one);
    testbed.kubelet(&[]).await.prepare(&user("one"), &testbed.files("one")).await.unwrap();
    let kubelet = testbed.kubelet(&["one"]).await;
    let refused = kubelet.prepare(&user("two"), &testbed.files("two")).await.unwrap_err().to_string();
    assert!(refused.ends_with("is already in use by another pod"), "{refused}");
    kubelet.prepare(&user("one"), &testbed.files("one")).await.unwrap();
    kubelet.release("one").await.unwrap();
    kubelet.prepare(&user("two"), &testbed.files("two")).await.unwrap();
    kubelet.release("two").await.unwrap();
    testbed.stop().await;
}

#[tokio::test]
async fn a_volume_is_mounted_once_a_container_has_it() {
    let Some(testbed) = testbed().await else { return };
    testbed.put_driver(CsiDriverSpec { attach_required: Some(false), ..Default::default() });
    testbed.put_claim();
    let (kubelet, mut pod) = (testbed.kubelet(&[]).await, user("one"));
    let volume_mounts = std::mem::take(&mut pod.spec.as_mut().unwrap().containers[0].volume_mounts);
    assert!(kubelet.prepare(&pod, &testbed.files("one")).await.unwrap().is_empty());
    assert_eq!(testbed.driver.take_calls(), "");
    let ephemeral_container_common = Some(EphemeralContainerCommon { volume_mounts, ..Default::default() });
    let debugger = EphemeralContainer { ephemeral_container_common, ..Default::default() };
    pod.spec.as_mut().unwrap().ephemeral_containers.push(debugger);
    assert!(kubelet.prepare(&pod, &testbed.files("one")).await.unwrap().contains_key("files"));
    kubelet.release("one").await.unwrap();
    testbed.stop().await;
}

#[tokio::test]
async fn a_node_is_full_if_the_attacher_says_so() {
    let Some(testbed) = testbed().await else { return };
    testbed.put_driver(CsiDriverSpec { node_allocatable_update_period_seconds: Some(3600), ..Default::default() });
    testbed.put_claim();
    let (_kubelet, volumes) = testbed.parts(&[]).await;
    let volume = CsiVolume::persistent(&testbed.api.get("", "disk").unwrap(), false).unwrap();
    for (code, expected) in [(Code::Internal, false), (Code::ResourceExhausted, true)] {
        let mut attachment = VolumeAttachment::default();
        attachment.meta_mut().name = attachment_name(DRIVER, "v", "n1");
        let error = VolumeError { error_code: Some(code as i32), ..Default::default() };
        attachment.status.get_or_insert_default().attach_error = Some(error);
        testbed.api.put(&attachment);
        assert_eq!(volumes.is_exhausted(&volume).await, expected);
    }
    testbed.stop().await;
}

#[tokio::test]
async fn a_waiting_pod_learns_at_once_that_its_volume_is_attached_or_need_not_be() {
    let Some(testbed) = testbed().await else { return };
    let (_, csi) = testbed.parts(&[]).await;
    testbed.put_claim();
    let volume = CsiVolume::persistent(&testbed.api.get::<PersistentVolume>("", "disk").unwrap(), false).unwrap();
    let wait_max = Duration::from_secs(20);

    let mut changed = Box::pin(csi.attachment_changed(&volume));
    assert!(csi.attachment("one", &volume).await.is_err());
    assert!(changed.as_mut().now_or_never().is_none());
    testbed.attach().await;
    tokio::time::timeout(wait_max, changed).await.unwrap();

    let changed = csi.attachment_changed(&volume);
    testbed.put_driver(CsiDriverSpec { attach_required: Some(false), ..Default::default() });
    tokio::time::timeout(wait_max, changed).await.unwrap();
    testbed.stop().await;
}

#[tokio::test]
async fn expansion_rejected_while_in_use_is_retried_at_the_next_mount() {
    let Some(testbed) = testbed().await else { return };
    testbed.put_driver(CsiDriverSpec { attach_required: Some(false), ..Default::default() });
    testbed.put_claim();
    let kubelet = testbed.kubelet(&[]).await;
    kubelet.prepare(&user("one"), &testbed.files("one")).await.unwrap();
    testbed.driver.take_calls();
    testbed.api.edit::<PersistentVolumeClaim>("default", "data", |claim| {
        let status = claim.status.as_mut().unwrap();
        status.allocated_resources.insert("storage".into(), Quantity { string: "2Gi".into() });
        status.allocated_resource_statuses.insert("storage".into(), "NodeResizePending".into());
    });
    testbed.driver.refuse_next(Status::failed_precondition("in use"));
    kubelet.grow_all().await;
    kubelet.grow_all().await;
    kubelet.prepare(&user("two"), &testbed.files("two")).await.unwrap();
    assert_eq!(testbed.driver.take_calls(), "expand v to 2 GiB\npublish v for two\nexpand v to 2 GiB\n");
    testbed.stop().await;
}

#[tokio::test]
async fn fs_group_is_applied_again_after_a_republish() {
    let Some(testbed) = testbed().await else { return };
    let fs_group_policy = Some("File".to_owned());
    testbed.put_driver(CsiDriverSpec { attach_required: Some(false), fs_group_policy, ..Default::default() });
    testbed.put_claim();
    let ((_, csi), one) = (testbed.parts(&[]).await, user("one"));
    let volume = CsiVolume::persistent(&testbed.api.get("", "disk").unwrap(), false).unwrap();
    let path = csi.publish(&one, &volume, Some(7), &testbed.files("one")).await.unwrap();
    std::os::unix::fs::chown(&path, None, Some(0)).unwrap();
    csi.republish(&one, &volume, Some(7)).await.unwrap();
    assert_eq!(std::os::unix::fs::MetadataExt::gid(&fs::metadata(path).unwrap()), 7);
    testbed.stop().await;
}

#[tokio::test]
async fn terminating_attachment_is_not_mounted() {
    let Some(testbed) = testbed().await else { return };
    testbed.put_claim();
    let (kubelet, one) = (testbed.kubelet(&[]).await, user("one"));
    tokio::join!(kubelet.available(&one, |why| panic!("{why}")), testbed.attach()).0.unwrap();
    testbed.api.edit::<VolumeAttachment>("", &attachment_name(DRIVER, "v", "n1"), |attachment| {
        attachment.meta_mut().finalizers = vec!["example.org/attacher".into()];
        attachment.meta_mut().deletion_timestamp.get_or_insert_default().seconds = 1;
    });
    let error = kubelet.prepare(&one, &testbed.files("one")).await.unwrap_err().to_string();
    assert!(error.ends_with("is being deleted"), "{error}");
    testbed.stop().await;
}
