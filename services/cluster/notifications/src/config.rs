//! The Secret that configures notifications.

use std::{collections::BTreeMap, time::Duration};

use api_client::Client;
use http::HeaderValue;
use http_client::{Trust, Url};
use proto::k8s::core::v1::Secret;

pub const NAMESPACE: &str = "kube-system";
pub const SECRET: &str = "forestay-notifications";
const KEYS: [&str; 9] =
    ["url", "format", "token", "ca.crt", "cluster", "interval", "severity", "heartbeat-url", "include-logs"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Json,
    Slack,
    Ntfy,
}

/// Not `Debug`, because the URLs are secrets.
pub struct Config {
    pub url: Url,
    pub format: Format,
    pub authorization: Option<HeaderValue>,
    /// In addition to the system's CAs.
    pub trust: Option<Trust>,
    pub cluster: String,
    pub interval: Duration,
    pub includes_warnings: bool,
    /// Whether messages may quote what containers have printed.
    pub includes_logs: bool,
    pub heartbeat_url: Option<Url>,
}

/// Never quotes a value.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("unknown notification setting {key:?}: use {}", KEYS.join(", "))]
    UnknownKey { key: String },
    #[error("notification setting {0:?} must be {1}")]
    Invalid(&'static str, &'static str),
}

impl Config {
    pub fn parse(data: &BTreeMap<String, Vec<u8>>) -> Result<Self, Error> {
        const URL: &str = "an http or https URL without a user name or password";
        if let Some(key) = data.keys().find(|key| !KEYS.contains(&key.as_str())) {
            return Err(Error::UnknownKey { key: key.clone() });
        }
        let url = setting(data, "url", URL, parse_url)?.ok_or(Error::Invalid("url", URL))?;
        let format = setting(data, "format", "json, slack or ntfy", |text| {
            [Format::Json, Format::Slack, Format::Ntfy].into_iter().find(|format| format.name() == text)
        })?;
        let interval = setting(data, "interval", "a duration from 1s to 1h", |text| {
            user_time::duration::parse(text).ok().filter(|interval| (1..=3600).contains(&interval.as_secs()))
        })?;
        let cluster = setting(data, "cluster", "1 to 63 printable ASCII characters", |text| {
            ((1..64).contains(&text.len()) && text.bytes().all(|byte| matches!(byte, b' '..=b'~')))
                .then(|| text.to_owned())
        })?;
        let includes_warnings = setting(data, "severity", "warning or error", |text| {
            matches!(text, "warning" | "error").then_some(text == "warning")
        })?;
        Ok(Self {
            format: format.unwrap_or(match url.host_str() {
                Some("hooks.slack.com") => Format::Slack,
                Some("ntfy.sh") => Format::Ntfy,
                _ => Format::Json,
            }),
            url,
            authorization: setting(data, "token", "a single line", |text| format!("Bearer {text}").parse().ok())?,
            trust: setting(data, "ca.crt", "PEM certificates", |text| Trust::from_pem(text).ok())?,
            cluster: cluster.unwrap_or_else(|| "Forestay".to_owned()),
            interval: interval.unwrap_or(Duration::from_secs(60)),
            includes_warnings: includes_warnings.unwrap_or(true),
            includes_logs: setting(data, "include-logs", "true or false", |text| text.parse().ok())?.unwrap_or(false),
            heartbeat_url: setting(data, "heartbeat-url", URL, parse_url)?,
        })
    }
}

impl Format {
    pub fn name(self) -> &'static str {
        match self {
            Self::Json => "json",
            Self::Slack => "slack",
            Self::Ntfy => "ntfy",
        }
    }
}

pub async fn read_secret(client: &Client) -> Result<Option<Secret>, api_client::Error> {
    match client.get(NAMESPACE, SECRET).await {
        Err(error) if error.is_not_found() => Ok(None),
        found => found.map(Some),
    }
}

fn setting<T>(
    data: &BTreeMap<String, Vec<u8>>,
    key: &'static str,
    expected: &'static str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, Error> {
    let parsed = data.get(key).map(|value| parse(str::from_utf8(value).ok()?.trim()));
    parsed.map(|value| value.ok_or(Error::Invalid(key, expected))).transpose()
}

fn parse_url(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    (matches!(url.scheme(), "http" | "https") && url.username().is_empty() && url.password().is_none()).then_some(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(key: &str, value: &[u8]) -> Result<Config, Error> {
        let mut data = BTreeMap::from([("url".to_owned(), b"https://hook.example/a".to_vec())]);
        data.insert(key.to_owned(), value.to_vec());
        Config::parse(&data)
    }

    #[test]
    fn invalid_settings_are_named_without_their_values() {
        for key in KEYS.into_iter().chain(["other"]) {
            let error = parse(key, b"ftp://hunter2\nx").err().unwrap().to_string();
            assert!(error.contains(key) && !error.contains("hunter2"), "{error}");
        }
        assert!(parse("interval", b"0s").is_err() && parse("url", b"https://a:b@hook.example").is_err());
    }

    #[test]
    fn logs_are_included_only_on_request() {
        assert!(!parse("format", b"json").unwrap().includes_logs);
        assert!(parse("include-logs", b"true").unwrap().includes_logs);
    }

    #[test]
    fn arbitrary_values_are_accepted_or_rejected() {
        fuzzing::fuzz(&["https://hook.example/a\n", "90s"], &["@", "["], |value| {
            KEYS.iter().filter(|key| parse(key, value).is_ok()).count() > 0
        });
    }
}
