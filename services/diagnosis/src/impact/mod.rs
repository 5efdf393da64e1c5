//! What a drain, the loss of nodes, or a deletion would do to the cluster as it is now. Changes nothing.

mod deletion;
mod drain;
mod loss;
mod report;
mod successor;
mod trial;
mod users;

use api_client::{Error, Target};
use proto::k8s::core::v1::Secret;

pub use report::{Impact, Replacement};

use crate::{
    history::{SECRETS_NOT_KEPT, keeps_secret_values},
    read::{self, Source},
    report::{ObjectRef, Step},
    snapshot::Snapshot,
};
use trial::Trial;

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
pub async fn impact(source: impl Into<Source>, disruption: &Disruption) -> Result<Impact, Error> {
    let mut snapshot = Snapshot::unread(read::now());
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

/// As [`impact`]. Pure.
pub fn of_snapshot(snapshot: &Snapshot, disruption: &Disruption) -> Impact {
    let mut trial = Trial::new(snapshot);
    match disruption {
        Disruption::Drain(nodes) => drain::run(&mut trial, nodes),
        Disruption::Loss(nodes) => loss::run(&mut trial, nodes),
        Disruption::Deletion(targets) => deletion::run(&mut trial, targets),
    }
    users::of_services(&mut trial);
    trial.impact
}
