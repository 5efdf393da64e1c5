//! PEM as Kubernetes reads it. Follows Go's `pem.Decode`: text between the blocks, and blocks that are malformed, are passed over.

use base64::{Engine, engine::general_purpose::STANDARD};

pub const CERTIFICATE: &str = "CERTIFICATE";
/// What a line of 64 characters holds.
const LINE_BYTES: usize = 48;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block<'a> {
    /// As in `-----BEGIN CERTIFICATE-----`.
    pub label: &'a str,
    pub has_headers: bool,
    pub der: Vec<u8>,
}

/// The well-formed blocks of a text.
pub fn blocks(text: &str) -> Vec<Block<'_>> {
    let (mut blocks, mut open, mut has_headers, mut content) = (Vec::new(), None, false, String::new());
    for line in text.lines().map(|line| line.trim_end_matches([' ', '\t'])) {
        if let Some(rest) = line.strip_prefix("-----BEGIN ") {
            (open, has_headers) = (rest.strip_suffix("-----"), false);
            content.clear();
        } else if let Some(rest) = line.strip_prefix("-----END ") {
            if let Some(label) = open.take().filter(|label| rest.strip_suffix("-----") == Some(label))
                && let Ok(der) = STANDARD.decode(&content)
            {
                blocks.push(Block { label, has_headers, der });
            }
        } else if content.is_empty() && line.contains(':') {
            has_headers = true;
        } else if open.is_some() {
            content.extend(line.chars().filter(|char| !matches!(char, ' ' | '\t' | '\r')));
        }
    }
    blocks
}

/// One block without headers.
pub fn encode(label: &str, der: &[u8]) -> String {
    let lines: String = der.chunks(LINE_BYTES).map(|line| STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_block_is_passed_over() {
        let long = encode("A", &[7; 100]);
        assert_eq!(long.lines().map(str::len).max(), Some(64));
        let text = format!(
            "a comment\n{long}-----BEGIN B-----\n!\n-----END B-----\n-----BEGIN C-----\nAA==\n-----END D-----\n\
             -----BEGIN E-----\n-----BEGIN F-----\r\nName: value\r\n\r\nA Q==\r\n-----END F----- \r\n"
        );
        let found: Vec<_> =
            blocks(&text).into_iter().map(|block| (block.label, block.has_headers, block.der)).collect();
        assert_eq!(found, [("A", false, vec![7; 100]), ("F", true, vec![1])]);
    }
}
