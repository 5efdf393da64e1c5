//! Built-in volumes that are missing, on a lost node, orphaned or over their size.
//!
//! The first command of each remedy deletes no files.

mod displaced;
mod replicas;

use std::{cmp::Reverse, collections::BTreeSet};

use jiff::Timestamp;
use objects::{
    annotation::RESTORE_VOLUME,
    meta::{has_finalizer, is_deleting},
    phase,
    volume::{Layout, capacity, local},
};
use proto::{
    Kind as _,
    forestay::node::v1::VolumeDirectory,
    k8s::core::v1::{Node, PersistentVolume, PersistentVolumeClaim},
};
use shell_command::{Command, command};

use super::{Cluster, Problem, error, is_ready, volume_copies::restore_advice, warning};
use crate::inventory::{Inventory, full_name, size};

/// How many directories are named as the users of a full disk.
const LARGEST_MAX: usize = 3;

/// A directory and its node.
type Located<'a> = (&'a str, &'a VolumeDirectory);

pub fn check(cluster: &Cluster, now: Timestamp) -> Vec<Problem> {
    let inventory = &cluster.examined.volumes;
    let mut orphans: Vec<Located> = inventory.directories().collect();
    orphans.retain(|(node, found)| found.deleted_seconds.is_none() && inventory.volume_in(node, found).is_none());
    let mut problems = Vec::new();
    for claim in &inventory.claims {
        let displaced = displaced::check(inventory, claim, &mut orphans);
        if let Some(problem) = displaced.or_else(|| replicas::check(cluster, claim, &mut orphans)) {
            problems.push(problem);
            continue;
        }
        problems.extend(match inventory.volume_of(claim) {
            Some(volume) => match inventory.directory_of(volume) {
                Some(_) if Layout::of(volume).is_image() => None,
                Some(directory) => over_size(claim, volume, directory),
                None if is_deleting(claim.meta()) => None,
                None => unavailable(cluster, claim, volume, &mut orphans, now),
            },
            None => without_volume(claim),
        });
    }
    orphans.retain(|(_, found)| inventory.move_of(found).is_none() && inventory.moved_claim(found).is_none());
    let mut proposed = BTreeSet::new();
    problems.extend(orphans.into_iter().map(|orphan| orphaned(inventory, orphan, &mut proposed)));
    problems
}

