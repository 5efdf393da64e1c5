use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use controller_runtime::Action;
use expect_test::expect;
use objects::load_balancer;
use proptest::prelude::*;
use proto::{
    Kind,
    k8s::core::v1::{Service, ServicePort, ServiceSpec},
};

use super::{AddressRange, Snapshot, plan::plan};
use crate::testing::{FakeObjects, acting, ago, check, named, now, settles};

fn service(name: &str, change: impl FnOnce(&mut ServiceSpec)) -> Service {
    let mut service: Service = named(name);
    let spec = service.spec.get_or_insert_default();
    spec.r#type = "LoadBalancer".to_owned();
    spec.external_traffic_policy = "Cluster".to_owned();
    spec.ports = vec![ServicePort { port: 80, protocol: "TCP".to_owned(), ..ServicePort::default() }];
    change(spec);
    service
}

fn plain(name: &str) -> Service {
    service(name, |_| ())
}

fn annotated(mut service: Service, name: &str, value: &str) -> Service {
    service.meta_mut().annotations.insert(name.to_owned(), value.to_owned());
    service
}

fn asks_for(name: &str, address: &str) -> Service {
    service(name, |spec| spec.load_balancer_ip = address.to_owned())
}

fn sharing(name: &str, port: i32) -> Service {
    annotated(service(name, |spec| spec.ports[0].port = port), "metallb.io/allow-shared-ip", "dns")
}

fn pool(ranges: &str) -> Arc<[AddressRange]> {
    ranges.split_whitespace().map(|range| range.parse().unwrap()).collect()
}

fn snapshot(ranges: &str, fake_objects: &FakeObjects) -> Snapshot {
    Snapshot {
        pool: pool(ranges),
        retained: Default::default(),
        services: fake_objects.list(),
        machines: BTreeMap::new(),
        used: Default::default(),
        on_nodes: None,
        now: now(),
    }
}

/// What is written until all is settled, one plan after the other.
fn written(ranges: &str, fake_objects: &mut FakeObjects) -> String {
    let mut lines = Vec::new();
    for _ in 0..10 {
        let actions = plan(&snapshot(ranges, fake_objects));
        if !actions.iter().any(Action::is_write) {
            return lines.join("--\n");
        }
        let writes = actions.iter().filter(|action| action.is_write());
        lines.push(writes.clone().map(|action| format!("{action}\n")).collect::<String>());
        writes.for_each(|action| acting::<Service>(fake_objects, action));
    }
    panic!("not settled: {lines:#?}");
}

/// The first address of each Service that has one.
fn addresses(fake_objects: &FakeObjects) -> BTreeMap<String, IpAddr> {
    let services = fake_objects.list::<Service>();
    let held = services.iter().filter_map(|it| Some((it.meta().name.clone(), load_balancer::addresses(it).next()?)));
    held.collect()
}

fn host(last: u8) -> IpAddr {
    [10, 0, 0, last].into()
}

