//! A node that has joined keeps its certificates current, and joins again if it was started with a token and needs to.

use std::{convert::Infallible, time::Duration};

use anyhow::{Context, Result, anyhow, ensure};
use api_client::Error;
use forestay_machine::calls::{master_url, status_text};
use forestay_operations::restart;
use forestay_pki::{
    certificate_rotation,
    certificates::{Holder, NODES},
    server_chain::ServerChain,
};
use jiff::Timestamp;
use process_runtime::{
    ports_and_paths::API,
    tls::{self, Identity, fingerprints},
};
use proto::{forestay::cluster::v1::cluster_client::ClusterClient, k8s::core::v1::Node};
use tonic::{Code, Request, Status, metadata::MetadataValue};
use tracing::{error, info, warn};

use super::{
    WITHOUT_KUBELET,
    options::{JoinFlags, NodeOptions},
    rejoin,
    request::{IfNodeIsReady, JOIN_TIMEOUT, request_certificates, request_of, token_message},
    token::Token,
};

/// Between two attempts to reach a master after the start.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const CA_CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Renews the certificates of this node whenever they need it.
pub async fn keep_certificates(node: &NodeOptions, joining: &JoinFlags, count_error: fn()) -> Infallible {
    loop {
        tokio::select! {
            () = node.local.until_moved() => {}
            never = keep_for_present_address(node, joining, count_error) => match never {},
        }
    }
}

async fn keep_for_present_address(node: &NodeOptions, joining: &JoinFlags, count_error: fn()) -> Infallible {
    let (certificates, holder) = (node.local.certificates(), Holder::Node(node.local.node_name()));
    // Flags without a token have been refused before.
    let target = joining.target().ok().flatten();
    let address = node.certified_host();
    let fits = |own: &Identity| {
        let groups = own.certificate().ok().and_then(|own| own.subject()).unwrap_or_default().organizations;
        own.is_valid_for(&address) && (!node.has_kubelet || groups.iter().any(|group| group == NODES))
    };
    let is_refused = tokio::select! {
        is_refused = is_refused(node, &holder) => is_refused,
        never = watch_for_other_ca(node, target) => match never {},
    };
    if let Some(Err(error)) = target.map(|(_, token)| rejoin::mark_used(&node.local, token)) {
        warn!(error = format!("{error:#}"), "cannot record the join token as used");
    }
    // Masters of version 0.2 put `localhost` into it, and do not bind the proxy's certificate to the node. A machine with the
    // CA key has issued its own.
    let is_of_0_2 = |own: &Identity| own.is_valid_for("localhost") && certificates.cluster_key().is_err();
    let is_outdated = !certificates.identity(&holder).is_ok_and(|own| fits(&own) && !is_of_0_2(&own));
    if (is_refused || is_outdated)
        && let Err(error) = renew_or_join(node, target).await
    {
        error!(error = format!("{error:#}"), "cannot get new certificates for this node");
    }
    loop {
        certificate_rotation::wait_until_due(&certificates, &holder, fits).await;
        certificate_rotation::log_result(renew(node).await, count_error).await;
    }
}

/// Waits for a master to say whether it accepts the node's certificate. One that is due is renewed either way.
async fn is_refused(node: &NodeOptions, holder: &Holder) -> bool {
    let Ok(client) = node.local.client_as(holder) else { return false };
    loop {
        match client.get::<Node>("", &node.local.node_name()).await {
            Ok(_) | Err(Error::NotFound(_) | Error::Forbidden(_)) => return false,
            Err(Error::Unauthorized(_)) => return true,
            Err(_) => tokio::time::sleep(PROBE_INTERVAL).await,
        }
    }
}

/// Runs while no master answers. A master that does not trust the node's CA fails the TLS handshake, which looks like an outage.
async fn watch_for_other_ca(node: &NodeOptions, target: Option<(&str, &Token)>) -> Infallible {
    let mut is_logged = false;
    loop {
        tokio::time::sleep(CA_CHECK_INTERVAL).await;
        if let Some((address, token)) = target
            && rejoin::is_needed(&node.local, &master_url(address, API.default), token).await
        {
            restart::request("the masters use a different CA; rejoining with the node's token");
        } else if !is_logged && let Some(master) = master_with_other_ca(node, target).await {
            error!(
                master,
                "the master does not trust the CA that issued this node's certificate: run `forestay token create \
                 --print-join-command` on a master, and restart this node with the printed command"
            );
            is_logged = true;
        }
    }
}

