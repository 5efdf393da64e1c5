//! Strict percent-decoding of paths and headers.

/// `system%3Anode` is `system:node`.
pub fn percent_decoded(segment: &str) -> Option<String> {
    String::from_utf8(percent_decoded_bytes(segment)?).ok()
}

/// As [`percent_decoded`], for text in any encoding.
pub fn percent_decoded_bytes(text: &str) -> Option<Vec<u8>> {
    let is_escape = |after: &str| after.as_bytes().get(..2).is_some_and(|pair| pair.iter().all(u8::is_ascii_hexdigit));
    text.split('%').skip(1).all(is_escape).then(|| percent_encoding::percent_decode_str(text).collect())
}
