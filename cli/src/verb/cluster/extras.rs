//! What the user adds to a machine's container: mounts, ports, environment variables and flags.

use std::{net::IpAddr, path::Path};

use anyhow::{Context as _, Result, ensure};
use http_client::Url;

use super::plan::API_PORT;

const PROXY_VARIABLES: [&str; 4] = ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY", "NO_PROXY"];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Extras {
    /// In Docker's form, with absolute paths.
    pub binds: Vec<String>,
    pub ports: Vec<PortMapping>,
    pub env: Vec<String>,
    pub flags: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortMapping {
    /// Defaults to the cluster's listen address.
    pub address: Option<IpAddr>,
    pub host_port: u16,
    /// As "80/tcp".
    pub target: String,
}

impl PortMapping {
    pub fn new(address: Option<IpAddr>, host_port: u16, port: u16, protocol: &str) -> Result<Self> {
        let protocol = protocol.to_lowercase();
        ensure!(["tcp", "udp", "sctp"].contains(&protocol.as_str()), "the protocol must be TCP, UDP or SCTP");
        ensure!(port != 0, "the container's port must not be 0");
        ensure!(port != API_PORT, "port {API_PORT} is the API: publish it with --api-port");
        Ok(Self { address, host_port, target: format!("{port}/{protocol}") })
    }
}

pub fn parse_port(text: &str) -> Result<PortMapping> {
    const USAGE: &str = "use [ADDRESS:]HOST_PORT:PORT[/PROTOCOL], such as 8080:30080";
    let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let mut parts = ports.rsplitn(3, ':');
    let mut number = || parts.next().and_then(|part| part.parse::<u16>().ok()).context(USAGE);
    let (port, host_port) = (number()?, number()?);
    let address = parts.next().map(|address| address.trim_matches(['[', ']']).parse::<IpAddr>());
    PortMapping::new(address.transpose().context(USAGE)?, host_port, port, protocol)
}

/// Docker validates the options.
pub fn parse_volume(text: &str) -> Result<String> {
    let parts = text.rsplit_once(":/").filter(|(source, _)| !source.is_empty());
    let (source, rest) = parts.context("a mount needs a host path and an absolute path, such as ./data:/data:ro")?;
    let target = Path::new(rest.split(':').next().unwrap_or_default());
    ensure!(!target.starts_with("run"), "a machine replaces /run when it starts: mount {source} elsewhere");
    Ok(format!("{}:/{rest}", std::path::absolute(source)?.display()))
}

/// A name without a value copies the user's variable.
pub fn parse_env(text: &str) -> Result<String> {
    ensure!(!text.is_empty() && !text.starts_with('='), "use NAME=VALUE or NAME");
    if text.contains('=') {
        return Ok(text.to_owned());
    }
    Ok(format!("{text}={}", std::env::var(text).with_context(|| format!("cannot read ${text}: use {text}=VALUE"))?))
}

/// Adds the user's proxy variables unless `env` sets them. Returns the names of those that containers cannot reach.
pub fn inherit_proxies(env: &mut Vec<String>, lookup: impl Fn(&str) -> Option<String>) -> Vec<&'static str> {
    let mut unreachable = Vec::new();
    for name in PROXY_VARIABLES {
        let is_given =
            env.iter().any(|pair| pair.split_once('=').is_some_and(|(own, _)| own.eq_ignore_ascii_case(name)));
        let value = [lookup(name), lookup(&name.to_lowercase())].into_iter().flatten().find(|value| !value.is_empty());
        let Some(value) = value.filter(|_| !is_given) else { continue };
        let url = Url::parse(&format!("http://{}", value.rsplit("://").next().unwrap_or_default()));
        if name != "NO_PROXY" && url.is_ok_and(|url| url.host_str().is_some_and(http_client::is_loopback)) {
            unreachable.push(name);
        } else {
            env.push(format!("{name}={value}"));
        }
    }
    unreachable
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_and_mounts_use_dockers_syntax() {
        let expected = PortMapping { address: "::1".parse().ok(), host_port: 5353, target: "53/udp".into() };
        assert_eq!(parse_port("[::1]:5353:53/UDP").unwrap(), expected);
        for text in ["", "80", "1:0", "1:70000", "host:1:2", "1:2/icmp", "1:6443"] {
            assert!(parse_port(text).is_err(), "{text}");
        }
        let directory = std::env::current_dir().unwrap();
        assert_eq!(parse_volume("./a:/b:ro").unwrap(), format!("{}/a:/b:ro", directory.display()));
        for text in ["", "/a", "a:b", ":/b", "a:/run/b"] {
            assert!(parse_volume(text).is_err(), "{text}");
        }
    }

    #[test]
    fn proxies_are_inherited_unless_overridden_or_on_loopback() {
        let own = [
            ("https_proxy", "p.test:1"),
            ("HTTP_PROXY", "p.test:2"),
            ("ALL_PROXY", "socks5://localhost:3"),
            ("NO_PROXY", "localhost"),
        ];
        let mut env = vec!["http_proxy=".to_owned()];
        let lookup = |name: &str| own.iter().find(|pair| pair.0 == name).map(|pair| pair.1.to_owned());
        assert_eq!(inherit_proxies(&mut env, lookup), ["ALL_PROXY"]);
        assert_eq!(env, ["http_proxy=", "HTTPS_PROXY=p.test:1", "NO_PROXY=localhost"]);
    }
}
