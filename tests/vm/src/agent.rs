//! The guest agent's protocol and its client: HTTP/2 over a virtio port, which works whatever happens to the network.
//!
//! `POST` runs a command: the header [`COMMAND_HEADER`] has its words as JSON, the request's body is its standard input, the
//! response's body a stream of [`CommandEvent`]s. `CONNECT` opens a TCP connection from inside the machine.

use std::{net::SocketAddr, path::Path};

use anyhow::{Context as _, anyhow, bail, ensure};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use http_body_util::{BodyExt, Empty, Full, combinators::BoxBody};
use hyper::{
    Method, Request, Response, StatusCode, body::Incoming, client::conn::http2, header::HeaderValue, upgrade::Upgraded,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::UnixStream;

/// The name of the virtio port.
pub const VIRTIO_PORT: &str = "vm-agent";
pub const COMMAND_HEADER: &str = "command";
/// Bytes before the data of an encoded event: its kind, and the length of the data.
const EVENT_HEADER_BYTES: usize = 5;

pub type BodyError = Box<dyn std::error::Error + Send + Sync>;
pub type Body = BoxBody<Bytes, BodyError>;

/// What a running command reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandEvent {
    /// Bytes of its standard output.
    Output(Bytes),
    /// Bytes of its standard error.
    Error(Bytes),
    /// The last event: its exit code, or 128 plus the signal that killed it.
    End(i32),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommandOutput {
    pub code: i32,
    pub output: Vec<u8>,
    pub errors: Vec<u8>,
}

/// A connection to a machine's agent. It fails once the machine is off.
#[derive(Clone, Debug)]
pub struct AgentClient {
    requests: http2::SendRequest<Body>,
    host: String,
}

/// A running command. Dropping this kills it.
#[derive(Debug)]
pub struct RunningCommand {
    response: Incoming,
    received: BytesMut,
}

impl AgentClient {
    /// Connects to the agent of `host` through a Unix socket. Whether the agent runs shows with the first command.
    ///
    /// # Errors
    /// If nothing listens on the socket.
    pub async fn open(socket: &Path, host: &str) -> anyhow::Result<Self> {
        let stream = UnixStream::connect(socket).await.with_context(|| format!("open {}", socket.display()))?;
        let (requests, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
        // Its errors reach the requests in flight.
        tokio::spawn(connection);
        Ok(Self { requests, host: host.to_owned() })
    }

    /// Starts a program with arguments; no shell is involved.
    ///
    /// # Errors
    /// If the agent does not respond, or the program cannot be started.
    pub async fn start(&self, words: &[&str], input: Body) -> anyhow::Result<RunningCommand> {
        let command = HeaderValue::from_bytes(&serde_json::to_vec(words)?).context("encode the command")?;
        let request = Request::post(format!("http://{}/", self.host)).header(COMMAND_HEADER, command).body(input)?;
        let response = self.forward(request).await.with_context(|| format!("start {words:?}"))?;
        let (head, body) = response.into_parts();
        if head.status != StatusCode::OK {
            let reason = body.collect().await?.to_bytes();
            return Err(anyhow!("{}", String::from_utf8_lossy(&reason)).context(format!("start {words:?}")));
        }
        Ok(RunningCommand { response: body, received: BytesMut::new() })
    }

    /// Runs a command until it ends.
    ///
    /// # Errors
    /// As [`AgentClient::start`], and if the machine stops before. A command that fails is no error.
    pub async fn run(&self, words: &[&str], input: impl Into<Bytes>) -> anyhow::Result<CommandOutput> {
        let mut running = self.start(words, full_body(input)).await?;
        let mut result = CommandOutput::default();
        loop {
            match running.next().await.with_context(|| format!("run {words:?}"))? {
                CommandEvent::Output(bytes) => result.output.extend(bytes),
                CommandEvent::Error(bytes) => result.errors.extend(bytes),
                CommandEvent::End(code) => return Ok(CommandOutput { code, ..result }),
            }
        }
    }

    /// Runs a line of shell; returns its standard output.
    ///
    /// # Errors
    /// As [`AgentClient::run`], and if the exit code is not 0. The error has what was printed.
    pub async fn shell(&self, line: &str) -> anyhow::Result<String> {
        let result = self.run(&["sh", "-c", line], "").await?;
        let output = String::from_utf8_lossy(&result.output).into_owned();
        let errors = String::from_utf8_lossy(&result.errors);
        ensure!(result.code == 0, "{line:?} failed with exit code {}: {output}{errors}", result.code);
        Ok(output)
    }

    /// Writes a file, and creates its parent directories.
    ///
    /// # Errors
    /// If the agent does not respond, or the file cannot be written.
    pub async fn put(&self, path: &str, content: impl Into<Bytes>) -> anyhow::Result<()> {
        let script = r#"mkdir -p "$(dirname "$0")" && cat >"$0""#;
        let result = self.run(&["sh", "-c", script, path], content).await?;
        ensure!(result.code == 0, "write {path}: {}", String::from_utf8_lossy(&result.errors));
        Ok(())
    }

    /// Reads a file.
    ///
    /// # Errors
    /// If the agent does not respond, or the file cannot be read.
    pub async fn get(&self, path: &str) -> anyhow::Result<Vec<u8>> {
        let result = self.run(&["cat", path], "").await?;
        ensure!(result.code == 0, "read {path}: {}", String::from_utf8_lossy(&result.errors));
        Ok(result.output)
    }

    /// Opens a TCP connection from inside the machine.
    ///
    /// # Errors
    /// If the agent does not respond, or cannot connect.
    pub async fn connect(&self, address: SocketAddr) -> anyhow::Result<TokioIo<Upgraded>> {
        let request = Request::builder().method(Method::CONNECT).uri(address.to_string()).body(full_body(""))?;
        let response = self.forward(request).await?;
        ensure!(response.status() == StatusCode::OK, "the machine cannot connect to {address}");
        Ok(TokioIo::new(hyper::upgrade::on(response).await?))
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.requests.is_closed()
    }

    /// Sends a request as it is.
    pub(crate) async fn forward(&self, request: Request<Body>) -> anyhow::Result<Response<Incoming>> {
        self.requests.clone().send_request(request).await.context("send a request to the machine's agent")
    }
}

impl RunningCommand {
    /// Waits for the next event. The last one is [`CommandEvent::End`].
    ///
    /// # Errors
    /// If the machine stops before that.
    pub async fn next(&mut self) -> anyhow::Result<CommandEvent> {
        loop {
            if let Some(event) = CommandEvent::decode(&mut self.received)? {
                return Ok(event);
            }
            let frame = self.response.frame().await.context("the machine stopped while the command was running")??;
            if let Ok(bytes) = frame.into_data() {
                self.received.extend(bytes);
            }
        }
    }
}

impl CommandEvent {
    pub fn encode(&self) -> Bytes {
        let (kind, data) = match self {
            Self::Output(data) => (1, data.clone()),
            Self::Error(data) => (2, data.clone()),
            Self::End(code) => (0, Bytes::copy_from_slice(&code.to_be_bytes())),
        };
        let mut bytes = BytesMut::with_capacity(EVENT_HEADER_BYTES + data.len());
        bytes.put_u8(kind);
        bytes.put_u32(u32::try_from(data.len()).expect("an event has the bytes of one read"));
        bytes.put(data);
        bytes.freeze()
    }

    /// Takes the first event off the buffer; `None` until it is complete.
    fn decode(received: &mut BytesMut) -> anyhow::Result<Option<Self>> {
        let Some(mut header) = received.get(..EVENT_HEADER_BYTES) else { return Ok(None) };
        let (kind, length) = (header.get_u8(), header.get_u32() as usize);
        if received.len() < EVENT_HEADER_BYTES + length {
            return Ok(None);
        }
        received.advance(EVENT_HEADER_BYTES);
        let mut data = received.split_to(length).freeze();
        Ok(Some(match kind {
            0 => Self::End(data.try_get_i32().context("decode an exit code")?),
            1 => Self::Output(data),
            2 => Self::Error(data),
            _ => bail!("the agent sent an event of unknown kind {kind}"),
        }))
    }
}

/// The command in a request's header.
///
/// # Errors
/// If the header is missing or invalid.
pub fn read_command(request: &Request<Incoming>) -> anyhow::Result<Vec<String>> {
    let command = request.headers().get(COMMAND_HEADER).context("the request has no command")?;
    serde_json::from_slice(command.as_bytes()).context("decode the command")
}

pub fn error_response(error: &anyhow::Error) -> Response<Body> {
    let mut response = Response::new(full_body(format!("{error:#}")));
    *response.status_mut() = StatusCode::BAD_GATEWAY;
    response
}

/// A body whose content is known, unlike a stream.
pub fn full_body(content: impl Into<Bytes>) -> Body {
    let content = content.into();
    if content.is_empty() {
        return Empty::new().map_err(|never| match never {}).boxed();
    }
    Full::new(content).map_err(|never| match never {}).boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_decoded_from_any_split_of_the_stream() {
        let events = [CommandEvent::Output("out".into()), CommandEvent::Error("".into()), CommandEvent::End(-1)];
        let encoded: Vec<u8> = events.iter().flat_map(CommandEvent::encode).collect();
        let (mut received, mut decoded) = (BytesMut::new(), Vec::new());
        for byte in encoded {
            received.put_u8(byte);
            decoded.extend(CommandEvent::decode(&mut received).unwrap());
        }
        assert_eq!(decoded, events);
    }
}
