//! What all volumes of a machine share: the module, its fence handler and one stream of events.

use std::io;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::sync::watch;
use tracing::warn;
use volume_protocol::node::{Action, Timeouts, abandon};

use crate::availability::{Unavailable, check};
use crate::error::Error;
use crate::executor::Executor;
use crate::handler::Handler;
use crate::host::Host;
use crate::replica::Replica;
use crate::resource::{self, Resource};
use crate::{command, kernel};

const EVENTS_RESTART_DELAY: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct Drbd {
    handler: Handler,
    timeouts: Timeouts,
    events: watch::Receiver<()>,
}

impl Drbd {
    /// Loads the module, and installs the fence handler in `directory`, which only root may be able to write.
    pub async fn open(directory: &Path, timeouts: Timeouts) -> Result<Self, Unavailable> {
        check().await?;
        if kernel::version().is_none() {
            // The parameter sizes a memory pool, and does not limit the number of devices.
            command::run("modprobe", &["drbd", "minor_count=1"], timeouts.command).await?;
            check().await?;
        }
        let handler = Handler::install(directory, timeouts.command).await?;
        let (sender, events) = watch::channel(());
        tokio::spawn(follow_events(sender));
        Ok(Self { handler, timeouts, events })
    }

    /// Starts the only task of `volume`, on the node named `node`. It takes over a device that is already up.
    pub fn start(&self, volume: &str, node: &str, host: Arc<dyn Host>) -> Replica {
        Replica::spawn(
            volume.to_owned(),
            node.to_owned(),
            host,
            self.handler.clone(),
            self.timeouts,
            self.events.clone(),
        )
    }

    /// The volumes whose devices are up.
    pub async fn volumes(&self) -> Result<Vec<String>, Error> {
        Ok(resource::list(self.timeouts.command).await?.own.into_iter().map(|resource| resource.volume).collect())
    }

    /// Kills the users of a volume whose task has stopped, and takes its device down. The image is kept.
    ///
    /// # Errors
    /// Returns [`Error::Mounted`] while the users are exiting. Call it again after any error.
    pub async fn remove(&self, volume: &str, host: &dyn Host) -> Result<(), Error> {
        let mut executor = Executor::new(volume, host, &self.handler, self.timeouts);
        if executor.read_kernel().await?.is_some_and(|reading| reading.device.is_serving()) {
            for action in [Action::KillUsers, Action::Unmount, Action::Demote] {
                executor.perform(&action, None).await?;
            }
        }
        for action in executor.read_kernel().await?.map(|reading| abandon(&reading.device)).unwrap_or_default() {
            executor.perform(&action, None).await?;
        }
        Ok(())
    }
}

/// Takes all of Forestay's devices down. Their tasks must have stopped, and their users must have been sent SIGKILL.
///
/// # Errors
/// Fails if a device is mounted. It is then no longer frozen: unmount it, and call this again.
pub async fn remove_all() -> Result<(), Error> {
    if !kernel::version().is_some_and(|version| version.starts_with("8.4.")) || command::find("drbdsetup").is_none() {
        return Ok(());
    }
    let limit = Timeouts::default().command;
    let mut result = Ok(());
    for resource in resource::list(limit).await?.own {
        result = result.and(remove_unused(&resource, limit).await);
    }
    result
}

async fn remove_unused(resource: &Resource, limit: Duration) -> Result<(), Error> {
    if kernel::read(resource)?.device.is_serving() {
        resource.run("secondary", &[], limit).await?;
    }
    for action in abandon(&kernel::read(resource)?.device) {
        match action {
            Action::Disconnect => resource.disconnect(limit).await?,
            Action::Detach => resource.detach(limit).await?,
            Action::Resume => resource.resume(limit).await?,
            Action::Down => resource.down(limit).await?,
            _ => {}
        }
    }
    Ok(())
}

/// Signals every event of any device, until no receiver is left.
async fn follow_events(sender: watch::Sender<()>) {
    loop {
        tokio::select! {
            () = sender.closed() => return,
            result = forward_events(&sender) => warn!(?result, "drbdsetup events2 ended; restarting it"),
        }
        sender.send_replace(());
        tokio::time::sleep(EVENTS_RESTART_DELAY).await;
    }
}

async fn forward_events(sender: &watch::Sender<()>) -> io::Result<()> {
    let mut child = command::new("drbdsetup", &["events2", "all"]).stdout(Stdio::piped()).spawn()?;
    let mut output = child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let mut buffer = [0; 1024];
    while output.read(&mut buffer).await? > 0 {
        sender.send_replace(());
    }
    Ok(())
}
