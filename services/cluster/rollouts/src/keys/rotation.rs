//! Prepares the new keys, asks this machine's master to run the rotation, and follows its progress.

use std::{fs::File, time::Duration};

use anyhow::{Context, Result, anyhow, bail, ensure};
use forestay_machine::{calls::status_text, local_machine::LocalMachine};
use forestay_pki::{
    certificates::Holder,
    given_authorities::Given,
    keyring::{Keyring, Rotation, SecretsKey, Stage},
};
use jiff::Timestamp;
use nix::fcntl::{Flock, FlockArg};
use proto::forestay::cluster::v1::{
    KeyRotation, KeyRotationRequest, StartKeyRotationRequest, key_rotations_client::KeyRotationsClient,
};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Response, Status, transport::Channel};

use crate::plans::rotation::{STEP_TIMEOUT, last_generation, unfinished};

/// The pause between two requests grows with the time that a stage has taken.
const POLL_MIN: Duration = Duration::from_millis(100);
const POLL_MAX: Duration = Duration::from_secs(1);
/// After this the user is told what is waited for.
const SILENCE_MAX: Duration = Duration::from_secs(5);
const CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// Shorter than the time that a command may take to exit after a signal.
const PAUSE_TIMEOUT: Duration = Duration::from_millis(1500);

type Client = KeyRotationsClient<Channel>;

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

    fn has_given_keys(&self, keyring: &Keyring) -> bool {
        !matches!(self, Self::NewAuthorities { given, .. } if !given.is_in(keyring))
    }

    /// The first keyring of a new rotation; `None` if the rotation has begun or is not needed.
    fn first(&self, present: &Keyring, now: Timestamp) -> Result<Option<Keyring>> {
        if let Some(begun) = present.stage.rotation() {
            ensure!(begun == self.rotation() && self.has_given_keys(present), unfinished(begun));
            return Ok(None);
        }
        Ok(match self {
            Self::FirstKey if present.active_key().is_some() => None,
            Self::FirstKey | Self::NewKey => Some(present.with_key(SecretsKey::generate(now), now)),
            Self::NewAuthorities { given, .. } => {
                let (cluster, store) = Given::clone(given).or_generated(&format!("-{}", present.generation + 1))?;
                Some(present.with_authorities(cluster, store, now)?)
            }
        })
    }
}

/// Begins or continues a rotation, and tells `log` of its progress. `id` identifies the request for [`pause`].
///
/// # Errors
/// Returns an error if a stage takes longer than `patience`, a given CA is unsuitable, or another operation is running.
pub(super) async fn run(
    local: &LocalMachine,
    id: u64,
    goal: &Goal,
    patience: Duration,
    log: &(dyn Fn(&str) + Sync),
) -> Result<()> {
    let _lock = lock(local)?;
    let present = local.certificates().keyring()?;
    let first = goal.first(&present, Timestamp::now())?;
    if let Some(first) = &first {
        first.propose(&local.directories().pki())?;
    }
    let until = if goal.ends_with(Ending::Keep) { Stage::NewSigns } else { Stage::Idle };
    let request = &StartKeyRotationRequest {
        id,
        credential: present.credential(),
        authorities: goal.rotation() == Rotation::Authorities,
        last_generation: last_generation(first.as_ref().unwrap_or(&present), until),
        timeout_milliseconds: u64::try_from(patience.as_millis()).unwrap_or(u64::MAX),
        force: goal.ends_with(Ending::Force),
    };
    call(local, patience, |mut master| async move { master.start(request.clone()).await }).await?;
    follow(local, id, patience, log).await?;
    let reached = local.certificates().keyring()?;
    ensure!(
        reached.generation >= request.last_generation && goal.has_given_keys(&reached),
        "the rotation timed out, or another command has taken it over: run `forestay keys status` to see its progress"
    );
    Ok(())
}

async fn follow(local: &LocalMachine, id: u64, patience: Duration, log: &(dyn Fn(&str) + Sync)) -> Result<()> {
    let (mut printed, mut began, mut has_told) = (0, Instant::now(), false);
    loop {
        sleep((began.elapsed() / 8).clamp(POLL_MIN, POLL_MAX)).await;
        let get = |mut master: Client| async move { master.get(KeyRotationRequest { id }).await };
        let KeyRotation { running, messages, waiting_for, error } = call(local, patience, get).await?;
        for message in messages.iter().skip(printed) {
            log(message);
            (printed, began, has_told) = (printed + 1, Instant::now(), false);
        }
        ensure!(error.is_empty(), error);
        if !running {
            return Ok(());
        }
        if began.elapsed() > SILENCE_MAX && !has_told && !waiting_for.is_empty() {
            log(&format!("waiting:\n  {}", waiting_for.join("\n  ")));
            has_told = true;
        }
        // The master reports timeouts itself, unless the store rejects writes.
        ensure!(
            began.elapsed() / 3 < patience.saturating_add(STEP_TIMEOUT),
            "the rotation timed out because this master is not making progress: run `stay doctor`"
        );
    }
}

/// Stops the rotation with this id in its current stage. Blocks, and works without the caller's runtime.
pub(super) fn pause(local: &LocalMachine, id: u64) -> Result<()> {
    let pause = |mut master: Client| async move { master.pause(KeyRotationRequest { id }).await };
    let run = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async { timeout(PAUSE_TIMEOUT, call(local, Duration::ZERO, pause)).await? }).map(drop)
    };
    std::thread::scope(|scope| scope.spawn(run).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Retries while the master is unavailable. Each attempt connects again, because the rotation replaces the certificates.
async fn call<F>(local: &LocalMachine, patience: Duration, method: impl Fn(Client) -> F) -> Result<KeyRotation>
where
    F: Future<Output = Result<Response<KeyRotation>, Status>>,
{
    let mut began = Instant::now();
    loop {
        let response = match local.channel_as(&Holder::Admin) {
            Ok(channel) => timeout(CALL_TIMEOUT, method(Client::new(channel))).await,
            Err(error) => Ok(Err(Status::unavailable(format!("{error:#}")))),
        };
        let status = match response.unwrap_or_else(|_| Err(Status::unavailable("no response"))) {
            Ok(response) => return Ok(response.into_inner()),
            Err(status) => status,
        };
        match status.code() {
            Code::AlreadyExists | Code::PermissionDenied => bail!("{}", status.message()),
            Code::Unimplemented => {
                bail!(
                    "the master is running an older version: upgrade it, or run this command with that version's binary"
                )
            }
            // A settings change is running, which has a deadline of its own.
            Code::FailedPrecondition => {
                began = Instant::now();
                sleep(POLL_MAX / 2).await;
            }
            _ if began.elapsed() < patience.max(CALL_TIMEOUT) => sleep(2 * POLL_MIN).await,
            _ => bail!(
                "the rotation timed out:\n  the API is failing: {}\nthe rotation will continue when this master is available; run `stay status` to see its progress",
                status_text(&status)
            ),
        }
    }
}

/// This machine has one file for a proposal.
fn lock(local: &LocalMachine) -> Result<Flock<File>> {
    let path = local.directories().pki().join("rotation.lock");
    let file = File::create(&path).with_context(|| format!("cannot create {}", path.display()))?;
    Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|_| {
        anyhow!("a rotation is already running on this machine: run `forestay keys status` to see its progress")
    })
}
