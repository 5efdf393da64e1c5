//! Which builds this machine takes from `stay upgrade`. These flags are never shared: nothing in the API changes them.

use std::{fs, path::PathBuf};

use anyhow::{Context, Result};
use build_files::PublicKeys;
use clap::Args;

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Upgrades")]
pub struct UpgradeFlags {
    /// Allow administrators to upgrade this machine with `stay upgrade`
    #[arg(long, default_value_t = true, action = clap::ArgAction::Set, value_name = "BOOL")]
    pub allow_upgrades: bool,

    /// PEM file containing Ed25519 public keys. Only builds signed with a matching key are accepted
    #[arg(long, value_name = "FILE")]
    pub upgrade_public_key: Option<PathBuf>,
}

impl UpgradeFlags {
    /// # Errors
    /// Where the file cannot be read, or has no such keys.
    pub fn public_keys(&self) -> Result<Option<PublicKeys>> {
        let Some(path) = &self.upgrade_public_key else { return Ok(None) };
        let keys = fs::read(path).map_err(anyhow::Error::from).and_then(|text| PublicKeys::from_pem(&text));
        keys.map(Some).with_context(|| format!("cannot read --upgrade-public-key {}", path.display()))
    }

    /// The same flags for a child process.
    pub fn arguments(&self) -> Vec<String> {
        let off = (!self.allow_upgrades).then(|| "--allow-upgrades=false".to_owned());
        let key = self.upgrade_public_key.iter().map(|path| format!("--upgrade-public-key={}", path.display()));
        key.chain(off).collect()
    }
}
