//! Writes the claim for a pod's extended resources: it is created, gets its devices, and is named in the pod's status before the
//! pod is bound. What an attempt leaves half way, also by a crash, is discarded before the next one.

use std::collections::BTreeSet;

use api_client::{Client, Error};
use objects::{
    meta::remove_finalizer,
    pod::is_scheduled,
    resource_claim::{FINALIZER, extended_claim_owner},
};
use proto::{
    Kind,
    k8s::{
        core::v1::{Pod, PodExtendedResourceClaimStatus},
        meta::v1::{DeleteOptions, Preconditions},
        resource::v1::ResourceClaim,
    },
};
use tracing::{info, warn};

use crate::requirements::PodInfo;

/// Attempts to write a pod, which others may change at the same time.
const ATTEMPTS_MAX: usize = 5;

/// How a pod was found whose status was to be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// It has no node. Its status is written.
    Pending,
    Bound,
    Gone,
}

/// Names a claim, or none, in the status of a pod that has no node.
pub async fn name_claim(
    client: &Client,
    pod: &PodInfo,
    claim: Option<PodExtendedResourceClaimStatus>,
) -> Result<Found, Error> {
    let mut attempts = 0;
    loop {
        let mut found: Pod = match client.get(&pod.key.namespace, &pod.key.name).await {
            Err(error) if error.is_not_found() => return Ok(Found::Gone),
            found => found?,
        };
        if found.meta().uid != pod.uid {
            return Ok(Found::Gone);
        }
        if is_scheduled(&found) {
            return Ok(Found::Bound);
        }
        let named = &mut found.status.get_or_insert_default().extended_resource_claim_status;
        if std::mem::replace(named, claim.clone()) == claim {
            return Ok(Found::Pending);
        }
        attempts += 1;
        match client.update_status(&found).await {
            Err(error) if error.is_conflict() && attempts < ATTEMPTS_MAX => {}
            written => return written.map(|_| Found::Pending),
        }
    }
}

/// Deletes claims that were made for the extended resources of a pod, unless it has got a node after all. Returns whether they
/// are gone.
pub async fn discard(client: &Client, pod: &PodInfo, names: BTreeSet<String>) -> bool {
    let discarded = async {
        if name_claim(client, pod, None).await? == Found::Bound {
            return Ok(false);
        }
        for name in &names {
            match delete(client, pod, name).await {
                Err(error) if !error.is_not_found() => return Err(error),
                _ => info!(claim = name, "discarded the claim created for a pod that was not bound"),
            }
        }
        Ok::<_, Error>(true)
    };
    discarded.await.unwrap_or_else(|error| {
        warn!(%error, "cannot discard the claim for the pod's extended resources");
        false
    })
}

async fn delete(client: &Client, pod: &PodInfo, name: &str) -> Result<(), Error> {
    let mut claim: ResourceClaim = client.get(&pod.key.namespace, name).await?;
    // Whoever may write the pod's status can name any claim there.
    if extended_claim_owner(&claim) != Some(pod.uid.as_str()) {
        return Ok(());
    }
    if remove_finalizer(claim.meta_mut(), FINALIZER) {
        client.update(&claim).await?;
    }
    let preconditions = Some(Preconditions { uid: Some(claim.meta().uid.clone()), resource_version: None });
    let options = DeleteOptions { preconditions, ..Default::default() };
    client.delete::<ResourceClaim>(&pod.key.namespace, name, options).await.map(drop)
}
