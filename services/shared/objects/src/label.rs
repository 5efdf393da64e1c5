//! Keys of well-known labels.
//!
//! See <https://kubernetes.io/docs/reference/labels-annotations-taints/>.

// Nodes
pub const HOSTNAME: &str = "kubernetes.io/hostname";
pub const OS: &str = "kubernetes.io/os";
pub const ARCH: &str = "kubernetes.io/arch";
pub const INSTANCE_TYPE: &str = "node.kubernetes.io/instance-type";
pub const ZONE: &str = "topology.kubernetes.io/zone";
pub const REGION: &str = "topology.kubernetes.io/region";
pub const BETA_OS: &str = "beta.kubernetes.io/os";
pub const BETA_ARCH: &str = "beta.kubernetes.io/arch";
pub const BETA_INSTANCE_TYPE: &str = "beta.kubernetes.io/instance-type";
pub const BETA_ZONE: &str = "failure-domain.beta.kubernetes.io/zone";
pub const BETA_REGION: &str = "failure-domain.beta.kubernetes.io/region";
/// Followed by the name of a role.
pub const NODE_ROLE_PREFIX: &str = "node-role.kubernetes.io/";
pub const CONTROL_PLANE_ROLE: &str = "node-role.kubernetes.io/control-plane";
pub const MASTER_ROLE: &str = "node-role.kubernetes.io/master";
/// Its value is the name of a role.
pub const LEGACY_ROLE: &str = "kubernetes.io/role";
pub const EXCLUDE_DISRUPTION: &str = "node.kubernetes.io/exclude-disruption";
pub const EXCLUDE_FROM_EXTERNAL_LOAD_BALANCERS: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

// Namespaces
pub const NAMESPACE_NAME: &str = "kubernetes.io/metadata.name";
/// Followed by a mode, such as `enforce`.
pub const POD_SECURITY_PREFIX: &str = "pod-security.kubernetes.io/";

// Workloads and their pods
/// Tells the ReplicaSets of a Deployment apart.
pub const POD_TEMPLATE_HASH: &str = "pod-template-hash";
/// The revision of a StatefulSet or DaemonSet that a pod was made from.
pub const CONTROLLER_REVISION_HASH: &str = "controller-revision-hash";
/// The number of the template that a pod was made from, counted in its DaemonSet's annotation.
pub const POD_TEMPLATE_GENERATION: &str = "pod-template-generation";
pub const POD_INDEX: &str = "apps.kubernetes.io/pod-index";
pub const STATEFUL_SET_POD_NAME: &str = "statefulset.kubernetes.io/pod-name";
/// The label and the annotation that tell a pod its index.
pub const JOB_COMPLETION_INDEX: &str = "batch.kubernetes.io/job-completion-index";
pub const JOB_NAME: &str = "batch.kubernetes.io/job-name";
pub const CONTROLLER_UID: &str = "batch.kubernetes.io/controller-uid";
pub const LEGACY_JOB_NAME: &str = "job-name";
pub const LEGACY_CONTROLLER_UID: &str = "controller-uid";
pub const APP_MANAGED_BY: &str = "app.kubernetes.io/managed-by";

// Deployment tools
pub const ARGO_CD_INSTANCE: &str = "argocd.argoproj.io/instance";
pub const FLUX_KUSTOMIZATION: &str = "kustomize.toolkit.fluxcd.io/name";
pub const FLUX_HELM_RELEASE: &str = "helm.toolkit.fluxcd.io/name";

// Services and their endpoints
/// On an EndpointSlice: its Service.
pub const SERVICE_NAME: &str = "kubernetes.io/service-name";
/// On the endpoints of a Service without a cluster IP.
pub const HEADLESS: &str = "service.kubernetes.io/headless";
/// On a Service that another proxy serves.
pub const SERVICE_PROXY_NAME: &str = "service.kubernetes.io/service-proxy-name";
/// On Endpoints that the controller wrote.
pub const ENDPOINTS_MANAGED_BY: &str = "endpoints.kubernetes.io/managed-by";
pub const ENDPOINT_SLICE_MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";
/// On Endpoints that are not to be copied to EndpointSlices.
pub const SKIP_MIRROR: &str = "endpointslice.kubernetes.io/skip-mirror";

// Remote nodes
/// On a node that accepts no connections, whatever the value. Its kubelet sets and removes it.
pub const BEHIND_NAT: &str = "forestay.dev/behind-nat";
/// Whether a node may relay WireGuard traffic between nodes behind NAT: "true" or "false". A node cannot set "true".
pub const WIREGUARD_RELAY: &str = "node-restriction.kubernetes.io/wireguard-relay";

// Volumes and containers
/// The node that has a local volume's folder, or whose kubelet created a container.
pub const NODE: &str = "forestay.dev/node";
/// The node that has the second copy of a replicated volume.
pub const PEER_NODE: &str = "forestay.dev/peer-node";

/// Whether a node may give itself a label of this key: Kubernetes' own are restricted, as workloads are steered by them.
pub fn is_allowed_for_kubelet(key: &str) -> bool {
    const KEYS: [&str; 11] = [
        HOSTNAME,
        OS,
        ARCH,
        INSTANCE_TYPE,
        ZONE,
        REGION,
        BETA_OS,
        BETA_ARCH,
        BETA_INSTANCE_TYPE,
        BETA_ZONE,
        BETA_REGION,
    ];
    let Some((domain, _)) = key.split_once('/') else { return true };
    let is_below = |parent| domain.strip_suffix(parent).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    let is_kubernetes = is_below("kubernetes.io") || is_below("k8s.io");
    !is_kubernetes || KEYS.contains(&key) || is_below("kubelet.kubernetes.io") || is_below("node.kubernetes.io")
}
