//! Compares the wire format with that of ipvsadm. `testdata` has its requests, and the answers of a 6.1 kernel, with
//! the command in the first line of each file. They were recorded in a guest of `tests/vm` with `strace
//! --trace=sendmsg,recvmsg --write=3 --read=3 ipvsadm ...`, without the lookup of the netlink family.

use std::{collections::BTreeMap, fmt::Write as _, fs, net::SocketAddr};

use expect_test::{Expect, expect};
use netlink_packet_core::{NLM_F_ACK, NLM_F_REQUEST, NetlinkPayload};
use proptest::prelude::*;

use crate::{
    attributes::Incoming,
    change::{Change, number},
    counters::Listed,
    destination::{Checksum, Destination, Forward, Tunnel},
    error::{Reason, Refusal},
    message,
    service::{Family, Flags, Persistence, Protocol, Scheduler, Service, Target},
    settings::{Daemon, Part, Timeouts, Version},
};

/// Datagrams of one command.
struct Recorded {
    sent: Vec<Vec<u8>>,
    received: Vec<Vec<u8>>,
}

fn recorded(name: &str) -> Recorded {
    let path = format!("testdata/{name}.txt");
    let text = fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    let mut recorded = Recorded { sent: Vec::new(), received: Vec::new() };
    let mut is_sent = true;
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        if let Some(direction @ ('>' | '<')) = line.chars().next() {
            is_sent = direction == '>';
            if is_sent { &mut recorded.sent } else { &mut recorded.received }.push(Vec::new());
        }
        let digits: String = line.chars().filter(char::is_ascii_hexdigit).collect();
        let datagram = if is_sent { &mut recorded.sent } else { &mut recorded.received }.last_mut().unwrap();
        datagram.extend((0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap()));
    }
    recorded
}

fn target(address: &str) -> Target {
    Target::Address(Protocol::Tcp, address.parse().unwrap())
}

fn persistent(timeout_seconds: u32, prefix_length: u8, engine: Option<&str>) -> Option<Persistence> {
    Some(Persistence { timeout_seconds, prefix_length, engine: engine.map(str::to_owned) })
}

fn service(target: Target, scheduler: Scheduler) -> Service {
    Service::new(target, scheduler)
}

fn destination(address: &str, forward: Forward, weight: u32) -> Destination {
    Destination { forward, weight, ..Destination::new(address.parse().unwrap()) }
}

/// Attributes by their numbers, "1.3" for the third of the first.
fn leaves(message: &[u8]) -> BTreeMap<String, Vec<u8>> {
    const HEADERS: usize = 20;
    let mut leaves = BTreeMap::new();
    for outer in 1..=10 {
        let all = Incoming::parse("a message", &message[HEADERS..]).unwrap();
        match all.get(outer) {
            Some(inner) if outer <= number::DAEMON => {
                let inner = Incoming::parse("an object", inner).unwrap();
                let found = (1..=20).filter_map(|at| Some((format!("{outer}.{at}"), inner.get(at)?.to_vec())));
                leaves.extend(found);
            }
            Some(value) => _ = leaves.insert(outer.to_string(), value.to_vec()),
            None => {}
        }
    }
    leaves
}

fn written(change: &Change) -> Vec<u8> {
    let mut datagram = Vec::new();
    message::write(change.request(), 0x1c, NLM_F_REQUEST | NLM_F_ACK, 7, &mut datagram).unwrap();
    datagram
}

