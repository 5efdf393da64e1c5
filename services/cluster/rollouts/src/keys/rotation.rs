//! Drives a rotation from the stage that it is in. It keeps nothing itself, so any master can continue it.

use std::{fs::File, time::Duration};

use anyhow::{Context, Result, anyhow, ensure};
use api_client::{Client, Config, Error};
use forestay_machine::{calls::status_text, local_machine::LocalMachine};
use forestay_pki::{
    certificates::Holder,
    given_authorities::Given,
    keyring::{Keyring, Rotation, SecretsKey, Stage},
};
use jiff::Timestamp;
use nix::fcntl::{Flock, FlockArg};
use process_runtime::tls::is_signed_by;
use proto::{
    forestay::cluster::v1::{Member, StatusRequest, WitnessStatus, cluster_client::ClusterClient},
    k8s::core::v1::ConfigMap,
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    dependents::{self, Importance, Pending},
    progress::{NAME, NAMESPACE, Progress},
    skipping::Skipping,
};

/// The pause between two looks grows with the time that a stage has taken.
const POLL_MIN: Duration = Duration::from_millis(100);
const POLL_MAX: Duration = Duration::from_secs(3);
/// After this the user is told what is waited for.
const SILENCE_MAX: Duration = Duration::from_secs(5);
const STATUS_TIMEOUT: Duration = Duration::from_secs(20);
/// Longer than the three scans of a step together, so that those cannot make it fail.
const STEP_TIMEOUT: Duration = dependents::SCAN_TIMEOUT.saturating_mul(4);
const LISTED_MAX: usize = 20;

pub enum Goal {
    /// Secrets are encrypted.
    FirstKey,
    NewKey,
    NewAuthorities {
        given: Box<Given>,
        ending: Ending,
    },
}

/// What becomes of the old authorities.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    Keep,
    Drop,
    /// They are dropped although something has not followed in time.
    Force,
}

impl Goal {
    fn rotation(&self) -> Rotation {
        if matches!(self, Self::NewAuthorities { .. }) { Rotation::Authorities } else { Rotation::Encryption }
    }

    fn ends_with(&self, wanted: Ending) -> bool {
        matches!(self, Self::NewAuthorities { ending, .. } if *ending == wanted)
    }

    /// The keyring that follows `present`; `None` at the goal.
    fn next(&self, present: &Keyring, is_begun: bool, now: Timestamp) -> Result<Option<Keyring>> {
        if let Some(unfinished) = present.stage.rotation() {
            let is_same = match self {
                Self::NewAuthorities { given, .. } => given.is_in(present),
                Self::FirstKey | Self::NewKey => true,
            };
            ensure!(
                unfinished == self.rotation() && is_same,
                "another rotation is unfinished: run `{}` without further flags first",
                unfinished.command()
            );
            let is_kept = present.stage == Stage::NewSigns && self.ends_with(Ending::Keep);
            return Ok((!is_kept).then(|| present.advanced(now)));
        }
        Ok(match self {
            _ if is_begun => None,
            Self::FirstKey if present.active_key().is_some() => None,
            Self::FirstKey | Self::NewKey => Some(present.with_key(SecretsKey::generate(now), now)),
            Self::NewAuthorities { given, .. } => {
                let (cluster, store) = Given::clone(given).or_generated(&format!("-{}", present.generation + 1))?;
                Some(present.with_authorities(cluster, store, now)?)
            }
        })
    }
}

/// The masters, as the one on this machine sees them.
pub struct Masters {
    own: String,
    members: Vec<Member>,
    witness: Option<WitnessStatus>,
}

impl Masters {
    pub async fn ask(local: &LocalMachine) -> Result<Self> {
        let mut master = ClusterClient::new(local.channel_as(&Holder::Admin)?);
        let answer =
            timeout(STATUS_TIMEOUT, master.status(StatusRequest {})).await.context("cannot query the master")?;
        let status =
            answer.map_err(|status| anyhow!("cannot query the master: {}", status_text(&status)))?.into_inner();
        let store = status
            .store
            .context("rotation needs `forestay up` or `forestay master`, not roles in separate processes")?;
        Ok(Self { own: status.name, members: store.members, witness: store.witness })
    }

    /// Those that have not reported `keyring`.
    pub fn pending(&self, progress: &Progress, keyring: &Keyring) -> Vec<Pending> {
        let behind = self.members.iter().filter(|member| !progress.has_reported(&member.name, keyring));
        let pending = behind.map(|Member { name, silence, .. }| match silence.is_empty() {
            true => Pending::required(
                format!("master {name}"),
                "has not caught up yet: if this persists, check its log, or upgrade it",
            ),
            false => Pending::required(
                format!("master {name}"),
                format!("is not responding: start it, or remove it with `forestay members --remove {name}`"),
            ),
        });
        pending.collect()
    }

    /// The witness, until a master has brought it the present authorities.
    pub fn pending_witness(&self) -> Option<Pending> {
        let name = &self.witness.as_ref().filter(|witness| !witness.has_current_authorities)?.name;
        let reason = format!("has not caught up yet: start it, or remove it with `forestay members --remove {name}`");
        Some(Pending::required(format!("witness {name}"), reason))
    }
}

