//! Growth of the attach/detach controller with the nodes of a shared volume.

use client_testing::FakeApi;
use controller_runtime::{Action, Controller, Key, Manager};
use objects::volume::{BIND_COMPLETED, csi};
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind,
    k8s::{
        core::v1::{AttachedVolume, Node, PersistentVolume, PersistentVolumeClaim, Pod, Volume},
        storage::v1::VolumeAttachment,
    },
};

use super::{Change, assert_constant, ready_node};
use crate::{
    attachdetach::Attachments,
    random_changes::Random,
    testing::{ago, labels, named, now, pod, running},
};

const DRIVER: &str = "files.example.com";

fn put_volume(fake: &FakeApi, mode: &str) {
    let mut claim: PersistentVolumeClaim = named("data");
    claim.meta_mut().annotations = labels(&[(BIND_COMPLETED, "yes")]);
    claim.spec.get_or_insert_default().volume_name = "disk".into();
    let mut volume: PersistentVolume = named("disk");
    let spec = volume.spec.get_or_insert_default();
    spec.claim_ref = Some(api_client::events::reference(&fake.put(&claim)));
    spec.access_modes = vec![mode.into()];
    let source = spec.persistent_volume_source.get_or_insert_default().csi.get_or_insert_default();
    (source.driver, source.volume_handle) = (DRIVER.into(), "disk".into());
    fake.put(&volume);
}

fn put_node(fake: &FakeApi, number: usize, is_listed: bool) {
    let mut node = ready_node(number);
    let volume = AttachedVolume { name: csi::unique_name(DRIVER, "disk"), device_path: String::new() };
    node.status.get_or_insert_default().volumes_attached.extend(is_listed.then_some(volume));
    fake.put(&node);
}

fn put_pod(fake: &FakeApi, node: usize) {
    put_consumer(fake, &format!("p{node}"), &format!("n{node}"));
}

/// Stores a pod that uses the claim "data".
pub fn put_consumer(fake: &FakeApi, name: &str, node: &str) {
    let mut pod = running(pod(name, &[]), node, "10.0.0.1");
    let mut data = Volume::default();
    data.volume_source.get_or_insert_default().persistent_volume_claim.get_or_insert_default().claim_name =
        "data".into();
    pod.spec.get_or_insert_default().volumes.push(data);
    fake.put(&pod);
}

fn attachment_name(node: usize) -> String {
    csi::attachment_name(DRIVER, "disk", &format!("n{node}"))
}

fn put_attachment(fake: &FakeApi, node: usize, is_attached: bool) {
    let mut attachment: VolumeAttachment = named(&attachment_name(node));
    // On even nodes, the attacher has not timed out yet.
    attachment.meta_mut().creation_timestamp = Some(ago([0, 3600][node % 2]));
    let spec = attachment.spec.get_or_insert_default();
    spec.node_name = format!("n{node}");
    spec.source.get_or_insert_default().persistent_volume_name = Some("disk".into());
    attachment.status.get_or_insert_default().attached = is_attached;
    fake.put(&attachment);
}

#[tokio::test]
async fn shared_volumes_read_only_changed_nodes() {
    fn bind(fake: &FakeApi, number: usize, node: &str) {
        let name = format!("p{number}");
        fake.edit("default", &name, |pod: &mut Pod| pod.spec.get_or_insert_default().node_name = node.into());
    }
    fn populate(fake: &FakeApi, size: usize) {
        put_volume(fake, "ReadWriteMany");
        put_node(fake, 5000, false);
        for node in 0..size {
            put_node(fake, node, true);
            put_pod(fake, node);
            put_attachment(fake, node, true);
            put_pod(fake, 10_000 + node);
            bind(fake, 10_000 + node, "");
        }
    }
    let changes = [
        Change::new("a pod starts on another node", |fake, _| put_pod(fake, 5000)),
        Change::new("the driver attaches the volume", |fake, _| {
            let name = attachment_name(5000);
            fake.edit("", &name, |it: &mut VolumeAttachment| it.status.get_or_insert_default().attached = true);
        }),
        Change::new("one of many unscheduled pods is bound", |fake, _| bind(fake, 10_000, "n3")),
        Change::new("a pod is deleted", |fake, _| assert!(fake.remove::<Pod>("default", "p7"))),
    ];
    assert_constant(populate, &changes).await;
}

