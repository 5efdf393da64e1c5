//! One run: users act under faults, then the cluster must converge and stay quiet.

use std::{
    collections::BTreeSet,
    hash::{DefaultHasher, Hasher},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, bail};
use clap::{Parser, ValueEnum};
use rand::{SeedableRng, rngs::StdRng};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::{
    cluster::Cluster,
    faults::{self, Fault},
    planted::{Bug, PLANTED},
    recorder::{Record, Recorder},
    report,
    system::{self, elapsed},
};
use crate::{
    history::{Users, Violation},
    workload::{self, Acknowledged},
};

/// One seed of so many must be quiet so many times as long.
const LONG_QUIET: u64 = 20;

/// Runs the control plane under faults that a seed chooses. All times are simulated.
#[derive(Parser)]
#[command(args_override_self = true)]
pub struct Settings {
    /// The first seed.
    #[arg(long, default_value_t = 0)]
    pub seed: u64,
    /// The number of seeds.
    #[arg(long, default_value_t = 1)]
    pub count: u64,
    /// Seeds that run at once.
    #[arg(long, default_value_t = 1)]
    pub jobs: usize,
    /// Goes on after a seed has failed.
    #[arg(long)]
    pub keep_going: bool,
    /// The kinds of faults; by default all.
    #[arg(long, value_delimiter = ',')]
    pub faults: Vec<Fault>,
    /// The scenarios of which each seed takes two; by default all.
    #[arg(long, value_delimiter = ',', value_parser = workload::scenario_names())]
    pub scenarios: Vec<String>,
    /// A bug to put in on purpose.
    #[arg(long)]
    pub plant: Option<Bug>,
    /// Faults per seed.
    #[arg(long, default_value_t = 6)]
    pub fault_count: usize,
    /// How long users act and faults strike.
    #[arg(long, default_value_t = 30)]
    pub seconds: u64,
    /// How long the cluster may then take to converge.
    #[arg(long, default_value_t = 420)]
    pub converge_seconds: u64,
    /// How long it must then write nothing but heartbeats.
    #[arg(long, default_value_t = 12)]
    pub quiet_seconds: u64,
    /// Prints all changes of the objects whose keys contain one of these, such as "pods/,jobs/".
    #[arg(long, value_delimiter = ',')]
    pub show: Vec<String>,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Outcome {
    pub digest: u64,
    pub transactions: i64,
    pub seconds: u64,
    pub fired: BTreeSet<Fault>,
    pub violation: Option<String>,
    pub history: String,
}

/// The running cluster with which all seeds begin.
pub async fn bootstrap() -> anyhow::Result<Arc<Cluster>> {
    let recorder = Arc::new(Recorder::default());
    // Controllers survive their panics, which would hide them.
    let (print, panics) = (std::panic::take_hook(), recorder.clone());
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        panics.violate(Violation { invariant: "nothing panics", message: panic.to_string(), keys: Vec::new() });
    }));
    let cluster = Cluster::start(recorder.clone()).await;
    let prepared = timeout(Duration::from_secs(60), workload::prepare(cluster.administrator("user"))).await;
    prepared.context("wait for the workload's preparation")?.context("prepare the workload")?;
    sleep(Duration::from_secs(2)).await;
    if let Some(Violation { invariant, message, keys }) = recorder.violation.lock().take() {
        bail!("before any fault: {invariant}: {message}\n{}", report::history(&recorder.record.lock(), &keys, 40));
    }
    // Private keys come from the kernel, whatever the seed.
    recorder.record.lock().digest = DefaultHasher::new();
    Ok(cluster)
}

pub async fn run(cluster: &Cluster, seed: u64, settings: &Settings) -> Outcome {
    system::reseed(seed);
    if let Some(bug) = settings.plant {
        PLANTED.get_or_init(|| bug);
    }
    let (recorder, start, revision) = (&cluster.recorder, elapsed(), cluster.store.revision());
    let violation = tokio::select! {
        biased;
        () = recorder.violated.triggered() => recorder.violation.lock().take(),
        ended = phases(cluster, seed, settings) => ended.err(),
    };
    let record = recorder.record.lock();
    let history = match &violation {
        _ if !settings.show.is_empty() => report::history(&record, &settings.show, usize::MAX),
        Some(violation) => report::history(&record, &violation.keys, 40),
        None => String::new(),
    };
    Outcome {
        digest: record.digest.finish(),
        transactions: cluster.store.revision() - revision,
        seconds: (elapsed() - start).as_secs(),
        fired: record.fired.clone(),
        violation: violation.map(|violation| format!("{}: {}", violation.invariant, violation.message)),
        history,
    }
}

async fn phases(cluster: &Cluster, seed: u64, settings: &Settings) -> Result<(), Violation> {
    let (duration, patience) = (Duration::from_secs(settings.seconds), Duration::from_secs(settings.converge_seconds));
    let users = Users {
        client: cluster.administrator("user"),
        rng: StdRng::seed_from_u64(seed),
        scenarios: settings.scenarios.clone(),
        duration,
    };
    let kinds = if settings.faults.is_empty() { Fault::value_variants() } else { settings.faults.as_slice() };
    let (acted, ()) = tokio::join!(
        timeout(duration + patience, workload::run(users)),
        faults::inject(cluster, seed, kinds, settings.fault_count, duration)
    );
    let acknowledged = acted.unwrap_or_else(|late| Err(late.into())).map_err(|error| Violation {
        invariant: "users finish",
        message: format!("{error:#}"),
        keys: Vec::new(),
    })?;

    let factor = if (seed + 1).is_multiple_of(LONG_QUIET) { LONG_QUIET } else { 1 };
    let (healed, quiet) = (elapsed(), Duration::from_secs(settings.quiet_seconds * factor));
    sleep(quiet).await;
    cluster.recorder.record.lock().checker.durable(&acknowledged)?;
    loop {
        let rested = at_rest(&cluster.recorder.record.lock(), &acknowledged, quiet);
        if rested.is_ok() || elapsed() > healed + patience + quiet {
            return rested;
        }
        sleep(Duration::from_secs(2)).await;
    }
}

/// Whether all is as the users asked, and has been left alone for `quiet`.
fn at_rest(record: &Record, acknowledged: &Acknowledged, quiet: Duration) -> Result<(), Violation> {
    record.checker.converged(&record.state, acknowledged)?;
    let (since, (written, key)) = (elapsed() - quiet, &record.last_write);
    let message = match &record.last_attempt {
        _ if *written > since => format!("{key} is still being written"),
        Some((sent, writer)) if *sent > since => format!("{writer} still sends writes that change nothing"),
        _ => return Ok(()),
    };
    Err(Violation { invariant: "the cluster becomes quiet", message, keys: vec![key.clone()] })
}
