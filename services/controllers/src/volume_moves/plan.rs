//! The state machine of a move. Pure.
//!
//! A phase is stored before its steps run. Any failure before [`Phase::Switching`] rolls the move back. The steps of the
//! switch and of the rollback are repeated until they succeed.

use objects::volume::moves::{Move, Phase};

const ATTEMPTS_MAX: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    CheckSpace,
    CopyLive,
    /// From here on, no pod with the volumes is scheduled or started.
    Fence,
    StopPods,
    /// Renames the source, so that it cannot be mounted whatever the API says.
    Seal,
    CopyChanges,
    Install,
    /// Points the volumes at the target, which removes the fence.
    Switch,
    /// Deletes the pods that the scheduler bound to the source before it saw the fence.
    DeleteLatePods,
    /// From here on, the source cannot be unsealed.
    Retire,
    Unfence,
    Unseal,
    Discard,
}

pub enum Event {
    /// All steps of the phase succeeded.
    Completed,
    Failed(String),
    /// The record was read after a restart, so the sessions with the nodes are gone.
    Resumed,
    Abandoned(Permanent),
}

/// Why a switch can never succeed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Permanent(pub String);

pub fn steps(phase: Phase) -> &'static [Step] {
    match phase {
        Phase::Copying => &[Step::CheckSpace, Step::CopyLive],
        Phase::Stopping => &[Step::Fence, Step::StopPods, Step::Seal],
        Phase::CopyingChanges => &[Step::CopyChanges],
        // A restored store may replay a rollback, so the source retires before the target accepts writes.
        Phase::Switching => &[Step::Retire, Step::Install, Step::Switch, Step::DeleteLatePods],
        // Without the fence, the source rejects a delayed seal.
        Phase::RollingBack => &[Step::Unfence, Step::Unseal, Step::Discard],
        Phase::Pending | Phase::Succeeded | Phase::Failed => &[],
    }
}

pub fn next(record: &Move, event: Event) -> Move {
    let enter = |phase| Move { phase, waiting: String::new(), copied_bytes: 0, ..record.clone() };
    match (record.phase, event) {
        (Phase::Succeeded | Phase::Failed, _) => record.clone(),
        (Phase::Pending, _) if record.attempt >= ATTEMPTS_MAX => {
            Move { error: format!("the move was interrupted {ATTEMPTS_MAX} times"), ..enter(Phase::Failed) }
        }
        (Phase::Pending, _) => Move { attempt: record.attempt + 1, ..enter(Phase::Copying) },
        (Phase::Copying, Event::Completed) => enter(Phase::Stopping),
        // Nothing has changed yet, and the target removes its copy when the session ends.
        (Phase::Copying, Event::Failed(error)) => Move { error, ..enter(Phase::Failed) },
        (Phase::Copying, _) => enter(Phase::Pending),
        (Phase::Stopping, Event::Completed) => enter(Phase::CopyingChanges),
        (Phase::CopyingChanges, Event::Completed) => enter(Phase::Switching),
        (Phase::Switching, Event::Completed) => enter(Phase::Succeeded),
        (Phase::RollingBack, Event::Completed) if record.error.is_empty() => enter(Phase::Pending),
        (Phase::RollingBack, Event::Completed) => enter(Phase::Failed),
        // Pods may have written to the target, so only an operator may return to the source.
        (Phase::Switching, Event::Abandoned(why)) => {
            Move { error: format!("{why}: run `stay doctor`"), ..enter(Phase::Failed) }
        }
        (Phase::Switching | Phase::RollingBack, Event::Failed(waiting)) => Move { waiting, ..record.clone() },
        (Phase::Switching | Phase::RollingBack, _) => record.clone(),
        (_, Event::Failed(error)) => Move { error, ..enter(Phase::RollingBack) },
        (_, Event::Resumed | Event::Abandoned(_)) => enter(Phase::RollingBack),
    }
}
