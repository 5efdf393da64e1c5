//! Defaults that Kubernetes publishes, and that are no field rule here: the kind sets them, or they are the zero of their type.

use serde_json::Value;

/// The message without "k8s.api.", the field, and the default as JSON.
const DEFAULTS: &[(&str, &str, &str)] = &[
    ("autoscaling.v1.ScaleSpec", "replicas", "0"),
    ("core.v1.AzureDiskVolumeSource", "cachingMode", "\"ReadWrite\""),
    ("core.v1.AzureDiskVolumeSource", "fsType", "\"ext4\""),
    ("core.v1.AzureDiskVolumeSource", "readOnly", "false"),
    ("core.v1.AzureDiskVolumeSource", "kind", "\"Shared\""),
    ("core.v1.ISCSIVolumeSource", "iscsiInterface", "\"default\""),
    ("core.v1.RBDVolumeSource", "pool", "\"rbd\""),
    ("core.v1.RBDVolumeSource", "user", "\"admin\""),
    ("core.v1.RBDVolumeSource", "keyring", "\"/etc/ceph/keyring\""),
    ("core.v1.ScaleIOVolumeSource", "storageMode", "\"ThinProvisioned\""),
    ("core.v1.ScaleIOVolumeSource", "fsType", "\"xfs\""),
    ("core.v1.FileKeySelector", "optional", "false"),
    ("core.v1.GRPCAction", "service", "\"\""),
    ("core.v1.ReplicationControllerSpec", "replicas", "1"),
    ("core.v1.ReplicationControllerSpec", "minReadySeconds", "0"),
];

/// The defaults of a message, which is given by its full name, by field.
pub fn of(message: &str) -> impl Iterator<Item = (&'static str, Value)> {
    let own = DEFAULTS.iter().filter(move |(name, ..)| *name == message.trim_start_matches("k8s.api."));
    own.map(|(_, field, json)| (*field, json.parse().expect("the table has JSON")))
}
