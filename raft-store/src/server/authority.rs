//! Compatibility with etcd's clients that send a URL as `:authority` (3.4), or `#initially=[<endpoints>]` (3.5.0).
//!
//! In HTTP/2, `:authority` must be `host:port`; the HTTP library rejects a URL there as a protocol error. The value is
//! not used here, so `http://` is replaced by characters that are valid in a host name. The replacement has the same
//! length in bytes and in Huffman-coded bits, so that frames and the HPACK table stay valid. The list of endpoints is
//! overwritten with as many letters as it has bytes: its entry of the table only gets smaller.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use process_runtime::hpack;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

/// The HTTP/2 connection preface.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

const FRAME_HEAD: usize = 9;
const HEADERS: u8 = 1;

/// The Huffman code of a URL scheme and its replacement.
struct Scheme {
    url: [u8; 6],
    host: [u8; 6],
    /// Mask of the last byte: its other bits belong to the next character.
    last_bits: u8,
}

const SCHEMES: [Scheme; 2] = [
    // `http://` and `httpB--`.
    Scheme { url: [0x9d, 0x29, 0xae, 0xe3, 0x0c, 0], host: [0x9d, 0x29, 0xae, 0xea, 0xcb, 0], last_bits: 0x80 },
    // `https://` and `httpsB--`.
    Scheme { url: [0x9d, 0x29, 0xad, 0x17, 0x18, 0x60], host: [0x9d, 0x29, 0xad, 0x17, 0x56, 0x58], last_bits: 0xfc },
];

/// A connection whose clients may send a URL as `:authority`.
pub struct UrlAuthority<T> {
    io: T,
    frames: Frames,
}

impl<T> UrlAuthority<T> {
    pub fn of(io: T) -> UrlAuthority<T> {
        UrlAuthority { io, frames: Frames::Preface { seen: 0 } }
    }
}

/// The parser's position in the client's data.
enum Frames {
    Preface {
        seen: usize,
    },
    Head {
        head: [u8; FRAME_HEAD],
        seen: usize,
    },
    /// The flags are set at the start of a HEADERS frame only.
    Payload {
        left: usize,
        headers: Option<u8>,
    },
    /// Not HTTP/2.
    Other,
}

impl Frames {
    const NEXT: Frames = Frames::Head { head: [0; FRAME_HEAD], seen: 0 };

    /// Parses received data. Header blocks that arrive in several reads are not changed.
    fn pass(&mut self, mut bytes: &mut [u8]) {
        while !bytes.is_empty() {
            let len = match self {
                Frames::Preface { seen } => {
                    let len = bytes.len().min(PREFACE.len() - *seen);
                    if bytes[..len] != PREFACE[*seen..*seen + len] {
                        *self = Frames::Other;
                        return;
                    }
                    *seen += len;
                    if *seen == PREFACE.len() {
                        *self = Frames::NEXT;
                    }
                    len
                }
                Frames::Head { head, seen } => {
                    let len = bytes.len().min(FRAME_HEAD - *seen);
                    head[*seen..*seen + len].copy_from_slice(&bytes[..len]);
                    *seen += len;
                    if *seen == FRAME_HEAD {
                        let left = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
                        let headers = (head[3] == HEADERS).then_some(head[4]);
                        *self = if left == 0 { Frames::NEXT } else { Frames::Payload { left, headers } };
                    }
                    len
                }
                Frames::Payload { left, headers } => {
                    let len = bytes.len().min(*left);
                    if let Some(flags) = headers.take() {
                        repair(flags, &mut bytes[..len]);
                    }
                    *left -= len;
                    if *left == 0 {
                        *self = Frames::NEXT;
                    }
                    len
                }
                Frames::Other => return,
            };
            bytes = &mut bytes[len..];
        }
    }
}

fn replace_scheme(text: &mut [u8]) {
    let Some(text) = text.first_chunk_mut::<6>() else { return };
    for Scheme { url, host, last_bits } in &SCHEMES {
        if text[..5] == url[..5] && text[5] & last_bits == url[5] {
            text[..5].copy_from_slice(&host[..5]);
            text[5] = host[5] | text[5] & !last_bits;
            return;
        }
    }
}