#[cfg(target_endian = "little")]
#[test]
fn requests_say_what_ipvsadm_says() {
    let web = target("10.96.0.1:80");
    let v6 = target("[fd00::1]:443");
    let udp = |address: &str| Target::Address(Protocol::Udp, address.parse().unwrap());
    let sctp = Target::Address(Protocol::Sctp, "10.96.0.3:132".parse().unwrap());
    let gue = Tunnel::Gue { port: 6080, checksum: Checksum::None };
    let gre = Tunnel::Gre { checksum: Checksum::Whole };
    let pod: SocketAddr = "10.244.0.1:8080".parse().unwrap();
    let bounded = Destination {
        connections_max: 100,
        connections_again: 50,
        ..destination("10.244.0.1:8080", Forward::Masquerade, 3)
    };
    let cases = [
        ("service-tcp", Change::AddService(service(web, Scheduler::RoundRobin))),
        (
            "service-udp-persistent",
            Change::AddService(Service {
                flags: Flags::ONE_PACKET,
                persistence: persistent(300, 24, None),
                ..service(udp("10.96.0.10:53"), Scheduler::WeightedRoundRobin)
            }),
        ),
        ("service-sctp", Change::AddService(service(sctp, Scheduler::WeightedLeastConnections))),
        (
            "service-ipv6",
            Change::AddService(Service {
                flags: Flags::HASH_FALLBACK | Flags::HASH_PORT,
                persistence: persistent(60, 64, None),
                ..service(v6, Scheduler::SourceHash)
            }),
        ),
        ("service-mark", Change::AddService(service(Target::Mark(7, Family::V4), Scheduler::LeastConnections))),
        (
            "service-mark-ipv6",
            Change::AddService(Service {
                flags: Flags::HASH_PORT,
                ..service(Target::Mark(8, Family::V6), Scheduler::Maglev)
            }),
        ),
        (
            "service-sip",
            Change::AddService(Service {
                persistence: persistent(60, 32, Some("sip")),
                ..service(udp("10.96.0.2:5060"), Scheduler::RoundRobin)
            }),
        ),
        ("service-edit", Change::SetService(service(web, Scheduler::WeightedRoundRobin))),
        ("service-delete", Change::DeleteService(web)),
        ("destination-masquerade", Change::AddDestination(web, bounded)),
        ("destination-direct", Change::AddDestination(web, destination("192.168.77.2:80", Forward::Direct, 1))),
        (
            "destination-tunnel",
            Change::AddDestination(web, destination("192.168.77.3:80", Forward::Tunnel(Tunnel::Ipip), 2)),
        ),
        ("destination-gue", Change::AddDestination(web, destination("192.168.77.4:80", Forward::Tunnel(gue), 1))),
        ("destination-gre", Change::AddDestination(web, destination("192.168.77.5:80", Forward::Tunnel(gre), 1))),
        ("destination-ipv6", Change::AddDestination(v6, destination("[fd00:1::2]:8443", Forward::Masquerade, 5))),
        (
            "destination-mark",
            Change::AddDestination(Target::Mark(7, Family::V4), destination("10.244.0.1:0", Forward::Masquerade, 1)),
        ),
        ("destination-edit", Change::SetDestination(web, destination(&pod.to_string(), Forward::Masquerade, 0))),
        ("destination-delete", Change::DeleteDestination(web, "192.168.77.2:80".parse().unwrap())),
        ("timeouts-set", Change::SetTimeouts(Timeouts { tcp_seconds: 900, tcp_fin_seconds: 120, udp_seconds: 300 })),
        ("daemon-start", Change::StartDaemon(Daemon { part: Part::Master, interface: "lo".to_owned(), sync_id: 5 })),
        ("daemon-stop", Change::StopDaemon(Part::Master)),
        ("zero-one", Change::Zero(Some(web))),
        ("zero-all", Change::Zero(None)),
        ("flush", Change::Flush),
    ];
    for (name, change) in cases {
        let (theirs, ours) = (recorded(name).sent.swap_remove(0), written(&change));
        assert_eq!(ours[16..20], theirs[16..20], "{name}: command and version");
        let (theirs, ours) = (leaves(&theirs), leaves(&ours));
        // ipvsadm also sends attributes that the kernel ignores, such as the scheduler of a service to delete.
        for (number, value) in &ours {
            assert_eq!(theirs.get(number), Some(value), "{name}: attribute {number}");
        }
        if let Change::AddService(service) = &change {
            assert_eq!(ours, theirs, "{name}");
            let message = written(&change);
            let attributes = Incoming::parse("a message", &message[20..]).unwrap();
            let read = Service::read(&attributes.nested(number::SERVICE, "a service").unwrap()).unwrap();
            assert_eq!(&read, service, "{name} reads back");
        }
    }
}

fn check(name: &str, expected: Expect) {
    let mut text = String::new();
    for datagram in recorded(name).received {
        for message in message::read(&datagram).unwrap() {
            let NetlinkPayload::InnerMessage(answer) = message.payload else { continue };
            let answer = answer.payload;
            let attributes = answer.attributes().unwrap();
            if let Ok(service) = attributes.nested(number::SERVICE, "a service") {
                let Service { target, scheduler, flags, persistence } =
                    Listed::<Service>::read(&service).unwrap().object;
                write!(text, "{target} {scheduler}").unwrap();
                if !flags.is_empty() {
                    write!(text, " flags {:#x}", flags.bits()).unwrap();
                }
                if let Some(Persistence { timeout_seconds, prefix_length, engine }) = persistence {
                    let engine = engine.map(|engine| format!(" by {engine}")).unwrap_or_default();
                    write!(text, " persistent {timeout_seconds}s /{prefix_length}{engine}").unwrap();
                }
                text.push('\n');
            } else {
                let destination = attributes.nested(number::DESTINATION, "a destination").unwrap();
                let found = Listed::<Destination>::read(&destination).unwrap().object;
                let (max, again) = (found.connections_max, found.connections_again);
                writeln!(text, "-> {} {:?} {} {max} {again}", found.address, found.forward, found.weight).unwrap();
            }
        }
    }
    expected.assert_eq(&text);
}

