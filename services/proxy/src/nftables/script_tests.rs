use std::collections::{BTreeMap, BTreeSet};

use expect_test::expect;
use proptest::prelude::*;

use super::{
    super::{
        affinity::MapElement,
        balancer::{DispatchMap, assign_slots},
    },
    *,
};
use crate::{
    diff::diff,
    rules::{Backend, Rule},
    testing::{any_rules, backend, key, rule},
};

fn ranges() -> Ranges {
    Ranges { services: "10.96.0.0/16".parse().unwrap(), pods: Some("10.244.0.0/16".parse().unwrap()) }
}

/// A model of the kernel's maps and sets. It rejects what a kernel rejects.
#[derive(Debug, Default)]
struct Kernel {
    maps: BTreeMap<String, BTreeMap<String, String>>,
    chains: BTreeSet<String>,
}

impl Kernel {
    fn run(&mut self, script: &str) {
        for line in script.lines() {
            let words: Vec<&str> = line.split_whitespace().collect();
            match words.as_slice() {
                ["chain", name, "{"] => _ = self.chains.insert(name.to_string()),
                [verb, "element", "ip", TABLE, map, ..] => {
                    let inside = line.split_once('{').unwrap().1.trim_end_matches('}').trim();
                    inside.split(", ").for_each(|element| self.element(verb, map, element));
                }
                _ => {}
            }
        }
    }

    fn element(&mut self, verb: &str, map: &str, element: &str) {
        let (key, value) = element.split_once(" : ").unwrap_or((element, ""));
        let elements = self.maps.entry(map.to_owned()).or_default();
        if verb == "delete" {
            assert!(elements.remove(key).is_some(), "{map} has no {key} to delete");
            return;
        }
        if let Some(chain) = value.strip_prefix("goto ") {
            assert!(self.chains.contains(chain), "no chain {chain}");
        }
        let was = elements.insert(key.to_owned(), value.to_owned());
        assert_eq!(was, None, "{map} has {key} already");
    }

    fn elements(&self, map: &str) -> BTreeMap<String, String> {
        self.maps.get(map).cloned().unwrap_or_default()
    }

    /// The backends of a frontend in one dispatch map.
    fn backends(&self, dispatch_map: DispatchMap, key: &Frontend) -> Option<BTreeSet<String>> {
        let chain = self.elements(dispatch_map.name()).get(&target(key))?.clone();
        let count: usize = chain.rsplit('_').next().unwrap().parse().unwrap();
        let endpoints = self.elements(&dispatch_map.endpoint_map(key.protocol));
        Some((0..count).map(|at| endpoints[&format!("{} . {at}", target(key))].clone()).collect())
    }
}

fn check_state(kernel: &Kernel, rules: &RuleSet) -> Result<(), TestCaseError> {
    let (mut keys, mut endpoints) = (0, 0);
    for (key, rule) in rules {
        let inside = rule.backends.internal.as_deref().unwrap_or_default();
        for (dispatch_map, wanted) in
            [(DispatchMap::of(key), rule.backends.for_external_clients()), (DispatchMap::internal(key), inside)]
        {
            let wanted: BTreeSet<String> =
                wanted.iter().map(|backend| format!("{} . {}", backend.address.ip(), backend.address.port())).collect();
            keys += usize::from(!wanted.is_empty());
            endpoints += wanted.len();
            let leads_to = kernel.backends(dispatch_map, key);
            prop_assert_eq!(leads_to, (!wanted.is_empty()).then_some(wanted), "{} {:?}", key, dispatch_map);
        }
    }
    let held = |map: &str| kernel.elements(map).len();
    let dispatch_maps = DispatchMap::ALL;
    let maps = dispatch_maps
        .into_iter()
        .flat_map(|dispatch_map| Protocol::ALL.map(|protocol| dispatch_map.endpoint_map(protocol)));
    prop_assert_eq!(maps.map(|map| held(&map)).sum::<usize>(), endpoints);
    prop_assert_eq!(dispatch_maps.map(|dispatch_map| held(dispatch_map.name())).iter().sum::<usize>(), keys);
    let local: BTreeSet<String> = rules
        .values()
        .flat_map(|rule| rule.backends.all_backends())
        .filter(|backend| backend.is_local)
        .map(|backend| backend.address.ip().to_string())
        .collect();
    prop_assert_eq!(kernel.elements("local_endpoints").into_keys().collect::<BTreeSet<_>>(), local);
    let sticky: usize = ["sticky_60", "sticky_10800", "sticky_ports_60", "sticky_ports_10800"].map(held).iter().sum();
    let is_sticky = |rule: &&Rule| rule.affinity_seconds.is_some() && rule.backends.all_backends().next().is_some();
    prop_assert_eq!(sticky, rules.values().filter(is_sticky).count());
    let refusing = rules.iter().filter(|(key, rule)| {
        rule.backends.is_empty() && key.address.is_some_and(|ip| !ranges().services.contains(&ip))
    });
    prop_assert_eq!(held("rejected"), refusing.count());
    prop_assert_eq!(held("restricted"), rules.values().filter(|rule| rule.backends.source_ranges.is_some()).count());
    Ok(())
}

