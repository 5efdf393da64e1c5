use objects::volume::{is_reachable, local};
use proto::{
    Kind,
    k8s::core::v1::{Node, PersistentVolume},
};
use volume_record::{Record, State};

use super::*;
use crate::handlers::guaranteed_update::{UpdateRequest, UpdateScope};

async fn stored(cluster: &Cluster) -> PersistentVolume {
    cluster.get("", "data").await.unwrap()
}

/// Updates the volume as a node, or as an administrator if `node` is empty.
async fn update(cluster: &mut Cluster, node: &str, volume: &PersistentVolume) -> Result<PersistentVolume> {
    // The node authorizer follows the watch cache.
    let (revision, mut heads) =
        (volume.meta().resource_version.parse::<u64>().unwrap(), cluster.api().watch_cache.subscribe());
    while cluster.api().watch_cache.head() < revision {
        heads.changed().await.unwrap();
    }
    let administrator = cluster.context.clone();
    if !node.is_empty() {
        cluster.context = RequestContext {
            user: format!("system:node:{node}"),
            groups: vec!["system:nodes".into()],
            ..Default::default()
        };
    }
    let updated = cluster.update(volume).await;
    cluster.context = administrator;
    updated
}

async fn step(cluster: &mut Cluster, node: &str, next: fn(&Record) -> Record) -> Result<PersistentVolume> {
    let mut volume = stored(cluster).await;
    let record = next(&volume_record::read(&volume).unwrap());
    volume_record::write(&mut volume, &record);
    update(cluster, node, &volume).await
}

/// A volume that node a owns and node b replicates.
async fn paired() -> Cluster {
    let mut cluster = cluster().await;
    let mut volume = named("", "data", PersistentVolume::default());
    for name in ["b", "a"] {
        let mut node = named("", name, Node::default());
        node.meta_mut().annotations.insert(local::FOLDERS.into(), format!("/{name}"));
        local::set_location(&mut volume, &cluster.create(&node).await.unwrap(), "/a/image".into());
    }
    volume.meta_mut().annotations.insert(objects::volume::PROVISIONED_BY.into(), "forestay.dev/replicated".into());
    let spec = volume.spec.as_mut().unwrap();
    spec.access_modes = vec!["ReadWriteOnce".into()];
    spec.capacity.insert("storage".into(), proto::k8s::resource::Quantity { string: "1Gi".into() });
    let mut volume = cluster.create(&volume).await.unwrap();
    volume_record::write(&mut volume, &Record::new("first", 0, "a", 1 << 30));
    cluster.update(&volume).await.unwrap();
    step(&mut cluster, "a", |record| record.claimed("a")).await.unwrap();
    step(&mut cluster, "", |record| record.with_peer(Some("b"))).await.unwrap();
    step(&mut cluster, "b", Record::with_peer_ready).await.unwrap();
    step(&mut cluster, "a", Record::joining).await.unwrap();
    step(&mut cluster, "a", Record::paired).await.unwrap();
    cluster
}

#[tokio::test]
async fn the_location_follows_a_claim_and_the_loser_changes_nothing() {
    let mut cluster = paired().await;
    let mut late = stored(&cluster).await;
    let claim = volume_record::read(&late).unwrap().claimed("a");
    volume_record::write(&mut late, &claim);
    assert_eq!(step(&mut cluster, "c", |record| record.claimed("c")).await.unwrap_err().code(), 403);
    let won = step(&mut cluster, "b", |record| record.claimed("b")).await.unwrap();
    assert_eq!(Vec::from_iter(local::holders(&won)), ["b", "a"]);
    assert!(is_reachable(&won, &[(objects::label::HOSTNAME.to_owned(), "b".to_owned())].into()));
    assert_eq!(update(&mut cluster, "a", &late).await.unwrap_err().code(), 409);
    assert_eq!(step(&mut cluster, "a", |record| record.claimed("a")).await.unwrap_err().code(), 403);
    let edits: [fn(&mut PersistentVolume); 3] = [
        volume_record::discard,
        |volume| volume.meta_mut().finalizers.push(local::FOLDER.into()),
        |volume| volume.spec.as_mut().unwrap().persistent_volume_reclaim_policy = "Delete".into(),
    ];
    for edit in edits {
        let mut edited = won.clone();
        edit(&mut edited);
        assert_eq!(update(&mut cluster, "a", &edited).await.unwrap_err().code(), 403);
    }
}

#[tokio::test]
async fn a_saved_manifest_neither_reverts_nor_drops_the_record() {
    let mut cluster = paired().await;
    let saved = stored(&cluster).await;
    let won = step(&mut cluster, "b", |record| record.claimed("b")).await.unwrap();
    let (mut bare, mut discarded) = (saved.clone(), saved.clone());
    bare.meta_mut().annotations.clear();
    volume_record::discard(&mut discarded);
    for mut manifest in [saved, bare, discarded] {
        for subresource in ["", "status"] {
            manifest.meta_mut().resource_version.clone_from(&stored(&cluster).await.meta().resource_version);
            let kept = cluster.replace(&manifest, subresource).await.unwrap();
            assert_eq!((volume_record::read(&kept), &kept.spec), (volume_record::read(&won), &won.spec));
        }
    }
    let mut current = stored(&cluster).await;
    volume_record::discard(&mut current);
    assert_eq!(volume_record::read(&cluster.update(&current).await.unwrap()), None);
}

#[tokio::test]
async fn a_record_from_another_store_permits_nothing_until_it_is_marked_as_restored() {
    let mut cluster = paired().await;
    let mut volume = stored(&cluster).await;
    let record = volume_record::read(&volume).unwrap();
    volume_record::write_in_store(&mut volume, &record, u64::MAX);
    {
        let registered = cluster.api().catalog.find("", "persistentvolumes").unwrap();
        let request = UpdateRequest {
            registered: &registered,
            namespace: "",
            name: "data",
            scope: UpdateScope::Spec,
            dry_run: false,
        };
        cluster
            .api()
            .guaranteed_update(request, |_, _| Ok(apiserver_kinds::AnyObject::duplicate(&volume)))
            .await
            .unwrap();
    }
    assert_eq!(step(&mut cluster, "a", |record| record.claimed("a")).await.unwrap_err().code(), 403);
    crate::controllers::restored_volumes::run(cluster.api()).await;
    let touched = step(&mut cluster, "a", Record::touched).await.unwrap();
    assert_eq!(volume_record::read(&touched).unwrap().state, State::Restored);
}
