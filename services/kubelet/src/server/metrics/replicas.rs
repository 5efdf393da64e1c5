//! The node's copies of replicated volumes, in `/metrics`.

use std::collections::BTreeMap;

use super::{Definition, Metrics, Sample};
use crate::volume::replicas::{Disk, Role, Status};

const GAUGES: &[Definition<Status>] = &[
    ("kubelet_volume_replica_primary", "Whether this node's copy is the primary.", |status| {
        f64::from(status.role == Role::Primary)
    }),
    ("kubelet_volume_replica_frozen", "Whether writes are suspended.", |status| f64::from(status.frozen)),
    ("kubelet_volume_replica_copies", "Number of copies that this node knows to be up to date.", |status| {
        f64::from(status.disk == Disk::UpToDate) + f64::from(status.peer_disk == Disk::UpToDate)
    }),
];

pub fn replicas(statuses: &BTreeMap<String, Status>) -> String {
    let mut metrics = Metrics::default();
    for (name, help, value) in GAUGES {
        metrics.gauge(name, help, statuses.iter().map(|(volume, status)| sample(volume, value(status))));
    }
    let resyncs =
        statuses.iter().filter_map(|(volume, status)| Some(sample(volume, f64::from(status.resync_percent?) / 100.0)));
    metrics.gauge("kubelet_volume_replica_resync_ratio", "Progress of a running resync, from 0 to 1.", resyncs);
    metrics.text()
}

fn sample(volume: &str, value: f64) -> Sample<'_> {
    Sample::now(vec![("persistentvolume", volume)], value)
}
