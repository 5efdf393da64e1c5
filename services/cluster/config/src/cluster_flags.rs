//! Cluster-wide flags: the same on all machines. A machine receives them when it joins, and keeps them in a file.

use std::{fs, io, net::IpAddr, path::Path};

use anyhow::{Context, Result, ensure};
use clap::{Args, Command, FromArgMatches};
use controllers::AddressRange;
use forestay_data_dir::master_state::has_store;
use forestay_membership::address_flags::{alternative_name, unicast_address};
use process_runtime::tls::write_private;
use raft_store::consensus::Timing;
use tracing::{info, warn};

use crate::{
    flag_values,
    port_range::PortRange,
    settings::{ProxyChoice, RuntimeChoice, Settings, election_timeout},
};

/// The flags that the addresses and names of existing objects depend on.
const FIXED_FLAGS: [&str; 3] = ["--service-cidr=", "--pod-cidr=", "--cluster-domain="];

impl Settings {
    /// The cluster-wide flags.
    pub fn cluster_flags(&self) -> Vec<String> {
        let mut flags = vec![
            format!("--service-cidr={}", self.service_cidr),
            format!("--pod-cidr={}", self.pod_cidr),
            format!("--cluster-domain={}", self.cluster_domain),
            format!("--node-grace-seconds={}", self.node_grace_seconds),
            format!("--eviction-seconds={}", self.eviction_seconds),
        ];
        if self.node_cidr_mask_size != crate::settings::NODE_CIDR_MASK_SIZE {
            flags.push(format!("--node-cidr-mask-size={}", self.node_cidr_mask_size));
        }
        if self.service_node_port_range != PortRange::NODE_PORTS {
            flags.push(format!("--service-node-port-range={}", self.service_node_port_range));
        }
        if !self.cluster_dns.is_empty() {
            let addresses: Vec<String> = self.cluster_dns.iter().map(IpAddr::to_string).collect();
            flags.push(format!("--cluster-dns={}", addresses.join(",")));
        }
        if !self.load_balancer_addresses.is_empty() {
            let ranges: Vec<String> = self.load_balancer_addresses.iter().map(AddressRange::to_string).collect();
            flags.push(format!("--load-balancer-addresses={}", ranges.join(",")));
        }
        if !self.previous_load_balancer_addresses.is_empty() {
            let ranges: Vec<String> =
                self.previous_load_balancer_addresses.iter().map(AddressRange::to_string).collect();
            flags.push(format!("--previous-load-balancer-addresses={}", ranges.join(",")));
        }
        if self.store_election_timeout != Timing::default().election_max {
            flags.push(format!("--store-election-timeout={}ms", self.store_election_timeout.as_millis()));
        }
        flags.extend(self.fast_failover.map(|value| format!("--fast-failover={value}")));
        flags.extend(self.remote.wireguard.then(|| "--wireguard=true".to_owned()));
        flags.extend(self.backups.volume_copies.map(|value| format!("--volume-copies={value}")));
        flags.extend(self.addresses.to_flags());
        flags.extend(self.authentication.to_flags());
        flags.extend(self.gateways.to_flags());
        flags
    }

    /// Whether `--node-grace-seconds` and `--eviction-seconds` allow fast failover.
    pub fn has_default_node_timers(&self) -> bool {
        self.node_grace_seconds == objects::failover::DEFAULT_GRACE.as_secs()
            && self.eviction_seconds == objects::failover::DEFAULT_TOLERATION.as_secs()
    }

    /// The cluster-wide flags as their file has them: one per line.
    pub fn cluster_flags_text(&self) -> String {
        self.cluster_flags().iter().map(|flag| format!("{flag}\n")).collect()
    }

