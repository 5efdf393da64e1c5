//! The cluster-wide flags as names and values, and when a change takes effect.

use std::{collections::BTreeMap, path::Path};

use anyhow::Result;
use proto::forestay::cluster::v1::shared_setting::Effect;

use super::Machine;

/// By the flag's name without dashes in front. An empty value is the flag's default.
pub type Values = BTreeMap<String, String>;

/// The cluster-wide flags that roles follow while they run, as in `"--name"`. A change of any other
/// restarts the process.
pub const LIVE_FLAGS: &[&str] = &[
    "--tls-san",
    "--virtual-address",
    "--previous-virtual-addresses",
    "--load-balancer-addresses",
    "--previous-load-balancer-addresses",
    "--node-load-balancer",
    "--node-cidr-mask-size",
    "--acme-accept-terms",
    "--acme-email",
    "--acme-directory",
    "--acme-ca-file",
];

/// What cannot change, and why.
pub const FIXED: [(&str, &str); 3] = [
    ("service-cidr", "Service addresses are allocated from it"),
    ("pod-cidr", "node and pod addresses are allocated from it"),
    ("cluster-domain", "running pods and their tokens use it"),
];

/// The cluster-wide flags of a process. The command line's grammar implements it.
pub trait SharedFlags: Clone + Send + Sync + 'static {
    fn values(&self) -> Values;
    /// The names of all cluster-wide flags, set or not.
    fn names(&self) -> Vec<&'static str>;
    /// The value of a flag that is not given; empty if it has none.
    fn default_of(name: &str) -> String;
    /// A copy with these values. Names that this build does not know are skipped.
    ///
    /// # Errors
    /// Names the value that this build cannot read.
    fn applied(&self, values: &Values) -> Result<Self>;
    /// Rewrites durations in the form that is stored, which version 0.3 can read too. Invalid values are unchanged.
    fn normalized(values: Values) -> Values;
    /// Checks each value of a request by itself.
    ///
    /// # Errors
    /// Names the setting, and what to write instead.
    fn check_request(&self, values: &Values) -> Result<()>;
    /// Checks what a start of this machine would check, and reads the files that it would read.
    ///
    /// # Errors
    /// Names the flag.
    fn check_start(&self, machine: Machine) -> Result<()>;
    /// Checks that the values are consistent with each other and with this machine's flags.
    fn check_values(&self) -> Result<()>;
    /// Checks that the configuration files of this process can still be parsed.
    fn check_config_files() -> Result<()>;
    /// The names of the flags that such a process uses.
    fn used_by(machine: Machine) -> Vec<String>;
    fn data_dir(&self) -> &Path;
    /// Writes the values to the data directory.
    fn save(&self) -> Result<()>;
}

pub fn effect(name: &str) -> Effect {
    if FIXED.iter().any(|(fixed, _)| *fixed == name) {
        Effect::Fixed
    } else if LIVE_FLAGS.iter().any(|live| live.trim_start_matches('-') == name) {
        Effect::Live
    } else {
        Effect::Restart
    }
}

/// The values of `new` that `old` does not have.
pub(super) fn difference(old: &Values, new: &Values) -> Values {
    let differing = old.keys().chain(new.keys()).filter(|name| old.get(*name) != new.get(*name));
    differing.map(|name| (name.clone(), new.get(name).cloned().unwrap_or_default())).collect()
}
