//! Validation of containers: what each role may have, names, ports, restarts. Follows `validateContainers`,
//! `validateInitContainers` and `validateEphemeralContainers`.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use proto::k8s::core::v1::{Container, PodSpec, ResourceRequirements};

use super::{
    env,
    members::{Member, Role, Volumes},
    mounts, probe, resources,
};
use crate::field_path::LazyPath;

const RESTART_POLICIES: &[&str] = &["Always", "Never", "OnFailure"];
const RESTART_ACTIONS: &[&str] = &["Restart", "RestartAllContainers"];
const EXIT_CODE_OPERATORS: &[&str] = &["In", "NotIn"];
const RESIZED: &[&str] = &["cpu", "memory"];
const RESIZE_POLICIES: &[&str] = &["NotRequired", "RestartContainer"];
const RESTART_RULES_MAX: usize = 20;
const EXIT_CODES_MAX: usize = 255;
const NOT_FOR_EPHEMERAL: &str = "cannot be set for an Ephemeral Container";

/// Validates the containers of the spec at `field`.
pub(super) fn validate_all(
    spec: &PodSpec,
    members: &[Member<'_>],
    volumes: &Volumes<'_>,
    field: &str,
    causes: &mut Causes,
) {
    let claims: BTreeSet<&str> = spec.resource_claims.iter().map(|claim| claim.name.as_str()).collect();
    for Member { role, field, container } in members {
        let field = field.as_str();
        validate_port_names(container, field, causes);
        env::validate(container, field, causes);
        mounts::validate(container, volumes, field, causes);
        if let Some(own) = &container.resources {
            resources::validate_of_container(own, &claims, format_args!("{field}.resources"), causes);
        }
        validate_resize_policy(container, &spec.restart_policy, field, causes);
        match role {
            Role::Ephemeral => validate_ephemeral(container, field, causes),
            Role::Init if !objects::pod::is_sidecar(container) => validate_init(container, field, causes),
            Role::Init | Role::Main => probe::validate(container, spec.termination_grace_period_seconds, field, causes),
        }
        if *role != Role::Ephemeral {
            validate_restarts(container, *role, field, causes);
        }
    }
    validate_names(spec, members, field, causes);
    validate_host_ports(&spec.containers, format_args!("{field}.containers"), causes);
    // They run one after the other. Kubernetes blames the first for the ports of each.
    for container in spec.init_containers.chunks(1) {
        validate_host_ports(container, format_args!("{field}.initContainers"), causes);
    }
    if spec.host_network {
        validate_host_network(&spec.containers, field, causes);
    }
}

/// Of two containers with one name, the main one keeps it.
fn validate_names(spec: &PodSpec, members: &[Member<'_>], field: &str, causes: &mut Causes) {
    let mut names = BTreeSet::new();
    for role in [Role::Main, Role::Init, Role::Ephemeral] {
        for Member { field, container, .. } in members.iter().filter(|member| member.role == role) {
            let name = container.name.as_str();
            if names.contains(name) {
                causes.duplicate(format!("{field}.name"), name);
            } else if role != Role::Init || !name.is_empty() {
                names.insert(name);
            }
        }
    }
    if spec.ephemeral_containers.is_empty() {
        return;
    }
    let targets: BTreeSet<&String> = spec.init_containers.iter().chain(&spec.containers).map(|it| &it.name).collect();
    for (index, container) in spec.ephemeral_containers.iter().enumerate() {
        let target = &container.target_container_name;
        if !target.is_empty() && !targets.contains(target) {
            causes.not_found(format!("{field}.ephemeralContainers[{index}].targetContainerName"), target);
        }
    }
}

/// Probes and hooks, and whether the container has each.
fn probes_and_hooks(container: &Container) -> [(&'static str, bool); 4] {
    [
        ("lifecycle", container.lifecycle.is_some()),
        ("livenessProbe", container.liveness_probe.is_some()),
        ("readinessProbe", container.readiness_probe.is_some()),
        ("startupProbe", container.startup_probe.is_some()),
    ]
}

/// An init container that is no sidecar.
fn validate_init(container: &Container, field: &str, causes: &mut Causes) {
    for (name, _) in probes_and_hooks(container).into_iter().filter(|(_, is_set)| *is_set) {
        causes.forbidden(format!("{field}.{name}"), "may not be set for init containers without restartPolicy=Always");
    }
    for (index, policy) in container.resize_policy.iter().enumerate() {
        if policy.restart_policy == "RestartContainer" {
            let detail = "must not be set to 'RestartContainer' for non-sidecar initContainers";
            causes.invalid(format!("{field}.resizePolicy[{index}].restartPolicy"), &policy.restart_policy, detail);
        }
    }
}

fn validate_ephemeral(container: &Container, field: &str, causes: &mut Causes) {
    let others = [
        ("ports", !container.ports.is_empty()),
        ("resources", container.resources.as_ref().is_some_and(|own| *own != ResourceRequirements::default())),
        ("resizePolicy", !container.resize_policy.is_empty()),
        ("restartPolicy", container.restart_policy.is_some()),
        ("restartPolicyRules", !container.restart_policy_rules.is_empty()),
    ];
    for (name, _) in others.into_iter().chain(probes_and_hooks(container)).filter(|(_, is_set)| *is_set) {
        causes.forbidden(format!("{field}.{name}"), NOT_FOR_EPHEMERAL);
    }
    for (index, mount) in container.volume_mounts.iter().enumerate() {
        for (name, value) in [("subPath", &mount.sub_path), ("subPathExpr", &mount.sub_path_expr)] {
            if !value.is_empty() {
                causes.forbidden(format!("{field}.volumeMounts[{index}].{name}"), NOT_FOR_EPHEMERAL);
            }
        }
    }
}

/// Follows `validateContainerRestartPolicy` (KEP-5307).
fn validate_restarts(container: &Container, role: Role, field: &str, causes: &mut Causes) {
    let rules = &container.restart_policy_rules;
    match &container.restart_policy {
        Some(policy) => causes.supported(format_args!("{field}.restartPolicy"), policy, RESTART_POLICIES),
        None if rules.is_empty() => {}
        None => {
            causes.required(format!("{field}.restartPolicy"), "must specify restartPolicy when restart rules are used");
            if role == Role::Init {
                return;
            }
        }
    }
    causes.limit_items(format_args!("{field}.restartPolicyRules"), rules.len(), RESTART_RULES_MAX);
    for (index, rule) in rules.iter().enumerate() {
        let field = format!("{field}.restartPolicyRules[{index}]");
        causes.supported(format_args!("{field}.action"), &rule.action, RESTART_ACTIONS);
        let Some(codes) = &rule.exit_codes else {
            causes.required(format!("{field}.exitCodes"), "must be specified");
            continue;
        };
        causes.supported(format_args!("{field}.exitCodes.operator"), &codes.operator, EXIT_CODE_OPERATORS);
        causes.limit_items(format_args!("{field}.exitCodes.values"), codes.values.len(), EXIT_CODES_MAX);
    }
}

fn validate_resize_policy(container: &Container, pod_policy: &str, field: &str, causes: &mut Causes) {
    let mut names = BTreeSet::new();
    for (index, policy) in container.resize_policy.iter().enumerate() {
        let field = format!("{field}.resizePolicy");
        if !names.insert(&policy.resource_name) {
            causes.duplicate(format!("{field}[{index}]"), &policy.resource_name);
        }
        causes.one_of(&field, &policy.resource_name, RESIZED);
        causes.one_of(&field, &policy.restart_policy, RESIZE_POLICIES);
        if pod_policy == "Never" && policy.restart_policy != "NotRequired" {
            let detail = "must be 'NotRequired' when pod `restartPolicy` is 'Never'";
            causes.invalid(&field, &policy.restart_policy, detail);
        }
    }
}

fn validate_port_names(container: &Container, field: &str, causes: &mut Causes) {
    let mut names = BTreeSet::new();
    for (index, port) in container.ports.iter().enumerate() {
        if !names.insert(&port.name) && objects::validate::port_name(&port.name).is_empty() {
            causes.duplicate(format!("{field}.ports[{index}].name"), &port.name);
        }
    }
}

/// Containers that run together cannot have the same host port.
fn validate_host_ports(containers: &[Container], field: impl LazyPath, causes: &mut Causes) {
    let mut seen = BTreeSet::new();
    for (index, container) in containers.iter().enumerate() {
        for (at, port) in container.ports.iter().enumerate().filter(|(_, port)| port.host_port != 0) {
            if !seen.insert((&port.protocol, &port.host_ip, port.host_port)) {
                let taken = format!("{}/{}/{}", port.protocol, port.host_ip, port.host_port);
                causes.harmless(|causes| causes.duplicate(format!("{field}[{index}].ports[{at}].hostPort"), &taken));
            }
        }
    }
}

fn validate_host_network(containers: &[Container], field: &str, causes: &mut Causes) {
    for (index, container) in containers.iter().enumerate() {
        for (at, port) in container.ports.iter().enumerate() {
            if port.host_port != 0 && port.host_port != port.container_port {
                let field = format!("{field}.containers[{index}].ports[{at}].hostPort");
                let detail = "must match `containerPort` when `hostNetwork` is true";
                causes.invalid_number(field, i64::from(port.host_port), detail);
            }
        }
    }
}
