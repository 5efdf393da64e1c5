//! A soak test: control plane machines that also run pods, under writes, requests, rollouts and power cuts.

mod log;
mod report;
mod schedule;
mod workload;

use std::{
    pin::pin,
    time::{Duration, Instant},
};

use anyhow::{Context as _, anyhow, bail, ensure};
use futures::future::{join_all, try_join_all};
use tokio::time::sleep;

pub use self::report::Report;
use self::{
    log::Log,
    report::{Event, Operation},
    schedule::{PowerCut, Target},
    workload::Workload,
};
use crate::{
    Testbed,
    cluster::{Cluster, TIMEOUT, new_testbed, worker},
    fault::Fault,
};

const WRITE_INTERVAL_SECONDS: u64 = 2;
const REQUEST_INTERVAL_SECONDS: u64 = 1;
/// From the end of one rollout to the start of the next.
const ROLLOUT_PAUSE_SECONDS: u64 = 180;
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(120);
/// Not more often: each attempt takes processor time from the machines.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

struct Soak {
    workload: Workload,
    log: Log,
    seconds: u64,
}

/// Starts a cluster, runs the test for `seconds` or until `interrupted`, and removes the cluster.
///
/// # Errors
/// If the cluster does not start. Later errors are in the report.
pub async fn run(
    machines: u8,
    seconds: u64,
    seed: u64,
    interrupted: impl Future<Output = ()>,
) -> anyhow::Result<Report> {
    let mut interrupted = pin!(interrupted);
    let (mut testbed, workload) = tokio::select! {
        started = start(machines) => started?,
        () = &mut interrupted => bail!("interrupted"),
    };
    let path = testbed.logs().join("soak.log");
    eprintln!("Raw log: {}", path.display());
    let soak = Soak { workload, log: Log::create(&path)?, seconds };
    let cuts = schedule::power_cuts(machines, seconds, seed);
    soak.log.note(&format!("Seed {seed}: {cuts:?}"));
    let result = tokio::select! {
        result = soak.run(&mut testbed, &cuts) => result,
        () = &mut interrupted => Err(anyhow!("interrupted")),
    };
    soak.log.record_failure(result);
    Ok(soak.log.finish())
}

async fn start(machines: u8) -> anyhow::Result<(Testbed, Workload)> {
    ensure!(machines > 0, "a cluster needs a machine");
    let mut testbed = new_testbed().await?;
    let names: Vec<String> = (1..=machines).map(machine_name).collect();
    testbed.add(names.iter().map(|name| worker(name, 0)).collect()).await?;
    // So that the first machine makes backups between its cuts.
    let flags = ["--backup-interval=3m".to_owned()];
    let cluster = Cluster::install(testbed, names.clone(), names, &flags).await?;
    let workload = Workload::deploy(&cluster).await.context("deploy the workload")?;
    // The pods' image must survive the first cut: there is no registry to pull it from again.
    try_join_all(cluster.testbed().machines().map(|machine| machine.shell("sync"))).await?;
    Ok((cluster.into_testbed(), workload))
}

impl Soak {
    async fn run(&self, testbed: &mut Testbed, cuts: &[PowerCut]) -> anyhow::Result<()> {
        let faults = async {
            self.log.record_failure(self.record_usage(testbed).await);
            for cut in cuts {
                self.wait_until(cut.second).await;
                // Slow recoveries delay the later cuts.
                if self.log.second() < self.seconds {
                    self.log.record_failure(self.cut_power(testbed, cut).await);
                }
            }
        };
        tokio::join!(
            faults,
            self.repeat(Operation::Write, WRITE_INTERVAL_SECONDS),
            self.repeat(Operation::Request, REQUEST_INTERVAL_SECONDS),
            self.repeat_rollouts(),
            self.record_host_load(),
        );

        for machine in testbed.machines() {
            let found = retry(|| workload::read_back(machine)).await.context("read the writes back")?;
            self.log.record(Event::ReadBack(machine.spec().name.clone(), found));
        }
        self.log.record_failure(retry(|| self.workload.check_rolled_out()).await.context("no convergence"));
        self.log.record_failure(retry(|| self.workload.check_recovered()).await.context("no convergence"));
        self.note_health(testbed).await;
        self.record_usage(testbed).await
    }

