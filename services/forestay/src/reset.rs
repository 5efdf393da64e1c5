//! `forestay reset`: removes a machine from its cluster, and from the machine what a stopped Forestay left behind.

use std::{
    fs::{self, File},
    io,
    path::Path,
};

use anyhow::{Context, Result, bail};
use kubelet::UnreachableRuntime;
use nix::fcntl::Flock;
use tracing::{info, warn};

use crate::{
    backup::flags::DEFAULT_FOLDER,
    command_flags::ResetFlags,
    master,
    membership::{self, Copies},
    recovery::maintenance,
    role::kubelet_options,
    settings::{ProxyChoice, Settings},
    up, upgrade,
    witness::Files,
};

/// File in a data directory whose processes have never had containers or service rules on this machine. Those that are
/// here belong to another cluster.
const ISOLATED: &str = "isolated";

/// Locks the data directory for processes that are about to start, and records for a later reset whether they are
/// isolated: with `--runtime fake` and `--proxy-mode recording`.
///
/// # Errors
/// Where another process holds the lock, or the directory cannot be written.
pub fn lock_to_run(settings: &Settings) -> Result<Flock<File>> {
    let lock = up::lock_data_dir(settings)?;
    record_isolation(settings).with_context(|| format!("write to {}", settings.data_dir.display()))?;
    Ok(lock)
}

fn record_isolation(settings: &Settings) -> io::Result<()> {
    let file = settings.data_dir.join(ISOLATED);
    let has_run = settings.directories().pki().exists();
    if settings.runtime.runs_containers() || has_proxy_rules(settings) {
        match fs::remove_file(file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    } else if has_run {
        // Perhaps with other flags.
        Ok(())
    } else {
        fs::write(file, "")
    }
}

fn has_proxy_rules(settings: &Settings) -> bool {
    !matches!(settings.proxy_mode, ProxyChoice::Recording | ProxyChoice::None)
}

fn is_isolated(data_dir: &Path) -> bool {
    data_dir.join(ISOLATED).exists()
}

/// Removes this master from the cluster, then containers, network, service rules, and the data directory. With `keep_data`
/// the first and the last of these remain.
///
/// # Errors
/// Where Forestay still runs here, this may be the last copy of the data of several masters, or pods may still run
/// because their runtime does not answer. Where a step fails; earlier steps are done then.
pub async fn reset(ResetFlags { settings, force, keep_data, witness }: &ResetFlags) -> Result<()> {
    let folder = &settings.data_dir;
    if !folder.exists() {
        info!(folder = %folder.display(), "nothing to remove");
        return Ok(());
    }
    let of_witness = Files::of(settings);
    if *witness || (of_witness.exist() && fs::read_dir(folder)?.count() == 1) {
        anyhow::ensure!(of_witness.exist(), "{} holds no witness", folder.display());
        return if *keep_data { Ok(()) } else { of_witness.remove(settings) };
    }
    let witness_lock = (of_witness.exist() && !keep_data).then(|| of_witness.lock(settings)).transpose()?;
    let _locks = (maintenance::lock(folder).await?, up::lock_data_dir(settings)?);
    // Routes and rules are found by the address ranges of the cluster.
    let mut settings = settings.clone();
    settings.load_cluster_flags()?;
    let settings = &settings;
    let must_leave = master::has_store(settings) && !force && !keep_data && is_one_of_several(settings).await?;
    // A machine that is master and node has two processes. The node's directory is inside the master's.
    let data_dir = settings.directories().node_beside_master().root;
    if data_dir.exists() {
        let settings = Settings { data_dir, ..settings.clone() };
        let beside = ResetFlags { settings, force: *force, keep_data: *keep_data, witness: false };
        Box::pin(reset(&beside)).await.context("remove the node of this machine")?;
    }
    let is_isolated = is_isolated(folder);
    let kubelet = (settings.runtime.runs_containers() && !is_isolated).then(|| kubelet_options(settings));
    let unreachable = if *force { UnreachableRuntime::LeaveContainers } else { UnreachableRuntime::Fail };
    if let Some(kubelet) = &kubelet {
        // Check before anything is removed.
        kubelet::find_runtime(kubelet, unreachable).await.context("find this machine's pods")?;
    }
    if must_leave {
        membership::leave(settings).await.context("remove this master from the cluster")?;
    }
    let directories = settings.directories();
    if let Some(kubelet) = &kubelet {
        let removed = match keep_data {
            true => kubelet::remove_containers(kubelet, unreachable).await,
            false => kubelet::clean_up(kubelet, unreachable).await,
        };
        removed.context("remove pods and their network")?;
    }
    if has_proxy_rules(settings) && !is_isolated {
        proxy::cleanup(&directories.proxy()).await.context("remove service rules")?;
    }
    if *keep_data {
        info!(folder = %folder.display(), "removed what ran; the data remains");
        return Ok(());
    }
    if let Some(lock) = witness_lock {
        drop(lock);
        of_witness.remove(settings)?;
    }
    remove_data(settings)
}

/// Removes a data directory, but not its backups and upgraded builds: a reset is the step before a restore or a join.
fn remove_data(settings: &Settings) -> Result<()> {
    let folder = &settings.data_dir;
    let mut kept = upgrade::settle_for_reset(folder)?;
    for build in &kept {
        warn!(folder = %build.display(), "kept the build of `stay upgrade`: delete it to run the installed program");
    }
    let backups = folder.join(DEFAULT_FOLDER);
    if backups.is_dir() && fs::remove_dir(&backups).is_err() {
        warn!(folder = %backups.display(), "removed all but the backups, which hold the cluster's keys and Secrets: delete them once they are not needed");
        kept.push(backups);
    }
    // What the reset of that node has kept.
    kept.extend(Some(settings.directories().node_beside_master().root).filter(|node| node.exists()));
    if !kept.is_empty() {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            // Without that file, a second reset would remove another cluster's containers.
            if !path.ends_with(ISOLATED) && !kept.iter().any(|kept| kept.starts_with(&path)) {
                kubelet::file_tree::remove(&path).with_context(|| format!("remove {}", path.display()))?;
            }
        }
        return Ok(());
    }
    match kubelet::file_tree::remove(folder) {
        // A mount point cannot be removed, but is empty now.
        Err(error) if error.kind() == io::ErrorKind::ResourceBusy && fs::read_dir(folder)?.next().is_none() => {}
        removed => removed.with_context(|| format!("remove {}", folder.display()))?,
    }
    info!(folder = %folder.display(), "removed");
    Ok(())
}

