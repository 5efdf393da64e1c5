//! The change that caused a problem.
//!
//! A change is offered only if it touched an object on the path to the cause, and either the cause names what it changed,
//! or it is the last change of the object at fault before the problem began.

use std::collections::BTreeSet;

use api_client::{Client, Target};
use objects::{
    annotation::RESTARTED_AT,
    condition, gitops,
    pod::{is_scheduled, status},
};
use proto::{
    Kind,
    forestay::api::v1::{Change, change::Operation},
    k8s::{
        apps::v1::{Deployment, ReplicaSet},
        core::v1::{ConfigMap, LimitRange, Namespace, Node, PersistentVolumeClaim, Pod, ResourceQuota, Secret},
        meta::v1::Time,
        networking::v1::NetworkPolicy,
    },
};
use serde_json::Value;

use crate::{
    deleted,
    history::{ShownChange, is_controller},
    outdated,
    read::{self, Source},
    remedies::template_owner,
    report::{Diagnosis, ObjectRef},
    snapshot::Snapshot,
    steps::printable,
    survey::Survey,
};

/// How long a change is suspected if the cause does not name it.
const SUSPECTED_SECONDS: i64 = 24 * 3600;
/// A condition that is false so soon after the start was never true.
const FIRST_STATUS_SECONDS: i64 = 2;
/// Problems of a survey that get their changes.
const PROBLEMS_MAX: usize = 20;
/// Kinds whose creation can break other objects.
const RESTRICTIONS: [&str; 3] = [NetworkPolicy::KIND, ResourceQuota::KIND, LimitRange::KIND];

impl Survey {
    pub async fn add_changes(&mut self, client: &Client) {
        let count = self.problems.len().min(PROBLEMS_MAX);
        add_to_all(client, &mut self.problems[..count]).await;
    }
}

/// Adds the change that caused a problem and the recoverable files of deleted claims, if the user may read the history.
pub async fn add_changes(client: &Client, diagnosis: &mut Diagnosis) {
    add_to_all(client, std::slice::from_mut(diagnosis)).await;
    let recoverable = Box::pin(crate::recoverable::warnings(client, &diagnosis.object)).await;
    diagnosis.warnings.extend(recoverable);
}

async fn add_to_all(client: &Client, diagnoses: &mut [Diagnosis]) {
    let (source, mut snapshot) = (Source::from(client), Snapshot::unread(read::now()));
    let known = &*diagnoses;
    let decide = |snapshot: &Snapshot| Vec::from_iter(known.iter().map(|one| with_change(snapshot, one.clone())));
    let completed = read::complete(&source, &mut snapshot, decide).await;
    if let Ok(completed) = completed {
        diagnoses.clone_from_slice(&completed);
    }
}

/// Pure.
pub fn with_change(snapshot: &Snapshot, mut diagnosis: Diagnosis) -> Diagnosis {
    if !diagnosis.is_problem() {
        return diagnosis;
    }
    // No other change explains a pending deletion, whose remedies have the safe steps.
    let faulty =
        diagnosis.steps.iter().filter(|step| step.is_problem && step.object.kind == PersistentVolumeClaim::KIND);
    let mut claims = faulty
        .filter_map(|step| snapshot.get::<PersistentVolumeClaim>(&step.object.namespace, &step.object.name).present());
    if claims.any(|claim| objects::meta::is_deleting(claim.meta())) {
        return diagnosis;
    }
    let (involved, outage) = (Involved::of(snapshot, &diagnosis), outage(snapshot, &diagnosis.object));
    let namespaces: BTreeSet<&str> = involved.all.iter().map(namespace_of).filter(|name| !name.is_empty()).collect();
    let cluster_scoped = involved
        .at_fault
        .iter()
        .filter(|it| namespace_of(it).is_empty() && it.kind != Node::KIND)
        .filter_map(deleted::target);
    let of_namespace = |name: &str| snapshot.changes(Target { namespace: name.to_owned(), ..Target::default() });
    let history: Vec<&Change> = namespaces
        .into_iter()
        .flat_map(of_namespace)
        .chain(cluster_scoped.flat_map(|it| snapshot.changes(it)))
        .collect();
    let mut candidates = candidates(&history, &involved.all);
    // A deletion cannot be undone while the object is terminating; the remedies have the safe steps.
    candidates.retain(|one| {
        one.change.operation() != Operation::Delete
            || one.change.target.iter().all(|it| snapshot.metadata(it).is_empty())
    });
    let named = candidates.iter().find(|one| one.is_named(&diagnosis));
    let suspect = named.or_else(|| {
        let period = snapshot.now - SUSPECTED_SECONDS..=outage.map_or(i64::MAX, |(since, _)| since + 1);
        candidates.iter().find(|one| period.contains(&(one.change.time / 1000)) && involved.may_be_broken_by(one))
    });
    // A rollback of the template helps only if the template is at fault, and bypasses Helm.
    if !history.is_empty() && suspect.is_none_or(|one| one.object.kind != Deployment::KIND || one.change.helm.is_some())
    {
        diagnosis.remedies.retain(|remedy| !remedy.command().starts_with("stay rollout undo"));
    }
    let Some(Candidate { change, object, .. }) = suspect else { return diagnosis };
    let mut shown = ShownChange::of(change, false);
    if change.operation() == Operation::Delete {
        // It would list the whole object.
        shown.diff.clear();
    }
    diagnosis.changes = vec![shown];
    diagnosis.ready_until = outage.filter(|(_, was_ready)| *was_ready).map(|(since, _)| since * 1000);
    let current = change.target.iter().flat_map(|target| snapshot.metadata(target));
    let managers = current.filter_map(|(_, meta)| gitops::Manager::of(meta));
    diagnosis.warnings.extend(managers.map(|manager| printable(&manager.undo_warning(&object.to_string()))));
    diagnosis
}

