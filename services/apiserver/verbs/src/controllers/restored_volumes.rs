//! After a restore, recovery or import, the record of a replicated volume may name a stale copy as its owner. Admission
//! rejects the transitions of such a record until this task has marked it as restored.

use std::time::Duration;

use apiserver_kinds::AnyObject;
use apiserver_request::status_error::Result;
use apiserver_storage::{Entry, keys};
use prost::Message;
use proto::k8s::core::v1::PersistentVolume;
use tracing::warn;

use crate::handlers::{
    Api,
    guaranteed_update::{UpdateRequest, UpdateScope},
};

const RETRY: Duration = Duration::from_secs(5);

pub(crate) async fn run(api: &Api) {
    while let Err(error) = mark_all(api).await {
        warn!(%error, "cannot check the records of replicated volumes yet, retrying");
        tokio::select! {
            () = api.shutdown.triggered() => return,
            () = tokio::time::sleep(RETRY) => {}
        }
    }
}

async fn mark_all(api: &Api) -> Result<()> {
    let Some(registered) = api.catalog.find("", "persistentvolumes") else { return Ok(()) };
    let mut volumes = Vec::new();
    let collect = |entry: &Entry| {
        volumes.extend(
            PersistentVolume::decode(entry.raw.clone()).ok().filter(|volume| volume_record::text(volume).is_some()),
        );
    };
    api.objects.for_each(&keys::resource_prefix(registered.info), 0, collect).await?;
    if volumes.is_empty() {
        return Ok(());
    }
    let cluster_id = api.objects.cluster_id().await?;
    volumes.retain(|volume| volume_record::is_from_other_store(volume, cluster_id));
    let mut result = Ok(());
    for volume in &volumes {
        let name = &volume.meta().name;
        let request =
            UpdateRequest { registered: &registered, namespace: "", name, scope: UpdateScope::Spec, dry_run: false };
        let updated = api.guaranteed_update(request, |old, _| Ok(marked(old, cluster_id))).await;
        result = result.and(updated.map(drop));
    }
    result
}

fn marked(old: &dyn AnyObject, cluster_id: u64) -> Box<dyn AnyObject> {
    let mut new = old.duplicate();
    if let Some(volume) = new.as_kind_mut::<PersistentVolume>()
        && volume_record::is_from_other_store(volume, cluster_id)
        && let Some(record) = volume_record::read(volume)
    {
        let epoch = format!("{}-{cluster_id:x}", old.meta().uid);
        volume_record::write_in_store(volume, &record.restored(&epoch), cluster_id);
    }
    new
}
