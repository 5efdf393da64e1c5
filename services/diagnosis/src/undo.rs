//! Shows what an undo would do, and carries out exactly that.

use std::fmt;

use api_client::{Client, Error, error::failure};
use prost::Message;
use proto::{
    forestay::api::v1::{CommitRequest, PlanUndoRequest, UndoPlan, UndoStep},
    k8s::core::v1::PersistentVolumeClaim,
};
use serde::{Deserialize, Serialize};

use crate::{ShownChange, claim_recovery, read, report::ObjectRef, snapshot::Snapshot};

/// Of one transaction. The server takes twice the bytes, for the history.
const WRITES_MAX: usize = 256;
const BYTES_MAX: usize = 900 << 10;
/// While controllers write the statuses of the objects.
const ATTEMPTS: usize = 10;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ShownPlan {
    pub steps: Vec<ShownChange>,
    pub conflicts: Vec<String>,
    pub warnings: Vec<String>,
    /// The warnings that make the undo partial.
    pub omissions: Vec<String>,
    /// The warnings about the running state of software.
    pub left_alone: Vec<String>,
}

impl ShownPlan {
    fn of(plan: &UndoPlan) -> Self {
        let steps =
            plan.steps.iter().filter_map(|step| step.change.as_ref()).map(|change| ShownChange::of(change, false));
        Self {
            steps: steps.collect(),
            conflicts: plan.conflicts.clone(),
            warnings: plan.warnings.clone(),
            omissions: plan.omissions.clone(),
            left_alone: plan.left_alone.clone(),
        }
    }
}

impl fmt::Display for ShownPlan {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for step in &self.steps {
            let (object, namespace) = (&step.object, &step.object.namespace);
            write!(
                out,
                "{object}{}{namespace} will be {}\n{}",
                if namespace.is_empty() { "" } else { " in " },
                step.verb,
                step.details()
            )?;
        }
        self.warnings.iter().try_for_each(|warning| writeln!(out, "Warning: {warning}"))?;
        self.conflicts.iter().try_for_each(|conflict| writeln!(out, "Conflict: {conflict}"))
    }
}

/// # Errors
/// The server's.
pub async fn plan(client: &Client, request: &PlanUndoRequest) -> Result<ShownPlan, Error> {
    let plan = client.history().plan_undo(request.clone()).await?.into_inner();
    let (mut shown, mut snapshot) = (ShownPlan::of(&plan), Snapshot::unread(read::now()));
    for blocked in plan.blocked_claims {
        let target = blocked.target.unwrap_or_default();
        let claim = ObjectRef::named::<PersistentVolumeClaim>(&target.namespace, &target.name);
        let decide = |snapshot: &Snapshot| claim_recovery::command(snapshot, &claim, Some(blocked.revision));
        let command = read::complete(&client.into(), &mut snapshot, decide).await?;
        let cost = if blocked.replaced { " and discard the files in the new claim" } else { "" };
        shown.warnings.extend(command.map(|command| format!("to restore the files of {claim}{cost}, run: {command}")));
    }
    Ok(shown)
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
        let now = ShownPlan::of(&plan);
        if (&now.steps, &now.conflicts) != (&shown.steps, &shown.conflicts) {
            return Err(conflict(
                "nothing was undone because the objects changed after the plan was shown: review the new plan",
            ));
        }
        if plan.steps.iter().any(|step| step.write.is_none()) {
            return Err(conflict("nothing was undone because the same fields were changed later"));
        }
        let mut revisions = Vec::new();
        match commit(client, &plan.steps, program, &mut revisions).await {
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
        let answer = client.transactions().commit(request).await?.into_inner();
        let failures: Vec<_> = answer.results.into_iter().filter_map(|result| result.failure).collect();
        if let Some(first) = failures.iter().find(|status| status.reason != "Conflict").or(failures.first()) {
            let messages: Vec<&str> = failures.iter().map(|status| status.message.as_str()).collect();
            // As Forbidden, since an Invalid is shown by its causes alone.
            let (code, reason) = if first.reason == "Conflict" { (409, "Conflict") } else { (403, "Forbidden") };
            return Err(Error::from_status(failure(
                code,
                reason,
                format!("the undo was rejected: {}", messages.join("\n")),
            )));
        }
        revisions.extend(Some(answer.revision).filter(|revision| *revision > 0));
        steps = rest;
    }
    Ok(())
}
