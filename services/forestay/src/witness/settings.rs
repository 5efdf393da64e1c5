//! What a witness knows of its cluster. The masters bring it, and it takes effect without a restart, which could cost the
//! quorum while a master restarts for the same setting.

use anyhow::{Result, ensure};
use process_runtime::tls::endpoints;
use proto::forestay::cluster::v1::WitnessSettings;

use crate::settings::Settings;

/// They tell a machine's own address from those that stand for a Service or the API.
const ADDRESS_FLAGS: [&str; 4] = ["--service-cidr", "--pod-cidr", "--load-balancer-addresses", "--virtual-address"];
const MASTERS_MAX: usize = 16;

/// What one master knows.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MasterView {
    pub api_url: String,
    /// Of all members with data.
    pub hosts: Vec<String>,
    /// The flags, if it leads: masters differ while they restart for a change.
    pub flags: Option<Vec<String>>,
}

/// With a value for each, so that an earlier one does not stay.
pub fn flags(settings: &Settings) -> Vec<String> {
    let all = settings.cluster_flags();
    let flag = |name: &str| {
        let prefix = format!("{name}=");
        all.iter().find(|flag| flag.starts_with(&prefix)).cloned().unwrap_or(prefix)
    };
    let timeout = format!("--store-election-timeout={}ms", settings.store_election_timeout.as_millis());
    ADDRESS_FLAGS.into_iter().map(flag).chain([timeout]).collect()
}

/// `present` with what this master knows better. Each adds its own URL, as only it knows the port.
pub fn wanted(present: &WitnessSettings, view: &MasterView, api_authorities: &str) -> WitnessSettings {
    let is_of_member = |url: &String| {
        endpoints(std::slice::from_ref(url)).is_ok_and(|it| it.iter().all(|(host, _)| view.hosts.contains(host)))
    };
    let others = present.masters.iter().filter(|url| **url != view.api_url && is_of_member(url));
    let mut masters: Vec<String> = others.take(MASTERS_MAX - 1).chain([&view.api_url]).cloned().collect();
    masters.sort();
    let decides = view.flags.is_some() || present.api_authorities.is_empty();
    WitnessSettings {
        flags: view.flags.clone().unwrap_or_else(|| present.flags.clone()),
        masters,
        api_authorities: if decides { api_authorities } else { &present.api_authorities }.to_owned(),
    }
}

/// # Errors
/// Names the value that this build cannot read.
pub fn applied(own: &Settings, known: &WitnessSettings) -> Result<Settings> {
    ensure!(known.masters.len() <= MASTERS_MAX, "masters: more than {MASTERS_MAX}");
    let mut settings = own.clone();
    settings.apply_cluster_flags(known.flags.iter().map(String::as_str))?;
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::tests::settings;

    #[test]
    fn a_flag_that_the_cluster_unsets_is_unset_at_the_witness() {
        let plain = settings(&[]);
        let set = settings(&["--store-election-timeout=3s", "--virtual-address=10.0.0.9", "--pod-cidr=10.7.0.0/16"]);
        for (own, cluster) in [(&plain, &set), (&set, &plain)] {
            let known = WitnessSettings { flags: flags(cluster), ..WitnessSettings::default() };
            assert_eq!(applied(own, &known).unwrap().cluster_flags(), cluster.cluster_flags());
        }
    }

    #[test]
    fn two_masters_agree_on_what_the_witness_knows() {
        let view = |api_url: &str, flag: Option<&str>| MasterView {
            api_url: api_url.to_owned(),
            hosts: vec!["a".to_owned(), "b".to_owned()],
            flags: flag.map(|flag| vec![flag.to_owned()]),
        };
        let (leader, follower) = (view("https://a:1", Some("--new")), view("https://b:2", None));
        let moved = WitnessSettings { masters: vec!["https://gone:1".to_owned()], ..WitnessSettings::default() };
        let known = wanted(&wanted(&moved, &follower, "old"), &leader, "new");
        assert_eq!(known.masters, ["https://a:1", "https://b:2"]);
        assert_eq!((known.flags[0].as_str(), known.api_authorities.as_str()), ("--new", "new"));
        assert_eq!([wanted(&known, &follower, "old"), wanted(&known, &leader, "new")], [known.clone(), known]);
    }
}
