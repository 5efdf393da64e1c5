//! `kubectl exec` and `attach`: connects the channels of a client to the kubelet's gRPC stream.

use std::time::Duration;

use apiserver_outbound::kubelet_client::kubelet_error;
use apiserver_request::{
    state::RequestState,
    status_error::{Result, StatusError},
};
use apiserver_verbs::{
    Api,
    handlers::connect::{ContainerConnection, Session as Wanted},
};
use axum::response::Response;
use bytes::Bytes;
use futures::{Stream, StreamExt, future::BoxFuture, stream};
use http::request::Parts;
use process_runtime::{
    drain::{self, DrainOnDrop},
    long_running::until_shutdown,
    shutdown::Shutdown,
};
use prost::Message;
use proto::{
    forestay::node::v1::{
        StreamRequest, StreamResponse, StreamStart, TerminalSize, stream_request::Input,
        stream_response::Output as Part,
    },
    k8s::meta::v1::{Status, StatusCause, StatusDetails},
};
use serde_json::Value;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{
    path::ObjectPath,
    response,
    streams::{
        Channel, Output, spdy,
        upgrade::{self, Upgrade},
        websocket::{self, Format},
    },
};
use crate::query::Query;

/// Subprotocols of WebSockets.
const WEBSOCKET: [&str; 5] =
    ["v5.channel.k8s.io", "v4.channel.k8s.io", "v4.base64.channel.k8s.io", "channel.k8s.io", "base64.channel.k8s.io"];
/// Protocols over SPDY, the newest first.
const SPDY: [&str; 4] = ["v4.channel.k8s.io", "v3.channel.k8s.io", "v2.channel.k8s.io", "channel.k8s.io"];

/// The channels of a WebSocket that clients write: 0 is the input, 4 the terminal's size.
const IS_READ: [bool; 5] = [true, false, false, false, true];
/// How long a client may take to open the streams that it announced.
const STREAMS_TIMEOUT: Duration = Duration::from_secs(30);
/// Largest JSON text of a terminal's size.
const SIZE_BYTES_MAX: usize = 256;

/// The channels of a command.
struct Streams {
    stdin: Option<mpsc::Receiver<Bytes>>,
    sizes: Option<mpsc::Receiver<Bytes>>,
    stdout: Option<Output>,
    stderr: Option<Output>,
    /// Gets the result of the command.
    result: Output,
    /// Since v4 the result is a Status in JSON. Before, it is the message of an error.
    has_status: bool,
}

/// A command to run, or a container to attach to.
struct Session {
    container: ContainerConnection,
    start: StreamStart,
    is_exec: bool,
    shutdown: Shutdown,
}

pub fn serve<'a>(
    api: &'a Api,
    state: &'a RequestState,
    path: &'a ObjectPath<'a>,
    mut parts: Parts,
    query: &'a Query,
) -> BoxFuture<'a, Result<Response>> {
    Box::pin(async move {
        let start = start(query);
        let is_exec = path.subresource == "exec";
        // Before the upgrade: after a failed WebSocket upgrade kubectl tries SPDY, and shows only the second error.
        let wanted = if is_exec { Wanted::Exec(&start) } else { Wanted::Attach(&start) };
        let container = api.connect(state, path.target(), &query.text("container"), wanted).await?;
        if is_exec && start.command.is_empty() {
            return Err(StatusError::bad_request("you must specify at least one command for the container"));
        }
        let session = Session { container, start, is_exec, shutdown: api.shutdown.clone() };
        // The server waits for these sessions when it stops.
        let sessions = api.connections.exec_sessions.clone();
        let memory = state.memory.clone();
        Ok(match Upgrade::of(&mut parts, &WEBSOCKET, &SPDY).await? {
            Upgrade::WebSocket(upgrade, protocol) => upgrade.on_upgrade(move |socket| async move {
                let shutdown = session.shutdown.clone();
                let (channels, connection) = websocket::serve(socket, Format::of(protocol), &IS_READ, shutdown, memory);
                let session = async {
                    if let Some(streams) = Streams::of_websocket(channels, protocol).await {
                        session.run(streams).await;
                    }
                };
                sessions.track_future(async { tokio::join!(connection, session) }).await;
            }),
            Upgrade::Spdy(upgraded, protocol) => {
                upgrade::to_spdy(upgraded, protocol, &sessions, move |connection| async move {
                    let (opened, connection) = spdy::serve(connection, session.shutdown.clone());
                    let session = async {
                        let streams = Streams::of_spdy(opened, &session.start, protocol);
                        if let Ok(Some(streams)) = tokio::time::timeout(STREAMS_TIMEOUT, streams).await {
                            session.run(streams).await;
                        }
                    };
                    tokio::join!(connection, session);
                })
            }
        })
    })
}

