//! `forestay reset`: removes a machine from its cluster, and from the machine what a stopped Forestay left behind.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use forestay_backup::{flags::DEFAULT_FOLDER, saved_master};
use forestay_config::{
    command_flags::ResetFlags,
    kubelet_options::kubelet_options,
    settings::{ProxyChoice, Settings},
};
use forestay_data_dir::{
    builds,
    lock::{NODE_LOCK, lock_data_dir, lock_node},
    maintenance,
    master_state::{self, has_store},
    swap,
    unfinished::{self, Operation},
    witness_files::Files,
};
use forestay_membership::{
    members::{self, Copies},
    peer_port, replaced,
};
use kubelet::{
    UnreachableRuntime,
    volume_data::{self, OnReset},
};
use nix::fcntl::Flock;
use process_runtime::ports_and_paths::Directories;
use tracing::{info, warn};

/// File in a data directory whose processes have never had containers or service rules on this machine. Those that are
/// here belong to another cluster.
const ISOLATED: &str = "isolated";

/// Locks the data directory for processes that are about to start, and records for a later reset whether they are
/// isolated: with `--runtime fake` and `--proxy-mode recording`.
///
/// # Errors
/// Returns an error if another process holds the lock, an operation is unfinished, or the directory cannot be written.
pub fn lock_to_run(settings: &Settings) -> Result<[Flock<File>; 2]> {
    let lock = lock_data_dir(&settings.data_dir)?;
    unfinished::check_usable(&settings.data_dir)?;
    swap::check_none_pending(&settings.data_dir)?;
    record_isolation(settings).with_context(|| format!("cannot write to {}", settings.data_dir.display()))?;
    Ok([lock, lock_node(&settings.node_directories().root)?])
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

/// Removes this master from the cluster, then containers, network, service rules, and the data directory except volumes
/// and backups. With `keep_data` the first and the last of these remain. Prints what it has kept.
///
/// # Errors
/// Where Forestay still runs here, this may be the last copy of the data of several masters, or pods may still run
/// because their runtime does not answer. Where a step fails; earlier steps are done then.
pub async fn reset(flags: &ResetFlags) -> Result<()> {
    let ResetFlags { settings, force, keep_data, witness, master_only, delete_volumes } = flags;
    let folder = &settings.data_dir;
    if !folder.exists() {
        info!(folder = %folder.display(), "nothing to remove");
        return Ok(());
    }
    if *master_only {
        return reset_master(settings, *force).await;
    }
    let of_witness = Files::in_data_dir(&settings.data_dir);
    if *witness || (of_witness.exist() && fs::read_dir(folder)?.count() == 1) {
        anyhow::ensure!(of_witness.exist(), "{} contains no witness data", folder.display());
        return if *keep_data { Ok(()) } else { Ok(of_witness.remove()?) };
    }
    let witness_lock = (of_witness.exist() && !keep_data).then(|| of_witness.lock()).transpose()?;
    // Fails at once beside a starting master, which can hold the maintenance lock for minutes.
    lock_data_dir(folder)?;
    if let Err(error) = swap::lock_if_present(folder).await {
        // A reset must work on a full disk.
        anyhow::ensure!(*force || *keep_data, "{error}; use --force to delete that state instead");
    }
    let _lock = lock_data_dir(&settings.data_dir)?;
    // Routes and rules are found by the address ranges of the cluster.
    let mut settings = settings.clone();
    settings.load_cluster_flags()?;
    let settings = &settings;
    let membership = if *keep_data { Membership::None } else { find_membership(settings, *force).await? };
    // A machine that is master and node has two processes. The node's directory is inside the master's.
    let data_dir = settings.directories().node_beside_master().root;
    if data_dir.is_symlink() && !Directories::below(&data_dir).known_masters().exists() {
        // A sandboxed master can create this link, and root would empty its target.
        warn!(
            link = %data_dir.display(),
            "skipping a symbolic link that does not point to a joined node: reset its target with --data-dir"
        );
    } else if data_dir.exists() {
        let settings = Settings { data_dir, ..settings.clone() };
        let beside = ResetFlags { settings, ..flags.clone() };
        Box::pin(reset(&beside)).await.context("cannot remove this machine's node (use --master-only to keep it)")?;
    }
    let directories = settings.node_directories();
    // A reset must work on a full disk, so it does not create the file.
    let _node_lock = directories.root.join(NODE_LOCK).exists().then(|| lock_node(&directories.root)).transpose()?;
    let is_isolated = is_isolated(folder);
    let kubelet = (settings.runtime.runs_containers() && !is_isolated).then(|| kubelet_options(settings));
    let unreachable = if *force { UnreachableRuntime::LeaveContainers } else { UnreachableRuntime::Fail };
    if let Some(kubelet) = &kubelet {
        // Check before anything is removed.
        kubelet::find_runtime(kubelet, unreachable).await.context("cannot find this machine's pods")?;
    }
    if membership == Membership::Replaced {
        match save_master(settings, membership).await {
            Err(error) if *force => warn!(error = format!("{error:#}"), "deleting this master's data without a backup"),
            saved => saved.context("cannot save this master's data (use --force to delete it anyway)")?,
        }
    }
    let _maintenance = maintenance::lock(folder).await?;
    if membership == Membership::Member {
        members::leave(&settings.local()).await.context("cannot remove this master from the cluster")?;
    }
    if let Some(kubelet) = &kubelet {
        let removed = match keep_data {
            true => kubelet::remove_containers(kubelet, unreachable).await,
            false => kubelet::clean_up(kubelet, unreachable).await,
        };
        removed.context("cannot remove pods and their network")?;
    }
    gateway_node::clean_up(&directories.gateways()).await.context("cannot stop the gateway proxies")?;
    if has_proxy_rules(settings) && !is_isolated {
        proxy::cleanup(&directories.proxy()).await.context("cannot remove Service rules")?;
    }
    if *keep_data {
        info!(folder = %folder.display(), "removed containers and network rules; the data was kept");
        return Ok(());
    }
    if let Some(lock) = witness_lock {
        drop(lock);
        of_witness.remove()?;
    }
    let volumes = if *delete_volumes { OnReset::Delete } else { OnReset::Keep };
    // The node of a former `forestay up` has its files in the master's directory.
    if directories.node_beside_master() == settings.directories() {
        reset_kubelets(&directories, volumes)?;
    }
    remove_data(settings, volumes)
}

/// Saves and removes the master. Pods, network, volumes and the node's files are not touched.
async fn reset_master(settings: &Settings, force: bool) -> Result<()> {
    let data_dir = &settings.data_dir;
    if !master_state::exists(&settings.data_dir)
        && unfinished::find(data_dir)?.is_none()
        && swap::pending(data_dir)?.is_none()
    {
        info!(directory = %data_dir.display(), "no master to remove");
        return Ok(());
    }
    // Fails at once beside a starting master, which can hold the maintenance lock for minutes.
    lock_data_dir(data_dir)?;
    swap::lock_if_present(data_dir).await?;
    let _lock = lock_data_dir(&settings.data_dir)?;
    master_state::check_stopped(&settings.data_dir)?;
    let membership = find_membership(settings, force).await?;
    if membership == Membership::Member {
        members::leave(&settings.local()).await.context("cannot remove this master from the cluster")?;
    }
    save_master(settings, membership).await?;
    let _maintenance = swap::lock(data_dir).await?;
    unfinished::begin(data_dir, Operation::MasterReset)?;
    let had_peers = peer_port::is_recorded(&settings.directories());
    master_state::remove(&settings.data_dir)?;
    if had_peers {
        // Otherwise a reboot before the next join would create an empty cluster, which stops this machine's pods.
        peer_port::record(&settings.directories())?;
    }
    unfinished::finish(data_dir, Operation::MasterReset)?;
    info!(directory = %data_dir.display(), "removed the master");
    if settings.directories().kubelet().exists() {
        println!(
            "The node created by `forestay up` in this directory cannot run without its master. To keep its pods, restore a \
             backup here, or rejoin the same cluster with `forestay up --join`. Otherwise run `forestay reset`, which removes the pods but keeps their volumes."
        );
    }
    Ok(())
}

async fn save_master(settings: &Settings, membership: Membership) -> Result<()> {
    if membership == Membership::Replaced {
        println!(
            "This old master may have the only copy of writes that are missing from the recovered or restored cluster."
        );
    }
    print!("{}", saved_master::save(&settings.backup_options(), None).await?);
    Ok(())
}

/// Removes a data directory, except its backups, upgraded builds and, unless `volumes` says otherwise, volumes.
fn remove_data(settings: &Settings, volumes: OnReset) -> Result<()> {
    let folder = &settings.data_dir;
    if let Err(error) = unfinished::begin(folder, Operation::Reset) {
        // A reset must work on a full disk.
        warn!(error = format!("{error:#}"), "if this reset is interrupted, run it again before you start Forestay");
    }
    swap::discard(folder)?;
    master_state::remove(&settings.data_dir)?;
    let mut kept = builds::settle_for_reset(folder)?;
    for build in &kept {
        warn!(folder = %build.display(), "kept the binary installed by `stay upgrade`: delete it to revert to the originally installed binary");
    }
    let backups = folder.join(DEFAULT_FOLDER);
    if backups.is_dir() && fs::remove_dir(&backups).is_err() {
        warn!(folder = %backups.display(), "removed everything except the backups, which contain the cluster's keys and Secrets: delete the backups when they are no longer needed");
        kept.push(backups);
    }
    let encryption = folder.join(forestay_migration::ENCRYPTION_CONFIG);
    if encryption.exists() {
        warn!(file = %encryption.display(), "kept the imported encryption keys: delete them once no backup needs them");
        kept.push(encryption);
    }
    // What the reset of that node has kept.
    kept.extend(Some(settings.directories().node_beside_master().root).filter(|node| node.exists()));
    kept.extend(reset_kubelets(&settings.directories(), volumes)?);
    let is_anything_kept = !kept.is_empty();
    // Without this file, a second reset would remove another cluster's containers.
    kept.extend([folder.join(ISOLATED), Operation::Reset.marker(folder)]);
    remove_except(folder, &kept)?;
    unfinished::finish(folder, Operation::Reset)?;
    if is_anything_kept {
        return Ok(());
    }
    match files::file_tree::remove(folder) {
        // A mount point cannot be removed, but is empty now.
        Err(error) if error.kind() == io::ErrorKind::ResourceBusy && fs::read_dir(folder)?.next().is_none() => {}
        removed => removed.with_context(|| format!("cannot remove {}", folder.display()))?,
    }
    info!(folder = %folder.display(), "removed");
    Ok(())
}

/// Removes the files of the kubelets, including those of `up --nodes`. Returns their directories that still have volumes.
fn reset_kubelets(directories: &Directories, volumes: OnReset) -> Result<Vec<PathBuf>> {
    let (mut roots, nodes) = (vec![directories.kubelet()], directories.root.join("nodes"));
    if nodes.is_dir() && !nodes.is_symlink() {
        for entry in fs::read_dir(nodes)? {
            let entry = entry?;
            roots.extend(entry.file_type()?.is_dir().then(|| Directories::below(entry.path()).kubelet()));
        }
    }
    for root in &roots {
        let kept = volume_data::reset(root, volumes).with_context(|| format!("cannot clean up {}", root.display()))?;
        if !kept.is_empty() {
            println!("Kept these volumes (run `forestay reset --delete-volumes` to delete them):");
        }
        for volume in kept {
            println!("  {}", volume.display());
        }
    }
    roots.retain(|root| !matches!(root.try_exists(), Ok(false)));
    Ok(roots)
}

fn remove_except(directory: &Path, kept: &[PathBuf]) -> Result<()> {
    for entry in fs::read_dir(directory).with_context(|| format!("cannot read {}", directory.display()))? {
        let path = entry?.path();
        if !kept.iter().any(|kept| kept.starts_with(&path)) {
            files::file_tree::remove(&path).with_context(|| format!("cannot remove {}", path.display()))?;
        } else if !kept.contains(&path) && !path.is_symlink() {
            remove_except(&path, kept)?;
        }
    }
    Ok(())
}

/// How the master that is being reset relates to other masters.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Membership {
    /// There is no cluster to leave.
    None,
    Member,
    /// The cluster was recovered or restored without this master.
    Replaced,
}

