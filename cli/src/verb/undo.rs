//! `stay undo`: reverts changes of the history.

use anyhow::{Context as _, bail};
use diagnosis::{history::is_controller, undo};
use proto::forestay::api::v1::{PlanUndoRequest, plan_undo_request::Changes};

use crate::{output::Streams, past, session::Session};

/// Changes of controllers that are passed over for the last one of somebody else.
const SEARCHED_MAX: usize = 100;

/// Revert changes, deletions too: `stay undo 4711`, `stay undo configmap/settings`, `stay undo -n shop --to 09:30`
#[derive(Debug, clap::Args)]
pub struct Undo {
    /// The number of a change in `stay history`; or TYPE/NAME, for its last change
    #[arg(value_name = "CHANGE | TYPE/NAME", required_unless_present = "to")]
    pub words: Vec<String>,
    /// Revert all changes after this time, of the namespace or of what is named: 09:30, 10m
    #[arg(long, value_name = "TIME", value_parser = past::time)]
    pub to: Option<i64>,
    /// Also revert the other changes of the same run of kubectl or stay, such as a whole apply
    #[arg(long, conflicts_with = "to", num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub whole_command: bool,
    /// Overwrite fields that were changed since
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub force: bool,
    /// Only show what would be done
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub dry_run: bool,
    /// Do not ask
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub yes: bool,
}

impl Undo {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let (request, client) = (self.request(session).await?, session.client()?);
        let plan = undo::plan(&client, &request).await?;
        write!(streams.out, "{plan}")?;
        if !plan.conflicts.is_empty() && !self.force {
            bail!("nothing was undone: undo the later changes first, or overwrite them with --force");
        }
        if plan.steps.is_empty() && !plan.warnings.is_empty() {
            bail!("nothing can be undone");
        }
        if plan.steps.is_empty() || self.dry_run {
            return Ok(writeln!(
                streams.out,
                "{}",
                if plan.steps.is_empty() { "Nothing to undo." } else { "Nothing was changed (dry run)." }
            )?);
        }
        if !self.yes {
            write!(streams.out, "Do you want to continue? (y/N): ")?;
            streams.out.flush()?;
            let mut answer = String::new();
            std::io::stdin().read_line(&mut answer)?;
            if !answer.trim().eq_ignore_ascii_case("y") {
                bail!("nothing was undone: answer y, or give --yes");
            }
        }
        let revisions: Vec<String> =
            undo::carry_out(&client, &request, &plan, "stay undo").await?.iter().map(u64::to_string).collect();
        let done = if revisions.is_empty() {
            "Nothing had to be changed".to_owned()
        } else {
            format!("Undone, as change {}", revisions.join(", "))
        };
        Ok(writeln!(streams.out, "{done}.")?)
    }

    async fn request(&self, session: &Session) -> anyhow::Result<PlanUndoRequest> {
        let number = match &self.words[..] {
            [word] => word.parse().ok(),
            _ => None,
        };
        let words = if number.is_some() { &[] } else { &self.words[..] };
        let [scope] = &past::scopes(session, words, false).await?[..] else {
            bail!("name one object, or go back to a time with --to")
        };
        let changes = match (number, self.to) {
            (Some(_), Some(_)) => bail!("give a change or --to, not both"),
            (Some(revision), None) => Changes::Revision(revision),
            (None, Some(time)) => Changes::Time(time),
            (None, None) if scope.name.is_empty() => {
                bail!("name one object, as in {}/NAME, or go back to a time with --to", scope.resource)
            }
            (None, None) => {
                let (changes, ..) = past::changes(session, scope, 0, SEARCHED_MAX).await?;
                // What a controller has deleted went with a namespace or an owner.
                let last = changes.iter().find(|change| {
                    !is_controller(&change.user) || change.after.is_empty() && !change.before.is_empty()
                });
                Changes::Revision(
                    last.with_context(|| format!("the history has no change of {}/{}", scope.resource, scope.name))?
                        .revision,
                )
            }
        };
        Ok(PlanUndoRequest {
            target: Some(scope.clone()),
            changes: Some(changes),
            whole_command: self.whole_command,
            force: self.force,
        })
    }
}
