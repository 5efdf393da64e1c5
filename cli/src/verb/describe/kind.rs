//! Which description a kind has, and the other objects that it needs.

use api_client::{Client, Selection};
use objects::{label, selector::Labels};
use proto::{
    Kind, Object,
    k8s::{
        apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
        coordination::v1::Lease,
        core::v1::{Namespace, Node, PersistentVolumeClaim, Pod, ReplicationController, Service},
        meta::v1::{LabelSelector, ObjectMeta},
        networking::v1::Ingress,
    },
};

use super::{access, any, controllers, data, jobs, namespace, network, node, now, pod, scaling, storage, workload};
use crate::{
    output::{ResourceObject, description::Description},
    session::Session,
};

/// Whether the description of a kind ends with its events.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Events {
    Shown,
    Left,
}

type Describe = fn(&mut Description, &Object) -> anyhow::Result<()>;

macro_rules! kinds {
    ($($api_version:literal $kind:literal $events:ident $describe:path,)*) => {
        &[$((($api_version, $kind), Events::$events, |description, object| {
            $describe(description, &object.decode_as()?);
            Ok(())
        })),*]
    };
}

/// Kinds whose description needs no other object.
const KINDS: &[((&str, &str), Events, Describe)] = kinds! {
    "v1" "ConfigMap" Shown data::describe_config,
    "v1" "Endpoints" Shown workload::describe_endpoints,
    "v1" "LimitRange" Left data::describe_limits,
    "v1" "PersistentVolume" Shown storage::volume,
    "v1" "Pod" Shown pod::describe,
    "v1" "ResourceQuota" Left data::describe_quota,
    "v1" "Secret" Left data::describe_secret,
    "v1" "ServiceAccount" Shown access::service_account,
    "autoscaling/v2" "HorizontalPodAutoscaler" Shown scaling::autoscaler,
    "batch/v1" "CronJob" Shown jobs::cron_job,
    "batch/v1" "Job" Shown jobs::job,
    "certificates.k8s.io/v1" "CertificateSigningRequest" Shown access::certificate_request,
    "discovery.k8s.io/v1" "EndpointSlice" Shown workload::describe_slice,
    "networking.k8s.io/v1" "IPAddress" Shown network::ip_address,
    "networking.k8s.io/v1" "IngressClass" Shown network::ingress_class,
    "networking.k8s.io/v1" "NetworkPolicy" Left network::network_policy,
    "networking.k8s.io/v1" "ServiceCIDR" Shown network::service_cidr,
    "policy/v1" "PodDisruptionBudget" Shown scaling::budget,
    "rbac.authorization.k8s.io/v1" "ClusterRole" Left access::cluster_role,
    "rbac.authorization.k8s.io/v1" "ClusterRoleBinding" Left access::cluster_role_binding,
    "rbac.authorization.k8s.io/v1" "Role" Left access::role,
    "rbac.authorization.k8s.io/v1" "RoleBinding" Left access::role_binding,
    "scheduling.k8s.io/v1" "PriorityClass" Shown scaling::priority_class,
    "storage.k8s.io/v1" "CSINode" Shown storage::csi_node,
    "storage.k8s.io/v1" "StorageClass" Shown storage::class,
    "storage.k8s.io/v1" "VolumeAttributesClass" Shown storage::attributes_class,
};

