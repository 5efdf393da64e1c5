//! Clients in Go send the path of a Unix socket as `:authority`, and h2 resets such a call. Here it is overwritten on its way in.
//!
//! Lengths stay, so frames do. The entry in HPACK's table does not grow, so the server has all that the client refers to.

use std::io;

use bytes::Bytes;
use futures::{StreamExt, stream};
use process_runtime::hpack;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio_util::{
    codec::{FramedRead, LengthDelimitedCodec},
    io::StreamReader,
};

// RFC 9113.
const PREFACE_BYTES: usize = 24;
const FRAME_HEAD_BYTES: u8 = 9;
const HEADERS: u8 = 1;

/// The server's end of an HTTP/2 connection, on which requests have a valid authority that means nothing.
pub fn ignored(socket: impl AsyncRead + AsyncWrite + Send + 'static) -> impl AsyncRead + AsyncWrite + Send + Unpin {
    let (mut reader, writer) = tokio::io::split(socket);
    let received = stream::once(async move {
        let mut preface = vec![0; PREFACE_BYTES];
        let read = reader.read_exact(&mut preface).await;
        let mut codec = LengthDelimitedCodec::builder();
        codec.length_field_length(3).length_adjustment(FRAME_HEAD_BYTES.into()).num_skip(0);
        let frames = FramedRead::new(reader, codec.new_codec()).map(|frame| {
            let mut frame = frame?;
            overwrite(&mut frame);
            io::Result::Ok(frame.freeze())
        });
        stream::iter([read.map(|_| Bytes::from(preface))]).chain(frames)
    });
    tokio::io::join(StreamReader::new(received.flatten().boxed()), writer)
}

/// Overwrites the authority of a frame; `None` if it spells none out.
fn overwrite(frame: &mut [u8]) -> Option<()> {
    let [_, _, _, HEADERS, flags, ..] = *frame else { return None };
    let payload = frame.get_mut(usize::from(FRAME_HEAD_BYTES)..)?;
    let authority = hpack::authority(flags, payload)?;
    payload[authority.head] &= !hpack::HUFFMAN;
    payload[authority.bytes].fill(b'x');
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_authority_is_overwritten() {
        let sent = |authority: &[u8]| {
            let before = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\x0b\x01\x04\0\0\0\x01\x83\x86\x44\x02/a\x41";
            [before, authority, b"\0\0\x03\0\x01\0\0\0\x01\x41\x01/"].concat()
        };
        for authority in [b"\x03%2F", b"\x83\x54\x58\x7f"] {
            let mut received = Vec::new();
            ignored(io::Cursor::new(sent(authority))).read_to_end(&mut received).await.unwrap();
            assert_eq!(received, sent(b"\x03xxx"));
        }
    }
}
