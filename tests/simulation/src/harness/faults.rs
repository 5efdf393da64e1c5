//! Which fault strikes whom, and when.

use std::{sync::Arc, time::Duration};

use apiserver::storage::Store;
use clap::ValueEnum;
use rand::seq::IndexedRandom;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{
    cluster::Cluster,
    host::{Host, milliseconds},
    system,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
pub enum Fault {
    /// A leader crashes instead of sending a write.
    CrashBeforeWrite,
    /// A leader crashes when a write is applied, before it has the answer.
    CrashAfterWrite,
    /// An API server crashes when a transaction is committed, before it has the answer.
    ApiServerCrash,
    /// A write of a leader or an API server is applied, and its sender gets an error.
    LostAnswer,
    /// A leader is cut off, and its last write arrives seconds later, often after the end of its term.
    LateWrite,
    /// The watches of a host are seconds behind.
    StaleWatch,
    /// The store compacts events that an API server has not received: it and its clients must list again.
    MissedEvents,
    /// A leader reaches no API server.
    LeaderPartition,
    /// An API server does not reach the store.
    StorePartition,
    /// A node reaches no API server.
    NodePartition,
    /// The wall clock of one host or of all jumps forward.
    ClockForward,
    /// The wall clock of one host or of all jumps back.
    ClockBack,
}

/// Injects `count` faults of these kinds within `duration`, then heals all hosts.
///
/// The kinds take turns as the first fault of a seed, so that a few seeds have them all.
pub async fn inject(cluster: &Cluster, seed: u64, kinds: &[Fault], count: usize, duration: Duration) {
    let mut strikes = Vec::new();
    let (mut start, end) = (Duration::ZERO, system::elapsed() + duration);
    for number in 0..count {
        // Faults come in bursts, since recovery from one is the best time for the next.
        start = if number == 0 || rand::random_ratio(1, 3) {
            start + milliseconds(0, 2_000)
        } else {
            duration.mul_f64(rand::random_range(0.0..0.8))
        };
        let fault = if number == 0 { kinds[seed as usize % kinds.len()] } else { *any(kinds) };
        strikes.push(async move {
            sleep(start).await;
            strike(cluster, fault, end).await;
        });
    }
    tokio::join!(futures::future::join_all(strikes), sleep(duration));
    cluster.hosts().for_each(|host| host.heal());
    cluster.recorder.note("all hosts are healed".to_owned());
}

async fn strike(cluster: &Cluster, fault: Fault, end: Duration) {
    let (leader, apiserver, node) = (any_leader(cluster), any(&cluster.apiservers), any(&cluster.nodes));
    let cut_off = |host: &Host, duration| {
        host.fired(fault);
        host.cut_off(duration);
    };
    match fault {
        Fault::CrashBeforeWrite
        | Fault::CrashAfterWrite
        | Fault::ApiServerCrash
        | Fault::LostAnswer
        | Fault::LateWrite => {
            strike_a_write(cluster, fault, end).await;
        }
        Fault::StaleWatch => {
            let hosts = [leader, leader, apiserver, apiserver, any(&cluster.schedulers), node];
            any(&hosts).delay_watches(milliseconds(200, 10_000), milliseconds(2_000, 12_000));
        }
        Fault::MissedEvents => {
            let missed = milliseconds(2_000, 6_000);
            apiserver.delay_watches(missed, missed);
            sleep(missed).await;
            cluster.store.compact(cluster.store.revision()).await.expect("the store in memory does not fail");
            apiserver.break_watches();
        }
        Fault::LeaderPartition => cut_off(leader, milliseconds(1_000, 12_000)),
        Fault::StorePartition => cut_off(apiserver, milliseconds(1_000, 12_000)),
        Fault::NodePartition => cut_off(node, milliseconds(8_000, 25_000)),
        Fault::ClockForward | Fault::ClockBack => jump(cluster, fault, &[leader, apiserver, node]),
    }
}

/// Arms one host after another, until one writes enough for the fault to strike.
async fn strike_a_write(cluster: &Cluster, fault: Fault, end: Duration) {
    let mut others = rand::random_range(0..16);
    while system::elapsed() < end {
        let is_at_store = fault == Fault::ApiServerCrash || fault == Fault::LostAnswer && rand::random_ratio(1, 3);
        let host = if is_at_store { any(&cluster.apiservers) } else { any_leader(cluster) };
        let is_free = host.state.lock().armed.is_none();
        host.state.lock().armed.get_or_insert((fault, others));
        sleep(Duration::from_secs(2)).await;
        if is_free && host.state.lock().armed.take_if(|(armed, _)| *armed == fault).is_none() {
            return;
        }
        others /= 2;
    }
}

fn any_leader(cluster: &Cluster) -> &Arc<Host> {
    if rand::random_ratio(2, 3) {
        cluster.leader("kube-controller-manager").unwrap_or(&cluster.controllers[0])
    } else {
        cluster.leader("kube-scheduler").unwrap_or(&cluster.schedulers[0])
    }
}

/// Timestamps of the future make components wait. So only a jump of all clocks forward is large.
fn jump(cluster: &Cluster, fault: Fault, hosts: &[&Arc<Host>]) {
    let (host, is_forward) = (any(hosts), fault == Fault::ClockForward);
    let mut seconds = rand::random_range(2..=30_i64) * if is_forward { 1 } else { -1 };
    // The scheduler takes no clock of its own.
    if rand::random() && !cluster.schedulers.iter().any(|scheduler| scheduler.name == host.name) {
        host.state.lock().clock_skew_seconds = seconds;
        return cluster.recorder.fired(fault, &format!("{} by {seconds} s", host.name));
    }
    if is_forward {
        seconds = seconds.pow(3);
    }
    system::move_wall_clock(seconds);
    cluster.recorder.fired(fault, &format!("all hosts by {seconds} s"));
}

fn any<T>(choices: &[T]) -> &T {
    choices.choose(&mut rand::rng()).expect("there is a choice")
}
