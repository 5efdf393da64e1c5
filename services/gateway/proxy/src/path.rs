//! Path normalization (RFC 3986, section 6.2.2), and the other ways in which a backend may read a path.

use std::borrow::Cow;

use percent_encoding::{percent_decode_str, percent_encode_byte};

use crate::failure::Failure;

pub const INVALID: Failure = Failure::BadRequest("the path is invalid or ambiguous");

/// Decodes unreserved characters, merges slashes and resolves dot segments.
pub fn normalize(path: &str) -> Result<Cow<'_, str>, Failure> {
    if !path.starts_with('/') {
        return Err(INVALID);
    }
    let is_plain =
        |pair: &[u8]| pair[1].is_ascii_graphic() && !matches!(pair, [b'/', b'/' | b'.'] | [_, b'%' | b'\\' | b';']);
    if path.as_bytes().windows(2).all(is_plain) {
        return Ok(Cow::Borrowed(path));
    }
    let decoded = normalize_escapes(path).ok_or(INVALID)?;
    let mut segments = Vec::new();
    for segment in decoded.split('/') {
        match segment {
            "" | "." => {}
            ".." => segments.truncate(segments.len().saturating_sub(1)),
            _ => segments.push(segment),
        }
    }
    if matches!(decoded.rsplit('/').next(), Some("" | "." | "..")) {
        segments.push("");
    }
    let normalized = format!("/{}", segments.join("/"));
    if can_traverse(&normalized) { Err(INVALID) } else { Ok(Cow::Owned(normalized)) }
}

pub fn normalize_escapes(path: &str) -> Option<String> {
    let mut normalized = String::with_capacity(path.len());
    let mut bytes = path.bytes();
    while let Some(mut byte) = bytes.next() {
        let is_literal = if byte == b'%' {
            let mut digit = || char::from(bytes.next()?).to_digit(16);
            byte = u8::try_from(digit()? * 16 + digit()?).ok()?;
            byte.is_ascii_alphanumeric() || b"-._~".contains(&byte)
        } else {
            byte.is_ascii_graphic() && byte != b'\\'
        };
        match byte {
            0 => return None,
            _ if is_literal => normalized.push(char::from(byte)),
            _ => normalized.push_str(percent_encode_byte(byte)),
        }
    }
    Some(normalized)
}

/// The path as read by a backend that decodes slashes, accepts backslashes and drops `;parameters` and `.` segments.
pub fn lenient(path: &str) -> String {
    let decoded = percent_decode_str(path).decode_utf8_lossy();
    let mut lenient = String::with_capacity(path.len());
    for segment in decoded.split(['/', '\\']) {
        if !lenient.ends_with('/') {
            lenient.push('/');
        }
        let name = segment.split(';').next().filter(|name| *name != ".");
        for byte in name.unwrap_or_default().bytes() {
            if byte.is_ascii_graphic() && byte != b'%' {
                lenient.push(char::from(byte));
            } else {
                lenient.push_str(percent_encode_byte(byte));
            }
        }
    }
    lenient
}

/// The path as read by a backend that takes `//name/path` for a URL without a scheme.
pub fn after_authority(path: &str) -> Option<String> {
    const SLASHES: [char; 2] = ['/', '\\'];
    let authority = path.strip_prefix('/')?.strip_prefix(SLASHES)?.trim_start_matches(SLASHES);
    Some(lenient(authority.split_once(SLASHES).unwrap_or_default().1))
}

pub fn has_dot_segment(path: &str) -> bool {
    path.split('/').any(|segment| matches!(&*percent_decode_str(segment).decode_utf8_lossy(), "." | ".."))
}

/// Whether some backend would find a `..` segment.
pub fn can_traverse(path: &str) -> bool {
    lenient(path).split('/').any(|segment| segment == "..")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_normalized() {
        for (path, expected) in [
            ("/", "/"),
            ("//a///b/", "/a/b/"),
            ("/a/./b/../c", "/a/c"),
            ("/../..", "/"),
            ("/a/b/..", "/a/"),
            ("/a/%2e%2E/%61dmin", "/admin"),
            ("/group%2fproject/%252e", "/group%2Fproject/%252e"),
            ("/.well-known/é\\", "/.well-known/%C3%A9%5C"),
        ] {
            assert_eq!(normalize(path).unwrap(), expected);
        }
    }

    #[test]
    fn hidden_traversal_and_invalid_escapes_are_rejected() {
        for path in ["", "*", "/%", "/%4", "/%+1", "/%00", "/a/..%2Fb", "/a/..;x/b", "/a\\..\\b", "/a%5c%2e%2e"] {
            assert_eq!(normalize(path), Err(INVALID), "{path}");
        }
    }

    #[test]
    fn fuzz_normalization_is_idempotent_and_safe() {
        fuzzing::fuzz(&["/a/b/../c%2Fd;e/%41"], &["..", "/", "%2e", "%2F", "%25", ";", "\\"], |input| {
            let input = String::from_utf8_lossy(input);
            let Ok(path) = normalize(&input) else { return false };
            assert_eq!(normalize(&path).unwrap(), path);
            assert!(!can_traverse(&path) && !path.contains("//"));
            true
        });
    }
}
