//! Remembers the attempts of containers that were removed from the runtime. Pure. See design 0097.

use std::cmp::Reverse;

use jiff::Timestamp;
use objects::reason;
use proto::k8s::{
    core::v1::{ContainerStateTerminated, ContainerStatus, Pod},
    meta::v1::Time,
};

use crate::runtime::{Container, ContainerState, PodState, Sandbox};

/// The exit code of SIGKILL, which also stands for an exit that was not observed.
pub const EXIT_CODE_KILLED: i32 = 137;
/// The attempts that a status shows, as its state and its last state.
pub const ATTEMPTS_KEPT: usize = 2;

/// Removed attempts. All are dead; those whose exit was not observed have `is_unknown` set.
#[derive(Clone, Debug, Default)]
pub struct History {
    removed: Vec<Container>,
}

impl History {
    /// The attempts that the pod's status reports and the runtime lacks.
    pub fn restore(pod: &Pod, state: &PodState, now: Timestamp) -> Self {
        // A status from a backup may have higher numbers than the containers that were started since.
        let is_outdated = |reported: &Container| {
            state.attempts(&reported.name).any(|actual| {
                let is_later = !actual.is_dead() || actual.created_at.as_second() > reported.created_at.as_second();
                actual.attempt < reported.attempt && is_later
            })
        };
        // After the clock was set back, old attempts seem to belong to a new sandbox, which would skip its init containers.
        let sandboxes: &[Sandbox] = if is_initializing(pod, state) { &[] } else { &state.sandboxes };
        let reported = reported_statuses(pod).flat_map(|status| reported_attempts(status, sandboxes, now));
        let mut history = Self::default();
        history.update(reported.filter(|reported| !is_outdated(reported)).collect(), state, now);
        history
    }

    /// Adds the attempts of `before` that have run and are missing from `state`.
    pub fn update(&mut self, before: Vec<Container>, state: &PodState, now: Timestamp) {
        let is_missing = |old: &Container| {
            !state.attempts(&old.name).any(|actual| actual.id == old.id || actual.attempt == old.attempt)
        };
        self.removed.retain(is_missing);
        for mut old in before.into_iter().filter(is_missing) {
            if old.is_running() {
                (old.state, old.is_unknown) = (ContainerState::Exited, true);
                (old.exit_code, old.finished_at) = (EXIT_CODE_KILLED, Some(now));
            }
            if old.is_dead() {
                self.removed.push(old);
            }
        }
        let is_recent =
            |old: &&Container| self.attempts(state, &old.name).take(ATTEMPTS_KEPT).any(|recent| recent.id == old.id);
        self.removed = self.removed.iter().filter(is_recent).cloned().collect();
    }

    pub fn contains(&self, id: &str) -> bool {
        self.removed.iter().any(|removed| removed.id == id)
    }

    /// The existing and the removed attempts of a container, newest first.
    pub fn attempts<'a>(&'a self, state: &'a PodState, name: &str) -> std::vec::IntoIter<&'a Container> {
        let mut attempts: Vec<_> = state.containers.iter().chain(&self.removed).filter(|it| it.name == name).collect();
        attempts.sort_by_key(|it| Reverse(it.attempt));
        attempts.into_iter()
    }

    pub fn newest<'a>(&'a self, state: &'a PodState, name: &str) -> Option<&'a Container> {
        state.containers.iter().chain(&self.removed).filter(|it| it.name == name).min_by_key(|it| Reverse(it.attempt))
    }
}

/// The statuses of all of a pod's containers in the API.
pub fn reported_statuses(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    let known = objects::pod::status(pod);
    known.init_container_statuses.iter().chain(&known.container_statuses).chain(&known.ephemeral_container_statuses)
}

/// Whether the live sandbox has an init container that has yet to succeed.
fn is_initializing(pod: &Pod, state: &PodState) -> bool {
    let Some(sandbox) = state.live_sandbox() else { return false };
    let inits = objects::pod::spec(pod).init_containers.iter().filter(|spec| !objects::pod::is_sidecar(spec));
    inits
        .filter_map(|spec| state.newest(&spec.name))
        .any(|it| it.sandbox_id == sandbox.id && (!it.is_dead() || it.exit_code != 0))
}

fn timestamp(time: Option<Time>) -> Option<Timestamp> {
    Timestamp::from_second(time?.seconds).ok()
}

fn reported_attempts(status: &ContainerStatus, sandboxes: &[Sandbox], now: Timestamp) -> Vec<Container> {
    let running = |id: &str, attempt: u32, started_at: Option<Timestamp>| {
        let (runtime, id) = id.split_once("://")?;
        // A status names no sandbox. The attempt ran in the newest one that existed at its start.
        let sandbox = started_at
            .filter(|at| *at <= now)
            .and_then(|at| sandboxes.iter().find(|sandbox| sandbox.created_at.as_second() <= at.as_second()));
        Some(Container {
            id: id.to_owned(),
            runtime: runtime.to_owned(),
            name: status.name.clone(),
            attempt,
            sandbox_id: sandbox.map(|sandbox| sandbox.id.clone()).unwrap_or_default(),
            image: status.image.clone(),
            image_id: status.image_id.clone(),
            state: ContainerState::Running,
            created_at: started_at.unwrap_or(now),
            started_at,
            ..Container::default()
        })
    };
    let exited = |end: &ContainerStateTerminated, attempt: u32| {
        Some(Container {
            state: ContainerState::Exited,
            // Restarts wait for this time, so it must not be in the future.
            finished_at: Some(timestamp(end.finished_at).map_or(now, |at| at.min(now))),
            exit_code: end.exit_code,
            oom_killed: end.reason == reason::OOM_KILLED,
            is_unknown: end.reason == reason::CONTAINER_STATUS_UNKNOWN,
            ..running(&end.container_id, attempt, timestamp(end.started_at))?
        })
    };
    let count = u32::try_from(status.restart_count).unwrap_or(0);
    let current = status.state.as_ref().and_then(|current| match &current.terminated {
        Some(end) => exited(end, count),
        None => running(&status.container_id, count, timestamp(current.running.as_ref()?.started_at)),
    });
    // The restart count of a waiting container is that of its last state.
    let last_attempt = count.checked_sub(u32::from(current.is_some()));
    let last = status.last_state.as_ref().and_then(|last| exited(last.terminated.as_ref()?, last_attempt?));
    current.into_iter().chain(last).collect()
}