#[cfg(target_endian = "little")]
#[test]
fn a_kernels_list_reads_as_what_it_was_made_of() {
    check(
        "list",
        expect![[r#"
        10.96.0.1:80 TCP wrr
        10.96.0.10:53 UDP wrr flags 0x4 persistent 300s /24
        10.96.0.3:132 SCTP wlc
        10.96.0.2:5060 UDP rr persistent 60s /32 by sip
        [fd00::1]:443 TCP sh flags 0x18 persistent 60s /64
        mark 7 lc
        mark 8 of IPv6 mh flags 0x10
        -> 192.168.77.5:80 Tunnel(Gre { checksum: Whole }) 1 0 0
        -> 192.168.77.4:80 Tunnel(Gue { port: 6080, checksum: None }) 1 0 0
        -> 192.168.77.3:80 Tunnel(Ipip) 2 0 0
        -> 192.168.77.2:80 Direct 1 0 0
        -> 10.244.0.1:8080 Masquerade 0 0 0
        -> [fd00:1::2]:8443 Masquerade 5 0 0
        -> 10.244.0.1:0 Masquerade 1 0 0
    "#]],
    );
}

#[cfg(target_endian = "little")]
#[test]
fn settings_read_as_the_kernel_means_them() {
    let answer = |name: &str| match message::read(&recorded(name).received[0]).unwrap().remove(0).payload {
        NetlinkPayload::InnerMessage(answer) => answer.payload,
        other => panic!("{name}: {other:?}"),
    };
    let version = Version::read(&answer("version").attributes().unwrap()).unwrap();
    assert_eq!((version.to_string().as_str(), version.table_size), ("1.2.1", 4096));
    let timeouts = Timeouts::read(&answer("timeouts").attributes().unwrap()).unwrap();
    assert_eq!(timeouts, Timeouts { tcp_seconds: 900, tcp_fin_seconds: 120, udp_seconds: 300 });
    let daemon = answer("daemon");
    let daemon = Daemon::read(&daemon.attributes().unwrap().nested(number::DAEMON, "a daemon").unwrap()).unwrap();
    assert_eq!(daemon, Daemon { part: Part::Master, interface: "lo".to_owned(), sync_id: 5 });
}

#[cfg(target_endian = "little")]
#[test]
fn refusals_say_what_is_wrong() {
    let web = target("10.96.0.1:80");
    let unknown = service(target("10.96.0.9:80"), Scheduler::Other("nosuch".to_owned()));
    let cases = [
        ("service-twice", Change::AddService(service(web, Scheduler::RoundRobin)), Reason::Exists),
        ("service-scheduler-unknown", Change::AddService(unknown), Reason::NoScheduler),
        ("service-delete-missing", Change::DeleteService(web), Reason::NoService),
    ];
    let mut text = String::new();
    for (name, change, reason) in cases {
        let message = message::read(&recorded(name).received[0]).unwrap().remove(0);
        let NetlinkPayload::Error(error) = &message.payload else { panic!("{name}: {message:?}") };
        let refusal = Refusal::of(change.to_string(), Some(&change), error);
        assert_eq!(refusal.reason, reason, "{name}");
        writeln!(text, "{refusal}").unwrap();
    }
    expect![[r#"
        cannot add the service 10.96.0.1:80 TCP (rr): it already exists
        cannot add the service 10.96.0.9:80 TCP (nosuch): the kernel has no ip_vs_* module for this scheduler or persistence engine
        cannot delete the service 10.96.0.1:80 TCP: there is no such service
    "#]]
    .assert_eq(&text);
}

/// Reads a datagram as everything it could be.
fn read_all(datagram: &[u8]) {
    for message in message::read(datagram).into_iter().flatten() {
        if let NetlinkPayload::Error(error) = &message.payload {
            let _ = Refusal::of(String::new(), None, error).to_string();
        }
        let NetlinkPayload::InnerMessage(answer) = message.payload else { continue };
        let answer = answer.payload;
        let Ok(attributes) = answer.attributes() else { continue };
        let _ = (Timeouts::read(&attributes), Version::read(&attributes));
        for number in 1..=3 {
            let Ok(object) = attributes.nested(number, "an object") else { continue };
            let _ = (Listed::<Service>::read(&object), Listed::<Destination>::read(&object), Daemon::read(&object));
        }
    }
}

proptest! {
    #[test]
    fn no_answer_makes_it_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        read_all(&bytes);
    }

    #[test]
    fn no_damaged_answer_makes_it_panic(
        name in prop::sample::select(vec!["list", "daemon", "version", "timeouts", "service-twice"]),
        damage in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..6),
        length in any::<prop::sample::Index>(),
        is_cut in any::<bool>(),
    ) {
        for mut datagram in recorded(name).received {
            for (at, byte) in &damage {
                let at = at.index(datagram.len());
                datagram[at] = *byte;
            }
            if is_cut {
                datagram.truncate(length.index(datagram.len()));
            }
            read_all(&datagram);
        }
    }
}
