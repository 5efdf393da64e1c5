//! Frames of SPDY/3.1, as far as Kubernetes' clients use them. Flow control is not: neither side sends window updates.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio_util::codec::Decoder;

use crate::headers::{HeaderDecoder, HeaderEncoder, Headers, empty_block, invalid};

const SYN_STREAM: u16 = 1;
const SYN_REPLY: u16 = 2;
const RST_STREAM: u16 = 3;
const PING: u16 = 6;
const GOAWAY: u16 = 7;
const HEADERS: u16 = 8;

const VERSION: u16 = 3;
const IS_CONTROL: u16 = 0x8000;
/// The flag of the last frame of a stream.
const FIN: u8 = 1;
const HEADER_BYTES: usize = 8;
/// Largest control frame.
const CONTROL_BYTES_MAX: usize = 16 << 10;
/// Largest data frame that is written; the length has 24 bits.
const DATA_BYTES_MAX: usize = 1 << 20;

/// Reasons of a reset.
pub const PROTOCOL_ERROR: u32 = 1;
pub const REFUSED_STREAM: u32 = 3;

/// What the other side sends.
#[derive(Debug, PartialEq, Eq)]
pub enum Frame {
    Open { stream: u32, headers: Headers, is_last: bool },
    Reply { stream: u32 },
    Data { stream: u32, bytes: Bytes, is_last: bool },
    Reset { stream: u32 },
    Ping { id: u32 },
    GoAway,
}

/// Decodes frames. Of a data frame it returns what has been received, so its size is not limited.
#[derive(Default)]
pub struct FrameDecoder {
    headers: HeaderDecoder,
    data: Option<PartialData>,
}

struct PartialData {
    stream: u32,
    is_last: bool,
    missing: usize,
}

impl Decoder for FrameDecoder {
    type Item = Frame;
    type Error = io::Error;

    fn decode(&mut self, received: &mut BytesMut) -> io::Result<Option<Frame>> {
        loop {
            if let Some(data) = &mut self.data {
                let frame = data.next(received);
                if frame.is_some() && data.missing == 0 {
                    self.data = None;
                }
                return Ok(frame);
            }
            let Some(&[a, b, c, d, flags, length @ ..]) = received.first_chunk::<HEADER_BYTES>() else {
                return Ok(None);
            };
            let length = u32::from_be_bytes([0, length[0], length[1], length[2]]) as usize;
            let (first, second) = (u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d]));
            if first & IS_CONTROL == 0 {
                received.advance(HEADER_BYTES);
                let stream = u32::from_be_bytes([a, b, c, d]);
                self.data = Some(PartialData { stream, is_last: flags & FIN != 0, missing: length });
                continue;
            }
            if first != IS_CONTROL | VERSION || length > CONTROL_BYTES_MAX {
                return Err(invalid("invalid or oversized SPDY/3.1 control frame"));
            }
            if received.len() < HEADER_BYTES + length {
                received.reserve(HEADER_BYTES + length - received.len());
                return Ok(None);
            }
            received.advance(HEADER_BYTES);
            let payload = received.split_to(length);
            if let Some(frame) = self.control(second, flags & FIN != 0, &payload)? {
                return Ok(Some(frame));
            }
        }
    }
}

impl FrameDecoder {
    /// Decodes a control frame; `None` for those that are ignored.
    fn control(&mut self, kind: u16, is_last: bool, mut payload: &[u8]) -> io::Result<Option<Frame>> {
        Ok(match kind {
            SYN_STREAM => {
                let stream = payload.try_get_u32()?;
                // The parent stream, the priority and a credential slot.
                payload = payload.get(6..).ok_or_else(|| invalid("truncated SYN_STREAM frame"))?;
                Some(Frame::Open { stream, headers: self.headers.decode(payload)?, is_last })
            }
            // Every header block belongs to the compressed stream, also those that nobody reads.
            SYN_REPLY | HEADERS => {
                let stream = payload.try_get_u32()?;
                self.headers.decode(payload)?;
                (kind == SYN_REPLY).then_some(Frame::Reply { stream })
            }
            RST_STREAM => Some(Frame::Reset { stream: payload.try_get_u32()? }),
            PING => Some(Frame::Ping { id: payload.try_get_u32()? }),
            GOAWAY => Some(Frame::GoAway),
            _ => None,
        })
    }
}

impl PartialData {
    /// The received part; `None` if nothing has been received.
    fn next(&mut self, received: &mut BytesMut) -> Option<Frame> {
        if self.missing > 0 && received.is_empty() {
            return None;
        }
        let bytes = received.split_to(received.len().min(self.missing)).freeze();
        self.missing -= bytes.len();
        Some(Frame::Data { stream: self.stream, bytes, is_last: self.is_last && self.missing == 0 })
    }
}

