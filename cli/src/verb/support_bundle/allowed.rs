//! The fields of objects and log records that a support bundle may have. A field that is not named here is left out. Pure.

use std::{collections::BTreeSet, sync::LazyLock};

use jiff::Timestamp;
use proto::forestay::cluster::v1::LogRecord;
use serde_json::Value;

use super::text::{self, Names, OMITTED};

type Words = LazyLock<BTreeSet<&'static str>>;

/// Kept with all that is in them.
static WHOLE: Words = LazyLock::new(|| {
    words(
        "labels selector nodeSelector podSelector namespaceSelector objectSelector affinity nodeAffinity tolerations taints
        topologySpreadConstraints resources allocatedResources capacity allocatable nodeInfo daemonEndpoints addresses ports
        ownerReferences finalizers strategy updateStrategy involvedObject targetRef claimRef capabilities rules ingress egress",
    )
});

/// Kept, while the fields in them must be named again. Numbers and booleans need not be.
static FIELDS: Words = LazyLock::new(|| {
    words(
        "metadata name namespace uid resourceVersion creationTimestamp deletionTimestamp spec status template jobTemplate
        conditions type reason phase lastTransitionTime lastHeartbeatTime lastUpdateTime startTime completionTime
        containers initContainers ephemeralContainers image imagePullPolicy imagePullSecrets restartPolicy dnsPolicy securityContext
        env envFrom valueFrom secretKeyRef configMapKeyRef secretRef configMapRef fieldRef fieldPath
        livenessProbe readinessProbe startupProbe lifecycle postStart preStop httpGet tcpSocket grpc port scheme
        volumes volumeMounts mountPath secret secretName configMap emptyDir medium sizeLimit persistentVolumeClaim claimName
        volumeClaimTemplates accessModes storageClassName volumeName volumeMode persistentVolumeReclaimPolicy csi driver fsType
        nodeName nominatedNodeName schedulerName schedulingGates serviceAccountName priorityClassName runtimeClassName qosClass
        containerStatuses initContainerStatuses state lastState waiting running terminated startedAt finishedAt
        hostIP hostIPs podIP podIPs ip podCIDR podCIDRs clusterIP clusterIPs externalIPs ipFamilies ipFamilyPolicy loadBalancer
        sessionAffinity externalTrafficPolicy internalTrafficPolicy endpoints addressType policyTypes
        serviceName podManagementPolicy currentRevision updateRevision schedule timeZone concurrencyPolicy lastScheduleTime
        completionMode minAvailable maxUnavailable holderIdentity acquireTime renewTime webhooks failurePolicy clientConfig service
        source component reportingComponent reportingInstance firstTimestamp lastTimestamp eventTime series lastObservedTime",
    )
});

/// Reasons whose messages are made of names and numbers. Others may have the output of a probe, a hook or a container.
static REASONS: Words = LazyLock::new(|| {
    words(
        "Scheduled FailedScheduling Unschedulable Preempted Pulling Pulled Created Started BackOff CrashLoopBackOff Evicted
        ContainersNotReady ContainersNotInitialized SuccessfulCreate SuccessfulDelete ScalingReplicaSet ProgressDeadlineExceeded
        KubeletReady KubeletNotReady NodeStatusUnknown NodeNotReady KernelLacks NotRenewed FreeDiskSpaceFailed",
    )
});

/// Who writes events with these reasons. Operators use the same ones, for any text.
static REPORTERS: Words = LazyLock::new(|| words("kubelet default-scheduler kube-controller-manager"));

/// Fields and spans of log records that are names or addresses. Numbers and booleans need not be named.
static LOG_NAMES: Words = LazyLock::new(|| {
    words(
        "address backup bind claim container controller domain driver family file flag folder holder identity image interface ip kind lease listen
        machine master masters member mode name namespace next_hop node nodes plural pod pod_cidr pods reconcile resource role
        runtime schedule server servers services signal slice step stage task uid urls verb version victim volume webhook",
    )
});

