//! Shows what an undo would do, and carries out exactly that.

use std::{collections::BTreeSet, fmt, time::Duration};

use api_client::{Client, Error, Target, error::failure};
use prost::Message;
use proto::{
    Kind,
    forestay::api::v1::{
        CommitRequest, PlanUndoRequest, UndoPlan, UndoStep, change::Operation, plan_undo_request::Changes,
    },
    k8s::core::v1::{Namespace, PersistentVolumeClaim},
};
use serde::{Deserialize, Serialize};
use shell_command::command;

use crate::{
    ShownChange, claim_recovery,
    history::{time_and_age, zoned_time},
    moved_tags,
    read::{self, Source},
    recoverable,
    report::ObjectRef,
    snapshot::Snapshot,
};

/// Of one transaction. The server takes twice the bytes, for the history.
const WRITES_MAX: usize = 256;
const BYTES_MAX: usize = 900 << 10;
/// While controllers write the statuses of the objects.
const ATTEMPTS: usize = 10;
/// How often, and at what interval, the undo is planned again until a restored CustomResourceDefinition is served.
const DEFINITION_ATTEMPTS: usize = 80;
const DEFINITION_DELAY: Duration = Duration::from_millis(250);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ShownPlan {
    /// What is undone, with its time.
    pub title: String,
    /// Who did what; empty in a rollback to a time.
    pub subject: String,
    /// Of the change, or the time to roll back to, in milliseconds since 1970.
    pub time: i64,
    /// "2 objects will be changed, 1 deleted"
    pub summary: String,
    pub steps: Vec<ShownChange>,
    pub conflicts: Vec<String>,
    pub warnings: Vec<String>,
    /// The warnings that make the undo partial.
    pub omissions: Vec<String>,
    /// The warnings about the running state of software.
    pub left_alone: Vec<String>,
    /// The ids of the objects that the user left out.
    pub excluded: Vec<String>,
    /// Custom objects that are restored once their definition is served again.
    pub deferred: Vec<ObjectRef>,
}

/// `NAMESPACE/RESOURCE[.GROUP]/NAME`
fn id(Target { namespace, resource, group, name, .. }: &Target) -> String {
    format!("{namespace}/{resource}{}{group}/{name}", if group.is_empty() { "" } else { "." })
}

fn id_of(step: &UndoStep) -> String {
    step.change.as_ref().and_then(|change| change.target.as_ref()).map(id).unwrap_or_default()
}

/// The object that the `id` of a step names.
pub fn parse_id(id: &str) -> Option<Target> {
    let [namespace, qualified, name] = id.split('/').collect::<Vec<_>>()[..] else { return None };
    let (resource, group) = qualified.split_once('.').unwrap_or((qualified, ""));
    let [namespace, resource, group, name] = [namespace, resource, group, name].map(str::to_owned);
    Some(Target { namespace, resource, group, name, ..Target::default() })
}

/// A mistyped exclusion must not let the undo change the object that was meant.
fn check_exclusions(request: &PlanUndoRequest, plan: &UndoPlan) -> Result<(), Error> {
    let is_used = |wanted: &Target| {
        plan.excluded.iter().any(|found| {
            (&found.group, &found.resource) == (&wanted.group, &wanted.resource)
                && (wanted.name.is_empty() || found.name == wanted.name)
        })
    };
    let Some(unused) = request.exclude.iter().find(|wanted| !is_used(wanted)) else { return Ok(()) };
    let message = format!(
        "cannot exclude {}: it is not part of this undo, or the server is older than version 0.4",
        id(unused).trim_matches('/')
    );
    Err(Error::from_status(failure(400, "BadRequest", message)))
}

