//! A drain waits until the node's replicated volumes can do without it.

use std::time::Duration;

use anyhow::ensure;
use api_client::Selection;
use health::is_ready;
use objects::volume::local;
use proto::{
    Kind as _,
    k8s::core::v1::{Node, PersistentVolume},
};
use volume_record::{Record, State, is_resyncing};

use crate::{output::Streams, session::Session};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A volume stays if pods that were not evicted use it, or if its pods cannot run on the peer.
const SWITCHOVER_POLLS_MAX: usize = 30;

/// Precedes the evictions, because the pods could not start elsewhere during a resync. A zero `timeout` means no limit.
pub(super) async fn wait_for_resync(
    session: &Session,
    node: &str,
    timeout: Duration,
    streams: &mut Streams<'_>,
) -> anyhow::Result<()> {
    let (mut waited, mut printed) = (Duration::ZERO, String::new());
    loop {
        let names = names(&owned_by(session, node).await?, is_resyncing);
        // A resync cannot finish while its source is down.
        if names.is_empty() || !is_ready(&session.client()?.get::<Node>("", node).await?) {
            return Ok(());
        }
        ensure!(
            timeout.is_zero() || waited < timeout,
            "timed out waiting for volumes to resync: {names}; see `stay volume list`"
        );
        if names != printed {
            writeln!(streams.out, "waiting for volumes to resync: {names}")?;
            printed = names;
        }
        session.delay(POLL_INTERVAL).await;
        waited += POLL_INTERVAL;
    }
}

pub(super) async fn wait_for_switchover(
    session: &Session,
    node: &str,
    streams: &mut Streams<'_>,
) -> anyhow::Result<()> {
    let mut owned = owned_by(session, node).await?;
    for _ in 0..SWITCHOVER_POLLS_MAX {
        if owned.iter().all(|(_, record)| record.state != State::Paired) {
            break;
        }
        session.delay(POLL_INTERVAL).await;
        owned = owned_by(session, node).await?;
    }
    if !owned.is_empty() {
        let names = names(&owned, |_| true);
        writeln!(
            streams.err,
            "Warning: these replicated volumes did not leave {node}: {names}. Check `stay volume list` before you stop the machine"
        )?;
    }
    Ok(())
}

async fn owned_by(session: &Session, node: &str) -> anyhow::Result<Vec<(String, Record)>> {
    let selection = Selection { labels: local::NODE.to_owned(), ..Selection::default() };
    let volumes = match session.list_as::<PersistentVolume>("", selection).await {
        // A drain does not require permission to list volumes.
        Err(error) if matches!(error.downcast_ref(), Some(api_client::Error::Forbidden(_))) => Vec::new(),
        listed => listed?,
    };
    let owned = volumes.iter().filter(|volume| local::node(volume) == Some(node));
    Ok(owned.filter_map(|volume| Some((volume.meta().name.clone(), volume_record::read(volume)?))).collect())
}

fn names(volumes: &[(String, Record)], matches: fn(&Record) -> bool) -> String {
    Vec::from_iter(volumes.iter().filter(|(_, record)| matches(record)).map(|(name, _)| name.as_str())).join(", ")
}
