use std::collections::BTreeSet;

use expect_test::{Expect, expect};
use objects::label;
use proto::k8s::{
    core::v1::ServicePort,
    discovery::v1::{Endpoint, EndpointConditions, EndpointPort},
};

use super::*;

/// A cluster in memory.
#[derive(Default)]
struct Objects {
    is_unready: bool,
    namespaces: BTreeSet<&'static str>,
    services: Vec<Arc<Service>>,
    slices: Vec<Arc<EndpointSlice>>,
}

impl ClusterView for Objects {
    fn revision(&self) -> Option<u64> {
        (!self.is_unready).then_some(41)
    }

    fn has_namespace(&self, name: &str) -> bool {
        self.namespaces.contains(name)
    }

    fn service(&self, namespace: &str, name: &str) -> Option<Arc<Service>> {
        let is_it = |service: &&Arc<Service>| service.meta().namespace == namespace && service.meta().name == name;
        self.services.iter().find(is_it).cloned()
    }

    fn slices(&self, service: &Service) -> Vec<Arc<EndpointSlice>> {
        let owner = |slice: &&Arc<EndpointSlice>| {
            slice.meta().namespace == service.meta().namespace
                && slice.meta().labels[label::SERVICE_NAME] == service.meta().name
        };
        self.slices.iter().filter(owner).cloned().collect()
    }

    fn services_at(&self, address: IpAddr) -> Vec<Arc<Service>> {
        let has = |service: &&Arc<Service>| cluster_addresses(service.spec.as_ref().unwrap()).contains(&address);
        self.services.iter().filter(has).cloned().collect()
    }

    fn slices_at(&self, address: IpAddr) -> Vec<Arc<EndpointSlice>> {
        let has = |slice: &&Arc<EndpointSlice>| {
            slice.endpoints.iter().any(|endpoint| endpoint.addresses.contains(&address.to_string()))
        };
        self.slices.iter().filter(has).cloned().collect()
    }
}

