//! nftables and iptables: changes rules in whole scripts, by running `nft` or, on kernels without nftables, `iptables-restore`.
//!
//! Several components share one kernel. Each owns the tables or chains whose names begin with its prefixes, and changes
//! no others.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod family;
mod forwarding;
pub mod iptables;
pub mod netlink;
mod ruleset_check;

use std::{process::Stdio, time::Duration};

use anyhow::{Context as _, bail};
use tokio::{io::AsyncWriteExt, process::Command};
use tracing::debug;

pub use family::{address_type, header, loopback};
pub use forwarding::keep_advertised_routes;
pub use iptables::{Chains, Iptables};
pub use ruleset_check::RulesetCheck;

/// Marks packets to Service addresses that only a route of the proxy makes local: host ports do not apply to them.
pub const SERVICE_MARK: &str = "0x2000";
/// Marks packets to Services that are masqueraded. kube-proxy uses the same bit.
pub const MASQUERADE_MARK: &str = "0x4000";
/// The largest transaction measured took three seconds; a program that runs this long hangs.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `nft` with a script on its standard input; returns its standard output.
///
/// # Errors
/// As [`run`].
pub async fn nft(arguments: &[&str], script: &str) -> anyhow::Result<Vec<u8>> {
    run("nft", arguments, script).await
}

/// Deletes an nftables table of any family. Does nothing if there is no such table, or no nftables.
///
/// # Errors
/// If the table exists and cannot be deleted.
pub async fn remove_table(table: &str) -> anyhow::Result<()> {
    let tables = match nft(&["list", "tables"], "").await {
        Ok(tables) => String::from_utf8_lossy(&tables).into_owned(),
        Err(error) => {
            debug!(%error, "nftables is not available: no table to remove");
            return Ok(());
        }
    };
    // "table inet filter"
    for family in tables.lines().filter_map(|line| line.strip_prefix("table ")?.strip_suffix(table)?.strip_suffix(' '))
    {
        nft(&["delete", "table", family, table], "")
            .await
            .with_context(|| format!("cannot remove the nftables table {table}"))?;
    }
    Ok(())
}

/// Runs a program with a script on its standard input; returns its standard output.
///
/// # Errors
/// If the program is missing, fails, or does not end within a minute.
pub async fn run(program: &str, arguments: &[&str], script: &str) -> anyhow::Result<Vec<u8>> {
    debug!(bytes = script.len(), program, ?arguments, "run");
    let mut child = Command::new(program)
        .args(arguments)
        // The output is parsed: it must not depend on the user's locale.
        .env("LC_ALL", "C")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("run {program}"))?;
    let mut input = child.stdin.take().with_context(|| format!("open {program}'s input"))?;
    let running = async {
        let writing = async {
            // If the program ends early, its standard error says why.
            let _ = input.write_all(script.as_bytes()).await;
            drop(input);
        };
        tokio::join!(writing, child.wait_with_output()).1
    };
    let output = tokio::time::timeout(TIMEOUT, running)
        .await
        .with_context(|| format!("{program} did not finish within {TIMEOUT:?}"))?
        .with_context(|| format!("cannot wait for {program}"))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        bail!("{program}: {}", stderr.lines().take(4).collect::<Vec<_>>().join(" | "));
    }
    Ok(output.stdout)
}