/// Reads the command and the requested streams from the query.
fn start(query: &Query) -> StreamStart {
    let flag = |name: &str| query.boolean(name).unwrap_or_default();
    let tty = flag("tty");
    StreamStart {
        target: None,
        command: query.all("command").map(str::to_owned).collect(),
        stdin: flag("stdin"),
        stdout: flag("stdout"),
        // A terminal has one output stream.
        stderr: flag("stderr") && !tty,
        tty,
    }
}

impl Streams {
    /// The channels of a WebSocket. `None` unless there are five.
    async fn of_websocket(channels: Vec<Channel>, protocol: &str) -> Option<Self> {
        let [stdin, stdout, stderr, result, sizes] = <[Channel; 5]>::try_from(channels).ok()?;
        // An empty message tells the client that the connection stands. One that has disconnected may have left input.
        let _ = stdout.output.send(Bytes::new()).await;
        Some(Self {
            stdin: Some(stdin.input),
            sizes: Some(sizes.input),
            stdout: Some(stdout.output),
            stderr: Some(stderr.output),
            result: result.output,
            has_status: protocol.starts_with('v'),
        })
    }

    /// Waits for the streams that a SPDY client opens. `None` if it disconnects first.
    async fn of_spdy(mut opened: spdy::Streams, start: &StreamStart, protocol: &str) -> Option<Self> {
        let has_sizes = start.tty && matches!(protocol, "v4.channel.k8s.io" | "v3.channel.k8s.io");
        let mut missing: Vec<&str> = [
            ("error", true),
            ("stdin", start.stdin),
            ("stdout", start.stdout),
            ("stderr", start.stderr),
            ("resize", has_sizes),
        ]
        .into_iter()
        .filter_map(|(name, is_expected)| is_expected.then_some(name))
        .collect();
        let (mut stdin, mut sizes, mut stdout, mut stderr, mut result) = (None, None, None, None, None);
        while !missing.is_empty() {
            let spdy::Stream { headers, channel, .. } = opened.next().await?;
            let name = headers.get("streamtype");
            missing.retain(|missing| *missing != name);
            match name {
                "error" => result = Some(channel.output),
                "stdin" => stdin = Some(channel.input),
                "stdout" => stdout = Some(channel.output),
                "stderr" => stderr = Some(channel.output),
                "resize" => sizes = Some(channel.input),
                _ => {}
            }
        }
        Some(Self { stdin, sizes, stdout, stderr, result: result?, has_status: protocol == "v4.channel.k8s.io" })
    }

    /// Reports the result, and ends the output.
    async fn finish(self, status: &Status) {
        let is_success = status.status == "Success";
        let text = if self.has_status {
            response::status_json(status)
        } else if is_success {
            Vec::new()
        } else {
            status.message.clone().into_bytes()
        };
        if !text.is_empty() {
            // This fails if the client has disconnected.
            let _ = self.result.send(text).await;
        }
        for output in [self.stdout, self.stderr, Some(self.result)].into_iter().flatten() {
            output.end().await;
        }
    }
}

impl Session {
    /// Copies data in both directions until the command ends or the client disconnects.
    async fn run(self, mut streams: Streams) {
        let ContainerConnection { mut client, target, node } = self.container;
        let drain_timeout = drain::command_timeout(self.start.stdin, self.start.tty);
        let start = Input::Start(StreamStart { target: Some(target), ..self.start });
        let requests = requests(start, streams.stdin.take(), streams.sizes.take());
        let response = if self.is_exec { client.exec(requests).await } else { client.attach(requests).await };
        let output = match response {
            Ok(response) => {
                response.into_inner().map(move |part| part.map_err(|status| kubelet_error(&node, status))).boxed()
            }
            Err(status) => stream::iter([Err(kubelet_error(&node, status))]).boxed(),
        };
        let stopping =
            || Err(StatusError::unavailable("this server is shutting down and has closed the command's streams"));
        let output = until_shutdown(output, self.shutdown, stopping);
        let output = DrainOnDrop::new(output, drain_timeout, StreamResponse::encoded_len);
        let status = tokio::select! {
            () = streams.result.closed() => return,
            status = copy_output(output, &streams) => status,
        };
        streams.finish(&status).await;
    }
}

