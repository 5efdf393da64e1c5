use std::collections::BTreeMap;

use expect_test::expect;
use proptest::prelude::*;

use super::*;
use crate::testing::{any_rules, key, rule};

fn ranges() -> Ranges {
    Ranges { services: "10.96.0.0/16".parse().unwrap(), pods: Some("10.244.0.0/16".parse().unwrap()) }
}

/// A model of the kernel's tables, with rules of other programs. It rejects what a kernel rejects.
struct Kernel(BTreeMap<(String, String), Vec<String>>);

impl Kernel {
    fn new() -> Self {
        let docker = ["-j DOCKER".to_owned()].to_vec();
        let builtin = HOOKS.map(|(table, chain, _)| ((table.to_owned(), chain.to_owned()), docker.clone()));
        Self(builtin.into())
    }

    fn restore(&mut self, script: &str) {
        let mut table = String::new();
        for line in script.lines() {
            let (verb, rest) = line.split_once(' ').unwrap_or((line, ""));
            let (chain, rule) = rest.split_once(' ').unwrap_or((rest, ""));
            if let Some(name) = line.strip_prefix('*') {
                table = name.to_owned();
            } else if let Some(name) = verb.strip_prefix(':') {
                assert!(name.len() <= 28, "{name} is too long");
                self.0.insert((table.clone(), name.to_owned()), Vec::new());
            } else if verb == "-X" {
                let led_to =
                    self.0.iter().any(|((of, _), rules)| *of == table && rules.iter().any(|r| target(r) == chain));
                assert!(!led_to, "{chain} is in use");
                assert_eq!(self.0.remove(&(table.clone(), chain.to_owned())), Some(Vec::new()), "{chain}");
            } else if verb != "COMMIT" {
                let goal = target(rule);
                let is_chain = !["RETURN", "MARK", "DNAT", "MASQUERADE", "REJECT", "DROP"].contains(&goal);
                assert!(!is_chain || self.0.contains_key(&(table.clone(), goal.to_owned())), "{line}: no such chain");
                let rules = self.0.get_mut(&(table.clone(), chain.to_owned())).expect(chain);
                match verb {
                    "-A" => rules.push(rule.to_owned()),
                    "-I" => rules.insert(0, rule.to_owned()),
                    "-D" => _ = rules.remove(rules.iter().position(|held| held == rule).expect(rule)),
                    _ => panic!("{line}"),
                }
            }
        }
    }

    fn save(&self) -> String {
        let table = |name: &str| {
            let chains = || self.0.iter().filter(move |((table, _), _)| table == name);
            let declared: String = chains().map(|((_, chain), _)| format!(":{chain} - [0:0]\n")).collect();
            let rules: String = chains()
                .flat_map(|((_, chain), rules)| rules.iter().map(move |rule| format!("-A {chain} {rule}\n")))
                .collect();
            format!("# Generated\n*{name}\n{declared}{rules}COMMIT\n")
        };
        ["filter", "nat"].map(table).concat()
    }
}

fn target(rule: &str) -> &str {
    rule.split_once("-j ").map_or("", |(_, goal)| goal.split(' ').next().unwrap())
}

proptest! {
    #[test]
    fn any_change_leads_to_the_same_chains_and_leaves_those_of_others(steps in prop::collection::vec(any_rules(), 1..5)) {
        let mut kernel = Kernel::new();
        let untouched = kernel.save();
        let mut programmed = Chains::new(NAMES);
        for rules in &steps {
            let chains = chains(&ranges(), rules, true);
            kernel.restore(&programmed.change(&chains));
            prop_assert_eq!(&Chains::parse(NAMES, &kernel.save()).unwrap(), &chains);
            programmed = chains;
        }
        kernel.restore(&Chains::parse(NAMES, &kernel.save()).unwrap().change(&Chains::new(NAMES)));
        prop_assert_eq!(kernel.save(), untouched);
    }
}

