//! Mistakes that a new object inherits from its controller.
//!
//! Earlier versions stored and ran workloads that are refused now. They must go on: a Deployment makes ReplicaSets of its template,
//! and these make pods. So a new object may have the mistakes that its stored controller has, and no others.

use std::collections::BTreeSet;

use apiserver_kinds::{AnyObject, RegisteredResource};
use apiserver_request::{
    Causes,
    status_error::{Result, StatusError},
};
use apiserver_storage::keys;
use futures::future::BoxFuture;
use objects::label;
use prost::Message;
use proto::{
    codec::{schema, value_to_proto},
    k8s::{
        apps::v1::{ControllerRevision, StatefulSet},
        core::v1::{Pod, PodTemplateSpec},
        meta::v1::StatusCause,
    },
};

use crate::{cluster::Cluster, pod_security::template};

/// What a kind is made of: its name, the controller's kind, group and resource, and what the paths of the controller have in
/// front of its own.
const CONTROLLERS: &[(&str, &str, &str, &str, &str)] = &[
    ("Job", "CronJob", "batch", "cronjobs", "spec.jobTemplate."),
    ("PersistentVolumeClaim", "Pod", "", "pods", "spec.volumes[].ephemeral.volumeClaimTemplate."),
    ("Pod", "DaemonSet", "apps", "daemonsets", ""),
    ("Pod", "Job", "batch", "jobs", ""),
    ("Pod", "ReplicaSet", "apps", "replicasets", ""),
    ("Pod", "ReplicationController", "", "replicationcontrollers", ""),
    ("Pod", "StatefulSet", "apps", "statefulsets", ""),
    ("ReplicaSet", "Deployment", "apps", "deployments", ""),
];

/// The mistakes that a pod may inherit, as a part of the path and a part of the message: those that version 0.2 let pass, and that
/// harm neither the node nor other pods.
const HARMLESS: &[(&str, &str)] = &[
    ("metadata.annotations", "32bit integer"),
    ("metadata.annotations", "container not found"),
    ("metadata.annotations", "seccomp profile"),
    ("metadata.annotations", "tolerations"),
    ("metadata.annotations.scheduler.", ""),
    ("spec.affinity.nodeAffinity.", "a valid label"),
    ("spec.affinity.nodeAffinity.", "RFC 1123"),
    ("spec.dnsConfig.nameservers", ""),
    ("spec.dnsConfig.options[]", "must not be empty"),
    ("spec.dnsConfig.searches", ""),
    ("spec.initContainers[].ports[].hostPort", "Duplicate value"),
    ("spec.resourceClaims[]", ""),
    ("spec.resources.", "aggregate container"),
    ("spec.resources.", "pod limits of"),
    ("spec.resources.", "Unsupported value"),
    ("spec.resources.requests", "limit of"),
    ("spec.securityContext.seLinuxChangePolicy", "MountOption"),
    ("spec.securityContext.shareProcessNamespace", ""),
    ("spec.volumes[].csi.", ""),
    ("spec.volumes[].ephemeral.", ""),
    ("spec.volumes[].image.pullPolicy", ""),
    ("spec.volumes[].name", "PVC name"),
    ("spec.volumes[].nfs.path", "absolute path"),
    ("spec.volumes[].persistentVolumeClaim.claimName", "ephemeral volume"),
    (".envFrom[].", ""),
    (".httpGet.httpHeaders", ""),
    (".lifecycle.postStart.sleep", "terminationGracePeriodSeconds"),
    (".lifecycle.preStop.sleep", "terminationGracePeriodSeconds"),
    ("Probe.terminationGracePeriodSeconds", ""),
    (".resourceFieldRef.divisor", ""),
    (".resources", "HugePages require"),
    (".resources.", "extended resource name"),
    (".resources.", "integer"),
    (".resources.", "must be equal to"),
    (".resources.claims", ""),
    (".securityContext", "CAP_SYS_ADMIN"),
    (".securityContext.seccompProfile.", "annotation and field"),
    (".securityContext.windowsOptions.", ""),
    (".valueFrom.configMapKeyRef.", ""),
    (".valueFrom.fieldRef", "name part"),
    (".valueFrom.fieldRef", "prefix part"),
    (".valueFrom.fileKeyRef.key", ""),
    (".valueFrom.secretKeyRef.", ""),
    (".volumeDevices[].", "must not already exist"),
    (".volumeMounts.recursiveReadOnly", ""),
    (".volumeMounts[].", "must not already exist"),
    // That of a volume with one of these mistakes.
    (".volumeMounts[].name", "Not found"),
    (".volumeMounts[].subPathExpr", "mutually exclusive"),
];

