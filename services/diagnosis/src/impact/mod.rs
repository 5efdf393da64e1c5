//! What a drain, the loss of nodes, or a deletion would do to the cluster as it is now. Changes nothing.

pub mod availability;
mod deletion;
mod drain;
mod forecast;
mod images;
mod loss;
mod quorum;
pub mod relocation;
mod report;
mod successor;
mod timing;
mod trial;
mod users;
mod volumes;
mod weak_points;

use std::time::Duration;

use api_client::{Error, Target};
use proto::k8s::core::v1::Secret;

pub use quorum::Voters;
pub use report::{Impact, Replacement};
pub use weak_points::{WeakPoint, weak_points_of};

use crate::{
    history::{SECRETS_NOT_KEPT, keeps_secret_values},
    read::{self, Source},
    report::{ObjectRef, Step},
    snapshot::Snapshot,
};
use trial::Trial;

const WEAK_POINTS_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone, Debug)]
pub enum Disruption {
    /// These nodes are cordoned, and their pods evicted.
    Drain(Vec<String>),
    /// These nodes fall silent for good.
    Loss(Vec<String>),
    /// These objects are deleted, with their dependents.
    Deletion(Vec<Target>),
}

/// Says what the disruption would do.
///
/// # Errors
/// An answer of the server cannot be decoded. What cannot be read is in [`Impact::unreadable`].
pub async fn impact(source: impl Into<Source>, disruption: &Disruption, voters: Voters) -> Result<Impact, Error> {
    let mut snapshot = Snapshot::unread(read::now());
    snapshot.voters = voters;
    let source = source.into();
    let mut found = read::complete(&source, &mut snapshot, |snapshot| of_snapshot(snapshot, disruption)).await?;
    let is_secret = |object: &&ObjectRef| **object == ObjectRef::named::<Secret>(&object.namespace, &object.name);
    let secrets: Vec<ObjectRef> = found.deleted.iter().filter(is_secret).cloned().collect();
    if let Some(first) = secrets.first()
        && matches!(keeps_secret_values(&source.client, &first.namespace).await, Ok(false))
    {
        let finding = format!("`stay undo` cannot restore it: {SECRETS_NOT_KEPT}");
        found.findings.extend(secrets.into_iter().map(|object| Step {
            object,
            finding: finding.clone(),
            ..Step::default()
        }));
    }
    Ok(Impact { unreadable: snapshot.unreadable(), ..found })
}

/// Lists the single points of failure. If the check is incomplete, the last entry says why.
pub async fn weak_points(source: Source, voters: Voters) -> Vec<WeakPoint> {
    let mut snapshot = Snapshot::unread(read::now());
    snapshot.voters = voters;
    let reading = Box::pin(read::complete(&source, &mut snapshot, weak_points_of));
    let mut found = match tokio::time::timeout(WEAK_POINTS_TIMEOUT, reading).await {
        Ok(Ok(found)) => found,
        Ok(Err(error)) => return vec![WeakPoint::incomplete(&error.to_string())],
        Err(_) => return vec![WeakPoint::incomplete("the check timed out")],
    };
    found.extend(snapshot.unreadable().first().map(|what| WeakPoint::incomplete(&format!("cannot read {what}"))));
    found
}

/// As [`impact`]. Pure.
pub fn of_snapshot(snapshot: &Snapshot, disruption: &Disruption) -> Impact {
    let mut trial = Trial::new(snapshot);
    match disruption {
        Disruption::Drain(nodes) => {
            volumes::switch_over(&mut trial, nodes);
            drain::run(&mut trial, nodes);
            volumes::note_moves(&mut trial, nodes);
        }
        Disruption::Loss(nodes) => {
            volumes::switch_over(&mut trial, nodes);
            trial.impact.availability = Some(loss::run(&mut trial, nodes));
            volumes::note_copies(&mut trial, nodes);
        }
        Disruption::Deletion(targets) => deletion::run(&mut trial, targets),
    }
    users::of_services(&mut trial);
    trial.impact
}
