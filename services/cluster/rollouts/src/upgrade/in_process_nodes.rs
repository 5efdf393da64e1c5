//! Records which masters run their node in the same process. An upgrade restarts such a machine once, as a master.

use std::time::Duration;

use anyhow::Result;
use forestay_operations::store_records::Records;
use raft_store::Member;
use tracing::debug;

fn key(member_id: u64) -> String {
    format!("in-process-nodes/{member_id:x}")
}

/// Retries until this master's record is correct.
pub(super) async fn publish(store: Member, has_kubelet: bool) {
    let (key, records) = (key(store.member_id()), Records(store));
    while let Err(error) = records.set(&key, &has_kubelet).await {
        debug!(%error, "cannot record whether this master runs a node; retrying");
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

pub(super) async fn names(store: &Member) -> Result<Vec<String>> {
    let (records, members, mut names) = (Records(store.clone()), store.members()?, Vec::new());
    for member in members {
        // Only `forestay up` runs without a peer port, and it writes no record then.
        if store.options().peering.is_none() || records.get::<bool>(&key(member.id)).await?.0 {
            names.push(member.name);
        }
    }
    Ok(names)
}
