//! Keys of well-known annotations.
//!
//! See <https://kubernetes.io/docs/reference/labels-annotations-taints/>.

// Any object
/// The manifest of the last client-side apply.
pub const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
pub const CHANGE_CAUSE: &str = "kubernetes.io/change-cause";

// Pods
pub const DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";
pub const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";
/// "true" on a pod, ConfigMap or Secret: mounted files are reloaded without a restart.
pub const HOT_RELOAD: &str = "forestay.dev/hot-reload";
/// Pods with a lower cost are deleted first when a ReplicaSet shrinks.
pub const POD_DELETION_COST: &str = "controller.kubernetes.io/pod-deletion-cost";
/// Of a PersistentVolume: a group that the containers of its pods join.
pub const VOLUME_GROUP: &str = "pv.beta.kubernetes.io/gid";
/// Of a PersistentVolume: the deprecated form of `spec.mountOptions`.
pub const MOUNT_OPTIONS: &str = "volume.beta.kubernetes.io/mount-options";
/// Marks the mirror pod of a static pod.
pub const CONFIG_MIRROR: &str = "kubernetes.io/config.mirror";
pub const CONFIG_HASH: &str = "kubernetes.io/config.hash";
pub const CONFIG_SEEN: &str = "kubernetes.io/config.seen";
pub const CONFIG_SOURCE: &str = "kubernetes.io/config.source";

// Deployments and their ReplicaSets
pub const REVISION: &str = "deployment.kubernetes.io/revision";
pub const REVISION_HISTORY: &str = "deployment.kubernetes.io/revision-history";
pub const DESIRED_REPLICAS: &str = "deployment.kubernetes.io/desired-replicas";
pub const MAX_REPLICAS: &str = "deployment.kubernetes.io/max-replicas";

// Services and Ingresses
pub const TOPOLOGY_MODE: &str = "service.kubernetes.io/topology-mode";
pub const TOPOLOGY_AWARE_HINTS: &str = "service.kubernetes.io/topology-aware-hints";
pub const INGRESS_CLASS: &str = "kubernetes.io/ingress.class";
pub const IS_DEFAULT_INGRESS_CLASS: &str = "ingressclass.kubernetes.io/is-default-class";

// Service accounts, their Secrets, and roles
pub const SERVICE_ACCOUNT_NAME: &str = "kubernetes.io/service-account.name";
pub const SERVICE_ACCOUNT_UID: &str = "kubernetes.io/service-account.uid";
pub const ENFORCE_MOUNTABLE_SECRETS: &str = "kubernetes.io/enforce-mountable-secrets";
/// With the value "false" an object is not reconciled.
pub const RBAC_AUTO_UPDATE: &str = "rbac.authorization.kubernetes.io/autoupdate";

// Storage
/// On a claim: it has been bound to its volume, and is never bound to another.
pub const BIND_COMPLETED: &str = "pv.kubernetes.io/bind-completed";
/// On a volume or claim: the binder chose the other side, not the user.
pub const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";
/// On a volume: the provisioner that made it, and deletes it.
pub const PROVISIONED_BY: &str = "pv.kubernetes.io/provisioned-by";
/// On a volume that was enlarged: the size that its file system still has.
pub const PRE_RESIZE_CAPACITY: &str = "volume.alpha.kubernetes.io/pre-resize-capacity";
/// On a claim: the node of its first consumer. The scheduler chose it; the volume has to be made there.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";
pub const STORAGE_PROVISIONER: &str = "volume.kubernetes.io/storage-provisioner";
pub const BETA_STORAGE_PROVISIONER: &str = "volume.beta.kubernetes.io/storage-provisioner";
pub const IS_DEFAULT_STORAGE_CLASS: &str = "storageclass.kubernetes.io/is-default-class";
pub const BETA_IS_DEFAULT_STORAGE_CLASS: &str = "storageclass.beta.kubernetes.io/is-default-class";
/// On volumes and claims: the class, before it had a field.
pub const BETA_STORAGE_CLASS: &str = "volume.beta.kubernetes.io/storage-class";
/// On a node: where its kubelet keeps the folders of local volumes.
pub const VOLUME_FOLDERS: &str = "forestay.dev/volumes";
/// On a node: the layouts of built-in volumes that it supports, and its space for them, in JSON.
pub const VOLUME_SUPPORT: &str = "forestay.dev/volume-support";
/// On a replicated volume: the record that decides which copy may be used, in JSON.
pub const REPLICATION: &str = "forestay.dev/replication";
/// On a replicated volume: the cluster id of the store in which its record was last changed.
pub const REPLICATION_STORE: &str = "forestay.dev/replication-store";
/// On a volume: the record that an update removed on purpose.
pub const REPLICATION_DISCARDED: &str = "forestay.dev/replication-discarded";
/// Of a claim and its built-in volume: the deleted volume of a claim of the same name, whose files it begins with.
pub const RESTORE_VOLUME: &str = "forestay.dev/restore-volume";
/// On a built-in volume: the target node of an unfinished `forestay restore --to-node`.
pub const RESTORING_TO_NODE: &str = "forestay.dev/restoring-to-node";
/// On a PersistentVolume: the record of `stay volume move`. Also a label and a finalizer while the move lasts.
pub const VOLUME_MOVE: &str = "forestay.dev/volume-move";

