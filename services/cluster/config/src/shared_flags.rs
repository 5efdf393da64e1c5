//! Which flags `forestay settings` can change, and which values they accept.

use std::{fs, path::Path, sync::LazyLock};

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::{Arg, Args as _, Command};
use forestay_rollouts::shared_settings::{
    Machine,
    values::{FIXED, SharedFlags, Values},
};
use user_time::duration;

use crate::{config_file, flag_values, help, settings::Settings};

const VALUE_BYTES_MAX: usize = 8 << 10;
/// Beyond these a machine starts, and does harm later.
const RANGES: [(&str, u64, u64); 2] = [
    // Until they have restarted, nodes renew their leases every 10 s by default. With less, all would seem lost.
    ("node-grace-seconds", 12, 86_400),
    // It is added to times.
    ("eviction-seconds", 0, 1_000_000_000),
];

static GRAMMAR: LazyLock<Command> = LazyLock::new(|| {
    let mut command = Settings::augment_args(Command::new("forestay").no_binary_name(true));
    command.build();
    command
});

impl SharedFlags for Settings {
    fn values(&self) -> Values {
        let pair = |flag: &String| {
            let flag = flag.trim_start_matches('-');
            let (name, value) = flag.split_once('=').unwrap_or((flag, "true"));
            (name.to_owned(), value.to_owned())
        };
        self.cluster_flags().iter().map(pair).collect()
    }

    /// Finds the flags that [`Settings::apply_cluster_flags`] does not skip.
    fn names(&self) -> Vec<&'static str> {
        let present = self.cluster_flags();
        let is_read = |name: &str, value: &str| {
            let mut changed = self.clone();
            changed.apply_cluster_flags([format!("--{name}={value}").as_str()].into_iter()).is_err()
                || changed.cluster_flags() != present
        };
        let all = GRAMMAR.get_arguments().filter_map(Arg::get_long);
        let mut names: Vec<_> = all.filter(|name| is_read(name, "true") || is_read(name, "false")).collect();
        names.sort_unstable();
        names
    }

    fn default_of(name: &str) -> String {
        let defaults = flag_values::find(&GRAMMAR, name).map(Arg::get_default_values).unwrap_or_default();
        defaults.iter().map(|value| value.to_string_lossy()).collect::<Vec<_>>().join(",")
    }

    fn applied(&self, values: &Values) -> Result<Self> {
        let flag = |(name, value): (&String, &String)| {
            format!("--{name}={}", if value.is_empty() { Self::default_of(name) } else { value.clone() })
        };
        let (mut changed, flags) = (self.clone(), values.iter().map(flag).collect::<Vec<_>>());
        changed.apply_cluster_flags(flags.iter().map(String::as_str))?;
        Ok(changed)
    }

    fn normalized(mut values: Values) -> Values {
        for (name, value) in &mut values {
            let value_name = flag_values::find(&GRAMMAR, name).and_then(|flag| flag.get_value_names()?.first());
            match (value_name.map(|name| name.as_str()), duration::seconds::<u64>(value)) {
                (Some("SECONDS"), Ok(seconds)) => *value = seconds.to_string(),
                (Some("DURATION"), _) => *value = duration::for_older_versions(value),
                _ => {}
            }
        }
        values
    }

    fn check_request(&self, values: &Values) -> Result<()> {
        ensure!(!values.is_empty(), "specify a setting to change");
        let shared = self.names();
        for (name, value) in values {
            let Some(flag) = flag_values::find(&GRAMMAR, name) else {
                bail!(
                    "unknown setting {name:?}: did you mean {:?}?",
                    flag_values::nearest(name, shared.iter().copied())
                );
            };
            ensure!(
                shared.contains(&name.as_str()),
                "{name} is a per-machine setting: set it in each machine's configuration file"
            );
            if let Some((_, why)) = FIXED.iter().find(|(fixed, _)| *fixed == name.as_str()) {
                bail!("{name} cannot be changed because {why}: a different value requires a new cluster");
            }
            ensure!(
                value.len() <= VALUE_BYTES_MAX && !value.contains(char::is_control),
                "{name}: must be one line of at most {VALUE_BYTES_MAX} bytes"
            );
            if !value.is_empty() {
                check_value(flag, value).with_context(|| format!("{name}={value}"))?;
            }
        }
        Ok(())
    }

    fn check_start(&self, machine: Machine) -> Result<()> {
        GRAMMAR.clone().try_get_matches_from(self.cluster_flags()).map_err(|error| {
            anyhow!(
                "{}; use a single command to change settings that depend on each other",
                flag_values::summary(&error)
            )
        })?;
        self.check(&[])?;
        if !machine.is_node() {
            self.authentication.options(&self.cluster_domain, "")?;
            self.authentication.authorization_modes()?;
            self.requests.check_audit_files()?;
            self.gateways.check_files()?;
        }
        Ok(())
    }

    fn check_values(&self) -> Result<()> {
        self.check(&[])
    }

    fn check_config_files() -> Result<()> {
        config_file::check_again()
    }

    fn used_by(machine: Machine) -> Vec<String> {
        help::used_by(machine.command())
    }

    fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    fn save(&self) -> Result<()> {
        self.save_cluster_flags()
    }
}

