//! Reads S3's error responses. Pure.

use std::{fmt, time::Duration};

use bytes::Bytes;
use http::{Method, Response, StatusCode};

const MESSAGE_CHARS_MAX: usize = 300;
/// Signatures and tokens are longer.
const WORD_BYTES_MAX: usize = 32;

#[derive(Debug)]
pub struct S3Error {
    pub status: StatusCode,
    pub code: String,
    pub retry_after: Option<Duration>,
    message: String,
    /// The bucket's region, if the server names it.
    region: String,
}

impl S3Error {
    /// Returns `None` if the request succeeded. Completing an upload, which is a POST, can fail after its 200 was sent.
    pub fn of(method: &Method, response: &Response<Bytes>) -> Option<Self> {
        let status = response.status();
        if status.is_success() && method != Method::POST {
            return None;
        }
        let text = String::from_utf8_lossy(response.body());
        let element = |tag: &str| text.split_once(tag).and_then(|(_, rest)| rest.split('<').next());
        if status.is_success() && element("<Code>").is_none() {
            return None;
        }
        let region = response.headers().get("x-amz-bucket-region").and_then(|value| value.to_str().ok());
        Some(Self {
            status,
            code: element("<Code>")
                .unwrap_or_default()
                .chars()
                .take_while(char::is_ascii_alphanumeric)
                .take(64)
                .collect(),
            retry_after: http_client::retry_after(response.headers()),
            message: redact(element("<Message>").unwrap_or_default()),
            region: redact(region.or(element("<Region>")).unwrap_or_default()),
        })
    }

    pub fn is_transient(&self) -> bool {
        let codes = [
            "BadDigest",
            "IncompleteBody",
            "InternalError",
            "OperationAborted",
            "RequestTimeout",
            "ServiceUnavailable",
            "SlowDown",
        ];
        http_client::is_transient(self.status) || codes.contains(&self.code.as_str())
    }
}

/// A message may quote the request, whose URL is a credential.
fn redact(text: &str) -> String {
    let text = text.replace("&apos;", "'").replace("&#39;", "'").replace("&quot;", "\"").replace(char::is_control, " ");
    let is_plain = |word: &str| word.len() <= WORD_BYTES_MAX && !word.contains(['=', '%']) && !word.contains("X-Amz");
    let words = text.split_whitespace().take(MESSAGE_CHARS_MAX).map(|word| if is_plain(word) { word } else { "..." });
    words.collect::<Vec<_>>().join(" ").chars().take(MESSAGE_CHARS_MAX).collect()
}

impl fmt::Display for S3Error {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {}", self.status.as_u16(), self.code)?;
        if !self.message.is_empty() {
            write!(out, " ({})", self.message)?;
        }
        match (self.status.as_u16(), self.code.as_str()) {
            (_, "NoSuchBucket") => write!(out, ": create the bucket"),
            (_, "NoSuchKey") => {
                write!(out, ": list the backups with `forestay backups --from`, or select one with --to-time")
            }
            (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken") => {
                write!(out, ": check the credentials, their permissions, and this machine's clock")
            }
            (300..=399, _) | (400 | 404, "" | "AuthorizationQueryParametersError" | "AuthorizationHeaderMalformed") => {
                write!(out, ": check --s3-endpoint and --s3-region")?;
                if self.region.is_empty() { Ok(()) } else { write!(out, "; the bucket is in {}", self.region) }
            }
            _ => Ok(()),
        }
    }
}

impl std::error::Error for S3Error {}

#[cfg(test)]
mod tests {
    use super::*;

    const WRONG_REGION: &str = "<Error><Code>AuthorizationQueryParametersError</Code>\
        <Message>wrong region in /b?X-Amz-Signature=1</Message><Region>eu-central-1</Region></Error>";

    fn message(body: &[u8]) -> String {
        let response = Response::builder().status(400).body(Bytes::copy_from_slice(body)).unwrap();
        S3Error::of(&Method::PUT, &response).unwrap().to_string()
    }

    #[test]
    fn error_quotes_the_message_and_blames_the_region_only_if_it_is_wrong() {
        assert_eq!(
            message(WRONG_REGION.as_bytes()),
            "400 AuthorizationQueryParametersError (wrong region in ...): check --s3-endpoint and --s3-region; the bucket is in eu-central-1"
        );
        assert_eq!(
            message(b"<Code>InvalidRequest</Code><Message>no checksum</Message>"),
            "400 InvalidRequest (no checksum)"
        );
    }

    #[test]
    fn fuzz_errors_are_short_and_quote_no_signature() {
        fuzzing::fuzz(&[WRONG_REGION], &["<Code>", "<Message>", "X-Amz-Signature=1", "\x1b", "é"], |bytes| {
            let message = message(bytes);
            assert!(message.chars().count() < 800 && !message.contains("X-Amz") && !message.contains('\x1b'));
            message.contains('(')
        });
    }
}
