use std::{fs, time::Duration};

use client_testing::fake::FakeApi;
use objects::{
    annotation::RESTORE_VOLUME,
    volume::{PROVISIONED_BY, local},
};
use proto::{
    Kind,
    k8s::core::v1::{Node, ObjectReference, PersistentVolume},
};

use super::*;

const RETENTION: i64 = 100;

/// A volume of the claim shop/db on node n1 that no pod has used.
pub fn volume(name: &str) -> PersistentVolume {
    let mut volume = PersistentVolume::default();
    volume.meta_mut().name = name.into();
    volume.meta_mut().annotations.insert(PROVISIONED_BY.into(), local::PROVISIONER.into());
    let spec = volume.spec.get_or_insert_default();
    spec.persistent_volume_reclaim_policy = "Delete".into();
    spec.claim_ref = Some(ObjectReference { namespace: "shop".into(), name: "db".into(), ..Default::default() });
    at(volume, &format!("shop_db_{name}"))
}

pub fn at(mut volume: PersistentVolume, directory: &str) -> PersistentVolume {
    let mut node = Node::default();
    node.meta_mut().name = "n1".into();
    local::set_location(&mut volume, &node, format!("/elsewhere/{directory}"));
    volume
}

/// The volume that an undo creates for the deleted volume `source`.
pub fn undone(name: &str, source: &str) -> PersistentVolume {
    let mut volume = volume(name);
    volume.meta_mut().annotations.insert(RESTORE_VOLUME.into(), source.into());
    volume
}

fn deleted(mut volume: PersistentVolume) -> PersistentVolume {
    volume.meta_mut().finalizers.push(local::FOLDER.into());
    volume.meta_mut().deletion_timestamp.get_or_insert_default().seconds = 1;
    volume
}

struct Fixture {
    api: FakeApi,
    data: VolumeData,
    _root: tempfile::TempDir,
}

impl Fixture {
    /// Each directory gets a file that holds its first path.
    async fn new(directories: &[&str]) -> Self {
        let (root, (client, api)) = (tempfile::tempdir().unwrap(), FakeApi::start().await);
        for directory in directories {
            fs::create_dir_all(root.path().join(directory)).unwrap();
            fs::write(root.path().join(directory).join("origin"), directory).unwrap();
        }
        Self { api, data: VolumeData { client, node: "n1".into(), root: root.path().to_owned() }, _root: root }
    }

    /// Replaces the cluster's volumes, reconciles, and describes the disk.
    async fn with(&self, volumes: &[PersistentVolume], now: i64) -> String {
        for old in self.api.list::<PersistentVolume>() {
            self.api.remove::<PersistentVolume>("", &old.meta().name);
        }
        self.reconcile(volumes.iter().map(|volume| self.api.put(volume)).collect(), now).await.unwrap();
        self.disk()
    }

    async fn reconcile(&self, cached: Vec<PersistentVolume>, now: i64) -> anyhow::Result<bool> {
        let outcome = self.data.reconcile(cached, Duration::from_secs(RETENTION.unsigned_abs()), now).await?;
        assert!(outcome.failures.is_empty(), "{:?}", outcome.failures);
        self.data.remove_expired().await
    }

    fn disk(&self) -> String {
        let root = &self.data.root;
        let describe = |directory: &Directory| {
            let origin = fs::read_to_string(directory.path(root).join("origin")).unwrap();
            format!("{}={origin}", directory.path("".as_ref()).display()).replace("shop_db_", "")
        };
        list(root).unwrap().iter().map(describe).collect::<Vec<_>>().join(" ")
    }
}

#[tokio::test]
async fn deleted_volume_is_purged_after_the_retention_and_orphan_never() {
    let node = Fixture::new(&["shop_db_a", "shop_db_b"]).await;
    assert_eq!(node.with(&[deleted(volume("a"))], 5).await, ".deleted/5-a=a b=b");
    assert_eq!(node.with(&[], 4 + RETENTION).await, ".deleted/5-a=a b=b");
    assert_eq!(node.with(&[], 5 + RETENTION).await, "b=b");
    assert_eq!(fs::read_dir(node.data.root.join(".deleted")).unwrap().count(), 0);
}

#[tokio::test]
async fn retained_bound_and_shared_directories_outlive_their_volume() {
    let node = Fixture::new(&["shop_db_a", "shop_db_b", "shop_db_c"]).await;
    let [mut retained, mut bound, shared] = ["a", "b", "c"].map(|name| deleted(volume(name)));
    retained.spec.as_mut().unwrap().persistent_volume_reclaim_policy = "Retain".into();
    bound.status.get_or_insert_default().phase = "Bound".into();
    assert_eq!(node.with(&[retained, bound, shared, at(volume("d"), "shop_db_c")], 5).await, "a=a b=b c=c");
}

#[tokio::test]
async fn restored_volume_gets_its_directory_back_without_a_pod() {
    let node = Fixture::new(&["shop_db_a"]).await;
    node.with(&[deleted(volume("a"))], 5).await;
    assert_eq!(node.with(&[volume("a")], 1000).await, "a=a");
}

