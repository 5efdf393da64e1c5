//! `forestay signing-keys`.

use anyhow::Result;
use clap::{Args, Subcommand};
use forestay_config::settings::Settings;
use forestay_machine::calls::status_text;
use forestay_membership::signing_keys::table;
use forestay_pki::certificates::Holder;
use proto::forestay::cluster::v1::{SigningKeysRequest, cluster_client::ClusterClient, signing_keys_request::Change};

/// The flags of `forestay signing-keys`.
#[derive(Clone, Debug, Args)]
pub struct SigningKeysFlags {
    #[command(subcommand)]
    pub action: SigningKeysAction,
}

#[derive(Clone, Debug, Subcommand)]
pub enum SigningKeysAction {
    /// List the keys, starting with the current signing key
    List {
        #[command(flatten)]
        settings: Settings,
    },
    /// Sign with a new key from now on; tokens signed with the old keys stay valid
    Rotate {
        #[command(flatten)]
        settings: Settings,
    },
    /// Remove a key that is no longer used for signing. Tokens signed with it become invalid immediately
    Remove {
        #[command(flatten)]
        settings: Settings,

        /// ID of the key to remove
        #[arg(value_name = "ID")]
        id: String,
    },
}

/// Asks a master to list or change the keys. Returns the text to print.
///
/// # Errors
/// Where no master answers, or the change is refused.
pub async fn run(flags: SigningKeysFlags) -> Result<String> {
    let (settings, change) = match flags.action {
        SigningKeysAction::List { settings } => (settings, None),
        SigningKeysAction::Rotate { settings } => (settings, Some(Change::Rotate(true))),
        SigningKeysAction::Remove { settings, id } => (settings, Some(Change::Remove(id))),
    };
    let mut master = ClusterClient::new(settings.local().channel_as(&Holder::Admin)?);
    let answer = master.signing_keys(SigningKeysRequest { change }).await;
    let answer = answer.map_err(|status| anyhow::anyhow!("request to the master failed: {}", status_text(&status)))?;
    Ok(table(&answer.into_inner().keys))
}
