//! Node conditions: Ready, MemoryPressure, DiskPressure, PIDPressure, missing kernel features and overdue certificates.

use jiff::Timestamp;
use objects::{
    condition::{self, KERNEL_LACKS},
    reason,
};
use proto::k8s::core::v1::NodeCondition;

use super::missing_features::{KernelCheck, MissingFeature, SYSTEM_BUS};
use crate::{
    Options,
    pod::status::time,
    pressure::{Pressure, Pressures},
};

/// What the node's conditions are computed from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// Why the node is not ready; None if it is.
    pub not_ready: Option<String>,
    pub pressures: Pressures,
    pub missing_features: Vec<MissingFeature>,
    /// Expiry of the node's certificate, if its renewal is overdue.
    pub certificate_ends: Option<Timestamp>,
}

impl Health {
    /// The node's current health.
    pub fn of(
        options: &Options,
        kernel_check: KernelCheck,
        runtime_error: Option<String>,
        pressures: Pressures,
    ) -> Self {
        let missing_features = kernel_check(options);
        let system_bus = missing_features.iter().find(|missing| missing.feature == SYSTEM_BUS);
        let not_ready = runtime_error.or_else(|| system_bus.map(|missing| missing.remedy.clone()));
        let validity = options.tls.as_ref().and_then(|tls| tls.identity.renewed().validity().ok());
        let overdue = validity.filter(|validity| validity.is_overdue(Timestamp::now()));
        let certificate_ends = overdue.map(|validity| validity.ends);
        Self { not_ready, pressures, missing_features, certificate_ends }
    }
}

