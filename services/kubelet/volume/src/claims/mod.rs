//! Volumes that are not made of API objects: those of claims and of CSI drivers, and NFS shares.
//!
//! Each is prepared once per pod, if a container has it. The pod's containers can restart from then on without the API server.

mod built_in;
mod csi;
mod device;
#[cfg(test)]
mod device_tests;
mod growth;
mod replicated;
mod sharing;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use api_client::{
    Client,
    events::{NORMAL, Recorder, WARNING},
};
use kubelet_host::{path_name::FileName, tasks};
use kubelet_pod::lookup::key;
use objects::{
    annotation,
    meta::{has_finalizer, is_deleting},
    phase,
    pod::spec,
    volume::{BLOCK, CLAIM_PROTECTION, ClaimUse, FILESYSTEM, claims_of, foreign, is_reachable, local},
};
use parking_lot::Mutex;
use prost::Message;
use proto::{
    Kind,
    k8s::core::v1::{
        Container, LocalVolumeSource, Node, PersistentVolume, PersistentVolumeClaim, Pod, PodSecurityContext, Volume,
    },
};
use tokio::time::Instant;

use super::{
    Error, LOCAL,
    csi::{CsiVolume, CsiVolumes},
    host_path, local_folder, nfs, ownership,
    published::{self, Place},
};
use crate::{PodVolume, pod_events::PodEvents, replicas::Replicas};
use device::DeviceMount;
use growth::FollowedClaim;

/// How often a claim is looked at that is not bound, and a volume that is not attached.
const POLL: Duration = Duration::from_secs(1);
/// How long a volume may take to be attached before the pod has an event about it.
const ATTACH_MAX: Duration = Duration::from_secs(120);
const REPORT_INTERVAL: Duration = Duration::from_secs(300);

/// The volumes of all pods' claims.
pub struct ClaimedVolumes {
    client: Client,
    node: String,
    /// Where local volumes have their folders.
    folders: PathBuf,
    headroom_bytes: u64,
    replicas: Option<Arc<Replicas>>,
    /// None: the node has no CSI drivers.
    csi: Option<Arc<CsiVolumes>>,
    recorder: Option<Recorder>,
    prepared: Mutex<HashMap<String, PreparedPod>>,
    /// Pods that are gone and whose volumes are being unmounted, with the last error.
    releasing: Mutex<HashMap<String, Option<String>>>,
}

/// The volumes of a pod by their names in it.
#[derive(Clone, Default)]
struct PreparedPod {
    volumes: BTreeMap<String, Prepared>,
    /// The local ReadWriteOncePod PersistentVolumes that the pod has reserved.
    exclusive: BTreeSet<String>,
    /// The drivers have taken theirs back.
    is_released: bool,
}

#[derive(Clone)]
struct Prepared {
    volume: PodVolume,
    /// Some if a CSI driver has mounted it.
    csi_volume: Option<CsiVolume>,
    /// The local device whose file system it is.
    device: Option<PathBuf>,
    /// The image of a built-in volume.
    image: Option<PathBuf>,
    /// The name of a replicated volume.
    replica: Option<String>,
    followed: Option<FollowedClaim>,
    /// Where Kubernetes has its files, if not in a driver's folder or at a hostPath.
    place: Option<Place>,
}

impl Prepared {
    fn new(volume: PodVolume) -> Self {
        Self { volume, csi_volume: None, device: None, image: None, replica: None, followed: None, place: None }
    }

    fn files(path: PathBuf, read_only: bool) -> Self {
        Self::new(PodVolume { path, read_only, ..Default::default() })
    }
}

/// A pod cannot run here: the node has as many volumes as it can.
#[derive(Debug, thiserror::Error)]
#[error(
    "Node has reached its volume attachment limit, rejecting pod. unmounted volumes=[{volume}], unattached \
     volumes=[{volume}], failed to process volumes=[]: {why}"
)]
pub struct AttachLimitExceeded {
    volume: String,
    why: String,
}

impl ClaimedVolumes {
    pub fn new(client: Client, node: String, folders: PathBuf) -> Self {
        Self {
            client,
            node,
            folders,
            headroom_bytes: 0,
            replicas: None,
            csi: None,
            recorder: None,
            prepared: Mutex::default(),
            releasing: Mutex::default(),
        }
    }

