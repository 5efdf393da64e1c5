//! Finds rules of other programs that drop packets. Whether they drop the cluster's is for probes to show.

use proto::forestay::cluster::v1::Firewall;
use tokio::sync::Mutex;

/// Prefixes of Forestay's and Docker's tables and chains. In `raw`, Docker guards its containers' addresses.
const KNOWN_TABLES: [&str; 3] = ["forestay", "docker", "raw"];
const KNOWN_CHAINS: [&str; 4] = ["FORESTAY-", "FSV", "FPOD-", "DOCKER"];

/// Requests take turns, so that many of them start no more programs than one.
static TURN: Mutex<()> = Mutex::const_new(());

/// None without the programs, or without the right to use them.
pub async fn find() -> Vec<Firewall> {
    let _turn = TURN.lock().await;
    let mut found = Vec::new();
    for line in output("nft", &["list", "tables"]).await.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let ["table", family, table] = words[..] else { continue };
        if !KNOWN_TABLES.iter().any(|known| table.starts_with(known)) {
            found.extend(in_nftables(
                family,
                table,
                &output("nft", &["--terse", "list", "table", family, table]).await,
            ));
        }
    }
    for (program, tables) in [("iptables-legacy", "ip_tables_names"), ("ip6tables-legacy", "ip6_tables_names")] {
        // Listing a table would create it.
        let exists = std::fs::read_to_string(format!("/proc/net/{tables}")).is_ok_and(|names| names.contains("filter"));
        if exists && output(program, &["-w", "-S"]).await.lines().any(drops_in_iptables) {
            found.push(Firewall {
                name: program.to_owned(),
                list_command: format!("{program} -S"),
                blocks_forwarding: false,
            });
        }
    }
    found
}

async fn output(program: &str, arguments: &[&str]) -> String {
    String::from_utf8_lossy(&netfilter::run(program, arguments, "").await.unwrap_or_default()).into_owned()
}

fn is_known(chain: &str) -> bool {
    KNOWN_CHAINS.iter().any(|known| chain.starts_with(known))
}

fn has_any(rule: &str, wanted: &[&str]) -> bool {
    rule.split(|letter: char| !letter.is_alphanumeric()).any(|word| wanted.contains(&word))
}

/// The policy of iptables' FORWARD does not count: Docker sets it, and the kubelet adds rules for its pods there.
fn drops_in_iptables(rule: &str) -> bool {
    rule != "-P FORWARD DROP" && !rule.split(' ').nth(1).is_some_and(is_known) && has_any(rule, &["DROP", "REJECT"])
}

fn in_nftables(family: &str, table: &str, listed: &str) -> Option<Firewall> {
    let (mut drops, mut blocks_forwarding) = (false, false);
    for chain in listed.split("\tchain ").skip(1).filter(|chain| !is_known(chain)) {
        // Without the name and, as in `drops_in_iptables`, that policy.
        let rules: Vec<&str> = chain.lines().skip(if chain.starts_with("FORWARD ") { 2 } else { 1 }).collect();
        drops |= rules.iter().any(|rule| has_any(rule, &["drop", "reject", "REJECT"]));
        let is_closed = rules.iter().any(|rule| rule.contains("hook forward") && rule.contains("policy drop"));
        let may_accept = |rule: &&str| {
            has_any(rule, &["accept", "jump", "goto", "vmap", "queue"]) && !rule.ends_with("established,related accept")
        };
        blocks_forwarding |= matches!(family, "ip" | "inet") && is_closed && !rules.iter().any(may_accept);
    }
    drops.then(|| Firewall {
        name: format!("nftables table {family} {table}"),
        list_command: format!("nft list table {family} {table}"),
        blocks_forwarding,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn blocks(chain: &str, policy: &str, rule: &str) -> Option<bool> {
        let hook = format!("type filter hook forward priority filter; policy {policy};");
        let listed = format!("table ip filter {{\n\tchain {chain} {{\n\t\t{hook}\n\t\t{rule}\n\t}}\n}}\n");
        in_nftables("ip", "filter", &listed).map(|firewall| firewall.blocks_forwarding)
    }

    #[test]
    fn dockers_rules_and_open_chains_are_no_firewall() {
        assert_eq!(blocks("FORWARD", "drop", "counter jump DOCKER-USER"), None);
        assert_eq!(blocks("DOCKER", "accept", "counter drop"), None);
        assert_eq!(blocks("forward", "accept", ""), None);
        assert_eq!(
            ["-P FORWARD DROP", "-A DOCKER -j DROP", "-P INPUT DROP"].map(drops_in_iptables),
            [false, false, true]
        );
    }

    #[test]
    fn forwarding_is_blocked_only_where_no_rule_can_accept_a_connection() {
        assert_eq!(blocks("forward", "drop", "ct state established,related accept"), Some(true));
        assert_eq!(blocks("forward", "drop", "ip saddr 10.244.0.0/16 accept"), Some(false));
        assert_eq!(blocks("forward", "accept", "tcp dport 25 reject"), Some(false));
    }

    #[test]
    fn any_rules_are_read() {
        fuzzing::fuzz(
            &["table ip t {\n\tchain c {\n\t\tdrop\n"],
            &["\tchain FORWARD ", "hook forward", "é"],
            |bytes| {
                let text = String::from_utf8_lossy(bytes);
                drops_in_iptables(&text) || in_nftables("ip", "t", &text).is_some()
            },
        );
    }
}
