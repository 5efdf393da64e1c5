//! The joining machine: sends the request to a master, and saves certificates and cluster-wide flags from the
//! response.

use std::{error::Error, future::Future, io, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use process_runtime::{
    ports_and_paths::API,
    tls::{Pinned, Request, channel_pinned, fingerprints, write_private},
};
use proto::forestay::cluster::v1::{
    self as api, JoinMasterRequest, JoinNodeRequest, JoinNodeResponse, Terms, cluster_client::ClusterClient,
};
use raft_store::state_machine::EtcdError;
use tonic::{Code, Status, transport::Channel};
use tracing::info;

use super::{MASTER, rejoin, token::Token};
use crate::{
    certificates::{Certificates, Holder},
    command_flags::JoinFlags,
    recovery::unfinished,
    settings::Settings,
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
pub async fn as_node(settings: &mut Settings, flags: &JoinFlags) -> Result<()> {
    let certificates = Certificates::of(&settings.directories());
    let holder = Holder::Node(settings.node_name());
    if let Some((address, token)) = flags.target()?
        && (rejoin::is_needed(settings, &master_url(address, API.default), token).await
            || !has_joined(&certificates, &holder, token)?)
    {
        let if_ready = if certificates.identity(&holder).is_ok() { IfNodeIsReady::Wait } else { IfNodeIsReady::Fail };
        let (answer, keys) = request_certificates(settings, address, token, if_ready).await?;
        let terms = verified_terms(answer.terms, token)?;
        save_terms(settings, &terms)?;
        keys.save(&certificates, &settings.node_name(), [answer.kubelet_certificate, answer.proxy_certificate])?;
        rejoin::mark_used(settings, token)?;
        info!(node = settings.node_name(), masters = ?terms.masters, "joined the cluster");
    } else if certificates.identity(&holder).is_ok() {
        super::ignored::on_node(flags);
    }
    settings.load_cluster_flags()
}

/// Asks for a node's certificates by the token alone.
pub(super) async fn request_certificates(
    settings: &Settings,
    address: &str,
    token: &Token,
    if_ready: IfNodeIsReady,
) -> Result<(JoinNodeResponse, NodeKeys)> {
    let (request, keys) = request_of(settings, Some(token_message(token)))?;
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
pub async fn as_master(settings: &mut Settings, address: &str, token: &Token) -> Result<Vec<String>> {
    let ask = |mut client: ClusterClient<Channel>| async move {
        client.join_master(JoinMasterRequest { token: Some(token_message(token)) }).await
    };
    let answer = call_master(address, token, ask).await?;
    unfinished::begin(&settings.data_dir, unfinished::Operation::Join)?;
    Certificates::of(&settings.directories()).import_bundle(&answer.authorities)?;
    save_terms(settings, &verified_terms(answer.terms, token)?)?;
    Ok(answer.stores)
}

/// Has the cluster add a witness.
pub(crate) async fn as_witness(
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
        "this machine belongs to another cluster, not the token's: run `forestay reset` to leave that cluster; if it is the same cluster after a CA rotation or a restore, delete pki/ca.crt in the data directory instead"
    );
    let has_expired =
        |identity: process_runtime::tls::Identity| identity.validity().is_ok_and(|time| time.has_expired());
    Ok(certificates.identity(holder).is_ok_and(|identity| !has_expired(identity)))
}

/// The keys of the node's kubelet and proxy. They never leave the machine.
pub(super) struct NodeKeys([Request; 2]);

pub(super) fn request_of(settings: &Settings, token: Option<api::Token>) -> Result<(JoinNodeRequest, NodeKeys)> {
    let [kubelet, proxy] = [Request::create()?, Request::create()?];
    let request = JoinNodeRequest {
        token,
        name: settings.node_name(),
        address: settings.advertise_address().to_string(),
        kubelet_request: kubelet.request_pem.clone(),
        proxy_request: proxy.request_pem.clone(),
        behind_nat: settings.remote.behind_nat,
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

fn save_terms(settings: &mut Settings, terms: &Terms) -> Result<()> {
    let directories = settings.directories();
    Certificates::of(&directories).write_cluster_ca(&terms.authority)?;
    let lines = |lines: &[String]| lines.iter().map(|line| format!("{line}\n")).collect::<String>();
    write_private(&directories.cluster_flags(), &lines(&terms.flags))?;
    write_private(&directories.known_masters(), &lines(&terms.masters))?;
    settings.load_cluster_flags()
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

/// A status's message with its causes.
pub fn status_text(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut cause = status.source();
    while let Some(error) = cause {
        let reason = error.to_string();
        if !text.contains(&reason) {
            text.push_str(&format!(": {reason}"));
        }
        cause = error.source();
    }
    text
}

/// A full URL from a short one: `10.0.0.1`, `10.0.0.1:6443` and `https://10.0.0.1:6443` are the same.
pub fn master_url(text: &str, port: u16) -> String {
    let host = text.strip_prefix("https://").unwrap_or(text).trim_end_matches('/');
    let (bare, has_port) = match host.rsplit_once(':') {
        // An IPv6 address without a port.
        Some((before, _)) if before.contains(':') && !before.ends_with(']') => (format!("[{host}]"), false),
        Some(_) => (host.to_owned(), !host.ends_with(']')),
        None => (host.to_owned(), false),
    };
    if has_port { format!("https://{bare}") } else { format!("https://{bare}:{port}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_to_join_may_be_short() {
        for (text, expected) in [
            ("10.0.0.1", "https://10.0.0.1:6443"),
            ("10.0.0.1:99", "https://10.0.0.1:99"),
            ("m1.example:99", "https://m1.example:99"),
            ("https://m1/", "https://m1:6443"),
            ("fd00::1", "https://[fd00::1]:6443"),
            ("[fd00::1]:99", "https://[fd00::1]:99"),
        ] {
            assert_eq!(master_url(text, 6443), expected, "{text}");
        }
    }
}
