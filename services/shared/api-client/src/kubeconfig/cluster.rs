//! The settings of a kubeconfig's cluster beside its servers: proxy, server name, verification.

use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD};
use http::{HeaderValue, Uri};
use process_runtime::tls::{Proxy, ProxyProtocol, Transport};
use serde_json::{Value, json};

use super::{Overrides, text};

/// The extension of a cluster that is meant for credential plugins.
const EXEC_EXTENSION: &str = "client.authentication.k8s.io/exec";

/// Values from command-line flags for the connection, beside [`Overrides`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct TransportOverrides {
    pub tls_server_name: Option<String>,
    pub insecure_skip_tls_verify: bool,
    /// How long a server may take to begin an answer.
    pub request_timeout: Option<Duration>,
}

/// Follows `DirectClientConfig.getCluster`.
pub(super) fn transport(
    cluster: &Value,
    overrides: &Overrides,
    flags: &TransportOverrides,
) -> Result<Transport, String> {
    let of_file = Some(text(cluster, "tls-server-name").to_owned()).filter(|_| overrides.server.is_none());
    let is_unverified = match &cluster["insecure-skip-tls-verify"] {
        Value::Null => false,
        Value::Bool(is_set) => *is_set && overrides.certificate_authority.is_none(),
        other => return Err(format!("insecure-skip-tls-verify must be true or false, not {other}")),
    };
    Ok(Transport {
        server_name: flags.tls_server_name.clone().or(of_file).filter(|name| !name.is_empty()),
        is_unverified: is_unverified || flags.insecure_skip_tls_verify,
        proxy: Some(text(cluster, "proxy-url")).filter(|url| !url.is_empty()).map(proxy).transpose()?,
        request_timeout: flags.request_timeout,
    })
}

/// Errors do not repeat the URL: it may hold a password.
fn proxy(url: &str) -> Result<Proxy, String> {
    let wrong = || "invalid proxy-url: expected http://host:port or socks5://host:port".to_owned();
    let uri: Uri = url.parse().map_err(|_| wrong())?;
    let authority = uri.authority().ok_or_else(wrong)?;
    let login = authority.as_str().rsplit_once('@').map(|(login, _)| {
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        (percent_decoded(user), percent_decoded(password))
    });
    let (protocol, port) = match uri.scheme_str() {
        Some("http") => (ProxyProtocol::Connect(login.map(|(user, password)| basic(&user, &password))), 80),
        Some("socks5" | "socks5h") => (ProxyProtocol::Socks5(login), 1080),
        Some("https") => {
            return Err("a proxy-url with https:// is not supported: use the proxy's http:// or socks5:// port".into());
        }
        _ => return Err(wrong()),
    };
    let host = authority.host().trim_matches(['[', ']']).to_owned();
    Ok(Proxy { host, port: authority.port_u16().unwrap_or(port), protocol })
}

/// A header of HTTP's basic authentication.
pub(super) fn basic(user: &str, password: &str) -> HeaderValue {
    let text = format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
    let mut value = HeaderValue::from_str(&text).expect("base64 is visible ASCII");
    value.set_sensitive(true);
    value
}

fn percent_decoded(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// The cluster as a credential plugin is told it. Follows `ConfigToExecCluster`.
pub(super) fn for_plugin(cluster: &Value, server: &str, ca_pem: &str, transport: &Transport) -> Value {
    let mut extensions = cluster["extensions"].as_array().into_iter().flatten();
    let config = extensions.find(|entry| entry["name"] == EXEC_EXTENSION).map(|entry| &entry["extension"]);
    let mut told = json!({
        "server": server,
        "tls-server-name": transport.server_name.as_deref().unwrap_or_default(),
        "insecure-skip-tls-verify": transport.is_unverified,
        "certificate-authority-data": STANDARD.encode(ca_pem),
        "proxy-url": text(cluster, "proxy-url"),
        "disable-compression": cluster["disable-compression"] == true,
    });
    if let Some(fields) = told.as_object_mut() {
        fields.retain(|_, value| *value != "" && *value != false);
    }
    told["config"] = config.cloned().unwrap_or_default();
    told
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proxy_url_has_a_protocol_a_port_and_a_login() {
        let socks = proxy("socks5://ann:p%40ss%@[::1]").unwrap();
        assert_eq!((socks.host.as_str(), socks.port), ("::1", 1080));
        assert!(socks.protocol == ProxyProtocol::Socks5(Some(("ann".into(), "p@ss%".into()))));
        let http = proxy("http://a:b@proxy.test:3128").unwrap();
        assert!(http.port == 3128 && http.protocol == ProxyProtocol::Connect(Some(basic("a", "b"))));
        for url in ["https://a:secret@p", "ftp://a:secret@p", "p:1", "a b"] {
            let problem = proxy(url).unwrap_err();
            assert!(problem.contains("proxy-url") && !problem.contains("secret"), "{problem}");
        }
    }

    #[test]
    fn flags_for_server_and_authority_clear_the_settings_that_belong_to_those_of_the_file() {
        let cluster = json!({"tls-server-name": "a.test", "insecure-skip-tls-verify": true});
        let read = |overrides| transport(&cluster, &overrides, &TransportOverrides::default()).unwrap();
        let of_file = read(Overrides::default());
        assert_eq!((of_file.server_name.as_deref(), of_file.is_unverified), (Some("a.test"), true));
        let given = Some("x".to_owned());
        let overrides = Overrides { server: given.clone(), certificate_authority: given, ..Overrides::default() };
        assert_eq!(read(overrides), Transport::default());
    }

    #[test]
    fn a_plugin_is_told_its_extension_and_the_authority() {
        let cluster = json!({"extensions": [{"name": EXEC_EXTENSION, "extension": {"berth": "seven"}}]});
        assert_eq!(
            for_plugin(&cluster, "https://m:1", "CA", &Transport::default()),
            json!({"server": "https://m:1", "certificate-authority-data": "Q0E=", "config": {"berth": "seven"}})
        );
    }
}
