//! A large cluster: thousands of hollow nodes with their leases and statuses, and pods from Deployments. The nodes have a
//! process of their own, and all figures are the control plane's.

use std::{
    collections::{BTreeMap, HashMap},
    convert::Infallible,
    sync::OnceLock,
    time::{Duration, Instant},
};

use api_client::{Selection, WatchRequest, WatchSet};
use futures::{
    StreamExt,
    future::{join, join_all},
};
use proto::{
    Kind,
    k8s::{
        apps::v1::Deployment,
        core::v1::{Event, Namespace, Pod, ServiceAccount},
        meta::v1::DeleteOptions,
    },
};
use tests::load::config_map;

use crate::{
    rest::{self, Endpoint},
    rest_nodes,
    server::Server,
    surroundings,
    workloads::{REPLICAS, deployment, new_deployment, rolling_update},
};

/// Between two looks at the server's memory, and between two writes that are timed.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);
const SYNCS: &str = "etcd_disk_wal_fsync_duration_seconds_count";
/// Deployments that are created or deleted at a time.
const CONCURRENT: usize = 3;
/// The namespace of the one-pod Deployments that are timed during the update, and the pause between them.
const OTHER_TENANT: &str = "other-tenant";
const SMALL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(clap::Args)]
#[group(id = "large")]
#[command(next_help_heading = "Large cluster")]
pub struct Flags {
    /// Nodes of the large cluster
    #[arg(long, value_name = "N", default_value_t = 5000)]
    hollow_nodes: usize,
    /// Its masters. CPU time is their sum, memory is the largest one's, and request counts are the first one's
    #[arg(long, value_name = "N", default_value_t = 1)]
    masters: u8,
    /// How many hollow nodes also send the watches, token requests and Events of real nodes
    #[arg(long, value_name = "N", default_value_t = 50, conflicts_with = "light")]
    realistic_nodes: usize,
    /// Omit the Services, the quota, the disruption budgets and the DaemonSet
    #[arg(long)]
    deployments_only: bool,
    /// Its nodes are no kubelets, but requests of the benchmark, which need little memory and few connections
    #[arg(long)]
    light: bool,
    /// Its --node-grace-seconds: nodes renew their Leases four times as often
    #[arg(long, value_name = "SECONDS", default_value_t = rest_nodes::LEASE_SECONDS, value_parser = clap::value_parser!(u16).range(1..))]
    grace_seconds: u16,
    /// Its Deployments of 1,000 pods each
    #[arg(long, value_name = "N", default_value_t = 150)]
    deployments: usize,
    /// How many of them get a rolling update, all at once
    #[arg(long, value_name = "N", default_value_t = 10)]
    updated: usize,
    /// Length of each idle measurement, and of the pause before it
    #[arg(long, value_name = "SECONDS", default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..))]
    idle_seconds: u64,
    /// Time from the deletion of the last pod until the memory is read; with 0 nothing is deleted
    #[arg(long, value_name = "SECONDS", default_value_t = 300)]
    seconds_after: u64,
}

pub async fn run(flags: &Flags) {
    let began = Instant::now();
    let (pod_cidr, grace) = (rest_nodes::POD_CIDR, flags.grace_seconds);
    let settings = [
        &format!("--pod-cidr={pod_cidr}"),
        "--service-cidr=172.20.0.0/16",
        &format!("--node-grace-seconds={grace}"),
        &format!("--masters={}", flags.masters),
    ];
    if flags.light {
        let server = Server::with_hollow_nodes(1, &settings).await;
        let nodes = rest_nodes::start(&Endpoint::of(&server.settings), flags.hollow_nodes, grace).await;
        rest_nodes::beside(nodes, measure(&server, flags, began)).await;
    } else {
        let realistic = format!("--realistic-hollow-nodes={}", flags.realistic_nodes.min(flags.hollow_nodes));
        let settings = [&settings[..], &[realistic.as_str()]].concat();
        measure(&Server::with_hollow_nodes(flags.hollow_nodes, &settings).await, flags, began).await;
    }
}

