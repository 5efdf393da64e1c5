//! Defaults of stored objects: those that an earlier version stored before their kind had any get them when a server of
//! this version starts. Clients and controllers rely on them.

use std::time::Duration;

use apiserver_request::{Causes, status_error::Result};
use apiserver_storage::keys;
use proto::k8s::meta::v1::StatusCause;
use tracing::{info, warn};

use crate::handlers::{
    Api,
    guaranteed_update::{UpdateRequest, UpdateScope, stored_mistakes},
};

/// Resources that got their defaults after the first release.
const RESOURCES: &[(&str, &str)] = &[
    ("", "podtemplates"),
    ("admissionregistration.k8s.io", "mutatingadmissionpolicies"),
    ("admissionregistration.k8s.io", "mutatingadmissionpolicybindings"),
    ("admissionregistration.k8s.io", "mutatingwebhookconfigurations"),
    ("admissionregistration.k8s.io", "validatingadmissionpolicies"),
    ("admissionregistration.k8s.io", "validatingadmissionpolicybindings"),
    ("admissionregistration.k8s.io", "validatingwebhookconfigurations"),
    ("apiextensions.k8s.io", "customresourcedefinitions"),
    ("flowcontrol.apiserver.k8s.io", "flowschemas"),
    ("flowcontrol.apiserver.k8s.io", "prioritylevelconfigurations"),
    ("networking.k8s.io", "ingressclasses"),
    ("networking.k8s.io", "networkpolicies"),
    ("rbac.authorization.k8s.io", "clusterrolebindings"),
    ("rbac.authorization.k8s.io", "rolebindings"),
    ("resource.k8s.io", "resourceclaims"),
    ("resource.k8s.io", "resourceclaimtemplates"),
    ("apps", "daemonsets"),
    ("apps", "deployments"),
    ("apps", "replicasets"),
    ("apps", "statefulsets"),
    ("autoscaling", "horizontalpodautoscalers"),
    ("batch", "jobs"),
    ("batch", "cronjobs"),
    ("", "limitranges"),
    ("", "persistentvolumeclaims"),
    ("", "persistentvolumes"),
    ("scheduling.k8s.io", "priorityclasses"),
    ("storage.k8s.io", "csidrivers"),
    ("storage.k8s.io", "storageclasses"),
];
const RETRY: Duration = Duration::from_secs(1);

/// Fills in the defaults. After a failure it goes on with the same resource, so a store that often times out is not asked for
/// everything again and again.
pub(crate) async fn run(api: &Api) {
    for (group, plural) in RESOURCES {
        while let Err(error) = set_defaults(api, group, plural).await {
            warn!(%error, resource = plural, "cannot apply defaults to stored objects yet, retrying");
            tokio::select! {
                () = api.shutdown.triggered() => return,
                () = tokio::time::sleep(RETRY) => {}
            }
        }
    }
}

/// An object that breaks a rule of its kind stays, with a warning in the log.
async fn set_defaults(api: &Api, group: &str, plural: &str) -> Result<()> {
    let Some(registered) = api.catalog.find(group, plural) else { return Ok(()) };
    for key in api.objects.keys(&keys::resource_prefix(registered.info)).await? {
        let is_namespaced = |found: &str, name: &str| (found == group && name == plural).then_some(true);
        let Some(object) = keys::parse(&key, is_namespaced) else { continue };
        let request = UpdateRequest {
            registered: &registered,
            namespace: object.namespace,
            name: object.name,
            scope: UpdateScope::Spec,
            dry_run: false,
        };
        let (mut before, mut mistakes) = (0, Causes::default());
        let updated = api.guaranteed_update(request, |old, entry| {
            before = entry.revision;
            mistakes = stored_mistakes(&registered, old);
            Ok(old.duplicate())
        });
        match updated.await {
            Ok(object) if object.revision == before.unsigned_abs() => {}
            Ok(_) => info!(%key, "applied defaults to an object stored by an earlier version"),
            Err(error) if error.code() == 404 => {}
            Err(error) if error.code() >= 500 => return Err(error),
            Err(error) => warn!(%key, %error, "cannot apply defaults to an object stored by an earlier version"),
        }
        for StatusCause { field, message, .. } in mistakes.into_causes() {
            warn!(%key, field, mistake = message, "an object stored by an earlier version failed validation");
        }
    }
    Ok(())
}