impl Cluster {
    /// Removes the causes that a new object has from its controller. It reads at most two objects, and only for one that would be
    /// refused.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub fn forgive_inherited<'a>(
        &'a self,
        registered: &'a RegisteredResource,
        object: &'a dyn AnyObject,
        causes: &'a mut Causes,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let meta = object.meta();
            let Some(owner) = objects::meta::controller_of(meta) else { return Ok(()) };
            let kinds = (registered.info.resource.kind.as_str(), owner.kind.as_str());
            let Some((.., group, plural, prefix)) = CONTROLLERS.iter().find(|row| (row.0, row.1) == kinds) else {
                return Ok(());
            };
            let Some(kind) = self.catalog.find(group, plural) else { return Ok(()) };
            let stored = self.read_stored(&kind, &meta.namespace, &owner.name).await?;
            let Some(mut controller) = stored.filter(|stored| stored.meta().uid == owner.uid) else { return Ok(()) };
            if let Some(spec) = controller.as_kind_mut::<StatefulSet>().and_then(|set| set.spec.as_mut())
                && let Some(earlier) = self.template_of_revision(object, &owner.uid).await?
            {
                spec.template = Some(earlier);
            }
            let mut known = mistakes(&kind, &mut *controller);
            let is_pod = object.as_kind::<Pod>().is_some();
            if is_pod && !known.is_empty() {
                // Its pods have further defaults, and with them further mistakes.
                let PodTemplateSpec { metadata, spec } = template(&*controller).cloned().unwrap_or_default();
                known = mistakes(registered, &mut Pod { metadata, spec, status: None });
            }
            let known = known.iter().filter_map(|cause| {
                Some((without_indexes(&cause.field).strip_prefix(prefix)?.to_owned(), cause.message.clone()))
            });
            let known: BTreeSet<(String, String)> = known.collect();
            causes.retain(|StatusCause { field, message, .. }| {
                let cause = (without_indexes(field), message.clone());
                let is_harmless =
                    || HARMLESS.iter().any(|(path, text)| cause.0.contains(path) && cause.1.contains(text));
                !(known.contains(&cause) && (!is_pod || is_harmless()))
            });
            Ok(())
        })
    }

    /// A StatefulSet makes a pod of an earlier template as long as a rollout has not reached it.
    async fn template_of_revision(&self, pod: &dyn AnyObject, set_uid: &str) -> Result<Option<PodTemplateSpec>> {
        let name = pod.meta().labels.get(label::CONTROLLER_REVISION_HASH);
        let Some((kind, name)) = self.catalog.find("apps", "controllerrevisions").zip(name) else { return Ok(None) };
        let stored = self.read_stored(&kind, &pod.meta().namespace, name).await?;
        let stored = stored.filter(|stored| objects::meta::is_controlled_by(stored.meta(), set_uid));
        Ok(stored.and_then(|stored| template_in(stored.as_kind()?)))
    }

    async fn read_stored(
        &self,
        kind: &RegisteredResource,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Box<dyn AnyObject>>> {
        let entry = self.objects.get(&keys::object(kind.info, namespace, name)).await?;
        entry.map(|entry| kind.strategy.decode(&entry.raw).map_err(StatusError::internal)).transpose()
    }
}

/// Why the object could not be created as it is.
fn mistakes(kind: &RegisteredResource, object: &mut dyn AnyObject) -> Causes {
    let mut causes = Causes::default();
    kind.strategy.set_defaults(object);
    kind.strategy.validate(object, &mut causes);
    causes
}

fn template_in(revision: &ControllerRevision) -> Option<PodTemplateSpec> {
    let patch: serde_json::Value = serde_json::from_slice(&revision.data.as_ref()?.raw).ok()?;
    let message = schema().message("k8s.api.core.v1.PodTemplateSpec")?;
    PodTemplateSpec::decode(value_to_proto(message, patch.pointer("/spec/template")?).ok()?.bytes.as_slice()).ok()
}

/// Controllers and admission add containers and volumes, which moves the others.
fn without_indexes(path: &str) -> String {
    let parts = path.split('[').map(|part| match part.trim_start_matches(|char: char| char.is_ascii_digit()) {
        rest if rest.starts_with(']') => rest,
        _ => part,
    });
    parts.collect::<Vec<_>>().join("[")
}
