//! Finds the files that nodes still keep after a claim or namespace was deleted and created again.
//!
//! Everything comes from the history, which hides an earlier namespace from the users of the present one.

use std::collections::BTreeSet;

use api_client::{Client, Target};
use objects::volume::claims_of;
use proto::{
    Kind,
    forestay::api::v1::{Change, PlanUndoRequest, change::Operation, plan_undo_request::Changes},
    k8s::core::v1::{Namespace, PersistentVolumeClaim, Pod},
};
use shell_command::command;

use crate::{
    claim_recovery,
    history::{local_time, zoned_time},
    read::{self, Source},
    remedies::template_owner,
    report::ObjectRef,
    snapshot::Snapshot,
};

/// Each takes an undo plan.
const DELETIONS_MAX: usize = 8;

/// The deletion of a claim whose name or namespace is in use again.
struct Deletion {
    claim: ObjectRef,
    revision: u64,
    time: i64,
    /// The deletion of the namespace that caused it.
    of_namespace: Option<u64>,
}

/// Describes the recoverable files of a namespace, a claim, or the claims of a workload or pod.
/// Returns nothing if the history cannot be read.
pub async fn warnings(client: &Client, object: &ObjectRef) -> Vec<String> {
    let (source, mut snapshot, mut found) = (Source::from(client), Snapshot::unread(read::now()), Vec::new());
    let decide = |snapshot: &Snapshot| deletions(snapshot, object);
    let candidates = read::complete(&source, &mut snapshot, decide).await.unwrap_or_default();
    for Deletion { claim, revision, time, of_namespace } in candidates {
        let (resource, ObjectRef { namespace, name, .. }) = ("persistentvolumeclaims".to_owned(), claim.clone());
        let target = Some(Target { resource, namespace, name, ..Target::default() });
        let request = PlanUndoRequest { target, changes: Some(Changes::Revision(revision)), ..Default::default() };
        let Ok(plan) = client.history().plan_undo(request).await.map(tonic::Response::into_inner) else { continue };
        let Some(kept) = plan.kept_files.first() else { continue };
        let steps = match (plan.earlier_namespace, of_namespace) {
            (true, Some(deletion)) => Some(namespace_steps(&claim.namespace, deletion)),
            (true, None) => None,
            (false, _) => {
                let decide = |snapshot: &Snapshot| claim_recovery::command(snapshot, &claim, Some(revision));
                let command = read::complete(&source, &mut snapshot, decide).await.ok().flatten();
                command.map(|command| format!("To restore them and discard the files in the new claim, run: {command}"))
            }
        };
        let steps = steps.unwrap_or_else(|| "An administrator can restore them with `stay volume adopt`".to_owned());
        let (when, node) = (local_time(time), &kept.node);
        let deadline =
            kept.until.map_or_else(|| "its retention period ends (one day by default)".to_owned(), zoned_time);
        let state = if kept.unverified {
            format!("Node {node} did not respond, but may keep its files")
        } else {
            format!("Node {node} keeps its files")
        };
        found.push(format!("an earlier {claim} was deleted at {when}. {state} until {deadline}. {steps}"));
        if kept.unverified {
            // Every further plan could wait for the same node.
            break;
        }
    }
    found
}

/// The [`warnings`] of a namespace, or of all namespaces for "".
pub async fn in_namespace(client: &Client, namespace: &str) -> Vec<String> {
    warnings(client, &ObjectRef::named::<Namespace>("", namespace)).await
}

/// Names the last deletion of a namespace that was then created again. Pure.
pub(crate) fn earlier_namespace(snapshot: &Snapshot, name: &str) -> Option<String> {
    let deletion = *unreverted(snapshot.changes_of::<Namespace>("", name)).first()?;
    let steps = namespace_steps(name, deletion.revision);
    Some(format!("an earlier namespace/{name} was deleted at {}. {steps}", local_time(deletion.time)))
}

fn namespace_steps(name: &str, deletion: u64) -> String {
    let command = command!("stay delete namespace {}", name).and_then(command!("stay undo {} --yes", deletion));
    format!("To replace the current namespace and all its contents with the earlier one, run: {command}")
}

fn name_of(change: &Change) -> Option<(&String, &String)> {
    change.target.as_ref().map(|target| (&target.namespace, &target.name))
}

/// The deletions after which no undo restored an object of that name, newest first.
fn unreverted(changes: &[Change]) -> Vec<&Change> {
    let (mut restored, mut found) = (BTreeSet::new(), Vec::new());
    for change in changes {
        match change.operation() {
            Operation::Create if change.undo => _ = restored.insert(name_of(change)),
            Operation::Delete if !restored.contains(&name_of(change)) => found.push(change),
            _ => {}
        }
    }
    found
}

/// The history of the claims that belong to an object, newest first for each claim.
fn histories<'a>(snapshot: &'a Snapshot, object: &ObjectRef) -> Vec<&'a [Change]> {
    let of_claim = |name: &str| snapshot.changes_of::<PersistentVolumeClaim>(&object.namespace, name);
    match object.kind.as_str() {
        Namespace::KIND => vec![snapshot.changes_of::<PersistentVolumeClaim>(&object.name, "")],
        PersistentVolumeClaim::KIND => vec![of_claim(&object.name)],
        kind if kind == Pod::KIND || object.api_version == "apps/v1" => {
            let mut names = BTreeSet::new();
            for pod in snapshot.list::<Pod>(&object.namespace).unwrap_or_default() {
                if template_owner(pod) == *object || ObjectRef::of(&**pod) == *object {
                    names.extend(claims_of(pod).into_iter().filter(|used| !used.is_ephemeral).map(|used| used.claim));
                }
            }
            names.iter().map(|name| of_claim(name.as_str())).collect()
        }
        _ => Vec::new(),
    }
}

fn deletions(snapshot: &Snapshot, object: &ObjectRef) -> Vec<Deletion> {
    let mut found = Vec::new();
    for change in histories(snapshot, object).into_iter().flat_map(unreverted) {
        let Some(Target { namespace, name, .. }) = &change.target else { continue };
        let lifecycle = snapshot.changes_of::<Namespace>("", namespace);
        let last = lifecycle.iter().find(|one| one.revision < change.revision && one.operation() != Operation::Update);
        let of_namespace = last.filter(|one| one.operation() == Operation::Delete).map(|one| one.revision);
        let is_recreated = |changes: &[Change]| {
            let creation = changes.iter().find(|one| one.operation() == Operation::Create);
            creation.is_some_and(|one| one.revision > change.revision && !one.undo)
        };
        let claims = snapshot.list::<PersistentVolumeClaim>(namespace).unwrap_or_default();
        let is_replaced = claims.iter().any(|one| one.meta().name == *name && one.meta().deletion_timestamp.is_none());
        if is_replaced || (of_namespace.is_some() && is_recreated(lifecycle)) {
            let claim = ObjectRef::named::<PersistentVolumeClaim>(namespace, name);
            found.push(Deletion { claim, revision: change.revision, time: change.time, of_namespace });
        }
    }
    found.sort_by_key(|deletion| std::cmp::Reverse(deletion.revision));
    found.truncate(DELETIONS_MAX);
    found
}
