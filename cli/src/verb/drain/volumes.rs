//! The built-in volumes that keep a drained node's pods from running elsewhere.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use api_client::Selection;
use objects::{
    meta::has_finalizer,
    phase,
    pod::is_terminal,
    volume::{claims_of, local, moves::Move},
};
use proto::{
    Kind as _,
    k8s::core::v1::{PersistentVolume, Pod},
};
use volume_record::State;

use super::{Drain, daemon_set_of};
use crate::{flags::DryRun, output::Streams, session::Session, verb::volume::relocate::MoveClaims};

/// Names of claims, by namespace.
type Claims = BTreeMap<String, Vec<String>>;

/// Names the claims that pin `pods` to the node. A drain does not require permission to list volumes.
pub(super) async fn warn(session: &Session, node: &str, pods: &[Pod], streams: &mut Streams<'_>) -> anyhow::Result<()> {
    if pods.iter().all(|pod| claims_of(pod).is_empty()) {
        return Ok(());
    }
    let volumes = list(session).await.unwrap_or_default();
    for (namespace, claims) in movable(&volumes, node, pods, false) {
        writeln!(
            streams.err,
            "Warning: these claims in namespace {namespace} have their volumes on {node}, so their pods will stay Pending: \
             {}. To move them, add --move-volumes, or use `stay volume move`",
            claims.join(", ")
        )?;
    }
    Ok(())
}

/// Moves the node's volumes, and names those that stay, because the machine may be removed next.
pub(super) async fn move_all(
    drain: &Drain,
    session: &Session,
    node: &str,
    streams: &mut Streams<'_>,
) -> anyhow::Result<()> {
    let mut pods = Vec::new();
    // An earlier drain may have left pods pending.
    for name in [node, ""] {
        let selection = Selection { labels: drain.pod_selector.clone(), fields: format!("spec.nodeName={name}") };
        pods.extend(session.list_as::<Pod>("", selection).await?);
    }
    let dry_run = drain.patch_flags.dry_run;
    let is_dry_run = matches!(dry_run, DryRun::Client | DryRun::Server);
    let moving = async {
        let volumes = list(session).await?;
        for record in volumes.iter().filter_map(Move::read) {
            ensure!(
                record.phase.is_final() || record.target != node,
                "volumes in namespace {} are moving to this node: wait, or run `stay volume move --cancel` for their claims",
                record.namespace
            );
        }
        for (namespace, claims) in movable(&volumes, node, &pods, drain.pod_selector.is_empty()) {
            if is_dry_run {
                writeln!(streams.out, "moving claims in {namespace}: {}{}", claims.join(", "), dry_run.suffix())?;
                continue;
            }
            let command =
                MoveClaims { claims, yes: true, disable_eviction: drain.disable_eviction, ..MoveClaims::default() };
            command.run(session, &namespace, streams).await?;
        }
        let volumes = list(session).await?;
        let left = volumes.iter().filter(|volume| is_fixed_to(volume, node));
        let names = Vec::from_iter(left.map(|volume| volume.meta().name.as_str())).join(", ");
        if !is_dry_run && !names.is_empty() {
            writeln!(
                streams.err,
                "Warning: these volumes stay on {node}: {names}. Check `stay volume list` before you remove the machine"
            )?;
        }
        anyhow::Ok(())
    };
    if drain.timeout.is_zero() {
        return moving.await;
    }
    tokio::time::timeout(drain.timeout, moving).await.context("timed out; a move that has started continues")?
}

/// A volume with a current second copy switches to it instead.
fn is_fixed_to(volume: &PersistentVolume, node: &str) -> bool {
    local::node(volume) == Some(node) && volume_record::read(volume).is_none_or(|record| record.state != State::Paired)
}

async fn list(session: &Session) -> anyhow::Result<Vec<PersistentVolume>> {
    session.list_as::<PersistentVolume>("", Selection::default()).await
}

/// The claims of `pods` that can leave the node. With `includes_idle`, all others that have files follow them.
fn movable(volumes: &[PersistentVolume], node: &str, pods: &[Pod], includes_idle: bool) -> Claims {
    let (mut used, mut staying) = (BTreeSet::new(), BTreeSet::new());
    for pod in pods {
        for found in claims_of(pod) {
            let key = (pod.meta().namespace.clone(), found.claim);
            if found.is_ephemeral || daemon_set_of(pod).is_some() {
                staying.insert(key);
            } else if !is_terminal(pod) {
                used.insert(key);
            }
        }
    }
    let mut ordered = BTreeSet::new();
    for volume in volumes.iter().filter(|volume| is_fixed_to(volume, node)) {
        let Some(claim) = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref()) else { continue };
        let key = (claim.namespace.clone(), claim.name.clone());
        let is_bound = volume.status.as_ref().is_some_and(|status| status.phase == phase::volume::BOUND);
        let is_wanted = used.contains(&key) || includes_idle && has_finalizer(volume.meta(), local::FOLDER);
        if is_bound && is_wanted && !staying.contains(&key) {
            ordered.insert((!used.contains(&key), key));
        }
    }
    let mut claims = Claims::new();
    for (_, (namespace, name)) in ordered {
        claims.entry(namespace).or_default().push(name);
    }
    claims
}

#[cfg(test)]
mod tests {
    use objects::volume::PROVISIONED_BY;
    use proto::k8s::core::v1::Node;

    use super::*;

    #[test]
    fn claims_without_pods_leave_too() {
        let (mut volume, mut node) = (PersistentVolume::default(), Node::default());
        node.meta_mut().name = "n1".into();
        local::set_existing_location(&mut volume, &node, "/v".to_owned());
        volume.meta_mut().annotations.insert(PROVISIONED_BY.into(), local::PROVISIONER.into());
        volume.spec.get_or_insert_default().claim_ref.get_or_insert_default().name = "idle".into();
        volume.status.get_or_insert_default().phase = phase::volume::BOUND.into();
        let volumes = [volume];
        assert_eq!(movable(&volumes, "n1", &[], true)[""], ["idle"]);
        assert!(movable(&volumes, "n1", &[], false).is_empty());
        assert!(movable(&volumes, "n2", &[], true).is_empty());
    }
}