/// Whether this master has a cluster to leave.
///
/// # Errors
/// Where its data may be the last copy.
async fn is_one_of_several(settings: &Settings) -> Result<bool> {
    let copies = membership::other_copies(settings).await;
    match copies.context("ask the other masters (--force resets this one without them)")? {
        Copies::NoOtherMembers => Ok(false),
        Copies::Elsewhere => Ok(true),
        // `up --masters`: the others are in this directory, and are removed with it.
        Copies::MayBeLast(_) if settings.directories().master("m2").root.exists() => Ok(false),
        Copies::MayBeLast(stores) => bail!(
            "no other master answers ({}), so {} may hold the last copy of the cluster's data and keys; nothing was removed\n  \
             to continue the cluster on this master:  forestay recover\n  \
             to save its data:                        forestay backup --to FOLDER\n  \
             to delete it anyway:                     forestay reset --force",
            stores.join(", "),
            settings.data_dir.display()
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::settings;

    /// `forestay reset --data-dir` without the other flags removed the containers of another cluster.
    #[test]
    fn only_a_directory_that_never_had_containers_or_rules_is_isolated() {
        let folder = tempfile::tempdir().unwrap();
        let data_dir = format!("--data-dir={}", folder.path().display());
        let runs = |flags: &[&str]| {
            record_isolation(&settings(&[&[data_dir.as_str()], flags].concat())).unwrap();
            fs::create_dir_all(folder.path().join("pki")).unwrap();
            is_isolated(folder.path())
        };
        let fake = ["--runtime=fake", "--proxy-mode=recording"];
        assert!(runs(&fake) && runs(&fake));
        assert!(!runs(&["--runtime=fake"]) && !runs(&fake), "its rules are still there");
    }
}
