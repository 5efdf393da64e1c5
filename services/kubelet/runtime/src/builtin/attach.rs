//! Sessions with a container's first process, through the socket of its monitor.
//!
//! Each packet from there begins with the number of its stream; those to there are input.

use std::{
    fs::File,
    io,
    net::Shutdown,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use kubelet_host::tasks;
use socket2::{Domain, SockAddr, Socket, Type};
use tokio::{io::AsyncReadExt, net::UnixDatagram, sync::mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;

use super::{Shared, file_error, monitor, rootfs::short_path};
use crate::{Error, Output, Session, SessionControl, Streams};

/// conmon sends at most 8 KiB and a byte, and takes as much.
const INPUT_BYTES: usize = 8 << 10;
const OUTPUT_BYTES: usize = 64 << 10;
const PACKETS_WAITING_MAX: usize = 16;
const STALL_MAX: std::time::Duration = std::time::Duration::from_secs(5);
const STDOUT: u8 = 2;
const STDERR: u8 = 3;

struct Control {
    dir: PathBuf,
    _input: AbortOnDropHandle<()>,
}

#[async_trait]
impl SessionControl for Control {
    async fn resize(&self, width: u16, height: u16) -> Result<(), Error> {
        monitor::resize(&self.dir, width, height)
    }

    /// As under containerd: that of the container is in the pod's status.
    async fn exit_code(&self) -> Result<i32, Error> {
        Ok(0)
    }
}

fn connect(dir: &Path) -> io::Result<UnixDatagram> {
    // trusted: a directory that the kubelet created
    let (folder, socket) = (File::open(dir)?, Socket::new(Domain::UNIX, Type::SEQPACKET, None)?);
    socket.set_nonblocking(true)?;
    socket.connect(&SockAddr::unix(short_path(&folder).join("attach"))?)?;
    UnixDatagram::from_std(OwnedFd::from(socket).into())
}

/// conmon waits for each of its clients, and the container for conmon. So one that does not read is cut off.
async fn receive(socket: Arc<UnixDatagram>, wanted: Streams, to: mpsc::Sender<Result<Output, Error>>) {
    let mut packet = vec![0; OUTPUT_BYTES];
    loop {
        let size = tokio::select! {
            size = socket.recv(&mut packet) => size.unwrap_or(0),
            () = to.closed() => 0,
        };
        let output = match &packet[..size] {
            [] => return,
            [STDERR, bytes @ ..] if wanted.stderr => Output::Stderr(Bytes::copy_from_slice(bytes)),
            [STDOUT, bytes @ ..] if wanted.stdout || wanted.tty => Output::Stdout(Bytes::copy_from_slice(bytes)),
            _ => continue,
        };
        if let Err(mpsc::error::SendTimeoutError::Timeout(_)) = to.send_timeout(Ok(output), STALL_MAX).await {
            let _ = socket.shutdown(Shutdown::Both);
            // Only reading frees a conmon that waits already.
            while socket.try_recv(&mut packet).is_ok_and(|size| size > 0) {}
            let _ = to.send(Err(Error::Timeout { what: "reading the container's output", limit: STALL_MAX })).await;
            return;
        }
    }
}

impl Shared {
    pub(super) fn attach(&self, id: &str, streams: &Streams) -> Result<Session, Error> {
        let (record, dir) = (self.running(id)?, self.container_dir(id));
        let socket = Arc::new(connect(&dir).map_err(file_error(&dir))?);
        let (input, mut written) = tokio::io::duplex(INPUT_BYTES);
        let (to, has_input) = (socket.clone(), streams.stdin && record.stdin);
        let send = tasks::spawn(async move {
            let mut chunk = vec![0; INPUT_BYTES];
            while let Ok(size @ 1..) = written.read(&mut chunk).await {
                if to.send(&chunk[..size]).await.is_err() {
                    return;
                }
            }
            // The end of the input ends the session, unless it ends the container's input.
            if has_input {
                let _ = to.shutdown(if record.closes_stdin() { Shutdown::Write } else { Shutdown::Both });
            }
        });
        let (sender, receiver) = mpsc::channel(PACKETS_WAITING_MAX);
        tasks::spawn(receive(socket, streams.clone(), sender));
        let output = ReceiverStream::new(receiver);
        let control = Arc::new(Control { dir, _input: AbortOnDropHandle::new(send) });
        Ok(Session { output: output.boxed(), input: has_input.then(|| Box::pin(input) as _), control })
    }
}
