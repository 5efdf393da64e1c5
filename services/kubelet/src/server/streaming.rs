//! Streaming in both directions: exec, attach and port-forward.

use std::{
    fs::File,
    net::{IpAddr, SocketAddr},
    os::fd::AsFd,
    sync::Arc,
};

use bytes::Bytes;
use futures::StreamExt;
use nix::sched::{CloneFlags, setns};
use proto::forestay::node::v1::{
    PortForwardRequest, PortForwardResponse, StreamRequest, StreamResponse, StreamStart, TerminalSize,
    stream_request::Input, stream_response::Output as StreamOutput,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::mpsc,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{ResponseStream, to_status};
use crate::{
    runtime::{Output, Runtime, Session, SessionId, Streams},
    tasks,
};

/// Messages buffered for a slow client. When the buffer is full, the container's output blocks.
const BUFFERED_MESSAGES_MAX: usize = 16;

/// Reads the first request, which describes the session.
pub async fn start(mut input: Streaming<StreamRequest>) -> Result<(StreamStart, Streaming<StreamRequest>), Status> {
    match input.message().await?.and_then(|request| request.input) {
        Some(Input::Start(start)) => Ok((start, input)),
        _ => Err(Status::invalid_argument("the first request carries `start`")),
    }
}

pub fn streams(start: &StreamStart) -> Streams {
    let is_silent = !start.stdin && !start.stdout && !start.stderr;
    Streams { stdin: start.stdin, stdout: start.stdout || is_silent, stderr: start.stderr || is_silent, tty: start.tty }
}

/// Forwards input and output until the command ends. The last message has its exit code.
pub fn run(
    runtime: Arc<dyn Runtime>,
    session: Session,
    input: Streaming<StreamRequest>,
) -> ResponseStream<StreamResponse> {
    let (sender, receiver) = mpsc::channel(BUFFERED_MESSAGES_MAX);
    let Session { mut output, input: stdin, id } = session;
    let input_task = tasks::spawn(forward_input(runtime.clone(), id.clone(), stdin, input));
    tasks::spawn(async move {
        let answer = |chunk| Ok(StreamResponse { output: Some(chunk) });
        while let Some(chunk) = output.next().await {
            let message = match chunk {
                Ok(Output::Stdout(bytes)) => answer(StreamOutput::Stdout(bytes)),
                Ok(Output::Stderr(bytes)) => answer(StreamOutput::Stderr(bytes)),
                Err(error) => Err(to_status(&error)),
            };
            if sender.send(message).await.is_err() {
                break;
            }
        }
        input_task.abort();
        let code = runtime.exit_code(&id).await;
        // Fails if the client is gone.
        let _ = sender
            .send(code.map_err(|error| to_status(&error)).and_then(|code| answer(StreamOutput::ExitCode(code))))
            .await;
    });
    Box::pin(ReceiverStream::new(receiver))
}

async fn forward_input(
    runtime: Arc<dyn Runtime>,
    id: SessionId,
    mut stdin: Option<std::pin::Pin<Box<dyn tokio::io::AsyncWrite + Send>>>,
    mut input: Streaming<StreamRequest>,
) {
    while let Ok(Some(request)) = input.message().await {
        match request.input {
            Some(Input::Stdin(bytes)) => {
                if let Some(writer) = &mut stdin
                    && (writer.write_all(&bytes).await.is_err() || writer.flush().await.is_err())
                {
                    stdin = None;
                }
            }
            Some(Input::CloseStdin(_)) => close(stdin.take()).await,
            Some(Input::Resize(TerminalSize { width, height })) => {
                let side = |cells: u32| u16::try_from(cells).unwrap_or(u16::MAX);
                // Fails if the command has just ended.
                if let Err(error) = runtime.resize(&id, side(width), side(height)).await {
                    tracing::debug!(%error, "cannot resize the terminal");
                }
            }
            Some(Input::Start(_)) | None => {}
        }
    }
    close(stdin).await;
}

async fn close(stdin: Option<std::pin::Pin<Box<dyn tokio::io::AsyncWrite + Send>>>) {
    if let Some(mut stdin) = stdin
        && let Err(error) = stdin.shutdown().await
    {
        tracing::debug!(%error, "the command's input was already closed");
    }
}

/// Connects to an address in the network namespace of a process; 0 stands for the kubelet's own.
pub async fn connect_in(pid: u32, addresses: &[IpAddr], port: u32) -> Result<TcpStream, Status> {
    let port = u16::try_from(port).map_err(|_| Status::invalid_argument(format!("port {port} is not a port")))?;
    let addresses: Vec<SocketAddr> = addresses.iter().map(|address| SocketAddr::new(*address, port)).collect();
    let connect_error = |error: std::io::Error| {
        let mut status = Status::unavailable(format!("connect to port {port} in the pod: {error}"));
        // Lets `stay why` tell a closed port from a node that is not reached.
        if let Ok(value) = error.to_string().parse() {
            status.metadata_mut().insert("forestay-connect-error", value);
        }
        status
    };
    let connect = move || {
        if pid != 0 {
            let namespace = File::open(format!("/proc/{pid}/ns/net"))?;
            setns(namespace.as_fd(), CloneFlags::CLONE_NEWNET).map_err(std::io::Error::from)?;
        }
        std::net::TcpStream::connect(addresses.as_slice())
    };
    // Uses a new thread: one that has changed its namespace must not run other tasks.
    let (sender, receiver) = tokio::sync::oneshot::channel();
    std::thread::Builder::new()
        .name("port forward".to_owned())
        .spawn(move || {
            let _ = sender.send(connect());
        })
        .map_err(connect_error)?;
    let connected =
        receiver.await.map_err(|_| Status::internal("the connecting thread panicked"))?.map_err(connect_error)?;
    connected.set_nonblocking(true).map_err(connect_error)?;
    TcpStream::from_std(connected).map_err(connect_error)
}

/// Forwards data in both directions until one side closes.
pub fn forward(
    connection: TcpStream,
    first: PortForwardRequest,
    mut input: Streaming<PortForwardRequest>,
) -> ResponseStream<PortForwardResponse> {
    const CHUNK_BYTES: usize = 32 * 1024;
    let (sender, receiver) = mpsc::channel(BUFFERED_MESSAGES_MAX);
    let (mut from, mut to) = connection.into_split();
    tasks::spawn(async move {
        let mut request = Some(first);
        while let Some(PortForwardRequest { payload, close, .. }) = request {
            if to.write_all(&payload).await.is_err() || close {
                break;
            }
            request = input.message().await.ok().flatten();
        }
        if let Err(error) = to.shutdown().await {
            tracing::debug!(%error, "the pod had already closed the connection");
        }
    });
    tasks::spawn(async move {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let read = tokio::select! {
                read = from.read(&mut buffer) => read,
                // The client is gone, and the pod has nothing to say that would show it.
                () = sender.closed() => return,
            };
            let Ok(read @ 1..) = read else { return };
            let payload = Bytes::copy_from_slice(&buffer[..read]);
            if sender.send(Ok(PortForwardResponse { payload })).await.is_err() {
                return;
            }
        }
    });
    Box::pin(ReceiverStream::new(receiver))
}
