//! A large cluster in one process: thousands of hollow nodes with their leases and statuses, and pods from Deployments.

use std::time::{Duration, Instant};

use crate::{
    server::Server,
    workloads::{REPLICAS, deployment},
};

/// Two renewals of each lease.
const IDLE: Duration = Duration::from_secs(20);
/// Between two looks at the server's memory.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(10);
const SYNCS: &str = "etcd_disk_wal_fsync_duration_seconds_count";

#[derive(clap::Args)]
#[group(id = "large")]
#[command(next_help_heading = "Large cluster")]
pub struct Flags {
    /// Nodes of the large cluster
    #[arg(long, value_name = "N", default_value_t = 5000)]
    hollow_nodes: usize,
    /// Its Deployments of 1,000 pods each
    #[arg(long, value_name = "N", default_value_t = 150)]
    deployments: i32,
}

pub async fn run(&Flags { hollow_nodes, deployments }: &Flags) {
    let began = Instant::now();
    // Each node gets 256 addresses.
    let server = Server::with_hollow_nodes(hollow_nodes, &["--pod-cidr=100.64.0.0/10"]).await;
    report(&server, &format!("{hollow_nodes} nodes"), began).await;

    let began = Instant::now();
    for number in 1..=deployments {
        deployment(&server, &format!("web-{number}")).await;
        if number % 10 == 0 {
            println!(
                "{} pods: {:.0} s, RSS {:.0} MiB",
                number * REPLICAS,
                began.elapsed().as_secs_f64(),
                server.rss_mib()
            );
        }
    }
    report(&server, &format!("{} pods", deployments * REPLICAS), began).await;
    list_all_pods(&server).await;
}

/// Lists all pods as JSON, without paging, and prints what that takes. The answer is discarded as it arrives.
async fn list_all_pods(server: &Server) {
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
        () = server.get("/api/v1/pods", |chunk| bytes += chunk.len()) => {}
        () = sample => {}
    }
    let seconds = began.elapsed().as_secs_f64();
    let grown = most.max(server.rss_mib()) - before;
    println!("a list of all pods: {bytes} bytes of JSON in {seconds:.1} s; RSS grew by {grown:.0} MiB at most");
}

/// Prints the time since `began`, and what the cluster then takes while nothing changes.
async fn report(server: &Server, what: &str, began: Instant) {
    let seconds = began.elapsed().as_secs_f64();
    let (synced, before) = (server.metric(SYNCS).await, server.cpu_seconds());
    tokio::time::sleep(IDLE).await;
    let load = (server.cpu_seconds() - before) / IDLE.as_secs_f64() * 100.0;
    let syncs = (server.metric(SYNCS).await - synced) / IDLE.as_secs_f64();
    println!(
        "{what}: ready after {seconds:.0} s; then {load:.0} % of a core, {syncs:.0} disk syncs/s, RSS {:.0} MiB",
        server.rss_mib()
    );
}
