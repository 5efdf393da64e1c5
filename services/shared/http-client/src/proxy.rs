//! Selects the proxy for a request from `HTTPS_PROXY`, `HTTP_PROXY`, `ALL_PROXY` and `NO_PROXY`.

use std::net::IpAddr;

use http::{HeaderValue, Uri};
use ipnet::IpNet;
use url::Url;

use crate::{error::Error, headers::basic_auth};

/// The default has no proxies.
#[derive(Clone, Default)]
pub struct Proxies {
    /// An invalid value fails only the requests that would use it.
    http: Option<Result<Proxy, Error>>,
    https: Option<Result<Proxy, Error>>,
    no_proxy: String,
}

#[derive(Clone)]
pub(crate) struct Proxy {
    /// Has a port and no login.
    pub uri: Uri,
    pub login: Option<(String, String)>,
}

impl Proxies {
    pub fn from_env() -> Self {
        Self::from_variables(|name| std::env::var(name).ok())
    }

    pub(crate) fn from_variables(lookup: impl Fn(&str) -> Option<String>) -> Self {
        let non_empty = |name: &str| lookup(name).filter(|value| !value.trim().is_empty());
        let variable = |name: &str| non_empty(name).or_else(|| non_empty(&name.to_lowercase()));
        let proxy = |name: &str| {
            let invalid = || Error::invalid(format!("{name} must be an http://, https:// or socks5:// URL"));
            Some(Proxy::parse(variable(name)?.trim()).ok_or_else(invalid))
        };
        Self {
            http: proxy("HTTP_PROXY").or_else(|| proxy("ALL_PROXY")),
            https: proxy("HTTPS_PROXY").or_else(|| proxy("ALL_PROXY")),
            no_proxy: variable("NO_PROXY").unwrap_or_default().to_lowercase(),
        }
    }

    pub(crate) fn select(&self, server: &Uri) -> Result<Option<Proxy>, Error> {
        let host = host(server).to_lowercase();
        if is_loopback(&host) || self.no_proxy.split(',').any(|entry| exempts(entry.trim(), &host, port(server))) {
            return Ok(None);
        }
        let proxy = if is_https(server) { &self.https } else { &self.http };
        proxy.clone().transpose()
    }
}

impl Proxy {
    fn parse(text: &str) -> Option<Self> {
        let url = if text.contains("://") { Url::parse(text) } else { Url::parse(&format!("http://{text}")) };
        let url = url.ok().filter(|url| matches!(url.scheme(), "http" | "https" | "socks5" | "socks5h"))?;
        let uri = format!("{}://{}:{}", url.scheme(), url.host_str()?, url.port_or_known_default().unwrap_or(1080));
        let decode = |text: &str| percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned();
        let login = (decode(url.username()), decode(url.password().unwrap_or_default()));
        Some(Self { uri: uri.parse().ok()?, login: url.authority().contains('@').then_some(login) })
    }

    pub fn is_socks(&self) -> bool {
        matches!(self.uri.scheme_str(), Some("socks5" | "socks5h"))
    }

    /// Whether the proxy reads and forwards each request to this server, instead of opening a tunnel.
    pub fn forwards(&self, server: &Uri) -> bool {
        !self.is_socks() && !is_https(server)
    }

    pub fn authorization(&self) -> Option<HeaderValue> {
        self.login.as_ref().map(|(username, password)| basic_auth(username, password))
    }
}

/// Whether an entry of `NO_PROXY` matches a server.
fn exempts(entry: &str, host: &str, port: u16) -> bool {
    let address = host.parse::<IpAddr>().ok();
    if let Ok(network) = entry.parse::<IpNet>().or_else(|_| entry.parse::<IpAddr>().map(IpNet::from)) {
        return address.is_some_and(|address| network.contains(&address));
    }
    let name = entry.strip_suffix(&format!(":{port}")).unwrap_or(entry);
    match address {
        _ if entry == "*" => true,
        Some(address) => name.trim_matches(['[', ']']).parse() == Ok(address),
        None => {
            let domain = name.strip_prefix("*.").or_else(|| name.strip_prefix('.')).unwrap_or(name);
            !domain.is_empty() && host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
        }
    }
}

/// Whether the host of a URL is `localhost` or a loopback address.
pub fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

pub(crate) fn is_https(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

/// Without the brackets of an IPv6 address.
pub(crate) fn host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

pub(crate) fn port(uri: &Uri) -> u16 {
    uri.port_u16().unwrap_or(if is_https(uri) { 443 } else { 80 })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select(proxy: &str, no_proxy: &str, server: &str) -> Result<Option<Proxy>, Error> {
        let proxies = Proxies::from_variables(|name| match name {
            "https_proxy" => Some(proxy.to_owned()),
            "NO_PROXY" => Some(no_proxy.to_owned()),
            _ => Some(String::new()),
        });
        proxies.select(&format!("https://{server}").parse().unwrap())
    }

    #[test]
    fn no_proxy_matches_domains_ports_and_networks() {
        for (no_proxy, direct, proxied) in [
            ("", "localhost", "a.test."),
            ("", "[::1]:5000", "192.0.2.1"),
            ("x, A.test", "b.a.test", "ba.test"),
            ("*.a.test", "b.a.test", "b.test"),
            (".a.test:443", "b.a.test", "b.a.test:5000"),
            ("192.0.2.0/25", "192.0.2.1", "192.0.2.200"),
            ("2001:db8::1", "[2001:db8::1]", "[2001:db8::2]"),
            ("[2001:db8::1]:5000", "[2001:db8::1]:5000", "[2001:db8::1]"),
        ] {
            assert!(select("proxy:3128", no_proxy, direct).unwrap().is_none(), "{no_proxy} {direct}");
            assert!(select("proxy:3128", no_proxy, proxied).unwrap().is_some(), "{no_proxy} {proxied}");
            assert!(select("proxy:3128", "*", proxied).unwrap().is_none());
        }
    }

    #[test]
    fn invalid_proxy_is_reported_without_its_password() {
        let error = select("ftp://ann:secret@proxy", "", "a.test").err().unwrap().to_string();
        assert!(error.starts_with("HTTPS_PROXY must be") && !error.contains("secret"), "{error}");
    }

    #[test]
    fn fuzz_proxy_variables() {
        fuzzing::fuzz(&["http://a:b%40@proxy:3128", "socks5://[::1]"], &["*.", ",", ":443", "/8", "İ"], |bytes| {
            let text = String::from_utf8_lossy(bytes);
            select(&text, &text, "a.test").is_ok()
        });
    }
}
