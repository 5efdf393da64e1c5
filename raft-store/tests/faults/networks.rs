//! Network partitions: each member has a network namespace, and a bridge connects them.

use std::{
    process::Command,
    time::{Duration, Instant},
};

use process_runtime::tls::{Ca, Subject, Usage};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{
    clients::Load,
    processes::{flags, judge, seed},
};
use crate::test_cluster::{MemberNetwork, TestCluster};

/// The namespaces of a test, removed with it.
struct Network {
    name: String,
    dir: tempfile::TempDir,
}

fn run(program: &str, args: &[&str]) {
    let output = Command::new(program).args(args).output().unwrap_or_else(|error| panic!("run {program}: {error}"));
    assert!(output.status.success(), "{program} {args:?}: {}", String::from_utf8_lossy(&output.stderr));
}

fn ip(args: &str) {
    run("ip", &args.split_whitespace().collect::<Vec<_>>());
}

fn host(number: usize) -> String {
    format!("10.77.0.{number}")
}

impl Network {
    fn new() -> Network {
        Network::sweep();
        let name = format!("store-test-{}-{:x}", std::process::id(), rand::random::<u16>());
        // Created first, so that everything is cleaned up on any error.
        let network = Network { name, dir: tempfile::tempdir().unwrap() };
        let switch = network.switch();
        ip(&format!("netns add {switch}"));
        ip(&format!("-n {switch} link add br0 type bridge"));
        ip(&format!("-n {switch} link set br0 up"));
        for number in 1..=3 {
            let data_dir = network.data_dir(number);
            ip(&format!("netns add {data_dir}"));
            ip(&format!("-n {switch} link add port{number} type veth peer name eth0 netns {data_dir}"));
            ip(&format!("-n {switch} link set port{number} master br0 up"));
            ip(&format!("-n {data_dir} addr add {}/24 dev eth0", host(number)));
            ip(&format!("-n {data_dir} link set eth0 up"));
            ip(&format!("-n {data_dir} link set lo up"));
        }
        network
    }

    /// Removes what a killed test left.
    fn sweep() {
        let Ok(entries) = std::fs::read_dir("/run/netns") else { return };
        for name in entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok()) {
            let owner = name.strip_prefix("store-test-").and_then(|rest| rest.split('-').next());
            if owner.is_some_and(|pid| !std::path::Path::new("/proc").join(pid).exists()) {
                // Another test may use the same name.
                let _ = Command::new("ip").args(["netns", "del", &name]).output();
            }
        }
    }

    fn switch(&self) -> String {
        format!("{}-switch", self.name)
    }

    fn data_dir(&self, number: usize) -> String {
        format!("{}-{number}", self.name)
    }

    /// Drops packets of `from` to `to`.
    fn deafen(&self, to: usize, from: usize) {
        let rules = format!(
            "table ip cut {{ chain in {{ type filter hook input priority 0; }}; }}; add rule ip cut in ip saddr {} drop",
            host(from)
        );
        run("ip", &["netns", "exec", &self.data_dir(to), "nft", &rules]);
    }

    fn part(&self, one: usize, other: usize) {
        self.deafen(one, other);
        self.deafen(other, one);
    }

    /// Isolates a member from the others.
    fn isolate(&self, number: usize) {
        ip(&format!("-n {} link set port{number} down", self.switch()));
    }

    fn heal(&self) {
        for number in 1..=3 {
            ip(&format!("-n {} link set port{number} up", self.switch()));
            run("ip", &["netns", "exec", &self.data_dir(number), "nft", "flush ruleset"]);
        }
    }

    /// TLS flags with a common certificate authority.
    fn certificates(&self) -> Vec<String> {
        let ca = Ca::create("peers").unwrap();
        let subject = Subject {
            common_name: "member".to_owned(),
            organizations: Vec::new(),
            names: (1..=3).map(host).collect(),
            usage: Usage::Both,
        };
        let identity = ca.issue(&subject, Duration::from_secs(3_600)).unwrap();
        let files =
            [("cert", &identity.cert_pem), ("key", &identity.key_pem), ("trusted-ca", &ca.cert_pem().to_owned())];
        let write = |(kind, pem): (&str, &String)| {
            let path = self.dir.path().join(kind);
            std::fs::write(&path, pem).unwrap();
            format!("--peer-{kind}-file={}", path.display())
        };
        files.into_iter().map(write).collect()
    }

    async fn cluster(&self) -> TestCluster {
        let place = |number| MemberNetwork { namespace: Some(self.data_dir(number)), host: host(number) };
        let flags = flags().into_iter().chain(self.certificates()).collect();
        let mut cluster = TestCluster::with_networks((1..=3).map(place).collect(), flags);
        for number in 1..=3 {
            cluster.start(number);
        }
        cluster.leader().await;
        cluster
    }

    /// Removes all partitions. Returns how long the members took to agree on a leader.
    async fn heal_and_agree(&self, cluster: &TestCluster, round: usize) {
        self.heal();
        let healed = Instant::now();
        cluster.leader().await;
        println!("round {round}: all name one leader {:?} after the network healed", healed.elapsed());
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        for name in (1..=3).map(|number| self.data_dir(number)).chain([self.switch()]) {
            // It may not exist.
            let _ = Command::new("ip").args(["netns", "del", &name]).output();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_a_network_breaks_no_promise() {
    let network = Network::new();
    let cluster = network.cluster().await;
    let load = Load::start(&cluster, seed()).await;
    for round in 0..3 {
        load.more(150).await;
        let leader = cluster.leader().await;
        network.isolate(leader);
        load.writing_again(&format!("round {round}, n{leader} isolated")).await;
        load.more(50).await;
        network.heal_and_agree(&cluster, round).await;
    }
    judge(&cluster, load).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_hears_nobody_or_that_nobody_hears_breaks_no_promise() {
    let network = Network::new();
    let cluster = network.cluster().await;
    let load = Load::start(&cluster, seed()).await;
    for round in 0..4 {
        load.more(100).await;
        let leader = cluster.leader().await;
        let is_deaf = round % 2 == 0;
        for other in (1..=3).filter(|other| *other != leader) {
            if is_deaf {
                network.deafen(leader, other);
            } else {
                network.deafen(other, leader);
            }
        }
        let fault = if is_deaf { "hears nobody" } else { "is heard by nobody" };
        load.writing_again(&format!("round {round}, n{leader} {fault}")).await;
        load.more(50).await;
        network.heal_and_agree(&cluster, round).await;
    }
    judge(&cluster, load).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pairs_that_cannot_hear_each_other_break_no_promise() {
    let network = Network::new();
    let cluster = network.cluster().await;
    let seed = seed();
    let mut rng = StdRng::seed_from_u64(seed);
    let load = Load::start(&cluster, seed).await;
    for round in 0..4 {
        load.more(100).await;
        // Both still reach the third member.
        let third = rng.random_range(1..=3);
        let pair: Vec<usize> = (1..=3).filter(|number| *number != third).collect();
        network.part(pair[0], pair[1]);
        load.writing_again(&format!("round {round}, n{} and n{} parted", pair[0], pair[1])).await;
        load.more(50).await;
        network.heal_and_agree(&cluster, round).await;
    }
    judge(&cluster, load).await;
}