    #[must_use]
    pub fn with_drivers(mut self, csi: Option<Arc<CsiVolumes>>) -> Self {
        self.csi = csi;
        self
    }

    #[must_use]
    pub fn with_recorder(self, recorder: Recorder) -> Self {
        Self { recorder: Some(recorder), ..self }
    }

    fn events(&self, pod: &Pod) -> PodEvents {
        PodEvents::new(self.recorder.as_ref(), pod)
    }

    /// Waits until all claims of a pod are bound, and their volumes attached to the node. Calls `report` with what it
    /// waits for, for each new reason and again at intervals, because events expire.
    ///
    /// The scheduler binds pods only after their claims. Pods that name their node themselves come earlier.
    ///
    /// # Errors
    /// A volume will not be attached.
    pub async fn available(&self, pod: &Pod, report: impl Fn(&str)) -> Result<(), AttachLimitExceeded> {
        let claims = missing_claims(pod, &self.known(pod));
        let (mut reported, mut reported_at) = (String::new(), Instant::now());
        let mut report_if_due = move |why: String| {
            if why != reported || reported_at.elapsed() >= REPORT_INTERVAL {
                report(&why);
                (reported, reported_at) = (why, Instant::now());
            }
        };
        while let Some(why) = self.unbound(pod, &claims).await {
            report_if_due(why);
            tokio::time::sleep(POLL).await;
        }
        if self.csi.is_none() && self.replicas.is_none() {
            return Ok(());
        }
        let started = Instant::now();
        for used in claims {
            // What is wrong with others shows when they are mounted.
            let Ok((_, volume)) = self.volume(pod, &used).await else { continue };
            let Some((csi, volume)) = self.csi.as_ref().zip(CsiVolume::persistent(&volume, used.read_only)) else {
                Box::pin(self.until_primary(pod, &used, volume, &mut report_if_due)).await;
                continue;
            };
            loop {
                let changed = csi.attachment_changed(&volume);
                let Err(why) = csi.attachment(&key(pod).uid, &volume).await else { break };
                let is_late = started.elapsed() >= ATTACH_MAX;
                if is_late && csi.is_exhausted(&volume).await {
                    return Err(AttachLimitExceeded { volume: used.volume, why });
                }
                if is_late {
                    let name = &used.volume;
                    report_if_due(format!(
                        "Unable to attach or mount volumes: unmounted volumes=[{name}], unattached volumes=[{name}], \
                         failed to process volumes=[]: {why}"
                    ));
                }
                let _ = tokio::time::timeout(POLL, changed).await;
            }
        }
        Ok(())
    }

    fn known(&self, pod: &Pod) -> PreparedPod {
        self.prepared.lock().get(&pod.meta().uid).cloned().unwrap_or_default()
    }

    /// The pods that still have such a volume.
    fn pods_with(&self, is_wanted: fn(&Prepared) -> bool) -> Vec<(String, PreparedPod)> {
        let pods = self.prepared.lock();
        let wanted = pods.iter().filter(|(_, pod)| !pod.is_released && pod.volumes.values().any(is_wanted));
        wanted.map(|(uid, pod)| (uid.clone(), pod.clone())).collect()
    }

    async fn unbound(&self, pod: &Pod, claims: &[ClaimUse]) -> Option<String> {
        let mut names = Vec::new();
        let mut reasons = Vec::new();
        for used in claims {
            if let Err(why) = self.claim(pod, used).await {
                names.push(used.volume.clone());
                reasons.push(format!("error processing PVC {}/{}: {why}", pod.meta().namespace, used.claim));
            }
        }
        (!reasons.is_empty()).then(|| {
            let (names, reasons) = (names.join(" "), reasons.join(", "));
            format!(
                "Unable to attach or mount volumes: unmounted volumes=[{names}], unattached volumes=[], failed to \
                 process volumes=[{names}]: {reasons}"
            )
        })
    }

    /// A claim that is bound.
    async fn claim(&self, pod: &Pod, used: &ClaimUse) -> Result<PersistentVolumeClaim, String> {
        let claim = self.client.get::<PersistentVolumeClaim>(&pod.meta().namespace, &used.claim).await;
        let claim = claim.map_err(|error| format!("failed to fetch PVC from API server: {error}"))?;
        let phase = claim.status.as_ref().map_or("", |status| &status.phase);
        if is_deleting(claim.meta()) && !has_finalizer(claim.meta(), CLAIM_PROTECTION) {
            return Err("PVC is being deleted".to_owned());
        }
        if phase != phase::claim::BOUND {
            return Err("PVC is not bound".to_owned());
        }
        match foreign(pod.meta(), &claim).filter(|_| used.is_ephemeral) {
            Some(why) => Err(why),
            None => Ok(claim),
        }
    }

