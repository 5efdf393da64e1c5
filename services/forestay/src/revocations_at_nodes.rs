//! Revocations for a kubelet's own port, where an administrator's certificate opens every container. Such clients are rare, so
//! the list is fetched when one connects.

use std::{sync::Arc, time::Duration};

use apiserver::auth::revocation::{Certificate, List, Revocation};
use forestay_membership::revocations;
use futures::FutureExt;
use process_runtime::tls::{KUBELET_CLIENT, PeerCertificate};
use proto::forestay::cluster::v1::revocations_client::RevocationsClient;
use tokio::{sync::Mutex, time::Instant};
use tonic::transport::Channel;
use tracing::debug;

/// How long a list is used, or the last one after a failure.
const KEPT: Duration = Duration::from_secs(10);
/// Administrators get in while no master answers, too.
const FETCH_TIMEOUT: Duration = Duration::from_secs(3);

/// Asks `masters` about the certificates of a kubelet's clients.
pub(crate) fn check(masters: Channel) -> kubelet::IsRevoked {
    let known = Arc::new(Mutex::new((None::<Instant>, List::default())));
    Arc::new(move |certificate: PeerCertificate| {
        let (known, masters) = (known.clone(), RevocationsClient::new(masters.clone()));
        let is_revoked = async move {
            // API servers wait for nobody, and their certificates lie beside the CA's key.
            if certificate.subject().is_some_and(|subject| subject.common_name == KUBELET_CLIENT) {
                return false;
            }
            let mut known = known.lock().await;
            if known.0.is_none_or(|fetched| fetched.elapsed() >= KEPT) {
                let fetched = fetch(masters).await;
                known.0 = Some(Instant::now());
                match fetched {
                    Ok(list) => known.1 = list,
                    Err(error) => {
                        debug!(%error, "cannot fetch the list of revoked certificates; using the last known list")
                    }
                }
            }
            known.1.refusal(&Certificate::of(&certificate)).is_some()
        };
        is_revoked.boxed()
    })
}

async fn fetch(masters: RevocationsClient<Channel>) -> anyhow::Result<List> {
    let listed = tokio::time::timeout(FETCH_TIMEOUT, revocations::list(masters)).await??;
    // The list has no exceptions, and masters replace their own certificates within the second of a revocation.
    let read = listed.into_iter().filter_map(|listed| {
        Some((listed.name.parse().ok()?, Revocation::new(listed.revoked.saturating_sub(1), String::new())))
    });
    Ok(read.collect())
}
