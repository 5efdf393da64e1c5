//! What a machine needs to join a cluster and to renew its certificates.

use anyhow::{Result, bail};
use clap::Args;
use forestay_machine::local_machine::LocalMachine;

use super::token::Token;

/// How a machine joins a cluster.
#[derive(Clone, Debug, Args)]
pub struct JoinFlags {
    /// Join the cluster of the master at this address, such as 10.0.0.1 or 10.0.0.1:6443; ignored once joined
    #[arg(long, value_name = "ADDRESS")]
    pub join: Option<String>,

    /// Join token printed by `forestay token create`
    #[arg(long, value_name = "TOKEN", env = "FORESTAY_TOKEN", hide_env_values = true)]
    pub token: Option<Token>,
}

impl JoinFlags {
    /// The master to join, with the token.
    ///
    /// # Errors
    /// Where an address is given without a token.
    pub fn target(&self) -> Result<Option<(&str, &Token)>> {
        match (&self.join, &self.token) {
            (Some(address), Some(token)) => Ok(Some((address, token))),
            (Some(_), None) => {
                bail!("--join needs a --token: create one with `forestay token create` on that master")
            }
            // The environment may set a token for good.
            (None, _) => Ok(None),
        }
    }
}

/// Determines the certificates that a node requests.
#[derive(Clone)]
pub struct NodeOptions {
    pub local: LocalMachine,
    pub behind_nat: bool,
    pub has_kubelet: bool,
}

impl NodeOptions {
    /// What the certificates of this machine name, if it has joined as a node.
    pub fn certified_host(&self) -> String {
        match self.behind_nat {
            true => apiserver_outbound::tunnels::SERVER_NAME.to_owned(),
            false => self.local.advertise_address().to_string(),
        }
    }
}
