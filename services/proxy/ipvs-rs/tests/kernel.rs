//! Tests against a real kernel, in a virtual machine.
//!
//! All tests run in one guest: [`a_kernel_does_what_it_is_told`] boots it, and runs this program there.
#![allow(clippy::unwrap_used)]

use std::process::Command;

use futures::{StreamExt, TryStreamExt};
use ipvs_rs::{
    Change, Daemon, Destination, Error, Family, Flags, Forward, Ipvs, Part, Persistence, Protocol, Reason, Scheduler,
    Service, Target, Timeouts,
};
use vm::{File, Guest, Kernel};

const IN_GUEST: &str = "FORESTAY_IN_GUEST";

#[test]
fn a_kernel_does_what_it_is_told() {
    if std::env::var_os(IN_GUEST).is_some() {
        return skips::skip("other-kernel", "this is the guest");
    }
    if let Err(missing) = Kernel::fastest().check_available() {
        return skips::skip("guests", format_args!("{missing:#}"));
    }
    let mut guest = Guest::boot(Kernel::fastest(), &[File::this_program("/opt/kernel").unwrap()]).unwrap();
    let tests = guest.run(&format!("{IN_GUEST}=1 /opt/kernel --test-threads=1 --show-output")).unwrap();
    println!("{}", tests.output);
    assert_eq!(tests.code, 0);
    assert!(tests.output.contains("6 passed; 0 failed"), "not every test ran in the guest");
}

/// Runs a test in its own network namespace, if this is the guest.
fn in_guest(test: impl AsyncFnOnce(Ipvs)) {
    if std::env::var_os(IN_GUEST).is_none() {
        return skips::skip("other-kernel", "a_kernel_does_what_it_is_told runs it in a guest");
    }
    nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
    // Without any local address the kernel rejects destinations as no single hosts.
    assert!(Command::new("ip").args(["link", "set", "lo", "up"]).status().unwrap().success());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { test(Ipvs::connect().await.unwrap()).await });
}

fn tcp(address: &str) -> Target {
    Target::Address(Protocol::Tcp, address.parse().unwrap())
}

/// The kernel's services, sorted.
async fn listed(ipvs: &mut Ipvs) -> Vec<Service> {
    let mut found: Vec<Service> = ipvs.services().map_ok(|service| service.object).try_collect().await.unwrap();
    found.sort_by_key(|service| service.target);
    found
}

#[test]
fn services_and_destinations_read_back_as_they_were_written() {
    in_guest(async |mut ipvs| {
        let persistence = Persistence { timeout_seconds: 300, prefix_length: 24, engine: None };
        let wider = Persistence { prefix_length: 64, ..persistence.clone() };
        let services = [
            Service::new(tcp("10.96.0.1:80"), Scheduler::WeightedRoundRobin),
            Service {
                persistence: Some(persistence),
                ..Service::new(tcp("10.96.0.2:80"), Scheduler::LeastConnections)
            },
            Service { persistence: Some(wider), ..Service::new(tcp("[fd00::1]:80"), Scheduler::RoundRobin) },
            Service { flags: Flags::HASH_PORT, ..Service::new(Target::Mark(7, Family::V4), Scheduler::SourceHash) },
        ];
        for service in &services {
            ipvs.change(Change::AddService(service.clone())).await.unwrap();
        }
        assert_eq!(listed(&mut ipvs).await, services);

        let (v6, pod) = (services[2].target, Destination::new("[fd00:1::2]:8080".parse().unwrap()));
        ipvs.change(Change::AddDestination(v6, pod.clone())).await.unwrap();
        let found: Vec<_> = ipvs.destinations(v6).map_ok(|destination| destination.object).try_collect().await.unwrap();
        assert_eq!(found, [pod]);

        let web = services[0].target;
        let mut server = Destination::new("127.0.0.1:8080".parse().unwrap());
        (server.weight, server.connections_max, server.connections_again) = (3, 100, 50);
        ipvs.change(Change::AddDestination(web, server.clone())).await.unwrap();
        server.weight = 0;
        ipvs.change(Change::SetDestination(web, server.clone())).await.unwrap();
        let found: Vec<_> = ipvs.destinations(web).try_collect().await.unwrap();
        // The kernel detects that the address is local.
        assert_eq!(found[0].object, Destination { forward: found[0].object.forward, ..server.clone() });
        assert!(matches!(found[0].object.forward, Forward::Masquerade | Forward::Local));
        ipvs.change(Change::DeleteDestination(web, server.address)).await.unwrap();
        assert!(ipvs.destinations(web).next().await.is_none());
        ipvs.change(Change::Flush).await.unwrap();
        assert!(ipvs.services().next().await.is_none());
    });
}

