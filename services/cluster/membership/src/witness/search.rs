//! A master finds a witness that has moved. An address is only a hint: the certificate and the ids there decide.

use std::{collections::BTreeSet, net::SocketAddr};

use anyhow::{Context, Result};
use futures::future::join_all;
use proto::forestay::cluster::v1::{AnnounceWitnessRequest, DescribeWitnessRequest};
use raft_store::{Member, witness::WitnessMember};
use tonic::Status;
use tracing::{debug, info};

use super::on_master::{Expect, WitnessOptions, check_address, describe, master_endpoints, renew};
use crate::addresses::reconnect;

/// Keeps an announced address for the next search. It makes no connection.
///
/// # Errors
/// `NOT_FOUND` for other ids than those of the witness.
pub fn note(options: &WitnessOptions, request: &AnnounceWitnessRequest) -> Result<(), Status> {
    let ids = options.local.store.as_ref().and_then(|store| Some((store.cluster_id(), store.witness()?.id)));
    if ids != Some((request.cluster_id, request.member_id)) {
        return Err(Status::not_found("this cluster has no such witness"));
    }
    let address =
        request.address.parse().map_err(|_| Status::invalid_argument("address: expected an IP address with a port"))?;
    options.announced_witness.send_replace(Some(address));
    Ok(())
}

fn address_of(url: &str) -> Option<SocketAddr> {
    url.strip_prefix("https://")?.parse().ok()
}

/// For a witness that does not answer at its URL: one that does has not moved, whatever a copy of its folder says.
///
/// # Errors
/// Where it is not found, or takes no certificate.
pub async fn run(options: &WitnessOptions, store: &Member, witness: &WitnessMember) -> Result<()> {
    let agreed = address_of(&witness.agreed_url).context("the witness has no IP address")?;
    // Those that `forestay reconnect` was given.
    let given = reconnect::saved(&options.local.data_dir).into_iter();
    let given = given.filter_map(|(host, _)| Some(SocketAddr::new(host.parse().ok()?, agreed.port())));
    let masters = master_endpoints(&options.local, store);
    let addresses = given.chain(*options.announced_witness.borrow()).chain([agreed]);
    let addresses: BTreeSet<_> = addresses
        .map(|address| SocketAddr::new(address.ip().to_canonical(), address.port()))
        .filter(|address| check_address(*address, agreed, &masters).is_ok())
        .collect();
    let looks = addresses.iter().map(async |address| {
        let there = WitnessMember { url: format!("https://{address}"), ..witness.clone() };
        let described =
            describe(&options.local, &there, Expect::Member(witness.id), DescribeWitnessRequest::default()).await;
        let described = described.inspect_err(
            |error| debug!(%address, error = format!("{error:#}"), "no witness was found at that address"),
        );
        Some((there, described.ok()?))
    });
    let (found, (mut client, described)) = join_all(looks)
        .await
        .into_iter()
        .flatten()
        .next()
        .context("the witness is not responding at any known address")?;
    renew(options, &mut client, &found, &described).await?;
    store.witness_found_at(found.id, &found.url);
    info!(witness = found.name, before = witness.url, now = found.url, "witness found at a new address");
    Ok(())
}