fn over_size(claim: &PersistentVolumeClaim, volume: &PersistentVolume, found: &VolumeDirectory) -> Option<Problem> {
    let (meta, limit, node) = (claim.meta(), capacity(volume), local::node(volume)?);
    let used = found.used_bytes.filter(|used| *used > limit.value().unsigned_abs())?;
    let what = format!("claim {} uses {} on node {node}, more than its size of {limit}", full_name(claim), size(found));
    let patch =
        format!(r#"{{"spec":{{"resources":{{"requests":{{"storage":"{}Mi"}}}}}}}}"#, used.div_ceil(1 << 20) * 2);
    let expand = command!("stay patch pvc {} -n {} -p {}", meta.name, meta.namespace, patch);
    Some(warning(
        what,
        format!(
            "claim sizes are not enforced, so the volume can fill the disk; delete files from the volume, or run `{expand}`"
        ),
    ))
}

fn without_volume(claim: &PersistentVolumeClaim) -> Option<Problem> {
    let (name, volume) = (full_name(claim), command!("{}", claim.spec.as_ref()?.volume_name));
    let remedy = "recreate the volume; for a built-in volume, find its directory with `stay volume list` and adopt it";
    let is_lost = claim.status.as_ref()?.phase == phase::claim::LOST;
    is_lost.then(|| error(format!("claim {name} has lost its PersistentVolume {volume}"), remedy))
}

/// A volume whose directory no node has listed. An orphan that is a copy of it is removed from `orphans`.
fn unavailable(
    cluster: &Cluster,
    claim: &PersistentVolumeClaim,
    volume: &PersistentVolume,
    orphans: &mut Vec<Located>,
    now: Timestamp,
) -> Option<Problem> {
    let (node, directory, name) = (local::node(volume)?, local::directory(volume)?, full_name(claim));
    let (meta, source) = (claim.meta(), volume.meta().annotations.get(RESTORE_VOLUME));
    if !has_finalizer(volume.meta(), local::FOLDER) && source.is_none() {
        return None;
    }
    let restore = |flags: Command| restore_advice(cluster, &volume.meta().uid, &name, &flags, now);
    let home = cluster.nodes.iter().find(|found| found.meta().name == node);
    let (what, remedy) = match cluster.examined.volumes.nodes.get(node) {
        Some(Ok(listed)) if listed.directories.iter().any(|deleted| deleted.name == directory) => (
            format!("the files for claim {name} are still among the deleted volumes on node {node}"),
            format!("wait for {node} to move them back; if it does not, check its log"),
        ),
        Some(Ok(listed)) => {
            let create = command!("mkdir -p -m 777 {}/{}", listed.root, directory);
            let restore = restore(Command::default());
            (
                format!("the directory for claim {name} is missing on node {node}"),
                format!(
                    "{restore}; to start with an empty volume and let its backups expire, run `{create}` on {node}"
                ),
            )
        }
        _ if home.is_some_and(is_ready) => return None,
        _ => {
            let state = if home.is_some() { "is not ready" } else { "has left the cluster" };
            let otherwise = match spare_node(cluster) {
                Some(spare) => restore(command!("--to-node {}", spare)),
                None => "add another node so that the claim can be restored to it from a backup".to_owned(),
            };
            (
                format!("the files for claim {name} are on node {node}, which {state}"),
                format!("bring {node} back online; if it is permanently lost, {otherwise}"),
            )
        }
    };
    let undone = source.map(|source| local::directory_name(&meta.namespace, &meta.name, source));
    let is_copy = |(_, orphan): &Located| orphan.name == directory || Some(&orphan.name) == undone.as_ref();
    let former = orphans.iter().position(|(_, orphan)| displaced::is_former(&orphan.name, directory));
    let Some(copy) = orphans.iter().position(is_copy).or(former).map(|index| orphans.remove(index)) else {
        return Some(error(what, remedy + &deleted_copy(&cluster.examined.volumes, claim, node).unwrap_or_default()));
    };
    let adopt = adopt(copy, &meta.namespace, &meta.name);
    if copy.0 == node && is_copy(&copy) {
        return Some(error(what, format!("the node still has the files: run `{adopt}`")));
    }
    // Another node's copy may be stale. Adopting it lets newer backups expire, whereas an orphan outlasts a restore.
    Some(error(what, format!("{remedy}. Node {} has a copy; if it is newer than the backup, run `{adopt}`", copy.0)))
}

/// A node moves back only its own volumes. A restored claim may have been moved away from `home` before it was deleted.
fn deleted_copy(inventory: &Inventory, claim: &PersistentVolumeClaim, home: &str) -> Option<String> {
    let (namespace, name) = (claim.meta().namespace.as_str(), claim.meta().name.as_str());
    let is_candidate = |(node, found): &Located| {
        *node != home
            && found.deleted_seconds.is_some()
            && local::claim_of_directory(&found.name) == Some((namespace, name))
    };
    let copy = inventory.directories().filter(is_candidate).max_by_key(|(_, found)| found.deleted_seconds)?;
    Some(format!(
        ". Node {} is keeping the files from a deleted claim with the same name until their retention period ends. If they belong to this claim and are newer than the backup, run `{}`",
        copy.0,
        adopt(copy, namespace, name)
    ))
}

/// The same for all claims, so that those of one pod stay together.
fn spare_node(cluster: &Cluster) -> Option<&str> {
    let can_hold = |node: &&Node| is_ready(node) && node.meta().annotations.contains_key(local::FOLDERS);
    let repels = |node: &&Node| node.spec.as_ref().is_some_and(|spec| spec.unschedulable || !spec.taints.is_empty());
    cluster.nodes.iter().filter(can_hold).min_by_key(repels).map(|node| node.meta().name.as_str())
}

/// `proposed` has the claims that other orphans are to get.
fn orphaned(inventory: &Inventory, orphan: Located, proposed: &mut BTreeSet<String>) -> Problem {
    let (node, directory) = orphan;
    let (namespace, former) = local::claim_of_directory(&directory.name).unwrap_or(("default", "orphan"));
    let has_volume =
        |name: &str| inventory.claim(namespace, name).and_then(|claim| inventory.volume_of(claim)).is_some();
    let mut names = std::iter::once(former.to_owned()).chain((1..u32::MAX).map(|n| format!("{former}-recovered-{n}")));
    let free =
        names.find(|name| !has_volume(name) && proposed.insert(format!("{namespace}/{name}"))).unwrap_or_default();
    let (name, size) = (command!("{}", directory.name), size(directory));
    let mut what = format!("directory {name} ({size}) on node {node} is orphaned: no volume uses it");
    let mut remedy = format!("to use its files, run `{}`", adopt(orphan, namespace, &free));
    if has_volume(former) {
        what += &format!(", and claim {namespace}/{former} now uses a different directory");
        remedy += &format!("; to switch {former} back to them, run `{} --replace`", adopt(orphan, namespace, former));
    }
    warning(what, format!("{remedy}; to delete them, run `{}`", purge(orphan)))
}

/// Adds the largest volumes of a node to a problem about its disk space.
pub fn add_largest(inventory: &Inventory, node: &str, problem: &mut Problem) {
    let is_relevant = |(own, directory): &Located| *own == node && directory.used_bytes >= Some(1 << 20);
    let mut largest: Vec<Located> = inventory.directories().filter(is_relevant).collect();
    largest.sort_by_key(|(_, directory)| Reverse(directory.used_bytes));
    let describe = |(_, directory): &Located| {
        let owner = match inventory.volume_in(node, directory).and_then(|volume| inventory.claim_of(volume)) {
            Some(claim) => format!("claim {}", full_name(claim)),
            None => format!("directory {}", command!("{}", directory.name)),
        };
        format!("{owner} ({})", size(directory))
    };
    let names: Vec<String> = largest.iter().take(LARGEST_MAX).map(describe).collect();
    if !names.is_empty() {
        problem.what += &format!("; its largest volumes are {}", names.join(", "));
    }
    if let Some(deleted) = largest.iter().find(|(_, directory)| directory.deleted_seconds.is_some()) {
        problem.remedy += &format!(
            ". `stay volume list` shows deleted volumes that are kept so that they can be restored; to free {} now, run `{}`",
            size(deleted.1),
            purge(*deleted)
        );
    }
}

fn adopt((node, directory): Located, namespace: &str, claim: &str) -> Command {
    command!("stay volume adopt {} --node {} --claim {} -n {}", directory.name, node, claim, namespace)
}

fn purge((node, directory): Located) -> Command {
    command!("stay volume purge {} --node {} --delete-files", directory.name, node)
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use objects::{
        resources::Amount,
        volume::{PROVISIONED_BY, STORAGE},
    };
    use proto::forestay::{
        cluster::v1::{Disk, Machine},
        node::v1::{ListVolumeDirectoriesResponse, VolumeCopy},
    };

    use super::*;
    use crate::cluster::{
        machines::Inspection,
        tests::{now, sound},
    };

    /// `claims` have 10Mi each, on the given node. `directories` are those of w1, with their usage in MiB.
    fn cluster(claims: &[(&str, &str)], directories: &[(&str, u64)]) -> Cluster {
        let mut cluster = sound();
        cluster.nodes[0].meta_mut().annotations.insert(local::FOLDERS.into(), "/v".into());
        let inventory = &mut cluster.examined.volumes;
        for (name, node_name) in claims.iter().copied() {
            let (mut claim, mut volume, mut node): (PersistentVolumeClaim, PersistentVolume, Node) = Default::default();
            let meta = claim.meta_mut();
            (meta.namespace, meta.name, meta.uid) = ("shop".into(), name.into(), name.into());
            node.meta_mut().name = node_name.into();
            local::set_existing_location(&mut volume, &node, format!("/v/shop_{name}_pv"));
            volume.meta_mut().annotations.insert(PROVISIONED_BY.into(), local::PROVISIONER.into());
            let spec = volume.spec.as_mut().unwrap();
            spec.claim_ref = Some(api_client::events::reference(&claim));
            spec.capacity.insert(STORAGE.into(), Amount::bytes(10 << 20).quantity());
            inventory.claims.push(claim);
            inventory.volumes.push(volume);
        }
        let directory = |(name, used): &(&str, u64)| VolumeDirectory {
            name: (*name).into(),
            used_bytes: Some(used << 20),
            deleted_seconds: name.contains("deleted").then_some(5),
        };
        let directories = directories.iter().map(directory).collect();
        inventory.nodes.insert(
            "w1".into(),
            Ok(ListVolumeDirectoriesResponse { root: "/v".into(), directories, ..Default::default() }),
        );
        cluster
    }

    fn report(cluster: &Cluster) -> String {
        let lines =
            |problem: &Problem| format!("{}: {}\n  {}\n", problem.severity.name(), problem.what, problem.remedy);
        [crate::cluster::disks::check_space(cluster, now()), check(cluster, now())]
            .iter()
            .flatten()
            .map(lines)
            .collect()
    }

    #[test]
    fn stranded_files_are_offered_instead_of_a_restore() {
        let found = report(&cluster(&[("db", "w1")], &[("shop_db_pv.stranded", 1)]));
        assert!(found.contains("`stay volume adopt shop_db_pv.stranded --node w1 --claim db -n shop`"), "{found}");
        assert!(!found.contains("restore") && !found.contains("mkdir"), "{found}");
        let found = report(&cluster(&[("db", "w1")], &[("shop_db_pv", 1), ("shop_db_pv.stranded", 1)]));
        assert!(found.contains("stranded in") && found.contains("--replace"), "{found}");
    }

    #[test]
    fn second_copy_is_reported_by_its_state_and_never_as_an_orphan() {
        let joining = volume_record::Record::new("epoch", 0, "w2", 1).with_peer(Some("w1")).joining();
        let found = |record: &volume_record::Record, has_owner: bool| {
            let mut cluster = cluster(&[("db", "w2")], &[("shop_db_pv", 11)]);
            let mut owner = cluster.nodes[0].clone();
            owner.meta_mut().name = "w2".into();
            cluster.nodes.extend(has_owner.then_some(owner));
            let inventory = &mut cluster.examined.volumes;
            let volume = &mut inventory.volumes[0];
            volume.meta_mut().annotations.insert(PROVISIONED_BY.into(), Layout::Replicated.provisioner().into());
            volume_record::write(volume, record);
            let listed = inventory.nodes.get_mut("w1").unwrap().as_mut().unwrap();
            listed.copies.push(VolumeCopy { resync_percent: Some(40), ..Default::default() });
            report(&cluster)
        };
        assert_eq!(found(&joining.paired(), true), "");
        assert!(found(&joining, true).contains("resyncing from w2; w1 reports: resync 40% done"));
        let lost = found(&joining.claimed("w2"), false);
        assert!(lost.contains("`stay volume promote db -n shop --node w1`"), "{lost}");
        assert!(!lost.contains("adopt") && !lost.contains("purge"), "{lost}");
    }

    #[test]
    fn source_of_a_move_is_not_reported() {
        assert_eq!(report(&cluster(&[("db", "w1")], &[("shop_db_pv", 1), ("shop_db_pv.moved-1", 1)])), "");
    }

    #[test]
    fn healthy_unused_and_deleted_volumes_are_not_reported() {
        let mut cluster = cluster(&[("db", "w1"), ("unused", "w1")], &[("shop_db_pv", 10), ("shop_deleted_pv", 1)]);
        cluster.examined.volumes.volumes[1].meta_mut().finalizers.clear();
        assert_eq!(report(&cluster), "");
    }

    #[test]
    fn missing_directories_and_lost_nodes_are_errors() {
        let cluster = cluster(&[("missing", "w1"), ("lost", "w9"), ("renamed", "w9")], &[("shop_renamed_pv", 1)]);
        expect![[r#"
            error: the directory for claim shop/missing is missing on node w1
              run `forestay restore --to-time now --claims shop/missing` on a master that has a backup of the claim (none is recorded); to start with an empty volume and let its backups expire, run `mkdir -p -m 777 /v/shop_missing_pv` on w1
            error: the files for claim shop/lost are on node w9, which has left the cluster
              bring w9 back online; if it is permanently lost, run `forestay restore --to-time now --claims shop/lost --to-node w1` on a master that has a backup of the claim (none is recorded)
            error: the files for claim shop/renamed are on node w9, which has left the cluster
              bring w9 back online; if it is permanently lost, run `forestay restore --to-time now --claims shop/renamed --to-node w1` on a master that has a backup of the claim (none is recorded). Node w1 has a copy; if it is newer than the backup, run `stay volume adopt shop_renamed_pv --node w1 --claim renamed -n shop`
        "#]].assert_eq(&report(&cluster));
    }

    #[test]
    fn deleted_copy_on_another_node_is_offered_to_its_claim() {
        let offer = "`stay volume adopt shop_deleted_pv --node w1 --claim deleted -n shop`";
        assert!(report(&cluster(&[("deleted", "w9")], &[("shop_deleted_pv", 1)])).contains(offer));
        assert!(!report(&cluster(&[("other", "w9")], &[("shop_deleted_pv", 1)])).contains("adopt"));
    }

    #[test]
    fn each_orphan_is_offered_a_claim_of_its_own() {
        let directories = [("shop_db_pv", 1), ("shop_db_old", 2), ("shop_new_a", 1), ("shop_new_b", 1), ("-x'; id", 1)];
        expect![[r#"
            warning: directory shop_db_old (2Mi) on node w1 is orphaned: no volume uses it, and claim shop/db now uses a different directory
              to use its files, run `stay volume adopt shop_db_old --node w1 --claim db-recovered-1 -n shop`; to switch db back to them, run `stay volume adopt shop_db_old --node w1 --claim db -n shop --replace`; to delete them, run `stay volume purge shop_db_old --node w1 --delete-files`
            warning: directory shop_new_a (1Mi) on node w1 is orphaned: no volume uses it
              to use its files, run `stay volume adopt shop_new_a --node w1 --claim new -n shop`; to delete them, run `stay volume purge shop_new_a --node w1 --delete-files`
            warning: directory shop_new_b (1Mi) on node w1 is orphaned: no volume uses it
              to use its files, run `stay volume adopt shop_new_b --node w1 --claim new-recovered-1 -n shop`; to delete them, run `stay volume purge shop_new_b --node w1 --delete-files`
            warning: directory './-x?; id' (1Mi) on node w1 is orphaned: no volume uses it
              to use its files, run `stay volume adopt './-x?; id' --node w1 --claim orphan -n default`; to delete them, run `stay volume purge './-x?; id' --node w1 --delete-files`
        "#]].assert_eq(&report(&cluster(&[("db", "w1")], &directories)));
    }

    #[test]
    fn full_disk_names_the_claim_that_is_over_its_size() {
        let mut cluster = cluster(&[("db", "w1")], &[("shop_deleted_pv", 30), ("shop_db_pv", 60)]);
        let disks = vec![Disk { path: "/".into(), capacity_bytes: 100 << 20, ..Disk::default() }];
        let inspection = Inspection { machine: Machine { disks, ..Machine::default() }, ahead_millis: 0..=0 };
        cluster.examined.nodes.insert("w1".into(), Ok(inspection));
        expect![[r#"
            error: the disk on w1 is full: / has 0 of 100 MiB free; its largest volumes are claim shop/db (60Mi), directory shop_deleted_pv (30Mi)
              delete files or unused images on that machine, or expand the disk; running processes will recover without a restart. `stay volume list` shows deleted volumes that are kept so that they can be restored; to free 30Mi now, run `stay volume purge shop_deleted_pv --node w1 --delete-files`
            warning: claim shop/db uses 60Mi on node w1, more than its size of 10Mi
              claim sizes are not enforced, so the volume can fill the disk; delete files from the volume, or run `stay patch pvc db -n shop -p '{"spec":{"resources":{"requests":{"storage":"120Mi"}}}}'`
        "#]].assert_eq(&report(&cluster));
    }
}