    /// Mounts a [claimed](is_claimed) volume, unless it is already mounted. `pod_dir` is the directory of the pod's files.
    ///
    /// # Errors
    /// Names the volume, and why it cannot be used.
    pub async fn prepare_volume(&self, pod: &Pod, volume: &Volume, pod_dir: &Path) -> Result<PodVolume, Error> {
        let failed = |why| Error::Volume { volume: volume.name.clone(), why };
        if let Some(mounted) = self.remount_replica(&pod.meta().uid, &volume.name).await? {
            return Ok(mounted);
        }
        if let Some(known) = self.prepared.lock().get(&pod.meta().uid) {
            match known.volumes.get(&volume.name) {
                Some(prepared) => return Ok(prepared.volume.clone()),
                None if known.is_released => return Err(failed("the pod has terminated".to_owned())),
                None => {}
            }
        }
        let used = claims_of(pod).into_iter().find(|used| used.volume == volume.name);
        let prepared = if let Some(used) = used {
            let (claim, volume) = self.volume(pod, &used).await.map_err(failed)?;
            let name = volume.meta().name.clone();
            let group = volume.meta().annotations.get(annotation::VOLUME_GROUP).and_then(|id| id.parse().ok());
            let is_block = volume.spec.as_ref().is_some_and(|spec| spec.volume_mode.as_deref() == Some(BLOCK));
            let mounted = Box::pin(self.mount(pod, &used, claim, volume, pod_dir)).await;
            let mut mounted = match mounted {
                Ok(mounted) => mounted,
                Err(why) if is_block && check_mode(pod, &used.volume, BLOCK).is_ok() => {
                    return Err(Error::BlockVolume { volume: name, why });
                }
                Err(why) => return Err(Error::Volume { volume: name, why }),
            };
            if is_block {
                self.events(pod).record(NORMAL, "SuccessfulMountVolume", format!("Mapped block volume {name:?}"));
            }
            mounted.volume.group = group;
            mounted
        } else if let Some(share) = volume.volume_source.as_ref().and_then(|source| source.nfs.as_ref()) {
            let mounted = nfs::mount(share, &[], &nfs::folder(pod_dir).join(FileName::volume(&volume.name)?)).await;
            let place = Some((published::NFS, volume.name.clone()));
            Prepared { place, ..Prepared::files(mounted.map_err(failed)?, share.read_only) }
        } else {
            let csi_volume =
                CsiVolume::ephemeral(pod, volume).ok_or_else(|| failed("the volume has no source".to_owned()))?;
            self.mount_csi(pod, csi_volume, pod_dir).await.map_err(failed)?
        };
        let mounted = prepared.volume.clone();
        self.prepared.lock().entry(key(pod).uid).or_default().volumes.insert(volume.name.clone(), prepared);
        Ok(mounted)
    }

    /// Mounts all volumes that the pod uses, in order.
    #[cfg(test)]
    pub(crate) async fn prepare(&self, pod: &Pod, pod_dir: &Path) -> Result<BTreeMap<String, PodVolume>, Error> {
        let mut mounted = BTreeMap::new();
        for volume in spec(pod).volumes.iter().filter(|volume| crate::used(pod).contains(&volume.name)) {
            mounted.insert(volume.name.clone(), self.prepare_volume(pod, volume, pod_dir).await?);
        }
        Ok(mounted)
    }

    /// A bound claim and its volume.
    async fn volume(&self, pod: &Pod, used: &ClaimUse) -> Result<(PersistentVolumeClaim, PersistentVolume), String> {
        let claim = self.claim(pod, used).await?;
        let name = claim.spec.as_ref().map(|spec| spec.volume_name.clone()).unwrap_or_default();
        let volume = self.client.get::<PersistentVolume>("", &name).await;
        let volume = volume.map_err(|error| format!("failed to fetch PV {name} from API server: {error}"))?;
        let reference = volume.spec.as_ref().and_then(|spec| spec.claim_ref.as_ref());
        if reference.is_none_or(|reference| reference.uid != claim.meta().uid) {
            return Err(format!("PV {name} is not bound to the claim"));
        }
        if volume.spec.as_ref().is_some_and(|spec| spec.node_affinity.is_some()) {
            let node = self
                .client
                .get::<Node>("", &self.node)
                .await
                .map_err(|error| format!("cannot get the node: {error}"))?;
            if !is_reachable(&volume, &node.meta().labels) {
                return Err(format!("the volume {name} is not on node {}: no matching NodeSelectorTerms", self.node));
            }
        }
        Ok((claim, volume))
    }

