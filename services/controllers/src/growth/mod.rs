//! Growth tests: one change must cause the same number of cache reads among 100 and among 1,000 objects.
//!
//! All controllers run, but only one key is reconciled at a time and delayed keys never become due, so the counts are exact.

mod attachments;
mod claims;
mod evictions;
mod load_balancers;
mod selectors;
mod workloads;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use client_testing::FakeApi;
use controller_runtime::{Key, Running, leader_election::Term};
use process_runtime::{
    clock::Manual,
    shutdown::{Shutdown, Tasks},
};
use proto::k8s::core::v1::{Node, NodeCondition};

use crate::{
    Options,
    catalog::Catalog,
    discovery::ResourceChanges,
    run::manager,
    testing::{named, now},
};

const SIZES: [usize; 2] = [100, 1000];
const RECONCILES_MAX: usize = 100_000;

/// Cache reads by controller, including those of the listeners that its writes trigger.
type Reads = BTreeMap<&'static str, u64>;

struct Change {
    name: &'static str,
    apply: fn(&FakeApi, usize),
    wakes: Option<(&'static str, Key)>,
    reads_per_object: u64,
}

impl Change {
    /// `apply` receives the number of objects.
    fn new(name: &'static str, apply: fn(&FakeApi, usize)) -> Self {
        Self { name, apply, wakes: None, reads_per_object: 0 }
    }

    /// Also enqueues a key, as a timer would.
    fn waking(self, controller: &'static str, namespace: &str, name: &str) -> Self {
        Self { wakes: Some((controller, Key::new(namespace, name))), ..self }
    }

    /// Allows this many reads for each additional object.
    fn affecting_all(self, reads_per_object: u64) -> Self {
        Self { reads_per_object, ..self }
    }
}

/// Applies the changes in order to a cluster of each size. Returns the reads of each change in the larger one.
async fn assert_constant(populate: fn(&FakeApi, usize), changes: &[Change]) -> Vec<u64> {
    assert_constant_with(|_| {}, populate, changes).await
}

async fn assert_constant_with(
    configure: fn(&mut Options),
    populate: fn(&FakeApi, usize),
    changes: &[Change],
) -> Vec<u64> {
    let small = measure(configure, populate, changes, SIZES[0]).await;
    let large = measure(configure, populate, changes, SIZES[1]).await;
    let total = |reads: &Reads| reads.values().sum::<u64>();
    let mut growing = Vec::new();
    for ((change, small), large) in changes.iter().zip(&small).zip(&large) {
        println!("{}: {} and {} reads", change.name, total(small), total(large));
        if total(large).abs_diff(total(small)) > change.reads_per_object * u64::try_from(SIZES[1] - SIZES[0]).unwrap() {
            growing.push(format!("{}:\n  {small:?}\n  {large:?}", change.name));
        }
    }
    assert!(growing.is_empty(), "reads differ among {SIZES:?} objects:\n{}", growing.join("\n"));
    large.iter().map(total).collect()
}

async fn measure(
    configure: fn(&mut Options),
    populate: fn(&FakeApi, usize),
    changes: &[Change],
    size: usize,
) -> Vec<Reads> {
    let mut options = Options {
        clock: Arc::new(Manual::at(now())),
        node_monitor_grace: Duration::from_secs(365 * 24 * 3600),
        pod_cidr: ipnet::Ipv4Net::new_assert([10, 0, 0, 0].into(), 8).into(),
        ..Options::default()
    };
    configure(&mut options);
    let (client, fake) = FakeApi::start_with_clock(options.clock.clone()).await;
    populate(&fake, size);
    let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
    let catalog = Arc::new(Catalog::new(client.resources().await.unwrap()));
    let manager = manager(&options, &catalog, &ResourceChanges::default(), &client, &Term::endless(&shutdown)).unwrap();
    let running = manager.start_paused("test", &tasks, shutdown.clone());
    settle(&running, &fake).await;
    let mut measured = Vec::new();
    for change in changes {
        (change.apply)(&fake, size);
        if let Some((controller, key)) = &change.wakes {
            running.queue(controller).unwrap().add(key.clone());
        }
        measured.push(settle(&running, &fake).await);
    }
    shutdown.trigger();
    tasks.join(Duration::from_secs(10)).await;
    measured
}

/// Reconciles until all queues are empty.
async fn settle(running: &Running, fake: &FakeApi) -> Reads {
    let (mut reads, mut reader, mut before) = (Reads::new(), "listeners", running.caches().reads());
    for _ in 0..RECONCILES_MAX {
        running.caches().reached(fake.revision()).await;
        let after = running.caches().reads();
        *reads.entry(reader).or_default() += after - std::mem::replace(&mut before, after);
        let Some(controller) = running.reconcile_next().await else { return reads };
        reader = controller;
    }
    panic!("the controllers do not settle: {reads:?}");
}

fn ready_node(number: usize) -> Node {
    let mut node: Node = named(&format!("n{number}"));
    let spec = node.spec.get_or_insert_default();
    spec.pod_cidr = format!("10.{}.{}.0/24", number / 256, number % 256);
    spec.pod_cidrs = vec![spec.pod_cidr.clone()];
    let ready = NodeCondition { r#type: "Ready".into(), status: "True".into(), ..NodeCondition::default() };
    node.status.get_or_insert_default().conditions.push(ready);
    node
}
