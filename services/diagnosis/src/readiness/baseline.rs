//! Checks a release's Services and routes before and after it (docs/design/0111). The decisions are in `serving`.

use std::time::Duration;

use api_client::Error;
use tokio::time::{Instant, sleep};

use super::{
    Options,
    outcome::{Outcome, Problem, Verdict},
    retried,
    serving::{self, Comparison, Findings},
};
use crate::{
    read::{self, Source},
    report::ObjectRef,
    snapshot::Snapshot,
};

/// Gateways check a route at most this often.
const INTERVAL: Duration = Duration::from_secs(1);

/// The state of the Services and routes that a release can break.
#[derive(Default)]
pub struct Baseline(Findings);

impl Baseline {
    /// Call this before `objects` are written or deleted.
    ///
    /// # Errors
    /// Returns an error if the server does not respond.
    pub async fn read(source: &Source, objects: &[ObjectRef]) -> Result<Self, Error> {
        let decide = |snapshot: &Snapshot| serving::examine(snapshot, &serving::subjects(snapshot, objects));
        retried(|| examine(source, decide)).await.map(Self)
    }

    /// Adds the Services and routes that have broken since to the `outcome` of the workloads.
    pub async fn verify(
        &self,
        source: &Source,
        mut outcome: Outcome,
        options: &Options,
        mut progress: impl FnMut(&str),
    ) -> Outcome {
        let Some(first) = self.0.keys().next().filter(|_| outcome.verdict != Verdict::NotReady) else { return outcome };
        let (mut comparison, began) = (Comparison::new(&self.0, options.timeout), Instant::now());
        let decide = |snapshot: &Snapshot| serving::reexamine(snapshot, &self.0);
        let (now, problems) = loop {
            let elapsed = began.elapsed();
            let now = match retried(|| examine(source, decide)).await {
                Ok(now) => now,
                Err(error) => {
                    outcome.problems.push(Problem::new(first, format!("could not be checked: {error}")));
                    return Outcome { verdict: Verdict::Unverified, ..outcome };
                }
            };
            if let Some(problems) = comparison.observe(&now, elapsed) {
                break (now, problems);
            }
            sleep(INTERVAL).await;
        };
        if !problems.is_empty() {
            return Outcome { verdict: Verdict::NotReady, problems, ..outcome };
        }
        for object in self.0.keys() {
            match now.get(object).map(|found| (found.is_pending, &found.error)) {
                None => progress(&format!("Warning: {object} was not checked because it or its pods cannot be read.")),
                Some((true, _)) => {
                    progress(&format!("Warning: {object} was not checked because the gateway is not serving it yet."))
                }
                Some((_, Some(error))) => progress(&format!("Warning: {object} does not work yet. {error}")),
                Some((_, None)) => {
                    if let Some(check) = now[object].rejection().filter(|_| self.0[object].rejection().is_none()) {
                        progress(&format!("Warning: {object} may not work: {check}."));
                    }
                }
            }
        }
        outcome
    }
}

async fn examine(source: &Source, decide: impl Fn(&Snapshot) -> Findings) -> Result<Findings, Error> {
    let mut snapshot = Snapshot::unread(read::now()).trying_ports().for_release();
    Box::pin(read::complete(source, &mut snapshot, decide)).await
}
