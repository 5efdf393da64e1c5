//! Which builds this machine takes from `stay upgrade`. These flags are never shared: nothing in the API changes them.

use std::{
    fs,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use build_files::PublicKeys;
use clap::Args;

/// Path of the public key with which the installer verified the release.
pub(crate) const RELEASE_KEY: &str = "/etc/forestay/release.pub";

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Upgrades")]
pub struct UpgradeFlags {
    /// Allow administrators to upgrade this machine with `stay upgrade`
    #[arg(long, default_value_t = true, action = clap::ArgAction::Set, value_name = "BOOL")]
    pub allow_upgrades: bool,

    /// PEM file containing Ed25519 public keys. Only builds signed with a matching key are accepted
    /// [default: /etc/forestay/release.pub, if it exists]
    #[arg(long, value_name = "FILE")]
    pub upgrade_public_key: Option<PathBuf>,

    /// Ignore /etc/forestay/release.pub, and accept builds without verifying their signature
    #[arg(long, conflicts_with = "upgrade_public_key")]
    pub allow_unsigned_upgrades: bool,
}

impl UpgradeFlags {
    /// # Errors
    /// Where the file cannot be read, or has no such keys.
    pub fn public_keys(&self) -> Result<Option<PublicKeys>> {
        let Some(path) = &self.upgrade_public_key else { return Ok(None) };
        read_keys(path).map(Some).with_context(|| format!("cannot read --upgrade-public-key {}", path.display()))
    }

    /// The keys that the installer kept. They are read for each upgrade, so a damaged file never prevents a start.
    pub(crate) fn release_keys(&self) -> Result<Option<PublicKeys>> {
        let path = Path::new(RELEASE_KEY);
        // An unreadable key must not disable verification. However, another user's cluster is not the installed one.
        let is_absent = path.symlink_metadata().is_err_and(|error| {
            matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) || !nix::unistd::geteuid().is_root()
        });
        if is_absent || self.allow_unsigned_upgrades {
            return Ok(None);
        }
        read_keys(path).map(Some).with_context(|| format!("cannot read the release key {RELEASE_KEY}"))
    }

    /// The same flags for a child process.
    pub fn arguments(&self) -> Vec<String> {
        let off = (!self.allow_upgrades).then(|| "--allow-upgrades=false".to_owned());
        let key = self.upgrade_public_key.iter().map(|path| format!("--upgrade-public-key={}", path.display()));
        let unsigned = self.allow_unsigned_upgrades.then(|| "--allow-unsigned-upgrades".to_owned());
        key.chain(off).chain(unsigned).collect()
    }
}

fn read_keys(path: &Path) -> Result<PublicKeys> {
    PublicKeys::from_pem(&fs::read(path)?)
}
