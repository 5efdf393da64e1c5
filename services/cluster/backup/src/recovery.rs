//! `forestay recover`: continues a cluster that has lost its majority on one surviving master, with every write that
//! this one has.

use std::{
    fs::File,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use forestay_data_dir::{
    control,
    master_state::has_store,
    scratch::Scratch,
    staging::{Staged, Verified},
    swap::{self, Swap},
    unfinished,
};
use forestay_machine::{calls, local_machine::LocalMachine};
use forestay_membership::{members, replaced, witness};
use futures::future::join_all;
use proto::forestay::raft::v1::{LogId, MembersResponse, Successor};
use raft_store::{StoppedMember, StoredMember, membership_requests};

use crate::powered_off;

/// How long a running master may take to close its store, and to open it again.
const RESTART_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Makes this master the only one of its cluster. Returns the message to print.
///
/// # Errors
/// Where this machine is no master, other masters answer, or the disk fails.
pub async fn recover(local: &LocalMachine, force: bool, off: &[String]) -> Result<String> {
    let (data_dir, store) = (&local.data_dir, local.directories().store());
    let lock = if data_dir.exists() { Some(swap::lock(data_dir).await?) } else { None };
    unfinished::check_usable(data_dir)?;
    let Some(lock) = lock.filter(|_| has_store(data_dir)) else {
        bail!(
            "{} contains no master data: run this command on a master that still has its data, or run `forestay \
         restore` with a backup",
            data_dir.display()
        );
    };
    ensure!(
        force || unfinished::find(data_dir)?.is_none(),
        "this master has not finished joining, and may have none of the cluster's data: recover on another master, or \
         restore a backup; use --force to recover anyway"
    );
    let own = StoredMember::read(&store)?;
    let (name, stores) = members::other_stores(local, &own)?;
    for url in stores.iter().filter(|_| !force) {
        ensure!(
            !replaced::has_foreign_ca(local, url).await,
            "the master at {url} is running with different CAs, so a recovery would leave two clusters: stop that \
             master first, or reset this one with `forestay reset --master-only --force`; use --force to recover \
             anyway"
        );
    }
    let others = Others::ask(local, &own, &stores).await?;
    if !force && let Some(objection) = others.objection() {
        bail!("{objection}");
    }
    let required = if force { Required::UpTo(None) } else { ask_witness(local, own.cluster_id).await? };
    if !force {
        powered_off::confirm(&powered_off::peers(local, &own)?, off).await?;
    }

    let was_running = control::request_restart(data_dir)?;
    if was_running {
        // It starts again once the lock is released, also if this process dies.
        poll(|| Ok(!StoppedMember::is_in_use(&store))).await.context("the master did not close its store")?;
    }
    ensure!(
        !StoppedMember::is_in_use(&store),
        "{} is in use by `forestay up`, or by a master running an earlier version: stop that process, and run this command again",
        store.display()
    );
    let (verified, kept, revision) =
        stage_store(local, &name, others.successor.map_or(0, |successor| successor.revision), required)?;
    verified.swap(&lock)?;
    drop(lock);

    if was_running {
        poll(|| Ok(control::await_api(data_dir)?))
            .await
            .context("the store was recovered, but the master is not serving")?;
    }
    Ok(format!(
        "Recovered with all writes up to revision {kept}; later writes that exist only on other masters are missing. \
         The cluster continues at revision {revision} with {name} as its only master. {}\nTo add masters, use the \
         command printed by `forestay token create --for master --print-join-command` (`--for machine` for `forestay up`). A former master that comes back \
         online will be rejected; run `forestay reset --master-only` on it before it rejoins.\n",
        if was_running { "It is serving again." } else { "Start it as before." }
    ))
}

/// The part of the log that this master must have, according to the witness.
#[derive(Clone, Copy)]
enum Required {
    UpTo(Option<LogId>),
    /// No witness answers, or the cluster has none.
    Unknown,
}

impl Required {
    fn check(self, applied: Option<LogId>, has_witness: bool) -> Result<()> {
        match self {
            Self::UpTo(required) => ensure!(
                applied.map(|id| (id.term, id.index)) >= required.map(|id| (id.term, id.index)),
                "this master is missing writes that another master has committed with the witness: start that master, or run the recovery on it; use --force to continue without those writes"
            ),
            Self::Unknown => ensure!(
                !has_witness,
                "cannot determine whether writes are missing on this master, because the witness is not responding: \
                 start the witness or the other master; use --force to continue without any writes that only the \
                 other master has"
            ),
        }
        Ok(())
    }
}

async fn ask_witness(local: &LocalMachine, cluster_id: u64) -> Result<Required> {
    let Some(answer) = witness::on_master::describe_known(local, cluster_id).await else {
        return Ok(Required::Unknown);
    };
    ensure!(
        !answer.has_leader,
        "a master holds leadership with the witness's vote, so the cluster still has a quorum: remove a lost master with \
         `forestay members --remove`; use --force to recover anyway"
    );
    Ok(Required::UpTo(answer.state.unwrap_or_default().required))
}

async fn poll(is_done: impl Fn() -> Result<bool>) -> Result<()> {
    let began = Instant::now();
    while !is_done()? {
        ensure!(
            began.elapsed() < RESTART_TIMEOUT,
            "timed out after {} s: check the master's log",
            RESTART_TIMEOUT.as_secs()
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// What the other masters say.
#[derive(Debug, Default)]
struct Others {
    /// Set if the cluster was recovered or restored on another machine.
    successor: Option<Successor>,
    /// The members of the same cluster that answer, by peer URL.
    running: Vec<(String, MembersResponse)>,
}

impl Others {
    async fn ask(local: &LocalMachine, own: &StoredMember, stores: &[String]) -> Result<Self> {
        let mut others = Self { successor: replaced::recorded(local), running: Vec::new() };
        if stores.is_empty() {
            return Ok(others);
        }
        let peering = calls::peering(local)?;
        let answers = join_all(stores.iter().map(|url| membership_requests::describe(url, &peering))).await;
        for (url, answer) in stores.iter().zip(answers) {
            let Ok(answer) = answer else { continue };
            match replaced::successor_in(&answer, url, (own.cluster_id, own.revision)) {
                Some(found) => {
                    others.successor = others.successor.take().into_iter().chain([found]).max_by_key(|it| it.revision);
                }
                None if answer.cluster_id == own.cluster_id => others.running.push((url.clone(), answer)),
                None => {}
            }
        }
        Ok(others)
    }

    /// Why a recovery here may lose writes that another master has.
    fn objection(&self) -> Option<String> {
        if let Some(Successor { name, peer_url, .. }) = &self.successor {
            return Some(format!(
                "the cluster was already recovered or restored, and now continues on {name} ({peer_url}): run `forestay \
                 reset --master-only` here, and join that cluster; use --force to recover from this master instead, \
                 losing the writes made on the other master"
            ));
        }
        let running = self.running.iter().map(|(url, answer)| match answer.revision {
            0 => url.clone(),
            revision => format!("{url} at revision {revision}"),
        });
        let running = running.collect::<Vec<_>>().join(", ");
        (!running.is_empty()).then(|| {
            format!(
                "other masters are responding ({running}), and may have writes that this one is missing: if they form a majority with this master, start this master and remove the lost masters with `forestay members --remove`; otherwise run `forestay recover --force` on the master with the highest revision"
            )
        })
    }
}

/// Returns the new store, the last revision of the old one, and the first of the new one. The old store is closed on return:
/// RocksDB deletes unknown files by path when it closes, and after the swap those would be the new store's.
fn stage_store(
    local: &LocalMachine,
    name: &str,
    revision_seen: i64,
    required: Required,
) -> Result<(Verified, i64, i64)> {
    let old = StoppedMember::open(&local.directories().store())?;
    // Version 0.3 may have left the previous store here, which is unneeded now that the present one has opened.
    let path = local.data_dir.join(unfinished::RECOVER_SCRATCH);
    files::file_tree::remove(&path).with_context(|| format!("cannot remove {}", path.display()))?;
    let scratch = Scratch::create(&path)?;
    let export = old.export()?;
    required.check(export.applied, export.has_witness)?;
    let (kept, snapshot) = (export.revision, scratch.path().join("snapshot"));
    let written = File::create(&snapshot).and_then(|mut file| export.write_to(&mut file));
    written.with_context(|| format!("cannot write {}", path.join("snapshot").display()))?;
    let staged = Staged::create(Swap::Recover, &local.data_dir, scratch)?;
    let restored = staged.create_store(local, name, &snapshot, revision_seen)?;
    staged.record_old_masters(restored.former_members)?;
    Ok((staged.verify()?, kept, restored.revision))
}
