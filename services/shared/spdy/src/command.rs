//! The client of exec and attach (`v4.channel.k8s.io`). The WebSockets of older servers cannot end the input of a command.

use std::io;

use bytes::Bytes;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    client::{self, Error, MESSAGE_BYTES_MAX, Reader, Target, Writer},
    frame::{self, Frame},
};

const STATUS: u32 = 1;
const STDIN: u32 = 3;
const STDOUT: u32 = 5;
const STDERR: u32 = 7;
const RESIZE: u32 = 9;

/// They must be those of the URL.
#[derive(Clone, Copy, Debug)]
pub struct Streams {
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
    pub tty: bool,
}

#[derive(Debug)]
pub enum Output {
    Stdout(Bytes),
    Stderr(Bytes),
}

/// Why a session has no exit code.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Failure {
    #[error("the session ended without an exit code")]
    Cut,
    #[error("{0}")]
    Reported(String),
}

pub struct Sender(Writer);

pub struct Receiver {
    reader: Reader,
    status: Vec<u8>,
}

/// # Errors
/// The server refuses, or the connection fails.
pub async fn open(
    connection: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    target: Target<'_>,
    Streams { stdin, stdout, stderr, tty }: Streams,
) -> Result<(Sender, Receiver), Error> {
    let all = [
        (STATUS, "error", true),
        (STDIN, "stdin", stdin),
        (STDOUT, "stdout", stdout),
        (STDERR, "stderr", stderr),
        (RESIZE, "resize", tty),
    ];
    let wanted = all.into_iter().filter(|(.., is_wanted)| *is_wanted);
    let streams: Vec<_> = wanted.map(|(id, name, _)| (id, vec![("streamtype", name)])).collect();
    let (writer, reader) = client::open(connection, target, "v4.channel.k8s.io", &streams).await?;
    Ok((Sender(writer), Receiver { reader, status: Vec::new() }))
}

/// Its methods fail once the command has ended.
#[allow(clippy::missing_errors_doc, reason = "the same for all")]
impl Sender {
    pub async fn stdin(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write(&frame::data(STDIN, bytes)).await
    }

    pub async fn close_stdin(&mut self) -> io::Result<()> {
        self.0.write(&frame::end(STDIN)).await
    }

    pub async fn resize(&mut self, width: u16, height: u16) -> io::Result<()> {
        self.0.write(&frame::data(RESIZE, format!("{}\n", json!({"Width": width, "Height": height})).as_bytes())).await
    }
}

impl Receiver {
    /// `None` at the end of the session.
    pub async fn next(&mut self) -> Option<Output> {
        loop {
            match self.reader.next().await? {
                Frame::Data { bytes, .. } if bytes.is_empty() => {}
                Frame::Data { stream: STDOUT, bytes, .. } => return Some(Output::Stdout(bytes)),
                Frame::Data { stream: STDERR, bytes, .. } => return Some(Output::Stderr(bytes)),
                Frame::Data { stream: STATUS, bytes, .. } if self.status.len() < MESSAGE_BYTES_MAX => {
                    self.status.extend_from_slice(&bytes);
                }
                Frame::Reset { stream: STATUS } => return None,
                _ => {}
            }
        }
    }

    /// To be called at the end of the session.
    ///
    /// # Errors
    /// The command could not be started, or the connection was lost.
    pub fn exit_code(&self) -> Result<i32, Failure> {
        exit_code(&self.status)
    }
}

/// Reads the `Status` with which a session ends. Pure.
fn exit_code(status: &[u8]) -> Result<i32, Failure> {
    let status: Value = serde_json::from_slice(status).map_err(|_| Failure::Cut)?;
    if status["status"] == "Success" {
        return Ok(0);
    }
    let mut causes = status["details"]["causes"].as_array().into_iter().flatten();
    let code =
        causes.find(|cause| cause["reason"] == "ExitCode").and_then(|cause| cause["message"].as_str()?.parse().ok());
    code.ok_or_else(|| Failure::Reported(status["message"].as_str().unwrap_or("the command failed").to_owned()))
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
