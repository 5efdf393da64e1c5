//! An upgrade in the store, in the format of version 0.3. Either version may lead at any point of an upgrade, so these keys,
//! and not the engine's record, decide whether one is running. No permission on objects gives access to them.

use std::{collections::BTreeMap, time::Duration};

use forestay_operations::{Error, Operation, Step, View, Write};
use prost::Message;
use proto::forestay::cluster::v1::{Upgrade, UpgradeReport, upgrade::Phase, upgrade_report::State};
use tonic::Status;

use super::{
    Engine, Machines, Next, settings,
    upgrade::{self as plan, MASTER, Observed, WITNESS},
};

const PREFIX: &str = "/forestay/upgrade/";
/// The upgrade without its reports.
pub const HEAD: &str = "/forestay/upgrade/head";
/// A report counts only while this is its upgrade's id.
pub const ID: &str = "/forestay/upgrade/id";
/// A key for each machine: reports conflict with nothing.
const REPORTS: &str = "/forestay/upgrade/reports/";

pub struct RollingUpgrade;

#[tonic::async_trait]
impl Operation<dyn Machines> for RollingUpgrade {
    fn name(&self) -> &'static str {
        "upgrade"
    }

    fn keys(&self) -> Option<(&'static str, &'static str)> {
        Some((HEAD, PREFIX))
    }

    fn current_step(&self, view: &View) -> Option<String> {
        let upgrade = last(view).ok()?;
        let (total, switched) = (upgrade.machines.len(), upgrade.switched);
        let staged = upgrade.reports.iter().filter(|report| report.state() == State::Staged).count();
        Some(match (upgrade.phase(), current(&upgrade)) {
            (Phase::Unspecified | Phase::Succeeded | Phase::Failed, _) => return None,
            (Phase::Checking, _) if settings::is_running(view) => return None,
            (Phase::Checking, _) => "checking the machines".to_owned(),
            (Phase::Staging, _) => format!("distributing the build ({staged} of {total} machines have it)"),
            (_, None) => "checking the cluster's health".to_owned(),
            (Phase::RollingBack, Some(machine)) => format!("rolling back {machine}"),
            (_, Some(machine)) if upgrade.accepted < switched => {
                format!("restarting {machine} ({switched} of {total})")
            }
            (_, Some(machine)) => format!("confirming {machine} ({switched} of {total})"),
        })
    }

    fn restarting(&self, view: &View) -> Option<String> {
        let upgrade = last(view).ok()?;
        if plan::is_in_progress(&upgrade) {
            return current(&upgrade).cloned();
        }
        // A witness that missed the rollback restarts when it returns, and cannot take the lock itself.
        let witness = format!("{WITNESS}{}", view.members.witness.as_ref()?);
        (upgrade.phase() == Phase::Failed && may_run_build(&upgrade, &witness)).then_some(witness)
    }

    fn is_replaceable(&self) -> bool {
        false
    }

    fn rejection(&self, view: &View) -> String {
        let Upgrade { id, user, .. } = last(view).unwrap_or_default();
        format!(
            "upgrade {id} by {user} is in progress: follow it with `stay upgrade --resume`, or stop it with --abort"
        )
    }

    async fn next(&self, machines: &dyn Machines, view: &View, waited: Duration) -> Next {
        let upgrade = last(view).unwrap_or_default();
        let (problems, leader) =
            (machines.problems(&upgrade.machines).await, format!("{MASTER}{}", view.members.own_name));
        let observed = Observed { problems, leader, waited, now: view.now };
        match plan::step(&upgrade, &observed) {
            next if next == upgrade => Next::Wait([observed.problems, awaited(&upgrade)].concat()),
            next => {
                if next.switched > upgrade.switched && view.awaits_resyncs() && plan::has_spare_time(&upgrade, view.now)
                {
                    let volumes = machines.resyncing_volumes().await;
                    if !volumes.is_empty() {
                        return Next::Wait(volumes.iter().map(|name| format!("volume {name} is resyncing")).collect());
                    }
                }
                // A rollback ends even if the lock's holder is lost. The other machines then roll back once they get the lock.
                let is_overdue = next.phase() == Phase::RollingBack && plan::is_overdue(&upgrade, waited);
                Next::Step(Step { is_overdue, ..publish(&next) }, None)
            }
        }
    }
}