proptest! {
    #[test]
    fn every_change_leads_to_the_same_table_as_building_it_anew(steps in prop::collection::vec(any_rules(), 1..6)) {
        let mut kernel = Kernel::default();
        let (script, mut table_state) = rebuild(&ranges(), &steps[0]);
        kernel.run(&script);
        check_state(&kernel, &steps[0])?;
        for pair in steps.windows(2) {
            let changes = diff(&pair[0], &pair[1]);
            kernel.run(&table_state.change(&ranges(), &changes, &AffinityEntries::default()));
            check_state(&kernel, &pair[1])?;
        }
    }

    #[test]
    fn endpoints_that_stay_keep_their_index(old in prop::collection::btree_set(1..20u8, 0..10), new in prop::collection::btree_set(1..20u8, 0..10)) {
        let backends = |hosts: &BTreeSet<u8>| -> Vec<Backend> {
            hosts.iter().map(|host| backend(&format!("10.244.0.{host}"), 80)).collect()
        };
        let (old, wanted) = (backends(&old), backends(&new));
        let slots = assign_slots(&old, &wanted);
        let sorted: BTreeSet<_> = slots.iter().copied().collect();
        prop_assert_eq!(sorted.into_iter().collect::<Vec<_>>(), wanted.clone());
        for (at, held) in old.iter().take(wanted.len()).enumerate().filter(|(_, held)| wanted.contains(held)) {
            prop_assert_eq!(&slots[at], held);
        }
    }
}

