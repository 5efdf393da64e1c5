use std::{collections::HashSet, sync::Arc};

use api_client::{Aggregate, ObjectName};
use expect_test::expect;
use proptest::prelude::*;
use proto::k8s::{
    core::v1::{Container, ContainerPort, EndpointAddress, EndpointSubset, NodeCondition, ServicePort},
    discovery::v1::Endpoint,
    intstr::IntOrString,
};

use super::*;
use crate::testing::{FakeObjects, acting, ago, check, labels, named, pod, ready, running, settles};

mod transitions;

fn service() -> Service {
    let mut service: Service = named("web");
    let spec = service.spec.get_or_insert_default();
    spec.selector = labels(&[("app", "web")]);
    spec.ports = vec![ServicePort {
        name: "http".into(),
        protocol: "TCP".into(),
        port: 80,
        target_port: Some(IntOrString { r#type: 0, int_val: 8080, str_val: String::new() }),
        ..Default::default()
    }];
    service
}

fn member(number: usize) -> Pod {
    let ip = format!("10.244.{}.{}", number / 250, number % 250 + 1);
    ready(running(pod(&format!("p{number}"), &[("app", "web")]), "n1", &ip), 5)
}

fn pack<K: proto::Resource>(object: Arc<K>) -> Arc<Packed<K>> {
    Arc::new(Packed::new(Arc::unwrap_or_clone(object)))
}

fn snapshot(fake_objects: &FakeObjects) -> Snapshot {
    let service: Option<Arc<Service>> = fake_objects.get("web");
    let member = |pod: &Arc<Pod>| Member::of(service.as_ref()?, pod.meta().name.as_str().into(), pod).map(Arc::new);
    let pods: Vec<_> = fake_objects.list::<Pod>().iter().filter_map(member).collect();
    let mut zones = Zones::default();
    for node in fake_objects.list::<Node>() {
        zones.update(&ObjectName::new("", &node.meta().name), None, Zones::summarize(&node));
    }
    Snapshot {
        are_endpoints_unreadable: false,
        are_endpoints_stale: false,
        had_service: false,
        trigger: Trigger::default(),
        topology: zones.topology(service.as_deref(), pods.iter().map(|pod| pod.node())),
        pods,
        endpoints: fake_objects.get::<Endpoints>("web").map(pack),
        slices: fake_objects.list::<EndpointSlice>().into_iter().map(pack).collect(),
        service,
    }
}

const ACTING: &[fn(&mut FakeObjects, &Action)] = &[acting::<Endpoints>, acting::<EndpointSlice>];

fn settled(service: Service, pods: impl IntoIterator<Item = Pod>) -> FakeObjects {
    let mut fake_objects = FakeObjects::default().with([service]).with(pods);
    settles(&mut fake_objects, 3, |fake_objects| plan(&snapshot(fake_objects)), ACTING);
    fake_objects
}

#[test]
fn a_service_without_pods_has_empty_endpoints_and_one_empty_slice() {
    let fake_objects = FakeObjects::default().with([service()]);
    check(
        plan(&snapshot(&fake_objects)),
        expect![[r#"
        create endpoints/web ready=0 notReady=0
        create endpointslice/web-* endpoints=0 ready=0
    "#]],
    );
}

#[test]
fn cooldown_grows_with_the_service_up_to_one_second() {
    for (pods, milliseconds) in [(3, 3), (300, 300), (1100, 1000)] {
        let fake_objects = FakeObjects::default().with([service()]).with((0..pods).map(member));
        assert_eq!(EndpointsOfServices::cooldown(&snapshot(&fake_objects)).as_millis(), milliseconds);
    }
}

#[test]
fn compact_member_keeps_its_names_and_all_addresses() {
    assert!(size_of::<Member>() <= 64);
    let (service, mut pod) = (service(), member(1));
    let spec = pod.spec.get_or_insert_default();
    (spec.hostname, spec.subdomain) = ("host".into(), "web".into());
    let ips = &mut pod.status.get_or_insert_default().pod_ips;
    ips.resize_with(2, Default::default);
    (ips[0].ip, ips[1].ip) = ("10.0.0.1".into(), "fd00::1".into());
    let members = [Arc::new(Member::of(&service, "p1".into(), &pod).unwrap())];
    let backends = backend::backends(&service, &members);
    let found: Vec<_> = backends.values().flatten().map(|it| (it.ip, it.hostname, it.node, it.target().uid)).collect();
    assert_eq!(found, ["10.0.0.1", "fd00::1"].map(|ip| (ip, "host", "n1", pod.meta().uid.clone())));
}

#[test]
fn only_ready_pods_get_traffic() {
    let unready = running(pod("unready", &[("app", "web")]), "n1", "10.244.0.9");
    let mut leaving = member(3);
    leaving.meta_mut().deletion_timestamp = Some(ago(0));
    let fake_objects = settled(service(), [member(1), unready, leaving]);
    let endpoints: Arc<Endpoints> = fake_objects.get("web").unwrap();
    let ips = |addresses: &[EndpointAddress]| addresses.iter().map(|it| it.ip.clone()).collect::<Vec<_>>();
    assert_eq!(ips(&endpoints.subsets[0].addresses), ["10.244.0.2"]);
    assert_eq!(ips(&endpoints.subsets[0].not_ready_addresses), ["10.244.0.9"]);
    assert_eq!(endpoints.subsets[0].ports[0].port, 8080);
    let slices = fake_objects.list::<EndpointSlice>();
    let said: Vec<String> = slices[0]
        .endpoints
        .iter()
        .map(|endpoint| {
            let conditions = endpoint.conditions.unwrap();
            format!(
                "{} ready={} serving={} terminating={}",
                endpoint.target_ref.clone().unwrap().name,
                conditions.ready(),
                conditions.serving(),
                conditions.terminating()
            )
        })
        .collect();
    assert_eq!(
        said,
        [
            "p1 ready=true serving=true terminating=false",
            "p3 ready=false serving=true terminating=true",
            "unready ready=false serving=false terminating=false",
        ]
    );
}

#[test]
fn unready_addresses_are_published_where_asked_for() {
    let mut eager = service();
    eager.spec.as_mut().unwrap().publish_not_ready_addresses = true;
    let fake_objects = settled(eager, [running(pod("unready", &[("app", "web")]), "n1", "10.244.0.9")]);
    assert_eq!(fake_objects.get::<Endpoints>("web").unwrap().subsets[0].addresses.len(), 1);
}

#[test]
fn a_named_port_is_what_each_pod_calls_so() {
    let mut by_name = service();
    by_name.spec.as_mut().unwrap().ports[0].target_port =
        Some(IntOrString { r#type: 1, int_val: 0, str_val: "web".into() });
    let offering = |mut pod: Pod, number: i32| {
        pod.spec.as_mut().unwrap().containers.push(Container {
            ports: vec![ContainerPort { name: "web".into(), container_port: number, ..Default::default() }],
            ..Default::default()
        });
        pod
    };
    let fake_objects = settled(by_name, [offering(member(1), 8080), offering(member(2), 9090), member(3)]);
    let ports: Vec<i32> =
        fake_objects.get::<Endpoints>("web").unwrap().subsets.iter().map(|it| it.ports[0].port).collect();
    assert_eq!(ports, [8080, 9090]);
    assert_eq!(fake_objects.list::<EndpointSlice>().len(), 3, "the third pod is listed without ports");
}

#[test]
fn one_new_pod_rewrites_one_slice() {
    let mut fake_objects = settled(service(), (0..250).map(member));
    assert_eq!(fake_objects.list::<EndpointSlice>().len(), 3);
    fake_objects.put(&member(250));
    check(
        plan(&snapshot(&fake_objects)),
        expect![[r#"
            update endpoints/web ready=251 notReady=0
            update endpointslice/web-8 endpoints=51 ready=51
        "#]],
    );
}

#[test]
fn the_old_form_is_cut_at_a_thousand_addresses() {
    let fake_objects = settled(service(), (0..1100).map(member));
    let endpoints = fake_objects.get::<Endpoints>("web").unwrap();
    assert_eq!(endpoints.subsets[0].addresses.len(), 1000);
    assert_eq!(endpoints.meta().annotations["endpoints.kubernetes.io/over-capacity"], "truncated");
    let all: usize = fake_objects.list::<EndpointSlice>().iter().map(|slice| slice.endpoints.len()).sum();
    assert_eq!(all, 1100);
}

#[test]
fn what_was_made_goes_with_the_service_and_what_was_not_stays() {
    let fake_objects = settled(service(), [member(1)]);
    let mut gone = snapshot(&fake_objects);
    gone.service = None;
    check(
        plan(&gone),
        expect![[r#"
            delete endpoints/web
            delete endpointslice/web-4
        "#]],
    );
    gone.slices.clear();
    gone.endpoints = Some(Arc::new(Packed::new(named("web"))));
    check(plan(&gone), expect![""]);
}

#[test]
fn endpoints_written_by_hand_are_mirrored_into_slices() {
    let mut manual = service();
    manual.spec.as_mut().unwrap().selector.clear();
    let mut endpoints: Endpoints = named("web");
    endpoints.meta_mut().labels = labels(&[("tier", "db")]);
    endpoints.subsets.push(EndpointSubset {
        addresses: vec![EndpointAddress { ip: "192.0.2.1".into(), ..Default::default() }],
        ports: vec![proto::k8s::core::v1::EndpointPort { port: 5432, ..Default::default() }],
        ..Default::default()
    });
    let mut fake_objects = FakeObjects::default().with([manual]).with([endpoints]);
    check(
        plan(&snapshot(&fake_objects)),
        expect![[r#"
        create endpointslice/web-* endpoints=1 ready=1
    "#]],
    );
    settles(&mut fake_objects, 2, |fake_objects| plan(&snapshot(fake_objects)), ACTING);
    let slice = fake_objects.list::<EndpointSlice>().remove(0);
    assert_eq!(
        (slice.meta().labels["tier"].as_str(), slice.meta().owner_references[0].kind.as_str()),
        ("db", "Endpoints")
    );
}

/// A ready node with one core.
fn node(name: &str, zone: &str) -> Node {
    let mut node: Node = named(name);
    node.meta_mut().labels = labels(&[("topology.kubernetes.io/zone", zone)]);
    let status = node.status.get_or_insert_default();
    status.conditions = vec![NodeCondition { r#type: "Ready".into(), status: "True".into(), ..Default::default() }];
    status.allocatable.insert("cpu".into(), objects::resources::Amount::milli(1000).quantity());
    node
}

/// Zone and hints of the endpoints of ready pods on these nodes, as `zone:hints`.
fn hints_of(service: &Service, nodes: &[Node], places: &[&str]) -> String {
    let pods = places.iter().enumerate().map(|(number, place)| {
        let mut pod = member(number);
        pod.spec.get_or_insert_default().node_name = (*place).to_owned();
        pod
    });
    let mut fake_objects = FakeObjects::default().with([service.clone()]).with(nodes.to_vec()).with(pods);
    settles(&mut fake_objects, 3, |fake_objects| plan(&snapshot(fake_objects)), ACTING);
    let shown = |endpoint: &Endpoint| {
        let hints = endpoint.hints.clone().unwrap_or_default();
        let zones = hints.for_zones.into_iter().map(|zone| zone.name);
        let names: Vec<String> = zones.chain(hints.for_nodes.into_iter().map(|node| node.name)).collect();
        format!("{}:{}", endpoint.zone.clone().unwrap_or_default(), names.join("+"))
    };
    let slices = fake_objects.list::<EndpointSlice>();
    slices.iter().flat_map(|slice| &slice.endpoints).map(shown).collect::<Vec<_>>().join(" ")
}

#[test]
fn the_traffic_distribution_decides_the_hints() {
    let nodes = [node("n1", "a"), node("n2", "b"), node("n3", "")];
    for (distribution, expected) in [
        (None, "a: b: :"),
        (Some("PreferClose"), "a:a b:b :"),
        (Some("PreferSameZone"), "a:a b:b :"),
        (Some("PreferSameNode"), "a:a+n1 b:b+n2 :n3"),
    ] {
        let mut service = service();
        service.spec.get_or_insert_default().traffic_distribution = distribution.map(str::to_owned);
        assert_eq!(hints_of(&service, &nodes, &["n1", "n2", "n3"]), expected, "{distribution:?}");
    }
}

#[test]
fn the_topology_mode_shares_endpoints_by_the_cpu_of_zones() {
    let mut service = service();
    service.meta_mut().annotations = labels(&[("service.kubernetes.io/topology-mode", "Auto")]);
    service.spec.get_or_insert_default().traffic_distribution = Some("PreferSameNode".to_owned());
    let nodes = [node("n1", "a"), node("n2", "b"), node("n3", "")];
    assert_eq!(hints_of(&service, &nodes[..2], &["n1", "n2"]), "a:a b:b");
    assert_eq!(hints_of(&service, &nodes[..2], &["n1", "n1", "n1", "n2"]), "a:b a:a a:a b:b");
    assert_eq!(hints_of(&service, &nodes[..2], &["n1", "n1", "n2"]), "a: a: b:", "one would be overloaded");
    assert_eq!(hints_of(&service, &nodes[..1], &["n1", "n1"]), "a: a:", "there is one zone");
    assert_eq!(hints_of(&service, &nodes, &["n1", "n2"]), "a: b:", "a node has no zone");
}

#[test]
fn zones_equal_a_recount() {
    let mut zones = Zones::default();
    crate::random_changes::for_each_change::<Node>(
        |random, changed| {
            *changed = node(&changed.meta().name, random.pick(&["a", "b", ""]));
            changed.status.take_if(|_| random.below(4) == 0);
        },
        |name, [before, after], all| {
            zones.update(name, before.and_then(Zones::summarize), after.and_then(Zones::summarize));
            let mut recounted = Zones::default();
            for node in all {
                recounted.update(&ObjectName::new("", &node.meta().name), None, Zones::summarize(node));
            }
            assert_eq!(zones, recounted);
        },
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn endpoints_settle(before in proptest::collection::hash_set(0usize..400, 0..300), after in proptest::collection::hash_set(0usize..400, 0..300)) {
        let mut fake_objects = settled(service(), before.iter().copied().map(member));
        let names: HashSet<String> = before.iter().map(|number| format!("p{number}")).collect();
        let mut changed = FakeObjects::default().with([service()]).with(after.iter().copied().map(member));
        for slice in fake_objects.list::<EndpointSlice>() {
            changed.put(slice.as_ref());
        }
        changed.put(fake_objects.get::<Endpoints>("web").unwrap().as_ref());
        fake_objects = changed;
        settles(&mut fake_objects, 3, |fake_objects| plan(&snapshot(fake_objects)), ACTING);
        let slices = fake_objects.list::<EndpointSlice>();
        let found: HashSet<String> =
            slices.iter().flat_map(|slice| &slice.endpoints).map(|it| it.target_ref.clone().unwrap().name).collect();
        prop_assert_eq!(found.len(), after.len());
        prop_assert!(slices.iter().all(|slice| slice.endpoints.len() <= slices::SLICE_MAX));
        prop_assert!(names.len() == before.len());
    }
}
