//! Lists the history with one entry for each Helm operation, atomic apply or undo, and searches it.

use std::{collections::BTreeMap, fmt};

use api_client::{Client, Error, Target};
use proto::forestay::api::v1::{Change, ListChangesRequest};
use serde::Serialize;

use crate::history::{ShownChange, ShownHelm, count_by_verb, is_controller, local_time};

const PAGE: u32 = 500;
/// Pages that one call reads. Each has about 2 MiB at most.
const PAGES_MAX: usize = 16;

#[derive(Clone, Debug, Default)]
pub struct Filter {
    pub target: Target,
    /// In milliseconds since 1970.
    pub since: i64,
    /// Words that an entry must all contain, in any case.
    pub search: String,
    /// If not empty, only operations on this Helm release.
    pub release: String,
    pub shows_controllers: bool,
    pub shows_secrets: bool,
    /// Applies unless the target names a resource.
    pub grouping: Grouping,
}

/// What makes one entry. Each includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Grouping {
    #[default]
    Transactions,
    /// Helm operations, atomic applies and undos.
    Releases,
    /// Runs of kubectl and stay.
    Commands,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Entry {
    /// The number by which it is undone.
    pub revision: u64,
    /// Whether that undo must ask for the whole command.
    pub whole_command: bool,
    pub time: i64,
    pub user: String,
    pub program: String,
    pub title: String,
    /// "1 created, 2 changed"
    pub summary: String,
    pub undo: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub helm: Option<ShownHelm>,
    /// Oldest first, without Helm's release records.
    pub changes: Vec<ShownChange>,
}

#[derive(Debug, Default, Serialize)]
pub struct Page {
    /// Newest first.
    pub entries: Vec<Entry>,
    /// The revision before which the next page begins; 0 on the last.
    pub next: u64,
    /// The number of changes by controllers that were left out.
    pub hidden: usize,
}

impl Entry {
    fn of(mut changes: Vec<ShownChange>, filter: &Filter) -> Option<Self> {
        changes.sort_by(|a, b| (a.revision, &a.object).cmp(&(b.revision, &b.object)));
        let first = changes.first()?.clone();
        let helm = first.helm.clone().filter(|_| filter.is_grouped());
        let title = match &helm {
            Some(operation) => format!("{} ran {operation} in {}", first.user, operation.namespace),
            None if changes.len() > 1 => first.command_sentence(),
            None => first.sentence(),
        };
        let whole_command = helm.is_none() && changes.last()?.revision != first.revision;
        changes.retain(|change| helm.is_none() || !change.is_release_record());
        changes
            .iter_mut()
            .filter(|change| filter.is_grouped() && change.is_release_record())
            .for_each(|record| record.diff.clear());
        let ShownChange { revision, time, user, program, undo, .. } = first;
        let (revision, summary) =
            (helm.as_ref().map_or(revision, |operation| operation.change), count_by_verb(&changes));
        Some(Self { revision, whole_command, time, user, program, title, summary, undo, helm, changes })
    }

    fn matches(&self, filter: &Filter) -> bool {
        let text = self.to_string().to_lowercase();
        filter.search.to_lowercase().split_whitespace().all(|word| text.contains(word))
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let ([only], None) = (&self.changes[..], &self.helm) {
            return write!(out, "{only}");
        }
        writeln!(out, "{}  {}  {}: {}", self.revision, local_time(self.time), self.title, self.summary)?;
        self.changes
            .iter()
            .try_for_each(|change| write!(out, "  {} {}\n{}", change.verb, change.object, change.details()))
    }
}

impl Filter {
    fn is_grouped(&self) -> bool {
        self.target.resource.is_empty() && self.grouping != Grouping::Transactions
    }

    /// The first revision of the entry that a change belongs to.
    fn group(&self, change: &Change) -> u64 {
        let is_unit = change.helm.is_some() || change.undo || change.program == "stay apply --atomic";
        let is_grouped = self.is_grouped() && change.group != 0 && (is_unit || self.grouping == Grouping::Commands);
        if is_grouped { change.group } else { change.revision }
    }
}

/// Collects changes, newest first, into a page.
#[derive(Default)]
struct Collector {
    page: Page,
    /// Entries that may have older changes, by their first revision.
    open: BTreeMap<u64, Vec<ShownChange>>,
}

impl Collector {
    fn add(&mut self, change: &Change, filter: &Filter) {
        if !filter.release.is_empty() && change.helm.as_ref().is_none_or(|helm| helm.release != filter.release) {
            return;
        }
        let is_shown = filter.shows_controllers || !filter.target.resource.is_empty() || change.group != 0;
        // Masters report their automatic backups with the administrator's credentials.
        let is_backup_report = change.kind == "ConfigMap"
            && change
                .target
                .as_ref()
                .is_some_and(|target| target.namespace == "kube-system" && target.name == "last-backup");
        if is_shown || !(is_backup_report || is_controller(&change.user)) {
            self.open.entry(filter.group(change)).or_default().push(ShownChange::of(change, filter.shows_secrets));
        } else {
            self.page.hidden += 1;
        }
    }

    /// Completes the entries that began after a revision.
    fn close_after(&mut self, revision: u64, filter: &Filter) {
        let complete = self.open.split_off(&(revision + 1)).into_values().rev();
        self.page
            .entries
            .extend(complete.filter_map(|changes| Entry::of(changes, filter)).filter(|entry| entry.matches(filter)));
    }
}

/// Lists about `limit` entries before a revision, or the newest for 0. A page ends between entries, unless it reaches its size limit.
///
/// # Errors
/// Returns an error if the cluster keeps no history, or the user may not read it.
pub async fn list(client: &Client, filter: &Filter, mut before_revision: u64, limit: usize) -> Result<Page, Error> {
    let mut collector = Collector::default();
    for _ in 0..PAGES_MAX {
        let (target, since) = (Some(filter.target.clone()), filter.since);
        let request = ListChangesRequest { target, since, before_revision, limit: PAGE, grouped: true };
        let listed = client.history().list(request).await?.into_inner();
        for change in &listed.changes {
            collector.close_after(change.revision, filter);
            if collector.open.is_empty() && collector.page.entries.len() >= limit {
                return Ok(Page { next: change.revision + 1, ..collector.page });
            }
            collector.add(change, filter);
        }
        before_revision = listed.next_revision;
        if before_revision == 0 {
            break;
        }
    }
    collector.close_after(0, filter);
    Ok(Page { next: before_revision, ..collector.page })
}
