//! The client of port-forward (`portforward.k8s.io`), with one TCP connection on each SPDY connection: SPDY as Kubernetes uses it
//! has no flow control, so one that is not read would stall the others.

use std::io;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    client::{self, Error, MESSAGE_BYTES_MAX, Reader, Target, Writer},
    frame::{self, Frame},
};

const ERRORS: u32 = 1;
const DATA: u32 = 3;

pub struct Sender(Writer);

pub struct Receiver {
    reader: Reader,
    error: Vec<u8>,
    /// The ids of the streams that have not ended.
    open: Vec<u32>,
}

/// # Errors
/// The server refuses, or the connection fails. That nothing listens at the port is an error of the [`Receiver`].
pub async fn open(
    connection: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    target: Target<'_>,
    port: u16,
) -> Result<(Sender, Receiver), Error> {
    let port = port.to_string();
    let headers = |kind| vec![("streamtype", kind), ("port", port.as_str()), ("requestid", "0")];
    let streams = [(ERRORS, headers("error")), (DATA, headers("data"))];
    let (writer, reader) = client::open(connection, target, "portforward.k8s.io", &streams).await?;
    Ok((Sender(writer), Receiver { reader, error: Vec::new(), open: vec![ERRORS, DATA] }))
}

/// Its methods fail once the connection has ended.
#[allow(clippy::missing_errors_doc, reason = "the same for all")]
impl Sender {
    pub async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write(&frame::data(DATA, bytes)).await
    }

    pub async fn close(&mut self) -> io::Result<()> {
        self.0.write(&frame::end(DATA)).await
    }
}

impl Receiver {
    /// `None` once the pod has closed the connection.
    ///
    /// # Errors
    /// What the server reports, or the connection is lost.
    pub async fn next(&mut self) -> io::Result<Option<Bytes>> {
        while !self.open.is_empty() {
            match self.reader.next().await {
                Some(Frame::Data { stream, bytes, is_last }) => {
                    self.open.retain(|id| !(is_last && *id == stream));
                    if stream == DATA && !bytes.is_empty() {
                        return Ok(Some(bytes));
                    } else if stream == ERRORS && self.error.len() < MESSAGE_BYTES_MAX {
                        self.error.extend_from_slice(&bytes);
                    }
                }
                Some(Frame::Reset { stream }) => self.open.retain(|id| *id != stream),
                Some(_) => {}
                None if self.error.is_empty() && self.open.contains(&DATA) => {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                None => self.open.clear(),
            }
        }
        if self.error.is_empty() { Ok(None) } else { Err(io::Error::other(String::from_utf8_lossy(&self.error))) }
    }
}
