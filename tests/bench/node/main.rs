//! Benchmarks of a node and its network: `tests/bench/node/run [BENCHMARK]... [--proxy-modes nftables,ipvs]`
//!
//! Each benchmark creates its own networks or machines, and removes them. A slow result is no failure.
//! `docs/reference/benchmarks.md` has the results.
#![allow(clippy::unwrap_used)]

mod clusters;
mod dns;
mod policies;
mod pulls;
mod rules;
mod runtimes;
#[allow(dead_code)]
#[path = "../../../services/proxy/tests/testbed/mod.rs"]
mod testbed;
mod traffic;

use std::{thread, time::Duration};

use clap::{Parser, ValueEnum};
use proxy::Mode;
use vm::{File, Guest, Kernel};

const RUNTIMES: [&str; 4] = ["builtin", "cri", "docker", "stock"];

/// Measure a node and its network
#[derive(Parser)]
struct Flags {
    /// What to measure; everything by default
    #[arg(value_enum)]
    benchmarks: Vec<Benchmark>,
    /// Modes of the proxy to measure. If this kernel has no IPVS, that runs on an emulated machine
    #[arg(long, alias = "carriers", value_enum, value_delimiter = ',', default_values_t = [ProxyMode::Nftables, ProxyMode::Ipvs])]
    proxy_modes: Vec<ProxyMode>,
    /// Runtimes to start pods on; `stock` is the kubelet of Kubernetes that is in PATH, on containerd
    #[arg(long, value_delimiter = ',', default_values = RUNTIMES, value_parser = RUNTIMES)]
    runtimes: Vec<String>,
    /// Number of runs for medians, in the benchmarks that start a cluster
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..))]
    runs: u8,
    /// A tenth of all numbers and times, to check that the benchmarks work
    #[arg(long)]
    short: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Benchmark {
    /// Time to write the rules of all services, and to change one
    Rules,
    /// Time to write many network policies, and to change one; connections of pods with and without policies
    Policies,
    /// Time from a change of endpoints to the first connection to the new one
    Changes,
    /// Connection time and throughput, directly to a pod and through a service
    Paths,
    /// DNS queries per second
    Names,
    /// Memory and CPU time of a node's process with 0, 30 and 110 pods
    Agent,
    /// Time to start one pod and a hundred, and the memory that each costs, on each runtime
    Runtimes,
    /// Time to pull and unpack 500 MB, on the built-in runtime and on containerd
    Pulls,
    /// Time to start 500 pods on the built-in runtime, and the node's idle CPU time with them
    FullNode,
    /// Memory of `forestay up` on the built-in runtime, and the time from its start to a Service that answers
    WholeCluster,
    /// Time to start a cluster of three masters
    Masters,
    /// Time from the loss of a node until its pods run on others
    Loss,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum ProxyMode {
    Nftables,
    Ipvs,
    Iptables,
}

/// All numbers and times, or a tenth of them.
#[derive(Clone, Copy)]
struct Scale {
    short: bool,
}

impl Scale {
    fn count(self, whole: usize) -> usize {
        if self.short { whole.div_ceil(10) } else { whole }
    }

    fn duration(self, whole: Duration) -> Duration {
        if self.short { whole / 10 } else { whole }
    }
}

impl ProxyMode {
    fn to_mode(self) -> Mode {
        match self {
            Self::Nftables => Mode::Nftables,
            Self::Ipvs => Mode::Ipvs,
            Self::Iptables => Mode::Iptables,
        }
    }
}

fn main() {
    let flags = Flags::parse();
    let scale = Scale { short: flags.short };
    let benchmarks =
        if flags.benchmarks.is_empty() { Benchmark::value_variants().to_vec() } else { flags.benchmarks.clone() };
    for benchmark in benchmarks {
        let measure: fn(ProxyMode, Scale) = match benchmark {
            Benchmark::Rules => rules::run,
            Benchmark::Changes => traffic::changes,
            Benchmark::Paths => traffic::paths,
            Benchmark::Policies => {
                policies::run(scale);
                continue;
            }
            Benchmark::Names => {
                dns::run(scale);
                continue;
            }
            Benchmark::Agent => {
                in_own_thread(move || clusters::agent(scale));
                continue;
            }
            Benchmark::Runtimes => {
                runtimes::run(&flags.runtimes, flags.runs, scale);
                continue;
            }
            Benchmark::Pulls => {
                pulls::run(flags.runs, scale);
                continue;
            }
            Benchmark::FullNode => {
                in_own_thread(move || runtimes::full_node(scale));
                continue;
            }
            Benchmark::WholeCluster => {
                in_own_thread(move || runtimes::whole_cluster(flags.runs, scale));
                continue;
            }
            Benchmark::Masters => {
                clusters::masters(flags.runs);
                continue;
            }
            Benchmark::Loss => {
                clusters::loss(flags.runs);
                continue;
            }
        };
        for &mode in &flags.proxy_modes {
            if mode == ProxyMode::Ipvs && !rules::has_ipvs() {
                in_guest(benchmark, scale);
            } else {
                measure(mode, scale);
            }
        }
    }
}

/// `in_testbed` moves its thread into another network namespace.
fn in_own_thread<T: Send + 'static>(benchmark: impl FnOnce() -> T + Send + 'static) -> T {
    thread::spawn(benchmark).join().unwrap()
}

/// Runs this program on an emulated machine, whose kernel has IPVS, and prints its output.
fn in_guest(benchmark: Benchmark, scale: Scale) {
    if let Err(missing) = Kernel::Emulated.check_available() {
        return eprintln!("{benchmark:?}: SKIPPED on IPVS: {missing:#}");
    }
    let mut guest = Guest::boot(Kernel::Emulated, &[File::this_program("/opt/bench").unwrap()]).unwrap();
    let (benchmark, short) = (benchmark.to_possible_value().unwrap(), if scale.short { "--short" } else { "" });
    // The proxy of a node raises this limit. That is impossible in a network namespace.
    let raise_limit = "modprobe nf_conntrack; echo 262144 >/proc/sys/net/netfilter/nf_conntrack_max;";
    let result =
        guest.run(&format!("{raise_limit} /opt/bench {} --proxy-modes ipvs {short}", benchmark.get_name())).unwrap();
    assert_eq!(result.code, 0, "{}", result.output);
    for line in result.output.lines() {
        println!("emulated machine, {line}");
    }
}

/// A percentile in milliseconds: 500 is the median, 990 the 99th.
fn percentile_ms(times: &mut [Duration], permille: usize) -> f64 {
    times.sort_unstable();
    times[(times.len() * permille / 1000).min(times.len() - 1)].as_secs_f64() * 1e3
}