/// Fields of log records with the text of an error.
const LOG_ERRORS: [&str; 5] = ["error", "why", "reason", "failure", "panic"];
/// Modules whose errors may repeat what users wrote or their programs said.
const QUOTING_MODULES: [&str; 10] = [
    "admission",
    "auth",
    "webhook",
    "manifest",
    "static_pods",
    "executor",
    "pod_workers",
    "csi",
    "encryption",
    "panics",
];

fn words(text: &'static str) -> BTreeSet<&'static str> {
    text.split_whitespace().collect()
}

/// The names and images that these objects show anyway.
pub fn names<'a>(objects: impl Iterator<Item = &'a Value>) -> Names {
    let of_object = |object: &'a Value| {
        let containers = object["spec"]["containers"].as_array().into_iter().flatten();
        containers.flat_map(|container| [&container["name"], &container["image"]]).chain([&object["metadata"]["name"]])
    };
    objects.flat_map(of_object).filter_map(Value::as_str).map(str::to_owned).collect()
}

pub fn object(value: &Value, names: &Names) -> Value {
    let is_foreign_event = value.get("involvedObject").is_some()
        && !value["reportingComponent"].as_str().is_some_and(|reporter| REPORTERS.contains(reporter));
    let has_plain_message =
        !is_foreign_event && value["reason"].as_str().is_some_and(|reason| REASONS.contains(reason));
    let field = |key: &str, value: &Value| match value {
        Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
        Value::String(message) if key == "message" && has_plain_message => text::filtered(message, names).into(),
        Value::String(image) if key == "image" && text::has_user_info(image) => OMITTED.into(),
        _ if WHOLE.contains(key) => value.clone(),
        _ if FIELDS.contains(key) => object(value, names),
        _ => OMITTED.into(),
    };
    match value {
        Value::Object(fields) => fields.iter().map(|(key, value)| (key.clone(), field(key, value))).collect(),
        Value::Array(items) => items.iter().map(|item| object(item, names)).collect(),
        _ => value.clone(),
    }
}

pub fn log_line(LogRecord { time_millis, level, target, fields }: &LogRecord, names: &Names) -> String {
    let time = Timestamp::from_millisecond(*time_millis).unwrap_or_default();
    let message = fields.get("message").map(|message| text::filtered(message, names)).unwrap_or_default();
    let may_quote = QUOTING_MODULES.iter().any(|module| target.contains(module));
    let mut line = format!("{time:.3} {level} {target}: {message}");
    for (key, value) in fields.iter().filter(|(key, _)| *key != "message") {
        let value = match key.as_str() {
            _ if value.parse::<f64>().is_ok() || value.parse::<bool>().is_ok() => value.clone(),
            key if LOG_NAMES.contains(key) => text::without_credentials(value, names),
            key if LOG_ERRORS.contains(&key) && !may_quote => text::filtered(value, names),
            _ => OMITTED.to_owned(),
        };
        line += &format!(" {key}={value:?}");
    }
    // A node chooses all of this, and it ends on somebody's terminal.
    line.replace(char::is_control, " ") + "\n"
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_unknown_field_is_left_out_with_the_known_ones_in_it() {
        let pod = json!({"spec": {"priority": 1, "nodeName": "n1", "new": {"name": "secret", "pin": 1234}}});
        assert_eq!(object(&pod, &Names::new()), json!({"spec": {"priority": 1, "nodeName": "n1", "new": OMITTED}}));
    }

    #[test]
    fn a_log_record_loses_unknown_fields_and_errors_that_may_quote_users() {
        let fields = [("message", "failed"), ("node", "n1"), ("error", "no route"), ("new", "secret")];
        let fields = fields.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let line = |target: &str| {
            log_line(
                &LogRecord { target: target.into(), fields: fields.clone().into(), ..LogRecord::default() },
                &Names::new(),
            )
        };
        assert!(line("kubelet::node").ends_with("failed error=\"no route\" new=\"(omitted)\" node=\"n1\"\n"));
        assert!(!line("kubelet::static_pods").contains("no route"));
    }
}
