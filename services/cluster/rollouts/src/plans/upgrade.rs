//! The steps of an upgrade, and each machine's task in it. Pure.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Result, ensure};
use proto::forestay::cluster::v1::{
    Upgrade, UpgradeReport, UpgradeSpec, UpgradeTask, upgrade::Phase, upgrade_report::State, upgrade_task::Action,
};

/// What the names of machines begin with.
pub const MASTER: &str = "master/";
pub const NODE: &str = "node/";
pub const WITNESS: &str = "witness/";
/// One for each architecture.
pub const BUILDS_MAX: usize = 2;
/// A machine that knows upgrades answers the checks at once.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);
/// Added to the timeout of a step with a restart. The machine gives up first, and can then say why.
const RESTART_ALLOWANCE: Duration = Duration::from_secs(60);
const ERRORS_MAX: usize = 100;

/// What the store's leader sees.
pub struct Observed {
    /// Why the cluster is not healthy.
    pub problems: Vec<String>,
    /// As a machine's name.
    pub leader: String,
    /// Since the last progress.
    pub waited: Duration,
    /// Unix time in seconds.
    pub now: i64,
}

/// Machines check this too: digests become the names of their files.
///
/// # Errors
/// Names the field that is wrong.
pub fn validate(spec: &UpgradeSpec) -> Result<()> {
    let UpgradeSpec { builds, timeout_seconds: timeout, min_ready_seconds: ready, .. } = spec;
    ensure!((1..=BUILDS_MAX).contains(&builds.len()), "builds: expected one per architecture, got {}", builds.len());
    for (index, build) in builds.iter().enumerate() {
        let architecture = &build.architecture;
        ensure!(
            builds[..index].iter().all(|other| other.architecture != *architecture),
            "builds: found two builds for {architecture}; pass only one"
        );
        validate_file(&build.file_sha256, build.file_bytes)?;
        validate_file(&build.program_sha256, build.program_bytes)?;
    }
    ensure!((1..=3600).contains(timeout), "timeout: must be between 1s and 1h, not {timeout}s");
    ensure!(ready < timeout, "min-ready: {ready}s must be less than the timeout ({timeout}s)");
    ensure!(spec.checksums.len() <= build_files::CHECKSUMS_BYTES_MAX, "checksums: the list is too long");
    ensure!(
        matches!(spec.signature.len(), 0 | 64),
        "signature: an Ed25519 signature must be 64 bytes, not {}",
        spec.signature.len()
    );
    Ok(())
}

/// # Errors
/// Where this is no digest, or the file is too large.
pub fn validate_file(sha256: &str, bytes: u64) -> Result<()> {
    ensure!(build_files::is_sha256(sha256), "builds: a SHA-256 digest must be 64 lowercase hexadecimal digits");
    ensure!(
        bytes <= build_files::BYTES_MAX,
        "builds: a file is {bytes} bytes, which exceeds the limit of {} MiB",
        build_files::BYTES_MAX >> 20
    );
    Ok(())
}

pub fn is_in_progress(upgrade: &Upgrade) -> bool {
    !matches!(upgrade.phase(), Phase::Unspecified | Phase::Succeeded | Phase::Failed)
}

/// How long so many machines may take to switch, to confirm it, and to go back.
pub fn duration_max(spec: &UpgradeSpec, machines: u32) -> Duration {
    (Duration::from_secs(spec.timeout_seconds.into()) + RESTART_ALLOWANCE).saturating_mul(machines.saturating_mul(3))
}

pub fn task(upgrade: &Upgrade, machine: &str) -> UpgradeTask {
    let turn = upgrade.machines.iter().position(|name| name == machine);
    UpgradeTask {
        id: upgrade.id.clone(),
        action: turn.map_or(Action::Wait, |index| action(upgrade, machine, index + 1)).into(),
        spec: upgrade.spec.clone(),
        machines: u32::try_from(upgrade.machines.len()).unwrap_or(u32::MAX),
    }
}

/// Turns count from 1.
fn action(upgrade: &Upgrade, machine: &str, turn: usize) -> Action {
    let (switched, accepted) = (upgrade.switched as usize, upgrade.accepted as usize);
    let state = |name: &str| upgrade.reports.iter().find(|report| report.machine == name).map(UpgradeReport::state);
    let is_done = matches!(state(machine), Some(State::Committed | State::Reverted | State::Failed));
    let mut masters = upgrade.machines.iter().filter(|name| name.starts_with(MASTER));
    // Nodes download from any master.
    let has_source = machine.starts_with(MASTER) || masters.all(|name| state(name) == Some(State::Staged));
    match upgrade.phase() {
        _ if is_done => Action::Wait,
        Phase::Checking => Action::Check,
        _ if upgrade.spec.as_ref().is_some_and(|spec| spec.dry_run) => Action::Wait,
        Phase::Staging if has_source => Action::Stage,
        Phase::Rolling if turn <= accepted => Action::Keep,
        Phase::Rolling if turn == switched => Action::Switch,
        Phase::RollingBack if turn < switched => Action::Keep,
        Phase::RollingBack | Phase::Failed => Action::Revert,
        Phase::Succeeded => Action::Commit,
        Phase::Unspecified | Phase::Staging | Phase::Rolling => Action::Wait,
    }
}

