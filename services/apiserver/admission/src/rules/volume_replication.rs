//! The record of a replicated volume changes only by the protocol's transitions, and the volume's location follows it.

use apiserver_kinds::{AnyObject, replacement};
use apiserver_request::{status_error::Result, user::node_of};
use objects::{
    annotation::{REPLICATION, REPLICATION_DISCARDED},
    volume::{Layout, local},
};
use proto::k8s::core::v1::{Node, PersistentVolume};
use volume_record::{Record, Writer};

use crate::rule::Attempt;

const CONTROLLER: &str = "system:serviceaccount:kube-system:persistent-volume-binder";

enum Change {
    /// The request has the stored record.
    Unchanged,
    /// The request has an earlier record or none, as a saved manifest does.
    Outdated,
    Discarded,
    Transition(Record),
}

pub(super) fn applies(attempt: &Attempt<'_>, object: &dyn AnyObject) -> bool {
    let Some(volume) = object.as_kind::<PersistentVolume>() else { return false };
    volume_record::text(volume).or(attempt.old_as().and_then(volume_record::text)).is_some()
}

pub(super) async fn admit(attempt: &Attempt<'_>, object: &mut dyn AnyObject) -> Result<()> {
    let Some(volume) = object.as_kind_mut::<PersistentVolume>() else { return Ok(()) };
    let Some(old) = attempt.old_as::<PersistentVolume>() else {
        let record = parse(volume).map_err(|why| attempt.forbid(&*volume, &why))?;
        // The copies may have changed since this manifest was saved.
        let epoch = format!("{}-{}", AnyObject::meta(&*volume).name, attempt.now.seconds);
        return store(attempt, volume, &record.restored(&epoch)).await;
    };
    if replacement::is_outdated(AnyObject::meta(&*volume), old.meta()) {
        // The update is about to fail with a conflict.
        return Ok(());
    }
    let writer = match node_of(attempt.state) {
        Some(node) => Writer::Node(node),
        None if attempt.state.user == CONTROLLER => Writer::Controller,
        None => Writer::Administrator,
    };
    let change =
        if attempt.target.subresource.is_empty() { classify(writer, volume, old) } else { Ok(Change::Outdated) };
    match change.map_err(|why| attempt.forbid(old, &why))? {
        Change::Discarded => {}
        // A volume move keeps pods away through the node affinity.
        Change::Unchanged if !matches!(writer, Writer::Node(_)) => volume_record::keep_record(volume, old),
        Change::Unchanged | Change::Outdated => {
            if volume_record::text(volume) != volume_record::text(old) {
                attempt.state.notes.warn("the volume keeps its current replication record and location");
            }
            volume_record::keep_record_and_location(volume, old);
        }
        Change::Transition(record) => {
            if volume_record::text(old).is_some() {
                volume_record::keep_record_and_location(volume, old);
            }
            store(attempt, volume, &record).await?;
        }
    }
    Ok(())
}

async fn store(attempt: &Attempt<'_>, volume: &mut PersistentVolume, record: &Record) -> Result<()> {
    let objects = &attempt.cluster.objects;
    let cluster_id = objects.cluster_id().await?;
    let old = attempt.old_as::<PersistentVolume>().filter(|old| volume_record::text(old).is_some());
    if old.is_some_and(|old| volume_record::is_from_other_store(old, cluster_id)) {
        return Err(attempt.forbid(&*volume, "the replication record is being reset after a restore: try again"));
    }
    if local::node(volume) != Some(record.owner.as_str()) {
        let owner = objects.read::<Node>("", &record.owner).await?;
        let owner = owner.ok_or_else(|| attempt.forbid(&*volume, &format!("node {:?} not found", record.owner)))?;
        volume_record::locate(volume, &owner);
    }
    volume_record::write_in_store(volume, record, cluster_id);
    Ok(())
}

fn parse(volume: &PersistentVolume) -> Result<Record, String> {
    let record =
        volume_record::read(volume).ok_or_else(|| format!("the annotation {REPLICATION} is missing or invalid"))?;
    record.validate().map_err(|refusal| refusal.to_string())?;
    Ok(record)
}

fn classify(writer: Writer<'_>, new: &PersistentVolume, old: &PersistentVolume) -> Result<Change, String> {
    let is_node = matches!(writer, Writer::Node(_));
    let Some(stored) = volume_record::text(old) else {
        let sent = parse(new)?;
        let first = Record::new(&sent.epoch, sent.index, local::node(old).unwrap_or_default(), sent.size_bytes);
        return Ok(if sent == first && !is_node { Change::Transition(sent) } else { Change::Outdated });
    };
    let annotation = |key: &str| new.meta().annotations.get(key).map(String::as_str);
    match annotation(REPLICATION) {
        None if !is_node && annotation(REPLICATION_DISCARDED) == Some(stored) => Ok(Change::Discarded),
        None if !is_node => Ok(Change::Outdated),
        Some(sent) if sent == stored => {
            if Layout::of(new) != Layout::of(old)
                || (local::node(new), local::directory(new)) != (local::node(old), local::directory(old))
            {
                return Err("a replicated volume's provisioner and location cannot be edited: drain its node to switch to the other copy".to_owned());
            }
            Ok(Change::Unchanged)
        }
        _ => {
            let (sent, stored) = (parse(new)?, parse(old)?);
            if !is_node && (sent.epoch != stored.epoch || sent.counter <= stored.counter) {
                return Ok(Change::Outdated);
            }
            stored.permits(writer, &sent).map_err(|refusal| refusal.to_string())?;
            Ok(Change::Transition(sent))
        }
    }
}
