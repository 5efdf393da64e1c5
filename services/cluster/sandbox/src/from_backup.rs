//! `forestay sandbox --from`: fills a sandbox's store from a backup.

use std::{
    path::{Path, PathBuf},
    str::FromStr,
};

use anyhow::{Context, Result, anyhow, ensure};
use apiserver::storage::EncryptedStore;
use forestay_backup::contents;
use forestay_data_dir::temporary_store::{Pages, TemporaryStore, put_all};
use objects::ip_family::Cidrs;
use proto::etcdserverpb::PutRequest;
use raft_store::Member;

use crate::{
    cluster::{NODES_MAX, Nodes},
    copy::Findings,
};

/// Returns the cluster's nodes, and its network of Services. The backup's own data are in `folder` until this returns.
pub async fn load(
    backup: &Path,
    encryption: Option<PathBuf>,
    folder: &Path,
    sandbox: &Member,
) -> Result<(Nodes, Option<Cidrs>)> {
    let contents::Contents { snapshot, keys, cluster_flags } = contents::open(backup)?;
    let store = TemporaryStore::restore(&snapshot, folder.join("backup"), 0).await?;
    let copied = async { copy(&store.encrypted(encryption, keys)?, sandbox).await }.await;
    store.close().await?;
    let Findings { nodes, disconnected } = copied?;
    ensure!(
        nodes.len() as i64 <= NODES_MAX,
        "the backup has {} nodes, but a sandbox supports at most {NODES_MAX}",
        nodes.len()
    );
    if !disconnected.is_empty() {
        tracing::warn!(objects = ?disconnected, "the sandbox does not call the backup's webhooks or aggregated API servers");
    }
    let (pod_cidr, prefix) = (flag(&cluster_flags, "--pod-cidr")?, flag(&cluster_flags, "--node-cidr-mask-size")?);
    Ok((Nodes { capacities: nodes, pod_cidr, prefix }, flag(&cluster_flags, "--service-cidr")?))
}

async fn copy(source: &EncryptedStore, sandbox: &Member) -> Result<Findings> {
    let (mut pages, mut findings) = (Pages::of(source), Findings::default());
    while let Some(page) = pages.next().await? {
        let mut puts = Vec::new();
        for stored in page {
            let key = stored.key.clone();
            let copy = findings.copy(stored).with_context(|| format!("cannot read {}", key.escape_ascii()))?;
            puts.extend(copy.map(|value| PutRequest { key, value, ..PutRequest::default() }));
        }
        put_all(sandbox, puts).await?;
    }
    Ok(findings)
}

fn flag<T: FromStr>(lines: &str, name: &str) -> Result<Option<T>> {
    let value = lines.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
    value.map(|value| value.parse().map_err(|_| anyhow!("the backup is damaged: its {name} is {value:?}"))).transpose()
}
