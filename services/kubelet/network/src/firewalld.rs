//! Lets pod traffic pass firewalld, whose table of nftables judges each packet whatever iptables has accepted.
//!
//! The rules are policies in firewalld's own folder, so they outlast its reloads and restarts. They are no zone: a source can be
//! in one zone only, and the administrator may have put the pod CIDR into one.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use files::Durability;
use ipnet::IpNet;
use netfilter::{nft, run};
use objects::ip_family::Family;
use sha2::{Digest, Sha256};
use tracing::{info, warn};

const POLICIES: &str = "/etc/firewalld/policies";
/// Exists where a firewalld is installed that knows policies: 0.9 or newer.
const PACKAGED_POLICIES: &str = "/usr/lib/firewalld/policies";

/// Accepts what is forwarded from and to `pods`, and what they send to the node's `local` addresses. firewalld itself accepts
/// connections whose destination was translated.
///
/// # Errors
/// A policy cannot be written.
pub async fn accept(pods: IpNet, local: &[IpNet]) -> io::Result<()> {
    if !Path::new(PACKAGED_POLICIES).is_dir() {
        return Ok(());
    }
    let mut policies = Vec::from_iter(paths(pods).into_iter().zip(policies(pods, local)));
    // trusted: installed by the administrator
    policies.retain(|(path, text)| !fs::read_to_string(path).is_ok_and(|known| known == *text));
    if policies.is_empty() || !is_in_force().await {
        return Ok(());
    }
    fs::create_dir_all(POLICIES)?;
    for (path, text) in policies {
        // firewalld does not start with a damaged policy.
        files::write(&path, text, 0o644, Durability::Intact)?;
    }
    info!(%pods, "added pod policies to firewalld, reloading it");
    reload().await;
    Ok(())
}

/// # Errors
/// A policy exists and cannot be removed.
pub async fn remove(pods: IpNet) -> io::Result<()> {
    let present: Vec<PathBuf> = paths(pods).into_iter().filter(|path| path.exists()).collect();
    present.iter().try_for_each(fs::remove_file)?;
    if !present.is_empty() && is_in_force().await {
        reload().await;
    }
    Ok(())
}

/// Whether firewalld has its table in this network namespace.
async fn is_in_force() -> bool {
    nft(&["list", "chain", "inet", "firewalld", "filter_INPUT"], "").await.is_ok()
}

/// Not by `firewall-cmd`: that is a Python program, which the limits of the node's unit may break.
async fn reload() {
    if let Err(error) = run("systemctl", &["reload", "firewalld.service"], "").await {
        warn!(
            error = format!("{error:#}"),
            "cannot reload firewalld to apply the pod policies: run `firewall-cmd --reload`"
        );
    }
}

/// The files of [`policies`]. Each pod CIDR has its own, and a name has at most 18 characters. Pure.
fn paths(pods: IpNet) -> [PathBuf; 2] {
    let hash = hex::encode(&Sha256::digest(pods.to_string())[..2]);
    ["fwd", "in"].map(|hook| Path::new(POLICIES).join(format!("forestay-{hook}-{hash}.xml")))
}

/// The policies for forwarded packets, and for those to the node. Pure.
fn policies(pods: IpNet, local: &[IpNet]) -> [String; 2] {
    let family = Family::of_network(pods).name().to_lowercase();
    let (from, to) = (format!("<source address=\"{pods}\"/>"), |net| format!("<destination address=\"{net}\"/>"));
    let forwarded = vec![from.clone(), to(pods)];
    let to_node = local.iter().map(|net| format!("{from}{}", to(*net))).collect();
    [("ANY", forwarded), ("HOST", to_node)].map(|(egress, matches)| {
        let rules = matches.iter().map(|matched| format!("  <rule family=\"{family}\">{matched}<accept/></rule>\n"));
        format!(
            "<?xml version=\"1.0\" encoding=\"utf-8\"?>\n<policy target=\"CONTINUE\">\n  \
             <description>Pods of Forestay. Their node writes this file.</description>\n  \
             <ingress-zone name=\"ANY\"/>\n  <egress-zone name=\"{egress}\"/>\n{}</policy>\n",
            rules.collect::<String>()
        )
    })
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn pods_are_forwarded_and_reach_only_the_named_addresses_of_the_node() {
        let pods = "fd00:244::/56".parse().unwrap();
        expect![[r#"
            <?xml version="1.0" encoding="utf-8"?>
            <policy target="CONTINUE">
              <description>Pods of Forestay. Their node writes this file.</description>
              <ingress-zone name="ANY"/>
              <egress-zone name="ANY"/>
              <rule family="ipv6"><source address="fd00:244::/56"/><accept/></rule>
              <rule family="ipv6"><destination address="fd00:244::/56"/><accept/></rule>
            </policy>
            <?xml version="1.0" encoding="utf-8"?>
            <policy target="CONTINUE">
              <description>Pods of Forestay. Their node writes this file.</description>
              <ingress-zone name="ANY"/>
              <egress-zone name="HOST"/>
              <rule family="ipv6"><source address="fd00:244::/56"/><destination address="fd00:96::/112"/><accept/></rule>
            </policy>
        "#]]
        .assert_eq(&policies(pods, &["fd00:96::/112".parse().unwrap()]).concat());
        assert_ne!(paths(pods), paths("10.244.0.0/16".parse().unwrap()));
    }
}
