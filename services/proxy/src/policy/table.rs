//! Applies the scripts of [`super::script`] to the kernel, each as one transaction.

use anyhow::Context as _;
use netfilter::nft;
use tracing::warn;

use super::{
    index::Index,
    script::{self, Hook, TABLE},
};

/// The kernel's table.
#[derive(Clone, Copy, Debug)]
pub struct Table {
    hook: Hook,
}

impl Table {
    /// Checks that the kernel and nft accept the table, without changing anything.
    ///
    /// # Errors
    /// Where nftables is missing or too old.
    pub async fn probe(hook: Hook) -> anyhow::Result<Self> {
        nft(&["--check", "--file", "-"], &script::base(hook)).await?;
        Ok(Self { hook })
    }

    /// Replaces the table, whatever exists.
    ///
    /// # Errors
    /// Where nft rejects it; nothing has changed then.
    pub async fn rebuild(&self, index: &mut Index) -> anyhow::Result<()> {
        let mut script = script::rebuild(self.hook, index.elements());
        if index.gateway().exists() {
            // A kernel without these features must still enforce the rest.
            let gateway = index.gateway().script(self.hook);
            match nft(&["--check", "--file", "-"], &(script::base(self.hook) + &gateway)).await {
                Ok(_) => script += &gateway,
                Err(error) => warn!(
                    error = format!("{error:#}"),
                    "network policies cannot identify the gateway on this node, and treat it as its node"
                ),
            }
        }
        nft(&["--file", "-"], &script).await.context("cannot build the network policy table")?;
        index.commit();
        Ok(())
    }

    /// Applies what has changed since the last call.
    ///
    /// # Errors
    /// Where nft rejects it; nothing has changed then.
    pub async fn apply(&self, index: &mut Index) -> anyhow::Result<()> {
        let script = script::change(index.elements());
        if !script.is_empty() {
            nft(&["--file", "-"], &script).await.context("cannot update the network policy table")?;
        }
        index.commit();
        Ok(())
    }

    /// Drops the packets of all pods, until the next [`Table::rebuild`].
    ///
    /// # Errors
    /// Where nft rejects the table.
    pub async fn block_all(&self) -> anyhow::Result<()> {
        nft(&["--file", "-"], &script::base(self.hook)).await.context("cannot build an empty network policy table")?;
        Ok(())
    }

    /// Whether the table exists. Other programs may flush it.
    pub async fn exists() -> bool {
        // Listing a chain, or all tables, takes long if the table has many elements.
        nft(&["list", "set", "inet", TABLE, "tcp_ranges"], "").await.is_ok()
    }
}
