//! `stay undo`: reverts changes of the history.

use std::time::Duration;

use anyhow::{Context as _, bail};
use api_client::Target;
use diagnosis::{
    history::is_controller,
    readiness,
    undo::{self, ShownPlan},
};
use proto::{
    Kind,
    forestay::api::v1::{PlanUndoRequest, plan_undo_request::Changes},
    k8s::apps::v1::StatefulSet,
};

use crate::{duration, output::Streams, past, session::Session};

/// Changes of controllers that are passed over for the last one of somebody else.
const SEARCHED_MAX: usize = 100;
const PROGRAM: &str = "stay undo";

/// Revert changes, including deletions. Examples: `stay undo 4711`, `stay undo configmap/settings`,
/// `stay undo helm/shop --wait`, `stay undo -n shop --to 09:30`
#[derive(Debug, clap::Args)]
pub struct Undo {
    /// Change to undo, as a number from `stay history` or as TYPE/NAME for an object's last change. Specify both to
    /// undo the change for that object only. helm/NAME is the last install, upgrade, rollback or uninstall of a Helm release
    #[arg(value_name = "CHANGE | TYPE/NAME", required_unless_present = "to")]
    pub words: Vec<String>,
    /// Revert all changes made to the namespace or the named objects after this time, such as 09:30 or 10m (ten minutes
    /// ago)
    #[arg(long, value_name = "TIME", value_parser = past::time, allow_hyphen_values = true)]
    pub to: Option<i64>,
    /// Also revert the other changes made by the same kubectl, Helm or stay command, such as an entire apply
    #[arg(long, conflicts_with = "to", num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub whole_command: bool,
    /// Overwrite fields that have since been changed
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub force: bool,
    /// Show what would be done without changing anything
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub dry_run: bool,
    /// Objects to leave unchanged, as a comma-separated list of TYPE/NAME or TYPE
    #[arg(long, value_name = "TYPE/NAME", value_delimiter = ',')]
    pub exclude: Vec<String>,
    /// Also show the contents of the objects that will be created or deleted
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub full: bool,
    /// Wait until the affected workloads are ready, replacing pods that are stuck or use outdated configuration
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub wait: bool,
    /// How long --wait waits for workloads to become ready [default: 5m]
    #[arg(long, value_name = "DURATION", requires = "wait", value_parser = duration::limit)]
    pub timeout: Option<Duration>,
    /// How long workloads must stay ready for --wait to succeed [default: 10s]
    #[arg(long, value_name = "DURATION", requires = "wait", value_parser = duration::limit)]
    pub stable_for: Option<Duration>,
    /// Do not ask for confirmation
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub yes: bool,
}

