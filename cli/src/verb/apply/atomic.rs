//! `stay apply --atomic`: all objects in one transaction, which `--wait` undoes if its workloads do not become ready.

use std::time::Duration;

use anyhow::{Context as _, bail};
use api_client::{Error, Target};
use diagnosis::{
    history::{SECRETS_NOT_KEPT, keeps_secret_values},
    undo,
};
use model::patch;
use proto::{
    codec::ResourceInfo,
    forestay::api::v1::{
        CommitRequest, CreateRequest, DeleteRequest, PatchRequest, PlanUndoRequest, Write, patch_request::Type,
        plan_undo_request::Changes, write::Request,
    },
    k8s::meta::v1::{DeleteOptions, Preconditions},
};

use super::{Applied, Apply, prune::Visited, remove_nulls};
use crate::{
    duration,
    failure::Failures,
    flags::DryRun,
    last_applied,
    manifest::Manifest,
    modification::{merge_message, merge_type},
    output::{ResourceObject, Streams},
    selection::ObjectRef,
    session::{Session, is_not_found, write_options},
    verb::rollout,
};

/// Of `--wait`, as Helm's.
const DEFAULT_TIMEOUT: Duration = Duration::from_mins(5);

struct Planned {
    object: ObjectRef,
    request: Request,
    /// "created", "configured", "pruned"
    done: &'static str,
}

impl Planned {
    fn is_secret(&self) -> bool {
        self.object.target.group.is_empty() && self.object.target.resource == "secrets"
    }

    /// Whether a rollback might not restore the object's data after its deletion.
    fn holds_data(&self) -> bool {
        matches!(
            (self.object.target.group.as_str(), self.object.target.resource.as_str()),
            ("", "namespaces" | "persistentvolumeclaims" | "persistentvolumes")
                | ("apiextensions.k8s.io", "customresourcedefinitions")
        )
    }
}

