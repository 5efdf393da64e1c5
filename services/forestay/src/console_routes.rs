//! What the console in the browser asks a master for, besides the API.

use std::{sync::Arc, time::Duration};

use api_client::{Error, error::failure};
use apiserver::{
    WeakServer,
    api::RequestContext,
    auth::authorization::{is_anonymous, is_superuser},
};
use axum::{Router, response::Response, routing::get};
use forestay_machine::{calls::status_text, local_machine::LocalMachine};
use forestay_membership::{master_list, status};
use forestay_pki::certificates::Holder;
use futures::future::join_all;
use http::{Extensions, StatusCode};
use process_runtime::{
    grpc::SYSTEM_MASTERS,
    tls::{self, ClientTls},
};
use proto::{
    forestay::cluster::v1::{StatusRequest, StatusResponse, cluster_client::ClusterClient},
    k8s::core::v1::Endpoints,
};
use serde_json::{Value, json};

/// How long another master may take to tell its status.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// The routes below `/ui`.
pub fn routes(local: LocalMachine, server: WeakServer) -> Router {
    let callers: console::Callers = Arc::new(move |extensions: &Extensions| {
        let user = extensions.get::<Arc<RequestContext>>().filter(|user| !is_anonymous(user));
        let user =
            user.ok_or_else(|| Error::from_status(failure(401, "Unauthorized", "Unauthorized: log in first")))?;
        let stopping = || Error::from_status(failure(503, "ServiceUnavailable", "this server is shutting down"));
        let channel =
            server.upgrade().ok_or_else(stopping)?.channel_within_request(RequestContext::clone(user), extensions);
        Ok(console::Caller { name: user.user.clone(), channel })
    });
    let masters = move |user: Extensions| {
        let local = local.clone();
        async move { masters(&local, &user).await }
    };
    console::router(callers).route("/ui/api/masters", get(masters))
}

/// The status of all masters, for those who may ask each of them (`forestay.cluster.v1.Cluster/Status`).
async fn masters(local: &LocalMachine, extensions: &Extensions) -> Response {
    let user = extensions.get::<Arc<RequestContext>>();
    if !user.is_some_and(|user| is_superuser(user)) {
        let message = format!("only the group {SYSTEM_MASTERS} may view the status of masters");
        return console::refusal(&Error::from_status(failure(403, "Forbidden", message)));
    }
    let (own, others) = tokio::join!(status::master_status(local), others(local));
    let own = match own {
        Ok(status) => describe(&status),
        Err(error) => json!({ "name": local.node_name(), "silence": status_text(&error) }),
    };
    let mut masters = vec![own];
    masters.extend(others);
    console::json(StatusCode::OK, json!({ "masters": masters }).to_string().into_bytes())
}

/// What the other masters say, or why they say nothing.
async fn others(local: &LocalMachine) -> Vec<Value> {
    let listed = async {
        let client = local.client_as(&Holder::Admin)?;
        anyhow::Ok(client.get::<Endpoints>(master_list::NAMESPACE, master_list::API_SERVICE).await?)
    };
    // API servers on loopback are not listed.
    let Ok(endpoints) = listed.await else { return Vec::new() };
    let own = (local.advertise_address().to_string(), local.api_port);
    let others = master_list::addresses_in(&endpoints).into_iter().filter(|address| *address != own);
    let asked = others.map(|(host, port)| async move {
        let address = tls::authority(&host, port);
        match tokio::time::timeout(STATUS_TIMEOUT, status_of(local, &address)).await {
            Ok(Ok(status)) => describe(&status),
            Ok(Err(error)) => json!({ "address": address, "silence": format!("{error:#}") }),
            Err(_) => json!({ "address": address, "silence": format!("no response within {STATUS_TIMEOUT:?}") }),
        }
    });
    join_all(asked).await
}

async fn status_of(local: &LocalMachine, address: &str) -> anyhow::Result<StatusResponse> {
    let certificates = local.certificates();
    let identity = certificates.identity(&Holder::Admin)?;
    let tls = ClientTls { ca_pem: certificates.cluster_ca()?, identity: Some(identity) };
    let mut master = ClusterClient::new(tls::channel(&[format!("https://{address}")], &tls)?);
    let answer = master.status(StatusRequest {}).await;
    Ok(answer.map_err(|status| anyhow::anyhow!("{}", status_text(&status)))?.into_inner())
}

/// The status in the words of the proto, with times in seconds since 1970.
fn describe(status: &StatusResponse) -> Value {
    let certificates = status.certificates.iter();
    let certificates = certificates
        .map(|certificate| json!({ "name": certificate.name, "issued": certificate.issued, "ends": certificate.ends }));
    let store = status.store.as_ref().map(|store| {
        let members = store.members.iter().map(|member| {
            json!({
                "name": member.name,
                "urls": member.urls,
                "leads": member.leads,
                "votes": member.votes,
                "answeredSeconds": member.answered_seconds,
                "silence": member.silence,
            })
        });
        json!({
            "term": store.term,
            "lastIndex": store.last_index,
            "appliedIndex": store.applied_index,
            "revision": store.revision,
            "sizeBytes": store.size_bytes,
            "quotaBytes": store.quota_bytes,
            "errors": store.errors,
            "syncSecondsP50": store.sync_seconds_p50,
            "syncSecondsP99": store.sync_seconds_p99,
            "members": members.collect::<Vec<_>>(),
        })
    });
    json!({
        "name": status.name,
        "version": status.version,
        "kernel": status.kernel,
        "certificates": certificates.collect::<Vec<_>>(),
        "store": store,
    })
}
