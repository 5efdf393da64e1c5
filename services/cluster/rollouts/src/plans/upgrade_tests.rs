//! Whole upgrades of machines that answer as each test says.

use std::time::Duration;

use proto::forestay::cluster::v1::{
    Build, Upgrade, UpgradeReport, UpgradeSpec, upgrade::Phase, upgrade_report::State, upgrade_task::Action,
};

use super::upgrade::{self as plan, Observed};

fn spec() -> UpgradeSpec {
    let build = Build { file_sha256: "a".repeat(64), program_sha256: "b".repeat(64), ..Build::default() };
    UpgradeSpec { builds: vec![build], timeout_seconds: 100, ..UpgradeSpec::default() }
}

fn obey(_: &str, action: Action) -> Option<State> {
    Some(match action {
        Action::Wait => return None,
        Action::Check => State::Checked,
        Action::Stage => State::Staged,
        Action::Switch => State::Healthy,
        Action::Keep => State::Kept,
        Action::Commit => State::Committed,
        Action::Revert => State::Reverted,
    })
}

/// The restarts in their order, how it ends, and the errors. `master/a` leads.
fn run(spec: UpgradeSpec, answer: fn(&str, Action) -> Option<State>, is_healthy: fn(&Upgrade) -> bool) -> String {
    let machines = ["master/a", "master/b", "node/a", "node/c"].map(str::to_owned).to_vec();
    let mut upgrade = Upgrade { spec: Some(spec), machines, phase: Phase::Checking.into(), ..Upgrade::default() };
    let (mut restarts, mut waited) = (Vec::new(), Duration::ZERO);
    while plan::is_in_progress(&upgrade) {
        let before = restarts.len();
        for machine in upgrade.machines.clone() {
            let action = plan::task(&upgrade, &machine).action();
            let (forth, back) = (format!("+{machine}"), format!("-{machine}"));
            match action {
                Action::Switch if !restarts.contains(&forth) => restarts.push(forth),
                Action::Revert if restarts.contains(&forth) && !restarts.contains(&back) => restarts.push(back),
                _ => {}
            }
            if let Some(state) = answer(&machine, action) {
                upgrade.reports.retain(|report| report.machine != machine);
                upgrade.reports.push(UpgradeReport {
                    machine,
                    state: state.into(),
                    error: "broken".into(),
                    ..UpgradeReport::default()
                });
            }
        }
        assert!(restarts.len() <= before + 1, "one at a time: {restarts:?}");
        let problems = if is_healthy(&upgrade) { Vec::new() } else { vec!["unhealthy".to_owned()] };
        let next = plan::step(&upgrade, &Observed { problems, leader: "master/a".into(), waited, now: 0 });
        waited = if next == upgrade { waited + Duration::from_secs(10) } else { Duration::ZERO };
        assert!(waited < Duration::from_secs(1000), "every step ends");
        upgrade = next;
    }
    [restarts, vec![format!("{:?}", upgrade.phase())], upgrade.errors].concat().join(" ")
}

#[test]
fn masters_go_first_and_their_leader_last() {
    assert_eq!(run(spec(), obey, |_| true), "+master/b +master/a +node/a +node/c Succeeded");
}

#[test]
fn a_dry_run_restarts_nothing() {
    assert_eq!(run(UpgradeSpec { dry_run: true, ..spec() }, obey, |_| true), "Succeeded");
}

#[test]
fn all_obstacles_are_named_before_the_first_restart() {
    let answer = |machine: &str, action| match machine {
        "node/a" => Some(State::Failed),
        "node/c" => None,
        _ => obey(machine, action),
    };
    let said = run(spec(), answer, |_| false);
    assert!(
        said.starts_with("Failed node/a: broken node/c is not responding") && said.ends_with("unhealthy"),
        "{said}"
    );
}

