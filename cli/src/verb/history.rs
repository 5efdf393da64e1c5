//! `stay history`: who changed what.

use anyhow::bail;
use api_client::{Error, Target};
use diagnosis::{
    history::is_controller,
    history_entries::{self, Filter, Grouping, Page},
};
use proto::forestay::api::v1::EraseHistoryRequest;

use crate::{
    output::{self, Format, Streams},
    past,
    session::Session,
};

/// Show who changed what, in chronological order. Examples: `stay history deployment/web`, `stay history --since 1h`
#[derive(Debug, clap::Args)]
pub struct History {
    /// Objects to show changes for, as TYPE, TYPE NAME..., TYPE/NAME... or helm/RELEASE; defaults to the whole namespace
    pub words: Vec<String>,
    /// Include all namespaces and cluster-scoped objects
    #[arg(short = 'A', long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub all_namespaces: bool,
    /// Show only changes since this time, such as 1h, 09:30 or 2026-01-31 09:30
    #[arg(long, value_name = "TIME", value_parser = past::time, allow_hyphen_values = true)]
    pub since: Option<i64>,
    /// Maximum number of entries to show
    #[arg(long, value_name = "COUNT", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    pub limit: u32,
    /// Show only entries that contain all these words in their user, client, objects or diff
    #[arg(long, value_name = "WORDS")]
    pub search: Option<String>,
    /// Also show changes made by the cluster's controllers; implied by --output and by naming objects
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub controllers: bool,
    /// Show the values of Secrets, if they are stored in the history
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub show_secrets: bool,
    /// Permanently delete the history of the named objects
    #[arg(long, requires = "words", conflicts_with_all = ["all_namespaces", "since", "limit", "search", "controllers", "show_secrets", "output"], num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub erase: bool,
    /// Output format: yaml, json or jsonpath=TEMPLATE
    #[arg(short = 'o', long)]
    pub output: Option<Format>,
}

impl History {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let release = past::helm_release(&self.words)?;
        let words = if release.is_some() { &[][..] } else { &self.words };
        let scopes = past::scopes(session, words, self.all_namespaces).await?;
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
        let Page { mut entries, next, hidden } = self.list(session, scopes, release).await?;
        entries.sort_by_key(|entry| entry.revision);
        if let Some(format) = &self.output {
            let mut changes = Vec::from_iter(entries.iter().flat_map(|entry| &entry.changes));
            changes.sort_by_key(|change| (change.revision, &change.object));
            return output::print_value(streams.out, format, &serde_json::json!({ "changes": changes }));
        }
        if next != 0 {
            writeln!(streams.err, "Earlier changes are not shown: increase --limit to see them")?;
        } else if entries.is_empty() {
            writeln!(streams.err, "No changes found")?;
        }
        if hidden > 0 {
            writeln!(
                streams.err,
                "Changes made by controllers are not shown ({hidden} hidden): add --controllers to see them"
            )?;
        }
        for mut entry in entries {
            // A deletion has the whole object, and what controllers do is seldom the question.
            for change in entry.changes.iter_mut().filter(|_| words.is_empty()) {
                if change.verb == "deleted" || is_controller(&change.user) {
                    change.diff.clear();
                }
            }
            write!(streams.out, "{entry}")?;
        }
        Ok(())
    }

    /// Up to `--limit` entries of each scope.
    async fn list(&self, session: &Session, scopes: Vec<Target>, release: Option<&str>) -> anyhow::Result<Page> {
        let (client, mut all) = (session.client()?, Page::default());
        for target in scopes {
            let filter = Filter {
                target,
                since: self.since.unwrap_or(0),
                search: self.search.clone().unwrap_or_default(),
                release: release.unwrap_or_default().to_owned(),
                shows_controllers: self.controllers || self.output.is_some(),
                shows_secrets: self.show_secrets,
                grouping: if self.output.is_some() { Grouping::Transactions } else { Grouping::Releases },
            };
            let (mut before, mut wanted) = (u64::MAX, self.limit as usize);
            while before != 0 && wanted > 0 {
                let page = history_entries::list(&client, &filter, before, wanted).await?;
                (before, wanted) = (page.next, wanted.saturating_sub(page.entries.len()));
                all.entries.extend(page.entries);
                all.hidden += page.hidden;
            }
            all.next = all.next.max(before);
        }
        Ok(all)
    }
}
