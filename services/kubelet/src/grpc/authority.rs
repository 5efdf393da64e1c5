//! Clients in Go send the path of a Unix socket as `:authority`, and h2 resets such a call. Here it is overwritten on its way in.
//!
//! Lengths stay, so frames do. The entry in HPACK's table does not grow, so the server has all that the client refers to.

use std::io;

use bytes::Bytes;
use futures::{StreamExt, stream};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio_util::{
    codec::{FramedRead, LengthDelimitedCodec},
    io::StreamReader,
};

// RFC 9113.
const PREFACE_BYTES: usize = 24;
const FRAME_HEAD_BYTES: u8 = 9;
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
// RFC 7541.
const AUTHORITY_INDEX: usize = 1;
const HUFFMAN: u8 = 0x80;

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
    let has = |flag: u8| usize::from(flags & flag != 0);
    let mut at = usize::from(FRAME_HEAD_BYTES) + has(PADDED) + 5 * has(PRIORITY);
    loop {
        let (mask, has_value) = match *frame.get(at)? {
            0x80.. => (0x7f, false),
            0x40..0x80 => (0x3f, true),
            0x20..0x40 => (0x1f, false),
            0..0x20 => (0x0f, true),
        };
        let name = integer(frame, &mut at, mask)?;
        if !has_value {
            continue;
        }
        if name == 0 {
            let length = integer(frame, &mut at, !HUFFMAN)?;
            at += length;
        }
        let start = at;
        let length = integer(frame, &mut at, !HUFFMAN)?;
        if name == AUTHORITY_INDEX {
            frame.get_mut(at..at + length)?.fill(b'x');
            frame[start] &= !HUFFMAN;
            return Some(());
        }
        at += length;
    }
}

/// Reads an integer of HPACK, which begins in the bits of `mask`.
fn integer(bytes: &[u8], at: &mut usize, mask: u8) -> Option<usize> {
    let mut bytes = bytes.get(*at..)?.iter().inspect(|_| *at += 1);
    let mut value = usize::from(bytes.next()? & mask);
    if value < usize::from(mask) {
        return Some(value);
    }
    for shift in [0, 7, 14] {
        let byte = *bytes.next()?;
        value += usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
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
