//! A settings change publishes the new values, and waits until every master has applied or rejected them. Pure.
//!
//! Each master decides whether it needs a restart, and takes the restart lock itself. It can therefore still apply the values
//! after the operation has ended, or while version 0.3 leads.

use std::{collections::BTreeMap, time::Duration};

use forestay_operations::{Operation, Step, View, Write, store_records::ROOT};
use proto::forestay::cluster::v1::PendingMachine;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tonic::Status;

use super::{Machines, Next};

/// The key of the [`Changed`] settings.
pub const CHANGED: &str = "settings/changed";
/// The prefix of each master's [`Report`], by id.
pub const MASTER_REPORTS: &str = "settings-reports/masters/";
/// The prefix of the reports of nodes that have refused, by name.
pub const NODE_REPORTS: &str = "settings-reports/nodes/";
const CHANGED_KEY: &str = "/registry/forestay/settings/changed";
/// Nodes in one answer. More of them have the same reasons.
const NODES_MAX: usize = 100;
/// After this time, a master that is still pending no longer blocks other operations.
const DEADLINE_MINUTES: u64 = 5;

/// All settings that were ever changed through the API.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Changed {
    pub generation: u64,
    pub values: BTreeMap<String, String>,
}

/// How far a machine is with a generation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub generation: u64,
    /// Why it does not run with it; empty if it does.
    pub reason: String,
    pub has_refused: bool,
}

pub struct SettingsChange;

#[tonic::async_trait]
impl Operation<dyn Machines> for SettingsChange {
    fn name(&self) -> &'static str {
        "settings change"
    }

    fn keys(&self) -> Option<(&'static str, &'static str)> {
        Some((CHANGED_KEY, "/registry/forestay/settings"))
    }

    fn current_step(&self, view: &View) -> Option<String> {
        let age = view.now.abs_diff(view.record_of(self.name())?.started);
        let (total, left) = (view.members.masters.len(), awaited(view).len());
        (left > 0 && age < DEADLINE_MINUTES * 60)
            .then(|| format!("applying the settings ({} of {total} masters are done)", total.saturating_sub(left)))
    }

    /// A wrong value can be corrected at any time.
    fn is_replaceable(&self) -> bool {
        true
    }

    fn rejection(&self, _: &View) -> String {
        format!(
            "a settings change is in progress and can take up to {DEADLINE_MINUTES} minutes: run `stay status` to monitor it or `forestay settings set` to correct it"
        )
    }

    async fn next(&self, _: &dyn Machines, view: &View, _: Duration) -> Next {
        Next::Wait(awaited(view))
    }
}

/// `forestay settings set` returns at once, so the next command of a script waits for the change instead of being rejected.
pub fn is_running(view: &View) -> bool {
    SettingsChange.current_step(view).is_some()
}

pub fn changed(view: &View) -> Result<Changed, Status> {
    let stored = view.value(CHANGED_KEY).map_or_else(|| Ok(Changed::default()), serde_json::from_slice);
    stored.map_err(|error| Status::internal(format!("read {CHANGED_KEY}: {error}")))
}

pub fn first_step(changed: &Changed) -> Step {
    Step { writes: vec![Write::json(CHANGED_KEY, &json!(changed))], ..Step::default() }
}

/// Masters that do not run with the settings, and nodes that have rejected them.
pub fn pending(view: &View) -> Vec<PendingMachine> {
    let (generation, of_nodes) = (changed(view).unwrap_or_default().generation, format!("{ROOT}{NODE_REPORTS}"));
    let masters = view.members.masters.iter().map(|(id, name)| {
        let waiting = |reason: &str| Report { reason: reason.to_owned(), ..Report::default() };
        let report = match view.json::<Report>(&format!("{ROOT}{MASTER_REPORTS}{id}")).unwrap_or_default() {
            report if report.generation == generation && report.reason.is_empty() => report,
            _ if view.lock_holder() == Some((id, name)) => waiting("the master is restarting"),
            report if report.generation == generation => report,
            _ => waiting("the master has not reported yet; it may be down or running an older version"),
        };
        (format!("master {name}"), report)
    });
    let nodes = view.below(&of_nodes).filter_map(|(name, report)| {
        let report = serde_json::from_slice::<Report>(report).ok()?;
        (report.generation == generation).then(|| (format!("node {name}"), report))
    });
    let all = masters.chain(nodes.take(NODES_MAX)).filter(|(_, report)| !report.reason.is_empty());
    all.map(|(machine, report)| PendingMachine { machine, reason: report.reason, refused: report.has_refused })
        .collect()
}

fn awaited(view: &View) -> Vec<String> {
    let awaited = pending(view).into_iter().filter(|pending| !pending.refused);
    awaited.map(|PendingMachine { machine, reason, .. }| format!("{machine}: {reason}")).collect()
}
