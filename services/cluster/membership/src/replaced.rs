//! Masters from before a recovery or restore. Two of them would have a quorum and valid certificates, so each master
//! asks the other members whether the cluster continues elsewhere. One that learns so closes its store for good and
//! keeps its data. From then on it only tells administrators and the other old masters why.

use std::{collections::BTreeMap, fs, time::Duration};

use anyhow::{Context, Result};
use axum::{
    Router,
    body::Body,
    response::{IntoResponse, Response},
};
use forestay_data_dir::{control::ControlSocket, revisions, staging::OLD_MASTERS};
use forestay_machine::{calls, local_machine::LocalMachine};
use forestay_pki::{certificates::Holder, server_chain::ServerChain};
use futures::{
    StreamExt,
    future::{join_all, ready},
};
use http::{HeaderMap, StatusCode, header::CONTENT_TYPE};
use process_runtime::{
    grpc::{self, SYSTEM_MASTERS},
    sd_notify,
    shutdown::Shutdown,
    tls::{self, ClientAuth, write_private},
};
use prost::Message;
use proto::forestay::{
    cluster::v1::{OtherMaster, StatusResponse},
    raft::v1::{MembersResponse, Successor},
};
use raft_store::{Member, Peering, StoredMember, membership_requests};
use tokio::net::TcpListener;
use tonic::{Code, Status, service::Routes, transport::Server};
use tracing::error;

/// File of a replaced master: its member id, and its successor's revision, name and peer URL.
const REPLACED: &str = "replaced";

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Short, because it delays the search for a successor.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(250);
/// A master that is down must not delay a start or a status for long.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Short, so that a client that knows several masters tries another one.
const CONNECTION_AGE_MAX: Duration = Duration::from_secs(1);

/// What the store at a peer URL says about itself, if it answers soon.
pub async fn describe(url: &str, peering: &Peering) -> Option<MembersResponse> {
    tokio::time::timeout(ANSWER_TIMEOUT, membership_requests::describe(url, peering)).await.ok()?.ok()
}

/// The successor of the cluster `cluster_id` at `revision`, according to the answer from a member's address.
pub fn successor_in(answer: &MembersResponse, url: &str, (cluster_id, revision): (u64, i64)) -> Option<Successor> {
    let is_same_cluster = answer.cluster_id == cluster_id;
    if let Some(successor) = &answer.successor {
        // It may also be an old master at the address of a new one.
        return is_same_cluster.then(|| successor.clone());
    }
    let peers = answer.membership.iter().flat_map(|membership| membership.peers.values());
    let name =
        peers.into_iter().find(|peer| peer.peer_urls.iter().any(|own| own == url)).map(|peer| peer.name.as_str());
    (!is_same_cluster && revisions::is_replaced(revision, answer.revision)).then(|| Successor {
        name: name.unwrap_or(url).to_owned(),
        peer_url: url.to_owned(),
        revision: answer.revision,
    })
}

/// Asks the other members once. Only their addresses count: a backup that is tried out elsewhere stops nobody.
pub async fn find_successor(store: &Member, peering: &Peering) -> Option<Successor> {
    let own = (store.cluster_id(), store.status().await.ok()?.header?.revision);
    let others = store.members().ok()?.into_iter().filter(|member| member.id != store.member_id());
    let asked = others
        .flat_map(|member| member.peer_ur_ls)
        .map(|url| async move { successor_in(&describe(&url, peering).await?, &url, own) });
    join_all(asked).await.into_iter().flatten().max_by_key(|successor| successor.revision)
}

/// Waits until the cluster is found to continue elsewhere.
pub async fn until_replaced(store: &Member, peering: &Peering) -> Successor {
    loop {
        process_runtime::tick::sleep(CHECK_INTERVAL).await;
        // The search costs a TLS handshake with each member.
        if matches!(tokio::time::timeout(CONFIRM_TIMEOUT, store.confirm_peers()).await, Ok(true)) {
            continue;
        }
        if let Some(successor) = find_successor(store, peering).await {
            return successor;
        }
    }
}

/// Records that this member was replaced. The record does not apply to a later store in the same directory.
///
/// # Errors
/// Where the file cannot be written.
pub fn record(local: &LocalMachine, member_id: u64, Successor { name, peer_url, revision }: &Successor) -> Result<()> {
    Ok(write_private(&local.data_dir.join(REPLACED), &format!("{member_id:x} {revision} {name} {peer_url}\n"))?)
}

/// The successor of this master, if it is known to have one.
pub fn recorded(local: &LocalMachine) -> Option<Successor> {
    let text = fs::read_to_string(local.data_dir.join(REPLACED)).ok()?;
    let [member_id, revision, name, peer_url] =
        <[&str; 4]>::try_from(text.split_whitespace().collect::<Vec<_>>()).ok()?;
    let own = raft_store::member_in(&local.directories().store()).ok()?;
    let successor =
        Successor { name: name.to_owned(), peer_url: peer_url.to_owned(), revision: revision.parse().ok()? };
    (member_id == format!("{own:x}")).then_some(successor)
}

