//! What a witness knows of its cluster. The masters bring it, and it takes effect without a restart, which could cost the
//! quorum while a master restarts for the same setting.

use std::time::Duration;

use process_runtime::tls::endpoints;
use proto::forestay::cluster::v1::WitnessSettings;

/// They tell a machine's own address from those that stand for a Service or the API.
const ADDRESS_FLAGS: [&str; 4] = ["--service-cidr", "--pod-cidr", "--load-balancer-addresses", "--virtual-address"];
pub const MASTERS_MAX: usize = 16;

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
pub fn flags(all: &[String], election_timeout: Duration) -> Vec<String> {
    let flag = |name: &str| {
        let prefix = format!("{name}=");
        all.iter().find(|flag| flag.starts_with(&prefix)).cloned().unwrap_or(prefix)
    };
    let timeout = format!("--store-election-timeout={}ms", election_timeout.as_millis());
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

#[cfg(test)]
mod tests {
    use super::*;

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
