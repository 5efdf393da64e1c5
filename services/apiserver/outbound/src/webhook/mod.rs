//! Calls of webhooks: a review is posted as JSON to a URL or to a Service of the cluster, and comes back with an answer.
//!
//! The callers say what is in the reviews.

pub mod client;
pub mod metrics;

use std::{fmt, time::Duration};

use bytes::Bytes;
use http::{HeaderValue, Request, header};
use proto::k8s::{admissionregistration::v1 as admissionregistration, apiextensions::v1 as apiextensions};

pub use self::client::WebhookServer;
use crate::service_client::{Location, ServerAddress, ServiceClients};

const PORT: i32 = 443;
/// Largest answer. It has the object again, or a patch.
const ANSWER_BYTES_MAX: usize = 32 << 20;
/// Characters of an answer that an error shows.
const SHOWN_CHARS_MAX: usize = 256;

/// Where a webhook is called.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Webhook {
    server: ServerAddress,
    /// "/validate"
    path: String,
}

/// Why a webhook gave no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallError {
    pub message: String,
    /// The HTTP code of the answer; 503 without one.
    pub code: u16,
}

/// Implements the constructor for the messages of an API group.
macro_rules! of_config {
    ($name:ident, $config:ty) => {
        /// # Errors
        /// Why nobody can be called at this address.
        pub fn $name(config: &$config) -> Result<Self, String> {
            if let Some(service) = &config.service {
                let number = service.port.unwrap_or(PORT);
                let port = u16::try_from(number).map_err(|_| format!("{number} is not a valid port"))?;
                let (namespace, name) = (service.namespace.clone(), service.name.clone());
                let path = service.path.clone().unwrap_or_default();
                return Ok(Self::at(Location::Service { namespace, name, port }, &path, &config.ca_bundle));
            }
            let Some(url) = &config.url else {
                return Err("webhook configuration must have either service or URL".to_owned());
            };
            let uri = url.parse().map_err(|error| format!("Unparsable URL: {error}"))?;
            let location = Location::of_url(&uri).map_err(|error| error.to_string())?;
            Ok(Self::at(location, uri.path(), &config.ca_bundle))
        }
    };
}

impl Webhook {
    of_config!(for_admission, admissionregistration::WebhookClientConfig);
    of_config!(for_conversion, apiextensions::WebhookClientConfig);

    fn at(location: Location, path: &str, ca_bundle: &[u8]) -> Self {
        let ca_bundle = Bytes::copy_from_slice(ca_bundle.trim_ascii());
        Self { server: ServerAddress { location, ca_bundle, skips_verification: false }, path: cleaned(path) }
    }

    /// Posts a review, and returns the answer. The webhook learns `timeout`.
    ///
    /// # Errors
    /// It cannot be reached, takes longer than `timeout`, or answers with an error.
    pub async fn call(&self, clients: &ServiceClients, review: Vec<u8>, timeout: Duration) -> Result<Bytes, CallError> {
        let target = format!("{}?timeout={}s", self.path, timeout.as_secs());
        let failed =
            |why: String| CallError { message: format!("Post \"{}{target}\": {why}", self.server.location), code: 503 };
        let client = clients.client(&self.server).map_err(|error| failed(format!("{error:#}")))?;
        let json = HeaderValue::from_static("application/json");
        let request = Request::post(&target)
            .header(header::CONTENT_TYPE, json.clone())
            .header(header::ACCEPT, json)
            .header(header::USER_AGENT, "kube-apiserver-admission")
            .body(Bytes::from(review))
            .map_err(|error| failed(error.to_string()))?;
        let answer = client.review(request, timeout, ANSWER_BYTES_MAX).await;
        let answer = answer.map_err(|error| failed(format!("{error:#}")))?;
        let code = answer.status();
        if code.is_success() {
            return Ok(answer.into_body());
        }
        Err(CallError { message: refusal(code.as_u16(), &answer.into_body()), code: code.as_u16() })
    }
}

impl fmt::Display for Webhook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.server.location, self.path)
    }
}

/// What Kubernetes says about an HTTP error of a webhook.
fn refusal(code: u16, body: &[u8]) -> String {
    let text = String::from_utf8_lossy(body);
    let text: String = text.trim().chars().take(SHOWN_CHARS_MAX).collect();
    match code {
        404 => "the server could not find the requested resource".to_owned(),
        503 => "the server is currently unable to handle the request".to_owned(),
        500.. => format!("an error on the server ({text:?}) has prevented the request from succeeding"),
        _ => format!("the server responded with the status code {code} but did not return more information"),
    }
}

/// Follows `NewRequest` of client-go, which cleans a path. Envtest gives all webhooks one that begins with two slashes.
fn cleaned(path: &str) -> String {
    let mut segments = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => _ = segments.pop(),
            _ => segments.push(segment),
        }
    }
    format!("/{}", segments.join("/"))
}

#[cfg(test)]
mod tests {
    use proto::k8s::admissionregistration::v1::{ServiceReference, WebhookClientConfig};

    use super::*;

    #[test]
    fn an_address_is_a_url_or_a_service() {
        let shown = |config: WebhookClientConfig| {
            Webhook::for_admission(&config).map(|webhook| format!("{}{}", webhook.server.location, webhook.path))
        };
        let url = |url: &str| shown(WebhookClientConfig { url: Some(url.into()), ..Default::default() });
        assert_eq!(url("https://hooks.example/review").unwrap(), "https://hooks.example:443/review");
        assert_eq!(url("https://hooks.example:8443").unwrap(), "https://hooks.example:8443/");
        assert!(url("http://hooks.example").is_err());
        let service = |path: Option<&str>, port| {
            let path = path.map(str::to_owned);
            let service = ServiceReference { namespace: "shop".into(), name: "hooks".into(), path, port };
            shown(WebhookClientConfig { service: Some(service), ..Default::default() })
        };
        assert_eq!(service(None, None).unwrap(), "https://hooks.shop.svc:443/");
        assert_eq!(service(Some("/a/b"), Some(9443)).unwrap(), "https://hooks.shop.svc:9443/a/b");
        assert!(shown(WebhookClientConfig::default()).is_err());
    }

    #[test]
    fn a_path_is_cleaned() {
        assert_eq!(["", "//a", "a/b/", "/a/./b/../../../c"].map(cleaned), ["/", "/a", "/a/b", "/c"]);
    }
}
