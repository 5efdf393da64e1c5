//! The built-in volumes that keep a drained node's pods from running elsewhere.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use api_client::Selection;
use objects::{
    pod::is_terminal,
    volume::{claims_of, local},
};
use proto::{
    Kind as _,
    k8s::core::v1::{PersistentVolume, Pod},
};

use super::Drain;
use crate::{flags::DryRun, output::Streams, session::Session, verb::volume::relocate::MoveClaims};

/// Names of claims, by namespace.
type Claims = BTreeMap<String, Vec<String>>;

/// Names the claims that pin `pods` to the node. A drain does not require permission to list volumes.
pub(super) async fn warn(session: &Session, node: &str, pods: &[Pod], streams: &mut Streams<'_>) -> anyhow::Result<()> {
    for (namespace, claims) in pinning(session, node, pods).await.unwrap_or_default() {
        writeln!(
            streams.err,
            "Warning: these claims in namespace {namespace} have their volumes on {node}, so their pods will stay Pending: \
             {}. To move them, add --move-volumes, or use `stay volume move`",
            claims.join(", ")
        )?;
    }
    Ok(())
}

/// Moves the volumes of `pods`, and of the pods that an earlier drain left pending.
pub(super) async fn move_all(
    drain: &Drain,
    session: &Session,
    node: &str,
    pods: &[Pod],
    streams: &mut Streams<'_>,
) -> anyhow::Result<()> {
    let pending = Selection { labels: drain.pod_selector.clone(), fields: "spec.nodeName=".to_owned() };
    let mut all = session.list_as::<Pod>("", pending).await?;
    all.extend_from_slice(pods);
    let moving = async {
        for (namespace, claims) in pinning(session, node, &all).await? {
            let dry_run = drain.patch_flags.dry_run;
            if matches!(dry_run, DryRun::Client | DryRun::Server) {
                writeln!(streams.out, "moving claims in {namespace}: {}{}", claims.join(", "), dry_run.suffix())?;
                continue;
            }
            let command =
                MoveClaims { claims, yes: true, disable_eviction: drain.disable_eviction, ..MoveClaims::default() };
            command.run(session, &namespace, streams).await?;
        }
        anyhow::Ok(())
    };
    if drain.timeout.is_zero() {
        return moving.await;
    }
    tokio::time::timeout(drain.timeout, moving).await.context("timed out; a move that has started continues")?
}

async fn pinning(session: &Session, node: &str, pods: &[Pod]) -> anyhow::Result<Claims> {
    let (mut used, mut claims) = (BTreeSet::new(), Claims::new());
    for pod in pods.iter().filter(|pod| !is_terminal(pod)) {
        let lasting = claims_of(pod).into_iter().filter(|found| !found.is_ephemeral);
        used.extend(lasting.map(|found| (pod.meta().namespace.clone(), found.claim)));
    }
    if used.is_empty() {
        return Ok(claims);
    }
    let mut volumes = session.list_as::<PersistentVolume>("", Selection::default()).await?;
    volumes.retain(|volume| {
        local::node(volume) == Some(node)
            && volume.status.as_ref().is_some_and(|status| status.phase == objects::phase::volume::BOUND)
    });
    for claim in volumes.into_iter().filter_map(|volume| volume.spec?.claim_ref) {
        if let Some((namespace, name)) = used.take(&(claim.namespace.clone(), claim.name.clone())) {
            claims.entry(namespace).or_default().push(name);
        }
    }
    Ok(claims)
}