impl Apply {
    pub(super) async fn run_atomic(
        &self,
        session: &Session,
        manifests: &[Manifest],
        (pruned, mut visited): (&[&'static ResourceInfo], Visited),
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<()> {
        let (dry_run, mut planned) = (self.write_flags.dry_run == DryRun::Server, Vec::new());
        let waits = self.deletion_flags.wait && !dry_run;
        for manifest in manifests {
            if session.is_aggregated(&manifest.target()) {
                bail!(
                    "{} is served by another API server, so it cannot be part of the transaction: apply it separately",
                    manifest.line_name()
                );
            }
            let write = self.plan_write(session, manifest, &mut visited).await;
            planned.push(
                write.with_context(|| {
                    format!("error when reading {} for {:?}", manifest.line_name(), manifest.source)
                })?,
            );
        }
        for place in visited.places(pruned) {
            for found in self.prune_flags.surplus(session, place, &visited).await? {
                let (object, preconditions) = (
                    ObjectRef::of(&found)?,
                    Some(Preconditions { uid: Some(found.meta()?.uid), ..Default::default() }),
                );
                let (target, options) = (
                    Some(object.target.clone()),
                    Some(DeleteOptions { preconditions, ..self.deletion_flags.options() }),
                );
                planned.push(Planned {
                    object,
                    request: Request::Delete(DeleteRequest { target, options }),
                    done: "pruned",
                });
            }
        }
        let scope = Target {
            namespace: visited.namespaces.iter().find(|name| !name.is_empty()).cloned().unwrap_or_default(),
            ..Target::default()
        };
        if !waits {
            return self.commit(session, &planned, streams).await.map(drop);
        }
        let keeps_secrets = keeps_secret_values(&session.client()?, &scope.namespace).await;
        let keeps_secrets = keeps_secrets
            .context("nothing was applied because --wait requires the change history to roll back a release")?;
        let is_irreversible = |one: &Planned| one.holds_data() || (one.is_secret() && !keeps_secrets);
        let (deferred, planned): (Vec<_>, Vec<_>) =
            planned.into_iter().partition(|one| one.done == "pruned" && is_irreversible(one));
        if !keeps_secrets && planned.iter().any(|one| one.is_secret() && one.done != "created") {
            session.warn(format!("a rollback cannot revert the Secrets in this release: {SECRETS_NOT_KEPT}"));
        }
        delete_all(session, &deferred, true).await.context("nothing was applied")?;
        let revision = self.commit(session, &planned, streams).await?;
        self.wait_or_undo(session, &planned, scope, revision, streams).await?;
        delete_all(session, &deferred, false)
            .await
            .context("the release is ready, but pruning failed: run the command again")?;
        for one in deferred.iter().filter(|_| self.print_flags.output.is_none()) {
            writeln!(streams.out, "{} {}", one.object.line_name(), one.done)?;
        }
        Ok(())
    }

    /// Stores the release, prints the results, and returns its revision.
    async fn commit(&self, session: &Session, planned: &[Planned], streams: &mut Streams<'_>) -> anyhow::Result<u64> {
        let (client, dry_run) = (session.client()?, self.write_flags.dry_run == DryRun::Server);
        let writes = planned.iter().map(|one| Write { request: Some(one.request.clone()) }).collect();
        let sent = client.transactions().commit(CommitRequest { writes, dry_run }).await.map_err(Error::from);
        let response = match sent {
            Err(error) if error.may_be_stored() => {
                return Err(error).context("either all objects were applied or none were: run the command again");
            }
            sent => sent.context("nothing was applied")?,
        };
        session.warn_of(response.metadata());
        let (answer, mut failures, mut printed) = (response.into_inner(), Failures::default(), Vec::new());
        for (one, result) in planned.iter().zip(answer.results) {
            result.warnings.into_iter().for_each(|warning| session.warn(warning));
            if let Some(status) = result.failure {
                failures
                    .report(streams, &anyhow::Error::new(Error::from_status(status)).context(one.object.line_name()))?;
            }
            let Some(object) = result.object else { continue };
            let revision = proto::envelope::metadata(&object.raw)?.resource_version;
            let is_unchanged =
                one.done == "configured" && !revision.is_empty() && revision != answer.revision.to_string();
            let done = if is_unchanged { "unchanged" } else { one.done };
            match self.print_flags.output {
                Some(_) => printed.push((one.object.info, Applied { object, declared: None, done })),
                None => {
                    writeln!(streams.out, "{} {done}{}", one.object.line_name(), self.write_flags.dry_run.suffix())?
                }
            }
        }
        if !answer.accepted {
            bail!("nothing was applied");
        }
        match &self.print_flags.output {
            Some(format) => self.print(format, printed, streams)?,
            None if answer.revision > 0 => writeln!(streams.out, "Applied as change {}.", answer.revision)?,
            None => {}
        }
        streams.out.flush()?;
        Ok(answer.revision)
    }

    async fn plan_write(
        &self,
        session: &Session,
        manifest: &Manifest,
        visited: &mut Visited,
    ) -> anyhow::Result<Planned> {
        let (object, target) = (ObjectRef { info: manifest.info, target: manifest.target() }, Some(manifest.target()));
        if self.server_side_flags.server_side {
            let (patch, force) = (manifest.value.to_string().into(), self.server_side_flags.force_conflicts);
            let options = Some(write_options(DryRun::None, self.manager()));
            let request = Request::Patch(PatchRequest { target, r#type: Type::Apply.into(), patch, options, force });
            return Ok(Planned { object, request, done: "serverside-applied" });
        }
        let (mut modified, options) = (
            last_applied::annotated(&manifest.value),
            Some(write_options(DryRun::None, &self.write_flags.field_manager)),
        );
        let current = match session.get(manifest.target()).await {
            Err(error) if is_not_found(&error) => {
                remove_nulls(&mut modified);
                let request =
                    Request::Create(CreateRequest { target, object: Some(manifest.new_object(&modified)?), options });
                return Ok(Planned { object, request, done: "created" });
            }
            found => ResourceObject { info: manifest.info, object: found? },
        };
        visited.uids.insert(current.meta()?.uid);
        let value = current.value()?;
        let patch =
            patch::three_way(merge_message(manifest.info), last_applied::of(&value).as_ref(), &modified, &value)?
                .to_string()
                .into();
        let request = Request::Patch(PatchRequest {
            target,
            r#type: merge_type(manifest.info).into(),
            patch,
            options,
            force: false,
        });
        Ok(Planned { object, request, done: "configured" })
    }

    async fn wait_or_undo(
        &self,
        session: &Session,
        planned: &[Planned],
        scope: Target,
        revision: u64,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<()> {
        let timeout = Some(self.deletion_flags.timeout).filter(|timeout| !timeout.is_zero()).unwrap_or(DEFAULT_TIMEOUT);
        let mut awaited = None;
        let all = async {
            for one in planned.iter().filter(|one| one.done != "pruned") {
                awaited = Some(&one.object);
                rollout::until_ready(session, &one.object).await?;
            }
            Ok(())
        };
        let Err(error) = duration::within(timeout, all).await else { return Ok(()) };
        if error.downcast_ref::<Error>().is_some() {
            return Err(error.context("the release was applied, but its readiness could not be checked"));
        }
        let why = format!("{} did not become ready ({error:#})", awaited.map(ObjectRef::line_name).unwrap_or_default());
        if let Some(object) = awaited
            && let Ok(found) = diagnosis::diagnose(session.diagnosis_source()?, &object.target).await
        {
            writeln!(streams.err, "{}", found.cause)?;
        }
        if revision == 0 {
            bail!("{why}, and this command changed nothing that could be undone");
        }
        let (client, request) = (
            session.client()?,
            PlanUndoRequest { target: Some(scope), changes: Some(Changes::Revision(revision)), ..Default::default() },
        );
        let undone = async {
            let plan = undo::plan(&client, &request).await?;
            plan.warnings.iter().chain(&plan.conflicts).for_each(|warning| session.warn(warning.clone()));
            undo::carry_out(&client, &request, &plan, "stay apply --wait").await.map(|_| plan.warnings.is_empty())
        };
        let is_whole = undone.await.with_context(|| format!("{why}, and `stay undo {revision}` failed"))?;
        bail!("{why}, so change {revision} was undone{}", if is_whole { "" } else { " only in part: see the warnings" })
    }
}

/// Sends the deletions that wait for the release to be ready, in one transaction.
async fn delete_all(session: &Session, pruned: &[Planned], dry_run: bool) -> anyhow::Result<()> {
    if pruned.is_empty() {
        return Ok(());
    }
    let writes = pruned.iter().map(|one| Write { request: Some(one.request.clone()) }).collect();
    let response =
        session.client()?.transactions().commit(CommitRequest { writes, dry_run }).await.map_err(Error::from)?;
    session.warn_of(response.metadata());
    let failure = response.into_inner().results.into_iter().find_map(|result| result.failure);
    failure.map_or(Ok(()), |status| Err(Error::from_status(status).into()))
}