impl ShownPlan {
    fn of(request: &PlanUndoRequest, plan: &UndoPlan) -> Self {
        let steps = plan.steps.iter().filter_map(|step| {
            let mut shown = ShownChange { id: id_of(step), ..ShownChange::of(step.change.as_ref()?, false) };
            if shown.is_release_record() {
                shown.diff.clear();
            }
            Some(shown)
        });
        let mut shown = Self {
            steps: steps.collect(),
            conflicts: plan.conflicts.clone(),
            warnings: plan.warnings.clone(),
            omissions: plan.omissions.clone(),
            left_alone: plan.left_alone.clone(),
            excluded: plan.excluded.iter().map(id).collect(),
            deferred: plan.deferred.iter().map(|change| ShownChange::of(change, false).object).collect(),
            ..Self::default()
        };
        shown.summary = shown.summarize();
        shown.set_title(request, plan.subject.as_ref().map(|change| ShownChange::of(change, false)));
        shown
    }

    fn set_title(&mut self, request: &PlanUndoRequest, subject: Option<ShownChange>) {
        if let Some(Changes::Time(time)) = request.changes {
            let Target { namespace, resource, name, .. } = request.target.clone().unwrap_or_default();
            let scope = match (resource.is_empty(), name.is_empty()) {
                (true, _) => format!("namespace {namespace}"),
                (false, true) => format!("all {resource} in {namespace}"),
                (false, false) => format!("{resource}/{name}"),
            };
            (self.time, self.title) = (time, format!("Roll back {scope} to {}", time_and_age(time, read::now())));
        } else if let Some(change) = subject {
            // The other steps of a deletion restore what was deleted with its object.
            let is_command = self.steps.len() > 1 && (request.whole_command || change.undo || change.verb != "deleted");
            self.subject = match &change.helm {
                Some(operation) => format!("{} ran {operation}", change.user),
                None if is_command => change.command_sentence(),
                None => change.sentence(),
            };
            let when = time_and_age(change.time, read::now());
            (self.time, self.title) =
                (change.time, format!("Undo change {} from {when}: {}", change.revision, self.subject));
        }
    }

    fn summarize(&self) -> String {
        let count = |verb: &str| self.steps.iter().filter(|step| step.verb == verb).count();
        let counts = [
            (count("created") + self.deferred.len(), "created"),
            (count("changed"), "changed"),
            (count("deleted"), "deleted"),
            (self.excluded.len(), "excluded"),
        ];
        let mut parts = counts.into_iter().filter(|(count, _)| *count > 0);
        let first = parts.next().map_or_else(
            || "No objects will be changed".to_owned(),
            |(count, verb)| format!("{count} object{} will be {verb}", if count == 1 { "" } else { "s" }),
        );
        let partial = (!self.omissions.is_empty() && !self.steps.is_empty())
            .then(|| ". This undo is partial: see the warnings".to_owned());
        [first].into_iter().chain(parts.map(|(count, verb)| format!(", {count} {verb}"))).chain(partial).collect()
    }

    /// The objects that the undo writes.
    pub fn objects(&self) -> Vec<ObjectRef> {
        self.steps.iter().map(|step| &step.object).chain(&self.deferred).cloned().collect()
    }
}

/// In a plan with several steps, only the alternate form shows the contents of created and deleted objects.
impl fmt::Display for ShownPlan {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.title.is_empty() {
            writeln!(out, "{}", self.title)?;
        }
        writeln!(out, "{}.\n", self.summary)?;
        let named = |object: &ObjectRef| {
            format!("{object}{}{}", if object.namespace.is_empty() { "" } else { " in " }, object.namespace)
        };
        for step in &self.steps {
            writeln!(out, "{} will be {}", named(&step.object), step.verb)?;
            if out.alternate() || step.verb == "changed" || self.steps.len() == 1 {
                write!(out, "{}", step.details())?;
            }
        }
        for object in &self.deferred {
            writeln!(out, "{} will be created after its CRD", named(object))?;
        }
        self.warnings.iter().try_for_each(|warning| writeln!(out, "Warning: {warning}"))?;
        self.conflicts.iter().try_for_each(|conflict| writeln!(out, "Conflict: {conflict}"))
    }
}