pub fn conditions(known: &[NodeCondition], health: &Health, now: Timestamp) -> Vec<NodeCondition> {
    let pressure = |kind: Pressure, [pressed, relaxed]: [(&'static str, &'static str); 2]| {
        let is_pressed = health.pressures.contains(&kind);
        let (reason, message) = if is_pressed { pressed } else { relaxed };
        (kind.condition(), is_pressed, reason, message)
    };
    let ready = match &health.not_ready {
        None => (condition::READY, true, "KubeletReady", "kubelet is posting ready status"),
        Some(why) => (condition::READY, false, "KubeletNotReady", why.as_str()),
    };
    let reported = [
        pressure(
            Pressure::Memory,
            [
                ("KubeletHasInsufficientMemory", "kubelet has insufficient memory available"),
                ("KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
            ],
        ),
        pressure(
            Pressure::Disk,
            [
                ("KubeletHasDiskPressure", "kubelet has disk pressure"),
                ("KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
            ],
        ),
        pressure(
            Pressure::Pid,
            [
                ("KubeletHasInsufficientPID", "kubelet has insufficient PID available"),
                ("KubeletHasSufficientPID", "kubelet has sufficient PID available"),
            ],
        ),
        ready,
    ];
    let reported = reported.map(|(kind, holds, reason, message)| (kind.to_owned(), holds, reason, message));
    let missing_features = health
        .missing_features
        .iter()
        .map(|missing| (format!("{KERNEL_LACKS}{}", missing.feature), true, "KernelLacks", missing.remedy.as_str()));
    let end =
        health.certificate_ends.map(|ends| format!("the node's certificate was not renewed and expires at {ends}"));
    let overdue =
        end.as_deref().map(|message| (condition::CERTIFICATE_OVERDUE.to_owned(), true, "NotRenewed", message));
    let own: Vec<_> = missing_features.chain(overdue).chain(reported).collect();
    // These conditions are removed once the problem is solved.
    let is_removed_when_false = |kind: &str| kind.starts_with(KERNEL_LACKS) || kind == condition::CERTIFICATE_OVERDUE;
    let is_own = |kind: &str| is_removed_when_false(kind) || own.iter().any(|(own, ..)| own == kind);
    let others: Vec<NodeCondition> = known.iter().filter(|condition| !is_own(&condition.r#type)).cloned().collect();
    let own = own.into_iter().map(|(kind, holds, reason, message)| {
        let status = condition::status_of(holds);
        let before = known.iter().find(|condition| condition.r#type == kind && condition.status == status);
        NodeCondition {
            r#type: kind,
            status: status.to_owned(),
            last_heartbeat_time: Some(time(now)),
            last_transition_time: before.and_then(|c| c.last_transition_time).or_else(|| Some(time(now))),
            reason: reason.to_owned(),
            message: message.to_owned(),
        }
    });
    own.chain(others).collect()
}

/// Leaves the other conditions as they are.
pub fn set_not_ready(known: &mut Vec<NodeCondition>, why: &str, now: Timestamp) {
    let is_ready = |one: &NodeCondition| one.r#type == condition::READY;
    let health = Health { not_ready: Some(why.to_owned()), ..Health::default() };
    let ready = conditions(known, &health, now).into_iter().find(is_ready);
    known.retain(|one| !is_ready(one));
    known.extend(ready);
}

/// The reasons of the Node Events for a change of health. Pure.
pub fn event_reasons(before: Option<&Health>, now: &Health) -> Vec<&'static str> {
    let reasons = |health: &Health| {
        let either = |holds, [yes, no]: [&'static str; 2]| if holds { yes } else { no };
        let has = |pressure| health.pressures.contains(&pressure);
        [
            either(has(Pressure::Memory), ["NodeHasInsufficientMemory", "NodeHasSufficientMemory"]),
            either(has(Pressure::Disk), ["NodeHasDiskPressure", "NodeHasNoDiskPressure"]),
            either(has(Pressure::Pid), ["NodeHasInsufficientPID", "NodeHasSufficientPID"]),
            either(health.not_ready.is_none(), ["NodeReady", reason::NODE_NOT_READY]),
        ]
    };
    let known = before.map(reasons);
    let is_new = |(at, reason): (usize, &'static str)| known.is_none_or(|known| known[at] != reason).then_some(reason);
    reasons(now).into_iter().enumerate().filter_map(is_new).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_kernel_feature_is_a_condition() {
        let lacking = Health {
            missing_features: vec![MissingFeature { feature: "Vxlan", remedy: "load it".into() }],
            ..Health::default()
        };
        let reported = |known: &[NodeCondition], health| conditions(known, health, Timestamp::UNIX_EPOCH);
        let before = reported(&[], &lacking);
        let missing = &before[0];
        assert_eq!([&missing.r#type, &missing.status, &missing.message], ["KernelLacksVxlan", "True", "load it"]);
        assert_eq!(reported(&before, &Health::default()), before[1..]);
    }

    #[test]
    fn an_overdue_certificate_is_a_condition() {
        let late = Health { certificate_ends: Some(Timestamp::from_second(86_400).unwrap()), ..Health::default() };
        let reported = |known: &[NodeCondition], health| conditions(known, health, Timestamp::UNIX_EPOCH);
        let before = reported(&[], &late);
        assert_eq!(before[0].r#type, "CertificateOverdue");
        assert!(before[0].message.ends_with("expires at 1970-01-02T00:00:00Z"), "{}", before[0].message);
        assert_eq!(reported(&before, &Health::default()), before[1..]);
    }

    #[test]
    fn node_events_report_only_changes_of_health() {
        let well = Health::default();
        let all = ["NodeHasSufficientMemory", "NodeHasNoDiskPressure", "NodeHasSufficientPID", "NodeReady"];
        assert_eq!(event_reasons(None, &well), all);
        assert!(event_reasons(Some(&well), &well).is_empty());
        let ill =
            Health { not_ready: Some("docker is down".into()), pressures: [Pressure::Disk].into(), ..well.clone() };
        assert_eq!(event_reasons(Some(&well), &ill), ["NodeHasDiskPressure", "NodeNotReady"]);
    }
}