    async fn mount(
        &self,
        pod: &Pod,
        used: &ClaimUse,
        claim: PersistentVolumeClaim,
        volume: PersistentVolume,
        pod_dir: &Path,
    ) -> Result<Prepared, String> {
        let dir_name = FileName::volume(&used.volume)?;
        FileName::parse("PersistentVolume name", &volume.meta().name)?;
        let volume_spec = volume.spec.clone().unwrap_or_default();
        let mode = volume_spec.volume_mode.as_deref().unwrap_or(FILESYSTEM);
        check_mode(pod, &used.volume, mode)?;
        if let Some(csi_volume) = CsiVolume::persistent(&volume, used.read_only) {
            let prepared = self.mount_csi(pod, csi_volume, pod_dir).await?;
            return Ok(self.follow(pod, prepared, &claim).await);
        }
        let source = volume_spec.persistent_volume_source.unwrap_or_default();
        // Kubernetes treats each pod's hostPath or NFS mount as a separate volume.
        if source.local.is_some() {
            self.reserve(&pod.meta().uid, &volume, pod_dir)?;
        }
        let (read_only, options) = (used.read_only, mount_options(&volume));
        if mode == BLOCK {
            let Some(local) = &source.local else {
                return Err(format!(
                    "volume {} has volumeMode Block, which only local and csi volumes support",
                    used.volume
                ));
            };
            let path = raw_device(Path::new(&local.path))?;
            let prepared = Prepared::new(PodVolume { path, read_only, is_block: true, ..Default::default() });
            return Ok(self.follow(pod, prepared, &claim).await);
        }
        let name = volume.meta().name.clone();
        let is_built_in = local::is_local(&volume);
        let mut prepared = if is_built_in {
            let prepared = self.mount_built_in(volume, read_only).await.map_err(|error| format!("{error:#}"))?;
            if prepared.image.is_some() || prepared.replica.is_some() {
                self.follow(pod, prepared, &claim).await
            } else {
                prepared
            }
        } else if let Some(local) = &source.local {
            let target = pod_dir.join("volumes").join(LOCAL).join(dir_name);
            let prepared = mount_local(local, options, read_only, target).await;
            if prepared.is_err() {
                self.report_type_mismatch(&volume, local).await;
            }
            self.follow(pod, prepared?, &claim).await
        } else if let Some(source) = &source.host_path {
            return Ok(Prepared::files(host_path(source)?, read_only));
        } else if let Some(share) = &source.nfs {
            let target = nfs::folder(pod_dir).join(dir_name);
            let mounted = Prepared::files(nfs::mount(share, &options, &target).await?, read_only || share.read_only);
            return Ok(Prepared { place: Some((published::NFS, name)), ..mounted });
        } else {
            return Err(unsupported(&source, "k8s.api.core.v1.PersistentVolumeSource"));
        };
        prepared.volume.may_relabel = !prepared.volume.read_only;
        prepared.place = Some((published::LOCAL, name));
        if let (Some(group), false) = (pod_group(pod)?, prepared.volume.read_only) {
            let context = spec(pod).security_context.clone().unwrap_or_default();
            let (path, policy) = (prepared.volume.path.clone(), context.fs_group_change_policy.unwrap_or_default());
            let done = pod_dir.join("fs-group").join(dir_name);
            let given = if !is_built_in && !done.exists() && self.is_shared(&pod.meta().uid, &prepared) {
                sharing::keep_group(path, group, done, &used.volume, &self.events(pod)).await
            } else {
                ownership::apply(path, group, policy, Some(done), &used.volume, &self.events(pod)).await
            };
            given.map_err(|error| format!("applyFSGroup failed for vol {}: {error}", used.volume))?;
        }
        Ok(prepared)
    }

