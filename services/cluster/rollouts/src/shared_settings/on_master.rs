//! A master follows the changed settings in its store, and restarts for them only while the cluster can spare it.

use std::{convert::Infallible, time::Duration};

use anyhow::Result;
use forestay_operations::store_records::Records;
use tracing::debug;

use super::{
    follower::{Follower, RETRY, Step},
    values::SharedFlags,
};
use crate::{
    master::restarts::LOCK_USER,
    plans::{
        Engine,
        settings::{CHANGED, Changed, MASTER_REPORTS, Report},
    },
};

/// The prefix of the settings and of the restart lock.
const FOLLOWED: &str = "settings/";

pub(super) async fn run(engine: &Engine, records: Records, mut follower: Follower<impl SharedFlags>) -> Infallible {
    loop {
        let Err(error) = follow(engine, &records, &mut follower).await;
        debug!(error = format!("{error:#}"), "cannot sync the cluster's settings; retrying");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

async fn follow(engine: &Engine, records: &Records, follower: &mut Follower<impl SharedFlags>) -> Result<Infallible> {
    store_newer_flags(records, follower).await?;
    follower.pass_trial().await?;
    let mut changes = records.watch(FOLLOWED).await?;
    loop {
        let (changed, _) = records.get::<Changed>(CHANGED).await?;
        let generation = changed.generation;
        let lock_user = LOCK_USER.lock().await;
        let report = match follower.take(&changed) {
            Ok(Step::Done) => Report { generation, ..Report::default() },
            Ok(Step::Restart(trial)) => match engine.lock_restart(None).await? {
                Some(blocked) => Report { generation, reason: blocked.to_string(), has_refused: false },
                None => {
                    let error = follower.restart(trial).await;
                    follower.refuse(generation, &error)
                }
            },
            Err(error) => follower.refuse(generation, &error),
        };
        records.set(&format!("{MASTER_REPORTS}{}", records.own_id()), &report).await?;
        // Whatever the last restart was for, this master has caught up with the store.
        engine.unlock_restart().await?;
        drop(lock_user);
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