#[test]
fn an_unhealthy_cluster_goes_back_in_reverse_order() {
    let said = run(spec(), obey, |upgrade| upgrade.switched < 3);
    assert_eq!(said, "+master/b +master/a +node/a -node/a -master/a -master/b Failed unhealthy");
}

#[test]
fn health_is_checked_before_a_restart_too() {
    assert_eq!(run(spec(), obey, |upgrade| upgrade.accepted < 1), "+master/b -master/b Failed unhealthy");
}

#[test]
fn a_lost_machine_does_not_keep_the_others_from_going_back() {
    let answer = |machine: &str, action| match (machine, action) {
        ("node/a", Action::Switch | Action::Revert) => None,
        _ => obey(machine, action),
    };
    let said = run(spec(), answer, |_| true);
    assert!(said.contains("-master/a -master/b Failed") && said.contains("node/a has not confirmed"), "{said}");
}

#[test]
fn paths_and_sizes_beyond_the_limit_are_no_builds() {
    plan::validate(&spec()).unwrap();
    let changes: [fn(&mut UpgradeSpec); 4] = [
        |spec| spec.builds[0].program_sha256 = "../../bin".into(),
        |spec| spec.builds[0].file_bytes = u64::MAX,
        |spec| spec.builds.push(spec.builds[0].clone()),
        |spec| spec.min_ready_seconds = 100,
    ];
    for change in changes {
        let mut spec = spec();
        change(&mut spec);
        assert!(plan::validate(&spec).is_err(), "{spec:?}");
    }
}

#[test]
fn after_a_recovery_only_an_upgrade_that_had_succeeded_is_committed() {
    for (phase, action) in
        [(Phase::Rolling, Action::Revert), (Phase::RollingBack, Action::Revert), (Phase::Succeeded, Action::Commit)]
    {
        let machines = ["master/a", "master/b"].map(str::to_owned).to_vec();
        let reports =
            vec![UpgradeReport { machine: "master/a".into(), state: State::Kept.into(), ..UpgradeReport::default() }];
        let mut upgrade =
            Upgrade { machines, reports, phase: phase.into(), switched: 2, accepted: 1, ..Upgrade::default() };
        plan::interrupt(&mut upgrade);
        assert_eq!(plan::task(&upgrade, "master/a").action(), action);
        assert_eq!(plan::uncommitted(&upgrade, &upgrade.machines).is_some(), action == Action::Commit);
        assert_eq!(plan::uncommitted(&upgrade, &upgrade.machines[1..]), None);
    }
}

#[test]
fn any_record_has_a_next_step() {
    use prost::Message as _;
    let machines = vec!["master/a".to_owned(), "node/a".to_owned()];
    let sample =
        Upgrade { spec: Some(spec()), machines, phase: Phase::Rolling.into(), switched: 1, ..Upgrade::default() };
    fuzzing::fuzz(&[sample.encode_to_vec()], &["../"], |bytes| {
        let Ok(upgrade) = Upgrade::decode(bytes) else { return false };
        let next = plan::step(
            &upgrade,
            &Observed { problems: Vec::new(), leader: String::new(), waited: Duration::MAX, now: 0 },
        );
        plan::task(&next, "node/a").spec.is_some_and(|spec| plan::validate(&spec).is_ok())
    });
}

#[test]
fn leader_changes_do_not_extend_the_overall_deadline() {
    let (machines, phase) = (vec!["master/a".to_owned()], Phase::Rolling.into());
    let upgrade = Upgrade { spec: Some(spec()), machines, phase, switched: 1, started: 1000, ..Upgrade::default() };
    let at = |now| Observed { problems: Vec::new(), leader: "master/a".into(), waited: Duration::ZERO, now };
    assert_eq!(plan::step(&upgrade, &at(1480)), upgrade);
    let expired = plan::step(&upgrade, &at(1481));
    assert_eq!(expired.phase(), Phase::RollingBack);
    assert_eq!(plan::step(&expired, &at(9000)), expired, "the rollback still waits for each machine");
}
