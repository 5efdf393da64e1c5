//! Parses the entries of access logs.

use serde_json::Value;

const METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
/// Formats put these between the method, the path and the status.
const FILLERS: [&str; 8] = ["", "-", "->", ">", "path", "url", "uri", "status"];
const PATH_FIELDS: [&str; 6] = ["/path", "/url", "/uri", "/request_uri", "/req/url", "/request/uri"];
const STATUS_FIELDS: [&str; 4] = ["/status", "/statusCode", "/status_code", "/res/statusCode"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Without the query, which may contain credentials.
    pub path: String,
    pub status: u16,
    /// Whether the kubelet sent it; `None` if the entry has no user agent.
    pub is_probe: Option<bool>,
}

impl Request {
    pub fn parse(line: &str) -> Option<Self> {
        let new = |target: &str, status: &str, has_agent: bool| {
            // Many working APIs have no page at the path that the gateway checks.
            let is_probe = line.contains("kube-probe/") || (line.contains("forestay-check") && status.starts_with('4'));
            Some(Self {
                path: target.split('?').next().filter(|path| path.starts_with('/'))?.to_owned(),
                status: status.trim_matches(['"', ':']).parse::<u16>().ok().filter(|it| (100..600).contains(it))?,
                is_probe: (is_probe || has_agent).then_some(is_probe),
            })
        };
        if line.starts_with('{')
            && let Ok(record) = serde_json::from_str::<Value>(line)
            && let Some(target) = PATH_FIELDS.iter().find_map(|field| record.pointer(field)?.as_str())
        {
            return new(target, &STATUS_FIELDS.iter().find_map(|field| record.pointer(field))?.to_string(), false);
        }
        let words = line.split([' ', '"']).map(|word| match word.split_once('=') {
            Some((_, value)) if !word.starts_with('/') => value,
            _ => word,
        });
        let words = words.skip_while(|word| !METHODS.contains(word)).skip(1);
        let mut words = words.filter(|word| !FILLERS.contains(word) && !word.starts_with("HTTP/"));
        new(words.next()?, words.next()?, line.contains("\" \""))
    }

    /// A server error or an exceeded size limit. 501 and 505 only reject the method or the protocol.
    pub fn has_failed(&self) -> bool {
        matches!(self.status, 413 | 414 | 431 | 500 | 502..=504 | 506..)
    }

    pub fn is_rejected(&self) -> bool {
        matches!(self.status, 400 | 403 | 404 | 421)
    }

    pub fn is_redirect(&self) -> bool {
        self.status / 100 == 3 && self.status != 304
    }

    pub fn has_succeeded(&self) -> bool {
        self.status < 400
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_formats_are_parsed() {
        for (line, is_probe) in [
            (r#"10.1.0.1 - - [05/Jan/2026:12:00:00 +0000] "GET /a?b=c HTTP/1.1" 500 5 "-" "curl/8""#, Some(false)),
            (r#""GET /a HTTP/1.1" 500 5 "-" "kube-probe/1.36""#, Some(true)),
            ("GET /a 500 3.1 ms - 148", None),
            ("level=info method=POST path=/a status=500", None),
            (r#"{"req":{"url":"/a"},"res":{"statusCode":500}}"#, None),
        ] {
            assert_eq!(Request::parse(line), Some(Request { path: "/a".into(), status: 500, is_probe }), "{line}");
        }
        assert_eq!(Request::parse("GET /a failed after 200 ms"), None);
    }
}
