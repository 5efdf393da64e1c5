//! `forestay keys`, on a master.

use std::{fmt::Write, time::Duration};

use anyhow::{Result, bail, ensure};
use forestay_machine::local_machine::LocalMachine;
use forestay_operations::Operation;
use forestay_pki::{
    certificates::Holder,
    keyring::{Keyring, Rotation},
};
use jiff::Timestamp;
use process_runtime::tls::{PeerCertificate, fingerprint};
use proto::k8s::core::v1::ConfigMap;

use super::rotation::{self, Ending, Goal};
use crate::{
    master::{
        dependents,
        masters::{self, Masters},
    },
    plans::{
        progress::{NAME, NAMESPACE, Progress},
        settings::SettingsChange,
        skipping::{Pending, listed},
    },
};

/// Pauses the rotation when a signal cancels the command, so that Ctrl-C keeps the old CAs trusted.
struct PauseOnDrop<'a>(&'a LocalMachine, u64);

impl Drop for PauseOnDrop<'_> {
    fn drop(&mut self) {
        if let Err(error) = rotation::pause(self.0, self.1) {
            eprintln!("cannot pause the rotation, so it may continue on the master: {error:#}");
        }
    }
}

/// Runs a rotation to its end, and returns the status to print.
///
/// # Errors
/// Returns an error if the rotation cannot start or times out.
pub async fn rotate(local: &LocalMachine, goal: Goal, timeout: Duration) -> Result<String> {
    ensure!(
        local.servers.is_empty(),
        "--server is not supported here: rotation always uses the master on this machine"
    );
    let keyring = local.certificates().keyring()?;
    ensure!(
        !matches!(goal, Goal::NewKey) || !keyring.secrets_keys.is_empty(),
        "the cluster has no built-in encryption key: start a master with --secrets-encryption"
    );
    let master = masters::status(local).await?;
    ensure!(master.store.is_some(), masters::NO_STORE);
    if master.operation.as_ref().is_some_and(|running| running.name == SettingsChange.name()) {
        eprintln!("waiting for a settings change to finish");
    }
    // New keys would overwrite those that a running rotation has not proposed yet.
    let has_prepared_keys =
        keyring.stage.rotation().is_none() && Keyring::proposed(&local.directories().pki()).is_some();
    if let Some(running) = master.operation.filter(|running| has_prepared_keys && running.name.ends_with("rotation")) {
        bail!("the {} is in progress: run `stay status` to monitor it; it will pause if it times out", running.name);
    }
    let id = rand::random();
    let interruption = PauseOnDrop(local, id);
    let result = rotation::run(local, id, &goal, timeout, &|line: &str| eprintln!("{line}")).await;
    std::mem::forget(interruption);
    result?;
    if matches!(goal, Goal::NewAuthorities { ending: Ending::Drop | Ending::Force, .. }) {
        eprintln!(
            "Earlier backups would restore the old CAs. Create a new backup with `forestay backup --to DIRECTORY`."
        );
    }
    status(local).await
}

pub async fn status(local: &LocalMachine) -> Result<String> {
    let keyring = local.certificates().keyring()?;
    let mut text = describe(&keyring)?;
    if let Some(unfinished) = keyring.stage.rotation() {
        writeln!(
            text,
            "A rotation is unfinished (stage {}); run `{}` to resume it",
            keyring.stage.describe(),
            unfinished.command()
        )?;
        match pending(local, &keyring).await {
            Ok(pending) if pending.is_empty() => {}
            Ok(pending) => writeln!(text, "{}", listed(&pending))?,
            Err(error) => writeln!(text, "  cannot determine what the rotation is waiting for: {error:#}")?,
        }
    }
    Ok(text)
}

async fn pending(local: &LocalMachine, keyring: &Keyring) -> Result<Vec<Pending>> {
    let (masters, client) = (Masters::ask(local).await?, local.client_as(&Holder::Admin)?);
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
