//! `forestay keys`, on a master.

use std::{fmt::Write, time::Duration};

use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use jiff::Timestamp;
use process_runtime::tls::{PeerCertificate, fingerprint};
use proto::k8s::core::v1::ConfigMap;
use user_time::duration;

use super::{
    dependents::{self, Pending},
    node_list,
    progress::{NAME, NAMESPACE, Progress},
    rotation::{self, Ending, Goal, Masters},
};
use crate::{
    certificates::Holder,
    keyring::{Keyring, Rotation},
    role::ProcessContext,
    settings::Settings,
};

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
        KeysAction::Status { settings } => return status(&ProcessContext::new(settings)).await,
        KeysAction::Nodes { settings } => return node_list::run(&ProcessContext::new(settings)).await,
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
    ensure!(
        settings.servers.is_empty(),
        "--server is not supported here: a rotation goes through the master on this machine"
    );
    let context = ProcessContext::new(settings);
    let keyring = context.certificates().keyring()?;
    ensure!(
        !matches!(goal, Goal::NewKey) || !keyring.secrets_keys.is_empty(),
        "the cluster has no built-in encryption key: start a master with --secrets-encryption"
    );
    Masters::ask(&context).await?;
    rotation::run(&context, &goal, timeout, &|line: &str| eprintln!("{line}")).await?;
    if matches!(goal, Goal::NewAuthorities { ending: Ending::Drop | Ending::Force, .. }) {
        eprintln!("Earlier backups would restore the old CAs. Create a new one: `forestay backup --to DIRECTORY`.");
    }
    status(&context).await
}

async fn status(context: &ProcessContext) -> Result<String> {
    let keyring = context.certificates().keyring()?;
    let mut text = describe(&keyring)?;
    if let Some(unfinished) = keyring.stage.rotation() {
        writeln!(
            text,
            "Unfinished rotation, at {}; `{}` continues it",
            keyring.stage.describe(),
            unfinished.command()
        )?;
        match pending(context, &keyring).await {
            Ok(pending) if pending.is_empty() => {}
            Ok(pending) => writeln!(text, "{}", rotation::listed(&pending))?,
            Err(error) => writeln!(text, "  cannot determine what it is waiting for: {error:#}")?,
        }
    }
    Ok(text)
}

async fn pending(context: &ProcessContext, keyring: &Keyring) -> Result<Vec<Pending>> {
    let (masters, client) = (Masters::ask(context).await?, context.client_as(&Holder::Admin)?);
    let mut pending = masters.pending(&Progress(client.get::<ConfigMap>(NAMESPACE, NAME).await?), keyring);
    if keyring.stage.rotation() == Some(Rotation::Authorities) {
        pending.extend(masters.pending_witness());
        pending.extend(dependents::pending(&client, keyring).await?);
        pending.extend(dependents::old_pods(&client, keyring).await);
    }
    Ok(pending)
}

fn describe(keyring: &Keyring) -> Result<String> {
    let mut text = String::new();
    for (title, authorities) in [("Cluster authority:", &keyring.cluster), ("Store authority:", &keyring.store)] {
        for (authority, title) in
            authorities.trusted().zip([title].into_iter().chain(std::iter::repeat("  also trusted:")))
        {
            let ends = PeerCertificate::from_pem(&authority.certificate)?.ends().unwrap_or_default();
            let (name, hash) = (authority.open()?.name(), hex::encode(&fingerprint(&authority.certificate)?[..8]));
            writeln!(text, "{title:<20}{name}, until {}, SHA-256 {hash}...", ends.strftime("%F"))?;
        }
    }
    let key = match keyring.active_key() {
        Some(key) => format!("{}, made {}", key.name, Timestamp::from_second(key.created)?),
        None => "none".to_owned(),
    };
    writeln!(text, "{:<20}{key}", "Key of Secrets:")?;
    Ok(text)
}
