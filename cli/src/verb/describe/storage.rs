//! Persistent volumes, claims with the pods that use them, and storage classes.

use objects::{
    condition,
    volume::{claim_class, is_default_class, volume_class},
};
use proto::k8s::{
    core::v1::{PersistentVolume, PersistentVolumeClaim, PersistentVolumeSource, Pod, VolumeNodeAffinity},
    meta::v1::ObjectMeta,
    storage::v1::{CsiNode, StorageClass, VolumeAttributesClass},
};

use super::{head, joined, labels, or, timestamp};
use crate::output::description::Description;

pub fn claim(description: &mut Description, claim: &PersistentVolumeClaim, pods: &[Pod]) {
    let meta = claim.metadata.clone().unwrap_or_default();
    let spec = claim.spec.clone().unwrap_or_default();
    let status = claim.status.clone().unwrap_or_default();
    head(description, &meta);
    description.field(0, "StorageClass", claim_class(claim));
    description.field(0, "Status", phase(&meta, &status.phase));
    description.field(0, "Volume", &spec.volume_name);
    labels(description, &meta);
    description.field(0, "Finalizers", format!("[{}]", meta.finalizers.join(" ")));
    let is_bound = !spec.volume_name.is_empty();
    let capacity = status.capacity.get("storage").filter(|_| is_bound);
    description.field(0, "Capacity", capacity.map_or("", |capacity| &capacity.string));
    description.field(0, "Access Modes", if is_bound { modes(&status.access_modes) } else { String::new() });
    description.field_if(0, "VolumeMode", spec.volume_mode.as_deref().unwrap_or_default());
    if let Some(source) = &spec.data_source {
        description.heading(0, "DataSource");
        description.field_if(1, "APIGroup", source.api_group.as_deref().unwrap_or_default());
        description.field(1, "Kind", &source.kind);
        description.field(1, "Name", &source.name);
    }
    let mut users: Vec<String> = pods
        .iter()
        .filter(|pod| uses(pod, &meta.name))
        .map(|pod| pod.metadata.clone().unwrap_or_default().name)
        .collect();
    users.sort_unstable();
    description.values(0, "Used By", users);
    if !status.conditions.is_empty() {
        description.heading(0, "Conditions");
        description.line(1, ["Type", "Status", "LastProbeTime", "LastTransitionTime", "Reason", "Message"]);
        description.line(1, ["----", "------", "-----------------", "------------------", "------", "-------"]);
    }
    for found in status.conditions {
        let (probe, change) =
            (timestamp(found.last_probe_time.as_ref()), timestamp(found.last_transition_time.as_ref()));
        description
            .line(1, [found.r#type, found.status, probe, change, found.reason, found.message].map(|cell| cell + " "));
    }
}

/// Whether one of the pod's volumes is the claim, or made the claim.
fn uses(pod: &Pod, claim: &str) -> bool {
    let name = pod.metadata.as_ref().map_or("", |meta| meta.name.as_str());
    objects::pod::spec(pod).volumes.iter().any(|volume| {
        let source = volume.volume_source.clone().unwrap_or_default();
        source.persistent_volume_claim.is_some_and(|found| found.claim_name == claim)
            || (source.ephemeral.is_some() && format!("{name}-{}", volume.name) == claim)
    })
}

fn phase(meta: &ObjectMeta, phase: &str) -> String {
    match &meta.deletion_timestamp {
        Some(since) => format!("Terminating (lasts {})", model::table::span((super::now() - since.seconds).max(0))),
        None => phase.to_owned(),
    }
}

/// `RWO,ROX`
fn modes(modes: &[String]) -> String {
    let short =
        [("ReadWriteOnce", "RWO"), ("ReadOnlyMany", "ROX"), ("ReadWriteMany", "RWX"), ("ReadWriteOncePod", "RWOP")];
    let found = short.into_iter().filter(|(mode, _)| modes.iter().any(|found| found == mode));
    found.map(|(_, short)| short).collect::<Vec<_>>().join(",")
}

pub fn volume(description: &mut Description, volume: &PersistentVolume) {
    let meta = volume.metadata.clone().unwrap_or_default();
    let spec = volume.spec.clone().unwrap_or_default();
    let status = volume.status.clone().unwrap_or_default();
    head(description, &meta);
    labels(description, &meta);
    description.field(0, "Finalizers", format!("[{}]", meta.finalizers.join(" ")));
    description.field(0, "StorageClass", volume_class(volume));
    description.field(0, "Status", phase(&meta, &status.phase));
    let claim = spec.claim_ref.map(|claim| format!("{}/{}", claim.namespace, claim.name));
    description.field(0, "Claim", claim.unwrap_or_default());
    description.field(0, "Reclaim Policy", &spec.persistent_volume_reclaim_policy);
    description.field(0, "Access Modes", modes(&spec.access_modes));
    description.field_if(0, "VolumeMode", spec.volume_mode.as_deref().unwrap_or_default());
    description.field(0, "Capacity", spec.capacity.get("storage").map_or("0", |capacity| &capacity.string));
    node_affinity(description, spec.node_affinity.as_ref());
    description.field(0, "Message", &status.message);
    description.heading(0, "Source");
    source(description, &spec.persistent_volume_source.unwrap_or_default());
}

fn node_affinity(description: &mut Description, affinity: Option<&VolumeNodeAffinity>) {
    let Some(required) = affinity.and_then(|affinity| affinity.required.as_ref()) else {
        description.field(0, "Node Affinity", "<none>");
        return;
    };
    description.heading(0, "Node Affinity");
    description.heading(1, "Required Terms");
    for (index, term) in required.node_selector_terms.iter().enumerate() {
        let shown = |rule: &proto::k8s::core::v1::NodeSelectorRequirement| {
            let values = if rule.values.is_empty() { String::new() } else { format!(" [{}]", rule.values.join(", ")) };
            format!("{} {}{values}", rule.key, rule.operator.to_lowercase())
        };
        description.values(2, &format!("Term {index}"), term.match_expressions.iter().map(shown));
    }
}

fn source(description: &mut Description, source: &PersistentVolumeSource) {
    let fields: Vec<(&str, String)> = if let Some(path) = &source.host_path {
        vec![
            ("Type", "HostPath (bare host directory volume)".to_owned()),
            ("Path", path.path.clone()),
            ("HostPathType", path.r#type.clone().unwrap_or_else(|| "<none>".to_owned())),
        ]
    } else if let Some(local) = &source.local {
        vec![
            ("Type", "LocalVolume (a persistent volume backed by local storage on a node)".to_owned()),
            ("Path", local.path.clone()),
        ]
    } else if let Some(nfs) = &source.nfs {
        vec![
            ("Type", "NFS (an NFS mount that lasts the lifetime of a pod)".to_owned()),
            ("Server", nfs.server.clone()),
            ("Path", nfs.path.clone()),
            ("ReadOnly", nfs.read_only.to_string()),
        ]
    } else if let Some(csi) = &source.csi {
        vec![
            ("Type", "CSI (a Container Storage Interface (CSI) volume source)".to_owned()),
            ("Driver", csi.driver.clone()),
            ("FSType", csi.fs_type.clone()),
            ("VolumeHandle", csi.volume_handle.clone()),
            ("ReadOnly", csi.read_only.to_string()),
            ("VolumeAttributes", joined(&csi.volume_attributes)),
        ]
    } else {
        vec![("Type", "see `stay get -o yaml`".to_owned())]
    };
    for (name, value) in fields {
        description.field(2, name, value);
    }
}

pub fn class(description: &mut Description, class: &StorageClass) {
    let meta = class.metadata.clone().unwrap_or_default();
    description.field(0, "Name", &meta.name);
    description.field(0, "IsDefaultClass", if is_default_class(class) { "Yes" } else { "No" });
    description.field(0, "Annotations", joined(&without_applied(&meta)));
    description.field(0, "Provisioner", &class.provisioner);
    description.field(0, "Parameters", joined(&class.parameters));
    let expansion = class.allow_volume_expansion.map_or("<unset>", condition::status_of);
    description.field(0, "AllowVolumeExpansion", expansion);
    if class.mount_options.is_empty() {
        description.field(0, "MountOptions", "<none>");
    } else {
        description.heading(0, "MountOptions");
        class.mount_options.iter().for_each(|option| description.line(1, [option]));
    }
    description.field(0, "ReclaimPolicy", class.reclaim_policy.as_deref().unwrap_or("Delete"));
    description.field(0, "VolumeBindingMode", class.volume_binding_mode.as_deref().unwrap_or("Immediate"));
    if class.allowed_topologies.is_empty() {
        return;
    }
    description.heading(0, "AllowedTopologies");
    for (index, term) in class.allowed_topologies.iter().enumerate() {
        let rules =
            term.match_label_expressions.iter().map(|rule| format!("{} in [{}]", rule.key, rule.values.join(", ")));
        description.values(1, &format!("Term {index}"), rules);
    }
}

pub fn attributes_class(description: &mut Description, class: &VolumeAttributesClass) {
    let meta = class.metadata.clone().unwrap_or_default();
    description.field(0, "Name", &meta.name);
    description.field(0, "Annotations", joined(&without_applied(&meta)));
    description.field(0, "DriverName", or(&class.driver_name, "<unset>"));
    description.field(0, "Parameters", joined(&class.parameters));
}

pub fn csi_node(description: &mut Description, node: &CsiNode) {
    let meta = node.metadata.clone().unwrap_or_default();
    description.field(0, "Name", &meta.name);
    labels(description, &meta);
    description.field(0, "CreationTimestamp", timestamp(meta.creation_timestamp.as_ref()));
    description.heading(0, "Spec");
    let drivers = node.spec.clone().unwrap_or_default().drivers;
    if !drivers.is_empty() {
        description.heading(1, "Drivers");
    }
    for driver in drivers {
        description.heading(2, &driver.name);
        description.field(3, "Node ID", driver.node_id);
        if let Some(count) = driver.allocatable.and_then(|allocatable| allocatable.count) {
            description.heading(3, "Allocatables");
            description.field(4, "Count", count.to_string());
        }
        if !driver.topology_keys.is_empty() {
            description.field(3, "Topology Keys", format!("[{}]", driver.topology_keys.join(" ")));
        }
    }
}

fn without_applied(meta: &ObjectMeta) -> std::collections::BTreeMap<String, String> {
    let mut annotations = meta.annotations.clone();
    annotations.remove(objects::annotation::LAST_APPLIED);
    annotations
}
