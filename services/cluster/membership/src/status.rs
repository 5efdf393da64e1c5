//! The status of a master: store, reachability of the other masters, certificate expiry.

use std::time::{Duration, Instant};

use forestay_machine::{
    calls::{self, status_text},
    host,
    local_machine::LocalMachine,
};
use forestay_pki::certificates::{Certificates, Holder};
use futures::future::{OptionFuture, join_all};
use proto::{
    etcdserverpb,
    forestay::cluster::v1::{Certificate, Member, StatusResponse, Store},
};
use raft_store::{Peering, membership_requests};
use tonic::Status;

use crate::{replaced, witness};

/// Shorter than the time for which `stay` waits for the status.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);

/// # Errors
/// Where the store cannot read its data.
pub async fn master_status(local: &LocalMachine) -> Result<StatusResponse, Status> {
    let peering = calls::peering(local).ok();
    let store = OptionFuture::from(local.store.as_ref().map(|store| store_status(store, peering.clone())));
    let old_masters = async {
        let (store, peering) = local.store.as_ref().zip(peering.as_ref())?;
        let revision = store.status().await.ok()?.header?.revision;
        Some(replaced::old_masters(local, store, revision, peering).await)
    };
    let foreign_masters =
        OptionFuture::from(local.store.as_ref().map(|store| Box::pin(replaced::foreign_masters(local, store))));
    let (store, old_masters, foreign_masters, witness) =
        tokio::join!(store, old_masters, foreign_masters, Box::pin(witness::on_master::status(local)));
    Ok(StatusResponse {
        name: local.node_name(),
        version: build(),
        kernel: host::kernel_release(),
        store: store.transpose()?.map(|store| Store { witness, ..store }),
        certificates: certificate_status(&local.certificates()),
        old_masters: old_masters.unwrap_or_default(),
        foreign_masters: foreign_masters.unwrap_or_default(),
        ..StatusResponse::default()
    })
}

/// Build version and state machine version: masters with one release number may support different state machines.
fn build() -> String {
    format!("{}+store.{}", env!("CARGO_PKG_VERSION"), raft_store::state_machine::MACHINE_VERSION)
}

async fn store_status(store: &raft_store::Member, peering: Option<Peering>) -> Result<Store, Status> {
    let mut status = store.status().await?;
    if store.is_disk_full() {
        status.errors.push("its disk is full".to_owned());
    }
    let header = status.header.unwrap_or_default();
    let members = store.members()?.into_iter().map(|member| {
        let leads = member.id == status.leader;
        let peering = peering.as_ref().filter(|_| member.id != header.member_id);
        member_status(member, leads, peering)
    });
    let [sync_seconds_p50, sync_seconds_p99] = store.sync_seconds();
    Ok(Store {
        term: header.raft_term,
        last_index: status.raft_index,
        applied_index: status.raft_applied_index,
        revision: header.revision,
        size_bytes: u64::try_from(status.db_size).unwrap_or_default(),
        quota_bytes: u64::try_from(status.db_size_quota).unwrap_or_default(),
        errors: status.errors,
        sync_seconds_p50,
        sync_seconds_p99,
        recent_sync_seconds_p90: store.recent_sync_p90().as_secs_f64(),
        cluster_id: store.cluster_id(),
        members: join_all(members).await,
        witness: None,
    })
}

/// A member's entry, and with `peering` whether it answers and how fast.
async fn member_status(member: etcdserverpb::Member, leads: bool, peering: Option<&Peering>) -> Member {
    let began = Instant::now();
    let silence = match (peering, member.peer_ur_ls.first()) {
        (Some(peering), Some(url)) => {
            match tokio::time::timeout(MEMBER_TIMEOUT, membership_requests::list(url, peering)).await {
                Ok(Ok(_)) => String::new(),
                Ok(Err(status)) => status_text(&status),
                Err(_) => format!("no response within {} s", MEMBER_TIMEOUT.as_secs()),
            }
        }
        _ => String::new(),
    };
    let answered_seconds = if peering.is_some() { began.elapsed().as_secs_f64() } else { 0.0 };
    Member { name: member.name, urls: member.peer_ur_ls, leads, votes: !member.is_learner, answered_seconds, silence }
}

/// One certificate stands for all that are renewed with it.
fn certificate_status(certificates: &Certificates) -> Vec<Certificate> {
    let own = [("apiserver", Holder::ApiServer), ("store", Holder::Store), ("administrator", Holder::Admin)]
        .map(|(name, holder)| (name, certificates.identity(&holder).ok()));
    let authorities = [("cluster authority", certificates.cluster_ca()), ("store authority", certificates.store_ca())]
        .map(|(name, text)| {
            (name, text.ok().map(|cert_pem| process_runtime::tls::Identity::new(cert_pem, String::new())))
        });
    let to_message = |(name, identity): (&str, Option<process_runtime::tls::Identity>)| {
        let validity = identity?.validity().ok()?;
        Some(Certificate {
            name: name.to_owned(),
            issued: validity.issued.as_second(),
            ends: validity.ends.as_second(),
        })
    };
    own.into_iter().chain(authorities).filter_map(to_message).collect()
}
