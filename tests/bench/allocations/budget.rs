//! The budgets of single API requests, including the work of the store, the caches, the controllers and the scheduler.
//!
//! A request is counted until all threads are idle again. Timers add to some counts, more often on a loaded machine, so the budgets
//! apply to the median. With `ALLOCATION_SITES=N`, the test also prints the allocations by their N innermost functions.

use std::{
    backtrace::Backtrace,
    collections::BTreeMap,
    fs,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use proto::{
    Kind, conversions,
    k8s::{
        coordination::v1::Lease,
        core::v1::{Binding, ObjectReference, Pod, ServiceAccount},
        meta::v1::ObjectMeta,
    },
};
use tests::eventually;

use super::{CALLS, IS_CLIENT, IS_COUNTING, with_control_plane};
use crate::{rest::Endpoint, rest_nodes, rest_setup};

const ROUNDS: usize = 45;
const MEDIAN: usize = ROUNDS / 2;
/// Conversions are full decodes and encodes.
const COUNTS: [&str; 3] = ["conversions", "largest-allocation", "allocations"];
/// A call site is not named after the functions of these crates.
const LIBRARIES: [&str; 10] =
    ["alloc", "bench", "bytes", "core", "futures", "hashbrown", "prost", "proto::generated", "std", "__rust"];

static LARGEST: AtomicUsize = AtomicUsize::new(0);
/// The size and stack of each allocation, while call sites are recorded.
static STACKS: Mutex<Option<Vec<(usize, Backtrace)>>> = Mutex::new(None);

/// Called by the allocator.
pub(super) fn record(bytes: usize) {
    LARGEST.fetch_max(bytes, Relaxed);
    if let Ok(Some(stacks)) = STACKS.lock().as_deref_mut() {
        IS_CLIENT.set(true);
        stacks.push((bytes, Backtrace::force_capture()));
        IS_CLIENT.set(false);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn requests_stay_within_their_budgets() {
    // As in the binary: spans allocate only if there is a subscriber.
    process_runtime::telemetry::init(0);
    apiserver::disable_splice_verification();
    with_control_plane(send_requests).await;
}

async fn send_requests(endpoint: Endpoint) {
    let rest = endpoint.connect().await.unwrap();
    eventually("the controllers work", || rest.get::<ServiceAccount>("default", "default")).await;
    eventually("the scheduler works", || rest.get::<Lease>("kube-system", "kube-scheduler")).await;
    let _node = rest_nodes::start(&endpoint, 1, rest_nodes::LEASE_SECONDS).await;
    let namespace = rest_setup::create_namespace(&rest, "counted").await;
    let mut lease = rest_nodes::create_lease(&rest, "counted", rest_nodes::LEASE_SECONDS).await;
    let node = rest.as_node("counted");
    let site_depth = std::env::var("ALLOCATION_SITES").ok().map(|depth| depth.parse().unwrap());
    let mut samples = Samples { site_depth, by_request: BTreeMap::new() };

    IS_COUNTING.store(true, Relaxed);
    for round in 0..ROUNDS {
        // As when a pod starts, its writes follow each other before the caches drop the decoded form.
        let replica = pod(&namespace, round, "web");
        samples.add("pod.create", Pod::ARM, rest.create(&replica)).await;
        samples.add("pod.bind", Pod::ARM, rest.bind(&binding(&replica))).await;
        let mut bound: Pod =
            samples.add("pod.get", Pod::ARM, rest.get(&namespace, &replica.meta().name)).await.unwrap();
        assert!(bound.encode_vec().len() >= 1000);
        rest_nodes::set_running(&mut bound);
        samples.add("pod.status", Pod::ARM, rest.update(&bound, "/status")).await.unwrap();

        let unique = pod(&namespace, ROUNDS + round, &format!("web-{round}"));
        samples.add("pod.create-unique", Pod::ARM, rest.create(&unique)).await;
        samples.add("lease.renew", Lease::ARM, rest_nodes::renew(&node, &mut lease)).await;
    }
    IS_COUNTING.store(false, Relaxed);

    let counts = samples.into_counts();
    budgets::check(&counts.iter().map(|(name, count)| (name.as_str(), *count)).collect::<Vec<_>>());
}

/// It has about 1,000 bytes once it is stored.
fn pod(namespace: &str, number: usize, app: &str) -> Pod {
    let mut pod = rest_setup::pod(namespace, number);
    pod.meta_mut().labels.insert("app".to_owned(), app.to_owned());
    let resources = pod.spec.get_or_insert_default().containers[0].resources.get_or_insert_default();
    resources.requests.insert("cpu".to_owned(), "10m".parse().unwrap());
    pod
}

fn binding(pod: &Pod) -> Binding {
    let ObjectMeta { name, namespace, .. } = pod.meta().clone();
    Binding {
        metadata: Some(ObjectMeta { name, namespace, ..ObjectMeta::default() }),
        target: Some(ObjectReference { kind: "Node".into(), name: "node-0".into(), ..ObjectReference::default() }),
    }
}

struct Samples {
    site_depth: Option<usize>,
    by_request: BTreeMap<&'static str, Vec<Sample>>,
}

struct Sample {
    /// In the order of [`COUNTS`].
    counts: [u64; 3],
    stacks: Vec<(usize, Backtrace)>,
}

impl Samples {
    /// Counts one request for an object of the kind `arm`.
    async fn add<T>(&mut self, name: &'static str, arm: u32, request: impl Future<Output = T>) -> T {
        let converted = || conversions::decodes(arm) + conversions::encodes(arm);
        let before = converted();
        *STACKS.lock().unwrap() = self.site_depth.map(|_| Vec::new());
        let response = request.await;
        until_idle().await;
        let [calls, largest] = [&CALLS, &LARGEST].map(|counter| u64::try_from(counter.swap(0, Relaxed)).unwrap());
        let stacks = STACKS.lock().unwrap().take().unwrap_or_default();
        self.by_request
            .entry(name)
            .or_default()
            .push(Sample { counts: [converted() - before, largest, calls], stacks });
        response
    }

    fn into_counts(self) -> Vec<(String, u64)> {
        let mut counts = Vec::new();
        for (name, mut samples) in self.by_request {
            for (column, count) in COUNTS.iter().enumerate() {
                samples.sort_by_key(|sample| sample.counts[column]);
                counts.push((format!("{name}.{count}"), samples[MEDIAN].counts[column]));
                println!(
                    "samples of {name}.{count}: {:?}",
                    samples.iter().map(|sample| sample.counts[column]).collect::<Vec<_>>()
                );
            }
            if let Some(depth) = self.site_depth {
                print_sites(name, &samples[MEDIAN].stacks, depth);
            }
        }
        counts
    }
}

/// Waits until two scans in a row find no other thread that runs or waits for the disk, and nothing was allocated meanwhile.
async fn until_idle() {
    let busy_threads = || {
        let states = fs::read_dir("/proc/self/task")
            .unwrap()
            .flatten()
            .flat_map(|task| fs::read_to_string(task.path().join("stat")));
        states.filter(|state| state.contains(") R ") || state.contains(") D ")).count()
    };
    loop {
        let calls = CALLS.load(Relaxed);
        tokio::time::sleep(Duration::from_millis(5)).await;
        if busy_threads() <= 1 && busy_threads() <= 1 && CALLS.load(Relaxed) == calls {
            return;
        }
    }
}

fn print_sites(name: &str, stacks: &[(usize, Backtrace)], depth: usize) {
    let mut sites = BTreeMap::<String, Vec<usize>>::new();
    for (bytes, stack) in stacks {
        let stack = stack.to_string();
        let functions = stack.lines().filter_map(|line| Some(line.split_once(": ")?.1.trim_start_matches(['<', '&'])));
        let is_own = |function: &&str| {
            let path = function.split(' ').next().unwrap_or_default();
            path.contains("::") && !LIBRARIES.iter().any(|library| path.starts_with(library))
        };
        let site: Vec<&str> = functions.filter(is_own).take(depth).collect();
        sites.entry(site.join(" <- ")).or_default().push(*bytes);
    }
    println!("{name}: allocations, largest size, call site");
    for (site, sizes) in sites {
        println!("{:4} {:6} {site}", sizes.len(), sizes.iter().max().unwrap());
    }
}
