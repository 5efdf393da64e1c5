//! Ends a child process together with its descendants.

use nix::{
    sys::signal::{Signal, killpg},
    unistd::Pid,
};
use tokio::process::Child;

/// `None` once the child has been waited for.
pub(crate) fn pid(child: &Child) -> Option<Pid> {
    Some(Pid::from_raw(child.id()?.try_into().ok()?))
}

/// Kills a process group when dropped.
pub(crate) struct GroupGuard(pub Pid);

impl Drop for GroupGuard {
    fn drop(&mut self) {
        // The group is usually empty by now.
        let _ = killpg(self.0, Signal::SIGKILL);
    }
}
