//! The lock that a master holds from before it restarts until it runs again.
//!
//! It never expires: a change that hangs one master must not reach the next. Removing the holder releases it.

use serde_json::json;

use crate::{
    engine::{Engine, Error},
    operation::Cluster,
    view::{RESTART_LOCK, Write},
};

/// Why a master must not restart yet.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Blocked {
    #[error("waiting for {0} to restart")]
    Restarting(String),
    #[error("waiting for {}, because a restart now would break the quorum", .0.join(", "))]
    Quorum(Vec<String>),
    #[error("waiting for volumes to resync: {}", .0.join(", "))]
    Resync(Vec<String>),
}

impl<C: Cluster + ?Sized> Engine<C> {
    /// Acquires the lock for this master, or returns why not. It may use the reservation for `machine`.
    ///
    /// # Errors
    /// Returns an error if the store is unavailable.
    pub async fn lock_restart(&self, machine: Option<&str>) -> Result<Option<Blocked>, Error> {
        loop {
            let view = self.view().await?;
            let own = &view.members.own_id;
            let holder = view.lock_holder().filter(|(id, _)| *id != own).map(|(_, name)| name.clone());
            let reserved = self.operations.iter().find_map(|operation| operation.restarting(&view));
            if let Some(other) = holder.or(reserved.filter(|reserved| Some(reserved.as_str()) != machine)) {
                return Ok(Some(Blocked::Restarting(other)));
            }
            let (voters, silent) = self.cluster.probe_voters().await?;
            if !can_be_spared(voters, silent.len()) {
                return Ok(Some(Blocked::Quorum(silent)));
            }
            // An upgrade waits before it makes a reservation, and rollbacks and repairs must not wait.
            if machine.is_none() && view.awaits_resyncs() {
                let volumes = self.cluster.resyncing_volumes().await;
                if !volumes.is_empty() {
                    return Ok(Some(Blocked::Resync(volumes)));
                }
            }
            match self.commit(&view, vec![Write::json(RESTART_LOCK, &json!(own))]).await {
                Err(Error::Conflict) => {}
                result => return result.map(|()| None),
            }
        }
    }

    /// Releases the lock if this master holds it.
    ///
    /// # Errors
    /// Returns an error if the store is unavailable.
    pub async fn unlock_restart(&self) -> Result<(), Error> {
        loop {
            let view = self.view().await?;
            if view.lock_holder().is_none_or(|(id, _)| *id != view.members.own_id) {
                return Ok(());
            }
            match self.commit(&view, vec![Write::Delete(RESTART_LOCK.to_owned())]).await {
                Err(Error::Conflict) => {}
                result => return result,
            }
        }
    }
}

/// One or two masters never have a quorum without one of them, so waiting would not help.
fn can_be_spared(voters: usize, silent: usize) -> bool {
    silent == 0 || voters.saturating_sub(silent + 1) > voters / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_waits_if_its_restart_would_end_a_quorum_that_could_be_kept() {
        let spared = [(1, 0), (2, 0), (3, 0), (3, 1), (5, 1), (5, 2)].map(|(all, silent)| can_be_spared(all, silent));
        assert_eq!(spared, [true, true, true, false, true, false]);
    }
}
