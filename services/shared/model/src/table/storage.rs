//! Volumes, their claims and classes, and what CSI drivers keep.

use objects::{
    meta::is_deleting,
    volume::{STORAGE, claim_class, is_default_class, volume_class},
};
use prost::Message;
use proto::{
    Kind,
    k8s::{
        core::v1::{PersistentVolume, PersistentVolumeClaim},
        meta::v1::ObjectMeta,
        storage::v1::{CsiDriver, CsiNode, StorageClass, VolumeAttachment, VolumeAttributesClass},
    },
};

use super::{AGE, Cell, Column, NAME, Printer, Row, age, or, text};

const UNSET: &str = "<unset>";
const CAPACITY: Column = Column::text("Capacity", "The storage capacity.");
const ACCESS_MODES: Column = Column::text(
    "Access Modes",
    "Access modes: one node (RWO), many nodes (RWX), many nodes read-only (ROX), one pod (RWOP).",
);
const CLASS: Column = Column::text("StorageClass", "The StorageClass.");
const ATTRIBUTES_CLASS: Column =
    Column::text("VolumeAttributesClass", "The class of mutable attributes, such as throughput.");
const MODE: Column = Column::text("VolumeMode", "The volume mode: Filesystem, or Block for a raw device.").wide();

pub static VOLUMES: Printer = printer!(
    &[
        NAME,
        CAPACITY,
        ACCESS_MODES,
        Column::text("Reclaim Policy", "What happens to the data once the claim is deleted."),
        Column::text("Status", "The volume status: Available, Bound, or Released after its claim is deleted."),
        Column::text("Claim", "The bound claim."),
        CLASS,
        ATTRIBUTES_CLASS,
        Column::text("Reason", "The reason for the status."),
        AGE,
        MODE,
    ],
    PersistentVolume,
    |volume: &PersistentVolume, now| {
        let (spec, status) = (volume.spec.clone().unwrap_or_default(), volume.status.clone().unwrap_or_default());
        let claim = spec.claim_ref.map(|claim| format!("{}/{}", claim.namespace, claim.name));
        Row::of([
            text(&volume.meta().name),
            spec.capacity.get(STORAGE).map_or("0", |size| &size.string).into(),
            access_modes(&spec.access_modes).into(),
            text(&spec.persistent_volume_reclaim_policy),
            phase(volume.meta(), &status.phase),
            claim.unwrap_or_default().into(),
            volume_class(volume).into(),
            spec.volume_attributes_class_name.as_deref().unwrap_or(UNSET).into(),
            text(&status.reason),
            age(volume.meta().creation_timestamp.as_ref(), now).into(),
            spec.volume_mode.as_deref().unwrap_or(UNSET).into(),
        ])
    }
);

pub static CLAIMS: Printer = printer!(
    &[
        NAME,
        Column::text("Status", "The claim status: Pending until the claim has a volume, then Bound."),
        Column::text("Volume", "The bound volume."),
        CAPACITY,
        ACCESS_MODES,
        CLASS,
        ATTRIBUTES_CLASS,
        AGE,
        MODE,
    ],
    PersistentVolumeClaim,
    |claim: &PersistentVolumeClaim, now| {
        let (spec, status) = (claim.spec.clone().unwrap_or_default(), claim.status.clone().unwrap_or_default());
        let (capacity, modes) = if spec.volume_name.is_empty() {
            (String::new(), String::new())
        } else {
            let capacity = status.capacity.get(STORAGE).map_or("0", |size| &size.string);
            (capacity.to_owned(), access_modes(&status.access_modes))
        };
        Row::of([
            text(&claim.meta().name),
            phase(claim.meta(), &status.phase),
            text(&spec.volume_name),
            capacity.into(),
            modes.into(),
            claim_class(claim).into(),
            spec.volume_attributes_class_name.as_deref().unwrap_or(UNSET).into(),
            age(claim.meta().creation_timestamp.as_ref(), now).into(),
            spec.volume_mode.as_deref().unwrap_or(UNSET).into(),
        ])
    }
);

