//! Starts and stops copies as the node's PersistentVolumes change.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use api_client::{Changes, Reflector, Selection};
use futures::future::join_all;
use kubelet_host::{retry::Retry, tasks};
use kubelet_network::wireguard::replication::ReplicationLink;
use objects::volume::{Layout, NodeSupport, local};
use parking_lot::Mutex;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind,
    k8s::core::v1::{Node, PersistentVolume, Pod},
};
use tokio::{
    sync::{Notify, OnceCell, watch},
    time::{sleep, timeout},
};
use tracing::{info, warn};
use volume_replica::{Drbd, Status, Timeouts};

use super::{
    host::CopyHost,
    links::Links,
    location::{self, Location},
    member::Member,
    reuse,
    store::Reconnect,
};
use crate::{
    blocking,
    volume_data::{VolumeData, is_released},
};

const RETRY: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(5);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(60);

/// The copies of one node. Maps are keyed by the name of the PersistentVolume.
pub struct Replicas {
    data: VolumeData,
    reconnect: Option<Reconnect>,
    root_dir: PathBuf,
    headroom_bytes: u64,
    links: Arc<Links>,
    drbd: OnceCell<Drbd>,
    members: Mutex<BTreeMap<String, Arc<Member>>>,
    start_errors: Mutex<BTreeMap<String, String>>,
    promotions: watch::Sender<()>,
    volumes_changed: Notify,
    member_removed: Notify,
}

impl Replicas {
    pub fn new(
        data: VolumeData,
        reconnect: Option<Reconnect>,
        root_dir: PathBuf,
        headroom_bytes: u64,
        link: ReplicationLink,
    ) -> Self {
        Self {
            links: Arc::new(Links::new(data.node.clone(), link)),
            data,
            reconnect,
            root_dir,
            headroom_bytes,
            drbd: OnceCell::new(),
            members: Mutex::default(),
            start_errors: Mutex::default(),
            promotions: watch::Sender::new(()),
            volumes_changed: Notify::new(),
            member_removed: Notify::new(),
        }
    }

    pub fn statuses(&self) -> BTreeMap<String, Status> {
        let errors = self.start_errors.lock().clone();
        let failed = errors.into_iter().map(|(name, error)| (name, Status { error: Some(error), ..Status::default() }));
        failed.chain(self.all().into_iter().map(|member| (member.host.name.clone(), member.replica.status()))).collect()
    }

    /// Changes whenever a copy becomes available to pods.
    pub(crate) fn promotions(&self) -> watch::Receiver<()> {
        self.promotions.subscribe()
    }

    pub(crate) fn member(&self, volume: &str) -> Result<Arc<Member>> {
        let member = self.members.lock().get(volume).cloned();
        member.with_context(|| {
            let error = self.start_errors.lock().get(volume).cloned();
            error.unwrap_or_else(|| "waiting for replication to start on this node".to_owned())
        })
    }

    /// `owned` watches all Nodes, and the volumes that this node owns. The kernel keeps replicating after `shutdown`.
    pub async fn run(self: Arc<Self>, owned: Reflector, shutdown: Shutdown) {
        let tasks = Tasks::of(&shutdown);
        let work = async {
            self.resume().await;
            self.until_supported(&owned).await;
            let selection = Selection { labels: format!("{}={}", local::PEER, self.data.node), ..Selection::default() };
            // It matches no pod. A watch that selects pods by node receives few bookmarks, so the node stays idle.
            let pods = Selection { fields: format!("spec.nodeName={}", self.data.node), ..selection.clone() };
            let second =
                Reflector::builder(self.data.client.clone()).watch::<PersistentVolume>(selection).watch::<Pod>(pods);
            let watches = [owned.clone(), second.start(&tasks, shutdown.clone())];
            for reflector in &watches {
                reflector.synced().await;
            }
            tokio::join!(self.follow_volumes(&watches), self.remove_unwanted(&watches), self.links.maintain());
        };
        tokio::select! {
            () = shutdown.triggered() => {}
            () = Box::pin(work) => {}
        }
        for member in self.all() {
            member.replica.stop().await;
        }
    }