fn check_value(flag: &Arg, value: &str) -> Result<()> {
    flag_values::check(flag, value).map_err(anyhow::Error::msg)?;
    if flag_values::is_path(flag) {
        ensure!(Path::new(value).is_absolute(), "must be an absolute path on the cluster's machines");
        let is_special = fs::metadata(value).is_ok_and(|found| !found.is_file() && !found.is_dir());
        ensure!(!is_special, "not a regular file or directory");
    }
    if let Some((_, least, most)) = RANGES.iter().find(|(name, ..)| flag.get_long() == Some(*name)) {
        ensure!(
            value.parse::<u64>().is_ok_and(|number| (*least..=*most).contains(&number)),
            "must be from {least} to {most}"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use forestay_rollouts::shared_settings::values::{LIVE_FLAGS, effect};
    use proto::forestay::cluster::v1::shared_setting::Effect;

    use super::*;
    use crate::settings::tests::settings;

    fn values(pairs: &str) -> Values {
        let pairs = pairs.split(' ').filter_map(|pair| pair.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn every_setting_can_be_set_and_unset() {
        let plain = settings(&[]);
        let all = plain.names();
        assert!(all.contains(&"oidc-ca-file") && all.contains(&"cluster-dns") && !all.contains(&"max-pods"));
        assert!(LIVE_FLAGS.iter().all(|live| all.contains(&live.trim_start_matches('-'))));
        for name in all.into_iter().filter(|name| effect(name) != Effect::Fixed) {
            let choices = flag_values::find(&GRAMMAR, name).unwrap().get_possible_values();
            let samples = [
                "true",
                "false",
                "77",
                "1Gi",
                "7h",
                "3s",
                "192.0.2.7",
                "192.0.2.0/28",
                "s3://bucket/a",
                "https://localhost",
            ];
            let samples = samples.into_iter().chain(choices.iter().map(|choice| choice.get_name()));
            let mut set = samples.filter_map(|value| plain.applied(&values(&format!("{name}={value}"))).ok());
            let set =
                set.find(|set| set.values() != plain.values()).unwrap_or_else(|| panic!("add a sample for {name}"));
            let unset = set.applied(&values(&format!("{name}="))).unwrap();
            assert_eq!(format!("{unset:?}"), format!("{plain:?}"), "apply_cluster_flags must clear an empty --{name}");
        }
    }

    #[test]
    fn what_cannot_work_is_refused_by_its_name() {
        let plain = settings(&[]);
        let check = |pairs: &str| {
            plain.check_request(&values(pairs))?;
            plain.applied(&values(pairs))?.check_start(Machine::Master)
        };
        check("eviction-seconds=9 oidc-issuer-url=https://localhost oidc-client-id=a cluster-dns=").unwrap();
        for (pairs, expected) in [
            ("evictionseconds=9", r#"did you mean "eviction-seconds""#),
            ("max-pods=9", "a per-machine setting"),
            ("pod-cidr=10.1.0.0/16", "pod-cidr cannot be changed"),
            ("service-cidr=", "service-cidr cannot be changed"),
            ("eviction-seconds=soon", "eviction-seconds=soon: expected a duration"),
            ("node-grace-seconds=0", "from 12 to"),
            ("eviction-seconds=18446744073709551615", "from 0 to"),
            ("api-audiences=a\n--pod-cidr=10.1.0.0/16", "one line"),
            ("token-auth-file=tokens", "absolute path"),
            ("token-auth-file=/none/tokens", "every master needs"),
            ("oidc-client-id=a", "--oidc-issuer-url"),
            ("authorization-mode=RBAC", "require Node and RBAC"),
            ("load-balancer-addresses=10.96.0.0/28", "overlap"),
        ] {
            let error = format!("{:#}", check(pairs).unwrap_err());
            assert!(error.contains(expected), "{error}");
        }
    }

    #[test]
    fn durations_are_stored_in_the_syntax_of_older_versions() {
        let typed = values("eviction-seconds=5m authorization-webhook-cache-authorized-ttl=1d oidc-client-id=1d");
        let stored =
            values("eviction-seconds=300 authorization-webhook-cache-authorized-ttl=24h0m0s oidc-client-id=1d");
        assert_eq!(Settings::normalized(typed), stored);
    }

    #[test]
    fn node_saves_settings_that_only_masters_use() {
        let directory = tempfile::tempdir().unwrap();
        let node = Settings { data_dir: directory.path().to_owned(), ..settings(&[]) };
        let changes = values("eviction-seconds=9 token-auth-file=/none of-a-later-build=1");
        assert!(!Settings::used_by(Machine::Node).iter().any(|name| changes.contains_key(name)));
        let changed = node.applied(&changes).unwrap();
        changed.check_values().unwrap();
        changed.save().unwrap();
        assert!(fs::read_to_string(node.directories().cluster_flags()).unwrap().contains("--eviction-seconds=9\n"));
    }
}