fn control(kind: u16, payload: &[&[u8]]) -> Bytes {
    let length: usize = payload.iter().map(|part| part.len()).sum();
    let mut frame = BytesMut::with_capacity(HEADER_BYTES + length);
    frame.put_u16(IS_CONTROL | VERSION);
    frame.put_u16(kind);
    frame.put_u32(u32::try_from(length).expect("control frames are short"));
    payload.iter().for_each(|part| frame.put_slice(part));
    frame.freeze()
}

/// The frame by which a client opens a stream.
pub fn open(stream: u32, headers: &mut HeaderEncoder, named: &[(&str, &str)]) -> Bytes {
    control(SYN_STREAM, &[&stream.to_be_bytes(), &[0; 6], &headers.encode(named)])
}

/// Accepts a stream.
pub fn reply(stream: u32, is_first: bool) -> Bytes {
    control(SYN_REPLY, &[&stream.to_be_bytes(), empty_block(is_first)])
}

pub fn reset(stream: u32, reason: u32) -> Bytes {
    control(RST_STREAM, &[&stream.to_be_bytes(), &reason.to_be_bytes()])
}

pub fn ping(id: u32) -> Bytes {
    control(PING, &[&id.to_be_bytes()])
}

/// Says that the connection ends, as intended, and which stream was the last.
pub fn go_away(last_stream: u32) -> Bytes {
    control(GOAWAY, &[&last_stream.to_be_bytes(), &0_u32.to_be_bytes()])
}

/// Data of a stream, in as many frames as it needs.
pub fn data(stream: u32, bytes: &[u8]) -> Bytes {
    let mut frames = BytesMut::with_capacity(HEADER_BYTES + bytes.len());
    for piece in bytes.chunks(DATA_BYTES_MAX) {
        frames.put_u32(stream);
        frames.put_u32(u32::try_from(piece.len()).expect("it is at most DATA_BYTES_MAX"));
        frames.put_slice(piece);
    }
    frames.freeze()
}

/// The end of a stream in this direction.
pub fn end(stream: u32) -> Bytes {
    let mut frame = BytesMut::with_capacity(HEADER_BYTES);
    frame.put_u32(stream);
    frame.put_u32(u32::from(FIN) << 24);
    frame.freeze()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn decode(decoder: &mut FrameDecoder, received: &mut BytesMut) -> io::Result<Vec<Frame>> {
        std::iter::from_fn(|| decoder.decode(received).transpose()).collect()
    }

    #[test]
    fn frames_are_decoded_wherever_the_stream_is_cut() {
        let mut headers = HeaderEncoder::default();
        let sent = [
            open(1, &mut headers, &[("streamtype", "error")]),
            control(4, &[&[0; 4]]),
            control(HEADERS, &[&1_u32.to_be_bytes(), &headers.encode(&[("a", "b")])]),
            control(9, &[&[0; 8]]),
            open(3, &mut headers, &[("streamtype", "data")]),
            data(3, b"hello"),
            end(3),
            ping(7),
            reset(1, PROTOCOL_ERROR),
            go_away(0),
        ]
        .concat();
        let whole = decode(&mut FrameDecoder::default(), &mut BytesMut::from(&sent[..])).unwrap();
        let shown: String = whole.iter().map(|frame| format!("{frame:?}\n")).collect();
        expect![[r#"
            Open { stream: 1, headers: Headers([("streamtype", "error")]), is_last: false }
            Open { stream: 3, headers: Headers([("streamtype", "data")]), is_last: false }
            Data { stream: 3, bytes: b"hello", is_last: false }
            Data { stream: 3, bytes: b"", is_last: true }
            Ping { id: 7 }
            Reset { stream: 1 }
            GoAway
        "#]]
        .assert_eq(&shown);
        let (mut decoder, mut received, mut count) = (FrameDecoder::default(), BytesMut::new(), 0);
        for byte in &sent {
            received.put_u8(*byte);
            count += decode(&mut decoder, &mut received).unwrap().len();
        }
        // Data arrives byte by byte.
        assert_eq!(count, whole.len() + "hello".len() - 1);
    }

    #[test]
    fn damaged_frames_are_errors_or_frames_no_larger_than_what_was_received() {
        let mut headers = HeaderEncoder::default();
        let sent = [
            open(1, &mut headers, &[("streamtype", "data"), ("port", "80")]),
            data(1, &[7; 40]),
            control(HEADERS, &[&1_u32.to_be_bytes(), &headers.encode(&[("a", "b")])]),
            end(1),
            ping(1),
        ]
        .concat();
        fuzzing::fuzz(&[sent], &["\0\u{3}\0\u{1}", "\0\0\0\0", "\u{1}\0\0\u{8}"], |bytes| {
            let Ok(frames) = decode(&mut FrameDecoder::default(), &mut BytesMut::from(bytes)) else { return false };
            let data = frames.iter().map(|frame| if let Frame::Data { bytes, .. } = frame { bytes.len() } else { 0 });
            assert!(data.sum::<usize>() <= bytes.len());
            true
        });
    }
}
