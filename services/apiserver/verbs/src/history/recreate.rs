//! What has to differ when a deleted object is created again. Pure.

use apiserver_storage::history::ObjectKey;
use objects::{annotation, label, volume::Layout};
use proto::forestay::api::v1::{KeptFiles, Target};
use serde_json::Value;
use volume_record::RESTORE_PROVISIONER;

use super::{difference::remove_annotations, node_files::Files};

/// Most of their spec can never change, so one that exists again is left alone.
pub fn is_immutable(object: &ObjectKey) -> bool {
    [("", "persistentvolumeclaims"), ("", "persistentvolumes"), ("", "pods"), ("batch", "jobs")]
        .iter()
        .any(|(group, plural)| object.is(group, plural))
}

/// Whether the object runs to completion, so that restoring it would repeat its work.
pub fn runs_once(key: &ObjectKey, object: &Value) -> bool {
    key.is("batch", "jobs")
        || (key.is("", "pods") && matches!(object["spec"]["restartPolicy"].as_str(), Some("Never" | "OnFailure")))
}

fn remove(object: &mut Value, pointer: &str, names: &[&str]) {
    if let Some(fields) = object.pointer_mut(pointer).and_then(Value::as_object_mut) {
        fields.retain(|name, _| !names.contains(&name.as_str()));
    }
}

/// Removes what the server has assigned. Returns the owners, which are gone or have other uids by now.
pub fn as_new(key: &ObjectKey, object: &mut Value) -> Vec<String> {
    let owners = object["metadata"]["ownerReferences"].as_array().into_iter().flatten();
    let owners =
        owners.filter_map(|owner| Some(format!("{} {}", owner["kind"].as_str()?, owner["name"].as_str()?))).collect();
    if key.is("", "namespaces") {
        object["metadata"]["annotations"][annotation::RESTORED_FROM] = object["metadata"]["uid"].clone();
    }
    remove(object, "/metadata", &["uid", "creationTimestamp", "ownerReferences"]);
    if key.is("", "pods") {
        remove(object, "/spec", &["nodeName", "ephemeralContainers"]);
    }
    if key.is("batch", "jobs") && object["spec"]["manualSelector"] != true {
        remove(object, "/spec", &["selector"]);
        for labels in ["/metadata/labels", "/spec/template/metadata/labels"] {
            remove(object, labels, &[label::CONTROLLER_UID, label::LEGACY_CONTROLLER_UID]);
        }
    }
    owners
}

/// Makes an earlier object of the same name a state of the present one.
pub fn as_state_of(key: &ObjectKey, earlier: &mut Value, present: &Value) {
    let addresses: &[&str] = if key.is("", "services") { &["clusterIP", "clusterIPs"] } else { &[] };
    for (part, names) in [("metadata", &["uid", "creationTimestamp", "ownerReferences"][..]), ("spec", addresses)] {
        let Some(fields) = earlier.get_mut(part).and_then(Value::as_object_mut) else { continue };
        for name in names {
            match present[part].get(name) {
                Some(value) => fields.insert((*name).to_owned(), value.clone()),
                None => fields.shift_remove(*name),
            };
        }
    }
}

/// What has become of the volume of a deleted claim.
pub enum Volume {
    /// Its reclaim policy has left it.
    Retained,
    /// It was deleted all the same, without its files.
    Abandoned,
    /// A built-in one, whose files this node keeps for a while.
    Folder {
        node: String,
        files: Files,
        layout: Layout,
    },
    Lost,
}

impl Volume {
    /// Whether the restored claim gets an empty volume.
    pub fn is_lost(&self) -> bool {
        matches!(self, Self::Abandoned | Self::Lost | Self::Folder { files: Files::Gone, .. })
    }

    /// Whether an undo is enough to get the files back.
    pub fn is_restorable(&self) -> bool {
        matches!(self, Self::Retained | Self::Folder { files: Files::Kept(_) | Files::Unreported, .. })
    }

    pub fn kept_files(&self, claim: Target) -> Option<KeptFiles> {
        let (node, until, unverified) = match self {
            Self::Folder { node, files: Files::Kept(until), .. } => (node, *until, false),
            Self::Folder { node, files: Files::Unreachable, .. } => (node, None, true),
            _ => return None,
        };
        Some(KeptFiles { target: Some(claim), node: node.clone(), until, unverified })
    }
}

/// Unbinds a claim. Returns what the user has to know.
pub fn unbind(claim: &mut Value, volume: &Volume) -> String {
    let name = claim["spec"]["volumeName"].as_str().unwrap_or_default().to_owned();
    remove_annotations(
        claim,
        &[
            annotation::BIND_COMPLETED,
            annotation::BOUND_BY_CONTROLLER,
            annotation::SELECTED_NODE,
            annotation::RESTORE_VOLUME,
            RESTORE_PROVISIONER,
        ],
    );
    if !matches!(volume, Volume::Retained) {
        remove(claim, "/spec", &["volumeName"]);
    }
    match volume {
        Volume::Retained => format!(
            "will wait for its retained volume: run kubectl patch pv {name} --type json -p '[{{\"op\":\"remove\",\"path\":\"/spec/claimRef/uid\"}}]'"
        ),
        Volume::Folder { node, files: Files::Gone, .. } => {
            format!("gets an empty volume: its files are gone from node {node}, and only a backup can restore them")
        }
        Volume::Folder { node, files, layout } => {
            let annotations = &mut claim["metadata"]["annotations"];
            annotations[annotation::SELECTED_NODE] = node.as_str().into();
            annotations[annotation::RESTORE_VOLUME] = name.into();
            if layout.is_image() {
                annotations[RESTORE_PROVISIONER] = layout.provisioner().into();
            }
            match files {
                Files::Kept(_) => format!("gets its files back from node {node}"),
                Files::Displaced => format!(
                    "waits for its files, which are orphaned or in use on node {node}: an administrator can assign them with `stay volume adopt`"
                ),
                Files::Unreachable => format!(
                    "may not get its files back, because node {node} did not respond: its pods stay Pending until that node provides the files"
                ),
                Files::Unreported | Files::Gone => format!(
                    "gets its files back if node {node} still has them, which the node did not confirm; otherwise, its pods stay Pending"
                ),
            }
        }
        Volume::Abandoned => {
            format!(
                "gets an empty volume: the files in volume {name} are left in place because of that volume's reclaim policy"
            )
        }
        Volume::Lost => format!("gets an empty volume: the files in volume {name} cannot be restored"),
    }
}