async fn measure(server: &Server, flags: &Flags, began: Instant) {
    let Flags { hollow_nodes, deployments, updated, seconds_after, .. } = *flags;
    println!("{hollow_nodes} nodes: ready after {:.0} s", began.elapsed().as_secs_f64());
    let idle = Duration::from_secs(flags.idle_seconds);
    let mut without_pods = report_idle(server, idle).await;

    let names: Vec<String> = (0..deployments).map(|number| format!("web-{number}")).collect();
    if !flags.deployments_only {
        let began = Instant::now();
        surroundings::create(server, &names, hollow_nodes).await;
        println!("a DaemonSet: available after {:.0} s", began.elapsed().as_secs_f64());
        without_pods = server.rss_mib();
    }
    let pods = deployments as f64 * f64::from(REPLICAS);
    let (written, used, began) = (writes(server).await, server.cpu_seconds(), Instant::now());
    futures::stream::iter(&names).for_each_concurrent(CONCURRENT, |name| deployment(server, name)).await;
    let (seconds, cpu_ms) = (began.elapsed().as_secs_f64(), (server.cpu_seconds() - used) * 1e3);
    println!(
        "{pods} pods: available after {seconds:.0} s, {:.0} a second, {:.2} CPU-ms each",
        pods / seconds,
        cpu_ms / pods
    );
    let with_pods = report_idle(server, idle).await;
    println!(
        "  {:.1} KiB for each pod; peak RSS {:.0} MiB",
        (with_pods - without_pods) * 1024.0 / pods,
        server.peak_rss_mib()
    );
    for (request, count) in writes(server).await {
        let each = (count - written.get(&request).unwrap_or(&0.0)) / pods;
        if each >= 0.005 {
            println!("  for each pod {each:.2} times {request}");
        }
    }
    list_all_pods(server).await;
    if let Some(names) = names.get(..updated.min(deployments)).filter(|names| !names.is_empty()) {
        update(server, names, flags).await;
    }
    let answers = writes(server).await;
    let refused = answers.iter().filter(|(labels, _)| labels.contains("code=\"429\"")).map(|(_, count)| count);
    let selection = Selection { fields: "reason=NodeNotReady,involvedObject.kind=Node".into(), ..Selection::default() };
    let (lost, _) = server.client.list::<Event>("", selection).await.unwrap();
    let (refused, peak) = (refused.sum::<f64>().abs(), server.peak_rss_mib());
    println!("so far {refused} writes got 429, {} events say NodeNotReady; peak RSS {peak:.0} MiB", lost.len());
    if seconds_after > 0 {
        delete(server, &names).await;
        tokio::time::sleep(Duration::from_secs(seconds_after)).await;
        println!("{seconds_after} s after the last pod is deleted: RSS {:.0} MiB", server.rss_mib());
    }
}

/// The numbers of requests that write, by their labels in the metrics.
async fn writes(server: &Server) -> BTreeMap<String, f64> {
    let metrics = server.metrics().await;
    let rows = metrics.lines().filter_map(|line| line.strip_prefix("apiserver_request_total")?.rsplit_once(' '));
    let is_read =
        |labels: &str| ["GET", "LIST", "WATCH"].iter().any(|verb| labels.contains(&format!("verb=\"{verb}\"")));
    rows.filter(|(labels, _)| !is_read(labels))
        .map(|(labels, count)| (labels.to_owned(), count.parse().unwrap()))
        .collect()
}

/// The startup times of pods.
#[derive(Default)]
struct Starts {
    created_to_bound: Vec<Duration>,
    bound_to_running: Vec<Duration>,
    created_to_running: Vec<Duration>,
}

/// Rolling updates, with the figures of Kubernetes' objectives and the delay for another tenant.
async fn update(server: &Server, names: &[String], flags: &Flags) {
    let mut tenant = Namespace::default();
    tenant.meta_mut().name = OTHER_TENANT.into();
    server.client.create(&tenant).await.unwrap();
    tests::until::<ServiceAccount>(&server.client, OTHER_TENANT, "default", |account| account.is_some()).await;

    let (mut writes, mut starts, mut small) = (Vec::new(), Starts::default(), Vec::new());
    let (took, used, began) = (OnceLock::<f64>::new(), server.cpu_seconds(), Instant::now());
    let updates = async {
        join_all(names.iter().map(|name| rolling_update(server, name))).await;
        *took.get_or_init(|| began.elapsed().as_secs_f64())
    };
    let other_tenant = async {
        // Light nodes run only the pods of the default namespace.
        while !flags.light && took.get().is_none() {
            small.push(time_small_deployment(server, &format!("small-{}", small.len())).await);
            tokio::time::sleep(SMALL_INTERVAL).await;
        }
    };
    let (seconds, ()) = tokio::select! {
        biased;
        never = time_starts(server, &mut starts) => match never {},
        never = time_writes(server, &mut writes) => match never {},
        both = join(updates, other_tenant) => both,
    };
    let (pods, cpu_seconds) = (starts.created_to_running.len(), server.cpu_seconds() - used);
    println!("a rolling update of {pods} pods: {seconds:.1} s, {cpu_seconds:.1} CPU-s");
    report_times("a write", writes);
    report_times("a pod, created to running", starts.created_to_running);
    report_times("a pod, created to bound", starts.created_to_bound);
    report_times("a pod, bound to running", starts.bound_to_running);
    report_times("another tenant's one-pod Deployment, created to available", small);
}

fn report_times(what: &str, mut times: Vec<Duration>) {
    times.sort_unstable();
    let Some(longest) = times.last().map(Duration::as_secs_f64) else { return };
    let [p50, p99] = [50, 99].map(|percent| times[times.len() * percent / 100].as_secs_f64());
    println!("  {what}: p50 {p50:.2} s, p99 {p99:.2} s, longest of {} {longest:.2} s", times.len());
}