/// Repairs the `:authority` in the payload of a HEADERS frame.
fn repair(flags: u8, payload: &mut [u8]) {
    let Some(hpack::Literal { head, bytes }) = hpack::authority(flags, payload) else { return };
    match (payload[head] & hpack::HUFFMAN != 0, &mut payload[bytes]) {
        // `#`, whose Huffman code is 0xffa.
        (true, text @ [0xff, 0xa0..=0xaf, ..]) | (false, text @ [b'#', ..]) => {
            text.fill(b'x');
            payload[head] &= !hpack::HUFFMAN;
        }
        (true, text) => replace_scheme(text),
        (false, _) => {}
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for UrlAuthority<T> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buffer.filled().len();
        ready!(Pin::new(&mut this.io).poll_read(context, buffer))?;
        this.frames.pass(&mut buffer.filled_mut()[before..]);
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for UrlAuthority<T> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().io).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().io).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().io).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().io).poll_shutdown(context)
    }
}

impl<T: Connected> Connected for UrlAuthority<T> {
    type ConnectInfo = T::ConnectInfo;

    fn connect_info(&self) -> T::ConnectInfo {
        self.io.connect_info()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A header block of `etcdctl` 3.4, up to the authority `http://127.0.0.1:23999` and one more byte.
    const BLOCK: &[u8] = &[
        0x83, 0x86, 0x45, 0x97, 0x60, 0xa9, 0x24, 0x88, 0x2d, 0x9d, 0xcb, 0x65, 0x71, 0xaf, 0xa0, 0x66, 0xa9, 0x25,
        0xa8, 0x75, 0x10, 0xac, 0x6e, 0x48, 0xd3, 0x6a, 0x3f, 0x41, 0x90, 0x9d, 0x29, 0xae, 0xe3, 0x0c, 0x04, 0x4e,
        0xae, 0x05, 0xc0, 0xb8, 0x6e, 0x09, 0x97, 0xdf, 0x7f, 0x5f,
    ];

    fn connection(blocks: &[&[u8]]) -> Vec<u8> {
        let mut sent = PREFACE.to_vec();
        for block in blocks {
            sent.extend_from_slice(&[0, 0, block.len() as u8, HEADERS, 4, 0, 0, 0, 1]);
            sent.extend_from_slice(block);
            // The same bytes in a DATA frame stay unchanged.
            sent.extend_from_slice(&[0, 0, block.len() as u8, 0, 1, 0, 0, 0, 1]);
            sent.extend_from_slice(block);
        }
        sent
    }

    #[test]
    fn the_scheme_of_an_authority_becomes_a_part_of_the_host() {
        let mut changed = BLOCK.to_vec();
        changed[32..34].copy_from_slice(&[0xea, 0xcb]);
        let sent = connection(&[BLOCK, BLOCK]);
        let mut expected = sent.clone();
        for begin in [PREFACE.len() + FRAME_HEAD, PREFACE.len() + 3 * FRAME_HEAD + 2 * BLOCK.len()] {
            expected[begin..begin + BLOCK.len()].copy_from_slice(&changed);
        }
        let mut whole = sent.clone();
        Frames::Preface { seen: 0 }.pass(&mut whole);
        assert_eq!(whole, expected);

        // A frame header may arrive in two reads.
        let (mut frames, mut pieces) = (Frames::Preface { seen: 0 }, sent);
        let (first, rest) = pieces.split_at_mut(PREFACE.len() + 4);
        frames.pass(first);
        frames.pass(rest);
        assert_eq!(pieces, expected);
    }

    #[test]
    fn a_list_of_endpoints_becomes_a_host() {
        for mut block in [*b"\x83\x41\x03#in\x86", *b"\x83\x41\x83\xff\xa3\x55\x86"] {
            repair(0, &mut block);
            assert_eq!(&block, b"\x83\x41\x03xxx\x86");
        }
    }

    #[test]
    fn everything_else_passes_as_it_is() {
        let mut http_1 = b"GET /health HTTP/1.1\r\nHost: http://a\r\n\r\n".to_vec();
        let sent = http_1.clone();
        Frames::Preface { seen: 0 }.pass(&mut http_1);
        assert_eq!(http_1, sent);
        // Truncated header blocks must not panic.
        for len in 0..BLOCK.len() - 1 {
            let mut cut = BLOCK[..len].to_vec();
            repair(0, &mut cut);
            assert_eq!(cut, BLOCK[..len]);
        }
    }
}
