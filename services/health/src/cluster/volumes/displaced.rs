//! Claims whose files are being moved, have been moved, or are stranded. A restore would lose writes in all these cases.

use objects::volume::{
    local,
    moves::{STRANDED, Stage, fence_of},
};
use proto::{Kind as _, k8s::core::v1::PersistentVolumeClaim};
use shell_command::command;

use super::{Located, Problem, adopt, error, purge, warning};
use crate::inventory::{Inventory, full_name};

/// A directory that the problem names is removed from `orphans`.
pub(super) fn check(
    inventory: &Inventory,
    claim: &PersistentVolumeClaim,
    orphans: &mut Vec<Located>,
) -> Option<Problem> {
    let (meta, name, volume) = (claim.meta(), full_name(claim), inventory.volume_of(claim)?);
    let (home, directory) = (local::node(volume)?, local::directory(volume)?);
    if let Some((_, record)) = inventory.moves().find(|(_, record)| record.has_claim(&meta.namespace, &meta.name)) {
        let what = format!("claim {name} is moving from node {} to {}", record.source, record.target);
        return Some(if record.waiting.is_empty() {
            warning(
                what,
                format!("to follow it, run `{}`", command!("stay volume move {} -n {}", meta.name, meta.namespace)),
            )
        } else {
            error(
                format!("{what}, and the move is blocked: {}", record.waiting),
                "bring both nodes online; if one is permanently lost, delete its Node to end the move",
            )
        });
    }
    // A node that did not respond may have newer files than any copy.
    inventory.nodes.get(home)?.as_ref().ok()?;
    let is_missing = inventory.directory_of(volume).is_none();
    let is_stranded = |(_, found): &Located| {
        found.name.strip_suffix(STRANDED).or_else(|| Stage::Found.original(&found.name)) == Some(directory)
    };
    if let Some(copy) = orphans.iter().position(is_stranded).map(|index| orphans.remove(index)) {
        let what = format!("claim {name} has files that were stranded in another data directory of node {}", copy.0);
        let adopt = adopt(copy, &meta.namespace, &meta.name);
        return Some(if is_missing {
            error(what, format!("the files are intact: run `{adopt}`"))
        } else {
            warning(
                what,
                format!(
                    "they may have records that its current files lack. To switch to them and keep the current files as an orphan, run `{adopt} --replace`; to delete them, run `{}`",
                    purge(copy)
                ),
            )
        });
    }
    let has_left = orphans.iter().any(|(node, found)| *node == home && is_former(&found.name, directory));
    let run = |copy: Located| format!("run `{}`", adopt(copy, &meta.namespace, &meta.name));
    if let Some(index) = orphans.iter().position(|(_, found)| is_missing && has_left && found.name == directory) {
        let newer = orphans.remove(index);
        let what =
            format!("the files for claim {name} were moved to node {}, but its volume refers to {home}", newer.0);
        return Some(error(what, run(newer)));
    }
    let (what, fence) = (format!("an unfinished move keeps pods from using claim {name}"), fence_of(volume));
    if let Some(own) = inventory.directory_of(volume) {
        return fence.map(|_| error(what, run((home, own))));
    }
    let retired = fence.map(|id| Stage::Moved.name(directory, id));
    let index = orphans.iter().position(|(node, found)| {
        *node == home
            && (Stage::Moving.original(&found.name) == Some(directory) || retired.as_ref() == Some(&found.name))
    })?;
    Some(error(
        what,
        format!(
            "node {home} has the files as the pods left them. Unless the pods have run on another node since, {}",
            run(orphans.remove(index))
        ),
    ))
}

/// Whether `name` is the source of a move of `directory`.
pub(super) fn is_former(name: &str, directory: &str) -> bool {
    [Stage::Moving, Stage::Moved].iter().any(|stage| stage.original(name) == Some(directory))
}

#[cfg(test)]
mod tests {
    use objects::volume::{PROVISIONED_BY, moves::set_fence};
    use proto::{
        forestay::node::v1::{ListVolumeDirectoriesResponse, VolumeDirectory},
        k8s::core::v1::{Node, ObjectReference, PersistentVolume},
    };

    use super::*;

    fn remedy(fence: Option<&str>, names: &[&str]) -> String {
        let mut volume = PersistentVolume::default();
        local::set_location(&mut volume, &Node::default(), "/v".to_owned());
        set_fence(&mut volume, fence);
        volume.meta_mut().annotations.insert(PROVISIONED_BY.into(), local::PROVISIONER.into());
        volume.spec.as_mut().unwrap().claim_ref = Some(ObjectReference::default());
        let directories = names.iter().map(|name| VolumeDirectory { name: (*name).to_owned(), ..Default::default() });
        let listed = ListVolumeDirectoriesResponse { directories: directories.collect(), ..Default::default() };
        let nodes = [(String::new(), Ok(listed))].into();
        let inventory = Inventory { volumes: vec![volume], nodes, ..Inventory::default() };
        let mut orphans: Vec<Located> = inventory.directories().filter(|(_, found)| found.name != "v").collect();
        check(&inventory, &PersistentVolumeClaim::default(), &mut orphans).map(|found| found.remedy).unwrap_or_default()
    }

    #[test]
    fn unfinished_move_offers_only_its_own_source() {
        assert!(remedy(Some("2"), &["v.moved-1", "v.moved-2"]).contains("adopt v.moved-2 "));
        assert!(remedy(None, &["v.moved-1", "v.moving-2"]).contains("adopt v.moving-2 "));
        assert!(remedy(Some("1"), &["v", "v.moved-1"]).contains("adopt v "));
        assert_eq!(remedy(None, &["v", "v.moved-1"]), "");
        assert_eq!(remedy(None, &["v.moved-1"]), "");
    }
}
