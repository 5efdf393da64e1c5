//! `forestay keys`.

use std::time::Duration;

use anyhow::Result;
use clap::{Args, Subcommand};
use forestay_config::settings::Settings;
use forestay_rollouts::keys::{
    command::{rotate, status},
    node_list,
    rotation::{Ending, Goal},
};
use user_time::duration;

/// The flags of `forestay keys`.
#[derive(Clone, Debug, Args)]
pub struct KeysFlags {
    #[command(subcommand)]
    action: KeysAction,
}

#[derive(Clone, Debug, Subcommand)]
enum KeysAction {
    /// Show the CAs, the encryption key, and what an unfinished rotation is waiting for
    Status {
        #[command(flatten)]
        settings: Settings,
    },
    /// List the machines that hold node certificates, including those without a Node object
    Nodes {
        #[command(flatten)]
        settings: Settings,
    },
    /// Encrypt all Secrets with a new key, or resume an unfinished rotation
    RotateEncryption {
        #[command(flatten)]
        rotating: Rotating,
    },
    /// Replace the cluster, store and front-proxy CAs and all machines' certificates, or resume an unfinished rotation. Users' certificates,
    /// copies of admin.kubeconfig and join tokens become invalid
    RotateAuthorities {
        #[command(flatten)]
        rotating: Rotating,

        /// Stop while the old CAs are still trusted, so that users can get new certificates
        #[arg(long, conflicts_with = "force")]
        keep_old: bool,

        /// After --timeout, remove the old CAs even if nodes or pods still need them
        #[arg(long)]
        force: bool,
    },
}

#[derive(Clone, Debug, Args)]
struct Rotating {
    #[command(flatten)]
    settings: Settings,

    /// How long to wait for the machines in each stage
    #[arg(long, value_name = "DURATION", default_value = "2m", value_parser = duration::parse)]
    timeout: Duration,
}

/// Runs `forestay keys`, and prints its progress. Returns the status to print.
///
/// # Errors
/// Where this machine is no running master, an authority is unfit, or the rotation cannot be finished yet.
pub async fn run(flags: KeysFlags) -> Result<String> {
    let (Rotating { settings, timeout }, goal) = match flags.action {
        KeysAction::Status { settings } => return status(&settings.local()).await,
        KeysAction::Nodes { settings } => return node_list::run(&settings.local()).await,
        KeysAction::RotateEncryption { rotating } => (rotating, Goal::NewKey),
        KeysAction::RotateAuthorities { rotating, keep_old, force } => {
            let ending = match (keep_old, force) {
                (true, _) => Ending::Keep,
                (false, true) => Ending::Force,
                (false, false) => Ending::Drop,
            };
            let given = Box::new(rotating.settings.keys.given()?);
            (rotating, Goal::NewAuthorities { given, ending })
        }
    };
    rotate(&settings.local(), goal, timeout).await
}