/// The time from the request that creates a one-pod Deployment until it is available.
async fn time_small_deployment(server: &Server, name: &str) -> Duration {
    let mut small = new_deployment(name);
    small.meta_mut().namespace = OTHER_TENANT.into();
    small.spec.get_or_insert_default().replicas = Some(1);
    let began = Instant::now();
    server.client.create(&small).await.unwrap();
    tests::until::<Deployment>(&server.client, OTHER_TENANT, name, |small| {
        small.and_then(|small| small.status.as_ref()).is_some_and(|status| status.available_replicas == 1)
    })
    .await;
    let took = began.elapsed();
    server.client.delete::<Deployment>(OTHER_TENANT, name, DeleteOptions::default()).await.unwrap();
    took
}

async fn time_writes(server: &Server, times: &mut Vec<Duration>) -> Infallible {
    loop {
        let sent = Instant::now();
        server.client.create(&config_map(&format!("timed-{}", times.len()))).await.unwrap();
        times.push(sent.elapsed());
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
}

/// From the first event of each updated pod to the first in which it runs.
async fn time_starts(server: &Server, starts: &mut Starts) -> Infallible {
    let selection = Some(Selection { labels: "version=2".into(), ..Selection::default() });
    // Without a list, which would take seconds.
    let from_revision = server.client.list::<Deployment>("default", Selection::default()).await.unwrap().1;
    let target = Some(api_client::target::<Pod>("default", ""));
    let sets = vec![WatchSet { target, selection, from_revision, ..WatchSet::default() }];
    let mut changes = server.client.watch(WatchRequest { sets }).await.unwrap();
    // When each pod was created and bound; `None` once it runs.
    let mut starting = HashMap::<String, Option<(Instant, Option<Instant>)>>::new();
    loop {
        let response = changes.next().await.expect("the watch does not end").unwrap();
        for object in response.events.into_iter().filter_map(|event| event.object) {
            let pod: Pod = object.decode_as().unwrap();
            let now = Instant::now();
            let seen = starting.entry(pod.meta().uid.clone()).or_insert(Some((now, None)));
            let Some((created, bound)) = seen else { continue };
            if model::pod::spec(&pod).node_name.is_empty() {
                continue;
            }
            let bound = *bound.get_or_insert(now);
            if pod.status.is_some_and(|status| status.phase == "Running") {
                starts.created_to_bound.push(bound - *created);
                starts.bound_to_running.push(now - bound);
                starts.created_to_running.push(now - *created);
                *seen = None;
            }
        }
    }
}

async fn delete(server: &Server, names: &[String]) {
    let began = Instant::now();
    let delete = async |name: &String| {
        let options = DeleteOptions { propagation_policy: Some("Foreground".into()), ..DeleteOptions::default() };
        server.client.delete::<Deployment>("default", name, options).await.unwrap();
        tests::until::<Deployment>(&server.client, "default", name, |deployment| deployment.is_none()).await;
    };
    futures::stream::iter(names).for_each_concurrent(CONCURRENT, &delete).await;
    println!("all pods deleted after {:.0} s", began.elapsed().as_secs_f64());
}

/// Lists all pods as JSON, without paging, and prints what that takes. The answer is discarded as it arrives.
async fn list_all_pods(server: &Server) {
    let rest = server.rest().await;
    let (before, began) = (server.rss_mib(), Instant::now());
    let (mut bytes, mut most) = (0_usize, before);
    let mut ticks = tokio::time::interval(SAMPLE_INTERVAL);
    let sample = async {
        loop {
            ticks.tick().await;
            most = most.max(server.rss_mib());
        }
    };
    tokio::select! {
        () = rest.read("/api/v1/pods", rest::JSON, |chunk| bytes += chunk.len()) => {}
        () = sample => {}
    }
    let seconds = began.elapsed().as_secs_f64();
    let grown = most.max(server.rss_mib()) - before;
    println!("a list of all pods: {bytes} bytes of JSON in {seconds:.1} s; RSS grew by {grown:.0} MiB at most");
}

/// Prints what the control plane takes while nothing changes. Returns its memory in MiB.
async fn report_idle(server: &Server, idle: Duration) -> f64 {
    // The last events are written, and what was needed for a moment is freed.
    tokio::time::sleep(idle).await;
    let (synced, before) = (server.metric(SYNCS).await, server.cpu_seconds());
    tokio::time::sleep(idle).await;
    let load = (server.cpu_seconds() - before) / idle.as_secs_f64() * 100.0;
    let syncs = (server.metric(SYNCS).await - synced) / idle.as_secs_f64();
    let memory = server.rss_mib();
    println!("  then {load:.1} % of a core, {syncs:.0} disk syncs/s, RSS {memory:.0} MiB");
    memory
}
