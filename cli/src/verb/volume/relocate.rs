//! `stay volume move`: checks and requests a move, and follows it. The controller manager carries it out.

mod group;
mod progress;

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use api_client::{Error, Selection, Target};
use diagnosis::impact::relocation::obstacle;
use health::{inventory::Inventory, is_ready};
use objects::volume::{
    Layout, local,
    moves::{Move, Phase},
};
use proto::{
    Kind as _, Object,
    forestay::node::v1::{VolumeMoveRequest, volume_move_request::Operation},
    k8s::{
        core::v1::{Node, PersistentVolume, Pod},
        meta::v1::{DeleteOptions, ObjectMeta},
        policy::v1::Eviction,
    },
};
use tonic::Code;

use crate::{
    flags::DryRun,
    output::Streams,
    session::{Session, is_not_found, write_options},
};
use group::{Group, group};

const BUDGET_RETRY_DELAY: Duration = Duration::from_secs(5);
const SPACE_TIMEOUT: Duration = Duration::from_secs(20);

/// Move the built-in volumes of claims to another node or class and restart their pods; the old files are kept
#[derive(Debug, Default, clap::Args)]
pub struct MoveClaims {
    /// Names of the claims. Other built-in volumes of their pods move with them
    #[arg(required = true, value_name = "CLAIM")]
    pub claims: Vec<String>,
    /// Target node; by default, the node with the least volume data that has room for the files and the pods
    #[arg(long, value_name = "NODE")]
    pub to_node: Option<String>,
    /// Convert the volumes of the named claims to this class. They stay on their node unless --to-node is set
    #[arg(long, value_name = "CLASS", value_parser = ["sized", "replicated"])]
    pub to_class: Option<String>,
    /// Do not ask for confirmation
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub yes: bool,
    /// Delete the pods instead of evicting them, bypassing disruption budgets
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub disable_eviction: bool,
    /// Cancel a move that has not switched to the target yet
    #[arg(long, conflicts_with_all = ["to_node", "to_class", "disable_eviction"], num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub cancel: bool,
}

impl MoveClaims {
    pub async fn run(&self, session: &Session, namespace: &str, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let (client, mut handled) = (session.client()?, Vec::<Move>::new());
        for claim in &self.claims {
            if handled.iter().any(|record| record.has_claim(namespace, claim)) {
                continue;
            }
            let (nodes, _) = client.list::<Node>("", Selection::default()).await?;
            let ready: Vec<&Node> = nodes.iter().filter(|node| is_ready(node)).collect();
            let inventory = Inventory::read(&client, session.volume_directories_client()?, &ready).await?;
            let active = inventory.moves().find(|(_, record)| record.has_claim(namespace, claim));
            if let Some((volume, record)) = active {
                handled.push(record.clone());
                self.attach(session, &volume.meta().name, record, streams).await?;
                continue;
            }
            ensure!(!self.cancel, "claim {claim} is not being moved");
            let (pods, _) = client.list::<Pod>(namespace, Selection::default()).await?;
            let mut group = group(&inventory, &pods, namespace, claim)?;
            group.convert(&self.claims, self.layout());
            let stays = self.wanted_node(&group) == Some(&group.source);
            if stays {
                group.keep_converted();
            }
            if group.members.is_empty() {
                let class = self.to_class.as_ref().map(|class| format!("{class} and ")).unwrap_or_default();
                writeln!(streams.out, "persistentvolumeclaim/{claim} is already {class}on node {}", group.source)?;
                continue;
            }
            group.check_pods(stays)?;
            // Claims without pods stay together, because one pod may need them all later.
            let preferred = handled.last().filter(|_| group.pods.is_empty()).map(|last| last.target.as_str());
            let target = Box::pin(self.choose_target(session, &inventory, &ready, &group, preferred)).await?;
            let record = Move {
                token: format!("{:08x}", rand::random::<u32>()),
                source: group.source.clone(),
                switchover: group.can_switch_to(&target),
                target,
                namespace: namespace.to_owned(),
                members: group.members.clone(),
                disable_eviction: self.disable_eviction,
                ..Move::default()
            };
            self.confirm(&group, &record.target, streams)?;
            for pod in group.pods.iter().filter(|_| !self.disable_eviction) {
                wait_for_budget(session, pod, streams).await?;
            }
            let name = &group.members[0].volume;
            let mut volume = client.get::<PersistentVolume>("", name).await?;
            ensure!(Move::read(&volume).is_none_or(|other| other.phase.is_final()), "claim {claim} is already moving");
            record.write(&mut volume);
            client.update(&volume).await.context("cannot request the move; run the command again")?;
            writeln!(streams.err, "The move continues if you interrupt this command.")?;
            handled.push(record.clone());
            progress::follow(&client, name, record, streams).await?;
        }
        Ok(())
    }