/// The last upgrade; the default if there was none.
pub fn last(view: &View) -> Result<Upgrade, Status> {
    let damaged = |error: prost::DecodeError| Status::data_loss(format!("cannot read the last upgrade: {error}"));
    let mut upgrade = Upgrade::decode(view.value(HEAD).unwrap_or_default()).map_err(damaged)?;
    for (_, report) in view.below(REPORTS) {
        upgrade.reports.extend(Some(UpgradeReport::decode(report).map_err(damaged)?).filter(|it| it.id == upgrade.id));
    }
    if upgrade.cluster_id != view.members.cluster_id {
        plan::interrupt(&mut upgrade);
    }
    Ok(upgrade)
}

/// Like [`Engine::admit`], but one upgrade may wait for a settings change.
pub async fn admit(engine: &Engine) -> Result<View, Error> {
    let view = engine.view().await?;
    if plan::is_in_progress(&last(&view)?) {
        return Err(Error::Busy { message: RollingUpgrade.rejection(&view) });
    }
    if settings::is_running(&view) { Ok(view) } else { engine.admit_in(view, &RollingUpgrade) }
}

/// A waiting upgrade is stored without the record, so it survives the restarts for the settings. The driver then adopts it.
pub async fn start(engine: &Engine, admitted: &View, upgrade: &Upgrade) -> Result<(), Error> {
    match settings::is_running(admitted) {
        true => engine.commit(admitted, first_step(upgrade).writes).await,
        false => engine.start(admitted, &RollingUpgrade, None, first_step(upgrade)).await,
    }
}

pub fn first_step(upgrade: &Upgrade) -> Step {
    let mut step = publish(upgrade);
    step.writes.extend([Write::Put(ID.to_owned(), upgrade.id.clone().into_bytes()), Write::DeletePrefix(REPORTS)]);
    step
}

pub fn publish(upgrade: &Upgrade) -> Step {
    let head = Upgrade { reports: Vec::new(), ..upgrade.clone() }.encode_to_vec();
    Step { writes: vec![Write::Put(HEAD.to_owned(), head)], ..Step::default() }
}

pub fn report(report: &UpgradeReport) -> Write {
    Write::Put(format!("{REPORTS}{}", report.machine), report.encode_to_vec())
}

/// The witness cannot take the restart lock, so it is told to roll back only while the lock is free and reserved for it.
pub fn may_witness_revert(view: &View, upgrade: &Upgrade, witness: &str) -> bool {
    let has_turn = view.lock_holder().is_none() && RollingUpgrade.restarting(view).as_deref() == Some(witness);
    has_turn || !may_run_build(upgrade, witness)
}

fn may_run_build(upgrade: &Upgrade, machine: &str) -> bool {
    let state = upgrade.reports.iter().find(|report| report.machine == machine).map(UpgradeReport::state);
    matches!(state, Some(State::Staged | State::Healthy | State::Kept))
}

/// The machine whose turn it is.
fn current(upgrade: &Upgrade) -> Option<&String> {
    upgrade.machines.get((upgrade.switched as usize).checked_sub(1)?)
}

/// The machines that have not completed their tasks.
fn awaited(upgrade: &Upgrade) -> Vec<String> {
    let candidates = current(upgrade).map_or(upgrade.machines.as_slice(), std::slice::from_ref);
    let states: BTreeMap<_, _> = upgrade.reports.iter().map(|report| (&report.machine, report.state())).collect();
    let (wanted, text) = match upgrade.phase() {
        Phase::Checking => (State::Checked, "has not passed the checks yet"),
        Phase::Staging => (State::Staged, "has not received the build yet"),
        Phase::RollingBack => (State::Reverted, "has not confirmed its rollback yet"),
        _ if upgrade.switched == 0 => return Vec::new(),
        _ if upgrade.accepted < upgrade.switched => (State::Healthy, "has not been healthy for long enough"),
        _ => (State::Kept, "has not confirmed the build yet"),
    };
    let behind = candidates.iter().filter(|machine| states.get(machine) != Some(&wanted));
    behind.map(|machine| format!("{machine} {text}")).collect()
}
