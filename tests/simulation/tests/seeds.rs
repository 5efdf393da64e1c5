//! Runs the simulation's program, which needs a process with one thread.

use std::process::Command;

use clap::ValueEnum;
use simulation::harness::Fault;

/// Seeds per test run: one for each kind of fault.
const SEEDS: u64 = 12;

/// The output of a run in which all seeds hold.
fn simulate(arguments: &str) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulation"));
    let output = command.args(arguments.split(' ')).output().expect("cargo has built it");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    text
}

fn number(name: &str) -> Option<u64> {
    Some(std::env::var(name).ok()?.parse().unwrap_or_else(|_| panic!("{name} is no number")))
}

/// `SIM_FROM=1000 SIM_COUNT=5000` runs other seeds, `SIM_SEED=7` one.
#[test]
fn the_first_seeds_hold() {
    let range = (number("SIM_FROM").unwrap_or(test_seeds::seed(0) % 1_000_000), number("SIM_COUNT").unwrap_or(SEEDS));
    let (first, count) = number("SIM_SEED").map_or(range, |seed| (seed, 1));
    let jobs = std::thread::available_parallelism().map_or(1, usize::from);
    let output = simulate(&format!("--seed {first} --count {count} --jobs {jobs}"));
    println!("{output}");
    // A few arbitrary seeds may miss a fault.
    let count_min = if test_seeds::is_default() { SEEDS } else { 10 * SEEDS };
    if count >= count_min {
        for fault in Fault::value_variants() {
            assert!(output.contains(&format!("{fault:?}: ")), "{fault:?} never struck");
        }
    }
}

#[test]
fn a_seed_has_the_same_history_alone_and_after_another() {
    let digests = |arguments: &str| -> Vec<String> {
        simulate(arguments).lines().filter_map(|line| Some(line.split_once("digest ")?.1.to_owned())).collect()
    };
    let (both, alone) = (digests("--seconds 10 --seed 0 --count 2"), digests("--seconds 10 --seed 1"));
    assert_eq!(both[1], alone[0]);
    assert_ne!(both[0], both[1]);
}

/// A seed fails by one of these invariants with the bug, and holds without it.
fn finds(bug: &str, arguments: &str, invariants: &[&str]) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulation"));
    command.args(arguments.split(' ')).args(["--plant", bug, "--count", "40"]);
    let text = String::from_utf8(command.output().expect("cargo has built it").stdout).expect("it prints text");
    let failure = text.lines().find_map(|line| line.strip_prefix("seed ")?.split_once(" fails: "));
    let (seed, violation) = failure.unwrap_or_else(|| panic!("no seed finds {bug}:\n{text}"));
    assert!(invariants.iter().any(|invariant| violation.starts_with(invariant)), "{text}");
    simulate(&format!("{arguments} --seed {seed}"));
}

#[test]
fn lost_answers_expose_a_planted_repetition_of_writes() {
    finds("repeated-write", "--scenarios job --faults lost-answer --fault-count 20", &["job index", "parallelism"]);
}

#[test]
fn stale_watches_expose_a_planted_write_without_precondition() {
    finds("missing-precondition", "--scenarios quota --faults stale-watch", &["quota"]);
}

#[test]
fn crashes_expose_a_planted_acknowledgement_before_the_sync() {
    finds("unsynced-write", "--scenarios quota --faults api-server-crash --seconds 15", &["durability"]);
}

#[test]
fn late_writes_expose_a_leader_that_is_not_fenced() {
    finds("unfenced-leader", "--scenarios job --faults late-write --fault-count 4", &["job index", "parallelism"]);
}