/// Returns an error if the store is running or may be the last copy. With `force`, no other master is asked.
async fn find_membership(settings: &Settings, force: bool) -> Result<Membership> {
    if force || !has_store(&settings.data_dir) {
        return Ok(if replaced::recorded(&settings.local()).is_some() {
            Membership::Replaced
        } else {
            Membership::None
        });
    }
    master_state::check_stopped(&settings.data_dir)?;
    let copies = members::other_copies(&settings.local()).await;
    match copies.context("cannot query the other masters (use --force to reset this master anyway)")? {
        Copies::NoOtherMembers => Ok(Membership::None),
        Copies::Replaced => Ok(Membership::Replaced),
        Copies::Elsewhere => Ok(Membership::Member),
        // `up --masters`: the others are in this directory, and are removed with it.
        Copies::MayBeLast(_) if settings.directories().master("m2").root.exists() => Ok(Membership::None),
        Copies::MayBeLast(stores) => bail!(
            "no other master is responding ({}), so {} may hold the last copy of the cluster's data and keys; nothing was removed\n  to recover the cluster on this master:   forestay recover\n  to save its data:                        forestay backup --to FOLDER\n  to save it and remove only the master:   forestay reset --master-only --force\n  to delete it anyway:                     forestay reset --force",
            stores.join(", "),
            settings.data_dir.display()
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_settings::settings;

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
