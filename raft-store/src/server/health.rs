//! Health checks with etcd's answers: liveness, readiness and health.

use proto::etcdserverpb::{AlarmMember, AlarmType, RangeRequest};
use serde_json::json;
use tonic::Status;

use crate::{member::Member, state_machine::EtcdError};

/// A check, as in `/readyz/linearizable_read`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    DataCorruption,
    /// The local state can be read.
    SerializableRead,
    /// A linearizable read succeeds.
    LinearizableRead,
    NonLearner,
}

/// Checks for liveness: if one fails, restart the process.
pub const LIVE: &[Check] = &[Check::SerializableRead];

/// Checks for readiness: if one fails, send no requests.
pub const READY: &[Check] =
    &[Check::DataCorruption, Check::SerializableRead, Check::LinearizableRead, Check::NonLearner];

impl Check {
    pub fn name(self) -> &'static str {
        match self {
            Check::DataCorruption => "data_corruption",
            Check::SerializableRead => "serializable_read",
            Check::LinearizableRead => "linearizable_read",
            Check::NonLearner => "non_learner",
        }
    }

    async fn run(self, member: &Member) -> Result<(), String> {
        match self {
            Check::DataCorruption => {
                let is_corrupt = alarms(member).contains(&AlarmType::Corrupt);
                if is_corrupt { Err("alarm activated: CORRUPT".to_owned()) } else { Ok(()) }
            }
            Check::SerializableRead => read(member, true).await.map_err(|status| status.message().to_owned()),
            Check::LinearizableRead => read(member, false).await.map_err(|status| status.message().to_owned()),
            Check::NonLearner => {
                let is_learner = member.raft_node().status().is_learner;
                if is_learner { Err("the member is a learner".to_owned()) } else { Ok(()) }
            }
        }
    }
}

/// The result of several checks.
#[derive(Debug, PartialEq, Eq)]
pub struct Report {
    pub is_well: bool,
    /// One line per check.
    pub lines: String,
}

pub async fn report(member: &Member, checks: &[Check]) -> Report {
    let mut report = Report { is_well: true, lines: String::new() };
    for check in checks {
        let line = match check.run(member).await {
            Ok(()) => format!("[+]{} ok\n", check.name()),
            Err(reason) => {
                report.is_well = false;
                format!("[-]{} failed: {reason}\n", check.name())
            }
        };
        report.lines.push_str(&line);
    }
    report
}

/// Whether the store is healthy. Alarms in `excluded` are ignored. With `serializable`, only this member is checked.
///
/// # Errors
/// The reason.
pub(crate) async fn health(member: &Member, excluded: &[&str], serializable: bool) -> Result<(), String> {
    if let Some(alarm) = alarms(member).iter().find(|alarm| !excluded.contains(&alarm.as_str_name())) {
        return Err(format!("ALARM {}", alarm.as_str_name()));
    }
    if !serializable && member.raft_node().leader().is_none() {
        return Err("RAFT NO LEADER".to_owned());
    }
    read(member, serializable).await.map_err(|status| format!("RANGE ERROR:{}", status.message()))
}

/// The response body of `/health`.
pub(crate) fn json_body(health: &Result<(), String>) -> String {
    let reason = health.as_ref().err().map_or("", String::as_str);
    json!({ "health": health.is_ok().to_string(), "reason": reason }).to_string()
}

/// Alarms that concern this member: CORRUPT alarms of other members are left out.
fn alarms(member: &Member) -> Vec<AlarmType> {
    let concerns =
        |alarm: &AlarmMember| alarm.alarm() != AlarmType::Corrupt || [0, member.member_id()].contains(&alarm.member_id);
    let alarms = member.raft_node().applied_state().position().alarms;
    alarms.iter().filter(|alarm| concerns(alarm)).map(AlarmMember::alarm).collect()
}

async fn read(member: &Member, serializable: bool) -> Result<(), Status> {
    if member.until_shutdown().is_triggered() {
        return Err(EtcdError::Stopped.into());
    }
    let request = RangeRequest { key: "health".into(), keys_only: true, serializable, ..RangeRequest::default() };
    member.range(request).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn health_is_told_as_etcd_tells_it() {
        assert_eq!(json_body(&Ok(())), r#"{"health":"true","reason":""}"#);
        assert_eq!(json_body(&Err("a \"b\"".to_owned())), r#"{"health":"false","reason":"a \"b\""}"#);
    }
}
