//! Leader election against the fake API server.
#![allow(clippy::result_large_err)]

use std::time::Duration;

use api_client::error::failure;
use client_testing::{FakeApi, Logs};
use controller_runtime::{
    leader_election::{Elector, Options},
    metrics,
};
use eventually::eventually;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::k8s::coordination::v1::Lease;

#[tokio::test]
async fn one_candidate_leads_and_hands_over_when_it_leaves() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, first, second) = (Tasks::new(), Shutdown::new(), Shutdown::new());
    let options = |identity: &str| Options {
        renew_period: Duration::from_millis(20),
        retry_period: Duration::from_millis(20),
        ..Options::new("kube-system", "controllers", identity)
    };
    let term = Elector::new(client.clone(), options("a")).lead(&tasks, first.clone()).await.unwrap();
    let waiting = tokio::spawn({
        let (client, tasks, second, options) = (client.clone(), tasks.clone(), second.clone(), options("b"));
        async move { Elector::new(client, options).lead(&tasks, second).await }
    });
    assert!(!term.over().is_triggered() && !waiting.is_finished());
    assert!(metrics::text().contains("leader_election_master_status{name=\"controllers\"}"));
    assert!(metrics::text().contains("rest_client_requests_total{code=\"201\",method=\"POST\"}"));
    first.trigger();
    // Asked to stop, but still at work: the lease is kept.
    let renewed = || fake.get::<Lease>("kube-system", "controllers").unwrap().spec.unwrap().renew_time;
    for _ in 0..3 {
        let before = renewed();
        fake.until("the lease is renewed", |_| renewed() != before).await;
    }
    assert!(term.over().is_triggered() && !waiting.is_finished());
    drop(term);
    let term = tokio::time::timeout(Duration::from_secs(20), waiting).await.unwrap().unwrap().unwrap();
    assert!(!term.over().is_triggered());
    second.trigger();
}

#[tokio::test]
async fn a_leader_that_falls_silent_is_followed_within_its_leases_duration() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let options = |identity: &str| Options {
        lease_duration: Duration::from_millis(300),
        renew_deadline: Duration::from_millis(200),
        renew_period: Duration::from_millis(50),
        retry_period: Duration::from_millis(20),
        ..Options::new("kube-system", "controllers", identity)
    };
    let term = Elector::new(client.clone(), options("a")).lead(&tasks, shutdown.clone()).await.unwrap();
    fake.refuse(|_, _, object| match object.and_then(|object| object.decode_as::<Lease>().ok()?.spec) {
        Some(spec) if spec.holder_identity.as_deref() != Some("b") => Err(failure(503, "Unavailable", "cut off")),
        _ => Ok(()),
    });
    let follower = Elector::new(client.clone(), options("b")).lead(&tasks, shutdown.clone());
    let (_, successor) = tokio::join!(term.over().triggered(), follower);
    assert!(!successor.unwrap().over().is_triggered());
    shutdown.trigger();
}

#[tokio::test]
async fn a_leader_that_has_lost_its_lease_begins_a_new_term_with_a_longer_one() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let options = Options {
        renew_deadline: Duration::from_millis(500),
        renew_period: Duration::from_millis(50),
        retry_period: Duration::from_millis(20),
        ..Options::new("kube-system", "controllers", "a")
    };
    let lead = || Elector::new(client.clone(), options.clone()).lead(&tasks, shutdown.clone());
    let lost = lead().await.unwrap();
    let first = fake.get::<Lease>("kube-system", "controllers").unwrap().spec.unwrap();
    fake.refuse(|_, _, _| Err(failure(503, "Unavailable", "overloaded")));
    lost.over().triggered().await;
    fake.refuse_nothing();
    let _term = lead().await.unwrap();
    let second = fake.get::<Lease>("kube-system", "controllers").unwrap().spec.unwrap();
    assert_eq!(second.lease_duration_seconds, Some(18));
    assert_ne!(second.acquire_time, first.acquire_time);
    shutdown.trigger();
}

#[tokio::test]
async fn a_leader_acquires_its_lease_again_to_fence_its_own_writes() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let options =
        Options { retry_period: Duration::from_millis(20), ..Options::new("kube-system", "kube-scheduler", "a") };
    let term = Elector::new(client.clone(), options).lead(&tasks, shutdown.clone()).await.unwrap();
    let spec = || fake.get::<Lease>("kube-system", "kube-scheduler").unwrap().spec.unwrap();
    for _ in 0..2 {
        let before = spec();
        term.fenced(client.clone()).fence_earlier_writes().granted().await;
        assert_ne!(spec().acquire_time, before.acquire_time);
        assert_eq!(spec().lease_transitions, before.lease_transitions);
    }
    assert!(!term.over().is_triggered());
    shutdown.trigger();
}

#[tokio::test]
async fn a_candidate_learns_of_a_release_with_or_without_a_watch() {
    for may_watch in [true, false] {
        let (client, fake) = FakeApi::start().await;
        let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
        let options = |identity: &str| Options {
            lease_duration: Duration::from_secs(900),
            renew_deadline: Duration::from_secs(600),
            renew_period: Duration::from_secs(300),
            retry_period: Duration::from_millis(20),
            ..Options::new("kube-system", "watched", identity)
        };
        if !may_watch {
            fake.forbid_watching("watched");
        }
        let logs = Logs::capture("controller_runtime=debug");
        let term = Elector::new(client.clone(), options("a")).lead(&tasks, shutdown.clone()).await.unwrap();
        let release = async {
            if may_watch {
                eventually("the candidate watches", || async { fake.watched_sets().pop() }).await;
            } else {
                logs.until("cannot watch the lease").await;
            }
            drop(term);
        };
        let candidate = Elector::new(client, options("b")).lead(&tasks, shutdown.clone());
        let (successor, ()) = tokio::join!(tokio::time::timeout(Duration::from_secs(60), candidate), release);
        assert!(successor.unwrap().is_some());
        shutdown.trigger();
    }
}
