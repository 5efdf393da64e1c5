//! `forestay revocations`.

use std::{path::PathBuf, time::Duration};

use anyhow::{Context, Result, anyhow};
use apiserver::auth::revocation::Name;
use clap::{Args, Subcommand};
use forestay_config::settings::Settings;
use forestay_machine::calls::status_text;
use forestay_membership::revocations::{list, name_of, table};
use forestay_pki::certificates::Holder;
use proto::forestay::cluster::v1::{self as wire, revocations_client::RevocationsClient};
use tonic::{Status, transport::Channel};

/// The flags of `forestay revocations`.
#[derive(Clone, Debug, Args)]
pub struct RevocationsFlags {
    #[command(subcommand)]
    pub action: RevocationsAction,
}

#[derive(Clone, Debug, Subcommand)]
pub enum RevocationsAction {
    /// Revoke certificates, so that every master rejects them
    Create {
        #[command(flatten)]
        caller: Caller,

        /// Certificates to revoke: user:NAME for all certificates issued to that user so far, or serial:HEX or a PEM
        /// file for one certificate
        #[arg(value_name = "CERTIFICATE")]
        name: String,

        /// Reason to show in the revocation list
        #[arg(long, value_name = "TEXT", default_value = "")]
        reason: String,
    },
    /// List the revocations
    List {
        #[command(flatten)]
        caller: Caller,
    },
    /// Remove a revocation, so that its certificates are valid again
    Delete {
        #[command(flatten)]
        caller: Caller,

        /// Revocation to remove: a name from the revocation list, or a PEM file
        #[arg(value_name = "CERTIFICATE")]
        name: String,
    },
}

/// Whom the command asks, and as which user.
#[derive(Clone, Debug, Args)]
pub struct Caller {
    #[command(flatten)]
    settings: Settings,

    /// Kubeconfig with the server and credentials to use [default: this master, as administrator]
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
}

impl Caller {
    fn client(self) -> Result<RevocationsClient<Channel>> {
        self.channel().map(RevocationsClient::new)
    }

    pub(crate) fn channel(self) -> Result<Channel> {
        Ok(match self.kubeconfig {
            Some(path) => api_client::Config::from_kubeconfig(path)?.channel()?,
            None => self
                .settings
                .local()
                .channel_as(&Holder::Admin)
                .context("run this command on a master, or pass --kubeconfig")?,
        })
    }
}

/// Runs `forestay revocations`. Returns what to print.
///
/// # Errors
/// Where the argument names no certificate, no master answers, or it refuses.
pub async fn run(flags: RevocationsFlags) -> Result<String> {
    let refused = |status: Status| anyhow!("request to the master failed: {}", status_text(&status));
    match flags.action {
        RevocationsAction::Create { caller, name, reason } => {
            let name = name_of(&name)?;
            let request = wire::CreateRevocationRequest { name: name.to_string(), reason };
            caller.client()?.create(request).await.map_err(refused)?;
            if matches!(name, Name::User(_)) {
                // Certificates are dated in seconds: one that is requested after this command must be of a later one.
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            Ok(format!("{name} revoked\n"))
        }
        RevocationsAction::List { caller } => table(&list(caller.client()?).await.map_err(refused)?),
        RevocationsAction::Delete { caller, name } => {
            let name = name_of(&name)?.to_string();
            caller.client()?.delete(wire::DeleteRevocationRequest { name: name.clone() }).await.map_err(refused)?;
            Ok(format!("{name} is no longer revoked\n"))
        }
    }
}
