//! The joining machine: sends the request to a master, and saves certificates and cluster-wide flags from the
//! response.

use std::{error::Error, future::Future, io, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use forestay_data_dir::unfinished;
use forestay_machine::{
    calls::{master_url, status_text},
    local_machine::LocalMachine,
};
use forestay_pki::certificates::{Certificates, Holder};
use process_runtime::{
    ports_and_paths::{API, Directories},
    tls::{Pinned, Request, channel_pinned, fingerprints, write_private},
};
use proto::forestay::cluster::v1::{
    self as api, JoinMasterRequest, JoinNodeRequest, JoinNodeResponse, Terms, cluster_client::ClusterClient,
};
use raft_store::state_machine::EtcdError;
use tonic::{Code, Status, transport::Channel};
use tracing::info;

use super::{
    MASTER,
    options::{JoinFlags, NodeOptions},
    rejoin,
    token::Token,
};

/// How long to retry: the master may be starting too.
pub(super) const JOIN_TIMEOUT: Duration = Duration::from_secs(120);
/// Delay between two attempts.
const RETRY_DELAY: Duration = Duration::from_millis(300);

/// What to do when a master rejects a join because a ready Node has the name.
#[derive(Clone, Copy)]
pub(super) enum IfNodeIsReady {
    Fail,
    /// The Node is probably this machine's own, which stays ready for a grace period after its last heartbeat.
    Wait,
}

/// Joins the cluster as a node. Does nothing if this machine has joined already and its CA is still trusted.
///
/// # Errors
/// Where no master answers, or it rejects the request; says what to do.
pub async fn as_node(
    node: &NodeOptions,
    flags: &JoinFlags,
    mut load_cluster_flags: impl FnMut() -> Result<()>,
) -> Result<()> {
    let certificates = node.local.certificates();
    let holder = Holder::Node(node.local.node_name());
    if let Some((address, token)) = flags.target()?
        && (rejoin::is_needed(&node.local, &master_url(address, API.default), token).await
            || !has_joined(&certificates, &holder, token)?)
    {
        let if_ready = if certificates.identity(&holder).is_ok() { IfNodeIsReady::Wait } else { IfNodeIsReady::Fail };
        let (answer, keys) = request_certificates(node, address, token, if_ready).await?;
        let terms = verified_terms(answer.terms, token)?;
        save_terms(&node.local, &terms)?;
        load_cluster_flags()?;
        keys.save(&certificates, &node.local.node_name(), [answer.kubelet_certificate, answer.proxy_certificate])?;
        rejoin::mark_used(&node.local, token)?;
        info!(node = node.local.node_name(), masters = ?terms.masters, "joined the cluster");
    } else if certificates.identity(&holder).is_ok() {
        super::ignored::on_node(flags);
    }
    load_cluster_flags()
}

/// Continues the node that `forestay up` ran in `former`, with its certificates. A join would have to wait until the Node is
/// NotReady, and its pods could be evicted meanwhile. Does nothing if this node has certificates, or `former` has none.
///
/// # Errors
/// Returns an error if the files cannot be copied.
pub fn inherit_identity(local: &LocalMachine, former: &Directories, flags: &JoinFlags) -> Result<()> {
    let (own, theirs, node) = (local.certificates(), Certificates::of(former), Holder::Node(local.node_name()));
    if own.identity(&node).is_ok() || theirs.identity(&node).is_err() {
        return Ok(());
    }
    let master = flags.join.as_ref().map_or_else(|| local.local_server(), |address| master_url(address, API.default));
    let path = former.cluster_flags();
    let saved = std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    let flags = saved.lines().map(str::to_owned).collect();
    save_terms(local, &Terms { authority: theirs.cluster_ca()?, masters: vec![master], flags })?;
    for holder in [Holder::Proxy, node] {
        let identity = theirs.identity(&holder)?;
        own.write_identity(&holder, &identity.cert_pem, &identity.key_pem)?;
    }
    info!(directory = %former, "continuing this machine's existing node with its pods, volumes and images");
    Ok(())
}

/// Asks for a node's certificates by the token alone.
pub(super) async fn request_certificates(
    node: &NodeOptions,
    address: &str,
    token: &Token,
    if_ready: IfNodeIsReady,
) -> Result<(JoinNodeResponse, NodeKeys)> {
    let (request, keys) = request_of(node, Some(token_message(token)))?;
    let ask = |mut client: ClusterClient<Channel>| {
        let request = request.clone();
        async move {
            client.join_node(request).await.map_err(|status| match (status.code(), if_ready) {
                (Code::AlreadyExists, IfNodeIsReady::Wait) => {
                    Status::unavailable("waiting for the existing Node with this name to become NotReady")
                }
                _ => status,
            })
        }
    };
    Ok((call_master(address, token, ask).await?, keys))
}

/// Joins the cluster as a master: saves the CAs. Returns the peer URLs of the other masters' stores.
///
/// # Errors
/// As [`as_node`].
pub async fn as_master(local: &LocalMachine, address: &str, token: &Token) -> Result<Vec<String>> {
    let ask = |mut client: ClusterClient<Channel>| async move {
        client.join_master(JoinMasterRequest { token: Some(token_message(token)) }).await
    };
    let answer = call_master(address, token, ask).await?;
    unfinished::begin(&local.data_dir, unfinished::Operation::Join)?;
    local.certificates().import_bundle(&answer.authorities)?;
    save_terms(local, &verified_terms(answer.terms, token)?)?;
    Ok(answer.stores)
}

/// Has the cluster add a witness.
pub async fn as_witness(
    request: api::JoinWitnessRequest,
    address: &str,
    token: &Token,
) -> Result<api::JoinWitnessResponse> {
    let ask = |mut client: ClusterClient<Channel>| {
        let request = api::JoinWitnessRequest { token: Some(token_message(token)), ..request.clone() };
        async move {
            client.join_witness(request).await.map_err(|status| match (status.code(), status.message()) {
                (Code::Unimplemented, "") => {
                    Status::unimplemented("the master's version does not support a witness: upgrade the masters")
                }
                _ => status,
            })
        }
    };
    call_master(address, token, ask).await
}

/// Whether the machine has a valid certificate of the token's cluster.
fn has_joined(certificates: &Certificates, holder: &Holder, token: &Token) -> Result<bool> {
    if certificates.cluster_ca().is_err() {
        return Ok(false);
    }
    ensure!(
        certificates.has_trusted(&token.authority)?,
        "this machine belongs to another cluster, which did not issue the token: run `forestay reset` to leave that \
         cluster; if it is the same cluster after a CA rotation or a restore, delete pki/ca.crt from the data directory \
         instead"
    );
    let has_expired =
        |identity: process_runtime::tls::Identity| identity.validity().is_ok_and(|time| time.has_expired());
    Ok(certificates.identity(holder).is_ok_and(|identity| !has_expired(identity)))
}

/// The keys of the node's kubelet and proxy. They never leave the machine.
pub(super) struct NodeKeys([Request; 2]);

pub(super) fn request_of(node: &NodeOptions, token: Option<api::Token>) -> Result<(JoinNodeRequest, NodeKeys)> {
    let [kubelet, proxy] = [Request::create()?, Request::create()?];
    let request = JoinNodeRequest {
        token,
        name: node.local.node_name(),
        address: node.local.advertise_address().to_string(),
        kubelet_request: kubelet.request_pem.clone(),
        proxy_request: proxy.request_pem.clone(),
        behind_nat: node.behind_nat,
    };
    Ok((request, NodeKeys([kubelet, proxy])))
}

impl NodeKeys {
    /// The node's certificate comes last: with it the machine has joined.
    pub(super) fn save(self, certificates: &Certificates, node: &str, issued: [String; 2]) -> Result<()> {
        let holders = [Holder::Node(node.to_owned()), Holder::Proxy];
        for ((holder, request), cert_pem) in holders.iter().zip(&self.0).zip(&issued).rev() {
            certificates.write_identity(holder, cert_pem, &request.key_pem)?;
        }
        Ok(())
    }
}

pub(super) fn token_message(token: &Token) -> api::Token {
    api::Token { id: token.id.clone(), secret: token.secret.clone() }
}

fn verified_terms(answered: Option<Terms>, token: &Token) -> Result<Terms> {
    let terms = answered.unwrap_or_default();
    ensure!(
        fingerprints(&terms.authority)?.contains(&token.authority),
        "the master sent a CA certificate that does not match the token"
    );
    Ok(terms)
}

fn save_terms(local: &LocalMachine, terms: &Terms) -> Result<()> {
    let directories = local.directories();
    Certificates::of(&directories).write_cluster_ca(&terms.authority)?;
    let lines = |lines: &[String]| lines.iter().map(|line| format!("{line}\n")).collect::<String>();
    write_private(&directories.cluster_flags(), &lines(&terms.flags))?;
    write_private(&directories.known_masters(), &lines(&terms.masters))?;
    Ok(())
}

/// Calls the master at `address`, after its certificate has matched the token's CA fingerprint.
async fn call_master<T, F>(address: &str, token: &Token, ask: impl Fn(ClusterClient<Channel>) -> F) -> Result<T>
where
    F: Future<Output = Result<tonic::Response<T>, Status>>,
{
    let url = master_url(address, API.default);
    let pin = Pinned { authority: token.authority, common_name: MASTER.to_owned() };
    let client = ClusterClient::new(channel_pinned(std::slice::from_ref(&url), pin)?);
    let answer = retry_until_accepted(|| ask(client.clone()))
        .await
        .with_context(|| format!("cannot join the cluster at {url}"))?;
    Ok(answer.into_inner())
}

/// Retries until the call succeeds or fails permanently.
///
/// # Errors
/// The permanent error, or the last one at the timeout.
pub async fn retry_until_accepted<T, F: Future<Output = Result<T, Status>>>(ask: impl Fn() -> F) -> Result<T> {
    let mut last_reason = String::new();
    let asking = async {
        loop {
            match ask().await {
                Ok(answer) => return Ok(answer),
                Err(status) if is_untrusted_server(&status) => {
                    bail!(
                        "the server at this address is not a master of the token's cluster: check the address, and copy the whole token; after a CA rotation, create a new token"
                    )
                }
                Err(status) if is_final(&status) => bail!("{}", status.message()),
                Err(status) => {
                    let reason = status_text(&status);
                    if last_reason != reason {
                        info!(reason, "cannot join yet; retrying");
                        last_reason = reason;
                    }
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    };
    match tokio::time::timeout(JOIN_TIMEOUT, asking).await {
        Ok(answer) => answer,
        Err(_) => bail!("timed out after {JOIN_TIMEOUT:?}: {last_reason}"),
    }
}

fn is_final(status: &Status) -> bool {
    let code = status.code();
    matches!(
        code,
        Code::InvalidArgument
            | Code::AlreadyExists
            | Code::Unimplemented
            | Code::PermissionDenied
            | Code::Unauthenticated
    ) || status.message().contains(&EtcdError::PeerUrlExists.to_string())
}

/// Whether the TLS handshake failed because the server's certificate is not trusted.
fn is_untrusted_server(status: &Status) -> bool {
    let mut cause = status.source();
    while let Some(error) = cause {
        if error.downcast_ref::<io::Error>().is_some_and(|error| error.kind() == io::ErrorKind::InvalidData) {
            return true;
        }
        cause = error.source();
    }
    false
}
