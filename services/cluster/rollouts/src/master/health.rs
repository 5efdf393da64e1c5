//! Whether the cluster is healthy enough for the next restart of an upgrade.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context, Result};
use api_client::Selection;
use forestay_machine::local_machine::LocalMachine;
use forestay_membership::status;
use forestay_pki::certificates::Holder;
use objects::{condition, volume::local::PEER};
use proto::{
    Kind,
    k8s::core::v1::{Node, PersistentVolume},
};
use tokio::time::timeout;

use crate::plans::upgrade::{MASTER, NODE};

const TIMEOUT: Duration = Duration::from_secs(10);

/// Every member of the store answers and votes, the store has no alarm, and the nodes among `machines` are ready.
pub async fn of_cluster(local: &LocalMachine, machines: &[String]) -> Vec<String> {
    let problems = timeout(TIMEOUT, cluster_problems(local, machines)).await.context("no response");
    problems.and_then(|found| found).unwrap_or_else(|error| vec![format!("cannot check the cluster: {error:#}")])
}

async fn cluster_problems(local: &LocalMachine, machines: &[String]) -> Result<Vec<String>> {
    let store = status::master_status(local).await?.store.unwrap_or_default();
    let mut problems: Vec<String> = store.errors.iter().map(|error| format!("the store reports: {error}")).collect();
    if let Some(witness) =
        store.witness.as_ref().filter(|witness| !witness.silence.is_empty() || !witness.disk_error.is_empty())
    {
        problems.push(format!("witness {} cannot vote: {}{}", witness.name, witness.silence, witness.disk_error));
    }
    for member in &store.members {
        if !member.silence.is_empty() {
            problems.push(format!("{MASTER}{} is not reachable: {}", member.name, member.silence));
        } else if !member.votes {
            problems.push(format!("{MASTER}{} is still joining", member.name));
        }
    }
    let (nodes, _) = local.client_as(&Holder::Admin)?.list::<Node>("", Selection::default()).await?;
    let unready: BTreeSet<_> =
        nodes.iter().filter(|node| !is_ready(node)).map(|node| format!("{NODE}{}", node.meta().name)).collect();
    problems.extend(machines.iter().filter(|name| unready.contains(*name)).map(|name| format!("{name} is not ready")));
    Ok(problems)
}

/// `None` if the API does not answer, which a restart may repair.
pub async fn resyncing_volumes(local: &LocalMachine) -> Option<Vec<String>> {
    let client = local.client_as(&Holder::Admin).ok()?;
    let with_peer = Selection { labels: PEER.to_owned(), ..Selection::default() };
    let (mut volumes, _) = timeout(TIMEOUT, client.list::<PersistentVolume>("", with_peer)).await.ok()?.ok()?;
    volumes.retain(|volume| volume_record::read(volume).is_some_and(|record| volume_record::is_resyncing(&record)));
    Some(volumes.iter().map(|volume| volume.meta().name.clone()).collect())
}

pub fn is_ready(node: &Node) -> bool {
    node.status.as_ref().is_some_and(|status| condition::is_true(&status.conditions, condition::READY))
}
