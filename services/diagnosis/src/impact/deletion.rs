//! A deletion: what goes with the named objects, and what their controllers create again.

use std::collections::{BTreeMap, BTreeSet};

use api_client::{Target, target, target_of};
use objects::{
    annotation::CONFIG_MIRROR,
    custom_resource,
    meta::controller_of,
    pod::{is_live, spec},
};
use proto::{
    Kind, Resource,
    k8s::{
        apiextensions::v1::CustomResourceDefinition,
        batch::v1::CronJob,
        core::v1::{Event, Namespace, Node, PersistentVolumeClaim, Pod},
        meta::v1::ObjectMeta,
    },
};

use super::{
    trial::{Trial, is_of_node},
    users,
};
use crate::{report::ObjectRef, snapshot::Snapshot};

/// By their uids.
type Objects<'a> = BTreeMap<&'a str, (ObjectRef, &'a ObjectMeta)>;

fn by_uid<'a>(objects: impl IntoIterator<Item = (ObjectRef, &'a ObjectMeta)>) -> Objects<'a> {
    objects.into_iter().map(|(object, meta)| (meta.uid.as_str(), (object, meta))).collect()
}

fn names_of<K: Resource>(targets: &[Target]) -> Vec<String> {
    let own = targets.iter().filter(|one| one.group == K::GROUP && one.resource == K::PLURAL);
    own.map(|one| one.name.clone()).collect()
}

/// All that may depend on the targets: the objects of their namespaces, or of all for a target that has none.
fn candidates<'a>(snapshot: &'a Snapshot, targets: &[Target]) -> Objects<'a> {
    let is_namespace =
        |one: &Target| *one == Target { version: one.version.clone(), ..target::<Namespace>("", &one.name) };
    let namespaces: BTreeSet<&String> =
        targets.iter().map(|one| if is_namespace(one) { &one.name } else { &one.namespace }).collect();
    // Events are about what is deleted, and no loss.
    let resources = snapshot.resources().iter().filter(|resource| resource.resource != Event::PLURAL);
    let lists = resources.flat_map(|resource| {
        namespaces.iter().map(|namespace| Target { namespace: String::clone(namespace), ..resource.clone() })
    });
    by_uid(lists.flat_map(|list| snapshot.metadata(&list)))
}

/// The targets, and what a namespace, node or definition among them takes along.
fn roots<'a>(snapshot: &'a Snapshot, targets: &[Target], candidates: &Objects<'a>) -> Objects<'a> {
    let mut found = by_uid(targets.iter().flat_map(|one| snapshot.metadata(one)));
    let namespaces = names_of::<Namespace>(targets);
    found.extend(by_uid(candidates.values().filter(|(object, _)| namespaces.contains(&object.namespace)).cloned()));
    let nodes = names_of::<Node>(targets);
    if !nodes.is_empty() {
        let pods = snapshot.list::<Pod>("").unwrap_or_default().into_iter();
        let pods = pods.filter(|pod| nodes.contains(&spec(pod).node_name));
        found.extend(by_uid(pods.map(|pod| (ObjectRef::of(&**pod), pod.meta()))));
    }
    for name in names_of::<CustomResourceDefinition>(targets) {
        let definition = snapshot.get::<CustomResourceDefinition>("", &name).present();
        if let Some(resource) = definition.and_then(|definition| custom_resource::served(definition).pop()) {
            found.extend(by_uid(snapshot.metadata(&target_of(&resource, "", ""))));
        }
    }
    found
}

/// Adds what the garbage collector deletes: objects whose owners are all gone.
fn add_dependents<'a>(deleted: &mut Objects<'a>, mut rest: Objects<'a>) {
    loop {
        let is_orphan = |meta: &ObjectMeta| {
            !meta.owner_references.is_empty()
                && meta.owner_references.iter().all(|owner| deleted.contains_key(&*owner.uid))
        };
        let orphans: Objects<'a> = rest.extract_if(.., |_, (_, meta)| is_orphan(meta)).collect();
        if orphans.is_empty() {
            return;
        }
        deleted.extend(orphans);
    }
}

/// Whether the object's controller stays, or is itself created again.
fn comes_back<'a>(deleted: &Objects<'a>, mut meta: &'a ObjectMeta) -> bool {
    // Owners may form a circle.
    for _ in 0..=deleted.len() {
        let Some(owner) = controller_of(meta) else { return false };
        // A CronJob makes each of its Jobs once.
        let Some((_, of_owner)) = deleted.get(&*owner.uid) else { return owner.kind != CronJob::KIND };
        meta = of_owner;
    }
    false
}

pub fn run(trial: &mut Trial<'_>, targets: &[Target]) {
    let (before, nodes) = (trial.before, names_of::<Node>(targets));
    let candidates = candidates(before, targets);
    let mut deleted = roots(before, targets, &candidates);
    add_dependents(&mut deleted, candidates);
    nodes.iter().for_each(|node| trial.after.remove::<Node>("", node));
    trial.nodes.clone_from(&nodes);
    let namespaces = names_of::<Namespace>(targets);
    let (mut gone, mut replaced) = (BTreeSet::new(), Vec::new());
    for (object, meta) in deleted.values() {
        let is_back = !namespaces.contains(&object.namespace) && comes_back(&deleted, meta);
        // A claim that is created again is empty.
        let is_claim = object.kind == PersistentVolumeClaim::KIND
            && controller_of(meta).is_none_or(|owner| owner.kind != Pod::KIND);
        if !is_back || is_claim {
            gone.insert(object.clone());
        }
        if *object != ObjectRef::named::<Pod>(&object.namespace, &object.name) {
            if let Some(owner) = controller_of(meta).filter(|owner| is_back && !deleted.contains_key(&*owner.uid)) {
                let finding = format!("its controller, {}/{}, may recreate it", owner.kind.to_lowercase(), owner.name);
                trial.add(object.clone(), false, finding);
            }
            continue;
        }
        if meta.annotations.contains_key(CONFIG_MIRROR) && nodes.is_empty() {
            trial.add(object.clone(), false, "only mirrors a static pod, which keeps running");
            continue;
        }
        trial.down.insert(object.clone());
        trial.after.remove::<Pod>(&object.namespace, &object.name);
        let pod = before.get::<Pod>(&object.namespace, &object.name).present().filter(|pod| is_back && is_live(pod));
        replaced.extend(pod.filter(|pod| !(is_of_node(pod) && nodes.contains(&spec(pod).node_name))));
    }
    trial.impact.deleted = deleted.into_values().map(|(object, _)| object).collect();
    trial.impact.deleted.sort();
    users::of_deleted(trial, &gone);
    users::of_local_volumes(trial, &nodes);
    trial.replace(replaced);
}