    fn all(&self) -> Vec<Arc<Member>> {
        self.members.lock().values().cloned().collect()
    }

    /// Does not wait for the API server: the users of a frozen primary must be killed without it.
    async fn resume(&self) {
        let saved = location::load(&self.root_dir).unwrap_or_else(|error| {
            warn!(%error, "cannot read the saved list of replicas; waiting for the API server");
            None
        });
        self.start(saved.unwrap_or_default()).await;
    }

    /// A node that cannot hold copies needs no second watch.
    async fn until_supported(&self, owned: &Reflector) {
        let mut changes = owned.changes();
        loop {
            let support = owned.cache::<Node>().get("", &self.data.node).and_then(|node| NodeSupport::of(&node));
            if !self.statuses().is_empty() || NodeSupport::obstacle(support.as_ref(), Layout::Replicated, 0).is_none() {
                return;
            }
            changed(&mut changes).await;
        }
    }

    async fn follow_volumes(&self, watches: &[Reflector; 2]) {
        let [mut owned, mut second] = watches.each_ref().map(Reflector::changes);
        loop {
            let volumes = cached(watches);
            let wanted = volumes
                .iter()
                .filter_map(|(name, volume)| Some((name.clone(), Location::of(volume, &self.data.node)?)));
            let wanted: BTreeMap<_, _> = wanted.collect();
            self.start(wanted).await;
            for member in self.all() {
                match volumes.get(&member.host.name) {
                    Some(volume) => member.observe(volume),
                    None => member.replica.wake(),
                }
            }
            self.links.refresh();
            self.volumes_changed.notify_one();
            let has_failed = !self.start_errors.lock().is_empty();
            tokio::select! {
                () = changed(&mut owned) => {}
                () = changed(&mut second) => {}
                () = self.member_removed.notified() => {}
                () = sleep(RETRY_MAX), if has_failed => {}
            }
        }
    }

    /// Starts those that are not running.
    async fn start(&self, mut wanted: BTreeMap<String, Location>) {
        // Users are found by the minor, so a deleted volume must release it first.
        for member in self.all() {
            wanted.retain(|name, location| *name != member.host.name && location.minor != member.host.location.minor);
        }
        self.start_errors.lock().retain(|name, _| wanted.contains_key(name));
        if wanted.is_empty() {
            return;
        }
        let directory = self.root_dir.join("drbd");
        match self.drbd.get_or_try_init(|| Drbd::open(&directory, Timeouts::default())).await {
            Ok(drbd) => {
                self.start_errors.lock().clear();
                for (name, location) in wanted {
                    self.add(drbd, name, location);
                }
                self.save();
            }
            Err(error) => {
                for volume in wanted.into_keys() {
                    if self.start_errors.lock().insert(volume.clone(), error.to_string()).is_none() {
                        warn!(volume, %error, "cannot start a replica, retrying");
                    }
                }
            }
        }
    }

    fn add(&self, drbd: &Drbd, name: String, location: Location) {
        info!(volume = name, location.directory, location.minor, "starting a replica");
        let host = Arc::new(CopyHost {
            name: name.clone(),
            location,
            data: self.data.clone(),
            reconnect: self.reconnect.clone(),
            headroom_bytes: self.headroom_bytes,
            links: self.links.clone(),
            stored: Mutex::default(),
            mounting: Arc::default(),
        });
        let replica = drbd.start(&name, &self.data.node, host.clone());
        let member = Arc::new(Member { host, replica, watched: Mutex::default() });
        self.members.lock().insert(name, member.clone());
        tasks::spawn(member.follow(self.promotions.clone()));
    }

