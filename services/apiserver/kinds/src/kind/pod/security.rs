//! Validation of a pod's security: privileges, profiles, views of /proc, namespaces, host names.

use apiserver_request::Causes;
use proto::k8s::core::v1::{AppArmorProfile, PodSpec, SeccompProfile, SecurityContext};

use super::{members::Member, values::validate_descending};

const LOCALHOST: &str = "Localhost";
/// The longest path of the kernel.
const APP_ARMOR_PROFILE_BYTES_MAX: usize = 4095;
const IN_USER_NAMESPACE: &str = "when `hostUsers` is false";

/// Follows `validatePodSpecSecurityContext`, `ValidateSecurityContext` and `validateHostUsers`.
pub(super) fn validate(spec: &PodSpec, members: &[Member<'_>], field: &str, causes: &mut Causes) {
    if let Some(context) = &spec.security_context {
        validate_seccomp(context.seccomp_profile.as_ref(), field, causes);
        validate_app_armor(context.app_armor_profile.as_ref(), field, causes);
    }
    if spec.host_pid && spec.share_process_namespace() {
        let detail = "ShareProcessNamespace and HostPID cannot both be enabled";
        causes.invalid_json(format!("{field}.securityContext.shareProcessNamespace"), true, detail);
    }
    let has_user_namespace = spec.host_users == Some(false);
    for Member { field, container, .. } in members {
        if has_user_namespace && !container.volume_devices.is_empty() {
            causes.forbidden(format!("{field}.volumeDevices"), IN_USER_NAMESPACE);
        }
        let Some(context) = &container.security_context else { continue };
        if context.proc_mount() == "Unmasked" && !has_user_namespace {
            let detail = "`hostUsers` must be false to use `Unmasked`";
            causes.invalid(format!("{field}.securityContext.procMount"), "Unmasked", detail);
        }
        validate_escalation(context, field, causes);
        validate_seccomp(context.seccomp_profile.as_ref(), field, causes);
        validate_app_armor(context.app_armor_profile.as_ref(), field, causes);
    }
    for (name, is_set) in [("hostNetwork", spec.host_network), ("HostPID", spec.host_pid), ("HostIPC", spec.host_ipc)] {
        if is_set && has_user_namespace {
            causes.forbidden(format!("{field}.{name}"), IN_USER_NAMESPACE);
        }
    }
    for (other, is_set) in [("setHostnameAsFQDN", spec.set_hostname_as_fqdn()), ("hostNetwork", spec.host_network)] {
        if is_set && spec.hostname_override.is_some() {
            causes.forbidden(format!("{field}.hostnameOverride"), format!("may not be specified when {other} is true"));
        }
    }
}

// In the following, `field` is the path of the container or of the pod's spec.

fn validate_escalation(context: &SecurityContext, field: &str, causes: &mut Causes) {
    let is_admin = context.capabilities.iter().flat_map(|it| &it.add).any(|name| name == "CAP_SYS_ADMIN");
    if context.allow_privilege_escalation != Some(false) {
        return;
    }
    let report = |other: &str, causes: &mut Causes| {
        let detail = format!("cannot set `allowPrivilegeEscalation` to false and {other}");
        causes.inconsistent(format!("{field}.securityContext"), detail);
    };
    if context.privileged() {
        report("`privileged` to true", causes);
    }
    if is_admin {
        causes.harmless(|causes| report("`capabilities.Add` CAP_SYS_ADMIN", causes));
    }
}

fn validate_seccomp(profile: Option<&SeccompProfile>, field: &str, causes: &mut Causes) {
    let Some(profile) = profile else { return };
    let field = format!("{field}.securityContext.seccompProfile.localhostProfile");
    match (profile.r#type.as_str(), &profile.localhost_profile) {
        (LOCALHOST, None) => causes.required(field, "must be set when seccomp type is Localhost"),
        (LOCALHOST, Some(path)) => validate_descending(path, &field, causes),
        (_, Some(path)) => causes.invalid(field, path, "can only be set when seccomp type is Localhost"),
        (_, None) => {}
    }
}

fn validate_app_armor(profile: Option<&AppArmorProfile>, field: &str, causes: &mut Causes) {
    let Some(profile) = profile else { return };
    let field = format!("{field}.securityContext.appArmorProfile.localhostProfile");
    match (profile.r#type.as_str(), profile.localhost_profile.as_deref()) {
        (LOCALHOST, None | Some("")) => causes.required(field, "must be set when AppArmor type is Localhost"),
        (LOCALHOST, Some(name)) => {
            if name.trim() != name {
                causes.invalid(&field, name, "must not be padded with whitespace");
            }
            causes.limit_bytes(field, name.len(), APP_ARMOR_PROFILE_BYTES_MAX);
        }
        ("RuntimeDefault" | "Unconfined", Some(name)) => {
            causes.invalid(field, name, "can only be set when AppArmor type is Localhost");
        }
        _ => {}
    }
}

/// Whether a profile would pass as a container's.
pub(super) fn is_valid_app_armor(profile: &AppArmorProfile) -> bool {
    let mut causes = Causes::default();
    validate_app_armor(Some(profile), "", &mut causes);
    causes.is_empty()
}