pub static CLASSES: Printer = printer!(
    &[
        NAME,
        Column::text("Provisioner", "The provisioner that creates the volumes."),
        Column::text("ReclaimPolicy", "What happens to the data once the claim is deleted."),
        Column::text("VolumeBindingMode", "Whether a claim is bound immediately or when a pod first uses it."),
        Column::text("AllowVolumeExpansion", "Whether claims can be expanded."),
        AGE,
    ],
    StorageClass,
    |class: &StorageClass, now| {
        let mark = if is_default_class(class) { " (default)" } else { "" };
        Row::of([
            format!("{}{mark}", class.meta().name).into(),
            text(&class.provisioner),
            class.reclaim_policy.as_deref().unwrap_or("Delete").into(),
            class.volume_binding_mode.as_deref().unwrap_or("Immediate").into(),
            flag(class.allow_volume_expansion),
            age(class.meta().creation_timestamp.as_ref(), now).into(),
        ])
    }
);

pub static CSI_DRIVERS: Printer = printer!(
    &[
        NAME,
        Column::text("AttachRequired", "Whether the driver's volumes must be attached to a node first."),
        Column::text("PodInfoOnMount", "Whether the driver receives pod information on mount."),
        Column::text("StorageCapacity", "Whether the driver publishes its storage capacity."),
        Column::text("TokenRequests", "The audiences of the tokens that the driver receives."),
        Column::text("RequiresRepublish", "Whether mounted volumes are periodically republished."),
        Column::text("Modes", "The supported volume modes: Persistent, Ephemeral or both."),
        AGE,
    ],
    CsiDriver,
    |driver: &CsiDriver, now| {
        let spec = driver.spec.clone().unwrap_or_default();
        let audiences: Vec<&str> = spec.token_requests.iter().map(|request| request.audience.as_str()).collect();
        let audiences = if audiences.is_empty() { UNSET.to_owned() } else { audiences.join(",") };
        Row::of([
            text(&driver.meta().name),
            flag(Some(spec.attach_required != Some(false))),
            flag(spec.pod_info_on_mount),
            flag(spec.storage_capacity),
            audiences.into(),
            flag(spec.requires_republish),
            or(&spec.volume_lifecycle_modes.join(","), "<none>").into(),
            age(driver.meta().creation_timestamp.as_ref(), now).into(),
        ])
    }
);

pub static CSI_NODES: Printer = printer!(
    &[NAME, Column::integer("Drivers", "The number of CSI drivers running on the node."), AGE],
    CsiNode,
    |node: &CsiNode, now| {
        let drivers = node.spec.as_ref().map_or(0, |spec| spec.drivers.len()) as i64;
        Row::of([text(&node.meta().name), drivers.into(), age(node.meta().creation_timestamp.as_ref(), now).into()])
    }
);

pub static ATTACHMENTS: Printer = printer!(
    &[
        NAME,
        Column { name: "Attacher", description: "The CSI driver that attaches the volume.", ..NAME },
        Column::text("PV", "The name of the PersistentVolume."),
        Column::text("Node", "The node that the volume is attached to."),
        Column::text("Attached", "Whether the volume is attached."),
        AGE,
    ],
    VolumeAttachment,
    |attachment: &VolumeAttachment, now| {
        let spec = attachment.spec.clone().unwrap_or_default();
        let volume = spec.source.and_then(|source| source.persistent_volume_name);
        Row::of([
            text(&attachment.meta().name),
            text(&spec.attacher),
            volume.unwrap_or_default().into(),
            text(&spec.node_name),
            flag(attachment.status.as_ref().map(|status| status.attached)),
            age(attachment.meta().creation_timestamp.as_ref(), now).into(),
        ])
    }
);

pub static ATTRIBUTES_CLASSES: Printer = printer!(
    &[NAME, Column::text("DriverName", "The CSI driver that the attributes apply to."), AGE],
    VolumeAttributesClass,
    |class: &VolumeAttributesClass, now| {
        let age = age(class.meta().creation_timestamp.as_ref(), now);
        Row::of([text(&class.meta().name), text(&class.driver_name), age.into()])
    }
);