#[test]
fn every_scheduler_that_the_kernel_has_reads_back() {
    in_guest(async |mut ipvs| {
        let modules = Command::new("find").args(["/lib/modules", "-name", "ip_vs_*.ko"]).output().unwrap().stdout;
        let modules = String::from_utf8(modules).unwrap();
        let mut taken = Vec::new();
        for (scheduler, host) in Scheduler::all().zip(1..) {
            let service = Service::new(tcp(&format!("10.96.0.{host}:80")), scheduler);
            match ipvs.change(Change::AddService(service.clone())).await {
                Ok(()) => taken.push(service),
                Err(Error::Refused(refusal)) if refusal.reason == Reason::NoScheduler => {
                    println!("{refusal}");
                    assert!(!modules.contains(&format!("/ip_vs_{}.ko", service.scheduler)), "{refusal}");
                }
                Err(error) => panic!("{error}"),
            }
        }
        assert_eq!(listed(&mut ipvs).await, taken);
    });
}

#[test]
fn what_the_kernel_refuses_has_a_reason() {
    in_guest(async |mut ipvs| {
        let web = tcp("10.96.0.1:80");
        let add = Change::AddService(Service::new(web, Scheduler::RoundRobin));
        let server = Destination::new("127.0.0.1:8080".parse().unwrap());
        ipvs.change(add.clone()).await.unwrap();
        let backwards = Destination { connections_max: 1, connections_again: 2, ..server.clone() };
        let other_family = Destination::new("[::1]:80".parse().unwrap());
        let unknown = Service::new(tcp("10.96.0.2:80"), Scheduler::Other("nosuch".to_owned()));
        for (change, reason) in [
            (add, Reason::Exists),
            (Change::AddService(unknown), Reason::NoScheduler),
            (Change::DeleteService(tcp("10.96.0.9:80")), Reason::NoService),
            (Change::AddDestination(tcp("10.96.0.9:80"), server.clone()), Reason::NoService),
            (Change::DeleteDestination(web, server.address), Reason::NoDestination),
            (Change::AddDestination(web, backwards), Reason::OutOfRange),
            (Change::AddDestination(web, other_family), Reason::Invalid),
        ] {
            match ipvs.change(change.clone()).await {
                Err(Error::Refused(refusal)) => assert_eq!(refusal.reason, reason, "{refusal}"),
                other => panic!("{change}: {other:?}"),
            }
        }
    });
}

#[test]
fn many_changes_go_at_once_and_one_that_is_refused_stops_none() {
    in_guest(async |mut ipvs| {
        let target = |n: u32| tcp(&format!("10.96.{}.{}:80", n / 250, n % 250 + 1));
        let mut changes: Vec<Change> =
            (0..1000).map(|n| Change::AddService(Service::new(target(n), Scheduler::RoundRobin))).collect();
        changes.insert(500, Change::DeleteService(tcp("10.97.0.1:80")));
        let refused = ipvs.change_all(&changes).await.unwrap();
        assert_eq!(
            refused.iter().map(|(at, refusal)| (*at, refusal.reason)).collect::<Vec<_>>(),
            [(500, Reason::NoService)]
        );
        // A list that is dropped halfway does not disturb the next call.
        assert!(ipvs.services().next().await.unwrap().is_ok());
        assert_eq!(ipvs.services().map(Result::unwrap).count().await, 1000);
    });
}

#[test]
fn settings_are_the_ones_that_were_set() {
    in_guest(async |mut ipvs| {
        assert!(ipvs.version().await.unwrap().major >= 1);
        let timeouts = Timeouts { tcp_seconds: 600, tcp_fin_seconds: 60, udp_seconds: 30 };
        ipvs.change(Change::SetTimeouts(timeouts)).await.unwrap();
        ipvs.change(Change::SetTimeouts(Timeouts { udp_seconds: 40, ..Timeouts::default() })).await.unwrap();
        assert_eq!(ipvs.timeouts().await.unwrap(), Timeouts { udp_seconds: 40, ..timeouts });
        let missing = Daemon { part: Part::Backup, interface: "nosuch0".to_owned(), sync_id: 1 };
        match ipvs.change(Change::StartDaemon(missing)).await {
            Err(Error::Refused(refusal)) => assert_eq!(refusal.reason, Reason::NoInterface, "{refusal}"),
            other => panic!("{other:?}"),
        }
        assert!(ipvs.daemons().next().await.is_none());
    });
}