#[tokio::test]
async fn shared_volumes_skip_waiting_nodes_and_other_pods() {
    fn populate(fake: &FakeApi, size: usize) {
        put_volume(fake, "ReadWriteMany");
        let mut spec = fake.get::<PersistentVolume>("", "disk").unwrap().spec;
        spec.get_or_insert_default().claim_ref = None;
        fake.put(&PersistentVolume { spec, ..named("same-handle") });
        for node in 0..size {
            put_node(fake, node, node == 0);
            put_pod(fake, node);
            put_attachment(fake, node, node == 0);
            put_consumer(fake, &format!("a{node}"), "n0");
        }
    }
    let changes = [
        Change::new("a pod starts beside many", |fake, _| put_consumer(fake, "new", "n0")),
        Change::new("the first pod of the node finishes", |fake, _| {
            fake.edit("default", "a0", |pod: &mut Pod| pod.status.get_or_insert_default().phase = "Succeeded".into());
        }),
        Change::new("the volume stays attached", |fake, _| {
            assert!(fake.get::<VolumeAttachment>("", &attachment_name(0)).unwrap().status.unwrap().attached);
        }),
    ];
    assert_constant(populate, &changes).await;
}

#[tokio::test]
async fn node_status_changes_read_only_changed_volumes() {
    fn populate(fake: &FakeApi, size: usize) {
        let mut node = ready_node(0);
        let status = node.status.get_or_insert_default();
        for name in (0..size).map(|number| format!("v{number}")) {
            let mut volume: PersistentVolume = named(&name);
            let spec = volume.spec.get_or_insert_default();
            spec.access_modes = vec![if name == "v2" { "ReadWriteMany" } else { "ReadWriteOnce" }.into()];
            let source = spec.persistent_volume_source.get_or_insert_default().csi.get_or_insert_default();
            (source.driver, source.volume_handle) = (DRIVER.into(), name.clone());
            fake.put(&volume);
            let mut attachment: VolumeAttachment = named(&csi::attachment_name(DRIVER, &name, "n0"));
            let spec = attachment.spec.get_or_insert_default();
            spec.node_name = "n0".into();
            spec.source.get_or_insert_default().persistent_volume_name = Some(name.clone());
            attachment.status.get_or_insert_default().attached = true;
            fake.put(&attachment);
            let name = csi::unique_name(DRIVER, &name);
            status.volumes_in_use.push(name.clone());
            status.volumes_attached.push(AttachedVolume { name, device_path: String::new() });
        }
        fake.put(&node);
    }
    fn unmount(fake: &FakeApi, volume: &str) {
        let name = csi::unique_name(DRIVER, volume);
        fake.edit("", "n0", |node: &mut Node| {
            node.status.get_or_insert_default().volumes_in_use.retain(|it| *it != name)
        });
    }
    let changes = [
        Change::new("an exclusive volume is unmounted", |fake, _| unmount(fake, "v1")),
        Change::new("a shared volume is unmounted", |fake, _| unmount(fake, "v2")),
        Change::new("only these volumes are detached", |fake, size| {
            assert_eq!(fake.list::<VolumeAttachment>().len(), size - 2);
            for volume in ["v1", "v2"] {
                assert!(fake.get::<VolumeAttachment>("", &csi::attachment_name(DRIVER, volume, "n0")).is_none());
            }
        }),
    ];
    assert_constant(populate, &changes).await;
}

#[tokio::test]
async fn conflicting_node_change_enqueues_the_writer() {
    for mode in ["ReadWriteOnce", "ReadWriteMany"] {
        let (client, fake) = FakeApi::start().await;
        put_volume(&fake, mode);
        put_node(&fake, 1, false);
        put_pod(&fake, 1);
        put_attachment(&fake, 1, true);
        let controller = Attachments::default();
        let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
        let manager = Manager::new(client, process_runtime::clock::system()).with(controller.clone());
        let running = manager.start_paused("test", &tasks, shutdown.clone());
        running.caches().reached(fake.revision()).await;
        // The write is planned but not stored, and no backoff timer is set.
        let queue = running.queue(Attachments::NAME).unwrap();
        let key = queue.get().await.unwrap();
        controller.observe(running.caches(), &key, now()).unwrap();
        queue.done(&key);
        assert!(queue.is_empty());

        fake.edit("", "n1", |node: &mut Node| node.status.get_or_insert_default().volumes_in_use.push("other".into()));
        running.caches().reached(fake.revision()).await;
        assert_eq!(running.reconcile_next().await, Some(Attachments::NAME));
        assert_eq!(fake.get::<Node>("", "n1").unwrap().status.unwrap().volumes_attached.len(), 1);
        shutdown.trigger();
        tasks.join(std::time::Duration::from_secs(10)).await;
    }
}

