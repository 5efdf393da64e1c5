//! Decodes UTF-8 and UTF-16, which Windows PowerShell writes by default.

use std::{fs, io, path::Path};

/// Reads a file and [decodes](decode) it.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    decode(&fs::read(path)?)
}

/// Returns the text without its byte order mark.
///
/// # Errors
/// Returns `InvalidData` for other encodings. The message never quotes the content, which may be secret.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let decoded = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Err("UTF-32 is not supported".to_owned()),
        [0xff, 0xfe, rest @ ..] | rest @ [1..=0x7f, 0, _, 0, ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] | rest @ [0, 1..=0x7f, 0, _, ..] => utf16(rest, u16::from_be_bytes),
        _ => utf8(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)),
    };
    decoded.map_err(|why| io::Error::new(io::ErrorKind::InvalidData, format!("{why}: save the file as UTF-8")))
}

fn utf8(bytes: &[u8]) -> Result<String, String> {
    std::str::from_utf8(bytes).map(str::to_owned).map_err(|error| {
        let line = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count();
        format!("line {line} is not valid UTF-8")
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(unit)).collect();
    text.ok().filter(|_| rest.is_empty()).ok_or_else(|| "the UTF-16 text is truncated or corrupt".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf8_and_utf16_are_decoded_with_or_without_a_byte_order_mark() {
        for text in ["a: é𝄞\r\n", "\u{feff}a: é𝄞\r\n"] {
            let wide = |order: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(order).collect::<Vec<u8>>();
            for bytes in [text.as_bytes().to_vec(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
                assert_eq!(decode(&bytes).unwrap(), "a: é𝄞\r\n");
            }
        }
    }

    #[test]
    fn other_encodings_are_rejected_with_the_cause() {
        for (bytes, cause) in [
            (&b"a: b\nc: caf\xe9"[..], "line 2 is not valid UTF-8"),
            (b"\xff\xfea\0b", "truncated"),
            (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
        ] {
            assert!(decode(bytes).unwrap_err().to_string().contains(cause), "{cause}");
        }
    }
}
