//! Stops the services, and cleans up each data directory that they use.

use std::{collections::BTreeSet, env, fs, path::PathBuf, process::Command};

use anyhow::{Context, Result, ensure};
use clap::Args;
use forestay_config::service_flags::{Root, Saved, Service};
use process_runtime::{ports_and_paths::Directories, shutdown::Shutdown};

use crate::{changes::Changes, plan::Resolved, systemd::ServiceManager, unit::drop_in_path};

const NEXT_STEPS: &str = "try again, or resume with `forestay service start ROLE`";

#[derive(Clone, Debug, Args)]
pub struct UninstallFlags {
    /// Also leave the cluster and delete this machine's data, except volumes and backups
    #[arg(long)]
    delete_data: bool,
}

pub fn stop_and_reset(
    root: &Root,
    manager: Option<&impl ServiceManager>,
    flags: &UninstallFlags,
    interrupt: &Shutdown,
) -> Result<()> {
    if let Some(manager) = manager {
        for service in Service::ALL.into_iter().rev() {
            if !manager.state(service)?.is_stopped() {
                manager.call(&["stop", &service.unit()])?;
            }
        }
    }
    for data_dir in data_dirs(root)? {
        ensure!(!interrupt.is_triggered(), "interrupted after stopping the services: {NEXT_STEPS}");
        // A separate process selects the build that wrote this directory.
        let mut reset = Command::new(env::current_exe()?);
        reset.args(["reset", "--data-dir"]).arg(&data_dir).args((!flags.delete_data).then_some("--keep-data"));
        ensure!(
            reset.status().context("cannot run `forestay reset`")?.success(),
            "the services were stopped, but pods of {} may still be running: fix the error above and {NEXT_STEPS}",
            data_dir.display()
        );
        if !flags.delete_data {
            println!("==> Kept the data in {}", data_dir.display());
            continue;
        }
        // A reset keeps the builds of `stay upgrade`. Directories that still have volumes or backups remain.
        let node = Some(Directories::below(&data_dir).node_beside_master().root).filter(|node| !node.is_symlink());
        for directory in node.into_iter().chain([data_dir]).filter(|directory| directory.exists()) {
            files::file_tree::remove(&directory.join("builds"))?;
            let _ = fs::remove_dir(directory);
        }
    }
    Ok(())
}

/// The directories in which a service has run. A reset includes the `node` subdirectory.
pub fn data_dirs(root: &Root) -> Result<Vec<PathBuf>> {
    let (mut all, mut found) = (root.saved()?, BTreeSet::<PathBuf>::from_iter(root.last_data_dir()?));
    // Version 0.4 saved no file for a service without flags.
    let is_unknown = all.is_empty();
    for service in Service::ALL {
        if (is_unknown || root.boot_link(service).is_symlink()) && all.iter().all(|saved| saved.service != service) {
            all.push(Saved::parse(service, ""));
        }
    }
    for saved in &all {
        let resolved = Resolved::locate(root, saved)?;
        found.extend([resolved.machine_dir, resolved.data_dir]);
    }
    // A misspelled path may name an unrelated directory, which a reset would empty.
    found.retain(|path| {
        ["lock", "pki/ca.crt", "node/lock", "witness/lock", "builds/master", "node/builds/node"]
            .iter()
            .any(|name| root.path(path).join(name).exists())
    });
    let is_included =
        |path: &PathBuf| found.iter().any(|other| Directories::below(other).node_beside_master().root == *path);
    Ok(found.iter().filter(|path| !is_included(path)).cloned().collect())
}

/// Runs last, so that a master that could not leave its cluster returns after a reboot.
pub fn disable(root: &Root, manager: Option<&impl ServiceManager>) -> Result<()> {
    for link in Service::ALL.map(|service| root.boot_link(service)).iter().filter(|link| link.is_symlink()) {
        fs::remove_file(link).with_context(|| format!("cannot remove {}", link.display()))?;
    }
    Changes(Service::ALL.map(|service| (drop_in_path(root, service), None)).to_vec()).apply()?;
    manager.map_or(Ok(()), |manager| manager.call(&["daemon-reload"]).map(drop))
}