    /// Warns if the device of a volume has a file system other than its `fsType`.
    async fn report_type_mismatch(&self, volume: &PersistentVolume, local: &LocalVolumeSource) {
        let (path, wanted) = (PathBuf::from(&local.path), local.fs_type());
        let Some(recorder) = &self.recorder else { return };
        if wanted.is_empty() || !device::is_device(&path) {
            return;
        }
        let found = crate::blocking(move || device::file_system(&path).map_err(std::io::Error::other)).await;
        if let Some(found) = found.ok().flatten().filter(|found| found != wanted) {
            let message = format!("Cannot mount {} as {wanted}: it contains {found}. Correct the fsType", local.path);
            recorder.event(volume, WARNING, "FailedMountOnFilesystemMismatch", message);
        }
    }

    /// Where the volumes of a pod are mounted on the node, by their names in the pod. Devices are not.
    pub fn folders(&self, uid: &str) -> HashMap<String, PathBuf> {
        let prepared = self.prepared.lock();
        let Some(pod) = prepared.get(uid) else { return HashMap::new() };
        let mounted = pod.volumes.iter().filter(|(_, known)| !known.volume.is_block);
        let is_share = |known: &Prepared| matches!(known.place, Some((published::NFS, _)));
        let mounted = mounted.filter(|(_, known)| {
            !pod.is_released || known.csi_volume.is_none() && known.device.is_none() && !is_share(known)
        });
        mounted.map(|(name, known)| (name.clone(), known.volume.path.clone())).collect()
    }

    /// The folders of a pod's volumes that Kubernetes has below the pod's own.
    pub fn places(&self, pod: &Pod) -> Vec<(Place, PathBuf)> {
        let known = Some(self.known(pod)).filter(|known| !known.is_released).unwrap_or_default();
        known.volumes.into_values().filter_map(|prepared| Some((prepared.place?, prepared.volume.path))).collect()
    }

    /// Forgets a pod whose files are removed.
    pub fn forget(&self, uid: &str) {
        self.prepared.lock().remove(uid);
    }
}

/// Whether [`ClaimedVolumes`] is responsible for a volume.
pub fn is_claimed(volume: &Volume) -> bool {
    volume.volume_source.as_ref().is_some_and(|source| {
        source.persistent_volume_claim.is_some()
            || source.ephemeral.is_some()
            || source.nfs.is_some()
            || source.csi.is_some()
    })
}

/// The claims that are still to be mounted. An ephemeral container can be the first that uses one.
fn missing_claims(pod: &Pod, known: &PreparedPod) -> Vec<ClaimUse> {
    let used = crate::used(pod);
    claims_of(pod)
        .into_iter()
        .filter(|it| !known.volumes.contains_key(&it.volume) && used.contains(&it.volume))
        .collect()
}

/// Follows `MountOptionFromSpec`: the annotation comes first.
fn mount_options(volume: &PersistentVolume) -> Vec<String> {
    match volume.meta().annotations.get(annotation::MOUNT_OPTIONS) {
        Some(options) => options.split(',').filter(|option| !option.is_empty()).map(str::to_owned).collect(),
        None => volume.spec.iter().flat_map(|spec| spec.mount_options.clone()).collect(),
    }
}

/// A local volume with files that somebody has set up: a device, which is mounted at `target`, or a folder.
async fn mount_local(
    local: &LocalVolumeSource,
    options: Vec<String>,
    read_only: bool,
    target: PathBuf,
) -> Result<Prepared, String> {
    let path = PathBuf::from(&local.path);
    let read_only = read_only || options.iter().flat_map(|option| option.split(',')).any(|option| option == "ro");
    let mut prepared = Prepared::files(target.clone(), read_only);
    let mounted = if device::is_device(&path) {
        prepared.device = Some(path.clone());
        let wanted = DeviceMount { device: path, target, fs_type: local.fs_type().to_owned(), options, read_only };
        on_device(move || wanted.mount()).await
    } else {
        let folder = local_folder::existing(&path)?;
        if options.is_empty() {
            return Ok(Prepared::files(folder, read_only));
        }
        on_device(move || device::bind(&folder, &options, &target)).await
    };
    mounted.map(|()| prepared).map_err(|why| format!("local: failed to mount {}: {why}", local.path))
}

async fn on_device(work: impl FnOnce() -> Result<(), device::Error> + Send + 'static) -> Result<(), String> {
    let done = tasks::blocking(work).await.map_err(|error| error.to_string())?;
    done.map_err(|error| error.to_string())
}