    /// Sets flags received from the cluster, which override those of the command line. An empty value must clear a flag
    /// that has no default: `forestay settings unset` relies on it.
    ///
    /// # Errors
    /// Names the flag with an unknown value.
    pub fn apply_cluster_flags<'flag>(&mut self, flags: impl Iterator<Item = &'flag str>) -> Result<()> {
        for flag in flags {
            let Some((name, value)) = flag.split_once('=') else { continue };
            let is_read = match name {
                "--service-cidr" => set(&mut self.service_cidr, value.parse().ok()),
                "--pod-cidr" => set(&mut self.pod_cidr, value.parse().ok()),
                "--node-cidr-mask-size" => set(&mut self.node_cidr_mask_size, value.parse().ok()),
                "--service-node-port-range" => set(&mut self.service_node_port_range, value.parse().ok()),
                "--cluster-domain" => set(&mut self.cluster_domain, Some(value.to_owned())),
                "--node-grace-seconds" => set(&mut self.node_grace_seconds, value.parse().ok()),
                "--eviction-seconds" => set(&mut self.eviction_seconds, value.parse().ok()),
                "--fast-failover" => {
                    set(&mut self.fast_failover, (!value.is_empty()).then(|| value.parse()).transpose().ok())
                }
                "--store-election-timeout" => set(&mut self.store_election_timeout, election_timeout(value).ok()),
                "--wireguard" => set(&mut self.remote.wireguard, value.parse().ok()),
                "--volume-copies" => {
                    let is_enabled = (!value.is_empty()).then(|| value.parse::<bool>()).transpose();
                    set(&mut self.backups.volume_copies, is_enabled.ok())
                }
                "--cluster-dns" => {
                    let addresses: Result<Vec<IpAddr>, _> = value.split_terminator(',').map(str::parse).collect();
                    set(&mut self.cluster_dns, addresses.ok())
                }
                "--load-balancer-addresses" => {
                    let ranges: Result<Vec<AddressRange>, _> = value.split_terminator(',').map(str::parse).collect();
                    set(&mut self.load_balancer_addresses, ranges.ok())
                }
                "--previous-load-balancer-addresses" => {
                    let ranges: Result<Vec<AddressRange>, _> = value.split_terminator(',').map(str::parse).collect();
                    set(&mut self.previous_load_balancer_addresses, ranges.ok())
                }
                "--previous-virtual-addresses" => {
                    let addresses: Result<Vec<IpAddr>, _> = value.split_terminator(',').map(unicast_address).collect();
                    set(&mut self.addresses.previous_virtual_addresses, addresses.ok())
                }
                "--tls-san" => {
                    let names: Result<Vec<String>, _> = value.split_terminator(',').map(alternative_name).collect();
                    set(&mut self.addresses.tls_san, names.ok())
                }
                "--virtual-address" => {
                    let address = (!value.is_empty()).then(|| unicast_address(value)).transpose();
                    set(&mut self.addresses.virtual_address, address.ok())
                }
                // A master of a later version may send flags that this build does not know.
                _ => {
                    self.authentication.set(name, value);
                    self.gateways.set(name, value).is_some()
                }
            };
            ensure!(is_read, "this build cannot read the cluster's {flag} value");
        }
        Ok(())
    }

    /// Enables the features that open ports if this start creates a cluster with real nodes. Upgraded, restored and imported
    /// clusters already have a store, and joining masters receive the cluster's values.
    pub fn set_defaults_if_new(&mut self) {
        let is_simulated = self.runtime == RuntimeChoice::Fake || self.proxy_mode == ProxyChoice::Recording;
        if !is_simulated && !has_store(&self.data_dir) && !self.directories().cluster_flags().exists() {
            self.fast_failover = self.fast_failover.or(self.has_default_node_timers().then_some(true));
            self.gateways.node_load_balancer.get_or_insert(true);
            self.backups.volume_copies.get_or_insert(true);
            self.gateways.gateway.get_or_insert(true);
        }
    }

    /// Saves the cluster-wide flags, for [`Settings::load_cluster_flags`] and backups.
    ///
    /// # Errors
    /// Where the file cannot be written.
    pub fn save_cluster_flags(&self) -> Result<()> {
        Ok(write_private(&self.directories().cluster_flags(), &self.cluster_flags_text())?)
    }

    /// For `up`, which otherwise takes cluster-wide flags from its command line: applies the saved address ranges and domain
    /// where the command line has the default. Returns the flags that it applied.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, or if a flag contradicts the backup that was just restored.
    pub fn load_fixed_flags(&mut self) -> Result<Vec<String>> {
        let path = self.directories().cluster_flags();
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            text => text.with_context(|| format!("cannot read {}", path.display()))?,
        };
        let volume_copies = text.lines().find_map(|line| line.strip_prefix("--volume-copies=")?.parse::<bool>().ok());
        self.backups.volume_copies = self.backups.volume_copies.or(volume_copies);
        self.gateways.inherit(&text);
        let saved_failover = text.lines().find_map(|line| line.strip_prefix("--fast-failover=")?.parse::<bool>().ok());
        self.fast_failover = self.fast_failover.or(saved_failover);
        // A restore leaves no kubeconfig; the first start writes it.
        let is_restored = self.directories().known_stores().exists() && !self.directories().admin_kubeconfig().exists();
        let (given, defaults, mut applied) = (self.cluster_flags(), default_flags(), Vec::new());
        for saved in text.lines().filter(|saved| !given.iter().any(|flag| flag == saved)) {
            let Some(name) = FIXED_FLAGS.iter().find(|name| saved.starts_with(**name)) else {
                if is_restored {
                    warn!(
                        flag = saved,
                        "the backup records a flag that is missing from this command line: pass the flag to keep it, unless it was set with `forestay settings`"
                    );
                }
                continue;
            };
            let Some(flag) = given.iter().find(|flag| flag.starts_with(name) && !defaults.contains(flag)) else {
                info!(flag = saved, file = %path.display(), "using the cluster's saved value instead of the default");
                applied.push(saved.to_owned());
                continue;
            };
            ensure!(
                !is_restored,
                "{flag} conflicts with the restored cluster, which has {saved}: start without the flag"
            );
            warn!(
                flag,
                saved, "a flag has changed, but existing Services, nodes and pods keep their addresses and names"
            );
        }
        self.apply_cluster_flags(applied.iter().map(String::as_str))
            .with_context(|| format!("cannot read {}", path.display()))?;
        Ok(applied)
    }

    /// The cluster-wide flags that name a file which this machine does not have.
    pub fn flags_with_missing_files(&self) -> Vec<String> {
        let command = Self::augment_args(Command::new("forestay"));
        let is_missing = |(name, value): (&str, &str)| {
            flag_values::find(&command, name).is_some_and(flag_values::is_path) && !Path::new(value).exists()
        };
        let mut flags = self.cluster_flags();
        flags.retain(|flag| flag.trim_start_matches('-').split_once('=').is_some_and(is_missing));
        flags
    }

    /// Applies the flags that this machine received when it joined, and warns about those of the command line that they
    /// replace.
    ///
    /// # Errors
    /// Where the file cannot be read.
    pub fn load_cluster_flags(&mut self) -> Result<()> {
        let path = self.directories().cluster_flags();
        match fs::read_to_string(&path) {
            Ok(flags) => {
                let given = self.cluster_flags();
                self.apply_cluster_flags(flags.lines()).with_context(|| format!("cannot read {}", path.display()))?;
                for (flag, used) in replaced(&given, &default_flags(), &self.cluster_flags()) {
                    let (file, remedy) = (path.display(), remedy_for_replaced(flag));
                    warn!(%file, flag, used, "a flag has no effect because the cluster has a different value: {remedy}");
                }
                for flag in added(&given, &flags) {
                    warn!(
                        flag,
                        "this flag was added after the machine joined and does not apply to other machines: use \
                         `forestay settings set` instead"
                    );
                }
                Ok(())
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
        }
    }
}