/// Begins or continues a rotation, and tells `log` of its progress.
///
/// # Errors
/// Where a stage takes longer than `patience`, a given authority is unfit, or another rotation is unfinished.
pub async fn run(local: &LocalMachine, goal: &Goal, patience: Duration, log: &(dyn Fn(&str) + Sync)) -> Result<()> {
    let certificates = local.certificates();
    let client = local.client_as(&Holder::Admin)?;
    let _lock = lock(local)?;
    let mut driver = Driver { local, client, skipping: Skipping::new(), log };
    let mut is_begun = false;
    loop {
        let present = certificates.keyring()?;
        let next = goal.next(&present, is_begun, Timestamp::now())?;
        if present.stage != Stage::Idle {
            is_begun = true;
            log(present.stage.describe());
        }
        let (mut began, mut has_told) = (Instant::now(), false);
        driver.skipping.begin_stage();
        loop {
            let step = timeout(STEP_TIMEOUT, Box::pin(driver.step(&present, next.as_ref()))).await;
            let pending = match step.context("timed out").and_then(|result| result) {
                Ok(pending) if pending.is_empty() && next.is_none() => return Ok(()),
                Ok(pending) => pending,
                Err(error) => vec![Pending::required("the API", format!("fails: {error:#}"))],
            };
            let waited = began.elapsed();
            sleep((waited / 8).clamp(POLL_MIN, POLL_MAX)).await;
            if certificates.keyring()?.generation != present.generation {
                break;
            }
            if pending.is_empty() {
                ensure!(
                    waited <= patience.saturating_add(STEP_TIMEOUT),
                    "the rotation timed out because this master did not start the next stage; check its log, then run `{}` again",
                    goal.rotation().command()
                );
                continue;
            }
            if waited > patience {
                driver.on_timeout(goal, &pending)?;
                // The masters need time to adopt the next stage.
                began = Instant::now();
            } else if waited > SILENCE_MAX && !has_told {
                log(&format!("waiting:\n{}", listed(&pending)));
                has_told = true;
            }
        }
    }
}

/// One on each line.
pub fn listed(pending: &[Pending]) -> String {
    let lines = pending.iter().take(LISTED_MAX).map(|Pending { name, reason, .. }| format!("  {name} {reason}"));
    let more = (pending.len() > LISTED_MAX).then(|| format!("  and {} more", pending.len() - LISTED_MAX));
    lines.chain(more).collect::<Vec<_>>().join("\n")
}

/// This machine has one file for a proposal.
fn lock(local: &LocalMachine) -> Result<Flock<File>> {
    let path = local.directories().pki().join("rotation.lock");
    let file = File::create(&path).with_context(|| format!("cannot create {}", path.display()))?;
    Flock::lock(file, FlockArg::LockExclusiveNonblock)
        .map_err(|_| anyhow!("a rotation is running on this machine: run `forestay keys status` to see its progress"))
}

struct Driver<'a> {
    local: &'a LocalMachine,
    client: Client,
    skipping: Skipping,
    log: &'a (dyn Fn(&str) + Sync),
}

impl Driver<'_> {
    /// Proposes `next` if all have followed `present`. Otherwise returns who has not.
    async fn step(&mut self, present: &Keyring, next: Option<&Keyring>) -> Result<Vec<Pending>> {
        let progress = match self.client.get::<ConfigMap>(NAMESPACE, NAME).await {
            Err(Error::NotFound(_)) => Progress(self.client.create(&Progress::empty().0).await?),
            found => Progress(found?),
        };
        let (masters, folder) = (Masters::ask(self.local).await?, self.local.directories().pki());
        let mut pending = masters.pending(&progress, present);
        if pending.is_empty() && present.stage.rotation() == Some(Rotation::Authorities) {
            pending = dependents::announce(&self.client, present).await?;
            pending.extend(dependents::pending(&self.client, present).await?);
            pending.extend(masters.pending_witness());
            pending.extend(self.outdated_kubeconfig(present));
            if next.is_some() {
                pending.extend(dependents::old_pods(&self.client, present).await);
            }
        }
        let (pending, skipped) = self.skipping.split(pending);
        if !skipped.is_empty() {
            (self.log)(&format!("continuing despite the following:\n{}", listed(&skipped)));
        }
        let Some(next) = next.filter(|_| pending.is_empty()) else { return Ok(pending) };
        if let Some(proposal) = progress.proposal_after(present) {
            // Otherwise it is lost, with its file or its master, and nobody has adopted it.
            let is_alive = match proposal.master == masters.own {
                true => Keyring::proposed(&folder).is_some_and(|proposed| proposal.is_of(&proposed)),
                false => masters.members.iter().any(|member| member.name == proposal.master),
            };
            if is_alive {
                let reason = "has proposed the next stage: run this command there, or remove that master";
                return Ok(vec![Pending::required(format!("master {}", proposal.master), reason)]);
            }
        }
        let next = Keyring { since: Timestamp::now().as_second(), ..next.clone() };
        next.propose(&folder)?;
        // With the resourceVersion that was read: of two masters that propose, one fails.
        self.client.update(&progress.with_proposal(&masters.own, &next)?).await?;
        Ok(Vec::new())
    }

    /// The parent process of `up --masters` writes it, some time after its first master has reported.
    fn outdated_kubeconfig(&self, present: &Keyring) -> Option<Pending> {
        let path = self.local.directories().admin_kubeconfig();
        let admin = Config::from_kubeconfig(&path).ok()?.identity?;
        let is_current = is_signed_by(&admin.cert_pem, &present.cluster.signer.certificate);
        (!is_current).then(|| Pending::optional(path.display().to_string(), "has not been rewritten yet"))
    }

    fn on_timeout(&mut self, goal: &Goal, pending: &[Pending]) -> Result<()> {
        let are_optional = pending.iter().all(|one| one.importance < Importance::Required);
        let force = if are_optional { "; --force skips these, which may lock them out" } else { "" };
        ensure!(
            self.skipping.on_timeout(pending, goal.ends_with(Ending::Force)),
            "the rotation timed out:\n{}\nrun `{}` to resume it{force}",
            listed(pending),
            goal.rotation().command()
        );
        Ok(())
    }
}
