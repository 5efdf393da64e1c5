//! Deterministic simulation: all members of a store on one thread, with a simulated clock and seeded faults.
//!
//! ```text
//! faults (seed) -> Simulation: hosts (runtime, disk, member), network, clients, watchers -> invariants at each tick ->
//! history
//! ```
//! Each host has a runtime whose time only advances with the simulation's ticks. So a host can be suspended, run fast,
//! or be dropped at any await point. Messages wait in the [`network::SimulatedNetwork`] until they are due. The log is
//! the real journal, whose last batch a power failure tears, zeroes or garbles; the state is in memory and loses what
//! was not synced. First, faults are injected for a while and the invariants are checked at each tick. Then all faults
//! end, and the store has to recover and converge.
//!
//! Real: openraft, the log with its writer and files, the state machine, apply, snapshots, forwarding, leases and their
//! expiry, membership changes, watchers, compaction. Not simulated: tonic, RocksDB, the quota, corrupt rows, multiple
//! threads.

mod clients;
mod disks;
mod faults;
mod hosts;
mod invariants;
mod lease_client;
mod lease_clock;
mod network;
mod run;
mod scenarios;
mod witness;

use std::{
    fs::File,
    io::{Read, Seek},
    ops::Range,
    process::{Command, Stdio},
    sync::atomic::{AtomicU64, Ordering},
    thread,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use run::{FIRST_WITH_WITNESS, Outcome, Simulation};

/// Seeds per test run.
const SEEDS: u64 = 20;

/// A seed takes a second at most; after this time it hangs.
const STALLED: Duration = Duration::from_secs(300);

/// Runs one seed in a process of its own, so that nothing ran before it.
///
/// # Errors
/// The output, and the command that repeats the run.
fn run(seed: u64) -> Result<Outcome, String> {
    let mut log = tempfile::tempfile().unwrap();
    let output = || Stdio::from(log.try_clone().unwrap());
    let mut process = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "tests::simulation::one_seed", "--nocapture"])
        .env("SIM_SEED", seed.to_string())
        .stdin(Stdio::null())
        .stdout(output())
        .stderr(output())
        .spawn()
        .unwrap();
    let begun = Instant::now();
    let status = loop {
        match process.try_wait().unwrap() {
            Some(status) => break Some(status),
            None if begun.elapsed() < STALLED => thread::sleep(Duration::from_millis(5)),
            None => {
                process.kill().unwrap();
                process.wait().unwrap();
                break None;
            }
        }
    };
    let text = read(&mut log);
    let outcome = text.lines().find_map(|line| line.strip_prefix("outcome ")).and_then(Outcome::read);
    outcome.filter(|_| status.is_some_and(|status| status.success())).ok_or_else(|| {
        let end = if status.is_some() { "" } else { "it stood still\n" };
        format!("{text}{end}repeat it with: SIM_SEED={seed} cargo test -p raft-store-consensus --lib one_seed -- --nocapture")
    })
}

fn read(log: &mut File) -> String {
    let mut text = Vec::new();
    log.rewind().unwrap();
    log.read_to_end(&mut text).unwrap();
    String::from_utf8_lossy(&text).into_owned()
}

/// Runs the seeds on all processors until one fails.
fn run_all(seeds: Range<u64>) {
    let next = AtomicU64::new(seeds.start);
    let (sum, failed) = (Mutex::new(Outcome::default()), Mutex::new(None));
    let work = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return;
            }
            match run(seed) {
                Ok(outcome) => sum.lock().add(&outcome),
                Err(log) => {
                    next.store(seeds.end, Ordering::Relaxed);
                    *failed.lock() = Some(log);
                }
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    if let Some(log) = failed.into_inner() {
        panic!("{log}");
    }
    let sum = sum.into_inner();
    println!("{sum:?}");
    if test_seeds::is_default() || seeds.end - seeds.start > SEEDS {
        sum.assert_worth();
    }
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

fn first_seed() -> u64 {
    number("SIM_FROM").unwrap_or_else(|| test_seeds::seed(0) % (FIRST_WITH_WITNESS / 2))
}

/// `SIM_FROM=1000 SIM_COUNT=5000` runs other seeds.
#[test]
fn the_first_seeds_hold() {
    let from = first_seed();
    run_all(from..from + number("SIM_COUNT").unwrap_or(SEEDS));
}

#[test]
fn the_first_seeds_hold_with_a_witness() {
    let from = FIRST_WITH_WITNESS + first_seed();
    run_all(from..from + number("SIM_COUNT").unwrap_or(SEEDS) / 4);
}

#[test]
fn a_seed_decides_everything() {
    for seed in (0..4).chain([FIRST_WITH_WITNESS]) {
        assert_eq!(run(seed), run(seed), "seed {seed} told two stories");
    }
}

/// `SIM_SEED=7` runs this seed and prints its events.
#[test]
fn one_seed() {
    let seed = number("SIM_SEED").unwrap_or_default();
    // A new thread, on which no random number was drawn yet.
    let simulation = thread::spawn(move || Simulation::new(seed).run());
    let outcome = simulation.join().unwrap_or_else(|_| panic!("seed {seed} broke a promise"));
    println!("outcome {}", outcome.written_out());
}