/// The masters from before this one's recovery or restore that run again.
pub async fn old_masters(local: &LocalMachine, store: &Member, revision: i64, peering: &Peering) -> Vec<OtherMaster> {
    let text = fs::read_to_string(local.data_dir.join(OLD_MASTERS)).unwrap_or_default();
    let asked = text.lines().filter_map(|line| line.split_once(' ')).map(|(url, name)| async move {
        let answer = describe(url, peering).await?;
        if answer.cluster_id == store.cluster_id() || revisions::is_replaced(revision, answer.revision) {
            return None;
        }
        Some(OtherMaster { name: name.to_owned(), url: url.to_owned(), serves: answer.successor.is_none() })
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// Masters at the addresses of current or former members whose CA this master does not trust, as after restoring a backup from
/// before a CA rotation. They are only reported: neither side can authenticate the other, so neither may stop it.
pub async fn foreign_masters(local: &LocalMachine, store: &Member) -> Vec<OtherMaster> {
    let text = fs::read_to_string(local.data_dir.join(OLD_MASTERS)).unwrap_or_default();
    let mut names: BTreeMap<&str, &str> = text.lines().filter_map(|line| line.split_once(' ')).collect();
    let members = store.members().unwrap_or_default();
    for member in members.iter().filter(|member| member.id != store.member_id()) {
        names.extend(member.peer_ur_ls.iter().map(|url| (url.as_str(), member.name.as_str())));
    }
    let mut asked = Vec::new();
    for (url, name) in names {
        let master = OtherMaster { name: name.to_owned(), url: url.to_owned(), serves: true };
        asked.push(async move { has_foreign_ca(local, &master.url).await.then_some(master) });
    }
    join_all(asked).await.into_iter().flatten().collect()
}

/// Whether the store at `url` uses an earlier or later CA of this cluster that this master does not trust. An unrelated
/// cluster that reuses the address does not count.
pub async fn has_foreign_ca(local: &LocalMachine, url: &str) -> bool {
    let Some(chain) = ServerChain::fetch(url).await else { return false };
    local.certificates().keyring().is_ok_and(|keyring| {
        let trusted = keyring.store.trusted_pem();
        !chain.is_issued_by(&trusted) && chain.descends_from(&(trusted + &keyring.store.dropped.concat()))
    })
}

/// Runs a replaced master until `shutdown`, or until `forestay recover` asks for a restart.
///
/// # Errors
/// Where a port is in use, or certificates are missing.
pub async fn serve(local: &LocalMachine, successor: Successor, shutdown: &Shutdown) -> Result<()> {
    let text = format!(
        "{} is an old master and is not serving requests: the cluster was recovered or restored and is now running on {} ({}); stop this master, run `forestay reset --master-only`, and rejoin the cluster",
        local.node_name(),
        successor.name,
        successor.peer_url
    );
    error!("{text}");
    let replaced_by = OtherMaster { name: successor.name.clone(), url: successor.peer_url.clone(), serves: true };
    let status = StatusResponse { name: local.node_name(), replaced_by: Some(replaced_by), ..Default::default() };
    let status = Status::with_details(Code::Unavailable, text, status.encode_to_vec().into());
    let cluster_id = StoredMember::read(&local.directories().store())?.cluster_id;
    let (peering, control) = (calls::peering(local)?, ControlSocket::bind(&local.data_dir));
    // Otherwise `systemctl start` would wait for ever.
    sd_notify::ready();
    tokio::select! {
        ended = raft_store::serve_as_replaced(&peering, cluster_id, successor, shutdown.clone()) => ended,
        ended = refuse_requests(local, status, shutdown) => ended,
        () = control.serve_until_restart(local) => Ok(()),
        () = shutdown.triggered() => Ok(()),
    }
}

/// Tells administrators on the API port why there is no API. Other connections are closed, which makes nodes of any
/// version try the next master.
pub(crate) async fn refuse_requests(local: &LocalMachine, status: Status, shutdown: &Shutdown) -> Result<()> {
    let (certificates, address) = (local.certificates(), local.listen(local.api_port));
    let (identity, authority) = (certificates.identity(&Holder::ApiServer)?, certificates.cluster_ca()?);
    let tls = tls::server_config(&identity, &authority, ClientAuth::Optional, &["h2"])?;
    let listener =
        TcpListener::bind(address).await.with_context(|| format!("cannot listen on {address} (--api-port)"))?;
    let administrators = grpc::accept(listener, tls, shutdown.clone()).filter(|accepted| {
        let peer = accepted.as_ref().ok().and_then(|connection| connection.info().peer.as_ref());
        ready(peer.is_some_and(|peer| peer.organizations.iter().any(|group| group == SYSTEM_MASTERS)))
    });
    let router = Router::new().fallback(move |headers: HeaderMap| ready(refusal(&status, &headers)));
    let mut server = Server::builder().max_connection_age(CONNECTION_AGE_MAX);
    Ok(server.add_routes(Routes::from(router)).serve_with_incoming(administrators).await?)
}

fn refusal(status: &Status, headers: &HeaderMap) -> Response {
    if headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc")) {
        return status.clone().into_http::<Body>();
    }
    let body = serde_json::json!({
        "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
        "reason": "ServiceUnavailable", "code": 503, "message": status.message(),
    });
    (StatusCode::SERVICE_UNAVAILABLE, [(CONTENT_TYPE, "application/json")], body.to_string()).into_response()
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;

    #[test]
    fn only_a_later_cluster_or_a_replaced_member_of_the_own_one_names_a_successor() {
        let (url, later) = ("https://a:2380", revisions::after_recovery(900, Timestamp::UNIX_EPOCH));
        let answer = |cluster_id, revision| MembersResponse { cluster_id, revision, ..MembersResponse::default() };
        let successor = successor_in(&answer(2, later), url, (1, 900)).unwrap();
        assert_eq!((successor.peer_url.as_str(), successor.revision), (url, later));
        assert_eq!(successor_in(&answer(2, later), url, (2, 1)), None, "this member lags");
        assert_eq!(successor_in(&answer(1, 900), url, (2, later)), None, "that one is the old master");
        let replaced = MembersResponse { successor: Some(successor.clone()), ..answer(1, 0) };
        assert_eq!(successor_in(&replaced, "https://b:2380", (1, 900)), Some(successor));
        assert_eq!(successor_in(&replaced, "https://b:2380", (2, later)), None);
    }
}
