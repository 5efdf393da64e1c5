//! Strict percent-decoding of paths and headers.

/// `system%3Anode` is `system:node`.
pub(crate) fn percent_decoded(segment: &str) -> Option<String> {
    String::from_utf8(percent_decoded_bytes(segment)?).ok()
}

/// As [`percent_decoded`], for text in any encoding.
pub(crate) fn percent_decoded_bytes(text: &str) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((&byte, tail)) = rest.split_first() {
        rest = tail;
        if byte != b'%' {
            bytes.push(byte);
            continue;
        }
        let digit = |at: usize| char::from(*tail.get(at)?).to_digit(16);
        bytes.push(u8::try_from(digit(0)? * 16 + digit(1)?).ok()?);
        rest = &tail[2..];
    }
    Some(bytes)
}
