//! Finds `:authority` in a HEADERS frame of HTTP/2, for servers that repair what some clients send there.

use std::ops::Range;

// RFC 9113.
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
// RFC 7541.
const AUTHORITY_INDEX: usize = 1;
/// In the first byte of a string's length: the string is Huffman-coded.
pub const HUFFMAN: u8 = 0x80;

/// Where a string is in the payload of a frame.
pub struct Literal {
    /// The first byte of its length.
    pub head: usize,
    pub bytes: Range<usize>,
}

/// The authority in the payload of a HEADERS frame with these flags; `None` unless all of it is spelled out there.
pub fn authority(flags: u8, payload: &[u8]) -> Option<Literal> {
    let has = |flag: u8| usize::from(flags & flag != 0);
    let mut at = has(PADDED) + 5 * has(PRIORITY);
    loop {
        // Indexed field, literal with incremental indexing, table size update, other literals.
        let (mask, has_value) = match *payload.get(at)? {
            0x80.. => (0x7f, false),
            0x40..0x80 => (0x3f, true),
            0x20..0x40 => (0x1f, false),
            0..0x20 => (0x0f, true),
        };
        let name = integer(payload, &mut at, mask)?;
        if !has_value {
            continue;
        }
        if name == 0 {
            literal(payload, &mut at)?;
        }
        let value = literal(payload, &mut at)?;
        if name == AUTHORITY_INDEX {
            return Some(value);
        }
    }
}

fn literal(payload: &[u8], at: &mut usize) -> Option<Literal> {
    let head = *at;
    let length = integer(payload, at, !HUFFMAN)?;
    let bytes = *at..*at + length;
    *at = bytes.end;
    (bytes.end <= payload.len()).then_some(Literal { head, bytes })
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
