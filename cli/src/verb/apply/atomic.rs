//! `stay apply --atomic`: stores a release in one transaction or in stages, and rolls it back if it fails.

mod release;
mod rollback;
mod stages;
mod writes;

use anyhow::{Context as _, anyhow, bail};
use api_client::Error;
use diagnosis::{
    history::{SECRETS_NOT_KEPT, keeps_secret_values},
    readiness::{self, Baseline, Options, Verdict},
};
use proto::{
    codec::ResourceInfo,
    k8s::core::v1::{ConfigMap, PersistentVolumeClaim, Secret, Service, ServiceAccount},
};

use super::{Applied, Apply, prune::Visited};
use crate::{failure, flags::DryRun, manifest::Manifest, output::Streams, session::Session};
use release::{Release, Stored, note};
use writes::Planned;

/// The history treats all changes of one run of this program as a unit.
const PROGRAM: &str = "stay apply --atomic";

impl Apply {
    pub(super) async fn run_atomic(
        &self,
        session: &Session,
        manifests: &[Manifest],
        (pruned, visited): (&[&'static ResourceInfo], Visited),
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<()> {
        let planned = self.plan_writes(session, manifests, (pruned, &visited)).await?;
        let namespace = visited.namespaces.into_iter().find(|name| !name.is_empty()).unwrap_or_default();
        let defaults = Options::default();
        let options = Options {
            timeout: Some(self.deletion_flags.timeout).filter(|timeout| !timeout.is_zero()).unwrap_or(defaults.timeout),
            stable_for: self.stable_for.unwrap_or(defaults.stable_for),
            program: PROGRAM,
            // Separates the release from its rollback, which uses the session of the process.
            session: Some(format!("{:016x}", rand::random::<u64>())),
        };
        let mut release = Release {
            apply: self,
            session,
            manifests,
            planned,
            namespace,
            options,
            baseline: Baseline::default(),
            stored: Stored::default(),
        };
        tokio::select! {
            result = Box::pin(release.run(streams)) => return result,
            Ok(()) = tokio::signal::ctrl_c() => {}
        }
        bail!("interrupted: {}", release.state())
    }
}

impl Release<'_> {
    async fn run(&mut self, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let waits = self.apply.deletion_flags.wait && self.apply.write_flags.dry_run == DryRun::None;
        let deferred = if waits { self.defer_deletions().await? } else { Vec::new() };
        if waits {
            let objects = Vec::from_iter(self.planned.iter().map(Planned::reference));
            let source = self.session.diagnosis_source()?;
            self.baseline = Baseline::read(&source, &objects).await.context("nothing was applied")?;
        }
        match (self.store(streams).await, self.stored.revisions.first().copied()) {
            (Ok(true), _) => self.stored.is_complete = true,
            (Err(error), first) if first.is_none() || self.stored.is_in_doubt => {
                note(streams, &failure::describe(&error));
                bail!(self.state());
            }
            (_, None) => bail!(self.state()),
            (result, Some(revision)) => {
                if let Err(error) = result {
                    note(streams, &failure::describe(&error));
                }
                return Err(self.roll_back(revision, Vec::new(), streams).await);
            }
        }
        let printed = self.print(streams);
        if waits {
            self.wait(streams).await?;
            let deleted = self.delete(&deferred, false).await;
            deleted.context("the release is ready, but pruning failed: run the command again")?;
        }
        for one in deferred.iter().filter(|_| self.apply.print_flags.output.is_none()) {
            writeln!(streams.out, "{} {}", one.object.line_name(), one.done)?;
        }
        printed
    }

    /// Describes what the command leaves behind if it ends now.
    fn state(&self) -> String {
        let Stored { revisions, is_complete, is_in_doubt, is_rolling_back, .. } = &self.stored;
        let Some(undo) = revisions.first().map(|first| self.undo_command(*first)) else {
            let doubt = "the outcome of the last transaction is unknown (it was stored either completely or not at all): run the command again";
            return if *is_in_doubt { doubt } else { "nothing was applied" }.to_owned();
        };
        if *is_rolling_back {
            return format!("the release failed, and its rollback may be incomplete: run `stay why`, or `{undo}`");
        }
        let extent =
            if *is_complete { "was applied, but is not confirmed to be ready" } else { "may be only partly applied" };
        format!("the release {extent}. Run the command again to continue, or roll back with: {undo}")
    }

    /// Takes out the deletions that a rollback could not revert. They follow once the release is ready.
    async fn defer_deletions(&mut self) -> anyhow::Result<Vec<Planned>> {
        let keeps_secrets = keeps_secret_values(&self.session.client()?, &self.namespace).await;
        let keeps_secrets = keeps_secrets
            .context("nothing was applied because --wait requires the change history to roll back a release")?;
        let is_lost = |one: &Planned| one.is::<Secret>() && !keeps_secrets;
        let deferred: Vec<_> =
            self.planned.extract_if(.., |one| one.is_pruned() && (one.holds_data() || is_lost(one))).collect();
        if self.planned.iter().any(|one| is_lost(one) && one.done != "created") {
            self.session.warn(format!("a rollback cannot revert the Secrets in this release: {SECRETS_NOT_KEPT}"));
        }
        self.delete(&deferred, true).await.context("nothing was applied")?;
        Ok(deferred)
    }

    async fn delete(&self, pruned: &[Planned], is_dry_run: bool) -> anyhow::Result<()> {
        for some in pruned.chunks(stages::WRITES_MAX) {
            if let Some(status) = self.send(some, is_dry_run).await?.results.into_iter().find_map(|one| one.failure) {
                return Err(Error::from_status(status).into());
            }
        }
        Ok(())
    }

    async fn wait(&mut self, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let (mut objects, mut unchanged) = (Vec::new(), Vec::new());
        for (index, one) in self.planned.iter().enumerate() {
            let is_shared = one.is::<Service>() || one.is::<ServiceAccount>() || one.is::<PersistentVolumeClaim>();
            if !self.is_changed(index) && (one.is::<ConfigMap>() || one.is::<Secret>()) {
                unchanged.push(one.reference());
            } else if self.is_changed(index) || !is_shared {
                objects.push(one.reference());
            }
        }
        let source = self.session.diagnosis_source()?;
        // An interrupted run may have stored configuration without restarting its readers.
        if !Box::pin(readiness::restart_hints(source.clone(), &unchanged)).await.is_empty() {
            objects.extend(unchanged);
        }
        let outcome = readiness::wait(source.clone(), &objects, &self.options, |text| note(streams, text)).await;
        let outcome = self.baseline.verify(&source, outcome, &self.options, |text| note(streams, text)).await;
        if !outcome.is_ready() || !outcome.workloads.is_empty() {
            note(streams, &format!("{outcome}."));
        }
        Err(match (outcome.verdict, self.stored.revisions.first().copied()) {
            (Verdict::Ready, _) => return Ok(()),
            (_, None) => anyhow!(
                "the release was applied earlier and is not ready: run `stay history` to find the change that applied it"
            ),
            (Verdict::Unverified, Some(_)) => anyhow!(self.state()),
            (Verdict::NotReady, Some(revision)) => self.roll_back(revision, outcome.workloads, streams).await,
        })
    }

    fn print(&self, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let (apply, mut printed) = (self.apply, Vec::new());
        for (index, one) in self.planned.iter().enumerate() {
            let (name, suffix) = (one.object.line_name(), apply.write_flags.dry_run.suffix());
            let Some((object, is_changed)) = self.stored.results.get(&index).cloned() else {
                self.session.warn(format!("{name} cannot be fully checked until an earlier stage is stored"));
                continue;
            };
            let done = if one.done == "configured" && !is_changed { "unchanged" } else { one.done };
            match apply.print_flags.output {
                Some(_) => printed.push((one.object.info, Applied { object, declared: None, done })),
                None => writeln!(streams.out, "{name} {done}{suffix}")?,
            }
        }
        match (&apply.print_flags.output, self.stored.revisions.first()) {
            (Some(format), _) => apply.print(format, printed, streams)?,
            (None, Some(revision)) => writeln!(streams.out, "Applied as change {revision}.")?,
            (None, None) => {}
        }
        Ok(streams.out.flush()?)
    }
}
