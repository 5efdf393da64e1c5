//! etcd's environment variables without a flag here: refused if ignoring them would be dangerous, otherwise reported.

use anyhow::bail;

/// A variable that changes who the members are, who is allowed in, or what is stored.
struct Refused {
    variable: &'static str,
    /// Values that ask for what this store does anyway.
    harmless: &'static [&'static str],
    remedy: &'static str,
}

const OFF: &[&str] = &["false", "False", "FALSE", "f", "F", "0"];
const NAME_MEMBERS: &str = "list the members in --initial-cluster";
const ADMITS: &str =
    "any certificate signed by the CA in --trusted-ca-file is accepted, so use a dedicated CA for this store";
const ADMITS_PEERS: &str = "any certificate that is signed by the CA in --peer-trusted-ca-file and valid for a member's host is accepted, so use a dedicated CA for this store";
const ISSUE: &str = "create certificates and set --cert-file, --key-file and --trusted-ca-file";
const ISSUE_FOR_PEERS: &str =
    "create certificates and set --peer-cert-file, --peer-key-file and --peer-trusted-ca-file";
const BOTH_USAGES: &str =
    "--peer-cert-file is also used as the client certificate, so it must allow both server and client authentication";
const TLS: &str = "TLS 1.2 and 1.3 are supported, with cipher suites that provide forward secrecy";
const V3_ONLY: &str = "only etcd's v3 API is supported, so migrate the clients first";

const fn refused(variable: &'static str, harmless: &'static [&'static str], remedy: &'static str) -> Refused {
    Refused { variable, harmless, remedy }
}

/// From the flags of etcd 3.4 to 3.7.
const REFUSED: &[Refused] = &[
    refused("ETCD_DISCOVERY", &[], NAME_MEMBERS),
    refused("ETCD_DISCOVERY_ENDPOINTS", &[], NAME_MEMBERS),
    refused("ETCD_DISCOVERY_TOKEN", &[], NAME_MEMBERS),
    refused("ETCD_DISCOVERY_SRV", &[], NAME_MEMBERS),
    refused("ETCD_DISCOVERY_SRV_NAME", &[], NAME_MEMBERS),
    refused("ETCD_FORCE_NEW_CLUSTER", OFF, "take a snapshot and create a new cluster with raft-store restore"),
    refused(
        "ETCD_WAL_DIR",
        &[],
        "the raft log is always stored in --data-dir, so put the data directory on the disk intended for the log",
    ),
    refused("ETCD_CLIENT_CRL_FILE", &[], ADMITS),
    refused("ETCD_CLIENT_CERT_ALLOWED_HOSTNAME", &[], ADMITS),
    refused("ETCD_PEER_CRL_FILE", &[], ADMITS_PEERS),
    refused("ETCD_PEER_CERT_ALLOWED_CN", &[], ADMITS_PEERS),
    refused("ETCD_PEER_CERT_ALLOWED_HOSTNAME", &[], ADMITS_PEERS),
    refused("ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION", OFF, "create certificates that are valid for the members' hosts"),
    refused(
        "ETCD_EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION",
        OFF,
        "create certificates that are valid for the members' hosts",
    ),
    refused("ETCD_PEER_CLIENT_CERT_FILE", &[], BOTH_USAGES),
    refused("ETCD_PEER_CLIENT_KEY_FILE", &[], BOTH_USAGES),
    refused("ETCD_AUTO_TLS", OFF, ISSUE),
    refused("ETCD_PEER_AUTO_TLS", OFF, ISSUE_FOR_PEERS),
    refused("ETCD_CIPHER_SUITES", &[], TLS),
    refused("ETCD_TLS_MIN_VERSION", &["TLS1.2"], TLS),
    refused("ETCD_TLS_MAX_VERSION", &["TLS1.3"], TLS),
    refused(
        "ETCD_HOST_WHITELIST",
        &["*"],
        "requests with any Host header are accepted, so listen on a loopback address or use HTTPS",
    ),
    refused("ETCD_LISTEN_CLIENT_HTTP_URLS", &[], "HTTP is served on --listen-client-urls, together with gRPC"),
    refused(
        "ETCD_PROXY",
        &["off"],
        "there is no proxy mode; start a member, or connect the clients directly to the members",
    ),
    refused("ETCD_ENABLE_V2", OFF, V3_ONLY),
    refused("ETCD_EXPERIMENTAL_ENABLE_V2V3", &[], V3_ONLY),
];

/// What becomes of a setting without a flag here.
#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It asks for what this store does anyway.
    Met,
    Ignored,
}

/// Judges a setting, which the user knows by `name`, by the variable that stands for it.
///
/// # Errors
/// etcd would behave differently with it.
pub fn judge(name: &str, variable: &str, value: &str) -> anyhow::Result<Verdict> {
    match REFUSED.iter().find(|refused| refused.variable == variable) {
        Some(refused) if refused.harmless.contains(&value) => Ok(Verdict::Met),
        Some(refused) => bail!("{name} is {value:?}, which this store does not support: {}", refused.remedy),
        None => Ok(Verdict::Ignored),
    }
}

/// Returns the ETCD_* variables that are set and have no effect. `known` are those with a flag. As in etcd, an empty
/// variable counts as not set.
///
/// # Errors
/// etcd would behave differently with one of them.
pub fn without_effect(
    known: &[&str],
    variables: impl Iterator<Item = (String, String)>,
) -> anyhow::Result<Vec<String>> {
    let mut without_effect = Vec::new();
    for (variable, value) in variables {
        if !variable.starts_with("ETCD_") || value.is_empty() || known.contains(&variable.as_str()) {
            continue;
        }
        if judge(&variable, &variable, &value)? == Verdict::Ignored {
            without_effect.push(variable);
        }
    }
    without_effect.sort();
    Ok(without_effect)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(variables: &[(&str, &str)]) -> anyhow::Result<Vec<String>> {
        let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        without_effect(&["ETCD_NAME"], variables)
    }

    #[test]
    fn a_variable_that_would_make_etcd_do_something_else_is_refused() {
        let refused = judged(&[("ETCD_DISCOVERY_SRV", "example.com")]).unwrap_err().to_string();
        assert_eq!(
            refused,
            "ETCD_DISCOVERY_SRV is \"example.com\", which this store does not support: list the members in --initial-cluster"
        );
        for variable in ["ETCD_CLIENT_CRL_FILE", "ETCD_PEER_CERT_ALLOWED_CN", "ETCD_WAL_DIR", "ETCD_AUTO_TLS"] {
            assert!(judged(&[(variable, "true")]).is_err(), "{variable}");
        }
    }

    #[test]
    fn what_is_done_anyway_may_be_asked_for() {
        let harmless =
            [("ETCD_AUTO_TLS", "false"), ("ETCD_PROXY", "off"), ("ETCD_DISCOVERY", ""), ("ETCD_ENABLE_V2", "0")];
        assert_eq!(judged(&harmless).unwrap(), Vec::<String>::new());
    }

    #[test]
    fn other_variables_of_etcds_prefix_are_named() {
        let others =
            [("ETCD_PORT_2379_TCP", "tcp://10.0.0.1:2379"), ("ETCD_NAME", "n1"), ("ETCD_ENABLE_PPROF", "true")];
        assert_eq!(judged(&others).unwrap(), ["ETCD_ENABLE_PPROF", "ETCD_PORT_2379_TCP"]);
        assert_eq!(judged(&[("ETCDCTL_API", "3"), ("PATH", "/bin")]).unwrap(), Vec::<String>::new());
    }
}