    fn save(&self) {
        let locations =
            self.all().iter().map(|member| (member.host.name.clone(), member.host.location.clone())).collect();
        if let Err(error) = location::save(&self.root_dir, &locations) {
            warn!(%error, "cannot save the list of replicas; after a restart they will wait for the API server");
        }
    }

    async fn remove_unwanted(&self, watches: &[Reflector; 2]) {
        let mut retry = Retry::new(RETRY, RETRY_MAX);
        loop {
            let (volumes, mut unwanted) = (cached(watches), self.all());
            unwanted.retain(|member| {
                member.is_stopped() || !volumes.get(&member.host.name).is_some_and(|volume| self.wants(member, volume))
            });
            if unwanted.is_empty() {
                retry.reset();
                self.volumes_changed.notified().await;
                continue;
            }
            let removals: Vec<_> = unwanted.iter().map(|member| self.remove(member)).collect();
            for (index, result) in join_all(removals).await.into_iter().enumerate() {
                if let Err(error) = result.map_err(|error| format!("{error:#}"))
                    && retry.should_log(&error)
                {
                    warn!(volume = unwanted[index].host.name, error, "cannot remove a replica, retrying");
                }
            }
            sleep(retry.wait()).await;
        }
    }

    fn wants(&self, member: &Member, volume: &PersistentVolume) -> bool {
        volume.meta().name == member.host.name && member.host.location.is_wanted(volume, &self.data.node)
    }

    /// The image stays as an orphan, unless this node saw the deletion of its claim.
    async fn remove(&self, member: &Member) -> Result<()> {
        let volume = &member.host.name;
        if !member.is_stopped() {
            // During a failover, the volume is briefly in neither cache.
            let volumes = self.data.owned_and_second_copies().await?;
            if volumes.iter().any(|listed| self.wants(member, listed)) {
                return Ok(());
            }
            // No node changes the record of a released volume.
            let released = volumes.iter().find(|listed| listed.meta().name == *volume && is_released(listed));
            if released.and_then(local::peer) == Some(self.data.node.as_str()) {
                // Leaving first would freeze the primary, which then could not flush the files that an undo restores.
                let _ = timeout(FLUSH_TIMEOUT, member.until_disconnected()).await;
            }
            info!(volume, "stopping a replica that its volume no longer needs");
            member.replica.stop().await;
            let (record, disk) = (released.and_then(volume_record::read), member.replica.status().disk);
            if record.is_some_and(|record| reuse::is_current(&record, &self.data.node, disk))
                && let Ok(image) = member.host.image()
                && let Err(error) = blocking(move || image.set_final(true)).await
            {
                warn!(volume, %error, "cannot mark a copy as current; an undo will wait for an administrator");
            }
        }
        self.drbd.get().context("DRBD is not set up")?.remove(volume, &*member.host).await?;
        if let Ok(image) = member.host.image() {
            blocking(move || if image.is_replica()? { image.detach() } else { Ok(()) }).await?;
        }
        let last = member.watched.lock().as_deref().cloned();
        if let Some(last) = last {
            self.data.retire_if_released(last).await?;
        }
        self.links.set(volume, None);
        self.members.lock().remove(volume);
        self.save();
        self.member_removed.notify_one();
        info!(volume, "replica removed");
        Ok(())
    }
}

fn cached(watches: &[Reflector; 2]) -> BTreeMap<String, Arc<PersistentVolume>> {
    let volumes = watches.iter().flat_map(|reflector| reflector.cache::<PersistentVolume>().list());
    volumes.map(|volume| (volume.meta().name.clone(), volume)).collect()
}

/// Resolves once a volume or a Node has changed.
async fn changed(changes: &mut Changes) {
    loop {
        let batch = changes.recv_all().await;
        if batch.is_empty() {
            return std::future::pending().await;
        }
        if batch.iter().any(|change| change.is::<PersistentVolume>() || change.is::<Node>()) {
            return;
        }
    }
}