/// The cluster-wide flags of a command line without any.
fn default_flags() -> Vec<String> {
    let command = Settings::augment_args(Command::new("forestay"));
    let matches = command.try_get_matches_from(["forestay"]).ok();
    let defaults = matches.and_then(|matches| Settings::from_arg_matches(&matches).ok());
    defaults.map(|settings| settings.cluster_flags()).unwrap_or_default()
}

/// The given flags that need all machines, and that the `saved` ones lack.
fn added<'flags>(given: &'flags [String], saved: &str) -> Vec<&'flags str> {
    let lacking =
        ["--wireguard=", "--tls-san=", "--virtual-address=", "--gateway=", "--node-load-balancer="].into_iter();
    let lacking = lacking.filter(|name| !saved.lines().any(|line| line.starts_with(name)));
    lacking.filter_map(|name| given.iter().map(String::as_str).find(|flag| flag.starts_with(name))).collect()
}

/// The given flags that are no defaults and have another value now, with that value.
fn replaced<'flags>(
    given: &'flags [String],
    defaults: &[String],
    used: &'flags [String],
) -> Vec<(&'flags str, &'flags str)> {
    let changed = given.iter().filter(|flag| !defaults.contains(flag) && !used.contains(flag));
    let used_instead = |flag: &str| {
        let name = flag.split_once('=').map_or(flag, |(name, _)| name);
        used.iter().find(|used| used.split_once('=').is_some_and(|(used, _)| used == name)).map_or("", String::as_str)
    };
    changed.map(|flag| (flag.as_str(), used_instead(flag))).collect()
}

