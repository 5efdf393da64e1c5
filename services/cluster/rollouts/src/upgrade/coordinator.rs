//! Takes the steps of an upgrade while this master leads the store. A new leader continues, with timeouts that begin anew.

use std::{convert::Infallible, time::Duration};

use api_client::Client;
use forestay_machine::local_machine::LocalMachine;
use proto::forestay::cluster::v1::upgrade_report::State;
use raft_store::Member;
use tokio::{sync::watch, time::Instant};
use tracing::{debug, info};

use super::{
    health,
    plan::{self, MASTER, Observed},
    record::{self, Record},
};

/// Between two looks at the cluster's health, while an upgrade is in progress.
const INTERVAL: Duration = Duration::from_secs(1);

pub async fn run(
    local: &LocalMachine,
    store: &Member,
    client: &Client,
    view: &watch::Sender<Option<Record>>,
) -> Infallible {
    let mut changes = view.subscribe();
    let (mut progress, mut since) = (None, Instant::now());
    loop {
        let record = changes.borrow_and_update().clone().filter(|record| plan::is_in_progress(&record.upgrade));
        let Some(record) = record else {
            progress = None;
            let _ = changes.changed().await;
            continue;
        };
        let leads = store.status().await.is_ok_and(|status| status.leader == store.member_id());
        let staged = record.upgrade.reports.iter().filter(|report| report.state() == State::Staged).count();
        let reached = leads.then_some((record.revision, staged));
        if reached > progress || !leads {
            (progress, since) = (reached, Instant::now());
        }
        if leads {
            let waited = since.elapsed();
            let problems = health::of_cluster(local, client, &record.upgrade.machines).await;
            let leader = format!("{MASTER}{}", local.node_name());
            take_step(store, &record, &Observed { problems, leader, waited, now: jiff::Timestamp::now().as_second() })
                .await;
        }
        let _ = tokio::time::timeout(INTERVAL, changes.changed()).await;
    }
}

async fn take_step(store: &Member, record: &Record, observed: &Observed) {
    let next = plan::step(&record.upgrade, observed);
    if next == record.upgrade {
        return;
    }
    match record::write(store, record, &next).await {
        Ok(()) => {
            info!(phase = ?next.phase(), switched = next.switched, accepted = next.accepted, errors = ?next.errors, "upgrade advanced")
        }
        Err(status) => debug!(%status, "cannot record the upgrade's next step"),
    }
}