/// The requests for the kubelet. The gRPC call owns them, so queued input outlives the client's connection.
fn requests(
    start: Input,
    stdin: Option<mpsc::Receiver<Bytes>>,
    sizes: Option<mpsc::Receiver<Bytes>>,
) -> impl Stream<Item = StreamRequest> + Send + 'static {
    let stdin = stream::iter(stdin)
        .flat_map(|stdin| ReceiverStream::new(stdin).map(Input::Stdin).chain(stream::iter([Input::CloseStdin(true)])));
    let mut received = Vec::new();
    let sizes = stream::iter(sizes).flat_map(ReceiverStream::new).filter_map(move |bytes| {
        received.extend_from_slice(&bytes);
        std::future::ready(newest_size(&mut received).map(Input::Resize))
    });
    stream::iter([start]).chain(stream::select(stdin, sizes)).map(|input| StreamRequest { input: Some(input) })
}

/// Takes the complete sizes from what has been received, and returns the newest.
fn newest_size(received: &mut Vec<u8>) -> Option<TerminalSize> {
    let mut sizes = serde_json::Deserializer::from_slice(received).into_iter::<Value>();
    let side = |size: &Value, name: &str| size.get(name)?.as_u64().and_then(|side| u32::try_from(side).ok());
    let size = |size: Value| Some(TerminalSize { width: side(&size, "Width")?, height: side(&size, "Height")? });
    let newest = sizes.by_ref().map_while(std::result::Result::ok).filter_map(size).last();
    let taken = sizes.byte_offset();
    received.drain(..taken);
    if received.len() > SIZE_BYTES_MAX {
        received.clear();
    }
    newest
}

/// Sends output to the client until the command ends. Returns its result.
async fn copy_output(mut output: impl Stream<Item = Result<StreamResponse>> + Unpin, streams: &Streams) -> Status {
    loop {
        let (channel, bytes) = match output.next().await {
            Some(Ok(StreamResponse { output: Some(Part::Stdout(bytes)) })) => (&streams.stdout, bytes),
            Some(Ok(StreamResponse { output: Some(Part::Stderr(bytes)) })) => (&streams.stderr, bytes),
            Some(Ok(StreamResponse { output: Some(Part::ExitCode(code)) })) => return exit_status(code),
            Some(Ok(StreamResponse { output: None })) => continue,
            Some(Err(error)) => return error.into_status(),
            None => return StatusError::internal("the node closed the stream before the command ended").into_status(),
        };
        if let Some(channel) = channel {
            // This fails if the client wants no more of this stream.
            let _ = channel.send(bytes).await;
        }
    }
}

/// The Status by which clients get the exit code.
fn exit_status(code: i32) -> Status {
    if code == 0 {
        return Status { status: "Success".to_owned(), ..Status::default() };
    }
    let cause = StatusCause { reason: "ExitCode".to_owned(), message: code.to_string(), ..StatusCause::default() };
    Status {
        status: "Failure".to_owned(),
        reason: "NonZeroExitCode".to_owned(),
        message: format!("command terminated with non-zero exit code: exit status {code}"),
        details: Some(StatusDetails { causes: vec![cause], ..StatusDetails::default() }),
        ..Status::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_query_has_the_command_and_the_streams() {
        let uri = "/api/v1/namespaces/a/pods/web/exec?command=sh&command=-c&command=echo%20hi&container=c&stdin=true&stdout=true\
                   &stderr=true&tty=true";
        let start = start(&Query::of(&uri.parse().unwrap()).unwrap());
        assert_eq!(start.command, ["sh", "-c", "echo hi"]);
        assert!(start.stdin && start.stdout && start.tty && !start.stderr);
    }

    #[test]
    fn the_newest_size_of_the_terminal_counts() {
        let mut received = br#"{"Width":80,"Height":24}{"Width":100,"Height":30}"#.to_vec();
        received.extend_from_slice(b"\n{\"Width\":1");
        assert_eq!(newest_size(&mut received), Some(TerminalSize { width: 100, height: 30 }));
        received.extend_from_slice(b"20,\"Height\":40}\n");
        assert_eq!(newest_size(&mut received), Some(TerminalSize { width: 120, height: 40 }));
        assert_eq!(newest_size(&mut vec![b'['; 2 * SIZE_BYTES_MAX]), None);
    }
}
