//! An upgrade in words. Pure.

use proto::forestay::cluster::v1::{Upgrade, UpgradeReport, upgrade::Phase, upgrade_report::State};

fn is_dry_run(upgrade: &Upgrade) -> bool {
    upgrade.spec.as_ref().is_some_and(|spec| spec.dry_run)
}

/// What is true now. Each line is printed when it first appears.
pub fn lines(upgrade: &Upgrade) -> Vec<String> {
    let (phase, is_dry_run) = (upgrade.phase(), is_dry_run(upgrade));
    let mut lines = vec![format!("Upgrade {}, started by {}", upgrade.id, upgrade.user)];
    match phase {
        Phase::Staging => lines.push("The machines are downloading the build".to_owned()),
        Phase::RollingBack => lines.extend(upgrade.errors.first().map(|cause| format!("Rolling back: {cause}"))),
        _ => {}
    }
    for (machine, turn) in upgrade.machines.iter().zip(1..) {
        let Some(report) = upgrade.reports.iter().find(|report| report.machine == *machine) else { continue };
        let text = match phase {
            _ if report.state() == State::Failed => continue,
            Phase::Rolling | Phase::Succeeded if report.up_to_date => "is already running this build".to_owned(),
            Phase::Succeeded if is_dry_run => format!("would be upgraded from {}", report.version),
            Phase::Rolling | Phase::Succeeded if turn <= upgrade.accepted => {
                format!("is healthy and running {}", report.version)
            }
            Phase::Rolling if turn == upgrade.switched => "is restarting".to_owned(),
            Phase::RollingBack if turn == upgrade.switched => "is rolling back".to_owned(),
            _ => continue,
        };
        lines.push(format!("{machine} {text}"));
    }
    lines
}

/// The machines that have taken part in an upgrade that has ended, and have not reported its outcome.
pub fn unconfirmed(upgrade: &Upgrade) -> Vec<&str> {
    let outcomes: &[State] =
        if upgrade.phase() == Phase::Succeeded { &[State::Committed] } else { &[State::Reverted, State::Failed] };
    let is_open = |report: &&UpgradeReport| !is_dry_run(upgrade) && !outcomes.contains(&report.state());
    upgrade.reports.iter().filter(is_open).map(|report| report.machine.as_str()).collect()
}

pub fn outcome(upgrade: &Upgrade) -> String {
    let outcome = match (upgrade.phase() == Phase::Succeeded, is_dry_run(upgrade)) {
        (true, true) => "The upgrade can start (dry run)",
        (false, true) => "The upgrade cannot start (dry run)",
        (true, false) => "The upgrade succeeded",
        (false, false) => "The upgrade failed; the machines are running their previous builds",
    };
    match unconfirmed(upgrade).as_slice() {
        [] => outcome.to_owned(),
        machines => format!("{outcome}, but these machines have not confirmed the outcome: {}", machines.join(", ")),
    }
}
