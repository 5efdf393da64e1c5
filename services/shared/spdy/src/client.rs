//! A client's connection: the upgrade from HTTP/1.1, and the opening of streams. Callers set the time limits.

use std::{collections::VecDeque, io};

use bytes::Bytes;
use futures::StreamExt;
use http::{Request, StatusCode, header};
use http_body_util::{BodyExt, Empty, Limited};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio_util::{codec::FramedRead, task::AbortOnDropHandle};

use crate::{
    frame::{self, Frame, FrameDecoder},
    headers::HeaderEncoder,
};

/// Of a refusal, and of what a server sends on a stream for errors.
pub(crate) const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// Frames of open streams that may come before the reply to the next one.
const EARLY_FRAMES_MAX: usize = 16;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The server has not switched protocols.
    #[error("the server responded with {status}: {message}")]
    Refused { status: StatusCode, message: String },
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// What to ask for.
pub struct Target<'a> {
    pub authority: &'a str,
    /// With the query.
    pub path: &'a str,
}

pub(crate) struct Reader {
    frames: FramedRead<ReadHalf<TokioIo<Upgraded>>, FrameDecoder>,
    early: VecDeque<Frame>,
}

pub(crate) struct Writer(WriteHalf<TokioIo<Upgraded>>);

/// Opens streams with these ids and headers, in this order.
pub(crate) async fn open(
    connection: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    Target { authority, path }: Target<'_>,
    protocol: &str,
    streams: &[(u32, Vec<(&str, &str)>)],
) -> Result<(Writer, Reader), Error> {
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(connection)).await;
    let (mut sender, connection) = handshake.map_err(io::Error::other)?;
    let _connection = AbortOnDropHandle::new(tokio::spawn(connection.with_upgrades()));
    let request = Request::post(path)
        .header(header::HOST, authority)
        .header(header::CONNECTION, "Upgrade")
        .header(header::UPGRADE, "SPDY/3.1")
        .header("X-Stream-Protocol-Version", protocol);
    let request = request.body(Empty::<Bytes>::new()).map_err(io::Error::other)?;
    let response = sender.send_request(request).await.map_err(io::Error::other)?;
    let status = response.status();
    if status != StatusCode::SWITCHING_PROTOCOLS {
        let body = Limited::new(response.into_body(), MESSAGE_BYTES_MAX).collect().await.unwrap_or_default();
        return Err(Error::Refused { status, message: String::from_utf8_lossy(&body.to_bytes()).trim().to_owned() });
    }
    let upgraded = hyper::upgrade::on(response).await.map_err(io::Error::other)?;
    let (reader, writer) = tokio::io::split(TokioIo::new(upgraded));
    let (mut frames, mut writer) = (FramedRead::new(reader, FrameDecoder::default()), Writer(writer));
    let (mut encoder, mut early) = (HeaderEncoder::default(), VecDeque::new());
    for (id, headers) in streams {
        writer.write(&frame::open(*id, &mut encoder, headers)).await?;
        // The server drops what it gets before it has replied.
        loop {
            match frames.next().await.transpose()? {
                Some(Frame::Reply { stream }) if stream == *id => break,
                Some(frame @ (Frame::Data { .. } | Frame::Ping { .. })) if early.len() < EARLY_FRAMES_MAX => {
                    early.push_back(frame);
                }
                _ => return Err(io::Error::other(format!("the server rejected the stream {headers:?}")).into()),
            }
        }
    }
    Ok((writer, Reader { frames, early }))
}

impl Reader {
    /// `None` once the connection has ended, in order or not.
    pub(crate) async fn next(&mut self) -> Option<Frame> {
        match self.early.pop_front() {
            Some(frame) => Some(frame),
            None => self.frames.next().await?.ok().filter(|frame| *frame != Frame::GoAway),
        }
    }
}

impl Writer {
    pub(crate) async fn write(&mut self, frame: &[u8]) -> io::Result<()> {
        self.0.write_all(frame).await?;
        self.0.flush().await
    }
}
