//! Rolls back all stages of a release, and reports the resulting state.

use std::time::Duration;

use anyhow::anyhow;
use api_client::{Client, Error, Selection, Target};
use diagnosis::{
    ObjectRef,
    readiness::{self, Options},
    undo::{self, ShownPlan},
};
use proto::{
    forestay::api::v1::{PlanUndoRequest, View, plan_undo_request::Changes},
    k8s::{apiextensions::v1::CustomResourceDefinition, meta::v1::DeleteOptions},
};

use super::release::{Release, note};
use crate::output::Streams;

/// The history recognizes a rollback by this program name.
const PROGRAM: &str = "stay apply --wait";
/// Failed pods get their grace period first, even after a short `--timeout`.
const TIMEOUT_MIN: Duration = Duration::from_mins(1);
/// Controllers may change objects between planning and storing the undo.
const ATTEMPTS: usize = 3;

impl Release<'_> {
    /// Returns the command's error. With `--wait`, also waits for the restored objects and for `workloads`.
    pub async fn roll_back(
        &mut self,
        revision: u64,
        workloads: Vec<ObjectRef>,
        streams: &mut Streams<'_>,
    ) -> anyhow::Error {
        self.stored.is_rolling_back = true;
        note(streams, &format!("Rolling back change {revision}."));
        let plan = match self.undo(revision).await {
            Ok(plan) => plan,
            Err(error) => {
                let undo = self.undo_command(revision);
                return anyhow!(
                    "the release failed and could not be rolled back: {error:#}\nTo try again, run: {undo}"
                );
            }
        };
        let extent = if plan.omissions.is_empty() { "" } else { " only in part (see the warnings)" };
        let undone = format!("the release failed, so change {revision} was undone{extent}");
        let (true, Ok(source)) = (self.apply.deletion_flags.wait, self.session.diagnosis_source()) else {
            return anyhow!(undone);
        };
        note(streams, "Waiting for the previous version to become ready.");
        let objects = Vec::from_iter(plan.steps.into_iter().map(|step| step.object).chain(workloads));
        let (timeout, stable_for) = (self.options.timeout.max(TIMEOUT_MIN), self.options.stable_for);
        let options = Options { timeout, stable_for, program: PROGRAM, session: None };
        let outcome = readiness::wait(source.clone(), &objects, &options, |text| note(streams, text)).await;
        let outcome = self.baseline.verify(&source, outcome, &options, |text| note(streams, text)).await;
        match (outcome.is_ready(), outcome.workloads.is_empty()) {
            (true, true) => anyhow!(undone),
            (true, false) => anyhow!("{undone}; {outcome} again"),
            (false, _) => anyhow!("{undone}, but the application has not recovered:\n{outcome}"),
        }
    }

    pub fn undo_command(&self, revision: u64) -> String {
        let flag = if self.namespace.is_empty() { "" } else { " -n " };
        format!("stay undo {revision}{flag}{} --wait", self.namespace)
    }

    async fn undo(&self, revision: u64) -> anyhow::Result<ShownPlan> {
        let request = PlanUndoRequest {
            target: Some(Target { namespace: self.namespace.clone(), ..Target::default() }),
            changes: Some(Changes::Revision(revision)),
            whole_command: true,
            ..Default::default()
        };
        let (client, mut attempts) = (self.session.client()?, 1);
        let mut plan = loop {
            let plan = undo::plan(&client, &request).await?;
            plan.conflicts.iter().for_each(|conflict| self.session.warn(conflict.clone()));
            match undo::carry_out(&client, &request, &plan, PROGRAM).await {
                Err(error) if error.is_conflict() && attempts < ATTEMPTS => {
                    // The message says whether part of the undo was stored.
                    self.session.warn(format!("retrying the rollback: {}", error.status().message));
                    attempts += 1;
                }
                stored => break stored.map(|_| plan)?,
            }
        };
        // An undo never deletes a CRD. If this fails too, the undo's warning about it still applies.
        for name in &self.stored.new_definitions {
            if matches!(delete_if_unused(&client, name).await, Ok(true)) {
                let is_other = |text: &String| !(text.starts_with("customresourcedefinition") && text.contains(name));
                plan.warnings.retain(is_other);
                plan.omissions.retain(is_other);
            }
        }
        plan.warnings.iter().for_each(|warning| self.session.warn(warning.clone()));
        Ok(plan)
    }
}

async fn delete_if_unused(client: &Client, definition: &str) -> Result<bool, Error> {
    let (resource, group) = definition.split_once('.').unwrap_or_default();
    let all = Target { group: group.to_owned(), resource: resource.to_owned(), ..Target::default() };
    let is_unused = match client.list_objects(all, Selection::default(), View::Full).await {
        Err(error) if error.is_not_found() => true,
        listed => listed?.0.is_empty(),
    };
    if is_unused {
        client.delete::<CustomResourceDefinition>("", definition, DeleteOptions::default()).await?;
    }
    Ok(is_unused)
}
