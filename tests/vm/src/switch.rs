//! The virtual network switch, in this process. Each link can lose or delay frames, in each direction by itself.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use anyhow::Context as _;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader},
    net::UnixListener,
    sync::mpsc,
    task::AbortHandle,
    time::{Instant, sleep_until},
};

use crate::forwarding::{MachineAddress, forward};

/// Frames queued for a machine. Further ones are dropped, as in any switch.
const QUEUE_MAX: usize = 1024;
const FRAME_MAX: u32 = 64 * 1024;

/// Loss and delay from one machine to another. The opposite direction is a link of its own.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Link {
    /// Share of frames that are lost, from 0 to 1.
    pub loss: f64,
    pub delay: Duration,
}

impl Link {
    pub const CUT: Self = Self { loss: 1.0, delay: Duration::ZERO };
}

type Frames = mpsc::Sender<Vec<u8>>;
/// Frames with the time to deliver them.
type DelayedFrames = mpsc::Sender<(Instant, Vec<u8>)>;

#[derive(Debug, Default)]
struct Network {
    machines: BTreeMap<MachineAddress, Frames>,
    links: BTreeMap<(MachineAddress, MachineAddress), (Link, DelayedFrames)>,
    tasks: Vec<AbortHandle>,
}

#[derive(Debug, Default)]
pub struct Switch(Arc<Mutex<Network>>);

impl Switch {
    /// Listens on a Unix socket for a machine's network card. QEMU connects each time the machine starts.
    ///
    /// # Errors
    /// If the socket cannot be created.
    pub fn attach(&self, machine: MachineAddress, socket: &Path) -> anyhow::Result<()> {
        let listener = UnixListener::bind(socket).with_context(|| format!("listen on {}", socket.display()))?;
        let (frames, mut queue) = mpsc::channel(QUEUE_MAX);
        let network = self.0.clone();
        let serving = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (from, to) = stream.into_split();
                // Frames from while it was off are lost.
                while queue.try_recv().is_ok() {}
                // Both end when the machine does.
                tokio::select! {
                    _ = receive_frames(&network, machine, BufReader::new(from)) => {}
                    _ = send_frames(&mut queue, to) => {}
                }
            }
        });
        let mut network = lock(&self.0);
        network.machines.insert(machine, frames);
        network.tasks.push(serving.abort_handle());
        Ok(())
    }

    /// Sets loss and delay from one machine to another.
    pub fn set_link(&self, from: MachineAddress, to: MachineAddress, link: Link) {
        let mut network = lock(&self.0);
        let Some(machine) = network.machines.get(&to).cloned() else { return };
        // One queue for each link: a delay does not reorder its frames.
        let (delayed, mut frames) = mpsc::channel(QUEUE_MAX);
        tokio::spawn(async move {
            while let Some((due, frame)) = frames.recv().await {
                sleep_until(due).await;
                let _ = machine.try_send(frame);
            }
        });
        network.links.insert((from, to), (link, delayed));
    }

    /// Returns a function that tells whether the link between two machines is currently cut in either direction.
    pub(crate) fn watch_cuts(&self) -> impl Fn(MachineAddress, MachineAddress) -> bool + use<> {
        let network = self.0.clone();
        move |one, other| {
            let links = &lock(&network).links;
            [(one, other), (other, one)].iter().any(|ends| links.get(ends).is_some_and(|(link, _)| link.loss >= 1.0))
        }
    }

    /// Removes all losses and delays.
    pub fn heal(&self) {
        lock(&self.0).links.clear();
    }
}

impl Drop for Switch {
    fn drop(&mut self) {
        for task in &lock(&self.0).tasks {
            task.abort();
        }
    }
}

fn lock(network: &Mutex<Network>) -> MutexGuard<'_, Network> {
    network.lock().expect("nothing panics with this lock held")
}

impl Network {
    fn deliver(&self, from: MachineAddress, frame: &[u8]) {
        let machines: Vec<MachineAddress> = self.machines.keys().copied().collect();
        for (to, frame) in forward(&machines, from, frame) {
            // A full queue drops the frame.
            let _ = match self.links.get(&(from, to)) {
                Some((link, _)) if rand::random::<f64>() < link.loss => continue,
                Some((link, delayed)) if !link.delay.is_zero() => {
                    delayed.try_send((Instant::now() + link.delay, frame)).is_ok()
                }
                _ => self.machines[&to].try_send(frame).is_ok(),
            };
        }
    }
}

/// Reads QEMU's stream: each frame follows its length.
async fn receive_frames(
    network: &Mutex<Network>,
    machine: MachineAddress,
    mut from: impl AsyncRead + Unpin,
) -> std::io::Result<()> {
    loop {
        let length = from.read_u32().await?;
        if length > FRAME_MAX {
            return Err(std::io::ErrorKind::InvalidData.into());
        }
        let mut frame = vec![0; length as usize];
        from.read_exact(&mut frame).await?;
        lock(network).deliver(machine, &frame);
    }
}

async fn send_frames(frames: &mut mpsc::Receiver<Vec<u8>>, mut to: impl AsyncWrite + Unpin) -> std::io::Result<()> {
    while let Some(frame) = frames.recv().await {
        let length = u32::try_from(frame.len()).expect("frames are no longer than FRAME_MAX");
        to.write_all(&[&length.to_be_bytes()[..], &frame].concat()).await?;
    }
    Ok(())
}
