//! Stores the record of a replicated volume on its PersistentVolume (docs/design/0110).
//!
//! A client calls [`write()`] with one transition, and updates the volume with its resourceVersion. The API server checks the
//! transition, and points the path and the node affinity at the owner.

pub mod condition;

use std::collections::BTreeMap;

use objects::{
    annotation::{REPLICATION, REPLICATION_DISCARDED, REPLICATION_STORE},
    volume::{Layout, PROVISIONED_BY, local},
};
use proto::{
    Kind,
    k8s::core::v1::{Node, PersistentVolume},
};
pub use volume_protocol::{CopyId, INDEX_COUNT, Record, Refusal, State, Writer};

/// An annotation of an undone claim: the provisioner of its deleted image, which a conversion may have changed.
pub const RESTORE_PROVISIONER: &str = "forestay.dev/restore-provisioner";

/// `None` if the volume is not replicated, has no record yet, or has one that this version cannot read.
pub fn read(volume: &PersistentVolume) -> Option<Record> {
    serde_json::from_str(text(volume)?).ok()
}

/// The record as it is stored.
pub fn text(volume: &PersistentVolume) -> Option<&str> {
    volume.meta().annotations.get(REPLICATION).filter(|_| Layout::of(volume) == Layout::Replicated).map(String::as_str)
}

/// Sets the record, and the labels by which its nodes find the volume.
pub fn write(volume: &mut PersistentVolume, record: &Record) {
    let meta = volume.meta_mut();
    meta.annotations.insert(REPLICATION.to_owned(), serde_json::to_string(record).unwrap_or_default());
    meta.annotations.remove(REPLICATION_DISCARDED);
    set(&mut meta.labels, local::NODE, Some(&record.owner));
    set(&mut meta.labels, local::PEER, record.peer.as_ref());
}

/// Gives up the record and the second copy, so that the same update can change the volume's location or layout. If the
/// volume stays replicated, the controller starts over from the image at that location. Nodes may not do this.
pub fn discard(volume: &mut PersistentVolume) {
    let meta = volume.meta_mut();
    if let Some(record) = meta.annotations.remove(REPLICATION) {
        meta.annotations.insert(REPLICATION_DISCARDED.to_owned(), record);
        meta.annotations.remove(REPLICATION_STORE);
        meta.labels.remove(local::PEER);
    }
}

/// Points the volume's path and node affinity at `owner`.
pub fn locate(volume: &mut PersistentVolume, owner: &Node) {
    let root = owner.meta().annotations.get(local::FOLDERS).map_or("", String::as_str);
    let path = format!("{root}/{}", local::directory(volume).unwrap_or_default());
    local::set_location(volume, owner, path);
}

/// Copies the record, and the labels and annotations that belong to it, from `stored`.
pub fn keep_record(volume: &mut PersistentVolume, stored: &PersistentVolume) {
    let meta = volume.meta_mut();
    for key in [REPLICATION, REPLICATION_DISCARDED, REPLICATION_STORE, PROVISIONED_BY] {
        set(&mut meta.annotations, key, stored.meta().annotations.get(key));
    }
    for key in [local::NODE, local::PEER] {
        set(&mut meta.labels, key, stored.meta().labels.get(key));
    }
}

/// Like [`keep_record`], with the path and the node affinity.
pub fn keep_record_and_location(volume: &mut PersistentVolume, stored: &PersistentVolume) {
    keep_record(volume, stored);
    if let Some(stored) = &stored.spec {
        let spec = volume.spec.get_or_insert_default();
        spec.node_affinity.clone_from(&stored.node_affinity);
        spec.persistent_volume_source.clone_from(&stored.persistent_volume_source);
    }
}

/// Whether the record was written to a store with another cluster id, so that later changes of it may have been lost.
pub fn is_from_other_store(volume: &PersistentVolume, cluster_id: u64) -> bool {
    volume.meta().annotations.get(REPLICATION_STORE).is_some_and(|id| *id != format!("{cluster_id:x}"))
}

/// [`write()`] for the API server.
pub fn write_in_store(volume: &mut PersistentVolume, record: &Record, cluster_id: u64) {
    write(volume, record);
    volume.meta_mut().annotations.insert(REPLICATION_STORE.to_owned(), format!("{cluster_id:x}"));
}

/// Whether the second copy is catching up, or is about to.
pub fn is_resyncing(record: &Record) -> bool {
    record.state == State::Joining || (record.state == State::Alone && record.peer_ready)
}

fn set(map: &mut BTreeMap<String, String>, key: &str, value: Option<&String>) {
    match value {
        Some(value) => map.insert(key.to_owned(), value.clone()),
        None => map.remove(key),
    };
}
