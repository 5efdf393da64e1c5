//! Volumes that are not made of API objects: those of claims and of CSI drivers, and NFS shares.
//!
//! They are prepared once per pod. Its containers can restart from then on without the API server.

mod driven;

use std::{
    collections::{BTreeMap, HashMap},
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use api_client::Client;
use model::{
    meta::{has_finalizer, is_deleting},
    resources::Amount,
    volume::{BLOCK, CLAIM_PROTECTION, ClaimUse, FILESYSTEM, claims_of, foreign, is_reachable, local},
};
use parking_lot::Mutex;
use prost::Message;
use proto::{
    Kind,
    k8s::core::v1::{Container, Node, PersistentVolume, PersistentVolumeClaim, Pod, PodSecurityContext},
};
use tokio::time::Instant;

use super::{
    Error, PodVolume,
    csi::{CsiVolume, CsiVolumes},
    host_path, local_folder, nfs, ownership,
};
use crate::pod::snapshot::{key, spec};

/// How often a claim is looked at that is not bound, and a volume that is not attached.
const POLL: Duration = Duration::from_secs(1);
/// How long a volume may take to be attached before the pod has an event about it.
const ATTACH_MAX: Duration = Duration::from_secs(120);

/// The volumes of all pods' claims.
pub struct ClaimedVolumes {
    client: Client,
    node: String,
    /// Where local volumes have their folders.
    folders: PathBuf,
    /// None: the node has no CSI drivers.
    csi: Option<Arc<CsiVolumes>>,
    prepared: Mutex<HashMap<String, PreparedPod>>,
    /// Pods that are gone and whose volumes are being unmounted, with the last error.
    releasing: Mutex<HashMap<String, Option<String>>>,
}

/// The volumes of a pod by their names in it.
#[derive(Clone, Default)]
struct PreparedPod {
    volumes: BTreeMap<String, Prepared>,
    /// The drivers have taken theirs back.
    is_released: bool,
}

#[derive(Clone)]
struct Prepared {
    volume: PodVolume,
    driven: Option<Driven>,
}

/// What is remembered of a volume that has a driver.
#[derive(Clone)]
struct Driven {
    volume: CsiVolume,
    /// Namespace and name of its claim.
    claim: Option<(String, String)>,
    size: Amount,
}

impl Prepared {
    fn files(path: PathBuf, read_only: bool) -> Self {
        Self { volume: PodVolume { path, read_only, may_relabel: false, is_block: false }, driven: None }
    }
}

impl ClaimedVolumes {
    pub fn new(client: Client, node: String, folders: PathBuf) -> Self {
        Self { client, node, folders, csi: None, prepared: Mutex::default(), releasing: Mutex::default() }
    }

    #[must_use]
    pub fn with_drivers(mut self, csi: Option<Arc<CsiVolumes>>) -> Self {
        self.csi = csi;
        self
    }

    /// Waits until all claims of a pod are bound, and their volumes attached to the node. Calls `report` with what it
    /// waits for, once for each reason.
    ///
    /// The scheduler binds pods only after their claims. Pods that name their node themselves come earlier.
    pub async fn available(&self, pod: &Pod, report: impl Fn(&str)) {
        if self.prepared.lock().contains_key(&key(pod).uid) {
            return;
        }
        let mut reported = String::new();
        while let Some(why) = self.unbound(pod).await {
            if why != reported {
                report(&why);
                reported = why;
            }
            tokio::time::sleep(POLL).await;
        }
        let Some(csi) = &self.csi else { return };
        let started = Instant::now();
        for used in claims_of(pod) {
            // What is wrong with others shows when they are mounted.
            let Ok((_, volume)) = self.volume(pod, &used).await else { continue };
            let Some(volume) = CsiVolume::persistent(&volume, used.read_only) else { continue };
            while let Err(why) = csi.attachment(&key(pod).uid, &volume).await {
                if started.elapsed() >= ATTACH_MAX && why != reported {
                    let name = &used.volume;
                    report(&format!(
                        "Unable to attach or mount volumes: unmounted volumes=[{name}], unattached volumes=[{name}], \
                         failed to process volumes=[]: {why}"
                    ));
                    reported = why;
                }
                tokio::time::sleep(POLL).await;
            }
        }
    }

    async fn unbound(&self, pod: &Pod) -> Option<String> {
        let mut names = Vec::new();
        let mut reasons = Vec::new();
        for used in claims_of(pod) {
            if let Err(why) = self.claim(pod, &used).await {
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
        if phase != "Bound" {
            return Err("PVC is not bound".to_owned());
        }
        match foreign(pod.meta(), &claim).filter(|_| used.is_ephemeral) {
            Some(why) => Err(why),
            None => Ok(claim),
        }
    }

    /// Mounts the pod's volumes, unless that is done. `pod_dir` is the folder of the pod's files.
    ///
    /// # Errors
    /// Names the volume, and why it cannot be used.
    pub async fn prepare(&self, pod: &Pod, pod_dir: &Path) -> Result<BTreeMap<String, PodVolume>, Error> {
        let uid = key(pod).uid;
        let known = self.prepared.lock().get(&uid).cloned();
        if let Some(known) = known {
            self.refresh(pod, &known);
            return Ok(paths(&known));
        }
        let mut prepared = PreparedPod::default();
        for used in claims_of(pod) {
            let (claim, volume) =
                self.volume(pod, &used).await.map_err(|why| Error::Volume { volume: used.volume.clone(), why })?;
            let name = volume.meta().name.clone();
            let mounted = self.mount(pod, &used, claim, volume, pod_dir).await;
            prepared.volumes.insert(used.volume, mounted.map_err(|why| Error::Volume { volume: name, why })?);
        }
        for volume in &spec(pod).volumes {
            let failed = |why| Error::Volume { volume: volume.name.clone(), why };
            if let Some(share) = volume.volume_source.as_ref().and_then(|source| source.nfs.as_ref()) {
                let mounted = nfs::mount(share, &[], &nfs::folder(pod_dir).join(&volume.name)).await;
                let mounted = Prepared::files(mounted.map_err(failed)?, share.read_only);
                prepared.volumes.insert(volume.name.clone(), mounted);
            } else if let Some(driven) = CsiVolume::ephemeral(pod, volume) {
                let mounted = self.mount_driven(pod, driven, None, pod_dir).await.map_err(failed)?;
                prepared.volumes.insert(volume.name.clone(), mounted);
            }
        }
        let paths = paths(&prepared);
        if !paths.is_empty() {
            self.prepared.lock().insert(uid, prepared);
        }
        Ok(paths)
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
            let node =
                self.client.get::<Node>("", &self.node).await.map_err(|error| format!("get the node: {error}"))?;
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
        let volume_spec = volume.spec.clone().unwrap_or_default();
        let mode = volume_spec.volume_mode.as_deref().unwrap_or(FILESYSTEM);
        check_mode(pod, &used.volume, mode)?;
        if let Some(driven) = CsiVolume::persistent(&volume, used.read_only) {
            return self.mount_driven(pod, driven, Some(&claim), pod_dir).await;
        }
        let source = volume_spec.persistent_volume_source.unwrap_or_default();
        let mut read_only = used.read_only;
        if mode == BLOCK {
            let Some(local) = &source.local else {
                return Err(format!(
                    "volume {} has volumeMode Block, which only local and csi volumes have",
                    used.volume
                ));
            };
            let path = device(Path::new(&local.path))?;
            return Ok(Prepared {
                volume: PodVolume { path, read_only, may_relabel: false, is_block: true },
                driven: None,
            });
        }
        let path = if local::is_local(&volume) {
            local_folder::ensure(&self.client, volume, &self.folders).await?
        } else if let Some(local) = &source.local {
            local_folder::existing(Path::new(&local.path))?
        } else if let Some(source) = &source.host_path {
            return Ok(Prepared::files(host_path(source)?, read_only));
        } else if let Some(share) = &source.nfs {
            read_only |= share.read_only;
            let target = nfs::folder(pod_dir).join(&used.volume);
            return Ok(Prepared::files(nfs::mount(share, &volume_spec.mount_options, &target).await?, read_only));
        } else {
            return Err(unsupported(&source, "k8s.api.core.v1.PersistentVolumeSource"));
        };
        if let (Some(group), false) = (pod_group(pod)?, read_only) {
            let context = spec(pod).security_context.clone().unwrap_or_default();
            let (path, policy) = (path.clone(), context.fs_group_change_policy.unwrap_or_default());
            let done = pod_dir.join("fs-group").join(&used.volume);
            let given = tokio::task::spawn_blocking(move || ownership::give_once(&path, group, &policy, &done)).await;
            let given = given.map_err(std::io::Error::other).and_then(|given| given);
            given.map_err(|error| format!("applyFSGroup failed for vol {}: {error}", used.volume))?;
        }
        Ok(Prepared { volume: PodVolume { path, read_only, may_relabel: !read_only, is_block: false }, driven: None })
    }

    /// Where the volumes of a pod are mounted on the node, by their names in the pod. Devices are not.
    pub fn folders(&self, uid: &str) -> BTreeMap<String, PathBuf> {
        let prepared = self.prepared.lock();
        let Some(pod) = prepared.get(uid) else { return BTreeMap::new() };
        let mounted = pod.volumes.iter().filter(|(_, known)| !known.volume.is_block);
        let mounted = mounted.filter(|(_, known)| !pod.is_released || known.driven.is_none());
        mounted.map(|(name, known)| (name.clone(), known.volume.path.clone())).collect()
    }

    /// Forgets a pod whose files are removed.
    pub fn forget(&self, uid: &str) {
        self.prepared.lock().remove(uid);
    }
}

fn paths(pod: &PreparedPod) -> BTreeMap<String, PodVolume> {
    pod.volumes.iter().map(|(name, known)| (name.clone(), known.volume.clone())).collect()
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

fn device(path: &Path) -> Result<PathBuf, String> {
    match std::fs::metadata(path) {
        Ok(found) if found.file_type().is_block_device() => Ok(path.to_owned()),
        Ok(_) => Err(format!("{} is no block device", path.display())),
        Err(error) => Err(format!("the device {} of the volume cannot be found: {error}", path.display())),
    }
}

fn group(context: &PodSecurityContext) -> Result<Option<u32>, String> {
    let group = context.fs_group.map(u32::try_from).transpose();
    group.map_err(|_| format!("fsGroup {} is no group id", context.fs_group.unwrap_or_default()))
}

/// Names the kind of volume. `message` is the type of `source`.
pub(super) fn unsupported(source: &impl Message, message: &str) -> String {
    let message = proto::codec::schema().message(message);
    let value = message.and_then(|message| proto::codec::proto_to_value(message, &source.encode_to_vec(), None).ok());
    let found = value.as_ref().and_then(|value| value.as_object()?.iter().next());
    match found {
        Some((kind, _)) => format!("{kind} volumes are not supported: use hostPath, nfs or a claim"),
        None => "it has no source".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{FlockerVolumeSource, PersistentVolumeSource, PodSpec, VolumeDevice, VolumeMount};

    use super::*;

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
