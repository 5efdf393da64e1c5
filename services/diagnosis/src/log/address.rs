//! Finds host names and ports in log lines and settings.

use std::{fmt, net::IpAddr};

use super::Fault;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    pub host: String,
    pub port: Option<i32>,
}

const DNS_PORT: i32 = 53;
/// In a log, these words precede the sender of a request or its headers, not a destination.
const NOT_DESTINATION: [&str; 6] = ["client:", "client", "from", "server:", "referrer:", "request:"];
/// In a failed lookup, these words precede the name.
const BEFORE_NAME: [&str; 6] = ["lookup", "enotfound", "eai_again", "find", "host:", "unknownhostexception:"];
/// In a command, these words precede a host.
const BEFORE_HOST: [&str; 4] = ["-h", "--host", "nslookup", "hosts"];

impl Address {
    pub fn ip(&self) -> Option<IpAddr> {
        self.host.parse().ok()
    }

    pub fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.ip().is_some_and(|ip| ip.is_loopback() || ip.is_unspecified())
    }

    /// Parses `db`, `db:5432`, `[::1]:80` or a URL. Credentials in a URL are dropped.
    pub fn parse(token: &str) -> Option<Self> {
        let token = token.rsplit("->").next()?.trim_matches(['"', '\'', '`', '.']).trim_end_matches([':', '"', '\'']);
        let (scheme, rest) = token.split_once("://").unwrap_or(("", token));
        let authority = rest.rsplit('@').next()?.split(['/', '?']).next()?;
        let (host, port) = match authority.rsplit_once(':').filter(|_| authority.parse::<IpAddr>().is_err()) {
            Some((host, port)) => (host, Some(i32::from(port.parse::<u16>().ok()?))),
            None => (authority, [("http", 80), ("https", 443)].iter().find(|it| it.0 == scheme).map(|it| it.1)),
        };
        let bare = host.trim_matches(['[', ']']);
        let is_name = host.starts_with(|char: char| char.is_ascii_alphabetic())
            && host.chars().all(|char| char.is_ascii_alphanumeric() || "-._".contains(char));
        (is_name || bare.parse::<IpAddr>().is_ok()).then(|| Self { host: bare.to_lowercase(), port })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.port {
            Some(port) if self.host.contains(':') => write!(out, "[{}]:{port}", self.host),
            Some(port) => write!(out, "{}:{port}", self.host),
            None => out.write_str(&self.host),
        }
    }
}

pub fn tokens(text: &str) -> Vec<&str> {
    text.split(|char: char| char.is_whitespace() || "(),;=".contains(char)).filter(|token| !token.is_empty()).collect()
}

fn port(token: &str) -> Option<i32> {
    token.trim_matches([':', '.', '"', '\'']).parse::<u16>().ok().map(i32::from)
}

/// The destination of the failed connection or lookup that a line reports.
pub fn in_log(line: &str) -> Option<Address> {
    let (tokens, is_lookup) = (tokens(line), Fault::of(line) == Some(Fault::UnknownHost));
    let named_port = tokens.windows(2).find_map(|pair| port(pair[1]).filter(|_| pair[0] == "port"));
    tokens.iter().enumerate().find_map(|(at, token)| {
        let before = at.checked_sub(1).map_or_else(String::new, |at| tokens[at].to_lowercase());
        let address = Address::parse(token).filter(|address| address.port != Some(DNS_PORT))?;
        let is_source_line =
            [".go", ".rs", ".py", ".js", ".java", ".rb", ".c"].iter().any(|end| address.host.ends_with(end));
        if is_source_line || NOT_DESTINATION.contains(&before.as_str()) || (before == "host:" && token.starts_with('"'))
        {
            return None;
        }
        let is_quoted = token.starts_with(['"', '\'']) && token.trim_end_matches([':', '.']).ends_with(['"', '\'']);
        let after = &tokens[at + 1..];
        let is_looked_up = is_quoted
            || BEFORE_NAME.iter().any(|word| before.ends_with(word))
            || after.starts_with(&["could", "not", "be", "resolved"]);
        let is_host = address.port.is_some()
            || address.ip().is_some()
            || (is_lookup && is_looked_up)
            || (before == "host" && is_quoted && after.first() == Some(&"port"))
            || (before == "to" && after.first() == Some(&"port"));
        is_host.then(|| Address { port: address.port.or(named_port), ..address })
    })
}

/// The addresses in a command, a variable or a configuration file.
pub fn in_setting(text: &str) -> Vec<Address> {
    let mut found = Vec::new();
    for statement in text.lines().filter(|line| !line.trim_start().starts_with('#')).flat_map(|line| line.split(';')) {
        let tokens = tokens(statement);
        let port_flag =
            tokens.windows(2).find_map(|pair| port(pair[1]).filter(|_| ["-p", "--port"].contains(&pair[0])));
        let mut awaits_host_and_port = false;
        for (at, token) in tokens.iter().enumerate() {
            let Some(address) = Address::parse(token) else { continue };
            let next_port = tokens.get(at + 1).and_then(|next| port(next));
            if address.port.is_some() || token.contains("://") {
                found.push(address);
            } else if at > 0 && BEFORE_HOST.contains(&tokens[at - 1]) {
                found.push(Address { port: port_flag, ..address });
            } else if awaits_host_and_port && next_port.is_some() {
                found.push(Address { port: next_port, ..address });
            }
            awaits_host_and_port = ["nc", "ncat", "telnet"].contains(token);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn destination_is_found_in_the_messages_of_common_libraries() {
        for (line, expected) in [
            ("main.go:12: dial tcp: lookup db on 10.96.0.10:53: no such host", "db"),
            ("read tcp 10.1.0.7:4000->10.96.0.12:80: i/o timeout", "10.96.0.12:80"),
            ("Error: getaddrinfo ENOTFOUND db.shop", "db.shop"),
            ("java.net.UnknownHostException: db", "db"),
            ("server at \"db\" (10.96.0.12), port 5432 failed: Connection refused", "10.96.0.12:5432"),
            ("Connection refused, client: 10.1.0.1, upstream: \"http://[::1]:90/\", host: \"a:1\"", "[::1]:90"),
            ("Failed to connect to api port 80: Connection refused", "api:80"),
            ("download timed out", ""),
        ] {
            assert_eq!(in_log(line).map(|found| found.to_string()).unwrap_or_default(), expected, "{line}");
        }
    }

    #[test]
    fn settings_yield_addresses_without_credentials() {
        let found =
            in_setting("nc -w 1 db 5432 && sleep 30; cli -h cache -p 1\n# http://old\nurl=amqp://me:word@queue/a");
        assert_eq!(Vec::from_iter(found.iter().map(Address::to_string)), ["db:5432", "cache:1", "queue"]);
    }
}
