//! The nftables table for what IPVS lacks, as scripts: rejecting connections, masquerading, and other endpoints for
//! clients inside the cluster. Pure.

use std::{fmt::Write as _, net::IpAddr};

use netfilter::{SERVICE_MARK, address_type, header};
use objects::ip_family::Family;

use crate::{
    nftables::{
        self, ClientScope, Element, MASQUERADE_MARK, Ranges, TABLE, TableState, command, guard, hook, removal, target,
    },
    rules::{Frontend, Rule},
};

/// The state of an empty table.
pub fn table_state(family: Family) -> TableState {
    TableState::new(ClientScope::Internal, family, elements)
}

/// The script for addresses that are local by a route of ours only. Host ports must not be reachable through them.
pub fn routed(family: Family, verb: &str, addresses: &[IpAddr]) -> String {
    let (mut script, elements) = (String::new(), addresses.iter().map(IpAddr::to_string).collect::<Vec<_>>());
    command(&mut script, family, verb, "routed", &elements);
    script
}

fn elements(ranges: &Ranges, key: &Frontend, rule: &Rule) -> Vec<Element> {
    let mut elements = nftables::elements(ranges, key, rule);
    if rule.masquerade && !rule.backends.is_empty() {
        elements.push((if key.address.is_some() { "masqueraded" } else { "masqueraded_ports" }, target(key)));
    }
    elements
}