    fn layout(&self) -> Option<Layout> {
        Layout::ALL.into_iter().find(|layout| self.to_class.as_deref() == Some(layout.class()))
    }

    fn wanted_node<'a>(&'a self, group: &'a Group) -> Option<&'a String> {
        self.to_node.as_ref().or(self.to_class.as_ref().map(|_| &group.source))
    }

    /// Follows or cancels the move whose record is on the volume `name`.
    async fn attach(
        &self,
        session: &Session,
        name: &str,
        record: Move,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<()> {
        let (client, target) = (session.client()?, record.target.clone());
        if !self.cancel {
            let is_same = self.to_node.as_ref().is_none_or(|wanted| *wanted == target)
                && (self.to_class.is_none() || record.members.iter().any(|member| member.layout == self.layout()));
            ensure!(is_same, "the claim is already moving to node {target}: wait, or stop that move with --cancel");
            return progress::follow(&client, name, record, streams).await;
        }
        let mut volume = client.get::<PersistentVolume>("", name).await?;
        let record = Move::read(&volume).unwrap_or(record);
        let phase = match record.phase {
            Phase::Pending | Phase::Copying | Phase::Failed => Phase::Failed,
            Phase::Stopping | Phase::CopyingChanges | Phase::RollingBack => Phase::RollingBack,
            Phase::Switching | Phase::Succeeded => {
                bail!("the claim has switched to node {target}: move it back instead")
            }
        };
        Move { phase, error: "the move was canceled".to_owned(), ..record }.write(&mut volume);
        client.update(&volume).await.context("cannot cancel the move; run the command again")?;
        Ok(writeln!(streams.out, "move to node {target} canceled")?)
    }

    async fn choose_target(
        &self,
        session: &Session,
        inventory: &Inventory,
        ready: &[&Node],
        group: &Group,
        preferred: Option<&str>,
    ) -> anyhow::Result<String> {
        let source = &group.source;
        for (volume, member) in group.volumes.iter().zip(&group.members) {
            ensure!(
                inventory.directory_of(volume).is_some(),
                "node {source} is unavailable, or lacks the files of claim {}: run `stay doctor`",
                member.claim
            );
        }
        let mut candidates = ready.to_vec();
        candidates.retain(|node| match self.wanted_node(group) {
            Some(wanted) => node.meta().name == *wanted,
            None => node.meta().name != *source && node.spec.as_ref().is_none_or(|spec| !spec.unschedulable),
        });
        candidates.sort_by_cached_key(|node| {
            let own = inventory.directories().filter(|(name, _)| *name == node.meta().name);
            let used_bytes = own.filter_map(|(_, found)| found.used_bytes).fold(0, u64::saturating_add);
            let is_tainted = node.spec.as_ref().is_some_and(|spec| !spec.taints.is_empty());
            (
                is_tainted,
                !group.can_switch_to(&node.meta().name),
                preferred != Some(node.meta().name.as_str()),
                used_bytes,
            )
        });
        let sizes = group.volumes.iter().filter_map(|volume| inventory.directory_of(volume)?.used_bytes);
        let size_bytes = sizes.fold(0, u64::saturating_add);
        let mut reasons = Vec::new();
        for node in candidates {
            let name = &node.meta().name;
            if !inventory.nodes.get(name).is_some_and(Result::is_ok)
                || !node.meta().annotations.contains_key(local::FOLDERS)
            {
                reasons.push(format!("{name} is unreachable, or does not provide built-in volumes"));
                continue;
            }
            if !group.can_switch_to(name) {
                if let Some(why) = group.image_obstacle(node) {
                    reasons.push(format!("{name} {why}"));
                    continue;
                }
                if let Err(why) = check_space(session, name, size_bytes).await {
                    reasons.push(format!("on {name}, {why}"));
                    continue;
                }
            }
            if name == source {
                let is_open = node.spec.as_ref().is_none_or(|spec| !spec.unschedulable);
                ensure!(is_open || group.pods.is_empty(), "the pods could not restart on {name}: uncordon it first");
                return Ok(name.clone());
            }
            let mut moved = group.volumes.clone();
            for (volume, member) in moved.iter_mut().zip(&group.members) {
                local::set_location(volume, node, member.directory.clone());
            }
            match obstacle(session.diagnosis_source()?, source, &moved, &group.pods).await? {
                None => return Ok(name.clone()),
                Some(why) => reasons.push(format!("on {name}, {why}")),
            }
        }
        ensure!(reasons.is_empty(), "cannot move the volumes: {}", reasons.join("; "));
        match self.wanted_node(group) {
            Some(wanted) => bail!("node {wanted} does not exist or is not ready: choose another --to-node"),
            None => bail!("no other node is ready and schedulable: add or uncordon one"),
        }
    }

    fn confirm(&self, group: &Group, target: &str, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        for member in &group.members {
            if let Some(layout) = member.layout {
                writeln!(
                    streams.out,
                    "persistentvolumeclaim/{} will become {} on {target}",
                    member.claim,
                    layout.class()
                )?;
                continue;
            }
            writeln!(
                streams.out,
                "persistentvolumeclaim/{} will move from {} to {target}",
                member.claim, group.source
            )?;
        }
        for pod in &group.pods {
            writeln!(streams.out, "pod/{} will restart on {target}", pod.meta().name)?;
        }
        if !self.yes {
            write!(streams.out, "Do you want to continue? (y/N): ")?;
            streams.out.flush()?;
            let mut answer = String::new();
            std::io::stdin().read_line(&mut answer)?;
            ensure!(answer.trim().eq_ignore_ascii_case("y"), "the move was not started: answer y, or pass --yes");
        }
        Ok(streams.out.flush()?)
    }
}

/// The controller repeats this check, so a user who may not ask the node can still move volumes.
async fn check_space(session: &Session, node: &str, size_bytes: u64) -> anyhow::Result<()> {
    let request = VolumeMoveRequest {
        node: node.to_owned(),
        id: "check".to_owned(),
        operation: Operation::CheckSpace.into(),
        size_bytes,
        ..VolumeMoveRequest::default()
    };
    let mut service = session.volume_moves_client()?;
    let asking = async { service.session(futures::stream::iter([request])).await?.into_inner().message().await };
    match tokio::time::timeout(SPACE_TIMEOUT, asking).await.context("the kubelet is not responding")? {
        Err(status) if status.code() == Code::Unimplemented => {
            bail!("moves require Forestay 0.5 or later: run `stay upgrade`")
        }
        Err(status) if status.code() != Code::PermissionDenied => bail!("{}", status.message()),
        _ => Ok(()),
    }
}

/// Waits as a drain does, because a pod that was just moved may still be starting.
async fn wait_for_budget(session: &Session, pod: &Pod, streams: &mut Streams<'_>) -> anyhow::Result<()> {
    let ObjectMeta { namespace, name, .. } = pod.meta();
    let eviction = Eviction {
        metadata: Some(ObjectMeta { name: name.clone(), namespace: namespace.clone(), ..ObjectMeta::default() }),
        delete_options: Some(DeleteOptions { dry_run: vec!["All".to_owned()], ..DeleteOptions::default() }),
    };
    let target = Target { subresource: "eviction".to_owned(), ..api_client::target::<Pod>(namespace, name) };
    loop {
        match session.create(target.clone(), Object::of(&eviction), write_options(DryRun::Server, "stay")).await {
            Err(error) if matches!(error.downcast_ref(), Some(Error::TooManyRequests(_))) => {
                writeln!(
                    streams.err,
                    "Waiting for the disruption budget of pod {name}; --disable-eviction bypasses it"
                )?;
                session.delay(BUDGET_RETRY_DELAY).await;
            }
            Err(error) if !is_not_found(&error) => return Err(error.context(format!("cannot evict pod {name}"))),
            _ => return Ok(()),
        }
    }
}