#[test]
fn one_endpoint_more_costs_three_elements() {
    let before = RuleSet::from([(key("10.96.0.1", 80), rule("web", &[("10.244.1.1", 8080)]))]);
    let after = RuleSet::from([(key("10.96.0.1", 80), rule("web", &[("10.244.1.1", 8080), ("10.244.1.2", 8080)]))]);
    let (_, mut table_state) = rebuild(&ranges(), &before);
    let script = table_state.change(&ranges(), &diff(&before, &after), &AffinityEntries::default());
    expect![[r#"
        table ip forestay_proxy {
         chain service_tcp_2 {
          dnat ip addr . port to ip daddr . meta l4proto . tcp dport . numgen random mod 2 map @endpoints_tcp
         }
        }
        delete element ip forestay_proxy services { 10.96.0.1 . tcp . 80 }
        add element ip forestay_proxy endpoints_tcp { 10.96.0.1 . tcp . 80 . 1 : 10.244.1.2 . 8080 }
        add element ip forestay_proxy services { 10.96.0.1 . tcp . 80 : goto service_tcp_2 }
    "#]]
    .assert_eq(&script);
}

#[test]
fn remembered_clients_of_an_endpoint_leave_with_it() {
    let sticky = |backends: &[(&str, u16)]| {
        RuleSet::from([(key("10.96.0.1", 80), Rule { affinity_seconds: Some(60), ..rule("web", backends) })])
    };
    let (before, after) = (sticky(&[("10.244.1.1", 8080), ("10.244.1.2", 8080)]), sticky(&[("10.244.1.2", 8080)]));
    let listing = br#"{"nftables": [{"metainfo": {"version": "1.0.6"}}, {"map": {"table": "forestay_proxy", "name": "affinity", "elem": [
        [{"elem": {"val": {"concat": ["10.0.0.1", "10.96.0.1", "tcp", 80]}, "timeout": 60, "expires": 59}}, {"concat": ["10.244.1.1", 8080]}],
        [{"elem": {"val": {"concat": ["10.0.0.2", "10.96.0.1", "tcp", 80]}, "timeout": 60, "expires": 59}}, {"concat": ["10.244.1.2", 8080]}],
        [{"elem": {"val": {"concat": ["10.0.0.3", "10.96.0.9", "tcp", 80]}, "timeout": 60, "expires": 59}}, {"concat": ["10.244.1.1", 8080]}]
    ]}}]}"#;
    let changes = diff(&before, &after);
    let is_needed = |changes: &Changes| AffinityEntries::needed_for(changes).next().is_some();
    assert!(is_needed(&changes) && !is_needed(&diff(&after, &before)));
    let (_, mut table_state) = rebuild(&ranges(), &before);
    let script = table_state.change(&ranges(), &changes, &AffinityEntries::parse(&[listing.to_vec()]).unwrap());
    let about_memory: Vec<&str> = script.lines().filter(|line| line.contains(" affinity ")).collect();
    expect![[r#"
        [
            "add element ip forestay_proxy affinity { 10.0.0.1 . 10.96.0.1 . tcp . 80 : 10.244.1.1 . 8080 }",
            "delete element ip forestay_proxy affinity { 10.0.0.1 . 10.96.0.1 . tcp . 80 }",
        ]
    "#]]
    .assert_debug_eq(&about_memory);
}

/// A restart of the proxy must not give clients new backends.
#[test]
fn clients_are_remembered_when_the_table_is_built_anew() {
    let mut web = Rule { affinity_seconds: Some(60), ..rule("web", &[("10.244.1.1", 8080)]) };
    web.backends.internal = Some(vec![backend("10.244.1.2", 8080)]);
    let remembered = [
        ("10.0.0.1", "10.244.1.1", 40),
        ("10.0.0.2", "10.244.1.9", 40),
        // The affinity timeout was shortened.
        ("10.244.0.3", "10.244.1.2", 9000),
        ("10.0.0.4", "10.244.1.2", 40),
        ("10.0.0.5", "10.244.1.1", 0),
        // The node itself.
        ("192.168.77.1", "10.244.1.2", 40),
    ];
    let element = |(client, backend, expires)| {
        let key = format!(r#"{{"concat": ["{client}", "192.0.2.1", "tcp", 80]}}"#);
        let times = format!(r#""timeout": 10800, "expires": {expires}"#);
        format!(r#"[{{"elem": {{"val": {key}, {times}}}}}, {{"concat": ["{backend}", 8080]}}]"#)
    };
    let elements = remembered.map(element).join(", ");
    let listing =
        format!(r#"{{"nftables": [{{"map": {{"table": "{TABLE}", "name": "affinity", "elem": [{elements}]}}}}]}}"#);
    let rules = RuleSet::from([(key("192.0.2.1", 80), web)]);
    let own = [[192, 168, 77, 1].into()].into();
    let kept = AffinityEntries::parse(&[listing.into_bytes()]).unwrap().kept(&ranges(), &own, &rules);
    let kept: Vec<String> = kept.iter().map(|MapElement { key, value, .. }| format!("{key} : {value}")).collect();
    expect![[r#"
        [
            "10.0.0.1 . 192.0.2.1 . tcp . 80 timeout 60s expires 40s : 10.244.1.1 . 8080",
            "10.244.0.3 . 192.0.2.1 . tcp . 80 timeout 60s expires 60s : 10.244.1.2 . 8080",
            "192.168.77.1 . 192.0.2.1 . tcp . 80 timeout 60s expires 40s : 10.244.1.2 . 8080",
        ]
    "#]]
    .assert_debug_eq(&kept);
}

/// nft cannot keep the clients of all IPv6 frontends in one map.
#[test]
fn each_ipv6_frontend_has_maps_with_its_clients() {
    let ranges = Ranges { services: "fd00:96::/112".parse().unwrap(), pods: "fd00:244::/56".parse().ok() };
    let sticky = |seconds, backends: &[(&str, u16)]| {
        let rule = Rule { affinity_seconds: seconds, ..rule("web", backends) };
        RuleSet::from([(key("fd00:96::a", 80), rule)])
    };
    let both = [("fd00:244:1::1", 8080), ("fd00:244:1::2", 8081)];
    let steps = [
        sticky(None, &both),
        sticky(Some(60), &both),
        sticky(Some(90), &both),
        sticky(Some(90), &both[1..]),
        sticky(None, &both),
    ];
    let listing = |map: &str, values: [&str; 2]| {
        let element = |(client, value)| {
            format!(r#"[{{"elem": {{"val": "fd00:244::{client}", "timeout": 60, "expires": 59}}}}, {value}]"#)
        };
        let elements = [1, 2].into_iter().zip(values).map(element).collect::<Vec<_>>().join(", ");
        let map =
            format!(r#"{{"table": "{TABLE}", "name": "affinity_{map}_fd00-96--a_tcp_80", "elem": [{elements}]}}"#);
        format!(r#"{{"nftables": [{{"map": {map}}}]}}"#).into_bytes()
    };
    let addresses = listing("address", [r#""fd00:244:1::1""#, r#""fd00:244:1::2""#]);
    let affinity = AffinityEntries::parse(&[addresses, listing("port", ["8080", "8081"])]).unwrap();
    let (_, mut table_state) = rebuild(&ranges, &steps[0]);
    let scripts: Vec<String> =
        steps.windows(2).map(|pair| table_state.change(&ranges, &diff(&pair[0], &pair[1]), &affinity)).collect();
    expect![[r#"
        table ip6 forestay_proxy {
         chain service_tcp_sticky_60_2 {
          ip6 daddr . meta l4proto . tcp dport vmap @recall
          dnat ip6 addr . port to ip6 daddr . meta l4proto . tcp dport . numgen random mod 2 map @endpoints_tcp
         }
        }
        table ip6 forestay_proxy {
         map affinity_address_fd00-96--a_tcp_80 { type ipv6_addr : ipv6_addr; size 65535; flags dynamic,timeout; }
         map affinity_port_fd00-96--a_tcp_80 { type ipv6_addr : inet_service; size 65535; flags dynamic,timeout; }
         chain recall_fd00-96--a_tcp_80 {
          meta l4proto tcp dnat ip6 to ip6 saddr map @affinity_address_fd00-96--a_tcp_80 : ip6 saddr map @affinity_port_fd00-96--a_tcp_80
         }
         chain record_fd00-96--a_tcp_80 {
          meta l4proto tcp update @affinity_address_fd00-96--a_tcp_80 { ct original ip6 saddr timeout 60s : ip6 daddr } update @affinity_port_fd00-96--a_tcp_80 { ct original ip6 saddr timeout 60s : th dport }
         }
        }
        delete element ip6 forestay_proxy services { fd00:96::a . tcp . 80 }
        add element ip6 forestay_proxy recall { fd00:96::a . tcp . 80 : jump recall_fd00-96--a_tcp_80 }
        add element ip6 forestay_proxy record { fd00:96::a . tcp . 80 : jump record_fd00-96--a_tcp_80 }
        add element ip6 forestay_proxy services { fd00:96::a . tcp . 80 : goto service_tcp_sticky_60_2 }

        table ip6 forestay_proxy {
         chain service_tcp_sticky_90_2 {
          ip6 daddr . meta l4proto . tcp dport vmap @recall
          dnat ip6 addr . port to ip6 daddr . meta l4proto . tcp dport . numgen random mod 2 map @endpoints_tcp
         }
        }
        flush chain ip6 forestay_proxy record_fd00-96--a_tcp_80
        add rule ip6 forestay_proxy record_fd00-96--a_tcp_80 meta l4proto tcp update @affinity_address_fd00-96--a_tcp_80 { ct original ip6 saddr timeout 90s : ip6 daddr } update @affinity_port_fd00-96--a_tcp_80 { ct original ip6 saddr timeout 90s : th dport }
        delete element ip6 forestay_proxy services { fd00:96::a . tcp . 80 }
        add element ip6 forestay_proxy services { fd00:96::a . tcp . 80 : goto service_tcp_sticky_90_2 }

        table ip6 forestay_proxy {
         chain service_tcp_sticky_90_1 {
          ip6 daddr . meta l4proto . tcp dport vmap @recall
          dnat ip6 addr . port to ip6 daddr . meta l4proto . tcp dport . numgen random mod 1 map @endpoints_tcp
         }
        }
        add element ip6 forestay_proxy affinity_address_fd00-96--a_tcp_80 { fd00:244::1 : fd00:244:1::1 }
        delete element ip6 forestay_proxy affinity_address_fd00-96--a_tcp_80 { fd00:244::1 }
        add element ip6 forestay_proxy affinity_port_fd00-96--a_tcp_80 { fd00:244::1 : 8080 }
        delete element ip6 forestay_proxy affinity_port_fd00-96--a_tcp_80 { fd00:244::1 }
        delete element ip6 forestay_proxy endpoints_tcp { fd00:96::a . tcp . 80 . 0, fd00:96::a . tcp . 80 . 1 }
        delete element ip6 forestay_proxy services { fd00:96::a . tcp . 80 }
        add element ip6 forestay_proxy endpoints_tcp { fd00:96::a . tcp . 80 . 0 : fd00:244:1::2 . 8081 }
        add element ip6 forestay_proxy services { fd00:96::a . tcp . 80 : goto service_tcp_sticky_90_1 }

        add element ip6 forestay_proxy affinity_address_fd00-96--a_tcp_80 { fd00:244::2 : fd00:244:1::2 }
        delete element ip6 forestay_proxy affinity_address_fd00-96--a_tcp_80 { fd00:244::2 }
        add element ip6 forestay_proxy affinity_port_fd00-96--a_tcp_80 { fd00:244::2 : 8081 }
        delete element ip6 forestay_proxy affinity_port_fd00-96--a_tcp_80 { fd00:244::2 }
        delete element ip6 forestay_proxy recall { fd00:96::a . tcp . 80 }
        delete element ip6 forestay_proxy record { fd00:96::a . tcp . 80 }
        delete element ip6 forestay_proxy services { fd00:96::a . tcp . 80 }
        add element ip6 forestay_proxy endpoints_tcp { fd00:96::a . tcp . 80 . 1 : fd00:244:1::1 . 8080 }
        add element ip6 forestay_proxy services { fd00:96::a . tcp . 80 : goto service_tcp_2 }
        delete chain ip6 forestay_proxy recall_fd00-96--a_tcp_80
        delete chain ip6 forestay_proxy record_fd00-96--a_tcp_80
        delete map ip6 forestay_proxy affinity_address_fd00-96--a_tcp_80
        delete map ip6 forestay_proxy affinity_port_fd00-96--a_tcp_80
    "#]].assert_eq(&scripts.join("\n"));
}

#[test]
fn an_unreadable_list_of_clients_is_an_error() {
    let listed = |elements: &str| {
        let map = format!(r#"{{"table": "{TABLE}", "name": "affinity"{elements}}}"#);
        format!(r#"{{"nftables": [{{"map": {map}}}]}}"#)
    };
    for listing in ["{".to_owned(), "{}".to_owned(), listed(r#", "elem": [["x"]]"#)] {
        assert!(AffinityEntries::parse(&[listing.into_bytes()]).is_err());
    }
    assert!(AffinityEntries::parse(&[listed("").into_bytes()]).is_ok());
}

#[test]
fn chains_left_by_a_changing_service_cause_a_rebuild() {
    let edits: [fn(&mut Rule, u32); 2] = [
        |rule, step| rule.affinity_seconds = Some(step),
        |rule, step| rule.backends.source_ranges = Some(vec![std::net::IpAddr::from(step.to_be_bytes()).into()]),
    ];
    for edit in edits {
        let (mut state, mut before) = (TableState::for_all(Family::IPv4), RuleSet::new());
        for step in 1..=1002 {
            let mut edited = rule("web", &[("10.244.1.1", 80)]);
            edit(&mut edited, step);
            let after = RuleSet::from([(key("192.0.2.1", 80), edited)]);
            state.change(&ranges(), &diff(&before, &after), &AffinityEntries::default());
            assert_eq!(state.has_many_unused_chains(), step == 1002);
            before = after;
        }
    }
}