/// The group that gets the files of volumes.
fn pod_group(pod: &Pod) -> Result<Option<u32>, String> {
    group(&spec(pod).security_context.clone().unwrap_or_default())
}

/// A volume without files can only be a device of containers, and one with files cannot. Ephemeral containers are checked
/// when they start: they cannot be removed, so a wrong one must not stop the pod.
fn check_mode(pod: &Pod, volume: &str, mode: &str) -> Result<(), String> {
    let has = |uses: fn(&Container, &str) -> bool| {
        let spec = spec(pod);
        spec.init_containers.iter().chain(&spec.containers).any(|container| uses(container, volume))
    };
    let is_mount = has(|container, volume| container.volume_mounts.iter().any(|mount| mount.name == volume));
    let is_device = has(|container, volume| container.volume_devices.iter().any(|device| device.name == volume));
    match mode {
        BLOCK if is_mount => Err(format!("volume {volume} has volumeMode Block, but is specified in volumeMounts")),
        FILESYSTEM if is_device => {
            Err(format!("volume {volume} has volumeMode Filesystem, but is specified in volumeDevices"))
        }
        _ => Ok(()),
    }
}

fn raw_device(path: &Path) -> Result<PathBuf, String> {
    match std::fs::metadata(path) {
        Ok(_) if device::is_device(path) => Ok(path.to_owned()),
        Ok(_) => Err(format!("{} is not a block device", path.display())),
        Err(error) => Err(format!("cannot find the volume's device {}: {error}", path.display())),
    }
}

fn group(context: &PodSecurityContext) -> Result<Option<u32>, String> {
    let group = context.fs_group.map(u32::try_from).transpose();
    group.map_err(|_| format!("fsGroup {} is not a valid group ID", context.fs_group.unwrap_or_default()))
}

/// Names the kind of volume. `message` is the type of `source`.
pub(super) fn unsupported(source: &impl Message, message: &str) -> String {
    let message = proto::codec::schema().message(message);
    let value = message.and_then(|message| proto::codec::proto_to_value(message, &source.encode_to_vec(), None).ok());
    let found = value.as_ref().and_then(|value| value.as_object()?.iter().next());
    match found {
        Some((kind, _)) => format!("{kind} volumes are not supported: use hostPath, nfs or a claim"),
        None => "the volume has no source".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{FlockerVolumeSource, PersistentVolumeSource, PodSpec, VolumeDevice, VolumeMount};

    use super::*;

    #[test]
    fn the_annotation_of_mount_options_replaces_the_field() {
        let mut volume = PersistentVolume::default();
        volume.spec.get_or_insert_default().mount_options = vec!["soft".into()];
        assert_eq!(mount_options(&volume), ["soft"]);
        volume.meta_mut().annotations.insert("volume.beta.kubernetes.io/mount-options".into(), "hard,,vers=4.1".into());
        assert_eq!(mount_options(&volume), ["hard", "vers=4.1"]);
    }

    #[test]
    fn a_volume_that_is_not_supported_is_named() {
        let flocker = FlockerVolumeSource { dataset_name: "one".into(), ..Default::default() };
        let flocker = PersistentVolumeSource { flocker: Some(flocker), ..Default::default() };
        let why = unsupported(&flocker, "k8s.api.core.v1.PersistentVolumeSource");
        assert!(why.starts_with("flocker volumes are not supported"), "{why}");
    }

    /// Docker would give the container an empty folder, or fail without a reason.
    #[test]
    fn a_device_is_not_mounted_and_files_are_no_device() {
        let container = Container {
            volume_mounts: vec![VolumeMount { name: "files".into(), ..Default::default() }],
            volume_devices: vec![VolumeDevice { name: "raw".into(), ..Default::default() }],
            ..Default::default()
        };
        let spec = PodSpec { containers: vec![container], ..Default::default() };
        let pod = Pod { spec: Some(spec), ..Default::default() };
        assert!(check_mode(&pod, "files", FILESYSTEM).is_ok() && check_mode(&pod, "raw", BLOCK).is_ok());
        assert!(check_mode(&pod, "files", BLOCK).unwrap_err().contains("specified in volumeMounts"));
        assert!(check_mode(&pod, "raw", FILESYSTEM).unwrap_err().contains("specified in volumeDevices"));
    }
}