impl Objects {
    fn service(mut self, name: &str, change: impl FnOnce(&mut ServiceSpec)) -> Self {
        let port = ServicePort { name: "http".into(), protocol: "TCP".into(), port: 80, ..Default::default() };
        let mut service = Service {
            spec: Some(ServiceSpec { r#type: "ClusterIP".into(), ports: vec![port], ..Default::default() }),
            ..Default::default()
        };
        change(service.spec.as_mut().unwrap());
        (service.meta_mut().namespace, service.meta_mut().name) = ("shop".into(), name.into());
        self.services.push(Arc::new(service));
        self
    }

    /// Endpoints as "address" or "address=hostname", with "!" in front if not ready.
    fn endpoints(mut self, service: &str, endpoints: &[&str]) -> Self {
        let endpoint = |text: &&str| {
            let (address, hostname) = text.trim_start_matches('!').split_once('=').unzip();
            Endpoint {
                addresses: vec![address.unwrap_or(text.trim_start_matches('!')).to_owned()],
                hostname: hostname.map(str::to_owned),
                conditions: Some(EndpointConditions { ready: Some(!text.starts_with('!')), ..Default::default() }),
                ..Default::default()
            }
        };
        let port = EndpointPort { name: Some("http".into()), port: Some(8080), ..Default::default() };
        let mut slice = EndpointSlice {
            endpoints: endpoints.iter().map(endpoint).collect(),
            ports: vec![port],
            ..Default::default()
        };
        slice.meta_mut().namespace = "shop".into();
        slice.meta_mut().labels.insert(label::SERVICE_NAME.into(), service.into());
        self.slices.push(Arc::new(slice));
        self
    }
}

fn headless(spec: &mut ServiceSpec) {
    spec.cluster_ip = "None".into();
}

fn external(name: &str) -> impl FnOnce(&mut ServiceSpec) {
    move |spec| (spec.r#type, spec.external_name, spec.ports) = ("ExternalName".into(), name.into(), Vec::new())
}

fn shop() -> Objects {
    Objects { namespaces: ["shop", "empty"].into(), ..Objects::default() }
        .service("web", |spec| spec.cluster_ip = "10.96.0.20".into())
        .endpoints("web", &["10.244.0.3"])
        .service("db", headless)
        .endpoints("db", &["10.244.0.4=db-0", "10.244.1.4=db-1", "!10.244.2.4=db-2"])
        .endpoints("db", &["10.244.0.9"])
        .service("eager", |spec| (spec.cluster_ip, spec.publish_not_ready_addresses) = ("None".into(), true))
        .endpoints("eager", &["!10.244.0.5"])
        .service("asleep", headless)
        .service("both", headless)
        .endpoints("both", &["10.244.0.6", "fd00::6"])
        .service("mail", external("mail.example.com"))
        .service("front", external("WEB.shop.svc.cluster.local"))
        .service("gone", external("nobody.shop.svc.cluster.local"))
        .service("here", external("there.shop.svc.cluster.local"))
        .service("there", external("here.shop.svc.cluster.local"))
}

fn zone() -> Zone {
    Zone {
        domain: Name::from_ascii("cluster.local.").unwrap(),
        server: [10, 96, 0, 10].into(),
        services: "10.96.0.0/16".parse().unwrap(),
        pods: Some("10.244.0.0/16".parse().unwrap()),
    }
}

/// Formats responses like dig.
fn told(objects: &Objects, questions: &str) -> String {
    let mut text = String::new();
    for question in questions.split(',') {
        let (name, kind) = question.trim().rsplit_once(' ').unwrap();
        let answer = answer(&zone(), objects, &Name::from_ascii(name).unwrap(), kind.parse().unwrap());
        text += &format!("{name} {kind}: {}\n", answer.code);
        let sections = [("", answer.records), ("authority ", answer.authority.into_iter().collect())];
        for (section, records) in sections.into_iter().chain([("also ", answer.additional)]) {
            text.extend(records.iter().map(|record| format!("  {section}{record}\n")));
        }
        text.extend(answer.to_forward.map(|name| format!("  ask others for {name}\n")));
    }
    text
}

fn check(questions: &str, expected: Expect) {
    expected.assert_eq(&told(&shop(), questions));
}

#[test]
fn a_service_is_its_address_and_has_its_ports() {
    check(
        "web.shop.svc.cluster.local. A, web.shop.svc.cluster.local. AAAA, _http._tcp.web.shop.svc.cluster.local. SRV",
        expect![[r#"
            web.shop.svc.cluster.local. A: No Error
              web.shop.svc.cluster.local. 5 IN A 10.96.0.20
            web.shop.svc.cluster.local. AAAA: No Error
              authority cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 41 7200 1800 86400 5
            _http._tcp.web.shop.svc.cluster.local. SRV: No Error
              _http._tcp.web.shop.svc.cluster.local. 5 IN SRV 0 100 80 web.shop.svc.cluster.local.
              also web.shop.svc.cluster.local. 5 IN A 10.96.0.20
        "#]],
    );
}

#[test]
fn endpoints_with_ipv6_addresses_are_told_to_who_asks_for_those() {
    check(
        "both.shop.svc.cluster.local. AAAA, both.shop.svc.cluster.local. A",
        expect![[r#"
        both.shop.svc.cluster.local. AAAA: No Error
          both.shop.svc.cluster.local. 5 IN AAAA fd00::6
        both.shop.svc.cluster.local. A: No Error
          both.shop.svc.cluster.local. 5 IN A 10.244.0.6
    "#]],
    );
}

#[test]
fn a_headless_service_is_its_ready_endpoints() {
    check(
        "db.shop.svc.cluster.local. A, _http._tcp.db.shop.svc.cluster.local. SRV",
        expect![[r#"
            db.shop.svc.cluster.local. A: No Error
              db.shop.svc.cluster.local. 5 IN A 10.244.0.4
              db.shop.svc.cluster.local. 5 IN A 10.244.0.9
              db.shop.svc.cluster.local. 5 IN A 10.244.1.4
            _http._tcp.db.shop.svc.cluster.local. SRV: No Error
              _http._tcp.db.shop.svc.cluster.local. 5 IN SRV 0 33 8080 db-0.db.shop.svc.cluster.local.
              _http._tcp.db.shop.svc.cluster.local. 5 IN SRV 0 33 8080 db-1.db.shop.svc.cluster.local.
              _http._tcp.db.shop.svc.cluster.local. 5 IN SRV 0 33 8080 10-244-0-9.db.shop.svc.cluster.local.
              also db-0.db.shop.svc.cluster.local. 5 IN A 10.244.0.4
              also db-1.db.shop.svc.cluster.local. 5 IN A 10.244.1.4
              also 10-244-0-9.db.shop.svc.cluster.local. 5 IN A 10.244.0.9
        "#]],
    );
}

#[test]
fn endpoints_have_names_below_their_service() {
    check(
        "db-1.db.shop.svc.cluster.local. A, 10-244-0-9.db.shop.svc.cluster.local. A, \
         10-244-0-3.web.shop.svc.cluster.local. A, db-2.db.shop.svc.cluster.local. A",
        expect![[r#"
            db-1.db.shop.svc.cluster.local. A: No Error
              db-1.db.shop.svc.cluster.local. 5 IN A 10.244.1.4
            10-244-0-9.db.shop.svc.cluster.local. A: No Error
              10-244-0-9.db.shop.svc.cluster.local. 5 IN A 10.244.0.9
            10-244-0-3.web.shop.svc.cluster.local. A: No Error
              10-244-0-3.web.shop.svc.cluster.local. 5 IN A 10.244.0.3
            db-2.db.shop.svc.cluster.local. A: Non-Existent Domain
              authority cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 41 7200 1800 86400 5
        "#]],
    );
}

#[test]
fn endpoints_that_are_not_ready_count_only_where_the_service_says_so() {
    check(
        "eager.shop.svc.cluster.local. A, asleep.shop.svc.cluster.local. A",
        expect![[r#"
            eager.shop.svc.cluster.local. A: No Error
              eager.shop.svc.cluster.local. 5 IN A 10.244.0.5
            asleep.shop.svc.cluster.local. A: Non-Existent Domain
              authority cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 41 7200 1800 86400 5
        "#]],
    );
}

#[test]
fn an_external_name_is_an_alias_and_followed_inside_the_cluster() {
    check(
        "mail.shop.svc.cluster.local. A, mail.shop.svc.cluster.local. CNAME, front.shop.svc.cluster.local. A, \
         gone.shop.svc.cluster.local. A, here.shop.svc.cluster.local. A",
        expect![[r#"
            mail.shop.svc.cluster.local. A: No Error
              mail.shop.svc.cluster.local. 5 IN CNAME mail.example.com.
              ask others for mail.example.com.
            mail.shop.svc.cluster.local. CNAME: No Error
              mail.shop.svc.cluster.local. 5 IN CNAME mail.example.com.
            front.shop.svc.cluster.local. A: No Error
              front.shop.svc.cluster.local. 5 IN CNAME WEB.shop.svc.cluster.local.
              WEB.shop.svc.cluster.local. 5 IN A 10.96.0.20
            gone.shop.svc.cluster.local. A: Non-Existent Domain
              gone.shop.svc.cluster.local. 5 IN CNAME nobody.shop.svc.cluster.local.
              authority cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 41 7200 1800 86400 5
            here.shop.svc.cluster.local. A: Server Failure
        "#]],
    );
}

#[test]
fn addresses_lead_back_to_names() {
    check(
        "20.0.96.10.in-addr.arpa. PTR, 4.0.244.10.in-addr.arpa. PTR, 3.0.244.10.in-addr.arpa. PTR, \
         4.2.244.10.in-addr.arpa. PTR, 99.0.96.10.in-addr.arpa. PTR, 0.96.10.in-addr.arpa. PTR, \
         1.2.0.192.in-addr.arpa. PTR",
        expect![[r#"
            20.0.96.10.in-addr.arpa. PTR: No Error
              20.0.96.10.in-addr.arpa. 5 IN PTR web.shop.svc.cluster.local.
            4.0.244.10.in-addr.arpa. PTR: No Error
              4.0.244.10.in-addr.arpa. 5 IN PTR db-0.db.shop.svc.cluster.local.
            3.0.244.10.in-addr.arpa. PTR: No Error
              3.0.244.10.in-addr.arpa. 5 IN PTR 10-244-0-3.web.shop.svc.cluster.local.
            4.2.244.10.in-addr.arpa. PTR: Non-Existent Domain
              authority 244.10.in-addr.arpa. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 41 7200 1800 86400 5
            99.0.96.10.in-addr.arpa. PTR: Non-Existent Domain
              authority 96.10.in-addr.arpa. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 41 7200 1800 86400 5
            0.96.10.in-addr.arpa. PTR: No Error
              authority 96.10.in-addr.arpa. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 41 7200 1800 86400 5
            1.2.0.192.in-addr.arpa. PTR: No Error
              ask others for 1.2.0.192.in-addr.arpa.
        "#]],
    );
}

#[test]
fn a_pods_name_is_its_address_where_it_can_be_one() {
    check(
        "10-244-0-3.shop.pod.cluster.local. A, 192-0-2-1.shop.pod.cluster.local. A, \
         10-244-0-3.nowhere.pod.cluster.local. A",
        expect![[r#"
            10-244-0-3.shop.pod.cluster.local. A: No Error
              10-244-0-3.shop.pod.cluster.local. 5 IN A 10.244.0.3
            192-0-2-1.shop.pod.cluster.local. A: Non-Existent Domain
              authority cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 41 7200 1800 86400 5
            10-244-0-3.nowhere.pod.cluster.local. A: Non-Existent Domain
              authority cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 41 7200 1800 86400 5
        "#]],
    );
}

#[test]
fn a_name_that_others_lie_below_exists() {
    check(
        "svc.cluster.local. A, empty.svc.cluster.local. A, nowhere.svc.cluster.local. A, \
         _tcp.web.shop.svc.cluster.local. A, _udp.web.shop.svc.cluster.local. A, \
         _https._tcp.web.shop.svc.cluster.local. SRV, _http._tcp.web.shop.svc.cluster.local. A",
        expect![[r#"
            svc.cluster.local. A: No Error
              authority cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 41 7200 1800 86400 5
            empty.svc.cluster.local. A: No Error
              authority cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 41 7200 1800 86400 5
            nowhere.svc.cluster.local. A: Non-Existent Domain
              authority cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 41 7200 1800 86400 5
            _tcp.web.shop.svc.cluster.local. A: No Error
              authority cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 41 7200 1800 86400 5
            _udp.web.shop.svc.cluster.local. A: Non-Existent Domain
              authority cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 41 7200 1800 86400 5
            _https._tcp.web.shop.svc.cluster.local. SRV: Non-Existent Domain
              authority cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 41 7200 1800 86400 5
            _http._tcp.web.shop.svc.cluster.local. A: No Error
              authority cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 41 7200 1800 86400 5
        "#]],
    );
}

#[test]
fn the_zone_tells_about_itself() {
    check(
        "dns-version.cluster.local. TXT, cluster.local. SOA, cluster.local. NS, ns.dns.cluster.local. A",
        expect![[r#"
            dns-version.cluster.local. TXT: No Error
              dns-version.cluster.local. 5 IN TXT 1.1.0
            cluster.local. SOA: No Error
              cluster.local. 5 IN SOA ns.dns.cluster.local. hostmaster.cluster.local. 41 7200 1800 86400 5
            cluster.local. NS: No Error
              cluster.local. 5 IN NS ns.dns.cluster.local.
            ns.dns.cluster.local. A: No Error
              ns.dns.cluster.local. 5 IN A 10.96.0.10
        "#]],
    );
}

#[test]
fn other_names_are_for_others_and_capitals_do_not_matter() {
    check(
        "example.com. A, cluster.local.example.com. A, wEb.ShOp.svc.CLUSTER.local. A",
        expect![[r#"
            example.com. A: No Error
              ask others for example.com.
            cluster.local.example.com. A: No Error
              ask others for cluster.local.example.com.
            wEb.ShOp.svc.CLUSTER.local. A: No Error
              wEb.ShOp.svc.CLUSTER.local. 5 IN A 10.96.0.20
        "#]],
    );
}

#[test]
fn nothing_is_said_to_be_missing_before_everything_is_known() {
    let objects = Objects { is_unready: true, ..Objects::default() };
    let questions = "web.shop.svc.cluster.local. A, 20.0.96.10.in-addr.arpa. PTR, example.com. A";
    expect![[r#"
            web.shop.svc.cluster.local. A: Server Failure
            20.0.96.10.in-addr.arpa. PTR: Server Failure
            example.com. A: No Error
              ask others for example.com.
        "#]]
    .assert_eq(&told(&objects, questions));
}

#[test]
fn a_cluster_of_both_families_answers_for_both() {
    let zone = Zone {
        services: "10.96.0.0/16,fd00:96::/112".parse().unwrap(),
        pods: Some("10.244.0.0/16,fd00:244::/56".parse().unwrap()),
        ..zone()
    };
    let objects = Objects { namespaces: ["shop"].into(), ..Objects::default() }.service("web", |spec| {
        spec.cluster_ip = "10.96.0.7".into();
        spec.cluster_ips = vec!["10.96.0.7".into(), "fd00:96::7".into()];
    });
    let mut text = String::new();
    for (name, kind) in [
        ("web.shop.svc.cluster.local.", RecordType::A),
        ("web.shop.svc.cluster.local.", RecordType::AAAA),
        ("fd00-244--5.shop.pod.cluster.local.", RecordType::AAAA),
        ("7.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.6.9.0.0.0.0.d.f.ip6.arpa.", RecordType::PTR),
        ("8.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.6.9.0.0.0.0.d.f.ip6.arpa.", RecordType::PTR),
    ] {
        let answer = answer(&zone, &objects, &Name::from_ascii(name).unwrap(), kind);
        let records = answer.records.into_iter().chain(answer.authority);
        text += &format!("{}\n", answer.code);
        text.extend(records.map(|record| format!("  {} {}\n", record.name, record.data)));
    }
    expect![[r#"
        No Error
          web.shop.svc.cluster.local. 10.96.0.7
        No Error
          web.shop.svc.cluster.local. fd00:96::7
        No Error
          fd00-244--5.shop.pod.cluster.local. fd00:244::5
        No Error
          7.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.6.9.0.0.0.0.d.f.ip6.arpa. web.shop.svc.cluster.local.
        Non-Existent Domain
          0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.6.9.0.0.0.0.d.f.ip6.arpa. ns.dns.cluster.local. hostmaster.cluster.local. 41 7200 1800 86400 5
    "#]]
    .assert_eq(&text);
}

/// The whole way of a packet: read, answered from the cluster's objects, and written.
#[test]
fn damaged_queries_are_answered_or_refused_within_limits() {
    use hickory_proto::op::{Edns, Message, MessageType, OpCode, Query};

    use crate::dns::message::{self, Packet};

    let questions = [
        ("web.shop.svc.cluster.local.", "A"),
        ("_http._tcp.db.shop.svc.cluster.local.", "SRV"),
        ("db-0.db.shop.svc.cluster.local.", "AAAA"),
        ("10-244-0-3.shop.pod.cluster.local.", "A"),
        ("here.shop.svc.cluster.local.", "A"),
        ("20.0.96.10.in-addr.arpa.", "PTR"),
        ("6.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.0.d.f.ip6.arpa.", "PTR"),
        ("example.com.", "TXT"),
    ];
    let (zone, objects) = (zone(), shop());
    let mut samples = Vec::new();
    for (name, kind) in questions {
        let (name, kind) = (Name::from_ascii(name).unwrap(), kind.parse().unwrap());
        let mut query = Message::new(7, MessageType::Query, OpCode::Query);
        query.add_query(Query::query(name.clone(), kind));
        samples.push(query.to_vec().unwrap());
        // A query may carry records, whose names are compressed.
        (query.edns, query.additionals) = (Some(Edns::new()), answer(&zone, &objects, &name, kind).records);
        samples.push(query.to_vec().unwrap());
    }
    fuzzing::fuzz(&samples, &["\x03svc", "\x03pod", "\x04_udp", "\x01*", "\x3f"], |packet| {
        match message::read(packet) {
            Packet::Ignored => false,
            Packet::Rejected(refusal) => {
                let _ = message::write(*refusal, message::UDP_BYTES_DEFAULT);
                false
            }
            Packet::Query(request) => {
                let (question, bytes_max) = (&request.queries[0], message::datagram_max(&request));
                let reply = message::reply(&request, answer(&zone, &objects, &question.name, question.query_type));
                let written = message::write(reply, bytes_max).unwrap();
                assert!(written.len() <= usize::from(bytes_max));
                true
            }
        }
    });
}