/// Declares the table, without elements.
///
/// IPVS handles incoming packets at priority 99, and those of this node at -98. Packets that get past it have no
/// service.
pub fn base(ranges: &Ranges) -> String {
    let Ranges { services, pods } = ranges;
    let (family, ip, kind) = (ranges.family(), header(ranges.family()), address_type(ranges.family()));
    let from_outside = match pods {
        Some(pods) => format!(
            "  {ip} daddr {services} {ip} saddr != {pods} fib saddr type != local meta mark set meta mark or {MASQUERADE_MARK}\n"
        ),
        None => String::new(),
    };
    let mut script = removal(family);
    write!(
        script,
        "table {ip} {TABLE} {{
 set masqueraded {{ type {kind} . inet_proto . inet_service; }}
 set masqueraded_ports {{ type inet_proto . inet_service; }}
 set routed {{ type {kind}; }}
{}{} chain mark_outside {{
  {ip} daddr @routed meta mark set meta mark or {SERVICE_MARK}
  {ip} daddr . meta l4proto . th dport @masqueraded meta mark set meta mark or {MASQUERADE_MARK}
  meta l4proto . th dport @masqueraded_ports fib daddr type local meta mark set meta mark or {MASQUERADE_MARK}
{from_outside} }}
{}{} chain postrouting {{
  type nat hook postrouting priority 90; policy accept;
  ct status dnat jump remember
  {ip} saddr . {ip} daddr @hairpin masquerade
  meta mark and {MASQUERADE_MARK} == {MASQUERADE_MARK} {ip} daddr != @local_endpoints masquerade fully-random
 }}
{}}}
",
        nftables::sets(family),
        ClientScope::Internal.base(ranges),
        hook("filter", "mark_outside", "prerouting", -150),
        hook("filter", "mark_outside", "output", -150),
        guard(services, &format!("  {ip} daddr @routed goto refuse\n"), 110)
    )
    .expect("a String takes everything");
    script
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::{
        diff::diff,
        nftables::AffinityEntries,
        rules::RuleSet,
        testing::{backend, key, rule},
    };

    #[test]
    fn ranges_that_services_share_have_one_chain() {
        let ranges = Ranges { services: "10.96.0.0/16".parse().unwrap(), pods: None };
        let open_to = |sources: &[&str]| {
            let mut rule = rule("web", &[("10.244.1.1", 8080)]);
            rule.backends.source_ranges = Some(sources.iter().map(|range| range.parse().unwrap()).collect());
            rule
        };
        let office = || open_to(&["10.0.0.0/8", "192.0.2.7/32"]);
        let two = RuleSet::from([(key("192.0.2.8", 80), office()), (key("192.0.2.9", 80), office())]);
        let nobody = RuleSet::from([(key("192.0.2.8", 80), open_to(&[])), (key("192.0.2.9", 80), rule("web", &[]))]);
        let mut guard = table_state(Family::IPv4);
        let mut change = |before, after| guard.change(&ranges, &diff(before, after), &AffinityEntries::default());
        let scripts = [change(&RuleSet::new(), &two), change(&two, &nobody), change(&nobody, &RuleSet::new())];
        expect![[r#"
            table ip forestay_proxy {
             chain only_from_0 {
              ip saddr { 10.0.0.0/8, 192.0.2.7/32 } return
              drop
             }
            }
            add element ip forestay_proxy restricted { 192.0.2.8 . tcp . 80 : goto only_from_0, 192.0.2.9 . tcp . 80 : goto only_from_0 }

            add element ip forestay_proxy rejected { 192.0.2.9 . tcp . 80 }
            table ip forestay_proxy {
             chain only_from_1 {
              drop
             }
            }
            delete element ip forestay_proxy restricted { 192.0.2.8 . tcp . 80, 192.0.2.9 . tcp . 80 }
            add element ip forestay_proxy restricted { 192.0.2.8 . tcp . 80 : goto only_from_1 }

            delete element ip forestay_proxy rejected { 192.0.2.9 . tcp . 80 }
            delete element ip forestay_proxy restricted { 192.0.2.8 . tcp . 80 }
        "#]]
        .assert_eq(&scripts.join("\n"));
    }

    /// IPVS serves all other clients: the table must not have elements for them.
    #[test]
    fn clients_inside_of_the_cluster_are_led_where_they_have_other_pods() {
        let ranges = Ranges { services: "10.96.0.0/16".parse().unwrap(), pods: None };
        let mut open = rule("web", &[("10.244.0.1", 8080)]);
        open.affinity_seconds = Some(60);
        let mut local = open.clone();
        local.backends.internal = Some(vec![backend("10.244.0.1", 8080), backend("10.244.1.1", 8080)]);
        let [open, local] = [open, local].map(|rule| RuleSet::from([(key("192.0.2.1", 80), rule)]));
        let mut guard = table_state(Family::IPv4);
        let mut change = |before, after| {
            let script = guard.change(&ranges, &diff(before, after), &AffinityEntries::default());
            script.lines().filter(|line| line.contains(" element ")).map(|line| format!("{line}\n")).collect::<String>()
        };
        let scripts = [change(&RuleSet::new(), &open), change(&open, &local), change(&local, &open)];
        expect![[r#"
            add element ip forestay_proxy hairpin { 10.244.0.1 . 10.244.0.1 }
            add element ip forestay_proxy local_endpoints { 10.244.0.1 }

            add element ip forestay_proxy inside { 192.0.2.1 . tcp . 80 : goto inside_tcp_sticky_60_2 }
            add element ip forestay_proxy inside_endpoints_tcp { 192.0.2.1 . tcp . 80 . 0 : 10.244.0.1 . 8080, 192.0.2.1 . tcp . 80 . 1 : 10.244.1.1 . 8080 }
            add element ip forestay_proxy sticky_60 { 192.0.2.1 . tcp . 80 }

            delete element ip forestay_proxy inside { 192.0.2.1 . tcp . 80 }
            delete element ip forestay_proxy inside_endpoints_tcp { 192.0.2.1 . tcp . 80 . 0, 192.0.2.1 . tcp . 80 . 1 }
            delete element ip forestay_proxy sticky_60 { 192.0.2.1 . tcp . 80 }
        "#]].assert_eq(&scripts.join("\n"));
    }

    #[test]
    fn an_element_stays_for_as_long_as_a_rule_asks_for_it() {
        let ranges = Ranges { services: "10.96.0.0/16".parse().unwrap(), pods: None };
        let local = [("10.244.0.1", 8080)];
        let outside = Rule { masquerade: true, ..rule("web", &local) };
        let both = RuleSet::from([(key("10.96.0.1", 80), rule("web", &local)), (key("192.0.2.1", 80), outside)]);
        let one =
            RuleSet::from([(key("10.96.0.1", 80), rule("web", &local)), (key("192.0.2.1", 80), rule("web", &[]))]);
        let mut guard = table_state(Family::IPv4);
        let mut change = |before, after| guard.change(&ranges, &diff(before, after), &AffinityEntries::default());
        let scripts = [change(&RuleSet::new(), &both), change(&both, &one), change(&one, &RuleSet::new())];
        expect![[r#"
            add element ip forestay_proxy hairpin { 10.244.0.1 . 10.244.0.1 }
            add element ip forestay_proxy local_endpoints { 10.244.0.1 }
            add element ip forestay_proxy masqueraded { 192.0.2.1 . tcp . 80 }

            delete element ip forestay_proxy masqueraded { 192.0.2.1 . tcp . 80 }
            add element ip forestay_proxy rejected { 192.0.2.1 . tcp . 80 }

            delete element ip forestay_proxy hairpin { 10.244.0.1 . 10.244.0.1 }
            delete element ip forestay_proxy local_endpoints { 10.244.0.1 }
            delete element ip forestay_proxy rejected { 192.0.2.1 . tcp . 80 }
        "#]]
        .assert_eq(&scripts.join("\n"));
        assert!(guard.set_elements.0.is_empty());
    }
}
