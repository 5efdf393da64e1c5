//! Validation of a pod's security: profiles, views of /proc, user namespaces, host names.

use model::validate;
use proto::k8s::core::v1::{AppArmorProfile, PodSpec, SeccompProfile, SecurityContext};

use crate::registry::Causes;

const LOCALHOST: &str = "Localhost";
const PROFILES: &[&str] = &[LOCALHOST, "RuntimeDefault", "Unconfined"];
const PROC_MOUNTS: &[&str] = &["Default", "Unmasked"];
const NOT_FOR_LINUX: &str = "windows options cannot be set for a linux pod";
/// The longest path of the kernel.
const APP_ARMOR_PROFILE_BYTES_MAX: usize = 4095;
const HOSTNAME_BYTES_MAX: usize = 64;

pub(super) fn validate(spec: &PodSpec, field: &str, causes: &mut Causes) {
    let context = spec.security_context.clone().unwrap_or_default();
    let of_pod = format!("{field}.securityContext");
    validate_seccomp(context.seccomp_profile.as_ref(), &of_pod, causes);
    validate_app_armor(context.app_armor_profile.as_ref(), &of_pod, causes);
    let policies: [(&str, &Option<String>, &[&str]); 3] = [
        ("supplementalGroupsPolicy", &context.supplemental_groups_policy, &["Merge", "Strict"]),
        ("fsGroupChangePolicy", &context.fs_group_change_policy, &["Always", "OnRootMismatch"]),
        ("seLinuxChangePolicy", &context.se_linux_change_policy, &["MountOption", "Recursive"]),
    ];
    for (name, policy, supported) in policies {
        if let Some(policy) = policy {
            causes.one_of(format!("{of_pod}.{name}"), policy, supported);
        }
    }
    let is_linux = spec.os.as_ref().is_some_and(|os| os.name == "linux");
    if is_linux && context.windows_options.is_some() {
        causes.forbidden(format!("{of_pod}.windowsOptions"), NOT_FOR_LINUX);
    }
    for (container, context) in contexts(spec) {
        let field = format!("{field}.{container}.securityContext");
        if is_linux && context.windows_options.is_some() {
            causes.forbidden(format!("{field}.windowsOptions"), NOT_FOR_LINUX);
        }
        if let Some(mount) = &context.proc_mount {
            causes.one_of(format!("{field}.procMount"), mount, PROC_MOUNTS);
            if mount == "Unmasked" && spec.host_users != Some(false) {
                causes.invalid(format!("{field}.procMount"), mount, "`hostUsers` must be false to use `Unmasked`");
            }
        }
        validate_seccomp(context.seccomp_profile.as_ref(), &field, causes);
        validate_app_armor(context.app_armor_profile.as_ref(), &field, causes);
    }
    if spec.host_users == Some(false) {
        let of_host = [("hostNetwork", spec.host_network), ("HostPID", spec.host_pid), ("HostIPC", spec.host_ipc)];
        for (name, _) in of_host.into_iter().filter(|(_, is_set)| *is_set) {
            causes.forbidden(format!("{field}.{name}"), "when `hostUsers` is false");
        }
    }
    validate_hostname(spec, &format!("{field}.hostnameOverride"), causes);
}

/// The security contexts of all containers, with the places of the containers.
fn contexts(spec: &PodSpec) -> impl Iterator<Item = (String, &SecurityContext)> {
    let all = [("initContainers", &spec.init_containers), ("containers", &spec.containers)];
    let all = all.into_iter().flat_map(|(list, containers)| {
        let contexts = containers.iter().map(|container| &container.security_context).enumerate();
        contexts.map(move |(index, context)| (list, index, context))
    });
    let ephemeral = spec.ephemeral_containers.iter().enumerate().filter_map(|(index, container)| {
        Some(("ephemeralContainers", index, &container.ephemeral_container_common.as_ref()?.security_context))
    });
    all.chain(ephemeral).filter_map(|(list, index, context)| Some((format!("{list}[{index}]"), context.as_ref()?)))
}

fn validate_seccomp(profile: Option<&SeccompProfile>, field: &str, causes: &mut Causes) {
    let Some(profile) = profile else { return };
    let field = format!("{field}.seccompProfile");
    causes.one_of(format!("{field}.type"), &profile.r#type, PROFILES);
    let field = format!("{field}.localhostProfile");
    match (profile.r#type.as_str(), &profile.localhost_profile) {
        (LOCALHOST, None) => causes.required(field, "must be set when seccomp type is Localhost"),
        (LOCALHOST, Some(path)) if path.starts_with('/') => causes.invalid(field, path, "must be a relative path"),
        (LOCALHOST, Some(path)) if path.split('/').any(|part| part == "..") => {
            causes.invalid(field, path, "must not contain '..'");
        }
        (LOCALHOST, Some(_)) | (_, None) => {}
        (_, Some(path)) => causes.invalid(field, path, "can only be set when seccomp type is Localhost"),
    }
}

fn validate_app_armor(profile: Option<&AppArmorProfile>, field: &str, causes: &mut Causes) {
    let Some(profile) = profile else { return };
    let field = format!("{field}.appArmorProfile");
    if profile.r#type.is_empty() {
        return causes.required(format!("{field}.type"), "type is required when appArmorProfile is set");
    }
    causes.one_of(format!("{field}.type"), &profile.r#type, PROFILES);
    let field = format!("{field}.localhostProfile");
    match (profile.r#type.as_str(), profile.localhost_profile.as_deref()) {
        (LOCALHOST, None | Some("")) => causes.required(field, "must be set when AppArmor type is Localhost"),
        (LOCALHOST, Some(name)) if name.trim() != name => {
            causes.invalid(field, name, "must not be padded with whitespace");
        }
        (LOCALHOST, Some(name)) if name.len() > APP_ARMOR_PROFILE_BYTES_MAX => {
            causes.too_long(field, APP_ARMOR_PROFILE_BYTES_MAX);
        }
        (LOCALHOST, Some(_)) | (_, None) => {}
        (_, Some(name)) => causes.invalid(field, name, "can only be set when AppArmor type is Localhost"),
    }
}

fn validate_hostname(spec: &PodSpec, field: &str, causes: &mut Causes) {
    let Some(name) = &spec.hostname_override else { return };
    for (other, is_set) in [("setHostnameAsFQDN", spec.set_hostname_as_fqdn()), ("hostNetwork", spec.host_network)] {
        if is_set {
            causes.forbidden(field, format!("may not be specified when {other} is true"));
        }
    }
    if name.len() > HOSTNAME_BYTES_MAX {
        causes.too_long(field, HOSTNAME_BYTES_MAX);
    }
    causes.invalid_each(field, name, validate::dns_subdomain(name));
}
