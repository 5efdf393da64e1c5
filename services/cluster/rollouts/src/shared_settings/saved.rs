//! The changed settings in a machine's data directory, and the way back from those with which it does not start.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use anyhow::{Context, Result};
use forestay_operations::restart;
use process_runtime::tls::write_private;
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::{
    Changed, Machine,
    values::{self, SharedFlags, Values},
};

/// The outcome of a trial while it lasts, and so of one that a crash has ended.
const CUT_SHORT: &str = "the process exited unexpectedly";

/// The file, if this process was started as a trial.
static TRIAL_FILE: OnceLock<PathBuf> = OnceLock::new();

/// The content of the file, which exists from the first change on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct State {
    /// With these the machine has run.
    pub accepted: Values,
    /// What each was before its first change, for a cluster that is restored to that time.
    pub original: Values,
    /// The flags of `up` at its last start.
    pub given: Values,
    /// To start with, once.
    pub trial: Option<Changed>,
    /// Why that start failed; `None` before it.
    pub failure: Option<String>,
}

/// What a process has started with.
#[derive(Clone, Debug)]
pub struct Saved {
    pub(super) machine: Machine,
    pub(super) state: State,
    pub(super) is_trial: bool,
    /// Flags of `up` that were changed later than the same settings in the API.
    pub(super) newer_flags: Values,
    path: PathBuf,
    written: State,
}

impl Saved {
    /// Lays the saved changes over the flags of a process that starts.
    ///
    /// # Errors
    /// Where the file cannot be read.
    pub fn start<F: SharedFlags>(settings: &mut F, machine: Machine) -> Result<Self> {
        let mut saved = Self::load(settings, machine)?;
        let mut changes = saved.state.accepted.clone();
        if let (Some(trial), None) = (&saved.state.trial, &saved.state.failure) {
            saved.written.failure = Some(CUT_SHORT.to_owned());
            write(&saved.path, &saved.written)?;
            TRIAL_FILE.get_or_init(|| saved.path.clone());
            changes.clone_from(&trial.values);
            saved.is_trial = true;
        }
        changes.extend(saved.newer_flags.clone());
        let given = settings.values();
        *settings = settings.applied(&changes).with_context(|| unreadable(&saved.path))?;
        // The masters of `up` may be about to send a changed flag to its nodes.
        let is_final = !saved.is_trial && machine != Machine::SupervisedNode;
        for (setting, used) in values::difference(&given, &settings.values()) {
            let given = given.get(&setting).filter(|given| is_final && **given != F::default_of(&setting));
            if let Some(given) = given {
                warn!(setting, given, used, "a flag has no effect because `forestay settings` overrides it");
            }
        }
        Ok(saved)
    }

    /// As [`Saved::start`], without a trial or any other trace. Returns the values that come from the file.
    pub fn preview<F: SharedFlags>(settings: &mut F, machine: Machine) -> Result<Values> {
        let Self { mut state, newer_flags, .. } = Self::load(settings, machine)?;
        state.accepted.retain(|name, _| !newer_flags.contains_key(name));
        *settings = settings.applied(&state.accepted)?;
        let mut used = settings.values();
        Ok(state.accepted.into_keys().map(|name| used.remove_entry(&name).unwrap_or((name, String::new()))).collect())
    }

    fn load<F: SharedFlags>(settings: &F, machine: Machine) -> Result<Self> {
        // The first master and the first node of `up --masters` share a directory.
        let path = settings.data_dir().join(if machine.is_node() { "node-settings.json" } else { "settings.json" });
        let written = read(&path)?;
        let (mut state, mut newer_flags) = (written.clone(), Values::new());
        let is_of_up = matches!(machine, Machine::Up | Machine::SupervisedMaster);
        state.given = if is_of_up { settings.values() } else { Values::new() };
        if is_of_up && !written.given.is_empty() {
            newer_flags = values::difference(&written.given, &state.given);
            newer_flags.retain(|name, _| state.accepted.contains_key(name));
            state.accepted.extend(newer_flags.clone());
        }
        Ok(Self { machine, state, is_trial: false, newer_flags, path, written })
    }

    /// Writes the state if it has changed.
    pub(super) fn save(&mut self) -> Result<()> {
        if self.state != self.written {
            write(&self.path, &self.state)?;
            self.written = self.state.clone();
        }
        Ok(())
    }
}

/// To be called when the command has ended. If it failed in a trial, the process restarts with the earlier settings.
pub fn end_trial(ended: &Result<()>) {
    match TRIAL_FILE.get().map(|path| record_end(path, ended)) {
        Some(Ok(true)) => {
            restart::request("the new settings do not work on this machine; rolling back to the previous ones")
        }
        Some(Err(error)) => warn!(error = format!("{error:#}"), "cannot record the result of the new settings"),
        Some(Ok(false)) | None => {}
    }
}

/// Returns whether a trial has failed. One that was merely stopped is repeated.
fn record_end(path: &Path, ended: &Result<()>) -> Result<bool> {
    let mut state = read(path)?;
    if state.failure.is_none() {
        return Ok(false);
    }
    state.failure = ended.as_ref().err().map(|error| format!("{error:#}"));
    write(path, &state)?;
    Ok(ended.is_err())
}

fn read(path: &Path) -> Result<State> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(State::default()),
        Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
        Ok(bytes) => serde_json::from_slice(&bytes).with_context(|| unreadable(path)),
    }
}

fn write(path: &Path, state: &State) -> Result<()> {
    Ok(write_private(path, &serde_json::to_string_pretty(state)?)?)
}

fn unreadable(path: &Path) -> String {
    format!("cannot read {}; if you delete the file, the cluster will resend the settings", path.display())
}