/// # Errors
/// Returns the server's error, or an error if an exclusion matches nothing.
pub async fn plan(client: &Client, request: &PlanUndoRequest) -> Result<ShownPlan, Error> {
    let plan = client.history().plan_undo(request.clone()).await?.into_inner();
    check_exclusions(request, &plan)?;
    let (mut shown, mut snapshot) = (ShownPlan::of(request, &plan), Snapshot::unread(read::now()));
    let (source, time) = (Source::from(client), shown.time);
    let decide = |snapshot: &Snapshot| moved_tags::findings(snapshot, &plan, time);
    let moved = Box::pin(read::complete(&source, &mut snapshot, decide)).await?;
    shown.warnings.extend(moved.iter().map(|found| found.text.clone()));
    shown.omissions.extend(moved.into_iter().filter(|found| found.is_omission).map(|found| found.text));
    shown.summary = shown.summarize();
    if let Some(object) = recreated_object(&plan) {
        let mut found = Box::pin(recoverable::warnings(client, &object)).await;
        if found.is_empty() && object.kind == Namespace::KIND {
            let decide = |snapshot: &Snapshot| recoverable::earlier_namespace(snapshot, &object.name);
            found.extend(Box::pin(read::complete(&source, &mut snapshot, decide)).await?);
        }
        shown.warnings.extend(found);
        return Ok(shown);
    }
    if let Some(until) = plan.kept_files.iter().filter_map(|kept| kept.until).min() {
        shown.warnings.push(format!("files that are not restored are kept until {}", zoned_time(until)));
    }
    for blocked in plan.blocked_claims {
        let target = blocked.target.unwrap_or_default();
        let claim = ObjectRef::named::<PersistentVolumeClaim>(&target.namespace, &target.name);
        let decide = |snapshot: &Snapshot| claim_recovery::command(snapshot, &claim, Some(blocked.revision));
        let command = read::complete(&source, &mut snapshot, decide).await?;
        let cost = if blocked.replaced { " and discard the files in the new claim" } else { "" };
        shown.warnings.extend(command.map(|command| format!("to restore the files of {claim}{cost}, run: {command}")));
    }
    Ok(shown)
}

/// The subject of a plan, if the user may be looking for the data of an earlier object with its name.
fn recreated_object(plan: &UndoPlan) -> Option<ObjectRef> {
    let subject = plan.subject.as_ref()?;
    let object = ShownChange::of(subject, false).object;
    if !plan.earlier_namespace && (subject.operation() == Operation::Delete || !plan.blocked_claims.is_empty()) {
        return None;
    }
    if subject.helm.as_ref().is_some_and(|helm| helm.action == "install") {
        return Some(ObjectRef::named::<Namespace>("", &object.namespace));
    }
    let has_contents = [Namespace::KIND, PersistentVolumeClaim::KIND].contains(&object.kind.as_str());
    (has_contents || subject.operation() != Operation::Update).then_some(object)
}

/// Stores the plan, if it still is as it was shown. Returns the revisions: more than one if it is too large for a transaction.
/// The history names `program` for them.
///
/// # Errors
/// Conflict if the plan is another by now, or has conflicts; all reasons if the server refuses a write.
pub async fn carry_out(
    client: &Client,
    request: &PlanUndoRequest,
    shown: &ShownPlan,
    program: &'static str,
) -> Result<Vec<u64>, Error> {
    let conflict = |message: &str| Error::from_status(failure(409, "Conflict", message));
    for _ in 0..ATTEMPTS {
        let plan = client.history().plan_undo(request.clone()).await?.into_inner();
        let now = ShownPlan::of(request, &plan);
        if (&now.steps, &now.conflicts) != (&shown.steps, &shown.conflicts) {
            return Err(conflict(
                "nothing was undone because the objects changed after the plan was shown: review the new plan",
            ));
        }
        // Files can expire, and their node can fail, while the user reads the plan.
        if let Some(new) = now.omissions.iter().find(|omission| !shown.omissions.contains(omission)) {
            return Err(conflict(&format!("nothing was undone because the plan has changed: {new}")));
        }
        if plan.steps.iter().any(|step| step.write.is_none()) {
            return Err(conflict("nothing was undone because the same fields have since been changed"));
        }
        let mut revisions = Vec::new();
        let mut stored = commit(client, &plan.steps, program, &mut revisions).await;
        if stored.is_ok() && !plan.deferred.is_empty() {
            stored = restore_deferred(client, request, &plan, program, &mut revisions).await;
        }
        match stored {
            Ok(()) => return Ok(revisions),
            Err(error) if revisions.is_empty() && error.is_conflict() => {}
            Err(error) if revisions.is_empty() => return Err(error),
            Err(error) => {
                let mut status = error.status().clone();
                status.message = format!(
                    "the undo was only partially applied (recorded as changes {revisions:?}): {}",
                    status.message
                );
                return Err(Error::from_status(status));
            }
        }
    }
    Err(conflict("nothing was undone because other clients keep changing the objects: try again"))
}

