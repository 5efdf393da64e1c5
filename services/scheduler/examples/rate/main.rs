//! Scheduling decisions per second of CPU time without an API server, for the workloads of kube-scheduler's performance suite:
//!
//!     cargo run --release -p scheduler --example rate [WORKLOAD]... [NODES]...
#![allow(clippy::unwrap_used, reason = "the workloads are written here")]

mod workloads;

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use proto::k8s::core::v1::Pod;
use scheduler::{
    cache::ClusterCache,
    preemption::{self, Budget, Preemption},
    requirements::PodRequirements,
    schedule::{Decision, FitError, NodeSample, schedule},
};
use workloads::{NAMESPACES, SERVICE, WORKLOADS, Workload, node};

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let sizes: Vec<usize> = arguments.iter().filter_map(|argument| argument.parse().ok()).collect();
    let names: Vec<&String> = arguments.iter().filter(|argument| argument.parse::<usize>().is_err()).collect();
    println!(
        "{:<36} {:>6} {:>8} {:>8} {:>10} {:>10} {:>10}",
        "workload", "nodes", "pods", "placed", "pods/s", "p50", "p99"
    );
    let is_chosen = |workload: &&Workload| names.is_empty() || names.iter().any(|name| *name == workload.name);
    for workload in WORKLOADS.iter().filter(is_chosen) {
        for nodes in if sizes.is_empty() { vec![500, 5000] } else { sizes.clone() } {
            run(workload, nodes);
        }
    }
}

fn run(workload: &Workload, nodes: usize) {
    let mut cluster = Cluster::new(nodes, workload.zones);
    for pods in (workload.before)(nodes) {
        pods.all().iter().for_each(|pod| _ = cluster.place(pod));
    }
    let pods = (workload.measured)(nodes).all();
    let (every, others) = workload.between.map_or((usize::MAX, Vec::new()), |(every, between)| {
        let mut between = between();
        between.count = pods.len() / every;
        (every, between.all())
    });
    let mut others = others.iter();
    let (mut placed, mut times) = (0, Vec::with_capacity(pods.len()));
    let began = cpu_time();
    for (at, pod) in pods.iter().enumerate() {
        if at % every == every - 1 {
            others.next().map(|other| cluster.place(other));
        }
        let start = Instant::now();
        placed += usize::from(cluster.place(pod));
        times.push(start.elapsed());
    }
    let took = cpu_time() - began;
    times.sort();
    let percentile = |percent: usize| -> Duration { times[(times.len() * percent / 100).min(times.len() - 1)] };
    let rate = pods.len() as f64 / took.as_secs_f64();
    println!(
        "{:<36} {nodes:>6} {:>8} {placed:>8} {rate:>10.0} {:>10.1?} {:>10.1?}",
        workload.name,
        pods.len(),
        percentile(50),
        percentile(99)
    );
}

/// How long this thread has run. Unlike the time of day, that does not depend on what else the machine does.
fn cpu_time() -> Duration {
    let times = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    Duration::from_nanos(times.split(' ').next().unwrap().parse().unwrap())
}

struct Cluster {
    cache: ClusterCache,
    budgets: Arc<[Budget]>,
    start: usize,
}

impl Cluster {
    fn new(nodes: usize, zones: usize) -> Self {
        let mut cache = ClusterCache::default();
        for namespace in NAMESPACES {
            cache.observe_namespace(namespace, Some(&BTreeMap::new()));
        }
        let selector = BTreeMap::from([(SERVICE.0.to_owned(), SERVICE.1.to_owned())]);
        cache.observe_service("service-ns", "service", Some(&selector));
        for n in 0..nodes {
            cache.observe_node(&node(n, zones));
        }
        Self { cache, budgets: Arc::default(), start: 0 }
    }

    /// Returns whether the pod got a node, after evictions if need be.
    fn place(&mut self, pod: &Pod) -> bool {
        let pod = self.cache.share_template(PodRequirements::of(pod));
        let error = match self.schedule(&pod) {
            Ok(()) => return true,
            Err(error) => error,
        };
        let preemption = preemption::plan(&self.cache, &pod, &error, &self.budgets, self.start);
        let Preemption::Evict { node, victims } = preemption else { return false };
        self.cache.nominations.nominate(&pod, &node);
        victims.iter().for_each(|victim| _ = self.cache.remove_pod(&victim.key));
        self.schedule(&pod).is_ok()
    }

    fn schedule(&mut self, pod: &PodRequirements) -> Result<(), FitError> {
        match schedule(&self.cache, pod, NodeSample { start: self.start, ..NodeSample::default() }) {
            Decision::Bind { node, examined } => {
                self.start = (self.start + examined + 1) % self.cache.nodes().len();
                self.cache.assume(pod, &node);
                Ok(())
            }
            Decision::Unschedulable(error) => Err(error),
        }
    }
}
