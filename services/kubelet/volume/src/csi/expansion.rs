//! Growing volumes: a driver's external-resizer enlarges a volume, then the kubelet lets the driver grow the file system on
//! the node, and reports the new size in the claim's status.

use std::collections::BTreeMap;

use api_client::Client;
use jiff::Timestamp;
use objects::{
    condition,
    resources::Amount,
    volume::{STORAGE, has_access_mode, requested},
};
use proto::{
    Kind,
    k8s::{
        core::v1::{PersistentVolumeClaim, PersistentVolumeClaimCondition, PersistentVolumeClaimStatus},
        meta::v1::Time,
        resource::Quantity,
    },
};
use tonic::{Code, Status};

use super::driver::explain;

/// How far a resize is, in `allocatedResourceStatuses`.
const PENDING: &str = "NodeResizePending";
const IN_PROGRESS: &str = "NodeResizeInProgress";
const INFEASIBLE: &str = "NodeResizeInfeasible";
const CONDITIONS: [&str; 4] =
    [condition::FILE_SYSTEM_RESIZE_PENDING, condition::NODE_RESIZE_ERROR, "Resizing", "ControllerResizeError"];
/// On a claim whose driver has nothing to do on nodes.
const NOT_REQUIRED: &str = "volume.kubernetes.io/node-expansion-not-required";
/// Writes of one status while others change it.
const ATTEMPTS: usize = 10;

/// The size to which the driver has to grow a volume on this node. `known` is the size that it has here.
pub fn size_due(claim: &PersistentVolumeClaim, known: Amount) -> Option<Amount> {
    let status = claim.status.clone().unwrap_or_default();
    let size = |sizes: &BTreeMap<String, Quantity>| sizes.get(STORAGE).and_then(Amount::of);
    match status.allocated_resource_statuses.get(STORAGE).map(String::as_str) {
        Some(PENDING | IN_PROGRESS) => return size(&status.allocated_resources).or_else(|| Some(requested(claim))),
        Some(_) => return None,
        None => {}
    }
    // Older resizers say it by the condition only.
    if condition::is_true(&status.conditions, condition::FILE_SYSTEM_RESIZE_PENDING) {
        return Some(requested(claim));
    }
    // The node that was first has reported it; a shared volume has to grow on the others, too.
    let is_shared = has_access_mode(claim, "ReadWriteMany") && !claim.meta().annotations.contains_key(NOT_REQUIRED);
    size(&status.capacity).filter(|reported| is_shared && *reported > known)
}

/// What became of a resize.
#[derive(Clone, Copy, Debug)]
pub enum Outcome<'a> {
    Started,
    Done(Amount),
    Failed(&'a Status),
    /// It has failed again, and the claim asks for another size by now.
    Abandoned(&'a Status),
    /// It has failed without a call to a driver.
    FailedLocally(&'a str),
}

/// The outcome of a driver's final error for `size`. The resizer takes up another size only after an infeasible one. Follows
/// `runPreCheck`.
pub fn failure<'a>(claim: &PersistentVolumeClaim, size: Amount, error: &'a Status) -> Outcome<'a> {
    let status = claim.status.as_ref();
    let has_failed = status.is_some_and(|status| condition::is_true(&status.conditions, condition::NODE_RESIZE_ERROR));
    if has_failed && requested(claim).value() != size.value() {
        Outcome::Abandoned(error)
    } else {
        Outcome::Failed(error)
    }
}

/// Reports a step of a resize in the status of a claim.
///
/// # Errors
/// The API refuses, or does not answer.
pub(crate) async fn report(client: &Client, claim: &PersistentVolumeClaim, outcome: Outcome<'_>) -> Result<(), String> {
    let meta = claim.meta();
    let mut claim = claim.clone();
    for _ in 0..ATTEMPTS {
        let before = claim.status.clone().unwrap_or_default();
        let now = Time { seconds: Timestamp::now().as_second(), nanos: 0 };
        let status = apply(before.clone(), outcome, now);
        if status == before {
            return Ok(());
        }
        claim.status = Some(status);
        match client.update_status(&claim).await {
            Err(error) if error.is_conflict() => {}
            written => return written.map(drop).map_err(|error| format!("cannot update the claim's status: {error}")),
        }
        let read = client.get::<PersistentVolumeClaim>(&meta.namespace, &meta.name).await;
        claim = read.map_err(|error| format!("cannot get the claim: {error}"))?;
    }
    Err("cannot update the claim's status: too many conflicting updates".to_owned())
}