impl Undo {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let (request, client) = (self.request(session).await?, session.client()?);
        let plan = undo::plan(&client, &request).await?;
        if !self.confirm(&plan, streams)? {
            return Ok(());
        }
        let mut baseline = readiness::Baseline::default();
        if self.wait {
            let (source, objects) = (session.diagnosis_source()?, plan.objects());
            baseline = Box::pin(readiness::Baseline::read(&source, &objects)).await.context("nothing was undone")?;
        }
        let revisions = undo::carry_out(&client, &request, &plan, PROGRAM).await?;
        let changes = Vec::from_iter(revisions.iter().map(u64::to_string)).join(", ");
        let stored = if revisions.is_empty() { String::new() } else { format!(", as change {changes}") };
        let outcome = Box::pin(self.follow_workloads(session, &plan, &baseline, streams)).await?;
        let has_failed = !plan.omissions.is_empty() || outcome.as_ref().is_some_and(|outcome| !outcome.is_ready());
        if has_failed && matches!(request.changes, Some(Changes::HelmRelease(_))) {
            session.warn("running this command again may undo the previous operation on the release".to_owned());
        }
        if !plan.omissions.is_empty() {
            let lines = plan.omissions.iter().cloned().chain(outcome.map(|outcome| outcome.to_string()));
            bail!("only partly undone{stored}:\n{}", Vec::from_iter(lines).join("\n"));
        }
        let done = if revisions.is_empty() { "No changes were needed" } else { "Undone" };
        match outcome {
            Some(outcome) if !outcome.is_ready() => bail!("the objects were reverted{stored}, but {outcome}"),
            Some(outcome) => writeln!(streams.out, "{done}{stored}: {outcome}.")?,
            None => writeln!(streams.out, "{done}{stored}.")?,
        }
        Ok(())
    }

    /// Waits for the affected workloads or, without `--wait`, names those that need a restart.
    async fn follow_workloads(
        &self,
        session: &Session,
        plan: &ShownPlan,
        baseline: &readiness::Baseline,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<Option<readiness::Outcome>> {
        let (source, objects) = (session.diagnosis_source()?, plan.objects());
        if !self.wait {
            readiness::restart_hints(source, &objects).await.into_iter().for_each(|hint| session.warn(hint));
            let sets = plan.steps.iter().filter(|step| step.object.kind == StatefulSet::KIND && step.verb == "changed");
            for set in sets.map(|step| &step.object) {
                session.warn(format!(
                    "without --wait, an unready pod of {set} may keep using the template from before the rollback: check with `stay why {set} -n {}`",
                    set.namespace
                ));
            }
            return Ok(None);
        }
        let mut options = readiness::Options { program: PROGRAM, ..Default::default() };
        options.timeout = self.timeout.filter(|timeout| !timeout.is_zero()).unwrap_or(options.timeout);
        options.stable_for = self.stable_for.unwrap_or(options.stable_for);
        writeln!(streams.out, "Waiting for the affected workloads to become ready.")?;
        streams.out.flush()?;
        let mut progress = |line: &str| drop(writeln!(streams.out, "{line}").and_then(|()| streams.out.flush()));
        let outcome = readiness::wait(source.clone(), &objects, &options, &mut progress).await;
        Ok(Some(baseline.verify(&source, outcome, &options, progress).await))
    }

    /// Shows the plan and asks. Returns false for a dry run or an empty plan.
    fn confirm(&self, plan: &ShownPlan, streams: &mut Streams<'_>) -> anyhow::Result<bool> {
        write!(streams.out, "{}", if self.full { format!("{plan:#}") } else { plan.to_string() })?;
        if !plan.conflicts.is_empty() && !self.force {
            bail!("nothing was undone: resolve the conflicts first, or override them with --force");
        }
        if plan.steps.is_empty() && plan.warnings.len() > plan.left_alone.len() {
            bail!("nothing can be undone now: see the warnings above");
        }
        if plan.steps.is_empty() && self.wait && !self.dry_run {
            bail!("there is nothing to undo, so no workloads were checked: run `stay why` to check workload health");
        }
        if plan.steps.is_empty() || self.dry_run {
            writeln!(
                streams.out,
                "{}",
                if plan.steps.is_empty() { "Nothing to undo." } else { "Nothing was changed (dry run)." }
            )?;
            return Ok(false);
        }
        if !self.yes {
            write!(streams.out, "Do you want to continue? (y/N): ")?;
            streams.out.flush()?;
            let mut answer = String::new();
            std::io::stdin().read_line(&mut answer)?;
            if !answer.trim().eq_ignore_ascii_case("y") {
                bail!("nothing was undone: answer y, or pass --yes");
            }
        }
        Ok(true)
    }

    async fn request(&self, session: &Session) -> anyhow::Result<PlanUndoRequest> {
        let ((scope, changes), mut exclude) = (self.selection(session).await?, Vec::new());
        for word in &self.exclude {
            exclude.extend(past::scopes(session, std::slice::from_ref(word), true).await.context("invalid --exclude")?);
        }
        let (whole_command, force) = (self.whole_command, self.force);
        Ok(PlanUndoRequest { target: Some(scope), changes: Some(changes), whole_command, force, exclude })
    }

    async fn selection(&self, session: &Session) -> anyhow::Result<(Target, Changes)> {
        if let Some(release) = past::helm_release(&self.words)? {
            if self.to.is_some() {
                bail!(
                    "--to cannot be used with a Helm release: run `stay history helm/{release}`, and undo an operation by its number"
                );
            }
            let scope = Target { namespace: session.namespace(), ..Target::default() };
            return Ok((scope, Changes::HelmRelease(release.to_owned())));
        }
        let number = self.words.first().and_then(|word| word.parse().ok());
        let words = &self.words[usize::from(number.is_some())..];
        let [scope] = &past::scopes(session, words, false).await?[..] else {
            bail!("specify one object, or roll back to a point in time with --to")
        };
        let changes = match (number, self.to) {
            (Some(_), Some(_)) => bail!("specify either a change number or --to, not both"),
            (Some(_), None) if !words.is_empty() && scope.name.is_empty() => {
                bail!("specify one object after the change number, as in {}/NAME", scope.resource)
            }
            (Some(revision), None) => Changes::Revision(revision),
            (None, Some(time)) => Changes::Time(time),
            (None, None) if scope.name.is_empty() => {
                bail!("specify one object, as in {}/NAME, or roll back to a point in time with --to", scope.resource)
            }
            (None, None) => {
                let (changes, ..) = past::changes(session, scope, 0, SEARCHED_MAX).await?;
                // What a controller has deleted went with a namespace or an owner.
                let last = changes.iter().filter(|change| !change.terminating).find(|change| {
                    !is_controller(&change.user) || change.after.is_empty() && !change.before.is_empty()
                });
                Changes::Revision(
                    last.with_context(|| format!("the history has no changes to {}/{}", scope.resource, scope.name))?
                        .revision,
                )
            }
        };
        Ok((scope.clone(), changes))
    }
}
