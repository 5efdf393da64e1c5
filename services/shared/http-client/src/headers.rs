//! Header values that several callers read or write.

use std::time::{Duration, SystemTime};

use base64::{Engine, engine::general_purpose::STANDARD};
use http::{HeaderMap, HeaderValue, header};

/// The value of `Authorization` or `Proxy-Authorization` for a login.
pub fn basic_auth(username: &str, password: &str) -> HeaderValue {
    let text = format!("Basic {}", STANDARD.encode(format!("{username}:{password}")));
    let mut value = HeaderValue::try_from(text).expect("base64 is valid in a header");
    value.set_sensitive(true);
    value
}

/// The delay that `Retry-After` asks for. A date is compared with the response's `Date`, because clocks differ.
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name: header::HeaderName| headers.get(name)?.to_str().ok();
    let date = |name: header::HeaderName| httpdate::parse_http_date(text(name)?).ok();
    if let Ok(seconds) = text(header::RETRY_AFTER)?.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let now = date(header::DATE).unwrap_or_else(SystemTime::now);
    Some(date(header::RETRY_AFTER)?.duration_since(now).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let seconds = |value: &'static str| {
            let headers = [(header::RETRY_AFTER, value), (header::DATE, "Fri, 01 Jan 2027 10:00:00 GMT")];
            let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
            retry_after(&HeaderMap::from_iter(headers)).map(|delay| delay.as_secs())
        };
        let values = ["7", "Fri, 01 Jan 2027 10:00:09 GMT", "Fri, 01 Jan 2027 09:00:00 GMT", "-1", "soon"];
        assert_eq!(values.map(seconds), [Some(7), Some(9), Some(0), None, None]);
    }
}
