//! Runs each seed in a fork of one started cluster: the start is paid once, and no seed sees what another left behind.

use std::{
    collections::{BTreeMap, VecDeque},
    io::{PipeReader, Write},
};

use anyhow::{Context, ensure};
use clap::Parser;
use nix::{
    sys::wait::waitpid,
    unistd::{ForkResult, Pid, alarm, fork},
};
use tracing::Level;
use tracing_subscriber::{filter::Targets, fmt::time::uptime, prelude::*};

use super::{
    faults::Fault,
    run::{Outcome, Settings, bootstrap, run},
    system,
};

/// Real seconds after which a seed hangs.
const STALLED_SECONDS: u32 = 600;

struct Child {
    seed: u64,
    pid: Pid,
    outcome: PipeReader,
}

/// Runs the seeds that the command line names. Must be the first thing that the program does.
///
/// # Errors
/// A seed has failed; its history is on standard output.
pub fn run_seeds() -> anyhow::Result<()> {
    let runtime = system::runtime()?;
    let settings = Settings::parse();
    // Also without RUST_LOG: each hash table that is made changes the order of later ones.
    tracing_subscriber::fmt()
        .with_max_level(Level::TRACE)
        .with_timer(uptime())
        .with_ansi(false)
        .finish()
        .with(log_filter()?)
        .init();
    let cluster = runtime.block_on(bootstrap())?;

    let mut seeds = settings.seed..settings.seed.saturating_add(settings.count);
    let (mut running, mut failed) = (VecDeque::new(), Vec::new());
    let mut struck = BTreeMap::<Fault, u64>::new();
    loop {
        if failed.is_empty() || settings.keep_going {
            for seed in seeds.by_ref().take(settings.jobs.max(1) - running.len()) {
                running.push_back(Child::start(seed, || runtime.block_on(run(&cluster, seed, &settings)))?);
            }
        }
        let Some(child) = running.pop_front() else { break };
        let (seed, outcome) = (child.seed, child.wait()?);
        print(seed, &outcome);
        failed.extend(outcome.violation.map(|_| seed));
        for fault in outcome.fired {
            *struck.entry(fault).or_default() += 1;
        }
    }
    println!("seeds in which each fault struck: {struck:?}");
    ensure!(failed.is_empty(), "these seeds failed: {failed:?}");
    Ok(())
}

fn log_filter() -> anyhow::Result<Targets> {
    std::env::var("RUST_LOG").as_deref().unwrap_or("off").parse().context("read RUST_LOG")
}

fn print(seed: u64, Outcome { digest, transactions, seconds, violation, history, .. }: &Outcome) {
    if !history.is_empty() {
        println!("{history}");
    }
    let Some(violation) = violation else {
        return println!("seed {seed} holds: {transactions} transactions in {seconds} s, digest {digest:016x}");
    };
    let mut command: Vec<String> = std::env::args().collect();
    command.push(format!("--seed {seed} --count 1"));
    println!("seed {seed} fails: {violation}\nrepeat it with: {}", command.join(" "));
}

impl Child {
    fn start(seed: u64, run: impl FnOnce() -> Outcome) -> anyhow::Result<Self> {
        let (outcome, mut writer) = std::io::pipe()?;
        #[allow(unsafe_code, reason = "the process has one thread")]
        let forked = unsafe { fork() }.context("fork")?;
        if let ForkResult::Parent { child } = forked {
            return Ok(Self { seed, pid: child, outcome });
        }
        drop(outcome);
        alarm::set(STALLED_SECONDS);
        let text = serde_json::to_vec(&run()).expect("an outcome is plain data");
        std::process::exit(writer.write_all(&text).is_err().into())
    }

    fn wait(self) -> anyhow::Result<Outcome> {
        let text = std::io::read_to_string(self.outcome)?;
        let status = waitpid(self.pid, None)?;
        let ended = |_| Outcome { violation: Some(format!("its process ended: {status:?}")), ..Outcome::default() };
        Ok(serde_json::from_str(&text).unwrap_or_else(ended))
    }
}
