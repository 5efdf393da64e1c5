//! Exec and attach: the client of the runtime's streaming server.
//!
//! It speaks SPDY, as the server's WebSockets cannot end the input of a command.

use std::{
    io,
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use http::{Request, StatusCode, Uri, header};
use http_body_util::Empty;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use spdy::{
    frame::{self, Frame, FrameDecoder},
    headers::HeaderEncoder,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, ReadHalf, WriteHalf},
    net::TcpStream,
    sync::watch,
};
use tokio_util::{codec::FramedRead, task::AbortOnDropHandle};

use crate::{
    runtime::{Error, Output, Session, SessionControl, Streams},
    tasks,
};

const STATUS: u32 = 1;
const STDIN: u32 = 3;
const STDOUT: u32 = 5;
const STDERR: u32 = 7;
const RESIZE: u32 = 9;

const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
const CHUNK_BYTES: usize = 32 << 10;
const STATUS_BYTES_MAX: usize = 64 << 10;

type Connection = TokioIo<Upgraded>;
type Frames = FramedRead<ReadHalf<Connection>, FrameDecoder>;

/// The streams that a runtime gives for the wanted ones: a terminal has no separate errors.
pub fn possible(wanted: &Streams) -> Streams {
    Streams { stdout: wanted.stdout || wanted.tty, stderr: wanted.stderr && !wanted.tty, ..wanted.clone() }
}

/// Opens the session at the URL that the runtime has given for these streams.
pub async fn open(url: &str, streams: &Streams) -> Result<Session, Error> {
    let opened = tokio::time::timeout(OPEN_TIMEOUT, connect(url, streams)).await;
    let opened = opened.map_err(|_| Error::Timeout { what: "the runtime's streaming server", limit: OPEN_TIMEOUT })?;
    let (frames, writer) =
        opened.map_err(|error| Error::Refused(format!("the runtime's streaming server: {error}")))?;
    let (input, stdin) = tokio::io::duplex(CHUNK_BYTES);
    let (size, sizes) = watch::channel((0, 0));
    let stdin = streams.stdin.then_some(stdin);
    // It fails once the command has ended.
    let sender = AbortOnDropHandle::new(tasks::spawn(async move { _ = send(writer, stdin, sizes).await }));
    let control = Arc::new(Control { size, has_terminal: streams.tty, status: OnceLock::new(), _sender: sender });
    let receiver = Receiver { frames, status: Vec::new(), control: control.clone() };
    let output = futures::stream::unfold(receiver, async |mut receiver| Some((Ok(receiver.next().await?), receiver)));
    Ok(Session { output: output.boxed(), input: streams.stdin.then(|| Box::pin(input) as _), control })
}

async fn connect(url: &str, streams: &Streams) -> io::Result<(Frames, WriteHalf<Connection>)> {
    let url: Uri = url.parse().map_err(io::Error::other)?;
    let (Some("http"), Some(authority)) = (url.scheme_str(), url.authority()) else {
        return Err(io::Error::other("it is not plain HTTP: turn enable_tls_streaming off"));
    };
    let stream = TcpStream::connect(authority.as_str()).await?;
    stream.set_nodelay(true)?;
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(io::Error::other)?;
    let _connection = AbortOnDropHandle::new(tasks::spawn(async { _ = connection.with_upgrades().await }));
    let request = Request::post(url.path())
        .header(header::HOST, authority.as_str())
        .header(header::CONNECTION, "Upgrade")
        .header(header::UPGRADE, "SPDY/3.1")
        .header("X-Stream-Protocol-Version", "v4.channel.k8s.io");
    let request = request.body(Empty::<Bytes>::new()).map_err(io::Error::other)?;
    let response = sender.send_request(request).await.map_err(io::Error::other)?;
    if response.status() != StatusCode::SWITCHING_PROTOCOLS {
        return Err(io::Error::other(format!("it answers {}", response.status())));
    }
    let upgraded = hyper::upgrade::on(response).await.map_err(io::Error::other)?;
    let (reader, mut writer) = tokio::io::split(TokioIo::new(upgraded));
    let (mut frames, mut headers) = (FramedRead::new(reader, FrameDecoder::default()), HeaderEncoder::default());
    let Streams { stdin, stdout, stderr, tty } = *streams;
    let all = [
        (STATUS, "error", true),
        (STDIN, "stdin", stdin),
        (STDOUT, "stdout", stdout),
        (STDERR, "stderr", stderr),
        (RESIZE, "resize", tty),
    ];
    for (id, name, _) in all.into_iter().filter(|(.., is_wanted)| *is_wanted) {
        writer.write_all(&frame::open(id, &mut headers, &[("streamtype", name)])).await?;
        // The server drops what it gets before it has replied.
        if frames.next().await.transpose()? != Some(Frame::Reply { stream: id }) {
            return Err(io::Error::other(format!("it refuses the stream {name}")));
        }
    }
    Ok((frames, writer))
}

