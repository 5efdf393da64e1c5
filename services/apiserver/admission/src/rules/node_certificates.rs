//! NodeRestriction for PodCertificateRequests: signers believe what a request says about node, pod and service account.
//! Follows `admitPodCertificateRequest`.

use apiserver_request::status_error::{Result, StatusError};
use apiserver_storage::Objects;
use objects::annotation::CONFIG_MIRROR;
use proto::{
    Kind, Resource,
    codec::ResourceInfo,
    k8s::{
        certificates::v1::PodCertificateRequest,
        core::v1::{Node, Pod, ServiceAccount},
    },
};

/// # Errors
/// 403 unless the request is for a pod of this node, as the store has it. 500 if an object that it names is missing or has
/// another uid: the node may be behind, and should try again.
pub(super) async fn validate(
    objects: &Objects,
    node: &str,
    request: &PodCertificateRequest,
    resource: &ResourceInfo,
) -> Result<()> {
    let (spec, namespace) = (request.spec.clone().unwrap_or_default(), &request.meta().namespace);
    let forbid = |why: String| Err(StatusError::forbidden(resource, &request.meta().name, &why));
    if spec.node_name != node {
        let named = &spec.node_name;
        return forbid(format!(
            "PodCertificateRequest.Spec.NodeName={named:?}, which is not the requesting node {node:?}"
        ));
    }
    read::<Node>(objects, "", node, &spec.node_uid).await?;
    let pod = read::<Pod>(objects, namespace, &spec.pod_name, &spec.pod_uid).await?;
    let (name, running) = (format!("{namespace}/{}", spec.pod_name), objects::pod::spec(&pod));
    if running.node_name != node {
        return forbid(format!("pod {name:?} is not running on node {node:?} named in the PodCertificateRequest"));
    }
    if pod.meta().annotations.contains_key(CONFIG_MIRROR) {
        return forbid(format!("pod {name:?} is a mirror pod"));
    }
    if spec.service_account_name != running.service_account_name {
        return forbid(format!(
            "PodCertificateRequest for pod {name:?} contains serviceAccountName ({:?}) that differs from running pod ({:?})",
            spec.service_account_name, running.service_account_name
        ));
    }
    read::<ServiceAccount>(objects, namespace, &spec.service_account_name, &spec.service_account_uid).await.map(drop)
}

/// The object, if it has this uid. Its real uid is not told: it may be the pod of another node.
async fn read<K: Resource>(objects: &Objects, namespace: &str, name: &str, uid: &str) -> Result<K> {
    let object = objects.read::<K>(namespace, name).await?;
    object.filter(|object| object.meta().uid == uid).ok_or_else(|| {
        let message =
            format!("the PodCertificateRequest refers to a nonexistent {} {name:?} with UID {uid:?}", K::KIND);
        StatusError::new(500, "", message)
    })
}