/// Custom objects cannot be in the same transaction as their definition.
async fn restore_deferred(
    client: &Client,
    request: &PlanUndoRequest,
    first: &UndoPlan,
    program: &'static str,
    revisions: &mut Vec<u64>,
) -> Result<(), Error> {
    let deferred = BTreeSet::from_iter(first.deferred.iter().filter_map(|change| change.target.as_ref()).map(id));
    // The first stage conflicts with itself now. Only creations are stored, and they overwrite nothing.
    let (request, mut missing) = (PlanUndoRequest { force: true, ..request.clone() }, Vec::new());
    for _ in 0..DEFINITION_ATTEMPTS {
        tokio::time::sleep(DEFINITION_DELAY).await;
        let mut rest = client.history().plan_undo(request.clone()).await?.into_inner();
        rest.steps.retain(|step| {
            step.change.as_ref().is_some_and(|change| change.operation() == Operation::Create)
                && deferred.contains(&id_of(step))
        });
        commit(client, &rest.steps, program, revisions).await?;
        let is_of_deferred = |omission: &String| {
            let resource = omission.split(' ').next();
            deferred.iter().any(|id| id.split('/').nth(1) == resource)
        };
        missing = rest.omissions.into_iter().filter(is_of_deferred).collect();
        if missing.is_empty() {
            return Ok(());
        }
    }
    Err(Error::from_status(failure(504, "Timeout", missing.join("\n"))))
}

async fn commit(
    client: &Client,
    mut steps: &[UndoStep],
    program: &'static str,
    revisions: &mut Vec<u64>,
) -> Result<(), Error> {
    while !steps.is_empty() {
        let mut bytes = 0;
        let fit = steps.iter().take(WRITES_MAX).take_while(|step| {
            bytes += step.encoded_len();
            bytes <= BYTES_MAX
        });
        let (some, rest) = steps.split_at(fit.count().max(1));
        let writes = some.iter().filter_map(|step| step.write.clone()).collect();
        let mut request = tonic::Request::new(CommitRequest { writes, dry_run: false });
        request.metadata_mut().insert("forestay-command", tonic::metadata::MetadataValue::from_static(program));
        request.metadata_mut().insert("forestay-undo", tonic::metadata::MetadataValue::from_static("true"));
        let answer = client.transactions().commit(request).await?.into_inner();
        let rejected = some.iter().zip(&answer.results).filter(|(_, result)| result.failure.is_some());
        let rejected = Vec::from_iter(rejected.filter_map(|(step, _)| Some(id_of(step).split_once('/')?.1.to_owned())));
        let remedy = if rejected.len() < steps.len() {
            format!(
                "\nTo undo everything else, exclude the rejected objects: {}",
                command!("--exclude {}", rejected.join(","))
            )
        } else {
            String::new()
        };
        let failures: Vec<_> = answer.results.into_iter().filter_map(|result| result.failure).collect();
        if let Some(first) = failures.iter().find(|status| status.reason != "Conflict").or(failures.first()) {
            let messages: Vec<&str> = failures.iter().map(|status| status.message.as_str()).collect();
            // As Forbidden, since an Invalid is shown by its causes alone.
            let (code, reason) = if first.reason == "Conflict" { (409, "Conflict") } else { (403, "Forbidden") };
            return Err(Error::from_status(failure(
                code,
                reason,
                format!("the undo was rejected: {}{remedy}", messages.join("\n")),
            )));
        }
        revisions.extend(Some(answer.revision).filter(|revision| *revision > 0));
        steps = rest;
    }
    Ok(())
}
