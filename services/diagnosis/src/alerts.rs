//! Surveys whose results leave the cluster.

use std::collections::BTreeMap;

use api_client::Error;
use serde::{Deserialize, Serialize};
use shell_command::command;

use crate::{
    read::{self, Source},
    remedies::argument,
    report::{Diagnosis, Remedy},
    snapshot::Snapshot,
    survey::{Selection, Survey, each, of_selection},
};

/// What to survey. The nodes and all namespaces together cover the cluster. Neither lists the objects of other namespaces, so
/// one tenant cannot make them expensive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    Cluster,
    Nodes,
    Namespace(String),
}

impl Scope {
    fn selection(&self) -> Selection<'_> {
        match self {
            Self::Cluster => Selection::of(""),
            Self::Nodes => Selection { nodes: true, namespace_objects: false, namespace: None },
            Self::Namespace(name) => Selection { namespace_objects: true, ..Selection::of(name) },
        }
    }
}

/// Finds the problems in a scope. Logs always help to find them, but without `includes_logs` no result contains anything that a
/// container has printed.
///
/// # Errors
/// Returns an error if pods cannot be listed.
pub async fn problems(source: impl Into<Source>, scope: &Scope, includes_logs: bool) -> Result<Survey, Error> {
    let (source, selection, mut snapshot) = (source.into(), scope.selection(), Snapshot::unread(read::now()));
    if *scope != Scope::Cluster {
        snapshot.confine();
    }
    if let Some(namespace) = selection.namespace {
        read::pods(&source, &mut snapshot, namespace).await?;
    }
    let Survey { mut problems, unverified, .. } =
        read::complete(&source, &mut snapshot, |snapshot| of_selection(snapshot, selection)).await?;
    if !includes_logs {
        snapshot.redact();
        problems = read::complete(&source, &mut snapshot, |snapshot| reworded(snapshot, scope, &problems)).await?;
    }
    Ok(Survey { problems, unverified, unreadable: snapshot.unreadable(), ..Survey::default() })
}

/// Explains the problems again, using only their objects' names and a redacted snapshot. Pure.
pub(crate) fn reworded(redacted: &Snapshot, scope: &Scope, problems: &[Diagnosis]) -> Vec<Diagnosis> {
    let positions: BTreeMap<_, _> = problems.iter().map(|problem| &problem.object).zip(0_usize..).collect();
    let mut reworded = Vec::from_iter(problems.iter().map(|Diagnosis { object, verdict, requests, .. }| Diagnosis {
        verdict: *verdict,
        requests: *requests,
        object: object.clone(),
        cause: format!("Container logs show a problem with {object}."),
        remedies: vec![Remedy::new("See the details", command!("stay why {}", argument(object)))],
        ..Diagnosis::default()
    }));
    each(redacted, scope.selection(), &|object| positions.contains_key(object), &mut |found, _| {
        if let Some(&at) = positions.get(&found.object).filter(|_| found.is_problem()) {
            reworded[at] = Diagnosis { requests: problems[at].requests, ..found };
        }
    });
    reworded
}