#[tokio::test]
async fn plans_equal_a_recount() {
    let (client, fake) = FakeApi::start().await;
    put_volume(&fake, "ReadWriteMany");
    let controller = Attachments::default();
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let manager = Manager::new(client, process_runtime::clock::system()).with(controller.clone());
    let caches = manager.start_paused("test", &tasks, shutdown.clone()).caches().clone();
    let mut random = Random::seeded();
    for step in 0..600 {
        let node = random.below(3);
        match random.below(29) {
            0 => put_volume(&fake, random.pick(&["ReadWriteMany", "ReadOnlyMany", "ReadWriteOnce"])),
            1 => _ = fake.remove::<Node>("", &format!("n{node}")),
            2..5 => _ = fake.remove::<Pod>("default", &format!("p{node}")),
            5..7 => _ = fake.remove::<VolumeAttachment>("", &attachment_name(node)),
            7..13 => put_node(&fake, node, random.below(4) > 0),
            13..19 => put_attachment(&fake, node, random.below(4) > 0),
            19 => put_consumer(&fake, "other", &format!("n{node}")),
            20..23 => {
                _ = fake.try_edit("default", "other", |pod: &mut Pod| {
                    pod.status.get_or_insert_default().phase = "Failed".into()
                })
            }
            _ => put_pod(&fake, node),
        }
        caches.reached(fake.revision()).await;
        // A new controller reads all nodes.
        let [incremental, complete] = [controller.clone(), Attachments::default()]
            .map(|it| it.observe(&caches, &Key::new("", "disk"), now()).unwrap());
        assert_eq!(incremental.unneeded, complete.unneeded, "step {step}");
        assert_eq!(Attachments::plan(&incremental), Attachments::plan(&complete), "step {step}");
    }
    // A node that has not changed is planned again at its deadline.
    put_volume(&fake, "ReadWriteMany");
    put_node(&fake, 4, false);
    put_pod(&fake, 4);
    put_attachment(&fake, 4, false);
    caches.reached(fake.revision()).await;
    let is_planned = [0, 1, 2].map(|minutes| {
        let time = now() + jiff::SignedDuration::from_mins(minutes);
        controller.observe(&caches, &Key::new("", "disk"), time).unwrap().nodes.contains_key("n4")
    });
    assert_eq!(is_planned, [true, false, true]);
    shutdown.trigger();
    tasks.join(std::time::Duration::from_secs(10)).await;
}

#[tokio::test]
async fn all_pods_of_a_node_get_events_despite_a_dry_run() {
    let (client, fake) = FakeApi::start().await;
    put_volume(&fake, "ReadWriteMany");
    put_node(&fake, 1, false);
    put_pod(&fake, 1);
    put_consumer(&fake, "other", "n1");
    let (controller, key) = (Attachments::default(), Key::new("", "disk"));
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let manager = Manager::new(client, process_runtime::clock::system()).with(controller.clone());
    let caches = manager.start_paused("test", &tasks, shutdown.clone()).caches().clone();
    let observe =
        |seconds: i64| controller.observe(&caches, &key, now() + jiff::SignedDuration::from_secs(seconds)).unwrap();
    caches.reached(fake.revision()).await;
    let attaching = observe(0);
    put_attachment(&fake, 1, false);
    caches.reached(fake.revision()).await;
    let _dry_run = observe(1);
    controller.remember(&key, &attaching, Ok(()));
    let timed_out = observe(2);
    assert!(matches!(Attachments::plan(&timed_out).as_slice(), [Action::Event(_), Action::Event(_)]));
    controller.remember(&key, &timed_out, Ok(()));
    assert!(observe(3).nodes.is_empty());
    shutdown.trigger();
    tasks.join(std::time::Duration::from_secs(10)).await;
}