// History
/// On a Namespace that an undo creates: the uid of the deleted namespace that it restores.
pub const RESTORED_FROM: &str = "forestay.dev/restored-from";

// Deployment tools
pub const HELM_RELEASE_NAME: &str = "meta.helm.sh/release-name";
pub const HELM_RELEASE_NAMESPACE: &str = "meta.helm.sh/release-namespace";
pub const HELM_HOOK: &str = "helm.sh/hook";
/// `APPLICATION:GROUP/KIND:NAMESPACE/NAME`
pub const ARGO_CD_TRACKING_ID: &str = "argocd.argoproj.io/tracking-id";
/// With the value "disabled", Flux leaves the object alone. Also valid as a label.
pub const FLUX_RECONCILE: &str = "kustomize.toolkit.fluxcd.io/reconcile";

// ResourceClaims
/// Names the entry of a pod's `resourceClaims` for which a claim was made.
pub const POD_CLAIM_NAME: &str = "resource.kubernetes.io/pod-claim-name";
/// "true" on the claim that stands for a pod's extended resources.
pub const EXTENDED_RESOURCE_CLAIM: &str = "resource.kubernetes.io/extended-resource-claim";

// CustomResourceDefinitions
/// Required for a definition in one of Kubernetes' own groups.
pub const API_APPROVED: &str = "api-approved.kubernetes.io";

// Nodes in clouds
/// On a node: the addresses that its kubelet uses, for a cloud controller manager to keep.
pub const PROVIDED_NODE_IP: &str = "alpha.kubernetes.io/provided-node-ip";

// Remote nodes
/// On a node: the public key of its WireGuard interface, in base64.
pub const WIREGUARD_KEY: &str = "forestay.dev/wireguard-public-key";
/// On a node: its public WireGuard key for the replication of volumes.
pub const REPLICATION_KEY: &str = "forestay.dev/replication-public-key";

// Leases
/// On a node's Lease: `cpu=<milli>m,memory=<bytes>`. The scheduler considers it beside the pods' requests.
pub const MEASURED_USE: &str = "forestay.dev/measured-use";
/// On a ControllerRevision: its pod template was invalid when it was created. Only the API server sets it, and it is permanent.
pub const INVALID_TEMPLATE: &str = "forestay.dev/invalid-template";
/// On a leader's Lease: `VERSION@SECONDS` of its last renewal. Leaders before version 0.3 leave it as it is.
pub const RENEWED_BY: &str = "forestay.dev/renewed-by";
/// On the scheduler's Lease: its profiles, as a KubeSchedulerConfiguration in JSON. Missing if it has no such file.
pub const SCHEDULER_PROFILES: &str = "forestay.dev/scheduler-profiles";
/// On a Node: the address that it advertises, while its machine no longer has it.
pub const LOST_ADDRESS: &str = "forestay.dev/lost-address";
/// Of a pod in a test cluster: what its containers do. With a dot and a name, what one of them does.
pub const FAKE: &str = "forestay.dev/fake";
