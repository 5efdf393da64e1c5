//! The parent's side: starts a child, streams its reply, and kills it at the deadline or when nobody waits for it.

use std::{
    io,
    os::{fd::OwnedFd, unix::net},
    process::ExitStatus,
    time::Duration,
};

use bytes::Bytes;
use futures::{Stream, TryStreamExt as _, stream};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::UnixStream,
    process::{Child, Command},
    sync::{mpsc, oneshot},
    task::JoinHandle,
    time::timeout,
};
use tonic::transport::Channel;

use crate::{allocator::OUT_OF_MEMORY, api, child::MEMORY_VARIABLE, slots::Slot};

/// Remains this process's build after an upgrade has replaced or deleted the file.
const OWN_BINARY: &str = "/proc/self/exe";
const CHUNK_BYTES: u64 = 16 << 10;

pub struct Job {
    /// The child's first argument.
    pub command: &'static str,
    pub request: Vec<u8>,
    pub memory_bytes: usize,
    /// Includes the time to read the reply.
    pub timeout: Duration,
    /// The child's way to the API.
    pub channel: Option<Channel>,
    /// Released once the child has exited.
    pub slot: Option<Slot>,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the memory limit of {} MiB was exceeded", .0 >> 20)]
    Memory(usize),
    #[error("the time limit of {} s was exceeded", .0.as_secs())]
    Timeout(Duration),
    #[error("the result is larger than {0} bytes")]
    TooLarge(usize),
    #[error("the child process failed ({0}); see the master's log")]
    Crashed(ExitStatus),
    #[error("cannot run a child process: {0}")]
    Io(#[from] io::Error),
}

/// The body stays in the child until it is read. Dropping the reply kills the child.
#[derive(Debug)]
pub struct Reply {
    pub code: u16,
    pub length: u64,
    chunks: mpsc::Receiver<Bytes>,
    supervisor: JoinHandle<Result<(), Error>>,
}

/// Runs a job until its reply begins. Dropping the future kills the child.
///
/// # Errors
/// Returns an error if the child cannot start, crashes or exceeds a limit.
pub async fn start(job: Job) -> Result<Reply, Error> {
    let ((head_sender, head), (sender, chunks)) = (oneshot::channel(), mpsc::channel(1));
    let supervisor = tokio::spawn(supervise(job, head_sender, sender));
    let Ok((code, length)) = head.await else {
        supervisor.await.map_err(io::Error::from)??;
        return Err(Error::Io(io::ErrorKind::UnexpectedEof.into()));
    };
    Ok(Reply { code, length, chunks, supervisor })
}

impl Reply {
    pub fn into_stream(self) -> impl Stream<Item = Result<Bytes, Error>> {
        stream::try_unfold(self, |mut reply| async move {
            match reply.chunks.recv().await {
                Some(chunk) => Ok(Some((chunk, reply))),
                None => reply.supervisor.await.map_err(io::Error::from)?.map(|()| None),
            }
        })
    }

    /// # Errors
    /// Returns an error if the body exceeds `bytes_max`, or the child ends before it has sent all of it.
    pub async fn into_bytes(self, bytes_max: usize) -> Result<Vec<u8>, Error> {
        if self.length > bytes_max as u64 {
            return Err(Error::TooLarge(bytes_max));
        }
        self.into_stream().map_ok(Vec::from).try_concat().await
    }
}

async fn supervise(job: Job, head: oneshot::Sender<(u16, u64)>, chunks: mpsc::Sender<Bytes>) -> Result<(), Error> {
    let (mut child, mut socket) = spawn(&job)?;
    let exchanged = async {
        if exchange(&mut socket, job.request, head, &chunks).await.is_ok() {
            return Ok(());
        }
        let status = child.wait().await?;
        Err(if status.code() == Some(OUT_OF_MEMORY) { Error::Memory(job.memory_bytes) } else { Error::Crashed(status) })
    };
    let result = tokio::select! {
        result = timeout(job.timeout, exchanged) => result.unwrap_or(Err(Error::Timeout(job.timeout))),
        () = chunks.closed() => Ok(()),
    };
    // This fails only if the child has already exited.
    let _ = child.kill().await;
    drop(job.slot);
    result
}

/// Without `pre_exec`, the standard library does not copy the master's page tables.
pub fn spawn(job: &Job) -> io::Result<(Child, UnixStream)> {
    let ((socket, stdin), (api, stdout)) = (socket_pair()?, socket_pair()?);
    let mut command = Command::new(OWN_BINARY);
    command.arg0("forestay-job").arg(job.command).env(MEMORY_VARIABLE, job.memory_bytes.to_string());
    // Symbolizing a backtrace can exceed the memory limit, so a panic would be reported as a request that is too large.
    command.env("RUST_BACKTRACE", "0");
    // By default, freed pages would count as resident for a second.
    command.env("MIMALLOC_PURGE_DELAY", "0").stdin(stdin).stdout(std::process::Stdio::null());
    if let Some(channel) = job.channel.clone() {
        command.stdout(stdout);
        tokio::spawn(api::forward(api, channel));
    }
    Ok((command.kill_on_drop(true).spawn()?, socket))
}

fn socket_pair() -> io::Result<(UnixStream, OwnedFd)> {
    let (near, far) = net::UnixStream::pair()?;
    near.set_nonblocking(true)?;
    Ok((UnixStream::from_std(near)?, far.into()))
}

async fn exchange(
    socket: &mut UnixStream,
    request: Vec<u8>,
    head: oneshot::Sender<(u16, u64)>,
    chunks: &mpsc::Sender<Bytes>,
) -> io::Result<()> {
    socket.write_u64(request.len() as u64).await?;
    socket.write_all(&request).await?;
    drop(request);
    let (code, mut left) = (socket.read_u16().await?, socket.read_u64().await?);
    let _ = head.send((code, left));
    while left > 0
        && let Ok(room) = chunks.reserve().await
    {
        let mut chunk = vec![0; left.min(CHUNK_BYTES) as usize];
        left -= socket.read_exact(&mut chunk).await? as u64;
        room.send(chunk.into());
    }
    Ok(())
}
