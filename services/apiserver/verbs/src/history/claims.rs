//! Finds the volume of a deleted claim, and decides who may take over its kept files.

use apiserver_kinds::AnyObject;
use apiserver_request::{
    RequestContext,
    status_error::{Result, StatusError},
};
use apiserver_storage::history::ObjectKey;
use objects::{
    annotation::RESTORE_VOLUME,
    volume::{Layout, local},
};
use prost::Message;
use proto::k8s::core::v1::{PersistentVolume, PersistentVolumeClaim};
use serde_json::Value;
use volume_record::RESTORE_PROVISIONER;

use super::{
    lineage::Visibility,
    node_files::Listings,
    read::encoded,
    record::{deleted_object, parts_of, unpack},
    recreate::Volume,
};
use crate::Api;

/// Users choose a claim's `volumeName`, so only the volume's own reference proves the binding.
fn was_bound(volume: &PersistentVolume, claim: &Value) -> bool {
    let reference = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref());
    reference.is_some_and(|reference| claim["metadata"]["uid"] == reference.uid)
}

impl Api {
    /// Checks that a claim asks only for the files of a claim that was deleted in the same namespace, by uid.
    ///
    /// # Errors
    /// 403, unless the user may read the history of claims in all namespaces.
    pub(crate) async fn authorize_volume_takeover(
        &self,
        user: &RequestContext,
        new: &dyn AnyObject,
        old: Option<&dyn AnyObject>,
    ) -> Result<()> {
        let meta = new.meta();
        let Some(name) = new.as_kind::<PersistentVolumeClaim>().and(meta.annotations.get(RESTORE_VOLUME)) else {
            return Ok(());
        };
        let provisioner = meta.annotations.get(RESTORE_PROVISIONER);
        let [old_name, old_provisioner] =
            [RESTORE_VOLUME, RESTORE_PROVISIONER].map(|key| old.and_then(|old| old.meta().annotations.get(key)));
        if old_name == Some(name) && (provisioner.is_none() || provisioner == old_provisioner) {
            return Ok(());
        }
        let claim = ObjectKey::new(&meta.namespace, "", "persistentvolumeclaims", &meta.name);
        let revision = self.objects.revision().await?;
        let mut visibility = Visibility::new(self, user, revision);
        if visibility.is_cluster_wide(&claim).await {
            return Ok(());
        }
        // Another provisioner would bypass the quota of its class.
        if let Some((volume, _)) = self.last_state_of_volume(name, revision).await?
            && provisioner.is_none_or(|wanted| wanted == Layout::of(&volume).provisioner())
        {
            let rows = visibility.filter(self.rows_of(&claim, revision).await?).await?;
            let mut records = self.objects.history_records(&rows);
            while let Some((row, record)) = records.next().await? {
                if deleted_object(&unpack(row, &record)).is_some_and(|deleted| was_bound(&volume, &deleted)) {
                    return Ok(());
                }
            }
        }
        let why = format!(
            "this namespace's history has no deleted claim with this name that was bound to volume {name:?}: remove \
             the annotation {RESTORE_VOLUME}, or ask a cluster administrator to set it"
        );
        Err(StatusError::forbidden(
            self.find("", &claim.plural).ok_or_else(StatusError::unknown_resource)?,
            &meta.name,
            &why,
        ))
    }

    /// `None` if the claim named no volume.
    pub(super) async fn volume_of_deleted_claim(
        &self,
        key: &ObjectKey,
        claim: &Value,
        listings: &mut Listings,
        revision: i64,
    ) -> Result<Option<Volume>> {
        let Some(name) = claim["spec"]["volumeName"].as_str() else { return Ok(None) };
        let Some((volume, exists)) = self.last_state_of_volume(name, revision).await? else {
            return Ok(Some(Volume::Lost));
        };
        let is_retained = volume.spec.as_ref().is_some_and(|spec| spec.persistent_volume_reclaim_policy != "Delete");
        Ok(Some(match (is_retained, local::node(&volume)) {
            (true, _) if exists => Volume::Retained,
            (true, _) => Volume::Abandoned,
            (false, Some(node)) if was_bound(&volume, claim) => {
                let mut names = self.later_directories(key, name, revision).await?;
                names.extend(local::directory(&volume).map(str::to_owned));
                let files = listings.find(self, node, &names, exists).await;
                Volume::Folder { node: node.to_owned(), files, layout: Layout::of(&volume) }
            }
            (false, _) => Volume::Lost,
        }))
    }

    /// The names that a volume's directory got when its claim was restored, and then deleted again.
    async fn later_directories(&self, claim: &ObjectKey, volume: &str, revision: i64) -> Result<Vec<String>> {
        let rows = self.rows_of(claim, revision).await?;
        let (mut records, mut volumes) = (self.objects.history_records(&rows), vec![volume.to_owned()]);
        while let Some((row, record)) = records.next().await? {
            let Some(deleted) = deleted_object(&unpack(row, &record)) else { continue };
            if volumes.iter().any(|name| deleted["metadata"]["annotations"][RESTORE_VOLUME] == *name) {
                volumes.extend(deleted["spec"]["volumeName"].as_str().map(str::to_owned));
            }
        }
        Ok(volumes[1..].iter().map(|name| local::directory_name(&claim.namespace, &claim.name, name)).collect())
    }

    /// The volume, and whether it still exists.
    async fn last_state_of_volume(&self, name: &str, revision: i64) -> Result<Option<(PersistentVolume, bool)>> {
        if let Some(present) = self.objects.read::<PersistentVolume>("", name).await? {
            return Ok(Some((present, true)));
        }
        let key = ObjectKey::new("", "", "persistentvolumes", name);
        let info = self.find("", &key.plural).ok_or_else(StatusError::unknown_resource)?;
        // A terminating volume can still fail over.
        let mut last_node = None;
        for row in self.rows_of(&key, revision).await?.iter().rev() {
            let change = self.change_of(row).await?;
            let [_, after] = parts_of(&change);
            last_node = last_node.or(after["metadata"]["labels"][local::NODE].as_str().map(Value::from));
            if let Some(mut deleted) = deleted_object(&change) {
                if let Some(node) = last_node {
                    deleted["metadata"]["labels"][local::NODE] = node;
                }
                return Ok(PersistentVolume::decode(encoded(info, &deleted)?.raw).ok().map(|volume| (volume, false)));
            }
        }
        Ok(None)
    }
}
