//! A pod in full.

use objects::{
    condition,
    pod::{phase, spec, status},
    resources::Quantities,
};
use proto::k8s::{
    core::v1::{Container, ContainerState, ContainerStatus, EnvVar, Pod, PodTemplateSpec, Probe, Toleration, Volume},
    intstr::IntOrString,
};

use super::{amount, controlled_by, head, joined, labels, or, pairs, timestamp};
use crate::output::description::Description;

pub fn describe(description: &mut Description, pod: &Pod) {
    let meta = pod.metadata.clone().unwrap_or_default();
    let (spec, status) = (spec(pod), status(pod));
    head(description, &meta);
    if let Some(priority) = spec.priority {
        description.field(0, "Priority", priority.to_string());
    }
    description.field_if(0, "Priority Class Name", &spec.priority_class_name);
    description.field(0, "Service Account", &spec.service_account_name);
    let node =
        if spec.node_name.is_empty() { "<none>".to_owned() } else { format!("{}/{}", spec.node_name, status.host_ip) };
    description.field(0, "Node", node);
    if status.start_time.is_some() {
        description.field(0, "Start Time", timestamp(status.start_time.as_ref()));
    }
    labels(description, &meta);
    if meta.deletion_timestamp.is_some() {
        description.field(0, "Status", "Terminating"); // literal: kubectl's word for a deleted pod
        description.field(
            0,
            "Termination Grace Period",
            format!("{}s", meta.deletion_grace_period_seconds.unwrap_or(0)),
        );
    } else {
        description.field(0, "Status", objects::pod::phase(pod));
    }
    description.field_if(0, "Reason", &status.reason);
    description.field_if(0, "Message", &status.message);
    description.field(0, "IP", &status.pod_ip);
    if status.pod_ips.is_empty() {
        description.field(0, "IPs", "<none>");
    } else {
        description.heading(0, "IPs");
        status.pod_ips.iter().for_each(|ip| description.field(1, "IP", &ip.ip));
    }
    controlled_by(description, &meta);
    containers(description, 0, "Init Containers", &spec.init_containers, &status.init_container_statuses);
    containers(description, 0, "Containers", &spec.containers, &status.container_statuses);
    if !status.conditions.is_empty() {
        description.heading(0, "Conditions");
        description.line(1, ["Type", "Status"]);
        for condition in &status.conditions {
            // kubectl's tables have this blank; eyes and scripts are used to the widths.
            description.line(1, [format!("{} ", condition.r#type), condition.status.clone()]);
        }
    }
    volumes(description, 0, &spec.volumes);
    description.field(0, "QoS Class", or(&status.qos_class, objects::pod::qos(spec).as_str()));
    description.field(0, "Node-Selectors", joined(&spec.node_selector));
    description.values(0, "Tolerations", spec.tolerations.iter().map(toleration));
}

/// What the pods of a template will be.
pub fn template(description: &mut Description, template: &PodTemplateSpec) {
    let meta = template.metadata.clone().unwrap_or_default();
    let spec = template.spec.clone().unwrap_or_default();
    description.heading(0, "Pod Template");
    description.values(1, "Labels", pairs(&meta.labels, "="));
    if !meta.annotations.is_empty() {
        description.values(1, "Annotations", pairs(&meta.annotations, ": "));
    }
    description.field_if(1, "Service Account", &spec.service_account_name);
    containers(description, 1, "Init Containers", &spec.init_containers, &[]);
    containers(description, 1, "Containers", &spec.containers, &[]);
    volumes(description, 1, &spec.volumes);
    description.field(1, "Node-Selectors", joined(&spec.node_selector));
    description.values(1, "Tolerations", spec.tolerations.iter().map(toleration));
}

/// The containers of a pod or of a template: without statuses there is nothing to say of their lives.
fn containers(
    description: &mut Description,
    level: usize,
    title: &str,
    containers: &[Container],
    statuses: &[ContainerStatus],
) {
    if containers.is_empty() {
        return;
    }
    description.heading(level, title);
    for container in containers {
        // What is inside stands at one place, with and without a title to the left of it.
        description.heading(1, &format!("{}{}", " ".repeat(level), container.name));
        let status = statuses.iter().find(|status| status.name == container.name);
        if let Some(status) = status {
            description.field(2, "Container ID", &status.container_id);
        }
        description.field(2, "Image", &container.image);
        if let Some(status) = status {
            description.field(2, "Image ID", &status.image_id);
        }
        ports(description, container);
        lines(description, "Command", &container.command);
        lines(description, "Args", &container.args);
        if let Some(status) = status {
            life(description, status);
        }
        let resources = container.resources.clone().unwrap_or_default();
        quantities(description, 2, "Limits", &resources.limits);
        quantities(description, 2, "Requests", &resources.requests);
        for (name, found) in [
            ("Liveness", &container.liveness_probe),
            ("Readiness", &container.readiness_probe),
            ("Startup", &container.startup_probe),
        ] {
            if let Some(found) = found {
                description.field(2, name, probe(found));
            }
        }
        environment(description, container);
        mounts(description, container);
    }
}

fn ports(description: &mut Description, container: &Container) {
    let several = if container.ports.len() > 1 { "s" } else { "" };
    let list = |number: fn(&proto::k8s::core::v1::ContainerPort) -> i32| {
        let ports: Vec<String> =
            container.ports.iter().map(|port| format!("{}/{}", number(port), or(&port.protocol, "TCP"))).collect();
        or(&ports.join(", "), "<none>").to_owned()
    };
    description.field(2, &format!("Port{several}"), list(|port| port.container_port));
    description.field(2, &format!("Host Port{several}"), list(|port| port.host_port));
}

fn lines(description: &mut Description, name: &str, words: &[String]) {
    if words.is_empty() {
        return;
    }
    description.heading(2, name);
    for line in words.iter().flat_map(|word| word.lines()) {
        description.line(3, [line]);
    }
}

fn life(description: &mut Description, status: &ContainerStatus) {
    state(description, "State", status.state.as_ref());
    if status.last_state.as_ref().is_some_and(|last| last.terminated.is_some()) {
        state(description, "Last State", status.last_state.as_ref());
    }
    description.field(2, "Ready", condition::status_of(status.ready));
    description.field(2, "Restart Count", status.restart_count.to_string());
}

fn state(description: &mut Description, name: &str, state: Option<&ContainerState>) {
    let state = state.cloned().unwrap_or_default();
    if let Some(running) = state.running {
        description.field(2, name, phase::RUNNING);
        description.field(3, "Started", timestamp(running.started_at.as_ref()));
    } else if let Some(terminated) = state.terminated {
        description.field(2, name, "Terminated");
        description.field_if(3, "Reason", &terminated.reason);
        description.field_if(3, "Message", terminated.message.trim());
        description.field(3, "Exit Code", terminated.exit_code.to_string());
        if terminated.signal > 0 {
            description.field(3, "Signal", terminated.signal.to_string());
        }
        description.field(3, "Started", timestamp(terminated.started_at.as_ref()));
        description.field(3, "Finished", timestamp(terminated.finished_at.as_ref()));
    } else {
        description.field(2, name, "Waiting");
        let waiting = state.waiting.unwrap_or_default();
        description.field_if(3, "Reason", &waiting.reason);
        description.field_if(3, "Message", waiting.message.trim());
    }
}

pub fn quantities(description: &mut Description, level: usize, name: &str, list: &Quantities) {
    if !list.is_empty() {
        description.heading(level, name);
        list.iter().for_each(|(name, quantity)| description.field(level + 1, name, &quantity.string));
    }
}

pub fn probe(probe: &Probe) -> String {
    let port = |port: &Option<IntOrString>| port.as_ref().map(|port| amount(Some(port))).unwrap_or_default();
    let handler = probe.handler.clone().unwrap_or_default();
    let action = if let Some(exec) = handler.exec {
        format!("exec [{}]", exec.command.join(" "))
    } else if let Some(http) = handler.http_get {
        format!(
            "http-get {}://{}:{}{}",
            or(&http.scheme, "http").to_lowercase(),
            http.host,
            port(&http.port),
            http.path
        )
    } else if let Some(tcp) = handler.tcp_socket {
        format!("tcp-socket {}:{}", tcp.host, port(&tcp.port))
    } else if let Some(grpc) = handler.grpc {
        format!("grpc <pod>:{} {}", grpc.port, grpc.service.unwrap_or_default())
    } else {
        "unknown".to_owned()
    };
    format!(
        "{action} delay={}s timeout={}s period={}s #success={} #failure={}",
        probe.initial_delay_seconds,
        probe.timeout_seconds,
        probe.period_seconds,
        probe.success_threshold,
        probe.failure_threshold
    )
}

fn environment(description: &mut Description, container: &Container) {
    if !container.env_from.is_empty() {
        description.heading(2, "Environment Variables from");
        for source in &container.env_from {
            let (kind, reference) = match (&source.config_map_ref, &source.secret_ref) {
                (Some(map), _) => ("ConfigMap", map.local_object_reference.clone()),
                (_, Some(secret)) => ("Secret", secret.local_object_reference.clone()),
                _ => continue,
            };
            description.line(3, [reference.unwrap_or_default().name, kind.to_owned()]);
        }
    }
    if container.env.is_empty() {
        description.field(2, "Environment", "<none>");
        return;
    }
    description.heading(2, "Environment");
    for variable in &container.env {
        description.field(3, &variable.name, value_of(variable));
    }
}

fn value_of(variable: &EnvVar) -> String {
    let name =
        |reference: &Option<proto::k8s::core::v1::LocalObjectReference>| reference.clone().unwrap_or_default().name;
    let Some(from) = &variable.value_from else {
        return variable.value.replace('\n', " ");
    };
    if let Some(field) = &from.field_ref {
        format!("({}:{})", or(&field.api_version, "v1"), field.field_path)
    } else if let Some(resource) = &from.resource_field_ref {
        resource.resource.clone()
    } else if let Some(key) = &from.config_map_key_ref {
        format!("<set to the key '{}' of config map '{}'>", key.key, name(&key.local_object_reference))
    } else if let Some(key) = &from.secret_key_ref {
        format!("<set to the key '{}' in secret '{}'>", key.key, name(&key.local_object_reference))
    } else {
        String::new()
    }
}

fn mounts(description: &mut Description, container: &Container) {
    if container.volume_mounts.is_empty() {
        description.field(2, "Mounts", "<none>");
        return;
    }
    description.heading(2, "Mounts");
    let mut mounts = container.volume_mounts.clone();
    mounts.sort_by(|a, b| a.mount_path.cmp(&b.mount_path));
    for mount in mounts {
        let access = if mount.read_only { "ro" } else { "rw" };
        let path = if mount.sub_path.is_empty() { String::new() } else { format!(",path={:?}", mount.sub_path) };
        description.line(3, [format!("{} from {} ({access}{path})", mount.mount_path, mount.name)]);
    }
}

fn volumes(description: &mut Description, level: usize, volumes: &[Volume]) {
    if volumes.is_empty() {
        description.field(level, "Volumes", "<none>");
        return;
    }
    description.heading(level, "Volumes");
    for volume in volumes {
        description.heading(1, &format!("{}{}", " ".repeat(level), volume.name));
        let source = volume.volume_source.clone().unwrap_or_default();
        if let Some(dir) = source.empty_dir {
            description.field(2, "Type", "EmptyDir (a temporary directory that shares a pod's lifetime)");
            description.field(2, "Medium", dir.medium);
            description.field(2, "SizeLimit", dir.size_limit.map_or("<unset>".to_owned(), |limit| limit.string));
        } else if let Some(path) = source.host_path {
            description.field(2, "Type", "HostPath (bare host directory volume)");
            description.field(2, "Path", path.path);
            description.field(2, "HostPathType", path.r#type.unwrap_or_default());
        } else if let Some(map) = source.config_map {
            description.field(2, "Type", "ConfigMap (a volume populated by a ConfigMap)");
            description.field(2, "Name", map.local_object_reference.unwrap_or_default().name);
            description.field(2, "Optional", map.optional.unwrap_or(false).to_string());
        } else if let Some(secret) = source.secret {
            description.field(2, "Type", "Secret (a volume populated by a Secret)");
            description.field(2, "SecretName", secret.secret_name);
            description.field(2, "Optional", secret.optional.unwrap_or(false).to_string());
        } else if let Some(claim) = source.persistent_volume_claim {
            description.field(
                2,
                "Type",
                "PersistentVolumeClaim (a reference to a PersistentVolumeClaim in the same namespace)",
            );
            description.field(2, "ClaimName", claim.claim_name);
            description.field(2, "ReadOnly", claim.read_only.to_string());
        } else if let Some(projected) = source.projected {
            description.field(2, "Type", "Projected (a volume that contains injected data from multiple sources)");
            projected.sources.into_iter().for_each(|source| projection(description, source));
        } else if source.downward_api.is_some() {
            description.field(2, "Type", "DownwardAPI (a volume populated by information about the pod)");
        } else {
            description.field(2, "Type", "see `stay get -o yaml`");
        }
    }
}

fn projection(description: &mut Description, source: proto::k8s::core::v1::VolumeProjection) {
    let secret = source.secret.map(|secret| ("SecretName", secret.local_object_reference, secret.optional));
    let map = source.config_map.map(|map| ("ConfigMapName", map.local_object_reference, map.optional));
    if let Some((title, reference, optional)) = secret.or(map) {
        description.field(2, title, reference.unwrap_or_default().name);
        description.field(2, "Optional", optional.unwrap_or(false).to_string());
    } else if source.downward_api.is_some() {
        description.field(2, "DownwardAPI", "true");
    } else if let Some(token) = source.service_account_token {
        description.field(2, "TokenExpirationSeconds", token.expiration_seconds.unwrap_or_default().to_string());
    }
}

fn toleration(toleration: &Toleration) -> String {
    let mut text = toleration.key.clone();
    if !toleration.value.is_empty() {
        text += &format!("={}", toleration.value);
    }
    if !toleration.effect.is_empty() {
        text += &format!(":{}", toleration.effect);
    }
    if toleration.operator == "Exists" {
        text += if text.is_empty() { "op=Exists" } else { " op=Exists" };
    }
    if let Some(seconds) = toleration.toleration_seconds {
        text += &format!(" for {seconds}s");
    }
    text
}
