//! The pod failure policy of a Job: the first rule that matches a failed pod decides.

use proto::{
    Kind,
    k8s::{
        batch::v1::{JobSpec, PodFailurePolicyOnExitCodesRequirement, PodFailurePolicyRule},
        core::v1::{ContainerStatus, Pod},
    },
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It counts towards the backoff limit, as without a policy.
    Count,
    Ignore,
    /// No other pod is made for its index.
    FailIndex,
    /// The Job has failed, for this reason.
    FailJob(String),
}

pub fn judge(spec: &JobSpec, pod: &Pod) -> Verdict {
    let rules = spec.pod_failure_policy.iter().flat_map(|policy| &policy.rules).enumerate();
    for (index, rule) in rules {
        let Some(cause) = matched(rule, pod) else { continue };
        match rule.action.as_str() {
            "Ignore" => return Verdict::Ignore,
            "Count" => return Verdict::Count,
            "FailIndex" => return Verdict::FailIndex,
            "FailJob" => return Verdict::FailJob(format!("{cause} matching FailJob rule at index {index}")),
            _ => {}
        }
    }
    Verdict::Count
}

/// What of the pod a rule matches.
fn matched(rule: &PodFailurePolicyRule, pod: &Pod) -> Option<String> {
    let (status, name) = (objects::pod::status(pod), format!("{}/{}", pod.meta().namespace, pod.meta().name));
    if let Some(codes) = &rule.on_exit_codes {
        let containers = status.container_statuses.iter().chain(&status.init_container_statuses);
        let (container, code) = containers.into_iter().find_map(|container| exit_code(container, codes))?;
        return Some(format!("Container {container} for pod {name} failed with exit code {code}"));
    }
    let is_matched = |kind: &str, state: &str| {
        rule.on_pod_conditions.iter().any(|pattern| pattern.r#type == kind && pattern.status == state)
    };
    let condition = status.conditions.iter().find(|condition| is_matched(&condition.r#type, &condition.status))?;
    Some(format!("Pod {name} has condition {}", condition.r#type))
}

fn exit_code<'a>(
    container: &'a ContainerStatus,
    wanted: &PodFailurePolicyOnExitCodesRequirement,
) -> Option<(&'a str, i32)> {
    let code = container.state.as_ref()?.terminated.as_ref()?.exit_code;
    let is_meant = wanted.container_name.as_ref().is_none_or(|name| *name == container.name);
    let is_listed = wanted.values.contains(&code);
    let is_matched = if wanted.operator == "In" { is_listed } else { wanted.operator == "NotIn" && !is_listed };
    (code != 0 && is_meant && is_matched).then_some((&container.name, code))
}