fn namespace_of(object: &ObjectRef) -> &str {
    if object.kind == Namespace::KIND { &object.name } else { &object.namespace }
}

/// The objects on the path to the cause.
#[derive(Default)]
struct Involved {
    all: BTreeSet<ObjectRef>,
    /// The objects at the end of the path.
    at_fault: BTreeSet<ObjectRef>,
    /// The path ends at a pod on a node, which the number of replicas does not affect.
    ends_on_node: bool,
}

impl Involved {
    fn of(snapshot: &Snapshot, diagnosis: &Diagnosis) -> Self {
        let mut found = Self::default();
        found.all.insert(diagnosis.object.clone());
        let mut has_run = true;
        for step in diagnosis.steps.iter().filter(|step| step.is_problem || step.object.kind != Pod::KIND) {
            let ObjectRef { kind, namespace, name, .. } = &step.object;
            let pod = if kind == Pod::KIND { snapshot.get::<Pod>(namespace, name).present() } else { None };
            let mut objects = BTreeSet::from([step.object.clone()]);
            if let Some(pod) = pod {
                let mut statuses = status(pod).init_container_statuses.iter().chain(&status(pod).container_statuses);
                has_run = statuses.any(|one| {
                    [&one.state, &one.last_state]
                        .into_iter()
                        .flatten()
                        .any(|it| it.running.is_some() || it.terminated.is_some())
                });
                objects.insert(template_owner(pod));
                objects.extend(outdated::sources(pod).into_iter().filter(|_| has_run));
            } else if kind == ReplicaSet::KIND || kind == Pod::KIND {
                objects.append(&mut found.at_fault);
            }
            found.all.extend(objects.iter().cloned());
            found.ends_on_node = pod.is_some_and(is_scheduled);
            // If a container cannot be created, the cause names the image, key or volume.
            let is_exact = !has_run && (found.ends_on_node || kind == ConfigMap::KIND || kind == Secret::KIND);
            found.at_fault = if is_exact { BTreeSet::new() } else { objects };
        }
        found
    }

    fn may_be_broken_by(&self, candidate: &Candidate<'_>) -> bool {
        let matters = |path: &String| match path.strip_prefix("/spec/") {
            Some(field) if self.ends_on_node && candidate.object.kind != Pod::KIND => {
                field.contains("template/") && !field.contains("metadata/labels")
            }
            _ => true,
        };
        self.at_fault.contains(&candidate.object)
            && (candidate.change.operation() != Operation::Update || candidate.paths.iter().any(matters))
    }
}

struct Candidate<'a> {
    change: &'a Change,
    object: ObjectRef,
    /// The fields that an update changed.
    paths: BTreeSet<String>,
    /// The keys and words that it added or removed.
    words: BTreeSet<String>,
}

/// The changes of these objects that are still in effect, newest first.
fn candidates<'a>(history: &[&'a Change], objects: &BTreeSet<ObjectRef>) -> Vec<Candidate<'a>> {
    let (mut settled, mut found) = (BTreeSet::new(), Vec::new());
    for change in history.iter().copied().filter(|change| !change.terminating) {
        let Some(Target { namespace, name, .. }) = &change.target else { continue };
        let is_changed = |it: &&ObjectRef| it.kind == change.kind && it.name == *name && it.namespace == *namespace;
        let Some(object) = objects.iter().find(is_changed).filter(|object| !settled.contains(*object)) else {
            continue;
        };
        let is_rollback = change.undo || change.helm.as_ref().is_some_and(|helm| helm.action == "rollback");
        if is_rollback || change.operation() != Operation::Update {
            settled.insert(object.clone());
        }
        let candidate = Candidate::of(change, object.clone());
        let is_possible = match change.operation() {
            Operation::Create => RESTRICTIONS.contains(&change.kind.as_str()),
            Operation::Update => !candidate.paths.is_empty(),
            operation => operation == Operation::Delete,
        };
        if is_possible && !is_rollback && !is_controller(&change.user) {
            found.push(candidate);
        }
    }
    found.sort_by_key(|one| std::cmp::Reverse(one.change.revision));
    found
}

