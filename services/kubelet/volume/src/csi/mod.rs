//! Volumes of CSI drivers: programs, mostly pods themselves, that mount storage on the node.
//!
//! A volume is attached to the node by the attach/detach controller, staged (prepared once for the node) and published
//! (mounted for one pod) by its driver; and back in the reverse order, once the pod's containers have ended. All calls are
//! idempotent, and those for one volume come one after the other.

mod driver;
pub(super) mod expansion;
mod in_use;
mod record;
mod registration;
mod unmount;
mod volume;

use std::{
    collections::{BTreeMap, HashSet},
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use api_client::{Client, Reflector, events::Recorder};
use kubelet_host::{
    machine_info::DiskSpace,
    plugin_api::csi::v1::{
        CapacityRange, NodeExpandVolumeRequest, NodePublishVolumeRequest, NodeStageVolumeRequest, VolumeCapability,
    },
    turns::Turns,
};
use objects::{
    pod::{is_terminal, spec},
    resources::Amount,
    volume::{
        READ_WRITE_ONCE_POD,
        csi::{attachment_name, is_attached_first, unique_name},
    },
};
use parking_lot::Mutex;
use process_runtime::{
    shutdown::{Shutdown, Tasks},
    tick,
};
use proto::{
    Kind,
    k8s::{
        core::v1::{Node, PersistentVolumeClaim, Pod, Secret, SecretReference},
        storage::v1::{CsiDriver, VolumeAttachment},
    },
};
use tokio::sync::OwnedMutexGuard;
use tonic::Code;

use super::{is_mounted, ownership, pod_events::PodEvents, tokens::PodTokens};
pub use driver::not_registered;
use driver::{Driver, Drivers, explain, is_final};
use expansion::{Outcome, size_due};
use in_use::VolumesInUse;
use record::{Folders, Progress, Record};
pub use registration::Registration;
pub use volume::CsiVolume;

/// In the attributes or secrets of a volume: tokens of the pod's service account.
const TOKENS: &str = "csi.storage.k8s.io/serviceAccount.tokens";

/// How often a driver is asked again to unstage a volume that no pod has.
const UNSTAGE_INTERVAL: Duration = Duration::from_secs(20);

/// What the volumes of a node need.
pub struct Setup {
    pub client: Client,
    pub node: String,
    /// The folder that drivers know, usually /var/lib/kubelet.
    pub root: PathBuf,
    /// Uids of the pods that have files on this node.
    pub pods: Vec<String>,
    /// Watches nodes and CSIDrivers.
    pub reflector: Reflector,
    pub tokens: Arc<PodTokens>,
    pub recorder: Recorder,
}

/// A driver's name and its name for a volume.
type VolumeId = (String, String);

/// The CSI volumes of all pods of a node.
pub struct CsiVolumes {
    client: Client,
    node: String,
    folders: Folders,
    reflector: Reflector,
    drivers: Arc<Drivers>,
    in_use: VolumesInUse,
    tokens: Arc<PodTokens>,
    recorder: Recorder,
    /// Volumes that are staged, as far as this process knows.
    staged: Mutex<HashSet<VolumeId>>,
    /// Volumes that their drivers do not grow while they are in use. Each new mount tries again.
    grown_later: Mutex<HashSet<VolumeId>>,
    locks: Turns<VolumeId>,
}

impl CsiVolumes {
    /// Finds the volumes that an earlier kubelet has left.
    ///
    /// # Errors
    /// The folders cannot be made or read.
    pub fn open(setup: Setup) -> io::Result<Self> {
        let Setup { client, node, root, pods, reflector, tokens, recorder } = setup;
        let folders = Folders::new(root);
        folders.create()?;
        let mut used = Vec::new();
        for uid in pods {
            let volumes = folders.of_pod(&uid)?.into_iter().filter(|volume| !volume.attachment.is_empty());
            used.extend(volumes.map(|volume| (volume, uid.clone())));
        }
        for volume in folders.left(&node)?.into_iter().filter(|volume| !volume.attachment.is_empty()) {
            let holder = folders.left_name(&volume);
            used.push((volume, holder));
        }
        Ok(Self {
            in_use: VolumesInUse::new(client.clone(), node.clone(), used),
            client,
            node,
            folders,
            reflector,
            drivers: Arc::default(),
            tokens,
            recorder,
            staged: Mutex::default(),
            grown_later: Mutex::default(),
            locks: Turns::default(),
        })
    }

    /// Keeps the API informed until shutdown. Returns what registers drivers.
    pub fn start(self: &Arc<Self>, tasks: &Tasks, shutdown: &Shutdown) -> Arc<Registration> {
        let registration = Arc::new(Registration {
            client: self.client.clone(),
            node: self.node.clone(),
            nodes: self.reflector.cache(),
            driver_objects: self.reflector.cache(),
            drivers: self.drivers.clone(),
        });
        tasks.spawn("CSI drivers", registration.clone().run(shutdown.clone()));
        let (volumes, stop) = (self.clone(), shutdown.clone());
        tasks.spawn("volumes in use", async move { volumes.in_use.run(volumes.reflector.clone(), stop).await });
        let (volumes, stop) = (self.clone(), shutdown.clone());
        let unstage = async move {
            loop {
                tick::sleep(UNSTAGE_INTERVAL).await;
                volumes.unstage_left().await;
            }
        };
        tasks.spawn("staged volumes", async move {
            tokio::select! {
                () = stop.triggered() => {}
                _ = unstage => {}
            }
        });
        registration
    }

    /// What a driver wants. One without a CSIDriver attaches its volumes, and wants nothing else.
    fn object(&self, driver: &str) -> Option<Arc<CsiDriver>> {
        self.reflector.cache::<CsiDriver>().get("", driver)
    }

    /// Keeps a volume attached for a pod. Returns what the driver needs to mount it.
    ///
    /// # Errors
    /// Why it is not attached yet.
    pub(crate) async fn attachment(&self, uid: &str, volume: &CsiVolume) -> Result<BTreeMap<String, String>, String> {
        if volume.is_ephemeral() || !is_attached_first(self.object(&volume.record.driver_name).as_deref()) {
            return Ok(BTreeMap::new());
        }
        self.in_use.hold(uid, &volume.record).await
    }

    /// Ends once [`Self::attachment`] may answer otherwise than at the time of this call: the volume has come to the node or
    /// left it, or its driver has begun or ceased to attach volumes.
    pub fn attachment_changed(&self, volume: &CsiVolume) -> impl Future<Output = ()> {
        let driver = &volume.record.driver_name;
        let name = unique_name(driver, &volume.record.volume_handle);
        let state = move || {
            let node = self.reflector.cache::<Node>().get("", &self.node);
            let status = node.as_ref().and_then(|node| node.status.as_ref());
            let is_listed = status.is_some_and(|status| status.volumes_attached.iter().any(|known| known.name == name));
            (is_listed, is_attached_first(self.object(driver).as_deref()))
        };
        let (mut changes, before) = (self.reflector.changes(), state());
        async move {
            while state() == before {
                if changes.recv_all().await.is_empty() {
                    std::future::pending::<()>().await;
                }
            }
        }
    }

    /// Whether a volume is not attached because the node has as many as it can, and its driver can tell the scheduler
    /// the new number. It is then asked for it. Follows `VerifyExhaustedResource`.
    pub async fn is_exhausted(&self, volume: &CsiVolume) -> bool {
        let Record { driver_name, volume_handle, .. } = &volume.record;
        let object = self.object(driver_name);
        if object.and_then(|object| object.spec.as_ref()?.node_allocatable_update_period_seconds).is_none() {
            return false;
        }
        let name = attachment_name(driver_name, volume_handle, &self.node);
        let attachment = self.client.get::<VolumeAttachment>("", &name).await.ok();
        let code = attachment.and_then(|attachment| attachment.status?.attach_error?.error_code);
        let is_exhausted = code == Some(Code::ResourceExhausted as i32);
        if is_exhausted {
            self.drivers.mark_stale(driver_name);
        }
        is_exhausted
    }

    /// Mounts a volume for a pod, unless it is mounted. `group` is the pod's `fsGroup`, `pod_dir` the folder of its files.
    ///
    /// # Errors
    /// Why it cannot be mounted, in the driver's words or ours.
    pub(crate) async fn publish(
        &self,
        pod: &Pod,
        volume: &CsiVolume,
        group: Option<u32>,
        pod_dir: &Path,
    ) -> Result<PathBuf, String> {
        if is_terminal(pod) {
            return Err("the pod has terminated".to_owned());
        }
        volume.record.check_names()?;
        let uid = &pod.meta().uid;
        let _busy = self.lock(&volume.record).await;
        let known = self.record(uid, &volume.record.name)?;
        if known.as_ref().is_some_and(|known| !known.is_same_volume(&volume.record)) {
            // Both would have the same folder.
            let name = &volume.record.name;
            return Err(format!(
                "the pod also has a PersistentVolume named {name:?}: give this volume a different name"
            ));
        }
        // The scheduler sees to it too, but a pod can name its node.
        if known.is_none()
            && volume.access_modes == [READ_WRITE_ONCE_POD]
            && self.folders.is_used_by_others(uid, &volume.record).map_err(|error| error.to_string())?
        {
            return Err("volume uses the ReadWriteOncePod access mode and is already in use by another pod".to_owned());
        }
        let target = self.folders.target(uid, &volume.record);
        let done = pod_dir.join("fs-group").join(format!("csi-{}", volume.record.name));
        let is_published = known.as_ref().is_some_and(|known| known.published == Progress::Done);
        if !is_published
            || !is_mounted(&target)
                .map_err(|error| format!("cannot check whether {} exists: {error}", target.display()))?
        {
            // Its folder tells a later kubelet that the pod is one of this node.
            fs::create_dir_all(pod_dir).map_err(|error| format!("cannot create {}: {error}", pod_dir.display()))?;
            // After a reboot, the driver may create the volume's files again.
            files::file_tree::remove(&done).map_err(|error| format!("cannot remove {}: {error}", done.display()))?;
            self.mount(pod, volume, group, known.unwrap_or_default()).await?;
            self.grown_later.lock().remove(&id(&volume.record));
        }
        self.give_to_group(pod, volume, group, &target, Some(done)).await?;
        Ok(target)
    }

    fn record(&self, uid: &str, name: &str) -> Result<Option<Record>, String> {
        let volumes = self.folders.of_pod(uid).map_err(|error| error.to_string())?;
        Ok(volumes.into_iter().find(|known| known.name == name))
    }

    fn write(&self, uid: &str, record: &Record) -> Result<(), String> {
        self.folders.write(uid, record).map_err(|error| format!("cannot record volume {}: {error}", record.name))
    }

    /// Stages and publishes a volume. Each step is written down before the driver is asked.
    async fn mount(&self, pod: &Pod, volume: &CsiVolume, group: Option<u32>, known: Record) -> Result<(), String> {
        let uid = &pod.meta().uid;
        let driver = self.drivers.get(&volume.record.driver_name)?;
        let object = self.object(&volume.record.driver_name);
        volume.check_lifecycle(object.as_ref().and_then(|object| object.spec.as_ref()))?;
        let capabilities = driver.capabilities().await.map_err(|status| explain(&status))?;
        let attachment = self.attachment(uid, volume).await?;
        let mut record = Record {
            node_name: self.node.clone(),
            staged: known.staged,
            published: known.published,
            ..volume.record.clone()
        };
        if !volume.is_ephemeral() && is_attached_first(object.as_deref()) {
            record.attachment = attachment_name(&record.driver_name, &record.volume_handle, &self.node);
        }
        let capability = volume.capability(capabilities, group);
        if capabilities.stages && !volume.is_ephemeral() {
            let secrets = self.secrets(volume.stage_secret.as_ref()).await?;
            record.staged = Progress::Asked;
            self.write(uid, &record)?;
            let staging = self.folders.staging(&record);
            fs::create_dir_all(&staging).map_err(|error| format!("cannot create {}: {error}", staging.display()))?;
            if let Err(status) = self.stage(&driver, volume, &capability, &attachment, secrets).await {
                if is_final(&status) && record.published == Progress::None {
                    // Not if another pod has it mounted there.
                    let _ = self.folders.forget_staging(&record);
                    self.forget_unmounted(uid, &record);
                }
                return Err(explain(&status));
            }
            record.staged = Progress::Done;
        }
        let request = self.publish_request(pod, volume, &record, capability, attachment).await?;
        record.published = Progress::Asked;
        self.write(uid, &record)?;
        if let Err(status) = driver.publish(request).await {
            if is_final(&status) {
                record.published = Progress::None;
                match record.staged {
                    Progress::None => self.forget_unmounted(uid, &record),
                    _ => self.write(uid, &record)?,
                }
            }
            return Err(explain(&status));
        }
        record.published = Progress::Done;
        self.write(uid, &record)
    }

    /// Forgets a volume that the driver has refused to mount: it may not know it when it is asked to unmount it.
    fn forget_unmounted(&self, uid: &str, record: &Record) {
        if let Err(error) = self.folders.forget(uid, record) {
            tracing::debug!(volume = record.name, %error, "cannot remove the directory of a volume that is not mounted");
        }
    }

    async fn stage(
        &self,
        driver: &Driver,
        volume: &CsiVolume,
        capability: &VolumeCapability,
        attachment: &BTreeMap<String, String>,
        secrets: BTreeMap<String, String>,
    ) -> Result<(), tonic::Status> {
        if self.staged.lock().contains(&id(&volume.record)) {
            return Ok(());
        }
        let request = NodeStageVolumeRequest {
            volume_id: volume.record.volume_handle.clone(),
            publish_context: attachment.clone(),
            staging_target_path: self.folders.staging(&volume.record).display().to_string(),
            volume_capability: Some(capability.clone()),
            secrets,
            volume_context: volume.attributes.clone(),
        };
        driver.stage(request).await?;
        self.staged.lock().insert(id(&volume.record));
        Ok(())
    }

    async fn publish_request(
        &self,
        pod: &Pod,
        volume: &CsiVolume,
        record: &Record,
        capability: VolumeCapability,
        attachment: BTreeMap<String, String>,
    ) -> Result<NodePublishVolumeRequest, String> {
        let object = self.object(&record.driver_name);
        let driver = object.as_ref().and_then(|object| object.spec.as_ref());
        let mut secrets = self.secrets(volume.publish_secret.as_ref()).await?;
        let mut context = volume.context(pod, driver);
        if let Some(driver) = driver.filter(|driver| !driver.token_requests.is_empty()) {
            let tokens = self.tokens.for_driver(pod, &driver.token_requests).await?;
            let place = if driver.service_account_token_in_secrets() { &mut secrets } else { &mut context };
            place.insert(TOKENS.to_owned(), tokens);
        }
        let staging = match record.staged {
            Progress::None => String::new(),
            _ => self.folders.staging(record).display().to_string(),
        };
        let target = self.folders.target(&pod.meta().uid, record);
        if let Some(parent) = target.parent() {
            fs::create_dir_all(parent).map_err(|error| format!("cannot create {}: {error}", parent.display()))?;
        }
        Ok(NodePublishVolumeRequest {
            volume_id: record.volume_handle.clone(),
            publish_context: attachment,
            staging_target_path: staging,
            target_path: target.display().to_string(),
            volume_capability: Some(capability),
            readonly: volume.read_only,
            secrets,
            volume_context: context,
        })
    }

    async fn secrets(&self, reference: Option<&SecretReference>) -> Result<BTreeMap<String, String>, String> {
        let Some(SecretReference { name, namespace }) = reference else { return Ok(BTreeMap::new()) };
        let secret = self.client.get::<Secret>(namespace, name).await;
        let secret = secret.map_err(|error| format!("cannot get the driver's secret {namespace}/{name}: {error}"))?;
        let text = |value: &[u8]| String::from_utf8_lossy(value).into_owned();
        Ok(secret.data.iter().map(|(key, value)| (key.clone(), text(value))).collect())
    }

    /// Gives the files to the pod's group, unless the driver does it or the volume is none for that.
    async fn give_to_group(
        &self,
        pod: &Pod,
        volume: &CsiVolume,
        group: Option<u32>,
        target: &Path,
        done: Option<PathBuf>,
    ) -> Result<(), String> {
        let object = self.object(&volume.record.driver_name);
        let driver = object.as_ref().and_then(|object| object.spec.as_ref());
        let Some(group) = group.filter(|_| volume.takes_group(driver)) else { return Ok(()) };
        if done.as_deref().is_some_and(Path::exists) {
            return Ok(());
        }
        let capabilities = self.drivers.get(&volume.record.driver_name)?.capabilities().await;
        if capabilities.map_err(|status| explain(&status))?.sets_group {
            let Some(done) = done else { return Ok(()) };
            // So that containers can restart under the next kubelet while the driver is down.
            return ownership::remember(&done).map_err(|error| format!("cannot write {}: {error}", done.display()));
        }
        let policy = spec(pod).security_context.as_ref().and_then(|context| context.fs_group_change_policy.clone());
        let (target, policy) = (target.to_owned(), policy.unwrap_or_default());
        let events = PodEvents::new(Some(&self.recorder), pod);
        let given = ownership::apply(target, group, policy, done, &volume.record.name, &events).await;
        given.map_err(|error| format!("applyFSGroup failed for vol {}: {error}", volume.record.volume_handle))
    }

    /// Whether the driver wants to mount its volumes again from time to time, to refresh them.
    pub fn is_republished(&self, volume: &CsiVolume) -> bool {
        let object = self.object(&volume.record.driver_name);
        object.and_then(|object| object.spec.as_ref().map(|spec| spec.requires_republish())).unwrap_or_default()
    }

    /// Has a driver refresh a mounted volume. After an error the pod keeps what it has.
    ///
    /// # Errors
    /// As the driver says.
    pub(crate) async fn republish(&self, pod: &Pod, volume: &CsiVolume, group: Option<u32>) -> Result<(), String> {
        let uid = &pod.meta().uid;
        let _busy = self.lock(&volume.record).await;
        // The pod may have ended meanwhile.
        let known = self.record(uid, &volume.record.name)?;
        let Some(record) = known.filter(|known| known.published == Progress::Done) else { return Ok(()) };
        let driver = self.drivers.get(&record.driver_name)?;
        let capabilities = driver.capabilities().await.map_err(|status| explain(&status))?;
        let attachment = self.attachment(uid, volume).await?;
        let capability = volume.capability(capabilities, group);
        let request = self.publish_request(pod, volume, &record, capability, attachment).await?;
        driver.publish(request).await.map_err(|status| explain(&status))?;
        // The driver may have replaced files.
        self.give_to_group(pod, volume, group, &self.folders.target(uid, &record), None).await
    }

    /// Grows a volume on this node if its claim's status says so. `known` is its present size; returns the new one.
    ///
    /// # Errors
    /// The driver cannot; the claim's status says why.
    pub(crate) async fn grow(
        &self,
        uid: &str,
        volume: &CsiVolume,
        claim: &PersistentVolumeClaim,
        known: Amount,
    ) -> Result<Amount, String> {
        let Some(size) = size_due(claim, known) else { return Ok(known) };
        let id = id(&volume.record);
        if volume.read_only || self.grown_later.lock().contains(&id) {
            return Ok(known);
        }
        let _busy = self.lock(&volume.record).await;
        let Some(record) = self.record(uid, &volume.record.name)? else { return Ok(known) };
        let driver = self.drivers.get(&record.driver_name)?;
        let capabilities = driver.capabilities().await.map_err(|status| explain(&status))?;
        if !capabilities.expands {
            // A shared volume whose claim already has the size needs nothing more.
            if size_due(claim, size).is_none() {
                return Ok(known);
            }
            let why = format!("CSI driver {} does not support expansion on nodes", record.driver_name);
            expansion::report(&self.client, claim, Outcome::FailedLocally(&why)).await?;
            return Err(why);
        }
        let secrets = self.secrets(volume.expand_secret.as_ref()).await?;
        expansion::report(&self.client, claim, Outcome::Started).await?;
        let request = NodeExpandVolumeRequest {
            volume_id: record.volume_handle.clone(),
            volume_path: self.folders.target(uid, &record).display().to_string(),
            capacity_range: Some(CapacityRange { required_bytes: size.value(), limit_bytes: 0 }),
            staging_target_path: match record.staged {
                Progress::None => String::new(),
                _ => self.folders.staging(&record).display().to_string(),
            },
            volume_capability: Some(volume.capability(capabilities, None)),
            secrets,
        };
        if let Err(status) = driver.expand(request).await {
            if status.code() == Code::FailedPrecondition {
                self.grown_later.lock().insert(id);
            }
            if is_final(&status) {
                expansion::report(&self.client, claim, expansion::failure(claim, size, &status)).await?;
            }
            return Err(explain(&status));
        }
        expansion::report(&self.client, claim, Outcome::Done(size)).await?;
        Ok(size)
    }

    /// The space of a mounted volume, as its driver measures it; None if it does not.
    pub async fn space(&self, uid: &str, volume: &CsiVolume) -> Option<DiskSpace> {
        let driver = self.drivers.get(&volume.record.driver_name).ok()?;
        driver.space(&volume.record.volume_handle, &self.folders.target(uid, &volume.record)).await
    }

    /// Waits until nobody else mounts or unmounts the volume.
    async fn lock(&self, volume: &Record) -> OwnedMutexGuard<()> {
        self.locks.take(id(volume)).await
    }
}

fn id(volume: &Record) -> VolumeId {
    (volume.driver_name.clone(), volume.volume_handle.clone())
}

/// Unmounts the volumes of these pods on a machine whose kubelet and drivers no longer run.
///
/// # Errors
/// Something cannot be unmounted or removed.
pub fn clean_up(root: &Path, node: &str, pods: &[String]) -> io::Result<()> {
    let folders = Folders::new(root.to_owned());
    pods.iter().try_for_each(|uid| folders.unmount_without_drivers(uid))?;
    folders.unmount_left(node)
}

#[cfg(test)]
mod tests;
