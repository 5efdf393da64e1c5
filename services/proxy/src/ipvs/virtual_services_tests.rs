use expect_test::{Expect, expect};
use proptest::prelude::*;

use super::*;
use crate::{
    diff::diff,
    rules::RuleSet,
    testing::{any_rules, key, rule},
};

fn node_addresses() -> BTreeSet<IpAddr> {
    BTreeSet::from([[192, 168, 77, 1].into(), [172, 17, 0, 1].into()])
}

fn web(backends: &[(&str, u16)]) -> RuleSet {
    RuleSet::from([(key("10.96.0.1", 80), rule("web", backends))])
}

fn check(steps: &[Step], expected: Expect) {
    let line = |step: &Step| match step {
        Step::SetDestination(_, destination) => format!("{step}: weight {}\n", destination.weight),
        _ => format!("{step}\n"),
    };
    expected.assert_eq(&steps.iter().map(line).collect::<String>());
}

#[test]
fn a_backend_that_leaves_keeps_its_connections_and_then_goes() {
    let (mut services, now) = (VirtualServices::default(), Instant::now());
    let (a, b) = (("10.244.0.1", 8080), ("10.244.0.2", 8080));
    let target = targets(&key("10.96.0.1", 80), &node_addresses())[0];
    services.change(&diff(&RuleSet::new(), &web(&[a, b])), &node_addresses(), now);
    check(
        &services.change(&diff(&web(&[a, b]), &web(&[b])), &node_addresses(), now),
        expect![[r#"
            change the destination 10.244.0.1:8080 of the service 10.96.0.1:80 TCP: weight 0
        "#]],
    );
    assert_eq!(services.draining(), [target]);
    let busy = BTreeSet::from(["10.244.0.1:8080".parse().unwrap()]);
    check(&services.remove_drained(target, &busy, now + 100 * DRAIN_TIMEOUT), expect![""]);
    check(
        &services.remove_drained(target, &BTreeSet::new(), now + 100 * DRAIN_TIMEOUT),
        expect![[r#"
            delete the destination 10.244.0.1:8080 from the service 10.96.0.1:80 TCP
        "#]],
    );
    // A service is deleted with its last backend.
    services.change(&diff(&web(&[b]), &web(&[])), &node_addresses(), now);
    check(
        &services.remove_drained(target, &BTreeSet::new(), now),
        expect![[r#"
            delete the destination 10.244.0.2:8080 from the service 10.96.0.1:80 TCP
            delete the service 10.96.0.1:80 TCP
        "#]],
    );
    assert!(services.draining().is_empty() && !services.serves([10, 96, 0, 1].into()));
}

/// Another machine may get the address.
#[test]
fn connections_to_an_address_that_serves_nothing_any_more_end_after_a_while() {
    let now = Instant::now();
    let target = targets(&key("10.96.0.1", 80), &node_addresses())[0];
    let busy = BTreeSet::from(["10.244.0.1:8080".parse().unwrap()]);
    let (served, nobody) = (web(&[("10.244.0.1", 8080)]), web(&[]));
    let left = |steps: &[&RuleSet]| {
        let mut services = VirtualServices::default();
        for pair in steps.windows(2) {
            services.change(&diff(pair[0], pair[1]), &node_addresses(), now);
        }
        assert!(services.remove_drained(target, &busy, now).is_empty());
        services.remove_drained(target, &busy, now + DRAIN_TIMEOUT).len()
    };
    let nothing = RuleSet::new();
    assert_eq!(left(&[&nothing, &served, &nothing]), 2, "the destination and its service");
    assert_eq!(left(&[&nothing, &served, &nobody, &nothing]), 2);
    // The Service still exists, or exists again.
    assert_eq!(left(&[&nothing, &served, &nobody]), 0);
    assert_eq!(left(&[&nothing, &served, &nothing, &nobody]), 0);
}

/// Connections may last for days.
#[test]
fn backends_that_keep_connections_are_looked_at_less_and_less_often() {
    let (mut services, began) = (VirtualServices::default(), Instant::now());
    let busy = BTreeSet::from(["10.244.0.1:8080".parse().unwrap()]);
    let all = web(&[("10.244.0.1", 8080)]);
    services.change(&diff(&RuleSet::new(), &all), &node_addresses(), began);
    services.change(&diff(&all, &web(&[])), &node_addresses(), began);
    let mut looks = Vec::new();
    while looks.len() < 9 {
        let now = services.next_drain_check().unwrap();
        assert!(services.drain_checks_due(now - DRAIN_CHECK_MIN).is_empty());
        looks.push((now - began).as_secs());
        for target in services.drain_checks_due(now) {
            services.remove_drained(target, &busy, now);
        }
    }
    assert_eq!(looks, [1, 2, 4, 8, 16, 32, 64, 124, 184]);
}

#[test]
fn a_backend_that_comes_back_serves_again() {
    let (mut services, now) = (VirtualServices::default(), Instant::now());
    let (all, none) = (web(&[("10.244.0.1", 8080)]), web(&[]));
    services.change(&diff(&RuleSet::new(), &all), &node_addresses(), now);
    services.change(&diff(&all, &none), &node_addresses(), now);
    check(
        &services.change(&diff(&none, &all), &node_addresses(), now),
        expect![[r#"
            change the destination 10.244.0.1:8080 of the service 10.96.0.1:80 TCP: weight 1
        "#]],
    );
    assert!(services.draining().is_empty());
}

#[test]
fn a_node_port_is_served_at_every_address_of_the_node() {
    let port = Frontend { address: None, protocol: Protocol::Udp, port: 30053 };
    let rules = RuleSet::from([(port, rule("dns", &[("10.244.0.1", 53)]))]);
    let (mut services, now) = (VirtualServices::default(), Instant::now());
    check(
        &services.change(&diff(&RuleSet::new(), &rules), &node_addresses(), now),
        expect![[r#"
            add the service 172.17.0.1:30053 UDP (rr)
            add the destination 10.244.0.1:53 to the service 172.17.0.1:30053 UDP
            add the service 192.168.77.1:30053 UDP (rr)
            add the destination 10.244.0.1:53 to the service 192.168.77.1:30053 UDP
        "#]],
    );
    // UDP backends are deleted without draining.
    let kept = BTreeSet::from([targets(&port, &node_addresses())[0]]);
    check(
        &services.retain_only(&kept, now),
        expect![[r#"
            delete the destination 10.244.0.1:53 from the service 192.168.77.1:30053 UDP
            delete the service 192.168.77.1:30053 UDP
        "#]],
    );
}

#[test]
fn only_tcp_backends_are_drained() {
    for protocol in Protocol::ALL {
        let port = Frontend { address: None, protocol, port: 30053 };
        let rules = RuleSet::from([(port, rule("dns", &[("10.244.0.1", 53)]))]);
        let (mut services, now) = (VirtualServices::default(), Instant::now());
        services.change(&diff(&RuleSet::new(), &rules), &node_addresses(), now);
        services.change(&diff(&rules, &RuleSet::new()), &node_addresses(), now);
        assert_eq!(services.draining().is_empty(), protocol != Protocol::Tcp);
    }
}

/// A model of the kernel's services. It rejects what a kernel rejects.
#[derive(Default)]
struct Kernel(BTreeMap<Target, (Service, BTreeMap<SocketAddr, u32>)>);

impl Kernel {
    fn take(&mut self, steps: Vec<Step>) {
        for step in steps {
            let is_done = match &step {
                Step::AddService(service) => {
                    self.0.insert(service.target, (service.clone(), BTreeMap::new())).is_none()
                }
                Step::SetService(service) => {
                    self.0.get_mut(&service.target).map(|entry| entry.0 = service.clone()).is_some()
                }
                Step::DeleteService(target) => self.0.remove(target).is_some(),
                Step::AddDestination(target, to) => {
                    self.0.get_mut(target).unwrap().1.insert(to.address, to.weight).is_none()
                }
                Step::SetDestination(target, to) => {
                    self.0.get_mut(target).unwrap().1.insert(to.address, to.weight).is_some()
                }
                Step::DeleteDestination(target, address) => self.0.get_mut(target).unwrap().1.remove(address).is_some(),
                other => panic!("{other}"),
            };
            assert!(is_done, "refused: {step}");
        }
    }

    /// The services and backends that get new connections.
    fn serving(&self) -> BTreeMap<Target, (Service, Vec<SocketAddr>)> {
        let with_weight = |backends: &BTreeMap<SocketAddr, u32>| {
            backends.iter().filter(|(_, weight)| **weight > 0).map(|(address, _)| *address).collect::<Vec<_>>()
        };
        let all =
            self.0.iter().map(|(target, (service, backends))| (*target, (service.clone(), with_weight(backends))));
        all.filter(|(_, (_, backends))| !backends.is_empty()).collect()
    }
}

fn wanted(rules: &RuleSet) -> BTreeMap<Target, (Service, Vec<SocketAddr>)> {
    let with_backends = rules.iter().filter(|(_, rule)| !rule.backends.is_empty());
    let all = with_backends.flat_map(|(key, rule)| {
        let backends: Vec<SocketAddr> = rule.backends.iter().map(|backend| backend.address).collect();
        targets(key, &node_addresses())
            .into_iter()
            .map(move |target| (target, (service(target, rule), backends.clone())))
    });
    all.collect()
}

proptest! {
    #[test]
    fn any_changes_lead_to_what_the_rules_say(
        steps in prop::collection::vec((any_rules(), any::<bool>()), 1..6),
    ) {
        let (mut kernel, mut services, now) = (Kernel::default(), VirtualServices::default(), Instant::now());
        let mut before = RuleSet::new();
        for (after, settles) in steps {
            kernel.take(services.change(&diff(&before, &after), &node_addresses(), now));
            if settles {
                for target in services.draining() {
                    kernel.take(services.remove_drained(target, &BTreeSet::new(), now));
                }
                prop_assert_eq!(kernel.0.len(), wanted(&after).len());
            }
            prop_assert_eq!(kernel.serving(), wanted(&after));
            before = after;
        }
    }
}
