//! A key rotation proposes one generation of the keyring after the other, each once all machines have the previous one.
//!
//! The cluster works in every stage. So a rotation that times out pauses: the operation ends, and others may run.

use std::time::Duration;

use anyhow::Result;
use forestay_operations::{Operation, Step, View};
use forestay_pki::keyring::{Keyring, Rotation, Stage};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    Machines, Next,
    progress::Progress,
    skipping::{Importance, Pending, Skipping, lines, listed},
};

/// Limit for one observation, and for this master to adopt its own proposal.
pub const STEP_TIMEOUT: Duration = Duration::from_secs(120);

/// The id of the rotation that a master starts for `--secrets-encryption`.
pub const BACKGROUND_ID: u64 = 1;

pub struct KeyRotation(pub Rotation);

/// The state in the engine's record. It holds no secret.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct State {
    /// Identifies the command's request.
    pub id: u64,
    pub last_generation: u64,
    /// For each stage.
    pub timeout: Duration,
    pub is_forced: bool,
    /// The generation and stage that the machines must reach next.
    pub reached: Option<(u64, Stage)>,
    /// When that stage began, as Unix time in seconds.
    pub stage_started: i64,
    pub skipping: Skipping,
    /// For the command to print.
    pub messages: Vec<String>,
    pub error: String,
}

/// The files of the driving master.
#[derive(Clone)]
pub struct Keyrings {
    pub proposed: Option<Keyring>,
    pub present: Keyring,
}

pub struct Followers {
    pub progress: Progress,
    pub pending: Vec<Pending>,
}

/// Saves `keyring` as this master's proposal, then updates the ConfigMap unless it has changed since it was read.
#[derive(Clone)]
pub struct Proposal {
    pub keyring: Keyring,
    pub progress: Progress,
}

#[tonic::async_trait]
impl Operation<dyn Machines> for KeyRotation {
    fn name(&self) -> &'static str {
        match self.0 {
            Rotation::Encryption => "encryption key rotation",
            Rotation::Authorities => "CA rotation",
        }
    }

    fn current_step(&self, view: &View) -> Option<String> {
        let (record, state) = (view.record_of(self.name())?, State::of(view));
        // A working driver pauses the rotation sooner. A lost one must not block other operations, or resume days later.
        let limit = state.timeout.saturating_mul(2).saturating_add(3 * STEP_TIMEOUT);
        let age = u64::try_from(view.now.saturating_sub(record.started.max(state.stage_started))).unwrap_or_default();
        let stage = state.reached.map(|(_, stage)| stage).filter(|stage| *stage != Stage::Idle);
        let step = stage.map_or("checking that all masters have the same keys", Stage::describe);
        let driver = view.members.masters.get(record.driver.as_ref()?)?;
        (age <= limit.as_secs()).then(|| format!("{step} (run by master {driver})"))
    }

    /// The command can be run again on any master, with other flags.
    fn is_replaceable(&self) -> bool {
        true
    }

    fn is_background(&self, view: &View) -> bool {
        State::of(view).id == BACKGROUND_ID
    }

    fn rejection(&self, _: &View) -> String {
        format!(
            "the {} is in progress: run `stay status` to monitor it; to pause it, interrupt the command that started it or rerun that \
             command with --timeout=0s",
            self.name()
        )
    }

    async fn next(&self, machines: &dyn Machines, view: &View, waited: Duration) -> Next {
        let state = State::of(view);
        let observed = async {
            let present = machines.keyrings()?.present;
            let followers = match state.has_reached(&present) {
                true => Some(machines.followers(&present, present.generation >= state.last_generation).await),
                false => None,
            };
            // This master may have adopted a keyring in the meantime.
            anyhow::Ok((machines.keyrings()?, followers))
        };
        match observed.await {
            Ok((keyrings, followers)) => self.plan(view, &keyrings, followers, waited),
            Err(error) => state.stop(format!("{error:#}")),
        }
    }
}