impl<'a> Candidate<'a> {
    fn of(change: &'a Change, object: ObjectRef) -> Self {
        let [before, after] = [&change.before, &change.after].map(|json| {
            let mut found = BTreeSet::new();
            leaves(&serde_json::from_str(json).unwrap_or_default(), "", &mut found);
            // Labels select pods and namespaces. Other metadata has no effect.
            let has_labels = [Pod::KIND, Namespace::KIND].contains(&object.kind.as_str());
            found.retain(|(path, _)| match path.strip_prefix("/metadata/") {
                Some(field) => has_labels && field.starts_with("labels"),
                None => !path.ends_with(RESTARTED_AT),
            });
            found
        });
        let mut paths: BTreeSet<String> = before.symmetric_difference(&after).map(|(path, _)| path.clone()).collect();
        paths.extend(change.withheld_keys.iter().map(|key| format!("/data/{key}")));
        let [old, new] = [&before, &after]
            .map(|side| BTreeSet::from_iter(side.iter().flat_map(|(_, value)| words(value).chain([value.as_str()]))));
        let keys =
            paths.iter().filter_map(|path| path.rsplit('/').next()).filter(|key| !["name", "value"].contains(key));
        let words = old.symmetric_difference(&new).copied().chain(keys).map(str::to_owned).collect();
        Self { change, object, paths, words }
    }

    fn is_named(&self, diagnosis: &Diagnosis) -> bool {
        if self.change.operation() != Operation::Update {
            return self.change.operation() == Operation::Delete;
        }
        let said: BTreeSet<&str> = words(&diagnosis.cause).collect();
        let quoted: BTreeSet<&str> = diagnosis.cause.split(['"', '\'']).collect();
        // Plain words and small numbers occur in any sentence.
        let is_distinctive = |word: &str| word.len() > 2 && !word.chars().skip(1).all(char::is_lowercase);
        let mut changed =
            self.words.iter().map(String::as_str).filter(|word| word.len() > 1 && *word != diagnosis.object.name);
        changed.any(|word| quoted.contains(word) || (is_distinctive(word) && said.contains(word)))
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|char: char| !char.is_alphanumeric() && !"-_.".contains(char)).map(|word| word.trim_matches(['.', '-']))
}

/// Collects the scalars of a value with their paths. List items are identified by their names.
fn leaves(value: &Value, path: &str, found: &mut BTreeSet<(String, String)>) {
    match value {
        Value::Null => {}
        Value::Object(fields) => fields.iter().for_each(|(key, inner)| leaves(inner, &format!("{path}/{key}"), found)),
        Value::Array(items) => {
            for item in items {
                // An empty rule of a NetworkPolicy allows everything.
                found.insert((path.to_owned(), String::new()));
                leaves(
                    item,
                    &item["name"].as_str().map_or_else(|| path.to_owned(), |name| format!("{path}/{name}")),
                    found,
                );
            }
        }
        Value::String(text) => _ = found.insert((path.to_owned(), text.clone())),
        other => _ = found.insert((path.to_owned(), other.to_string())),
    }
}

/// Since when a Deployment or pod has not been ready, and whether it was ready before.
fn outage(snapshot: &Snapshot, object: &ObjectRef) -> Option<(i64, bool)> {
    let ObjectRef { kind, namespace, name, .. } = object;
    let seconds = |time: &Option<Time>| time.as_ref().map(|time| time.seconds);
    let (state, since, began) = match kind.as_str() {
        Deployment::KIND => {
            let found = snapshot.get::<Deployment>(namespace, name).present()?;
            let available = condition::find(&found.status.as_ref()?.conditions, condition::AVAILABLE)?;
            (&available.status, seconds(&available.last_transition_time)?, seconds(&found.meta().creation_timestamp)?)
        }
        Pod::KIND => {
            let found = status(snapshot.get::<Pod>(namespace, name).present()?);
            let ready = condition::find(&found.conditions, condition::READY)?;
            (&ready.status, seconds(&ready.last_transition_time)?, seconds(&found.start_time)?)
        }
        _ => return None,
    };
    (state == condition::FALSE).then_some((since, since > began + FIRST_STATUS_SECONDS))
}