/// Describes an object. Kinds without a description of their own are shown field by field.
pub async fn describe(
    session: &Session,
    found: &ResourceObject,
    description: &mut Description,
) -> anyhow::Result<Events> {
    let (api_version, object) = (found.info.api_version(), &found.object);
    let kind = (api_version.as_str(), found.info.resource.kind.as_str());
    if let Some((_, events, describe)) = KINDS.iter().find(|(known, ..)| *known == kind) {
        describe(description, object)?;
        return Ok(*events);
    }
    let client = &session.client()?;
    match kind {
        ("v1", "Namespace") => {
            let namespace: Namespace = object.decode_as()?;
            let name = namespace.meta().name.as_str();
            let (quotas, limits) = (list(client, name, String::new()).await?, list(client, name, String::new()).await?);
            namespace::describe(description, &namespace, &quotas, &limits);
            return Ok(Events::Left);
        }
        ("v1", "Node") => describe_node(client, description, &object.decode_as()?).await?,
        ("v1", "Service") => {
            let service: Service = object.decode_as()?;
            let labels = format!("{}={}", label::SERVICE_NAME, service.meta().name);
            let slices = list(client, &service.meta().namespace, labels).await?;
            workload::describe_service(description, &service, &slices);
        }
        ("v1", "PersistentVolumeClaim") => {
            let claim: PersistentVolumeClaim = object.decode_as()?;
            let pods = list(client, &claim.meta().namespace, String::new()).await?;
            storage::claim(description, &claim, &pods);
        }
        ("v1", "ReplicationController") => {
            let controller: ReplicationController = object.decode_as()?;
            let selector = Labels::exactly(&controller.spec.clone().unwrap_or_default().selector);
            let pods = owned::<Pod>(client, controller.meta(), &selector).await?;
            workload::describe_controller(description, &controller, &pods);
        }
        ("apps/v1", "ReplicaSet") => {
            let set: ReplicaSet = object.decode_as()?;
            let pods = owned::<Pod>(client, set.meta(), &of(set.spec.as_ref().map(|spec| &spec.selector))).await?;
            controllers::replica_set(description, &set, &pods);
        }
        ("apps/v1", "Deployment") => {
            let deployment: Deployment = object.decode_as()?;
            let selector = of(deployment.spec.as_ref().map(|spec| &spec.selector));
            let sets = owned::<ReplicaSet>(client, deployment.meta(), &selector).await?;
            controllers::deployment(description, &deployment, &sets);
        }
        ("apps/v1", "StatefulSet") => {
            let set: StatefulSet = object.decode_as()?;
            let pods = owned::<Pod>(client, set.meta(), &of(set.spec.as_ref().map(|spec| &spec.selector))).await?;
            controllers::stateful_set(description, &set, &pods);
        }
        ("apps/v1", "DaemonSet") => {
            let set: DaemonSet = object.decode_as()?;
            let pods = owned::<Pod>(client, set.meta(), &of(set.spec.as_ref().map(|spec| &spec.selector))).await?;
            controllers::daemon_set(description, &set, &pods);
        }
        ("networking.k8s.io/v1", "Ingress") => {
            let ingress: Ingress = object.decode_as()?;
            let namespace = &ingress.meta().namespace;
            let services = list(client, namespace, String::new()).await?;
            let slices = list(client, namespace, String::new()).await?;
            network::ingress(description, &ingress, &network::Backends { services, slices });
        }
        _ => any::describe(description, found)?,
    }
    Ok(Events::Shown)
}

async fn describe_node(client: &Client, description: &mut Description, node: &Node) -> anyhow::Result<()> {
    let name = node.meta().name.as_str();
    let fields = format!("spec.nodeName={name},status.phase!=Succeeded,status.phase!=Failed");
    let (pods, _) = client.list::<Pod>("", Selection { fields, ..Default::default() }).await?;
    let lease = match client.get::<Lease>("kube-node-lease", name).await {
        Ok(lease) => Some(lease),
        Err(error) if error.is_not_found() => None,
        Err(error) => return Err(error.into()),
    };
    node::describe(description, node, lease.as_ref(), &pods, now());
    Ok(())
}

fn of(selector: Option<&Option<LabelSelector>>) -> Labels {
    Labels::of(selector.and_then(Option::as_ref)).unwrap_or_else(|_| Labels::nothing())
}

async fn list<K: proto::Resource>(client: &Client, namespace: &str, labels: String) -> anyhow::Result<Vec<K>> {
    Ok(client.list(namespace, Selection { labels, ..Default::default() }).await?.0)
}

/// The objects that the selector matches and this object controls.
async fn owned<K: proto::Resource>(client: &Client, owner: &ObjectMeta, selector: &Labels) -> anyhow::Result<Vec<K>> {
    let mut objects = list::<K>(client, &owner.namespace, selector.to_string()).await?;
    objects.retain(|object| objects::meta::is_controlled_by(object.meta(), &owner.uid));
    Ok(objects)
}

#[cfg(test)]
mod tests;