async fn send(
    mut writer: WriteHalf<Connection>,
    mut stdin: Option<DuplexStream>,
    mut sizes: watch::Receiver<(u16, u16)>,
) -> io::Result<()> {
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        let read = async {
            match &mut stdin {
                Some(stdin) => stdin.read(&mut chunk).await,
                None => std::future::pending().await,
            }
        };
        let frame = tokio::select! {
            read = read => match read? {
                0 => {
                    stdin = None;
                    frame::end(STDIN)
                }
                size => frame::data(STDIN, &chunk[..size]),
            },
            changed = sizes.changed() => {
                changed.map_err(io::Error::other)?;
                let (width, height) = *sizes.borrow_and_update();
                frame::data(RESIZE, format!("{}\n", json!({"Width": width, "Height": height})).as_bytes())
            }
        };
        writer.write_all(&frame).await?;
    }
}

struct Receiver {
    frames: Frames,
    status: Vec<u8>,
    control: Arc<Control>,
}

impl Receiver {
    /// None at the end of the session.
    async fn next(&mut self) -> Option<Output> {
        while let Some(Ok(frame)) = self.frames.next().await {
            match frame {
                Frame::Data { bytes, .. } if bytes.is_empty() => {}
                Frame::Data { stream: STDOUT, bytes, .. } => return Some(Output::Stdout(bytes)),
                Frame::Data { stream: STDERR, bytes, .. } => return Some(Output::Stderr(bytes)),
                Frame::Data { stream: STATUS, bytes, .. } if self.status.len() < STATUS_BYTES_MAX => {
                    self.status.extend_from_slice(&bytes);
                }
                Frame::Reset { stream: STATUS } | Frame::GoAway => break,
                _ => {}
            }
        }
        self.control.status.get_or_init(|| std::mem::take(&mut self.status));
        None
    }
}

struct Control {
    size: watch::Sender<(u16, u16)>,
    has_terminal: bool,
    /// Set at the end of the output.
    status: OnceLock<Vec<u8>>,
    _sender: AbortOnDropHandle<()>,
}

#[async_trait]
impl SessionControl for Control {
    async fn resize(&self, width: u16, height: u16) -> Result<(), Error> {
        if !self.has_terminal {
            return Err(Error::Refused("the session has no terminal".to_owned()));
        }
        self.size.send_replace((width, height));
        Ok(())
    }

    async fn exit_code(&self) -> Result<i32, Error> {
        exit_code(self.status.get().map_or(&[], Vec::as_slice))
    }
}

/// Reads the `Status` with which a session ends. Pure.
fn exit_code(status: &[u8]) -> Result<i32, Error> {
    let ended = |_| Error::Unavailable("it has ended the session without an exit code".to_owned());
    let status: Value = serde_json::from_slice(status).map_err(ended)?;
    if status["status"] == "Success" {
        return Ok(0);
    }
    let mut causes = status["details"]["causes"].as_array().into_iter().flatten();
    let code =
        causes.find(|cause| cause["reason"] == "ExitCode").and_then(|cause| cause["message"].as_str()?.parse().ok());
    code.ok_or_else(|| Error::Refused(status["message"].as_str().unwrap_or("the command failed").to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_that_is_cut_has_not_succeeded() {
        for status in ["", r#"{"status":"Succ"#, "{}", r#"{"status":"Failure","details":{"causes":[7]}}"#] {
            assert!(exit_code(status.as_bytes()).is_err(), "{status}");
        }
    }
}