async fn master_with_other_ca(node: &NodeOptions, target: Option<(&str, &Token)>) -> Option<String> {
    let own = node.local.certificates().identity(&Holder::Node(node.local.node_name())).ok()?;
    let known = node.local.known_servers.as_ref()?.all();
    let mut urls: Vec<String> =
        known.iter().map(|(host, port)| format!("https://{}", tls::authority(host, *port))).collect();
    // The old masters may have removed the restored one from the node's list.
    urls.extend(target.map(|(address, _)| master_url(address, API.default)));
    for url in urls {
        if ServerChain::fetch(&url).await.is_some_and(|master| !master.trusts(&own.cert_pem)) {
            return Some(url);
        }
    }
    None
}

/// The token is used only here, at the start and at a new address: a node that is deleted while it runs stays away.
async fn renew_or_join(node: &NodeOptions, target: Option<(&str, &Token)>) -> Result<()> {
    let Err(refusal) = ask(node, None).await? else {
        info!("certificates renewed");
        return Ok(());
    };
    match (refusal.code(), target) {
        // The present certificate would be refused before the token is looked at.
        (Code::Unauthenticated, Some((address, token))) => {
            let joined = request_certificates(node, address, token, IfNodeIsReady::Fail).await;
            let (issued, keys) = joined.with_context(|| status_text(&refusal))?;
            let certificates = [issued.kubelet_certificate, issued.proxy_certificate];
            keys.save(&node.local.certificates(), &node.local.node_name(), certificates)?;
        }
        (Code::PermissionDenied, Some((_, token))) => ask(node, Some(token))
            .await?
            .map_err(|status| anyhow!("{}", status_text(&status)))
            .with_context(|| status_text(&refusal))?,
        _ => return Err(anyhow!("{}", status_text(&refusal))),
    }
    info!(node = node.local.node_name(), "rejoined the cluster");
    Ok(())
}

pub async fn renew(node: &NodeOptions) -> Result<()> {
    ask(node, None).await?.map_err(|status| anyhow!("{}", status_text(&status)))?;
    let own = node.local.certificates().identity(&Holder::Node(node.local.node_name()))?;
    ensure!(
        !node.behind_nat || own.is_valid_for(&node.certified_host()),
        "the master's version does not support --behind-nat: upgrade the masters"
    );
    let validity = own.validity()?;
    ensure!(
        !validity.is_due(Timestamp::now()),
        "the new certificate is dated {}: correct the clock on the master or on this machine",
        validity.issued
    );
    Ok(())
}

/// Asks for new certificates over a connection with the present one, and saves them. The inner error is the master's.
async fn ask(node: &NodeOptions, token: Option<&Token>) -> Result<Result<(), Status>> {
    // A rotation of the authorities renews too, and an older answer must not be saved last.
    static ASKING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _alone = ASKING.lock().await;
    let name = node.local.node_name();
    let (request, keys) = request_of(node, token.map(token_message))?;
    let mut request = Request::new(request);
    if !node.has_kubelet {
        request.metadata_mut().insert(WITHOUT_KUBELET, MetadataValue::from_static("true"));
    }
    let mut master = ClusterClient::new(node.local.channel_as(&Holder::Node(name.clone()))?);
    let answer =
        tokio::time::timeout(JOIN_TIMEOUT, master.join_node(request)).await.context("no master is responding")?;
    let answer = match answer {
        Ok(answer) => answer.into_inner(),
        Err(status) => return Ok(Err(status)),
    };
    // A master that shares this directory keeps the authorities itself.
    if let Some(terms) = answer.terms.filter(|_| node.local.certificates().cluster_key().is_err()) {
        fingerprints(&terms.authority).context("cannot read the CAs that the master sent")?;
        node.local.certificates().write_cluster_ca(&terms.authority)?;
    }
    keys.save(&node.local.certificates(), &name, [answer.kubelet_certificate, answer.proxy_certificate]).map(Ok)
}
