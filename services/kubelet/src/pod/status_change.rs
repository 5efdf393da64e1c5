//! Decides whether a pod's status must be written to the API.

use proto::{
    Kind,
    k8s::core::v1::{Pod, PodStatus},
};

/// How the wanted status differs from the one in the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusChange {
    /// The API has this status, or the result of writing it.
    None,
    /// Another writer changed the status that we wrote, and nothing else is new. It is written again after a back-off,
    /// so that two writers that disagree do not overload the API.
    Overwritten,
    Changed,
}

pub fn status_change(pod: &Pod, sent: Option<&(PodStatus, String)>, wanted: &PodStatus) -> StatusChange {
    if pod.status.as_ref() == Some(wanted) {
        return StatusChange::None;
    }
    match sent {
        // The API may change what we write. Its result is final until another writer changes the pod.
        Some((sent, version)) if sent == wanted && *version == pod.meta().resource_version => StatusChange::None,
        Some((sent, _)) if without_transition_times(sent) == without_transition_times(wanted) => {
            StatusChange::Overwritten
        }
        _ => StatusChange::Changed,
    }
}

/// Ignores transition times: they change each time another writer's condition is corrected.
fn without_transition_times(status: &PodStatus) -> PodStatus {
    let mut status = status.clone();
    for condition in &mut status.conditions {
        (condition.last_transition_time, condition.last_probe_time) = (None, None);
    }
    status
}

/// Whether a pod is at least as new as the known one. Watch events and responses to our own writes can arrive out of
/// order. An older pod would hide a deletion, which is not sent again.
pub fn is_current(pod: &Pod, known: &Pod) -> bool {
    let version = |pod: &Pod| pod.meta().resource_version.parse::<u64>().unwrap_or(0);
    version(pod) >= version(known)
}

#[cfg(test)]
mod tests {
    use proto::k8s::{core::v1::PodCondition, meta::v1::Time};

    use super::*;

    /// While Docker was down, the kubelet and the node controller overwrote each other's Ready condition 1,450 times a
    /// second.
    #[test]
    fn a_condition_changed_by_another_writer_is_no_change_of_the_pod() {
        let ready = |status: &str, seconds| PodStatus {
            conditions: vec![PodCondition {
                r#type: "Ready".into(),
                status: status.into(),
                last_transition_time: Some(Time { seconds, nanos: 0 }),
                ..Default::default()
            }],
            ..Default::default()
        };
        let stored = |status: &PodStatus, version: &str| {
            let mut pod = Pod { status: Some(status.clone()), ..Default::default() };
            pod.meta_mut().resource_version = version.into();
            pod
        };
        let sent = (ready("True", 1), "7".to_owned());
        assert_eq!(status_change(&stored(&sent.0, "7"), Some(&sent), &ready("True", 1)), StatusChange::None);
        let overwritten = stored(&ready("False", 2), "8");
        assert_eq!(status_change(&overwritten, Some(&sent), &ready("True", 3)), StatusChange::Overwritten);
        assert_eq!(status_change(&overwritten, None, &ready("True", 3)), StatusChange::Changed);
        assert_eq!(status_change(&stored(&sent.0, "7"), Some(&sent), &ready("False", 3)), StatusChange::Changed);
    }

    #[test]
    fn outdated_responses_are_ignored() {
        let at = |version: &str| {
            let mut pod = Pod::default();
            pod.meta_mut().resource_version = version.to_owned();
            pod
        };
        assert!(!is_current(&at("9"), &at("10")));
        assert!(is_current(&at("10"), &at("10")) && is_current(&at("10"), &at("9")));
    }
}
