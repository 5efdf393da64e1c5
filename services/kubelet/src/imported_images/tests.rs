use tempfile::TempDir;
use tonic::Code;

use super::*;
use crate::runtime::fake::Fake;

fn node() -> (ImportedImages, TempDir) {
    let root = tempfile::tempdir().unwrap();
    let pulls = Arc::new(PullRecords::open(None));
    let users = ImageUsers { pods: Box::new(Vec::new), pulls, arrived: Default::default() };
    (ImportedImages::open(root.path(), Arc::new(Fake::default()), Vec::new(), users), root)
}

fn content(text: &'static str) -> BoxStream<'static, Bytes> {
    futures::stream::iter([Bytes::from(text)]).boxed()
}

async fn import(node: &ImportedImages, text: &'static str) -> ImageCatalog {
    let response = node.import(content(text), Scope::AllNodes).await.unwrap();
    ImageCatalog { archives: vec![response.archive.unwrap()], removed_names: Vec::new() }
}

#[tokio::test]
async fn later_node_loads_only_the_imported_bytes_and_only_once() {
    let ((first, _first_root), (later, _later_root)) = (node(), node());
    let catalog = import(&first, "good").await;
    let archive = &catalog.archives[0];
    assert_eq!(later.upload(archive, content("evil")).await.unwrap_err().code(), Code::DataLoss);
    assert_eq!(later.reconcile(&catalog).await.unwrap().missing, [archive.digest.as_str()]);

    later.upload(archive, first.download(&archive.digest).unwrap()).await.unwrap();
    for is_loaded in [true, false] {
        let arrived = later.users.arrived.subscribe();
        assert!(later.reconcile(&catalog).await.unwrap().missing.is_empty());
        assert_eq!(arrived.has_changed().unwrap(), is_loaded);
    }
    assert!(first.download("../imported-images.json").is_err());
}

#[tokio::test]
async fn outdated_catalog_does_not_revert_an_import() {
    let (node, _root) = node();
    let (old, new) = (import(&node, "old").await, import(&node, "new").await);
    assert_eq!(node.reconcile(&old).await.unwrap_err().code(), Code::Aborted);
    node.reconcile(&new).await.unwrap();
    assert_eq!(Vec::from_iter(node.archives.digests()), [new.archives[0].digest.as_str()]);
}

#[tokio::test]
async fn import_without_all_layers_takes_no_space_until_it_is_packed() {
    let (node, _root) = node();
    let mut catalog = import(&node, "one layer").await;
    catalog.archives[0].size_bytes = 0;
    assert!(node.reconcile(&catalog).await.unwrap().can_adopt);
    assert!(node.archives.digests().is_empty());
    catalog.archives = vec![node.adopt().await.unwrap()];
    let report = node.reconcile(&catalog).await.unwrap();
    assert_eq!((report.can_adopt, report.stored.len()), (false, 1));
}

#[tokio::test]
async fn earlier_imports_are_adopted_but_not_pulls_or_imports_for_one_node() {
    for origin in ["earlier release", "pull", "this node"] {
        let (node, _root) = node();
        node.runtime.load_images(content("image")).await.unwrap();
        match origin {
            "pull" => node.users.pulls.pulled("docker.io/library/loaded:1", "docker.io/library/loaded", None),
            "this node" => _ = node.import(content("image"), Scope::ThisNode).await.unwrap(),
            _ => {}
        }
        let report = node.reconcile(&ImageCatalog::default()).await.unwrap();
        assert_eq!(report.can_adopt, origin == "earlier release", "{origin}");
    }
}