/// The upgrade after its next step; the same if it has to wait.
pub fn step(upgrade: &Upgrade, observed: &Observed) -> Upgrade {
    let (mut next, spec) = (upgrade.clone(), upgrade.spec.clone().unwrap_or_default());
    let states: BTreeMap<&String, State> = upgrade.reports.iter().map(|it| (&it.machine, it.state())).collect();
    let lagging = |machines: &[String], wanted: &[State], text: &str| -> Vec<String> {
        let lags = |name: &&String| !states.get(name).is_some_and(|it| *it == State::Failed || wanted.contains(it));
        machines.iter().filter(lags).map(|name| format!("{name} {text}")).collect()
    };
    let failed = upgrade.reports.iter().filter(|report| report.state() == State::Failed);
    let failures: Vec<String> = failed.map(|report| format!("{}: {}", report.machine, report.error)).collect();
    let switched = upgrade.switched as usize;
    let current = upgrade.machines.get(switched.saturating_sub(1)..switched).unwrap_or_default();
    let is_overdue = is_overdue(upgrade, observed.waited);
    // `waited` restarts with each leader. A rollback has no such deadline: it must restart masters one at a time.
    let deadline = duration_max(&spec, u32::try_from(upgrade.machines.len()).unwrap_or(u32::MAX)).as_secs();
    let is_expired = u64::try_from(observed.now.saturating_sub(upgrade.started)).is_ok_and(|age| age > deadline);
    match upgrade.phase() {
        Phase::Checking | Phase::Staging | Phase::Rolling if is_expired => {
            let error = format!("the upgrade did not finish within {deadline}s; run `stay doctor`, then upgrade again");
            fail(&mut next, [failures, vec![error]].concat());
        }
        Phase::Checking => {
            let text = "is not responding: either it is down or its build does not support `stay upgrade` (in that case, upgrade it with a package)";
            let silent = lagging(&upgrade.machines, &[State::Checked], text);
            let is_complete = silent.is_empty() || observed.waited > CHECK_TIMEOUT;
            let errors = [failures, silent, observed.problems.clone()].concat();
            if errors.is_empty() {
                next.set_phase(if spec.dry_run { Phase::Succeeded } else { Phase::Staging });
            } else if is_complete {
                fail(&mut next, errors);
            }
        }
        Phase::Staging | Phase::Rolling if !failures.is_empty() => fail(&mut next, failures),
        Phase::Staging => {
            let slow = lagging(&upgrade.machines, &[State::Staged], "did not receive the build in time");
            if slow.is_empty() {
                next.set_phase(Phase::Rolling);
            } else if is_overdue {
                fail(&mut next, slow);
            }
        }
        Phase::Rolling => {
            let wanted = if upgrade.accepted < upgrade.switched { State::Healthy } else { State::Kept };
            let slow = lagging(current, &[wanted], "did not report its health in time");
            let obstacles = [slow, observed.problems.clone()].concat();
            if obstacles.is_empty() {
                advance(&mut next, &observed.leader);
            } else if is_overdue {
                fail(&mut next, obstacles);
            }
        }
        Phase::RollingBack => {
            let slow = lagging(current, &[State::Reverted], "has not confirmed its rollback");
            if slow.is_empty() || is_overdue {
                next.switched = upgrade.switched.saturating_sub(1);
                fail(&mut next, slow);
            }
        }
        Phase::Unspecified | Phase::Succeeded | Phase::Failed => {}
    }
    next
}

/// Whether the upgrade may still wait for volumes. Waiting until its deadline would roll it back.
pub fn has_spare_time(upgrade: &Upgrade, now: i64) -> bool {
    let machines = u32::try_from(upgrade.machines.len()).unwrap_or(u32::MAX);
    let deadline = duration_max(&upgrade.spec.clone().unwrap_or_default(), machines);
    now.abs_diff(upgrade.started) < deadline.as_secs() / 2
}

pub fn is_overdue(upgrade: &Upgrade, waited: Duration) -> bool {
    waited
        > Duration::from_secs(upgrade.spec.as_ref().map_or(0, |spec| spec.timeout_seconds.into())) + RESTART_ALLOWANCE
}

fn advance(upgrade: &mut Upgrade, leader: &str) {
    let waiting = upgrade.machines.get_mut(upgrade.switched as usize..).unwrap_or_default();
    if upgrade.accepted < upgrade.switched {
        upgrade.accepted += 1;
    } else if waiting.is_empty() {
        upgrade.set_phase(Phase::Succeeded);
    } else {
        order(waiting, leader);
        upgrade.switched += 1;
    }
}

/// Masters, the witness, nodes. The leader is the last of the masters: the lead then changes once.
pub fn order(machines: &mut [String], leader: &str) {
    machines.sort_by_key(|name| (name.starts_with(NODE), name.starts_with(WITNESS), name == leader));
}

/// Gives up: the machines that have switched go back.
pub fn fail(upgrade: &mut Upgrade, errors: Vec<String>) {
    upgrade.errors.extend(errors);
    upgrade.errors.truncate(ERRORS_MAX);
    upgrade.accepted = upgrade.accepted.min(upgrade.switched);
    upgrade.set_phase(if upgrade.switched == 0 { Phase::Failed } else { Phase::RollingBack });
}

/// Ends an upgrade of the store from before a recovery or restore. No machine waits for its turn: some are lost.
pub fn interrupt(upgrade: &mut Upgrade) {
    if is_in_progress(upgrade) {
        upgrade.switched = 0;
        let cause = "the cluster was recovered or restored during the upgrade; machines that had already committed the build will keep it";
        fail(upgrade, vec![cause.to_owned()]);
    }
}

/// One of `machines` that has yet to learn that `last` has succeeded. It would go back if another upgrade took its place.
pub fn uncommitted<'a>(last: &'a Upgrade, machines: &[String]) -> Option<&'a String> {
    let waiting = last.reports.iter().filter(|it| last.phase() == Phase::Succeeded && it.state() == State::Kept);
    waiting.map(|report| &report.machine).find(|machine| machines.contains(machine))
}