    /// Cuts the power, restores it, and waits for the recovery.
    async fn cut_power(&self, testbed: &mut Testbed, cut: &PowerCut) -> anyhow::Result<()> {
        let machines = match cut.target {
            Target::Machine(number) => vec![machine_name(number)],
            Target::Leader => {
                let testbed: &Testbed = testbed;
                vec![retry(|| leader(testbed)).await?]
            }
            Target::All => testbed.machines().map(|machine| machine.spec().name.clone()).collect(),
        };
        eprintln!("After {} s: power cut of {}", self.log.second(), machines.join(" "));
        self.log.record(Event::PowerCut(machines.clone()));
        self.workload.recovering.replace(machines.clone());
        testbed.inject(&Fault::PowerCut { machines: machines.clone() }).await?;
        sleep(Duration::from_secs(cut.off_seconds)).await;
        testbed.inject(&Fault::PowerOn { machines }).await?;
        self.log.note("Booted");
        let recovery = retry(|| self.workload.check_recovered()).await.context("no recovery from the power cut");
        if recovery.is_ok() {
            self.log.record(Event::Recovered);
            self.workload.recovering.borrow_mut().clear();
        }
        self.note_health(testbed).await;
        recovery
    }

    /// Starts operations at a fixed rate: waiting for each would hide most failures of an outage.
    async fn repeat(&self, operation: Operation, interval_seconds: u64) {
        let operations = (0..self.seconds / interval_seconds).map(|number| async move {
            self.wait_until(number * interval_seconds).await;
            Box::pin(self.perform(operation, number)).await;
        });
        join_all(operations).await;
    }

    async fn repeat_rollouts(&self) {
        let mut number = 0;
        while self.log.second() + ROLLOUT_PAUSE_SECONDS < self.seconds {
            sleep(Duration::from_secs(ROLLOUT_PAUSE_SECONDS)).await;
            self.perform(Operation::Rollout, number).await;
            number += 1;
        }
    }

    async fn perform(&self, operation: Operation, number: u64) {
        let began = self.log.second();
        let result = match operation {
            Operation::Write => self.workload.write(number).await,
            Operation::Request => self.workload.request(number).await,
            Operation::Rollout => self.workload.roll_out(number).await,
        };
        let error = result.err().map(|error| format!("{error:#}"));
        self.log.record(Event::Ended { operation, number, began, error });
    }

    async fn record_host_load(&self) {
        for minute in 1..=self.seconds / 60 {
            self.wait_until(minute * 60).await;
            let averages = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
            if let Some(load) = averages.split(' ').next().and_then(|load| load.parse::<f64>().ok()) {
                self.log.record(Event::HostLoad(load));
            }
        }
    }

    async fn record_usage(&self, testbed: &Testbed) -> anyhow::Result<()> {
        self.log.record(Event::Usage(usage(testbed).await?));
        Ok(())
    }

    /// For the reader of the raw log: the cluster's view of itself, with the Raft term.
    async fn note_health(&self, testbed: &Testbed) {
        let line = "exec 2>&1; date; stay status; stay doctor; stay get pods -o wide; true";
        let health = within(ATTEMPT_TIMEOUT, async { testbed.machine(&machine_name(1))?.shell(line).await }).await;
        for result in [health, usage(testbed).await] {
            self.log.note(&result.unwrap_or_else(|error| format!("{error:#}")));
        }
    }

    async fn wait_until(&self, second: u64) {
        sleep(Duration::from_secs(second.saturating_sub(self.log.second()))).await;
    }
}

fn machine_name(number: u8) -> String {
    format!("m{number}")
}

async fn usage(testbed: &Testbed) -> anyhow::Result<String> {
    let outputs = try_join_all(testbed.machines().map(|machine| machine.shell(include_str!("soak/usage.sh"))));
    Ok(within(TIMEOUT, outputs).await.context("measure memory, descriptors and disk")?.concat())
}

async fn leader(testbed: &Testbed) -> anyhow::Result<String> {
    let members = testbed.machine(&machine_name(1))?.shell("forestay members").await?;
    let (name, _) = members.lines().find_map(|line| line.split_once("\tleads\t")).context("there is no leader")?;
    Ok(name.to_owned())
}

async fn within<T>(timeout: Duration, step: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    tokio::time::timeout(timeout, step).await.map_err(|_| anyhow!("timeout"))?
}

/// Retries until success or [`TIMEOUT`]; returns the last result.
async fn retry<T, F: Future<Output = anyhow::Result<T>>>(attempt: impl Fn() -> F) -> anyhow::Result<T> {
    let began = Instant::now();
    loop {
        let result = within(ATTEMPT_TIMEOUT, attempt()).await;
        if result.is_ok() || began.elapsed() > TIMEOUT {
            return result;
        }
        sleep(RETRY_INTERVAL).await;
    }
}
