//! Fields that a client must set, where they differ from those that are written even when empty.

use proto::codec::{MessageId, schema};

/// By message, without "k8s.api.".
#[rustfmt::skip]
const EXCEPTIONS: &[(&str, &[&str])] = &[
    ("admissionregistration.v1.MutatingWebhook", &["name", "clientConfig", "sideEffects", "admissionReviewVersions"]),
    ("admissionregistration.v1.ValidatingAdmissionPolicyBinding", &["spec"]),
    ("admissionregistration.v1.ValidatingAdmissionPolicyBindingSpec", &["policyName", "validationActions"]),
    ("admissionregistration.v1.ValidatingWebhook", &["name", "clientConfig", "sideEffects", "admissionReviewVersions"]),
    ("apps.v1.DaemonSetSpec", &["selector", "template"]),
    ("apps.v1.DeploymentSpec", &["selector", "template"]),
    ("apps.v1.ReplicaSetSpec", &["selector"]),
    ("apps.v1.StatefulSetOrdinals", &[]),
    ("apps.v1.StatefulSetSpec", &["selector", "template"]),
    ("apps.v1.StatefulSetStatus", &["replicas"]),
    ("authentication.v1.TokenRequest", &[]),
    ("authentication.v1.TokenRequestSpec", &[]),
    ("authentication.v1.TokenRequestStatus", &[]),
    ("authentication.v1.TokenReviewSpec", &["token"]),
    ("autoscaling.v1.HorizontalPodAutoscaler", &["spec"]),
    ("autoscaling.v2.HorizontalPodAutoscaler", &["spec"]),
    ("autoscaling.v2.HorizontalPodAutoscalerStatus", &["desiredReplicas"]),
    ("batch.v1.CronJob", &["spec"]),
    ("batch.v1.PodFailurePolicyOnPodConditionsPattern", &["type"]),
    ("certificates.v1beta1.PodCertificateRequestSpec", &[
        "signerName", "podName", "podUID", "serviceAccountName", "serviceAccountUID", "nodeName", "nodeUID", "stubPKCS10Request",
    ]),
    ("core.v1.ContainerImage", &[]),
    ("core.v1.ContainerRestartRule", &["action"]),
    ("core.v1.ContainerRestartRuleOnExitCodes", &["operator"]),
    ("core.v1.Event", &["metadata", "involvedObject"]),
    ("core.v1.ImageVolumeStatus", &["imageRef"]),
    ("core.v1.NodeRuntimeHandler", &[]),
    ("core.v1.PodCertificateProjection", &["signerName", "keyType"]),
    ("core.v1.ProjectedVolumeSource", &[]),
    ("core.v1.ScaleIOPersistentVolumeSource", &["gateway", "system", "secretRef"]),
    ("core.v1.ScaleIOVolumeSource", &["gateway", "system", "secretRef"]),
    ("discovery.v1.EndpointSlice", &["addressType"]),
    ("events.v1.Event", &["eventTime"]),
    ("flowcontrol.v1.FlowSchemaSpec", &["priorityLevelConfiguration"]),
    ("flowcontrol.v1.QueuingConfiguration", &[]),
    ("flowcontrol.v1.ResourcePolicyRule", &["verbs", "apiGroups", "resources"]),
    ("networking.v1.HTTPIngressPath", &["pathType", "backend"]),
    ("networking.v1.IPAddress", &["spec"]),
    ("networking.v1.IPAddressSpec", &["parentRef"]),
    ("networking.v1.NetworkPolicySpec", &[]),
    ("networking.v1.ParentReference", &["resource", "name"]),
    ("policy.v1.PodDisruptionBudgetStatus", &[]),
    ("rbac.v1.ClusterRole", &[]),
    ("rbac.v1.Role", &[]),
    ("rbac.v1.RoleRef", &["kind", "name"]),
    ("resource.v1.AllocatedDeviceStatus", &["driver", "pool", "device"]),
    ("resource.v1.CapacityRequestPolicyRange", &["min"]),
    ("resource.v1.CounterSet", &["name", "counters"]),
    ("resource.v1.DeviceClaim", &[]),
    ("resource.v1.DeviceCounterConsumption", &["counterSet", "counters"]),
    ("resource.v1.ResourceClaimSpec", &[]),
    ("scheduling.v1.PriorityClass", &[]),
    ("storage.v1.CSINodeDriver", &["name", "nodeID"]),
    ("apiextensions.v1.CustomResourceDefinitionStatus", &[]),
];

/// The required fields of a message, by their JSON names.
pub fn fields(message: MessageId) -> Vec<&'static str> {
    let name = schema()[message].full_name.trim_start_matches("k8s.api.");
    if let Some((_, fields)) = EXCEPTIONS.iter().find(|(exception, _)| *exception == name) {
        return fields.to_vec();
    }
    let fields = schema().json_fields(message).into_iter();
    fields.filter(|field| field.schema.required).map(|field| field.json_name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_name_fields_that_exist() {
        for (name, fields) in EXCEPTIONS {
            let message =
                schema().message(&format!("k8s.api.{name}")).unwrap_or_else(|| panic!("{name} is no message"));
            for field in *fields {
                assert!(schema().json_field(message, field).is_some(), "{name} has no field {field}");
            }
        }
    }
}
