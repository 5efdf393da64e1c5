//! Asks this node's proxies about the requests of their routes.

use std::{collections::HashSet, io, path::PathBuf, time::Duration};

use files::{Durability, file_tree::UntrustedFile};
use futures::future::join_all;
use gateway_table::{Message as _, Table};
use proto::forestay::node::v1::RouteTraffic;
use tokio::time::timeout;

use crate::{directory::Directory, instance::Instance};

/// Longer than a check takes, and shorter than the API server waits.
const TIMEOUT: Duration = Duration::from_millis(3500);
/// Lists the routes that a Gateway's proxy may report. The kubelet may run in another process than the supervisor.
const ROUTES_FILE: &str = "routes";
const ROUTES_BYTES_MAX: u64 = 16 << 20;
const REPORT_BYTES_MAX: usize = 8 << 10;

/// One line for each route: `KIND/NAMESPACE/NAME`.
pub fn route_names(table: &Table) -> String {
    Vec::from_iter(
        table.routes.keys().map(|key| key.match_indices('/').nth(2).map_or(key.as_str(), |(at, _)| &key[..at])),
    )
    .join("\n")
}

pub fn save_route_names(directory: &Directory, names: &str) -> io::Result<()> {
    directory.create()?;
    files::write(&directory.path.join(ROUTES_FILE), names, 0o600, Durability::Unsynced)
}

/// Takes the new records of the proxies in `directory`, or makes them check the route `KIND/NAMESPACE/NAME`.
/// Proxies that do not respond, or do not know the command, are left out.
pub async fn traffic(directory: PathBuf, checked: Option<String>) -> Vec<Vec<u8>> {
    let mut requests = Vec::new();
    for directory in Directory::list(&directory) {
        // A draining proxy still has records, but its table is outdated.
        for instance in Instance::list(&directory).into_iter().take(if checked.is_some() { 1 } else { usize::MAX }) {
            requests.push(timeout(TIMEOUT, ask(directory.path.join(ROUTES_FILE), instance, checked.clone())));
        }
    }
    join_all(requests).await.into_iter().flatten().flatten().collect()
}

async fn ask(routes: PathBuf, instance: Instance, checked: Option<String>) -> Option<Vec<u8>> {
    let mut control = instance.connect().await.ok()?;
    let reply = match checked {
        Some(route) => control.check(&route).await.ok(),
        None => control.take_traffic().await.ok(),
    };
    let reply = reply.filter(|reply| !reply.is_empty())?;
    let names = UntrustedFile::at(&routes).ok()?.read(ROUTES_BYTES_MAX).ok()?;
    Some(own_reports(&reply, &String::from_utf8_lossy(&names)))
}

/// A compromised proxy must not speak for the routes of other Gateways.
fn own_reports(mut reply: &[u8], names: &str) -> Vec<u8> {
    let (names, mut kept) = (names.lines().collect::<HashSet<_>>(), Vec::new());
    loop {
        let window = &reply[..reply.len().min(REPORT_BYTES_MAX)];
        let mut unread = window;
        let Ok(report) = RouteTraffic::decode_length_delimited(&mut unread) else { return kept };
        let (encoded, rest) = reply.split_at(window.len() - unread.len());
        if names.contains([report.kind, report.namespace, report.name].join("/").as_str()) {
            kept.extend_from_slice(encoded);
        }
        reply = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_about_other_gateways_are_dropped() {
        let [own, other] = ["shop", "bank"].map(|namespace| {
            RouteTraffic {
                kind: "Ingress".into(),
                namespace: namespace.into(),
                name: "web".into(),
                ..Default::default()
            }
            .encode_length_delimited_to_vec()
        });
        let mut table = Table::default();
        table.routes.entry("Ingress/shop/web/shop.test".into()).or_default();
        assert_eq!(own_reports(&[other, own.clone(), vec![9]].concat(), &route_names(&table)), own);
    }
}
