//! iptables: replaces the chains of one owner by one `iptables-restore --noflush`, and keeps those of others.

mod chains;

use std::io;

use anyhow::{Context as _, anyhow};
use objects::ip_family::Family;
use tracing::{debug, warn};

pub use chains::{ChainPrefixes, Chains};

use crate::run;

/// The programs of one iptables variant: that on nftables, or the legacy one.
///
/// A kernel can have rules of both at once, in separate tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Variant {
    save: &'static str,
    restore: &'static str,
}

/// The system's default first: Docker uses it, too.
fn variants(family: Family) -> [Variant; 2] {
    match family {
        Family::IPv4 => [
            Variant { save: "iptables-save", restore: "iptables-restore" },
            Variant { save: "iptables-legacy-save", restore: "iptables-legacy-restore" },
        ],
        Family::IPv6 => [
            Variant { save: "ip6tables-save", restore: "ip6tables-restore" },
            Variant { save: "ip6tables-legacy-save", restore: "ip6tables-legacy-restore" },
        ],
    }
}

/// The iptables variant that works on this machine.
#[derive(Clone, Copy, Debug)]
pub struct Iptables {
    variant: Variant,
    /// Many kernels lack the module for SCTP, and one unsupported rule makes iptables reject the whole script.
    pub has_sctp: bool,
}

impl Iptables {
    /// Finds a variant that accepts chains for an IP family like those of `sample`, which is called with whether to include
    /// SCTP rules.
    /// Changes nothing.
    ///
    /// # Errors
    /// If no variant accepts them.
    pub async fn probe(family: Family, sample: impl Fn(bool) -> Chains) -> anyhow::Result<Self> {
        let script = |has_sctp| {
            let chains = sample(has_sctp);
            Chains::new(chains.prefixes()).change(&chains)
        };
        let mut failure = anyhow!("iptables is not installed");
        let variants = variants(family);
        for variant in variants {
            match variant.restore(&["--test"], &script(false)).await {
                Ok(()) => {
                    let has_sctp = variant.restore(&["--test"], &script(true)).await.is_ok();
                    return Ok(Self { variant, has_sctp });
                }
                // Report the error of the default variant: the other one is often not installed.
                Err(error) if variant == variants[0] => failure = error,
                Err(error) => debug!(error = format!("{error:#}"), "legacy iptables does not work either"),
            }
        }
        Err(failure.context("cannot run iptables (it requires root or CAP_NET_ADMIN; on Debian, install it with apt-get install iptables)"))
    }

    /// Reads the kernel's chains with these prefixes.
    ///
    /// # Errors
    /// If `iptables-save` fails, or its output cannot be parsed.
    pub async fn current(&self, prefixes: ChainPrefixes) -> anyhow::Result<Chains> {
        self.variant.current(prefixes).await
    }

    /// Replaces the chains `current` with `new`, in one transaction.
    ///
    /// # Errors
    /// If `iptables-restore` fails; nothing has changed then.
    pub async fn replace(&self, current: &Chains, new: &Chains) -> anyhow::Result<()> {
        self.variant.replace(current, new).await
    }
}

/// Removes the chains with these prefixes, in both variants and IP families. Does nothing if there are none, or no iptables.
///
/// # Errors
/// If chains exist and cannot be removed.
pub async fn remove(prefixes: ChainPrefixes) -> anyhow::Result<()> {
    for (family, variant) in
        Family::ALL.into_iter().flat_map(|family| variants(family).map(|variant| (family, variant)))
    {
        match variant.current(prefixes).await {
            Ok(current) => {
                let removed = variant.replace(&current, &Chains::new(prefixes)).await;
                removed.with_context(|| format!("cannot remove the chains {prefixes:?}"))?
            }
            Err(error) if error.root_cause().is::<io::Error>() => debug!(program = variant.save, "not installed"),
            Err(error) if family == Family::IPv6 => {
                debug!(error = format!("{error:#}"), "this kernel does not support IPv6 chains")
            }
            Err(error) => {
                warn!(error = format!("{error:#}"), ?prefixes, "cannot read iptables chains; leaving them in place")
            }
        }
    }
    Ok(())
}

/// The output of `iptables-save --counters` for an IP family, for each variant that is installed.
pub async fn counters(family: Family) -> Vec<String> {
    let mut saved = Vec::new();
    for variant in variants(family) {
        let counters = run(variant.save, &["--counters"], "").await.ok();
        saved.extend(counters.map(|text| String::from_utf8_lossy(&text).into_owned()));
    }
    saved
}

impl Variant {
    async fn replace(self, current: &Chains, new: &Chains) -> anyhow::Result<()> {
        let script = current.change(new);
        if script.is_empty() { Ok(()) } else { self.restore(&[], &script).await }
    }

    async fn current(self, prefixes: ChainPrefixes) -> anyhow::Result<Chains> {
        let saved = run(self.save, &[], "").await.context("cannot read the iptables chains")?;
        Chains::parse(prefixes, &String::from_utf8_lossy(&saved))
            .with_context(|| format!("cannot parse the output of {}", self.save))
    }

    async fn restore(self, options: &[&str], script: &str) -> anyhow::Result<()> {
        // Another program may hold the lock.
        let arguments = [&["--noflush", "--wait=10"][..], options].concat();
        run(self.restore, &arguments, script).await.map(drop)
    }
}
