//! Carries out the steps of a move. All reads go to the API server, because a cache may predate the fence.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use api_client::{Client, Selection, Target};
use objects::{
    meta::{controller_of, is_deleting},
    pod::{is_terminal, spec},
    volume::{
        Layout, PROVISIONED_BY, capacity, claims_of, local,
        moves::{Member, Move, fence_of, set_fence},
    },
};
use proto::{
    Kind, Object, Resource,
    forestay::node::v1::{VolumeMoveRequest, volume_move_request::Operation},
    k8s::{
        core::v1::{Node, PersistentVolume, Pod},
        meta::v1::{DeleteOptions, ObjectMeta, Preconditions},
        policy::v1::Eviction,
    },
};
use tracing::warn;
use volume_record::State;

use super::{
    plan::{Permanent, Step},
    session::{Session, request},
};

const POLL: Duration = Duration::from_millis(250);
/// How long a pod may take to stop, after its grace period.
const STOP_MARGIN: Duration = Duration::from_secs(60);
const SWITCHOVER_TIMEOUT: Duration = Duration::from_secs(60);
const CONFLICTS_MAX: usize = 10;

#[derive(Default)]
pub struct Progress {
    pub copied_bytes: AtomicU64,
    pub total_bytes: AtomicU64,
}

/// With the source and the target.
pub type Sessions = Option<(Session, Session)>;

pub struct Executor<'a> {
    pub client: &'a Client,
    pub record: &'a Move,
    pub progress: &'a Progress,
}

