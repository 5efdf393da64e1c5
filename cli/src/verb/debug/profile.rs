//! Profiles: what a debug container may do, and what a copy keeps of its pod. Pure.

use clap::ValueEnum;
use serde_json::{Value, json};

use super::container::{push, remove};

/// What the copy of a pod keeps.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct Keep {
    /// Keep the labels in the copy; Services and workloads may then treat it as one of their pods
    #[arg(long, requires = "copy_to", num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub keep_labels: bool,
    /// Keep the annotations in the copy
    #[arg(long, requires = "copy_to", num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub keep_annotations: bool,
    /// Keep the liveness probes in the copy
    #[arg(long, requires = "copy_to", num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub keep_liveness: bool,
    /// Keep the readiness probes in the copy
    #[arg(long, requires = "copy_to", num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub keep_readiness: bool,
    /// Keep the startup probes in the copy
    #[arg(long, requires = "copy_to", num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub keep_startup: bool,
    /// Run the init containers in the copy
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub keep_init_containers: bool,
}

impl Keep {
    /// Removes what a container of the copy does not keep.
    pub fn clean(&self, container: &mut Value) {
        for (field, is_kept) in [
            ("livenessProbe", self.keep_liveness),
            ("readinessProbe", self.keep_readiness),
            ("startupProbe", self.keep_startup),
        ] {
            if !is_kept {
                remove(container, field);
            }
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Profile {
    /// Allow process tracing and, on a node, access to the host's files and namespaces
    General,
    /// Comply with the "baseline" Pod Security Standard
    Baseline,
    /// Comply with the "restricted" Pod Security Standard
    Restricted,
    /// Grant network administration privileges
    Netadmin,
    /// Run a privileged container with full access
    Sysadmin,
}

/// How the container comes into being.
#[derive(Clone, Copy, Debug)]
pub enum Style<'a> {
    Ephemeral,
    Copy(&'a Keep),
    Node,
}

impl Profile {
    /// Changes the new container and its pod, which does not have it yet.
    pub fn apply(self, style: Style<'_>, pod: &mut Value, container: &mut Value) {
        if let Style::Copy(keep) = style {
            clean_copy(pod, keep);
        }
        if matches!(style, Style::Node) && !matches!(self, Self::Baseline | Self::Restricted) {
            for field in ["hostNetwork", "hostPID", "hostIPC"] {
                pod["spec"][field] = true.into();
            }
        }
        match (self, style) {
            (Self::General, Style::Node) => mount_root(pod, container),
            (Self::General, _) => add_capabilities(container, &["SYS_PTRACE"]),
            (Self::Baseline, _) => remove(container, "securityContext"),
            (Self::Restricted, _) => {
                container["securityContext"] = json!({
                    "runAsNonRoot": true,
                    "capabilities": { "drop": ["ALL"] },
                    "allowPrivilegeEscalation": false,
                    "seccompProfile": { "type": "RuntimeDefault" },
                });
            }
            (Self::Netadmin, _) => add_capabilities(container, &["NET_ADMIN", "NET_RAW"]),
            (Self::Sysadmin, style) => {
                container["securityContext"]["privileged"] = true.into();
                if matches!(style, Style::Node) {
                    mount_root(pod, container);
                }
            }
        }
    }
}

fn clean_copy(pod: &mut Value, keep: &Keep) {
    if !keep.keep_labels {
        remove(&mut pod["metadata"], "labels");
    }
    if !keep.keep_annotations {
        remove(&mut pod["metadata"], "annotations");
    }
    if !keep.keep_init_containers {
        remove(&mut pod["spec"], "initContainers");
    }
    pod["spec"]["containers"].as_array_mut().into_iter().flatten().for_each(|container| keep.clean(container));
    if pod["spec"].get("shareProcessNamespace").is_none() {
        pod["spec"]["shareProcessNamespace"] = true.into();
    }
}

fn add_capabilities(container: &mut Value, names: &[&str]) {
    for name in names {
        push(&mut container["securityContext"]["capabilities"]["add"], json!(name));
    }
}

/// The node's files at /host.
fn mount_root(pod: &mut Value, container: &mut Value) {
    const VOLUME: &str = "host-root";
    push(&mut pod["spec"]["volumes"], json!({ "name": VOLUME, "hostPath": { "path": "/" } }));
    push(&mut container["volumeMounts"], json!({ "name": VOLUME, "mountPath": "/host" }));
}
