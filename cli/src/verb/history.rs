//! `stay history`: who changed what.

use anyhow::bail;
use api_client::Error;
use diagnosis::{ShownChange, history::is_controller};
use proto::forestay::api::v1::EraseHistoryRequest;

use crate::{
    output::{self, Format, Streams},
    past,
    session::Session,
};

/// Show who changed what, in chronological order. Examples: `stay history deployment/web`, `stay history --since 1h`
#[derive(Debug, clap::Args)]
pub struct History {
    /// Objects to show changes for, as TYPE, TYPE NAME... or TYPE/NAME...; defaults to the whole namespace
    pub words: Vec<String>,
    /// Include all namespaces and cluster-scoped objects
    #[arg(short = 'A', long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub all_namespaces: bool,
    /// Show only changes since this time, such as 1h, 09:30 or 2026-01-31 09:30
    #[arg(long, value_name = "TIME", value_parser = past::time, allow_hyphen_values = true)]
    pub since: Option<i64>,
    /// Maximum number of changes to show
    #[arg(long, value_name = "COUNT", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    pub limit: u32,
    /// Show the values of Secrets, if they are stored in the history
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub show_secrets: bool,
    /// Permanently delete the history of the named objects
    #[arg(long, requires = "words", conflicts_with_all = ["all_namespaces", "since", "limit", "show_secrets", "output"], num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub erase: bool,
    /// Output format: yaml, json or jsonpath=TEMPLATE
    #[arg(short = 'o', long)]
    pub output: Option<Format>,
}

impl History {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let scopes = past::scopes(session, &self.words, self.all_namespaces).await?;
        if self.erase {
            if scopes.iter().any(|scope| scope.name.is_empty()) {
                bail!("--erase requires objects to be specified as TYPE/NAME");
            }
            for scope in scopes {
                let (name, request) =
                    (format!("{}/{}", scope.resource, scope.name), EraseHistoryRequest { target: Some(scope) });
                let erased = session.client()?.history().erase(request).await.map_err(Error::from)?.into_inner().erased;
                writeln!(streams.out, "{erased} changes to {name} erased")?;
            }
            return Ok(());
        }
        let (mut changes, mut has_more) = (Vec::new(), false);
        for scope in &scopes {
            let (own, more, _) = past::changes(session, scope, self.since.unwrap_or(0), self.limit as usize).await?;
            changes.extend(own.iter().map(|change| ShownChange::of(change, self.show_secrets)));
            has_more |= more;
        }
        changes.sort_by(|a, b| (a.revision, &a.object).cmp(&(b.revision, &b.object)));
        if let Some(format) = &self.output {
            return output::print_value(streams.out, format, &serde_json::json!({ "changes": changes }));
        }
        if has_more || changes.is_empty() {
            writeln!(
                streams.err,
                "{}",
                if has_more {
                    "Earlier changes are not shown: increase --limit to see them"
                } else {
                    "No changes found"
                }
            )?;
        }
        for mut change in changes {
            // A deletion has the whole object, and what controllers do is seldom the question.
            if self.words.is_empty() && (change.verb == "deleted" || is_controller(&change.user)) {
                change.diff.clear();
            }
            write!(streams.out, "{change}")?;
        }
        Ok(())
    }
}