fn phase(meta: &ObjectMeta, phase: &str) -> Cell {
    // literal: only shown
    if is_deleting(meta) { "Terminating".into() } else { phase.into() }
}

fn flag(value: Option<bool>) -> Cell {
    if value == Some(true) { "true".into() } else { "false".into() }
}

/// `RWO,ROX`
fn access_modes(modes: &[String]) -> String {
    let short =
        [("ReadWriteOnce", "RWO"), ("ReadOnlyMany", "ROX"), ("ReadWriteMany", "RWX"), ("ReadWriteOncePod", "RWOP")];
    let present = short.iter().filter(|(mode, _)| modes.iter().any(|present| present == mode));
    present.map(|(_, short)| *short).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::{
        core::v1::{
            ObjectReference, PersistentVolumeClaimSpec, PersistentVolumeClaimStatus, PersistentVolumeSpec,
            PersistentVolumeStatus,
        },
        resource::Quantity,
    };

    use super::*;
    use objects::volume::IS_DEFAULT_CLASS;

    fn show<K: Message>(printer: &Printer, object: &K) -> String {
        super::super::show::row(printer, &printer.row(&object.encode_to_vec(), 0).unwrap())
    }

    #[test]
    fn a_volume_and_its_claim_name_each_other() {
        let storage = || [("storage".to_owned(), Quantity { string: "2Gi".into() })].into();
        let spec = PersistentVolumeSpec {
            capacity: storage(),
            access_modes: vec!["ReadWriteMany".into(), "ReadWriteOnce".into()],
            claim_ref: Some(ObjectReference { namespace: "shop".into(), name: "data".into(), ..Default::default() }),
            persistent_volume_reclaim_policy: "Delete".into(),
            storage_class_name: "standard".into(),
            ..Default::default()
        };
        let status = PersistentVolumeStatus { phase: "Bound".into(), ..Default::default() };
        let mut volume = PersistentVolume { spec: Some(spec), status: Some(status), ..Default::default() };
        volume.meta_mut().name = "pvc-1".into();
        expect![[r#"
            Name                   pvc-1
            Capacity               2Gi
            Access Modes           RWO,RWX
            Reclaim Policy         Delete
            Status                 Bound
            Claim                  shop/data
            StorageClass           standard
            VolumeAttributesClass  <unset>
            Reason                 
            Age                    <unknown>
            VolumeMode             <unset>
        "#]]
        .assert_eq(&show(&VOLUMES, &volume));
        let spec = PersistentVolumeClaimSpec {
            volume_name: "pvc-1".into(),
            storage_class_name: Some("standard".into()),
            ..Default::default()
        };
        let status = PersistentVolumeClaimStatus {
            phase: "Bound".into(),
            capacity: storage(),
            access_modes: vec!["ReadWriteOnce".into()],
            ..Default::default()
        };
        let mut claim = PersistentVolumeClaim { spec: Some(spec), status: Some(status), ..Default::default() };
        claim.meta_mut().name = "data".into();
        claim.meta_mut().deletion_timestamp = Some(Default::default());
        expect![[r#"
            Name                   data
            Status                 Terminating
            Volume                 pvc-1
            Capacity               2Gi
            Access Modes           RWO
            StorageClass           standard
            VolumeAttributesClass  <unset>
            Age                    <unknown>
            VolumeMode             <unset>
        "#]]
        .assert_eq(&show(&CLAIMS, &claim));
    }

    #[test]
    fn the_default_class_is_marked() {
        let mut class = StorageClass { provisioner: "example.org/disks".into(), ..Default::default() };
        class.meta_mut().name = "fast".into();
        class.meta_mut().annotations.insert(IS_DEFAULT_CLASS[0].into(), "true".into());
        expect![[r#"
            Name                  fast (default)
            Provisioner           example.org/disks
            ReclaimPolicy         Delete
            VolumeBindingMode     Immediate
            AllowVolumeExpansion  false
            Age                   <unknown>
        "#]]
        .assert_eq(&show(&CLASSES, &class));
    }
}