fn apply(mut status: PersistentVolumeClaimStatus, outcome: Outcome, now: Time) -> PersistentVolumeClaimStatus {
    let states = &mut status.allocated_resource_statuses;
    match outcome {
        // Older resizers know no states.
        Outcome::Started => {
            if let Some(state) = states.get_mut(STORAGE) {
                *state = IN_PROGRESS.to_owned();
            }
        }
        Outcome::Done(size) => {
            states.remove(STORAGE);
            status.capacity.insert(STORAGE.to_owned(), size.quantity());
            status.conditions.retain(|condition| !CONDITIONS.contains(&condition.r#type.as_str()));
        }
        Outcome::Failed(error) => {
            // A user can still choose another size.
            if matches!(error.code(), Code::InvalidArgument | Code::OutOfRange | Code::NotFound) {
                states.insert(STORAGE.to_owned(), INFEASIBLE.to_owned());
            }
            condition::set(&mut status.conditions, node_error(&explain(error)), now);
        }
        Outcome::Abandoned(error) => {
            states.insert(STORAGE.to_owned(), INFEASIBLE.to_owned());
            condition::set(&mut status.conditions, node_error(&explain(error)), now);
        }
        Outcome::FailedLocally(why) => {
            condition::set(&mut status.conditions, node_error(why), now);
        }
    }
    status
}

fn node_error(why: &str) -> PersistentVolumeClaimCondition {
    PersistentVolumeClaimCondition {
        r#type: condition::NODE_RESIZE_ERROR.to_owned(),
        status: condition::TRUE.to_owned(),
        message: format!("failed to expand pvc with {why}"),
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{PersistentVolumeClaimSpec, VolumeResourceRequirements};

    use super::*;

    fn sizes(size: &str) -> BTreeMap<String, Quantity> {
        [(STORAGE.to_owned(), Quantity { string: size.to_owned() })].into()
    }

    fn gibibytes(count: u64) -> Amount {
        Amount::bytes(count << 30)
    }

    /// A claim of 2 GiB that has one.
    fn claim(mode: &str, state: &str) -> PersistentVolumeClaim {
        let resources = VolumeResourceRequirements { requests: sizes("2Gi"), ..Default::default() };
        let spec = PersistentVolumeClaimSpec {
            access_modes: vec![mode.into()],
            resources: Some(resources),
            ..Default::default()
        };
        let mut status = PersistentVolumeClaimStatus { capacity: sizes("1Gi"), ..Default::default() };
        if !state.is_empty() {
            status.allocated_resource_statuses.insert(STORAGE.into(), state.into());
            status.allocated_resources = sizes("2Gi");
        }
        PersistentVolumeClaim { spec: Some(spec), status: Some(status), ..Default::default() }
    }

    #[test]
    fn a_volume_grows_once_its_resizer_is_done() {
        let due = |state| size_due(&claim("ReadWriteOnce", state), gibibytes(1));
        assert_eq!(due(""), None);
        assert_eq!(due("ControllerResizeInProgress"), None);
        assert_eq!(due(PENDING), Some(gibibytes(2)));
        assert_eq!(due(IN_PROGRESS), Some(gibibytes(2)), "the kubelet was killed meanwhile");
        assert_eq!(due(INFEASIBLE), None);
        let mut old = claim("ReadWriteOnce", "");
        let pending = PersistentVolumeClaimCondition {
            r#type: condition::FILE_SYSTEM_RESIZE_PENDING.into(),
            status: "True".into(),
            ..Default::default()
        };
        old.status.as_mut().unwrap().conditions.push(pending);
        assert_eq!(size_due(&old, gibibytes(1)), Some(gibibytes(2)));
    }

    #[test]
    fn a_shared_volume_grows_on_every_node() {
        let grown = |mode| {
            let mut claim = claim(mode, "");
            claim.status.as_mut().unwrap().capacity = sizes("2Gi");
            claim
        };
        assert_eq!(size_due(&grown("ReadWriteMany"), gibibytes(1)), Some(gibibytes(2)));
        assert_eq!(size_due(&grown("ReadWriteMany"), gibibytes(2)), None);
        assert_eq!(size_due(&grown("ReadWriteOnce"), gibibytes(1)), None);
        let mut exempt = grown("ReadWriteMany");
        exempt.meta_mut().annotations.insert(NOT_REQUIRED.into(), "true".into());
        assert_eq!(size_due(&exempt, gibibytes(1)), None);
    }

    #[test]
    fn a_size_that_keeps_failing_is_given_up_once_the_claim_asks_for_another() {
        let (mut claim, error) = (claim("ReadWriteOnce", IN_PROGRESS), Status::permission_denied("no"));
        for (size, expected) in [(9, IN_PROGRESS), (2, IN_PROGRESS), (9, INFEASIBLE)] {
            let outcome = failure(&claim, gibibytes(size), &error);
            let status = apply(claim.status.take().unwrap(), outcome, Time::default());
            assert_eq!(status.allocated_resource_statuses[STORAGE], expected);
            claim.status = Some(status);
        }
    }

    #[test]
    fn a_claim_says_what_became_of_its_resize() {
        let mut status = claim("ReadWriteOnce", PENDING).status.unwrap();
        status = apply(status, Outcome::Started, Time::default());
        assert_eq!(status.allocated_resource_statuses[STORAGE], IN_PROGRESS);
        let busy = apply(status.clone(), Outcome::Failed(&Status::internal("busy")), Time::default());
        assert_eq!(busy.conditions[0].message, "failed to expand pvc with rpc error: code = Internal desc = busy");
        assert_eq!(busy.allocated_resource_statuses[STORAGE], IN_PROGRESS);
        let refused = apply(status, Outcome::Failed(&Status::out_of_range("too large")), Time::default());
        assert_eq!(refused.allocated_resource_statuses[STORAGE], INFEASIBLE);
        let done = apply(busy, Outcome::Done(gibibytes(2)), Time::default());
        assert_eq!((done.capacity, done.conditions.len()), (sizes("2Gi"), 0));
        assert!(done.allocated_resource_statuses.is_empty());
    }
}
