//! `forestay recover`: continues a cluster that has lost its majority on one surviving master, with every write that
//! this one has.
//!
//! The new store is built beside the old one, and the two are exchanged in one step. A crash at any point leaves one
//! of them whole.

use std::{
    fs::{self, File},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use forestay_data_dir::{
    control, maintenance,
    master_state::{STAGING, has_store},
    new_store::{create_store, forget_other_masters},
    unfinished::{self, Operation},
};
use forestay_machine::{calls, local_machine::LocalMachine};
use forestay_membership::{members, replaced, witness};
use futures::future::join_all;
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
use proto::forestay::raft::v1::{LogId, MembersResponse, Successor};
use raft_store::{
    Restored, StoppedMember, StoredMember,
    engine::{RocksDataDir, TempDir},
    membership_requests,
};

/// How long a running master may take to close its store, and to open it again.
const RESTART_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Makes this master the only one of its cluster. Returns the message to print.
///
/// # Errors
/// Where this machine is no master, other masters answer, or the disk fails; the store is unchanged then.
pub async fn recover(local: &LocalMachine, force: bool) -> Result<String> {
    let (data_dir, store) = (&local.data_dir, local.directories().store());
    unfinished::check_usable(data_dir)?;
    ensure!(
        has_store(&local.data_dir),
        "{} contains no master: run this command on a master that still has its data, or run `forestay restore` with a \
         backup",
        data_dir.display()
    );
    let lock = maintenance::lock(data_dir).await?;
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

    let was_running = control::request_restart(data_dir)?;
    if was_running {
        // It starts again once the lock is released, also if this process dies.
        poll(|| Ok(!StoppedMember::is_in_use(&store))).await.context("the master did not close its store")?;
    }
    ensure!(
        !StoppedMember::is_in_use(&store),
        "{} is in use by `forestay up`, or by a master of an earlier version: stop that process, and run this again",
        store.display()
    );
    let (kept, restored) =
        replace_store(local, &name, others.successor.map_or(0, |successor| successor.revision), required)?;
    unfinished::finish(data_dir, Operation::Join)?;
    drop(lock);

    if was_running {
        poll(|| Ok(control::await_api(data_dir)?))
            .await
            .context("the store is recovered, but the master is not serving")?;
    }
    Ok(format!(
        "Recovered with all writes up to revision {kept}; later writes that only other masters have are missing. The \
         cluster continues at revision {} with {name} as its only master. {}\nTo add masters, use the command printed \
         by `forestay token create --for master --print-join-command`. An old master that comes back is rejected; run \
         `forestay reset --master-only` on it before it joins.\n",
        restored.revision,
        if was_running { "It is serving again." } else { "Start it as before (`forestay master`)." }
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
                "this master lacks writes that another one has committed with the witness: start that master, or \
                 recover there; use --force to continue without those writes"
            ),
            Self::Unknown => ensure!(
                !has_witness,
                "cannot tell whether writes are missing on this master, because the witness is not responding: start \
                 the witness or the other master; use --force to continue without any writes that only the other \
                 master has"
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
        "a master is leading with the witness's vote, so the cluster still has a quorum: remove a lost master with \
         `forestay members --remove`; use --force to recover anyway"
    );
    Ok(Required::UpTo(answer.state.unwrap_or_default().required))
}

async fn poll(is_done: impl Fn() -> Result<bool>) -> Result<()> {
    let began = Instant::now();
    while !is_done()? {
        ensure!(began.elapsed() < RESTART_TIMEOUT, "timed out after {} s: check its log", RESTART_TIMEOUT.as_secs());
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
                "the cluster was already recovered or restored, and continues on {name} ({peer_url}): run `forestay \
                 reset --master-only` here, and join it; use --force to continue on this master instead, without what \
                 was written there"
            ));
        }
        let running = self.running.iter().map(|(url, answer)| match answer.revision {
            0 => url.clone(),
            revision => format!("{url} at revision {revision}"),
        });
        let running = running.collect::<Vec<_>>().join(", ");
        (!running.is_empty()).then(|| {
            format!(
                "other masters are responding ({running}), and may have writes that this one lacks: if they form a \
             majority with this one, start it and remove the lost ones with `forestay members --remove`; otherwise run \
             `forestay recover --force` on the one with the highest revision"
            )
        })
    }
}

/// Returns the last revision of the old store, and the new one.
fn replace_store(local: &LocalMachine, name: &str, revision_seen: i64, required: Required) -> Result<(i64, Restored)> {
    let (directories, staging) = (local.directories(), local.data_dir.join(STAGING));
    let (store, snapshot, new_store) = (directories.store(), staging.join("snapshot"), staging.join("store"));
    let old = StoppedMember::open(&store)?;
    // Of an interrupted run: a part of a new store, or the old one after the exchange.
    files::file_tree::remove(&staging).with_context(|| format!("cannot remove {}", staging.display()))?;
    fs::create_dir(&staging).with_context(|| format!("cannot create {}", staging.display()))?;
    let staging = TempDir { path: staging };
    let export = old.export()?;
    required.check(export.applied, export.has_witness)?;
    let kept = export.revision;
    let written = File::create(&snapshot).and_then(|mut file| export.write_to(&mut file));
    written.with_context(|| format!("cannot write {}", snapshot.display()))?;
    let restored = create_store(local, name, &snapshot, &new_store, revision_seen)?;
    drop(StoppedMember::open(&new_store).context("cannot check the new store")?);

    // Closed before the exchange: RocksDB then deletes unknown files by their path, which would be the new store's.
    drop(old);
    let _lock = RocksDataDir::lock(&store)?;
    renameat2(AT_FDCWD, &new_store, AT_FDCWD, &store, RenameFlags::RENAME_EXCHANGE).with_context(|| {
        format!(
            "cannot exchange {} with the new store (if the file system does not support this, run `forestay backup`, then `forestay restore --replace`)",
            store.display()
        )
    })?;
    // Both directories, before the old store is deleted.
    for folder in [&local.data_dir, &staging.path] {
        File::open(folder)
            .and_then(|open| open.sync_all())
            .with_context(|| format!("cannot sync {}", folder.display()))?;
    }
    forget_other_masters(local, name)?;
    Ok((kept, restored))
}
