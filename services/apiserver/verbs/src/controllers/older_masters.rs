//! Whether parts of a master before version 0.3 are running, as during an upgrade. Their controllers need wider rights, and their
//! API servers bind pods without a look at the node's version.
//!
//! It is told by what only masters can write: the registrations of API servers, and the leases of leaders.

use std::sync::atomic::Ordering;

use apiserver_request::status_error::{Result, StatusError};
use apiserver_storage::{Event, keys, store_error};
use bytes::Bytes;
use objects::annotation;
use prost::Message;
use proto::{Kind, Resource, codec::schema, etcdserverpb::RangeRequest, k8s::coordination::v1::Lease};
use tracing::info;

use super::default_roles::set_controller_manager_rights;
use crate::handlers::Api;

const ELECTIONS: [&str; 2] = ["kube-controller-manager", "kube-scheduler"];

/// What an API server stores below [`keys::MASTER_LEASES`]. Older ones store the address alone.
pub(crate) fn registration(address: std::net::SocketAddr) -> String {
    format!("{address} {}", env!("CARGO_PKG_VERSION"))
}

/// Looks for older masters, and adapts to them if the answer is not the `known` one.
///
/// # Errors
/// The store's, and refused writes.
pub(crate) async fn follow(api: &Api, known: &mut Option<bool>) -> Result<()> {
    let exist = exist(api).await?;
    api.admission.cache().has_older_masters.store(exist, Ordering::Relaxed);
    if *known == Some(exist) {
        return Ok(());
    }
    let was_known = known.take().is_some();
    set_controller_manager_rights(api, exist).await?;
    if exist {
        info!(
            "a master older than version 0.3 is running; the controller manager will keep the permissions of all controllers"
        );
    } else if was_known {
        info!("no master older than version 0.3 is running; the controller manager has only its own permissions");
    }
    *known = Some(exist);
    Ok(())
}

async fn exist(api: &Api) -> Result<bool> {
    let prefix = keys::MASTER_LEASES.as_bytes();
    let all =
        RangeRequest { key: Bytes::from_static(prefix), range_end: keys::prefix_end(prefix), ..Default::default() };
    let registered = api.objects.store().range(all).await.map_err(store_error)?;
    if registered.kvs.iter().any(|pair| !pair.value.contains(&b' ')) {
        return Ok(true);
    }
    let leases = schema().resource(Lease::GROUP, Lease::PLURAL).ok_or_else(StatusError::unknown_resource)?;
    for name in ELECTIONS {
        let entry = api.objects.get(&keys::object(leases, "kube-system", name)).await?;
        if entry.and_then(|entry| Lease::decode(entry.raw).ok()).is_some_and(|lease| has_older_leader(&lease)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a change of a Lease may begin or end the term of an older leader.
pub(super) fn is_concerned_by(event: &Event) -> bool {
    let may_be_older =
        |raw: Option<&[u8]>| raw.and_then(|raw| Lease::decode(raw).ok()).is_none_or(|lease| has_older_leader(&lease));
    ELECTIONS.contains(&event.name.as_str())
        && (may_be_older(event.previous_raw()) || may_be_older(event.object().map(|object| &*object.raw)))
}

fn has_older_leader(lease: &Lease) -> bool {
    let Some(spec) = lease.spec.as_ref().filter(|spec| !spec.holder_identity().is_empty()) else { return false };
    let noted = lease
        .meta()
        .annotations
        .get(annotation::RENEWED_BY)
        .and_then(|text| text.split_once('@')?.1.parse::<i64>().ok());
    noted.is_none() || noted != spec.renew_time.map(|time| time.seconds)
}
