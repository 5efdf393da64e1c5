//! List pagination: continue tokens.

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};

/// Where the next page of a list begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContinueToken {
    /// The revision of the first page, at which all pages are read.
    pub revision: i64,
    /// The last key of the previous page.
    pub last: String,
}

impl ContinueToken {
    /// The text is opaque to clients.
    pub fn encode(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(format!("f1:{}:{}", self.revision, self.last))
    }

    /// `None` for a text that is no continue token.
    pub fn decode(text: &str) -> Option<Self> {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        let (revision, last) = std::str::from_utf8(&bytes).ok()?.strip_prefix("f1:")?.split_once(':')?;
        let revision = revision.parse().ok()?;
        (revision >= 0).then(|| Self { revision, last: last.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_decoded_after_encoding() {
        let token = ContinueToken { revision: 42, last: "/registry/pods/a:b/c".into() };
        assert_eq!(ContinueToken::decode(&token.encode()), Some(token));
        assert_eq!(ContinueToken::decode("nonsense"), None);
    }
}