#[test]
fn a_change_writes_only_the_chains_it_concerns() {
    let web = |backends: &[(&str, u16)]| {
        let sticky = Rule { affinity_seconds: Some(60), masquerade: true, ..rule("web", backends) };
        let rules = [(key("10.96.0.1", 80), sticky), (key("10.96.0.2", 80), rule("other", &[("10.244.1.9", 80)]))];
        chains(&ranges(), &rules.into(), true)
    };
    let (one, two) = (web(&[("10.244.1.1", 8080)]), web(&[("10.244.1.1", 8080), ("10.244.1.2", 8080)]));
    expect![[r#"
        *nat
        :FSVC-10.96.0.1-80-T - [0:0]
        -A FSVC-10.96.0.1-80-T -j MARK --set-xmark 0x4000/0x4000
        -A FSVC-10.96.0.1-80-T -p tcp -m recent --name FSVC-10.96.0.1-80-T-10.244.1.1-8080 --rsource --update --seconds 60 --reap -j DNAT --to-destination 10.244.1.1:8080
        -A FSVC-10.96.0.1-80-T -p tcp -m recent --name FSVC-10.96.0.1-80-T-10.244.1.2-8080 --rsource --update --seconds 60 --reap -j DNAT --to-destination 10.244.1.2:8080
        -A FSVC-10.96.0.1-80-T -p tcp -m statistic --mode random --probability 0.5000000000 -m recent --name FSVC-10.96.0.1-80-T-10.244.1.1-8080 --rsource --set -j DNAT --to-destination 10.244.1.1:8080
        -A FSVC-10.96.0.1-80-T -p tcp -m recent --name FSVC-10.96.0.1-80-T-10.244.1.2-8080 --rsource --set -j DNAT --to-destination 10.244.1.2:8080
        COMMIT
    "#]]
    .assert_eq(&one.change(&two));
}

/// A single rejected rule would fail the whole transaction.
#[test]
fn a_kernel_without_sctp_gets_all_other_services() {
    let mut rules = probe_rules(Family::IPv4);
    let without = chains(&ranges(), &rules, false);
    rules.retain(|key, _| key.protocol != Protocol::Sctp);
    assert_eq!(rules.len(), 2);
    assert_eq!(without, chains(&ranges(), &rules, true));
}

#[test]
fn connections_are_counted_where_they_get_their_endpoint() {
    let saved = "*nat\n:FSVC-NODE-30080-U - [0:0]\n[9:540] -A FORESTAY-SERVICES -d 10.96.0.1/32 -j FSVC-10.96.0.1-80-T\n\
                 [9:540] -A FSVC-10.96.0.1-80-T -j MARK --set-xmark 0x4000/0x4000\n\
                 [3:180] -A FSVC-10.96.0.1-80-T -p tcp -m statistic -j DNAT --to-destination 10.244.0.2:80\n\
                 [5:300] -A FSVC-10.96.0.1-80-T -p tcp -j DNAT --to-destination 10.244.0.1:80\n\
                 [2:120] -A FSVC-NODE-30080-U -p udp -j DNAT --to-destination 10.244.0.1:80\nCOMMIT\n";
    let port = Frontend { address: None, protocol: Protocol::Udp, port: 30080 };
    assert_eq!(connections(saved), [(key("10.96.0.1", 80), 8), (port, 2)].into());
}

#[test]
fn chain_names_fit_into_the_kernel() {
    let longest = Frontend { address: Some([100, 100, 100, 100].into()), protocol: Protocol::Sctp, port: 65535 };
    assert_eq!(chain_name(&longest).len(), 28);
    let ipv6 = Frontend { address: "fd00:10:96::a".parse().ok(), protocol: Protocol::Udp, port: 53 };
    for name in [chain_name(&ipv6), inside_name(&ipv6)] {
        assert!(name.len() == 28 && NAMES.iter().any(|prefix| name.starts_with(prefix)), "{name}");
        assert_eq!(key_of(&name), Some(ipv6));
    }
    assert_ne!(chain_name(&ipv6), inside_name(&ipv6));
}
