//! Checks and stores the stages of a release.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, bail};
use api_client::Error;
use diagnosis::{
    history::keeps_secret_values,
    readiness::{Baseline, Options},
};
use proto::{
    Object,
    forestay::api::v1::{CommitRequest, CommitResponse, Write},
    k8s::{
        apiextensions::v1::CustomResourceDefinition,
        core::v1::{Namespace, Pod},
        rbac::v1::{ClusterRoleBinding, RoleBinding},
    },
};

use super::{
    stages::{self, Stage, WRITES_MAX},
    writes::Planned,
};
use crate::{
    failure::Failures,
    flags::DryRun,
    manifest::Manifest,
    output::Streams,
    session::{Session, is_not_found},
    verb::apply::Apply,
};

pub struct Release<'a> {
    pub apply: &'a Apply,
    pub session: &'a Session,
    pub manifests: &'a [Manifest],
    /// One write for each manifest, followed by the deletions.
    pub planned: Vec<Planned>,
    /// The namespace in which the history is read.
    pub namespace: String,
    pub options: Options,
    pub baseline: Baseline,
    pub stored: Stored,
}

#[derive(Default)]
pub struct Stored {
    /// Of the stages that changed something.
    pub revisions: Vec<u64>,
    /// By write: the resulting object, and whether it changed.
    pub results: BTreeMap<usize, (Object, bool)>,
    /// The names of the CRDs that did not exist before.
    pub new_definitions: Vec<String>,
    /// A transaction was sent, and its outcome is unknown.
    pub is_in_doubt: bool,
    pub is_complete: bool,
    pub is_rolling_back: bool,
}

/// Reports progress. A closed pipe must not stop a release halfway.
pub fn note(streams: &mut Streams<'_>, text: &str) {
    streams.out.flush().ok();
    writeln!(streams.err, "{text}").ok();
}

