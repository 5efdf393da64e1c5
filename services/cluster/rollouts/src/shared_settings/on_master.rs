//! A master follows the changed settings in its store, and restarts for them only while the cluster can spare it.

use std::{convert::Infallible, time::Duration};

use anyhow::Result;
use forestay_operations::store_records::Records;
use raft_store::membership_requests;
use tracing::debug;

use super::{
    CHANGED, Changed, FOLLOWED, MASTER_REPORTS, RESTARTING, Report,
    follower::{Follower, RETRY, Step},
    values::SharedFlags,
};

const PEER_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn run(records: Records, mut follower: Follower<impl SharedFlags>) -> Infallible {
    loop {
        let Err(error) = follow(&records, &mut follower).await;
        debug!(error = format!("{error:#}"), "cannot sync the cluster's settings; retrying");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn follow(records: &Records, follower: &mut Follower<impl SharedFlags>) -> Result<Infallible> {
    store_newer_flags(records, follower).await?;
    follower.pass_trial().await?;
    let mut changes = records.watch(FOLLOWED).await?;
    loop {
        let (changed, _) = records.get::<Changed>(CHANGED).await?;
        let generation = changed.generation;
        let report = match follower.take(&changed) {
            Ok(Step::Done) => Report { generation, ..Report::default() },
            Ok(Step::Restart(trial)) => match take_turn(records).await? {
                Some(reason) => Report { generation, reason, has_refused: false },
                None => {
                    let error = follower.restart(trial).await;
                    follower.refuse(generation, &error)
                }
            },
            Err(error) => follower.refuse(generation, &error),
        };
        records.set(&format!("{MASTER_REPORTS}{}", records.own_id()), &report).await?;
        end_turn(records).await?;
        if report.has_refused {
            // Its own turn is a change too, and would wake it at once.
            tokio::time::sleep(RETRY).await;
            changes = records.watch(FOLLOWED).await?;
            continue;
        }
        tokio::select! {
            changed = changes.changed() => changed?,
            () = tokio::time::sleep(RETRY), if !report.reason.is_empty() => {}
        }
    }
}

/// Makes changed flags of `up` the settings of the whole cluster.
async fn store_newer_flags(records: &Records, follower: &mut Follower<impl SharedFlags>) -> Result<()> {
    let newer = &mut follower.saved.newer_flags;
    while !newer.is_empty() {
        let (stored, revision) = records.get::<Changed>(CHANGED).await?;
        let mut next = Changed { generation: stored.generation + 1, values: stored.values.clone() };
        next.values.extend(newer.clone());
        if next.values == stored.values || records.replace(CHANGED, revision, &next).await? {
            newer.clear();
        }
    }
    Ok(())
}

/// Takes the right to restart, or returns why not yet. It never expires: a master that does not return stops the others.
async fn take_turn(records: &Records) -> Result<Option<String>> {
    loop {
        let (own, (holder, revision)) = (records.own_id(), records.get::<String>(RESTARTING).await?);
        if let Some(name) = records.masters()?.get(&holder).filter(|_| holder != own) {
            return Ok(Some(format!("waiting for {name} to restart")));
        }
        let (voters, silent) = silent_voters(records).await?;
        if !can_be_spared(voters, silent.len()) {
            return Ok(Some(format!(
                "waiting for {}, because a restart now would break the quorum",
                silent.join(", ")
            )));
        }
        if records.replace(RESTARTING, revision, &own).await? {
            return Ok(None);
        }
    }
}

async fn end_turn(records: &Records) -> Result<()> {
    let (holder, revision) = records.get::<String>(RESTARTING).await?;
    if holder == records.own_id() {
        records.replace(RESTARTING, revision, &String::new()).await?;
    }
    Ok(())
}

/// The number of voting members, and the names of those that do not answer.
async fn silent_voters(Records(store): &Records) -> Result<(usize, Vec<String>)> {
    let (mut voters, mut silent) = (store.members()?, Vec::new());
    voters.retain(|member| !member.is_learner);
    let peering = store.options().peering.clone();
    for member in &voters {
        if let (Some(peering), Some(url)) = (&peering, member.peer_ur_ls.first())
            && member.id != store.member_id()
            && !matches!(tokio::time::timeout(PEER_TIMEOUT, membership_requests::list(url, peering)).await, Ok(Ok(_)))
        {
            silent.push(member.name.clone());
        }
    }
    Ok((voters.len(), silent))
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