fn remedy_for_replaced(flag: &str) -> &'static str {
    if FIXED_FLAGS.iter().any(|name| flag.starts_with(*name)) {
        "remove the flag, or create a new cluster to use its value"
    } else {
        "change the cluster's value with `forestay settings set`"
    }
}

/// Sets a value if there is one; false if not.
fn set<T>(place: &mut T, value: Option<T>) -> bool {
    value.map(|value| *place = value).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::settings;

    #[test]
    fn only_given_flags_are_reported_that_the_cluster_replaces() {
        let given = settings(&[
            "--pod-cidr=10.2.0.0/16",
            "--eviction-seconds=7",
            "--oidc-issuer-url=https://a",
            "--oidc-client-id=b",
        ]);
        let mut used = given.clone();
        used.apply_cluster_flags(
            ["--pod-cidr=10.1.0.0/16", "--service-cidr=10.97.0.0/16", "--eviction-seconds=7"].into_iter(),
        )
        .unwrap();
        let (given, used) = (given.cluster_flags(), used.cluster_flags());
        let expected = [("--pod-cidr=10.2.0.0/16", "--pod-cidr=10.1.0.0/16")];
        assert_eq!(replaced(&given, &default_flags(), &used), expected);
    }

    #[test]
    fn only_new_clusters_copy_volumes_by_default() {
        for (saved, expected) in [(None, Some(true)), (Some(""), None), (Some("--volume-copies=true"), Some(true))] {
            let directory = tempfile::tempdir().unwrap();
            let mut started = Settings { data_dir: directory.path().to_owned(), ..settings(&[]) };
            if let Some(saved) = saved {
                fs::write(started.directories().cluster_flags(), saved).unwrap();
            }
            started.set_defaults_if_new();
            started.load_fixed_flags().unwrap();
            assert_eq!(started.backups.volume_copies, expected);
        }
    }

    #[test]
    fn what_the_machines_of_a_cluster_agree_on_reaches_one_that_joins() {
        let flags = [
            "--pod-cidr=10.1.0.0/16",
            "--cluster-dns=10.96.0.10,9.9.9.9",
            "--eviction-seconds=7",
            "--node-cidr-mask-size=23",
            "--load-balancer-addresses=192.168.1.240-192.168.1.250,fd00::/120",
        ];
        let (first, mut joined) = (settings(&flags), settings(&["--node-name=w1", "--pod-cidr=10.2.0.0/16"]));
        joined.apply_cluster_flags(first.cluster_flags().iter().map(String::as_str)).unwrap();
        assert_eq!(joined.cluster_flags(), first.cluster_flags());
        assert_eq!((joined.eviction_seconds, joined.node_cidr_mask_size, joined.node_name().as_str()), (7, 23, "w1"));
        assert_eq!(joined.load_balancer_addresses, first.load_balancer_addresses);
        joined.apply_cluster_flags(["--of-a-later-build=1"].into_iter()).unwrap();
        let error = joined.apply_cluster_flags(["--pod-cidr=all"].into_iter()).unwrap_err().to_string();
        assert!(error.contains("--pod-cidr=all"), "{error}");
    }

    #[test]
    fn a_flag_that_is_added_after_joining_and_needs_all_machines_is_named() {
        let given = crate::settings::tests::settings(&["--wireguard", "--tls-san=a.example"]).cluster_flags();
        assert_eq!(super::added(&given, "--tls-san=b.example\n"), ["--wireguard=true"]);
    }

    #[test]
    fn settings_set_is_suggested_only_for_flags_that_it_accepts() {
        for (name, _) in forestay_rollouts::shared_settings::values::FIXED {
            assert!(!remedy_for_replaced(&format!("--{name}=x")).contains("settings set"), "{name}");
        }
        assert!(remedy_for_replaced("--eviction-seconds=7").contains("settings set"));
    }
}
