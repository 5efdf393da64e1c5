//! Well-known finalizers.

/// Keeps an owner until its dependents no longer refer to it.
pub const ORPHAN: &str = "orphan";
/// Keeps an owner until its dependents are deleted.
pub const FOREGROUND_DELETION: &str = "foregroundDeletion";
/// In a namespace's `spec.finalizers`: keeps it until it is empty.
pub const NAMESPACE: &str = "kubernetes";
/// Keeps a pod until its end has been counted.
pub const JOB_TRACKING: &str = "batch.kubernetes.io/job-tracking";
/// Keeps a volume that is bound.
pub const VOLUME_PROTECTION: &str = "kubernetes.io/pv-protection";
/// Keeps a claim that pods use.
pub const CLAIM_PROTECTION: &str = "kubernetes.io/pvc-protection";
/// Keeps a VolumeAttributesClass that is in use.
pub const ATTRIBUTES_CLASS_PROTECTION: &str = "kubernetes.io/vac-protection";
/// Keeps an allocated claim from being deleted.
pub const RESOURCE_CLAIM_PROTECTION: &str = "resource.kubernetes.io/delete-protection";
/// Finalizer of a volume whose folder exists on its node. The kubelet adds it once the folder is made, and removes
/// it once that is deleted, or left to the user.
pub const VOLUME_FOLDER: &str = "forestay.dev/folder";
/// Keeps a ServiceCIDR whose addresses are in use.
pub const SERVICE_CIDR: &str = "networking.k8s.io/service-cidr-finalizer";
/// Keeps a CustomResourceDefinition until its objects are deleted.
pub const CUSTOM_RESOURCE_CLEANUP: &str = "customresourcecleanup.apiextensions.k8s.io";
/// Finalizers of the controllers inside k3s, on Services, Nodes, HelmCharts and ETCDSnapshotFiles.
pub const K3S: [&str; 6] = [
    "service.kubernetes.io/load-balancer-cleanup",
    "svccontroller.k3s.cattle.io/daemonset",
    "wrangler.cattle.io/node",
    "wrangler.cattle.io/managed-etcd-controller",
    "wrangler.cattle.io/managed-etcd-snapshots-controller",
    "wrangler.cattle.io/on-helm-chart-remove",
];