impl Release<'_> {
    /// Stores all stages, or only checks them in a dry run. Returns false if the server rejects a write.
    pub async fn store(&mut self, streams: &mut Streams<'_>) -> anyhow::Result<bool> {
        for one in self.planned.iter().filter(|one| one.is::<CustomResourceDefinition>()) {
            if self.session.get(one.object.target.clone()).await.is_err_and(|error| is_not_found(&error)) {
                self.stored.new_definitions.push(one.object.target.name.clone());
            }
        }
        let (mut stages, is_dry_run) =
            (stages::divide(&self.planned), self.apply.write_flags.dry_run == DryRun::Server);
        if stages.len() == 1
            && let Some(answer) = self.send_or_split(&mut stages, 0, is_dry_run).await?
        {
            return self.record(&stages[0], answer, streams);
        }
        let is_accepted = self.check(&mut stages, streams).await?;
        if is_dry_run || !is_accepted {
            return Ok(is_accepted);
        }
        if stages.iter().filter(|stage| stage.iter().any(|index| self.is_changed(*index))).count() > 1 {
            let history = keeps_secret_values(&self.session.client()?, &self.namespace).await;
            history.context(
                "this release must be applied in several stages, and rolling them back requires the change history",
            )?;
        }
        let mut at = 0;
        while at < stages.len() {
            self.wait_for_definitions(&stages[at]).await?;
            let Some(answer) = self.send_or_split(&mut stages, at, false).await? else { continue };
            let revision = answer.revision;
            if !self.record(&stages[at], answer, streams)? {
                return Ok(false);
            }
            at += 1;
            if revision > 0 {
                note(streams, &format!("Stored stage {at} of {} as change {revision}.", stages.len()));
            }
        }
        Ok(true)
    }

    /// Dry-runs every stage, so that most errors are found before the first one is stored.
    async fn check(&mut self, stages: &mut Vec<Stage>, streams: &mut Streams<'_>) -> anyhow::Result<bool> {
        let mut keys = BTreeSet::new();
        if let Some(twice) = self.planned.iter().find(|one| !keys.insert(one.key())) {
            bail!("{} appears twice in the release: remove one of its manifests", twice.object.line_name());
        }
        let (mut at, mut is_accepted) = (0, true);
        while at < stages.len() {
            let mut writes = stages[at].clone();
            writes.retain(|index| !self.has_changed_definition(*index));
            let own = writes.len();
            writes.extend(self.namespaces_of(&writes));
            let sent = match writes.len() {
                0 => Ok(CommitResponse::default()),
                count if count > WRITES_MAX && stages::split(stages, at) => continue,
                _ => self.send(writes.iter().map(|index| &self.planned[*index]), true).await,
            };
            let Some(mut answer) = self.split_if_too_large(sent, stages, at)? else { continue };
            // Admission cannot see the accounts, classes and roles of earlier stages yet.
            for (index, result) in writes.iter().zip(&mut answer.results) {
                let one = &self.planned[*index];
                let is_early = || stages[..at].iter().flatten().any(|earlier| self.is_new_for_admission(*earlier));
                if (one.is::<Pod>() || one.is::<RoleBinding>() || one.is::<ClusterRoleBinding>()) && is_early() {
                    result.failure.take_if(|status| matches!(status.code, 403 | 404));
                }
            }
            is_accepted &= self.record(&writes[..own], answer, streams)?;
            at += 1;
        }
        Ok(is_accepted)
    }

    pub fn is_changed(&self, index: usize) -> bool {
        self.stored.results.get(&index).is_none_or(|result| result.1)
    }

    fn is_new_for_admission(&self, index: usize) -> bool {
        let looked_up = ["serviceaccounts", "roles", "clusterroles", "priorityclasses", "runtimeclasses"];
        looked_up.contains(&self.planned[index].object.target.resource.as_str()) && self.is_changed(index)
    }

    fn has_changed_definition(&self, index: usize) -> bool {
        self.planned.iter().position(|one| one.defines(&self.planned[index])).is_some_and(|at| self.is_changed(at))
    }

    /// The writes in other stages that apply the namespaces of these.
    fn namespaces_of(&self, writes: &[usize]) -> Stage {
        let names: BTreeSet<&String> =
            writes.iter().map(|index| &self.planned[*index].object.target.namespace).collect();
        let is_needed =
            |one: &Planned| one.is::<Namespace>() && !one.is_pruned() && names.contains(&one.object.target.name);
        (0..self.planned.len()).filter(|index| is_needed(&self.planned[*index]) && !writes.contains(index)).collect()
    }

    async fn wait_for_definitions(&mut self, stage: &[usize]) -> anyhow::Result<()> {
        let (manifests, mut served) = (self.manifests, BTreeSet::new());
        for index in stage {
            let Some(manifest) = manifests.get(*index).filter(|_| self.has_changed_definition(*index)) else {
                continue;
            };
            if served.insert((manifest.definition_name(), manifest.info.api_version())) {
                self.session.wait_until_served(manifest.info).await?;
            }
            // The object may exist in a version that was not served before.
            self.planned[*index] = self.apply.plan_write(self.session, manifest).await?;
        }
        Ok(())
    }

    /// Returns `None` if the stage had to be split.
    async fn send_or_split(
        &mut self,
        stages: &mut Vec<Stage>,
        at: usize,
        is_dry_run: bool,
    ) -> anyhow::Result<Option<CommitResponse>> {
        self.stored.is_in_doubt = !is_dry_run;
        let sent = self.send(stages[at].iter().map(|index| &self.planned[*index]), is_dry_run).await;
        self.stored.is_in_doubt &=
            sent.as_ref().is_err_and(|error| error.downcast_ref().is_some_and(Error::may_be_stored));
        self.split_if_too_large(sent, stages, at)
    }

    fn split_if_too_large(
        &self,
        sent: anyhow::Result<CommitResponse>,
        stages: &mut Vec<Stage>,
        at: usize,
    ) -> anyhow::Result<Option<CommitResponse>> {
        match sent {
            Err(error) if matches!(error.downcast_ref(), Some(Error::TooLarge(_))) => {
                let first = self.planned[stages[at][0]].object.line_name();
                if stages::split(stages, at) { Ok(None) } else { Err(error.context(format!("{first} is too large"))) }
            }
            sent => sent.map(Some),
        }
    }

    pub async fn send<'w>(
        &self,
        writes: impl IntoIterator<Item = &'w Planned>,
        dry_run: bool,
    ) -> anyhow::Result<CommitResponse> {
        let writes = writes.into_iter().map(|one| Write { request: Some(one.request.clone()) }).collect();
        let request = self.options.request(CommitRequest { writes, dry_run });
        let response = self.session.client()?.transactions().commit(request).await.map_err(Error::from)?;
        self.session.warn_of(response.metadata());
        Ok(response.into_inner())
    }

    /// Keeps the results and prints the failures. Returns whether there were none.
    fn record(&mut self, stage: &[usize], answer: CommitResponse, streams: &mut Streams<'_>) -> anyhow::Result<bool> {
        let mut failures = Failures::default();
        self.stored.revisions.extend(Some(answer.revision).filter(|revision| *revision > 0));
        for (index, result) in stage.iter().zip(answer.results) {
            let one = &self.planned[*index];
            result.warnings.into_iter().for_each(|warning| self.session.warn(warning));
            if let Some(status) = result.failure {
                let error = anyhow::Error::new(Error::from_status(status)).context(one.object.line_name());
                failures.report(streams, &error).ok();
            }
            let Some(object) = result.object else { continue };
            let revision = proto::envelope::metadata(&object.raw)?.resource_version;
            let is_changed = one.is_pruned() || revision.is_empty() || revision == answer.revision.to_string();
            self.stored.results.insert(*index, (object, is_changed));
        }
        Ok(failures.is_empty())
    }
}