impl Executor<'_> {
    pub async fn run(&self, step: Step, sessions: &mut Sessions) -> Result<()> {
        let Move { source, target, .. } = self.record;
        match step {
            Step::CopyChanges if self.record.switchover => self.switch_over().await,
            Step::CheckSpace
            | Step::CopyLive
            | Step::Seal
            | Step::Retire
            | Step::Install
            | Step::Unseal
            | Step::Discard
                if self.record.switchover =>
            {
                Ok(())
            }
            Step::DeleteLatePods if source == target => Ok(()),
            Step::CheckSpace => self.check_space(sessions).await,
            Step::CopyLive => self.copy(sessions, Operation::ReadLive, Operation::Sync).await,
            Step::Fence => self.fence().await,
            Step::StopPods => self.stop_pods().await,
            Step::Seal => self.open(source, Operation::Seal).await.map(drop),
            Step::CopyChanges => {
                self.copy(sessions, Operation::ReadSealed, Operation::Complete).await?;
                self.discard_records().await
            }
            Step::Install => self.open(target, Operation::Install).await.map(drop),
            Step::Switch => self.switch().await,
            Step::DeleteLatePods => {
                for pod in self.pods().await? {
                    self.remove(&pod, false).await?;
                }
                Ok(())
            }
            Step::Retire => self.unless_deleted(source, Operation::Retire).await,
            Step::Unfence => {
                // An abandoned write of the fence may be in flight. Retries need no new token.
                if self.record.waiting.is_empty() {
                    self.client.fence_earlier_writes().granted().await;
                }
                self.edit_fenced(&|volume, _| set_fence(volume, None)).await
            }
            Step::Unseal => self.unless_deleted(source, Operation::Unseal).await,
            Step::Discard => {
                // A copy that stays is listed as an orphan.
                if let Err(error) = self.unless_deleted(target, Operation::Discard).await {
                    warn!(%error, "cannot delete the copy of a volume that was not moved");
                }
                Ok(())
            }
        }
    }

    async fn open(&self, node: &str, operation: Operation) -> Result<Session> {
        Session::open(self.client, node, self.record, operation).await
    }

    async fn unless_deleted(&self, node: &str, operation: Operation) -> Result<()> {
        if find::<Node>(self.client, node).await?.is_some() {
            self.open(node, operation).await?;
        }
        Ok(())
    }

    async fn with_capacities(&self, operation: Operation) -> Result<VolumeMoveRequest> {
        let mut capacity_bytes = Vec::new();
        for member in &self.record.members {
            let volume = find::<PersistentVolume>(self.client, &member.volume).await?;
            let image = volume.filter(|volume| member.layout.unwrap_or_else(|| Layout::of(volume)).is_image());
            capacity_bytes.push(image.map_or(0, |volume| capacity(&volume).value().unsigned_abs()));
        }
        Ok(VolumeMoveRequest { capacity_bytes, ..request(operation) })
    }

    /// A failover removes the fence, so an intact one shows that the copy is current. No failover can follow this step.
    async fn discard_records(&self) -> Result<()> {
        for member in &self.record.members {
            edit(self.client, &member.volume, &|volume| {
                if let Some(record) = volume_record::read(volume) {
                    let is_current = fence_of(volume) == Some(self.record.id().as_str())
                        && !matches!(record.state, State::Restored | State::Forced);
                    ensure!(is_current, "volume {} may have a newer copy: see `stay volume list`", member.volume);
                    volume_record::discard(volume);
                }
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    /// The change of each volume's owner removes its fence.
    async fn switch_over(&self) -> Result<()> {
        let (target, mut waited) = (self.record.target.as_str(), Duration::ZERO);
        self.edit_fenced(&|volume, _| {
            if let Some(record) = volume_record::read(volume).filter(|record| record.is_peer(target)) {
                volume_record::write(volume, &record.with_switchover(true));
            }
        })
        .await?;
        for Member { volume: name, .. } in &self.record.members {
            while local::node(&self.client.get::<PersistentVolume>("", name).await?) != Some(target) {
                ensure!(waited < SWITCHOVER_TIMEOUT, "volume {name} did not switch over: see `stay volume list`");
                tokio::time::sleep(POLL).await;
                waited += POLL;
            }
        }
        Ok(())
    }

    async fn check_space(&self, sessions: &mut Sessions) -> Result<()> {
        let mut source = self.open(&self.record.source, Operation::Open).await?;
        let mut target = self.open(&self.record.target, Operation::Open).await?;
        let size_bytes = source.call(self.with_capacities(Operation::Measure).await?).await?.size_bytes;
        self.progress.total_bytes.store(size_bytes, Relaxed);
        target.call(VolumeMoveRequest { size_bytes, ..request(Operation::CheckSpace) }).await?;
        *sessions = Some((source, target));
        Ok(())
    }

    async fn copy(&self, sessions: &mut Sessions, read: Operation, finish: Operation) -> Result<()> {
        let (source, target) = sessions.as_mut().context("the copy was interrupted")?;
        let mut batch = source.call(request(read)).await?;
        loop {
            self.progress.copied_bytes.store(batch.size_bytes, Relaxed);
            let write = VolumeMoveRequest { changes: std::mem::take(&mut batch.changes), ..request(Operation::Write) };
            if !batch.more {
                target.call(write).await?;
                return target.call(self.with_capacities(finish).await?).await.map(drop);
            }
            batch = futures::future::try_join(source.call(request(Operation::ReadMore)), target.call(write)).await?.0;
        }
    }

    async fn fence(&self) -> Result<()> {
        for member in &self.record.members {
            edit(self.client, &member.volume, &|volume| {
                let is_unchanged = local::node(volume) == Some(self.record.source.as_str())
                    && local::directory(volume) == Some(member.directory.as_str())
                    && fence_of(volume).is_none()
                    && !is_deleting(volume.meta());
                ensure!(is_unchanged, "volume {} was changed or deleted during the move", member.volume);
                set_fence(volume, Some(&self.record.id()));
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    async fn switch(&self) -> Result<()> {
        let node: Node = self.client.get("", &self.record.target).await?;
        let root = node.meta().annotations.get(local::FOLDERS).context("the target has no built-in volumes")?;
        self.edit_fenced(&|volume, member| {
            local::set_location(volume, &node, format!("{root}/{}", member.directory));
            if let Some(layout) = member.layout {
                volume.meta_mut().annotations.insert(PROVISIONED_BY.to_owned(), layout.provisioner().to_owned());
                layout.class().clone_into(&mut volume.spec.get_or_insert_default().storage_class_name);
            }
        })
        .await?;
        // An undo, a restore or an adoption may have removed the fence.
        for Member { volume: name, directory, .. } in &self.record.members {
            let has_moved = find::<PersistentVolume>(self.client, name).await?.is_none_or(|volume| {
                local::node(&volume) == Some(self.record.target.as_str())
                    && local::directory(&volume) == Some(directory.as_str())
            });
            ensure!(has_moved, Permanent(format!("volume {name} was changed during the switch")));
        }
        Ok(())
    }

    /// Changes the volumes that still have this attempt's fence.
    async fn edit_fenced(&self, change: &(dyn Fn(&mut PersistentVolume, &Member) + Sync)) -> Result<()> {
        for member in &self.record.members {
            edit(self.client, &member.volume, &|volume| {
                if fence_of(volume) == Some(self.record.id().as_str()) {
                    change(volume, member);
                }
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    /// The pods on the source that may use the volumes.
    async fn pods(&self) -> Result<Vec<Pod>> {
        let Move { namespace, source, .. } = self.record;
        let selection = Selection { fields: format!("spec.nodeName={source}"), ..Selection::default() };
        let (mut pods, _) = self.client.list::<Pod>(namespace, selection).await?;
        pods.retain(|pod| {
            !is_terminal(pod) && claims_of(pod).iter().any(|used| self.record.has_claim(namespace, &used.claim))
        });
        Ok(pods)
    }

    async fn stop_pods(&self) -> Result<()> {
        let mut waited = Duration::ZERO;
        loop {
            let pods = self.pods().await?;
            if pods.is_empty() {
                return Ok(());
            }
            for pod in &pods {
                let (meta, grace) = (pod.meta(), spec(pod).termination_grace_period_seconds.unwrap_or(30));
                let limit = STOP_MARGIN.saturating_add(Duration::from_secs(grace.unsigned_abs()));
                ensure!(waited < limit, "pod {} did not stop in time", meta.name);
                if !is_deleting(meta) {
                    ensure!(controller_of(meta).is_some(), "pod {} has no controller: delete it first", meta.name);
                    self.remove(pod, !self.record.disable_eviction).await?;
                }
            }
            tokio::time::sleep(POLL).await;
            waited += POLL;
        }
    }

    async fn remove(&self, pod: &Pod, evicts: bool) -> Result<()> {
        let ObjectMeta { namespace, name, uid, .. } = pod.meta();
        let preconditions = Some(Preconditions { uid: Some(uid.clone()), ..Preconditions::default() });
        let options = DeleteOptions { preconditions, ..DeleteOptions::default() };
        let removed = if evicts {
            let metadata = ObjectMeta { name: name.clone(), namespace: namespace.clone(), ..ObjectMeta::default() };
            let eviction = Eviction { metadata: Some(metadata), delete_options: Some(options) };
            let target = Target { subresource: "eviction".to_owned(), ..api_client::target::<Pod>(namespace, name) };
            self.client.create_object(target, Object::of(&eviction)).await.map(drop)
        } else {
            self.client.delete::<Pod>(namespace, name, options).await.map(drop)
        };
        match removed {
            Err(error) if error.is_not_found() || error.is_conflict() => Ok(()),
            removed => removed.with_context(|| format!("cannot stop pod {name}")),
        }
    }
}

pub async fn find<K: Resource>(client: &Client, name: &str) -> Result<Option<K>> {
    match client.get::<K>("", name).await {
        Err(error) if error.is_not_found() => Ok(None),
        found => Ok(Some(found?)),
    }
}

/// Changes a volume by compare-and-swap. Returns whether it exists.
pub async fn edit(
    client: &Client,
    name: &str,
    change: &(dyn Fn(&mut PersistentVolume) -> Result<()> + Sync),
) -> Result<bool> {
    for _ in 0..CONFLICTS_MAX {
        let Some(stored) = find::<PersistentVolume>(client, name).await? else { return Ok(false) };
        let mut volume = stored.clone();
        change(&mut volume)?;
        if volume == stored {
            return Ok(true);
        }
        match client.update(&volume).await {
            Err(error) if error.is_conflict() => {}
            updated => return updated.map(|_| true).with_context(|| format!("cannot update volume {name}")),
        }
    }
    bail!("cannot update volume {name}: too many conflicting updates")
}
