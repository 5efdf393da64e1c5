//! `forestay service`: starts, reconfigures and uninstalls the systemd services of a machine (docs/design/0100).
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod changes;
mod contents;
mod plan;
mod request;
mod start;
mod systemd;
#[cfg(test)]
mod tests;
mod uninstall;
mod unit;
mod wait;

use std::{
    fs::File,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};
use forestay_config::service_flags::Root;
use process_runtime::shutdown::Shutdown;

use crate::{
    request::{Request, StartFlags},
    systemd::Systemd,
    uninstall::UninstallFlags,
};

/// The flags of `forestay service`.
#[derive(Clone, Debug, Args)]
pub struct ServiceFlags {
    /// Change only the files below this directory, and start or stop nothing
    #[arg(long, value_name = "DIRECTORY")]
    root: Option<PathBuf>,
    #[command(subcommand)]
    action: Action,
}

#[derive(Clone, Debug, Subcommand)]
enum Action {
    /// Start or restart a role, now and at each boot. New flags are validated and added to the saved ones
    Start(StartFlags),
    /// Stop and disable the services, and remove their pods and network rules. To remove the binaries too, run
    /// forestay-uninstall
    Uninstall(UninstallFlags),
}

/// # Errors
/// Returns an error if the flags are invalid, or a service does not become ready or cannot be removed.
pub async fn run(flags: ServiceFlags, interrupt: Shutdown) -> Result<()> {
    let is_live = flags.root.is_none();
    let root = Root(flags.root.unwrap_or_else(|| "/".into()));
    let systemd = (is_live && Path::new("/run/systemd/system").is_dir()).then_some(Systemd);
    let lock = || -> Result<File> {
        ensure!(!is_live || nix::unistd::geteuid().is_root(), "only root can manage services: run this with sudo");
        changes::create_private(&root.settings())?;
        let directory = File::open(root.settings())?;
        directory.try_lock().context("another `forestay service` command is running: wait for it to finish")?;
        Ok(directory)
    };
    match flags.action {
        Action::Start(flags) => {
            let request = Request::parse(flags, interrupt)?.with_environment()?;
            let _lock = lock()?;
            start::run(&root, systemd.as_ref(), &request).await
        }
        Action::Uninstall(flags) => {
            let _lock = lock()?;
            if is_live {
                uninstall::stop_and_reset(&root, systemd.as_ref(), &flags, &interrupt)?;
            }
            uninstall::disable(&root, systemd.as_ref())
        }
    }
}
