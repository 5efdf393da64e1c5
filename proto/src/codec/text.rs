//! JSON's and Go's texts for strings and numbers.

const HEX: &[u8; 16] = b"0123456789abcdef";

/// Masks for eight bytes at once.
const ONES: u64 = u64::from_le_bytes([1; 8]);
const HIGH_BITS: u64 = u64::from_le_bytes([0x80; 8]);
const SPACES: u64 = u64::from_le_bytes([b' '; 8]);
const QUOTES: u64 = u64::from_le_bytes([b'"'; 8]);
const BACKSLASHES: u64 = u64::from_le_bytes([b'\\'; 8]);

#[inline]
fn needs_escape(byte: u8) -> bool {
    byte < b' ' || byte == b'"' || byte == b'\\'
}

/// Zero if no byte needs an escape. Otherwise the lowest set bit is in the first byte that does: only such a byte makes a
/// subtraction borrow, and the borrow affects only later bytes.
#[inline]
fn escape_bits(word: u64) -> u64 {
    let borrows =
        word.wrapping_sub(SPACES) | (word ^ QUOTES).wrapping_sub(ONES) | (word ^ BACKSLASHES).wrapping_sub(ONES);
    borrows & !word & HIGH_BITS
}

/// The number of bytes before the first quote, backslash or control character.
#[inline]
pub(super) fn unescaped_len(bytes: &[u8]) -> usize {
    let mut rest = bytes;
    while let Some((word, after)) = rest.split_first_chunk::<8>() {
        let bits = escape_bits(u64::from_le_bytes(*word));
        if bits != 0 {
            return bytes.len() - rest.len() + bits.trailing_zeros() as usize / 8;
        }
        rest = after;
    }
    bytes.len() - rest.len() + rest.iter().position(|byte| needs_escape(*byte)).unwrap_or(rest.len())
}

/// Whether the bytes are ASCII and need no escapes.
#[inline]
pub(super) fn is_plain(bytes: &[u8]) -> bool {
    let is_plain_word = |word: u64| (escape_bits(word) | (word & HIGH_BITS)) == 0;
    // The last word overlaps the previous one, which saves a loop over the remaining bytes.
    if let Some(last) = bytes.last_chunk::<8>() {
        let (words, _) = bytes.as_chunks::<8>();
        words.iter().all(|word| is_plain_word(u64::from_le_bytes(*word))) && is_plain_word(u64::from_le_bytes(*last))
    } else if let (Some(first), Some(last)) = (bytes.first_chunk::<4>(), bytes.last_chunk::<4>()) {
        is_plain_word(u64::from(u32::from_le_bytes(*first)) | (u64::from(u32::from_le_bytes(*last)) << 32))
    } else {
        bytes.iter().all(|byte| byte.is_ascii() && !needs_escape(*byte))
    }
}

/// A JSON string of bytes that need no escapes.
#[inline]
pub(super) fn push_plain(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    out.extend_from_slice(bytes);
    out.push(b'"');
}

/// A JSON string with its quotes.
pub(super) fn push_string(text: &str, out: &mut Vec<u8>) {
    out.push(b'"');
    let mut rest = text.as_bytes();
    loop {
        let (unescaped, after) = rest.split_at(unescaped_len(rest));
        out.extend_from_slice(unescaped);
        let Some((byte, after)) = after.split_first() else { break };
        rest = after;
        match byte {
            b'"' => out.extend_from_slice(b"\\\""),
            b'\\' => out.extend_from_slice(b"\\\\"),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            other => {
                out.extend_from_slice(b"\\u00");
                out.extend_from_slice(&[HEX[usize::from(other >> 4)], HEX[usize::from(other & 15)]]);
            }
        }
    }
    out.push(b'"');
}

pub(super) fn push_integer(value: i64, out: &mut Vec<u8>) {
    let mut digits = [0u8; 20];
    let mut at = digits.len();
    let mut rest = value.unsigned_abs();
    loop {
        at -= 1;
        digits[at] = b'0' + (rest % 10) as u8;
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    if value < 0 {
        out.push(b'-');
    }
    out.extend_from_slice(&digits[at..]);
}

/// The shortest text that reads as the same float, in Go's form; `None` for what JSON cannot say.
pub(super) fn float(value: f64) -> Option<String> {
    let size = value.abs();
    if !value.is_finite() {
        None
    } else if size != 0.0 && !(1e-6..1e21).contains(&size) {
        let text = format!("{value:e}");
        Some(if size < 1.0 { text } else { text.replace('e', "e+") })
    } else {
        Some(format!("{value}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn floats_are_written_as_in_go() {
        for (value, text) in [
            (0.0, "0"),
            (3.0, "3"),
            (0.1, "0.1"),
            (1e20, "100000000000000000000"),
            (1e21, "1e+21"),
            (1.5e-7, "1.5e-7"),
            (-2.5, "-2.5"),
        ] {
            assert_eq!(float(value).as_deref(), Some(text));
        }
        assert_eq!((float(f64::NAN), float(f64::INFINITY)), (None, None));
    }

    #[test]
    fn integers_are_written_to_their_ends() {
        for value in [0, 7, -1, i64::MIN, i64::MAX, 1_000_000] {
            let mut out = Vec::new();
            push_integer(value, &mut out);
            assert_eq!(out, value.to_string().into_bytes());
        }
    }

    #[test]
    fn every_byte_is_classified_at_every_position() {
        for length in 1..=20_usize {
            for at in 0..length {
                for byte in 0..=u8::MAX {
                    for filler in [b' ', b'#', b']', 0xa2] {
                        let mut bytes = vec![filler; length];
                        bytes[at] = byte;
                        assert_eq!(unescaped_len(&bytes), if needs_escape(byte) { at } else { length }, "{bytes:?}");
                        assert_eq!(is_plain(&bytes), bytes.is_ascii() && !needs_escape(byte), "{bytes:?}");
                    }
                }
            }
        }
    }

    #[test]
    fn strings_escape_what_json_must_escape() {
        let mut out = Vec::new();
        push_string("a\"b\\c\nd\u{1}\u{7f}\u{e9}<", &mut out);
        assert_eq!(out, "\"a\\\"b\\\\c\\nd\\u0001\u{7f}\u{e9}<\"".as_bytes());
    }
}
