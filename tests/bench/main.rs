//! Benchmarks of the control plane: `tests/bench/run [BENCHMARK]... [--runs N]`
//!
//! Each figure is the median of five runs, each on a new cluster of one `forestay up` process from `bin/`. A slow
//! result is no failure. `docs/reference/benchmarks.md` has the results.
#![allow(clippy::unwrap_used)]

// It links the whole server, which the benchmarks do not need.
#[cfg(test)]
mod allocations;
mod creates;
mod extensions;
mod headline;
mod history;
mod large;
mod latency;
mod lines;
mod placements;
mod pod;
mod rest;
mod rest_nodes;
mod rest_setup;
mod scheduler;
mod server;
mod statistics;
mod statuses;
mod surroundings;
mod training;
mod watchers;
mod workloads;

use std::{num::NonZeroUsize, time::Duration};

use clap::{Parser, ValueEnum};
use server::{NodeMode, Server};
use statistics::median;

#[derive(Clone, Copy, ValueEnum)]
enum Benchmark {
    Lines,
    Headline,
    Start,
    Idle,
    Pod,
    Creates,
    Statuses,
    History,
    Crowd,
    Watchers,
    Workloads,
    Extensions,
    Scheduler,
    Latency,
    Large,
    Training,
}

/// Measure the control plane
#[derive(Parser)]
struct Flags {
    /// What to measure [default: all]
    benchmarks: Vec<Benchmark>,
    /// Runs, of which each figure is the median
    #[arg(long, default_value = "5")]
    runs: NonZeroUsize,
    #[command(flatten)]
    headline: headline::Flags,
    #[command(flatten)]
    scheduler: scheduler::Flags,
    #[command(flatten)]
    large: large::Flags,
}

#[tokio::main]
async fn main() {
    let flags = Flags::parse();
    let runs = flags.runs.get();
    let wanted = if flags.benchmarks.is_empty() { Benchmark::value_variants() } else { &flags.benchmarks };
    for benchmark in wanted {
        match benchmark {
            Benchmark::Lines => lines::print(),
            Benchmark::Headline => headline::run(runs, &flags.headline),
            Benchmark::Training => training::run().await,
            Benchmark::Start => start(runs).await,
            Benchmark::Idle => idle(runs).await,
            Benchmark::Pod => pod::run(runs).await,
            Benchmark::Creates => creates::run(runs).await,
            Benchmark::Statuses => statuses::run(runs).await,
            Benchmark::History => history::run(runs).await,
            Benchmark::Crowd => crowd(runs).await,
            Benchmark::Watchers => watchers::run(runs).await,
            Benchmark::Workloads => workloads::run(runs).await,
            Benchmark::Extensions => extensions::run(runs).await,
            Benchmark::Scheduler => scheduler::run(runs, &flags.scheduler).await,
            Benchmark::Latency => latency::run(runs, &flags.scheduler).await,
            Benchmark::Large => large::run(&flags.large).await,
        }
    }
}

/// Time from process start to the API server's first response, and to a Ready node.
async fn start(runs: usize) {
    let (mut answers, mut ready) = (Vec::new(), Vec::new());
    for _ in 0..runs {
        let server = Server::start(NodeMode::Real, &[]).await;
        answers.push(server.answers_after.as_secs_f64() * 1e3);
        ready.push(server.ready_after.as_secs_f64() * 1e3);
    }
    println!("start to the API's first answer: {:.0} ms", median(&mut answers));
    println!("start to a Ready node: {:.0} ms", median(&mut ready));
}

/// Memory and CPU time of an idle cluster, over a minute that begins ten seconds after its start.
async fn idle(runs: usize) {
    let (mut memory, mut load) = (Vec::new(), Vec::new());
    for _ in 0..runs {
        let server = Server::start(NodeMode::Real, &[]).await;
        tokio::time::sleep(Duration::from_secs(10)).await;
        let before = server.cpu_seconds();
        tokio::time::sleep(Duration::from_secs(60)).await;
        load.push((server.cpu_seconds() - before) / 60.0 * 100.0);
        memory.push(server.rss_mib());
    }
    println!("idle: RSS {:.0} MiB, {:.2} % of a core", median(&mut memory), median(&mut load));
}

/// 3,000 pods on hollow nodes: the time until all run, and the control plane's memory then.
async fn crowd(runs: usize) {
    let (mut memory, mut peak, mut seconds) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..runs {
        let server = Server::with_hollow_nodes(30, &[]).await;
        seconds.push(creates::until_all_run(&server, 3000).await.as_secs_f64());
        memory.push(server.rss_mib());
        peak.push(server.peak_rss_mib());
    }
    println!(
        "3,000 pods on 30 hollow nodes: running after {:.1} s, RSS {:.0} MiB (peak {:.0} MiB)",
        median(&mut seconds),
        median(&mut memory),
        median(&mut peak)
    );
}