#[tokio::test]
async fn restored_volume_finds_files_that_undos_have_moved() {
    let node = Fixture::new(&["shop_db_a"]).await;
    assert_eq!(node.with(&[deleted(volume("a")), undone("b", "a")], 5).await, "b=a");
    assert_eq!(node.with(&[deleted(volume("b")), undone("c", "b")], 6).await, "c=a");
    assert_eq!(node.with(&[volume("a"), volume("c")], 7).await, "c=a", "a directory in use stays");
    for backup in ["a", "c", "b", "a", "b"] {
        assert_eq!(node.with(&[volume(backup)], 8).await, format!("{backup}=a"));
    }
    node.with(&[deleted(volume("b"))], 9).await;
    assert_eq!(node.with(&[volume("c")], 1000).await, "c=a");
}

#[tokio::test]
async fn undo_by_an_older_kubelet_is_recorded() {
    let node = Fixture::new(&["shop_db_b"]).await;
    node.with(&[undone("b", "a")], 5).await;
    assert_eq!(node.with(&[volume("a")], 6).await, "a=b");
}

#[tokio::test]
async fn undo_gets_neither_orphans_nor_files_of_other_claims() {
    let node = Fixture::new(&["shop_db_a", ".deleted/5-other_db_b"]).await;
    let before = node.disk();
    assert_eq!(node.with(&[undone("x", "a"), undone("y", "b"), undone("z", "../5-other_db_b")], 6).await, before);
}

#[tokio::test]
async fn undo_finds_an_adopted_directory() {
    let node = Fixture::new(&["shop_db_a", "shop_db_old"]).await;
    node.with(&[deleted(at(volume("a"), "shop_db_old"))], 5).await;
    assert_eq!(node.with(&[undone("b", "a")], 6).await, "a=a b=old");
}

#[tokio::test]
async fn deleted_files_become_an_orphan_if_their_volume_has_others() {
    let node = Fixture::new(&["shop_db_a", ".deleted/5-shop_db_a"]).await;
    assert_eq!(node.with(&[volume("a")], 1000).await, "a=a a.5=.deleted/5-a");
}

#[tokio::test]
async fn catching_up_recovers_directories_and_expires_none() {
    let node = Fixture::new(&[".deleted/5-shop_db_a", ".deleted/5-shop_db_b"]).await;
    node.api.put(&volume("a"));
    node.data.catch_up().await.unwrap();
    assert_eq!(node.disk(), "a=.deleted/5-a .deleted/5-b=.deleted/5-b");
}

#[tokio::test]
async fn stale_cache_deletes_nothing() {
    let node = Fixture::new(&["shop_db_a", ".deleted/5-shop_db_b"]).await;
    node.api.put(&volume("a"));
    node.api.put(&volume("b"));
    node.reconcile(vec![deleted(volume("a"))], 1000).await.unwrap();
    assert_eq!(node.disk(), "a=a b=.deleted/5-b");
}

#[tokio::test]
async fn nothing_expires_while_the_api_server_cannot_be_asked() {
    let Fixture { api, data, _root } = Fixture::new(&[".deleted/5-shop_db_a"]).await;
    drop(api);
    tokio::time::pause();
    assert!(data.reconcile(Vec::new(), Duration::ZERO, 1000).await.is_err());
    assert!(data.remove_expired().await.unwrap());
}

#[tokio::test]
async fn purge_rejects_directories_that_a_volume_needs() {
    let node = Fixture::new(&["shop_db_a", ".deleted/5-shop_db_b", "shop_db_c", ".deleted/5-shop_db_d"]).await;
    node.api.put(&volume("a"));
    node.api.put(&volume("b"));
    let mut purged = Vec::new();
    for directory in list(&node.data.root).unwrap().into_iter().chain([Directory::in_place(".deleted")]) {
        purged.push(node.data.purge(directory).await.is_ok());
    }
    assert_eq!(purged, [false, false, true, true, false]);
    assert_eq!(node.disk(), "a=a .deleted/5-b=.deleted/5-b");
}

#[tokio::test]
async fn import_replaces_files_only_with_overwrite() {
    let node = Fixture::new(&["a", ".importing/new"]).await;
    let (unpacked, directory) = (node.data.root.join(".importing/new"), node.data.root.join("a"));
    import::install(&unpacked, &directory, false).unwrap_err();
    assert_eq!(node.disk(), "a=a");
    import::install(&unpacked, &directory, true).unwrap();
    assert_eq!(node.disk(), "a=.importing/new");
}

#[tokio::test]
async fn usage_is_not_measured_again_for_every_request() {
    let node = Fixture::new(&["a"]).await;
    let meter = UsageMeter::new(node.data.root.clone());
    let first = meter.usage().await;
    assert_eq!(first[&Directory::in_place("a")].inodes, 2);
    fs::write(node.data.root.join("a/more"), "").unwrap();
    assert_eq!(meter.usage().await, first);
}
