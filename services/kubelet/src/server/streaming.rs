//! Streaming in both directions: exec, attach and port-forward.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream::BoxStream};
use kubelet_host::tasks;
use process_runtime::drain::{self, DrainOnDrop};
use prost::Message;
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

use super::{ResponseStream, stream_budget::StreamPermit, to_status};
use crate::runtime::{Error, Output, Session, SessionControl, Streams, namespace::NetworkNamespace};

/// Messages buffered for a slow client. When the buffer is full, the container's output blocks.
const BUFFERED_MESSAGES_MAX: usize = 4;

/// Reads the first request, which describes the session.
pub async fn start(mut input: Streaming<StreamRequest>) -> Result<(StreamStart, Streaming<StreamRequest>), Status> {
    match input.message().await?.and_then(|request| request.input) {
        Some(Input::Start(start)) => Ok((start, input)),
        _ => Err(Status::invalid_argument("the first request must contain `start`")),
    }
}

pub fn streams(start: &StreamStart) -> Streams {
    let is_silent = !start.stdin && !start.stdout && !start.stderr;
    Streams { stdin: start.stdin, stdout: start.stdout || is_silent, stderr: start.stderr || is_silent, tty: start.tty }
}

/// Forwards input and output until the command ends. The last message has its exit code.
pub fn run(
    session: Session,
    start: &StreamStart,
    input: Streaming<StreamRequest>,
    permit: StreamPermit,
) -> ResponseStream<StreamResponse> {
    let (sender, receiver) = mpsc::channel(BUFFERED_MESSAGES_MAX);
    let Session { output, input: stdin, control } = session;
    let input_task = tasks::spawn(forward_input(control.clone(), stdin, input));
    tasks::spawn(async move {
        tokio::select! {
            () = forward_output(output, &*control, &sender) => {}
            () = sender.closed() => {}
        }
        // Not at the end of the output: a command that has closed its output may still read input.
        input_task.abort();
    });
    let drain_timeout = drain::command_timeout(start.stdin, start.tty);
    Box::pin(DrainOnDrop::new(
        permit.attach(ReceiverStream::new(receiver).boxed()),
        drain_timeout,
        Message::encoded_len,
    ))
}

async fn forward_output(
    mut output: BoxStream<'static, Result<Output, Error>>,
    control: &dyn SessionControl,
    sender: &mpsc::Sender<Result<StreamResponse, Status>>,
) {
    let response = |part: Result<StreamOutput, Error>| {
        part.map(|part| StreamResponse { output: Some(part) }).map_err(|error| to_status(&error))
    };
    while let Some(chunk) = output.next().await {
        let part = chunk.map(|chunk| match chunk {
            Output::Stdout(bytes) => StreamOutput::Stdout(bytes),
            Output::Stderr(bytes) => StreamOutput::Stderr(bytes),
        });
        if sender.send(response(part)).await.is_err() {
            return;
        }
    }
    let exit_code = control.exit_code().await.map(StreamOutput::ExitCode);
    // Fails if the client is gone.
    let _ = sender.send(response(exit_code)).await;
}

async fn forward_input(
    control: Arc<dyn SessionControl>,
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
                if let Err(error) = control.resize(side(width), side(height)).await {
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

/// Connects to an address in a network namespace.
pub async fn connect_in(namespace: &NetworkNamespace, addresses: &[IpAddr], port: u32) -> Result<TcpStream, Status> {
    let port = u16::try_from(port).map_err(|_| Status::invalid_argument(format!("{port} is not a valid port")))?;
    let addresses: Vec<SocketAddr> = addresses.iter().map(|address| SocketAddr::new(*address, port)).collect();
    let connect_error = |error: std::io::Error| {
        let mut status = Status::unavailable(format!("cannot connect to port {port} in the pod: {error}"));
        // Lets `stay why` tell a closed port from a node that is not reached.
        if let Ok(value) = error.to_string().parse() {
            status.metadata_mut().insert("forestay-connect-error", value);
        }
        status
    };
    let connected =
        namespace.run(move || std::net::TcpStream::connect(addresses.as_slice())).await.map_err(connect_error)?;
    connected.set_nonblocking(true).map_err(connect_error)?;
    TcpStream::from_std(connected).map_err(connect_error)
}

/// Forwards data in both directions until one side closes.
pub fn forward(
    connection: TcpStream,
    first: PortForwardRequest,
    mut input: Streaming<PortForwardRequest>,
    permit: StreamPermit,
) -> ResponseStream<PortForwardResponse> {
    const CHUNK_BYTES: usize = 32 * 1024;
    let (sender, receiver) = mpsc::channel(BUFFERED_MESSAGES_MAX);
    let (mut from, mut to) = connection.into_split();
    let (output_open, output_ended) = tokio::sync::oneshot::channel::<()>();
    let input_task = tasks::spawn(async move {
        // The permit ends with the output, so a pod that does not read must not keep this task for long after that.
        let mut abandoned = std::pin::pin!(output_ended.then(|_| tokio::time::sleep(drain::TIMEOUT)));
        let mut request = Some(first);
        while let Some(PortForwardRequest { payload, close, .. }) = request {
            let written = tokio::select! {
                biased;
                written = to.write_all(&payload) => written,
                () = &mut abandoned => break,
            };
            if written.is_err() || close {
                break;
            }
            request = input.message().await.ok().flatten();
        }
        if let Err(error) = to.shutdown().await {
            tracing::debug!(%error, "the pod had already closed the connection");
        }
    });
    tasks::spawn(async move {
        let _output_open = output_open;
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let read = tokio::select! {
                read = from.read(&mut buffer) => read,
                // The client is gone, and the pod has nothing to say that would show it.
                () = sender.closed() => break,
            };
            let Ok(read @ 1..) = read else { return };
            let payload = Bytes::copy_from_slice(&buffer[..read]);
            if sender.send(Ok(PortForwardResponse { payload })).await.is_err() {
                break;
            }
        }
        input_task.abort();
    });
    Box::pin(DrainOnDrop::new(
        permit.attach(ReceiverStream::new(receiver).boxed()),
        drain::TIMEOUT,
        Message::encoded_len,
    ))
}
