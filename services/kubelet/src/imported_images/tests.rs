use futures::FutureExt;
use tempfile::TempDir;
use tonic::Code;

use super::*;
use crate::runtime::fake::Fake;

fn node() -> (ImportedImages, TempDir) {
    let root = tempfile::tempdir().unwrap();
    (ImportedImages::open(root.path(), Arc::new(Fake::default()), Vec::new(), Arc::default()), root)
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
        assert!(later.reconcile(&catalog).await.unwrap().missing.is_empty());
        assert_eq!(later.arrived.notified().now_or_never().is_some(), is_loaded);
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