#[test]
fn the_oldest_get_the_lowest_addresses_and_the_last_hears_that_there_are_none_left() {
    let mut old = plain("web");
    old.meta_mut().creation_timestamp = Some(ago(9999));
    let fake_objects = FakeObjects::default().with([plain("a"), plain("b"), old]);
    check(
        plan(&snapshot("10.0.0.7 10.0.0.1", &fake_objects)),
        expect![[r#"
            status service/web Assigned IP 10.0.0.7
            event service/web Normal IPAllocated: Assigned IP 10.0.0.7
            status service/a Assigned IP 10.0.0.1
            event service/a Normal IPAllocated: Assigned IP 10.0.0.1
            status service/b all IPv4 addresses in --load-balancer-addresses are in use: add more addresses, or delete a Service of type LoadBalancer
            event service/b Warning AllocationFailed: all IPv4 addresses in --load-balancer-addresses are in use: add more addresses, or delete a Service of type LoadBalancer
        "#]],
    );
}

#[test]
fn an_address_is_free_again_once_its_service_is_gone_or_no_longer_of_this_type() {
    let mut fake_objects = FakeObjects::default().with([plain("a"), plain("b"), plain("c")]);
    written("10.0.0.1-10.0.0.2", &mut fake_objects);
    fake_objects = fake_objects.without::<Service>("a");
    expect![["status service/c Assigned IP 10.0.0.1\n"]].assert_eq(&written("10.0.0.1-10.0.0.2", &mut fake_objects));
    let mut changed = Service::clone(&fake_objects.get::<Service>("b").unwrap());
    changed.spec.as_mut().unwrap().r#type = "ClusterIP".to_owned();
    fake_objects.put(&changed);
    fake_objects.put(&plain("d"));
    // Nobody gets the address before its former holder's status is written.
    expect![[r#"
        status service/b released
        status service/d all IPv4 addresses in --load-balancer-addresses are in use: add more addresses, or delete a Service of type LoadBalancer
        --
        status service/d Assigned IP 10.0.0.2
    "#]]
    .assert_eq(&written("10.0.0.1-10.0.0.2", &mut fake_objects));
    assert!(fake_objects.get::<Service>("b").unwrap().status.as_ref().unwrap().conditions.is_empty());
}

#[test]
fn a_wished_address_is_given_if_it_is_free() {
    let annotation = annotated(plain("b"), "metallb.universe.tf/loadBalancerIPs", "fd00::1, 10.0.0.2");
    let fake_objects = FakeObjects::default().with([
        plain("a"),
        annotation,
        asks_for("c", "10.0.0.1"),
        asks_for("d", "10.0.0.2"),
        asks_for("e", "10.0.9.1"),
        asks_for("f", "web.example"),
        asks_for("g", "10.0.0.5"),
    ]);
    let machines = [(host(5), "node n1".to_owned())].into();
    let actions = plan(&Snapshot { machines, ..snapshot("10.0.0.1-10.0.0.9", &fake_objects) });
    check(
        actions.into_iter().filter(Action::is_write),
        expect![[r#"
            status service/a Assigned IP 10.0.0.3
            status service/b Assigned IP 10.0.0.2
            status service/c Assigned IP 10.0.0.1
            status service/d 10.0.0.2 belongs to the Service default/b: choose another address, or share this one by using the annotation metallb.io/allow-shared-ip
            status service/e 10.0.9.1 is not in --load-balancer-addresses: choose an address from 10.0.0.1-10.0.0.9, or add this address to the flag
            status service/f spec.loadBalancerIP: "web.example" is not an IP address
            status service/g 10.0.0.5 is the address of node n1: choose a different address
        "#]],
    );
}

#[test]
fn two_services_can_exchange_their_addresses() {
    let mut fake_objects = FakeObjects::default().with([asks_for("a", "10.0.0.1"), asks_for("b", "10.0.0.2")]);
    written("10.0.0.1-10.0.0.2", &mut fake_objects);
    for (name, address) in [("a", "10.0.0.2"), ("b", "10.0.0.1")] {
        let mut changed = Service::clone(&fake_objects.get::<Service>(name).unwrap());
        changed.spec.as_mut().unwrap().load_balancer_ip = address.to_owned();
        fake_objects.put(&changed);
    }
    written("10.0.0.1-10.0.0.2", &mut fake_objects);
    assert_eq!(addresses(&fake_objects), [("a".into(), host(2)), ("b".into(), host(1))].into());
}

#[test]
fn services_with_one_key_share_an_address_unless_they_have_a_port_in_common() {
    let local = |name: &str, port, app: &str| {
        let mut local = sharing(name, port);
        let spec = local.spec.as_mut().unwrap();
        spec.external_traffic_policy = "Local".to_owned();
        spec.selector.insert("app".to_owned(), app.to_owned());
        local
    };
    let mut fake_objects = FakeObjects::default().with([
        plain("a"),
        sharing("b", 53),
        sharing("c", 54),
        sharing("d", 53),
        local("e", 90, "web"),
        local("f", 91, "web"),
        local("g", 92, "other"),
    ]);
    written("10.0.0.0/24", &mut fake_objects);
    let address = |name: &str| addresses(&fake_objects)[name];
    assert_eq!(["a", "b", "c", "d", "e", "f", "g"].map(address), [1, 2, 2, 3, 4, 4, 5].map(host));
}

fn of_class(name: &str, class: &str) -> Service {
    let class = Some(class.to_owned());
    service(name, |spec| spec.load_balancer_class = class)
}

/// As another load balancer does it.
fn given(mut service: Service, address: IpAddr) -> Service {
    service.status.get_or_insert_default().load_balancer.get_or_insert_default().ingress =
        vec![super::plan::virtual_ip(address)];
    service
}

#[test]
fn what_another_load_balancer_has_given_is_left_alone_and_not_given_twice() {
    let mut fake_objects = FakeObjects::default().with([
        given(of_class("cloud", "example.com/cloud"), host(1)),
        given(plain("metal"), host(2)),
        of_class("own", load_balancer::CLASS),
        plain("web"),
    ]);
    expect![[r#"
        status service/own Assigned IP 10.0.0.3
        status service/web Assigned IP 10.0.0.4
    "#]]
    .assert_eq(&written("10.0.0.1-10.0.0.9", &mut fake_objects));
    assert_eq!(written("", &mut fake_objects), "", "a master without the flag takes nothing away");
    // An address that is no longer in the pool is replaced.
    expect![[r#"
        status service/own Assigned IP 10.0.0.5
    "#]]
    .assert_eq(&written("10.0.0.4-10.0.0.9", &mut fake_objects));
}

#[test]
fn without_a_pool_each_service_hears_so_once_unless_another_load_balancer_is_quick() {
    let mut new = plain("new");
    new.meta_mut().creation_timestamp = Some(ago(3));
    let mut fake_objects = FakeObjects::default().with([new, plain("old"), of_class("cloud", "example.com/cloud")]);
    check(
        plan(&snapshot("", &fake_objects)),
        expect![[r#"
            wake at 1970-01-12T13:46:47Z
            status service/old no load balancer has assigned an address to this Service: start the masters with --node-load-balancer=true or --load-balancer-addresses, or install a load balancer such as MetalLB
            event service/old Warning AllocationFailed: no load balancer has assigned an address to this Service: start the masters with --node-load-balancer=true or --load-balancer-addresses, or install a load balancer such as MetalLB
        "#]],
    );
    written("", &mut fake_objects);
    check(plan(&snapshot("", &fake_objects)), expect![["wake at 1970-01-12T13:46:47Z\n"]]);
    // Another load balancer comes.
    let late = given(Service::clone(&fake_objects.get::<Service>("old").unwrap()), host(1));
    fake_objects.put(&late);
    expect![["status service/old released\n"]].assert_eq(&written("", &mut fake_objects));
    let status = fake_objects.get::<Service>("old").unwrap().status.clone().unwrap();
    assert_eq!((addresses(&fake_objects).get("old"), status.conditions.len()), (Some(&host(1)), 0));
}

#[test]
fn a_service_gets_an_address_of_each_of_its_families_that_the_pool_has() {
    let of_families = |name: &str, families: &[&str]| {
        service(name, |spec| spec.ip_families = families.iter().map(|family| (*family).to_owned()).collect())
    };
    let mut wishing = of_families("d", &["IPv4"]);
    wishing.spec.as_mut().unwrap().load_balancer_ip = "fd00::9".to_owned();
    let services =
        [of_families("a", &["IPv6", "IPv4"]), of_families("b", &["IPv4"]), of_families("c", &["IPv6"]), wishing];
    let mut fake_objects = FakeObjects::default().with(services.clone());
    expect![[r#"
        status service/a Assigned IP fd00::1, 10.0.0.1
        status service/b Assigned IP 10.0.0.2
        status service/c all IPv6 addresses in --load-balancer-addresses are in use: add more addresses, or delete a Service of type LoadBalancer
        status service/d spec.loadBalancerIP: "fd00::9" does not match the Service's IP family: choose an IPv4 address
    "#]]
    .assert_eq(&written("10.0.0.1-10.0.0.9 fd00::1", &mut fake_objects));
    let mut fake_objects = FakeObjects::default().with(services);
    expect![[r#"
        status service/a Assigned IP 10.0.0.1
        status service/b Assigned IP 10.0.0.2
        status service/c --load-balancer-addresses has no IPv6 addresses: add a range for that IP family
        status service/d spec.loadBalancerIP: "fd00::9" does not match the Service's IP family: choose an IPv4 address
    "#]]
    .assert_eq(&written("10.0.0.1-10.0.0.9", &mut fake_objects));
}

#[test]
fn a_family_that_is_used_up_does_not_cost_a_service_its_other_address() {
    let mut fake_objects = FakeObjects::default().with([plain("a")]);
    written("10.0.0.1 fd00::1", &mut fake_objects);
    let mut both = Service::clone(&fake_objects.get::<Service>("a").unwrap());
    both.spec.as_mut().unwrap().ip_families = vec!["IPv4".to_owned(), "IPv6".to_owned()];
    both.spec.as_mut().unwrap().external_ips = Vec::new();
    fake_objects.put(&both);
    fake_objects.put(&service("b", |spec| spec.external_ips = vec!["fd00::1".to_owned()]));
    written("10.0.0.1 fd00::1", &mut fake_objects);
    assert_eq!(addresses(&fake_objects), [("a".to_owned(), host(1))].into());
    let message = fake_objects.get::<Service>("a").unwrap().status.clone().unwrap().conditions[0].message.clone();
    assert!(message.starts_with("Assigned IP 10.0.0.1; all IPv6 addresses"), "{message}");
}

/// A change by a user.
#[derive(Clone, Debug)]
enum Step {
    Put { name: u8, wish: Option<u8>, key: Option<u8>, port: i32, is_balanced: bool },
    Delete(u8),
    Pool(u8),
}

fn any_step() -> impl Strategy<Value = Step> {
    let put = (0..6u8, prop::option::of(0..5u8), prop::option::of(0..2u8), 80..82, prop::bool::weighted(0.8));
    prop_oneof![
        6 => put.prop_map(|(name, wish, key, port, is_balanced)| Step::Put { name, wish, key, port, is_balanced }),
        2 => (0..6u8).prop_map(Step::Delete),
        1 => (2..6u8).prop_map(Step::Pool),
    ]
}

/// No two Services have an address in common, except those that may share it.
fn assert_distinct(fake_objects: &FakeObjects) -> Result<(), TestCaseError> {
    let mut seen: BTreeSet<(IpAddr, Option<String>, i32)> = BTreeSet::new();
    for service in fake_objects.list::<Service>() {
        let Some(address) = load_balancer::addresses(&service).next() else { continue };
        let key = service.meta().annotations.get("metallb.io/allow-shared-ip").cloned();
        let port = service.spec.as_ref().unwrap().ports[0].port;
        let others: Vec<_> = seen.iter().filter(|(taken, ..)| *taken == address).cloned().collect();
        for (_, others_key, others_port) in &others {
            prop_assert!(
                key.is_some() && key == *others_key && port != *others_port,
                "{address} twice: {fake_objects:#?}"
            );
        }
        seen.insert((address, key, port));
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]
    #[test]
    fn no_address_is_given_twice_and_none_moves_without_a_reason(
        steps in prop::collection::vec((any_step(), any::<u64>()), 1..20),
    ) {
        let (mut fake_objects, mut ranges) = (FakeObjects::default(), "10.0.0.0-10.0.0.3".to_owned());
        for (step, order) in steps {
            match step {
                Step::Delete(name) => fake_objects = fake_objects.without::<Service>(&format!("s{name}")),
                Step::Pool(last) => ranges = format!("10.0.0.0-10.0.0.{last}"),
                Step::Put { name, wish, key, port, is_balanced } => {
                    let name = format!("s{name}");
                    let mut service = service(&name, |spec| {
                        spec.ports[0].port = port;
                        spec.load_balancer_ip = wish.map(|last| format!("10.0.0.{last}")).unwrap_or_default();
                        spec.r#type = if is_balanced { "LoadBalancer" } else { "NodePort" }.to_owned();
                    });
                    if let Some(key) = key {
                        service = annotated(service, "metallb.io/allow-shared-ip", &key.to_string());
                    }
                    service.status = fake_objects.get::<Service>(&name).and_then(|present| present.status.clone());
                    // A user may make two that share an address incompatible; then the plan parts them.
                    fake_objects.put(&service);
                }
            }
            // Writes fail, or are done in any order.
            let before = addresses(&fake_objects);
            let is_distinct = assert_distinct(&fake_objects).is_ok();
            let actions = plan(&snapshot(&ranges, &fake_objects));
            for (at, action) in actions.iter().enumerate().filter(|(at, _)| order >> (at % 64) & 1 == 1) {
                acting::<Service>(&mut fake_objects, action);
                if is_distinct {
                    prop_assert!(assert_distinct(&fake_objects).is_ok(), "after action {at}: {actions:#?}");
                }
            }
            settles(&mut fake_objects, 4, |fake_objects| plan(&snapshot(&ranges, fake_objects)), &[acting::<Service>]);
            assert_distinct(&fake_objects)?;
            // Who had an address that still suits has it still.
            let after = addresses(&fake_objects);
            for service in fake_objects.list::<Service>() {
                let (name, wish) = (&service.meta().name, &service.spec.as_ref().unwrap().load_balancer_ip);
                let Some(address) = before.get(name).filter(|_| is_distinct && load_balancer::is_own(&service)) else { continue };
                let suits = (wish.is_empty() || *wish == address.to_string())
                    && pool(&ranges).iter().any(|range| range.contains(*address));
                prop_assert!(!suits || after.get(name) == Some(address), "{name} lost {address}");
            }
        }
    }
}