impl KeyRotation {
    fn plan(&self, view: &View, keyrings: &Keyrings, followers: Option<Result<Followers>>, waited: Duration) -> Next {
        let (mut state, present) = (State::of(view), &keyrings.present);
        if let Some(other) = present.stage.rotation().filter(|other| *other != self.0) {
            return state.stop(unfinished(other));
        }
        let Followers { progress, pending } = match followers.filter(|_| state.has_reached(present)) {
            Some(Ok(followers)) => followers,
            Some(Err(error)) => {
                return self.wait(state, &[Pending::required("the API", format!("fails: {error:#}"))], waited);
            }
            None => return state.begin_stage(present, view.now),
        };
        let (awaited, skipped) = state.skipping.split(pending);
        if !awaited.is_empty() {
            return self.wait(State::of(view), &awaited, waited);
        }
        // Only once in a stage: users could otherwise grow the record by creating objects.
        if !skipped.is_empty() && state.messages.last().is_some_and(|last| last == present.stage.describe()) {
            state.messages.push(format!("continuing despite the following:\n{}", listed(&skipped)));
        }
        if present.generation >= state.last_generation {
            return Next::Done(json!(state));
        }
        self.propose(view, state, keyrings, progress, waited)
    }

    fn propose(&self, view: &View, state: State, keyrings: &Keyrings, progress: Progress, waited: Duration) -> Next {
        let (Keyrings { present, proposed }, members, command) = (keyrings, &view.members, self.0.command());
        if waited > state.timeout.saturating_add(STEP_TIMEOUT) {
            return state.stop(format!(
                "the rotation timed out because this master did not start the next stage; check its log, then run `{command}` again"
            ));
        }
        // A proposal is replaced only if it was lost, with its file or its master.
        if let Some(proposal) = progress.proposal_after(present) {
            let master = format!("master {}", proposal.master);
            if proposal.master != members.own_name && members.masters.values().any(|name| *name == proposal.master) {
                let reason = "has proposed the next stage: run this command there, or remove that master";
                return self.wait(state, &[Pending::required(master, reason)], waited);
            }
            if proposed.as_ref().is_some_and(|proposed| proposal.is_of(proposed)) {
                return Next::Wait(vec![format!("{master} has not started the next stage yet")]);
            }
        }
        // The command has prepared the first keyring, which may hold the administrator's own CAs.
        let is_first =
            |first: &&Keyring| first.generation == present.generation + 1 && first.stage.rotation() == Some(self.0);
        let keyring = match (present.stage, proposed.as_ref().filter(is_first)) {
            (Stage::Idle, Some(first)) => Keyring { since: view.now, ..first.clone() },
            (Stage::Idle, None) => return state.stop(format!("the new keys are missing: run `{command}` again")),
            _ => present.advanced(Timestamp::from_second(view.now).unwrap_or_default()),
        };
        let progress = progress.with_proposal(&members.own_name, &keyring);
        Next::Step(state.step(), Some(Box::new(Proposal { keyring, progress })))
    }

    fn wait(&self, mut state: State, awaited: &[Pending], waited: Duration) -> Next {
        if waited <= state.timeout {
            return Next::Wait(lines(awaited));
        }
        if state.skipping.on_timeout(awaited, state.is_forced) {
            return Next::Step(state.step(), None);
        }
        let are_optional = awaited.iter().all(|one| one.importance < Importance::Required);
        let force = if are_optional { "; --force skips these items but may lock them out" } else { "" };
        state.stop(format!(
            "the rotation timed out:\n{}\nrun `{}` to resume it{force}",
            listed(awaited),
            self.0.command()
        ))
    }
}

impl State {
    pub fn of(view: &View) -> Self {
        Self::deserialize(&view.record.state).unwrap_or_default()
    }

    pub fn step(&self) -> Step {
        Step { state: json!(self), ..Step::default() }
    }

    pub fn stop(self, error: String) -> Next {
        Next::Done(json!(Self { error, ..self }))
    }

    fn has_reached(&self, keyring: &Keyring) -> bool {
        self.reached == Some((keyring.generation, keyring.stage))
    }

    fn begin_stage(mut self, keyring: &Keyring, now: i64) -> Next {
        self.stage_started = now;
        self.reached = Some((keyring.generation, keyring.stage));
        self.skipping.begin_stage();
        self.messages.extend(keyring.stage.rotation().map(|_| keyring.stage.describe().to_owned()));
        Next::Step(self.step(), None)
    }
}

/// The generation at which the rotation that `keyring` is in completes, or reaches the stage `until`.
pub fn last_generation(keyring: &Keyring, until: Stage) -> u64 {
    match keyring.stage == Stage::Idle || keyring.stage == until {
        true => keyring.generation,
        false => last_generation(&keyring.advanced(Timestamp::UNIX_EPOCH), until),
    }
}

pub fn unfinished(rotation: Rotation) -> String {
    format!("another rotation is unfinished: run `{}` without additional flags first", rotation.command())
}
