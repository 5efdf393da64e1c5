//! Validation of a pod's operating system, and of the fields that only one system has.

use apiserver_request::Causes;
use objects::validate;
use proto::k8s::core::v1::{PodSecurityContext, PodSpec, SecurityContext, WindowsSecurityContextOptions};

use super::members::Member;

const NOT_FOR_WINDOWS: &str = "cannot be set for a windows pod";
const CREDENTIAL_SPEC_BYTES_MAX: usize = 64 << 10;
const DOMAIN_BYTES_MAX: usize = 255;
const NET_BIOS_CHARS_MAX: usize = 15;
const USER_BYTES_MAX: usize = 104;
const NOT_IN_USERS: &str = r#""/\:;|=,+*?<>@[]"#;
const NOT_IN_NET_BIOS: &str = r#"\/:*?"<>|"#;

pub(super) fn is_windows(spec: &PodSpec) -> bool {
    spec.os.as_ref().is_some_and(|os| os.name == "windows")
}

/// Follows `validateOS`, `validateLinux` and `validateWindows`.
pub(super) fn validate(spec: &PodSpec, members: &[Member<'_>], field: &str, causes: &mut Causes) {
    let name = spec.os.as_ref().map(|os| os.name.as_str());
    let of_containers = members.iter().map(|member| (member.field.as_str(), options_of(member)));
    for (field, options) in [(field, options_of_pod(spec))].into_iter().chain(of_containers) {
        let Some(options) = options else { continue };
        let field = format!("{field}.securityContext.windowsOptions");
        validate_options(options, &field, causes);
        if name == Some("linux") {
            causes.forbidden(field, "windows options cannot be set for a linux pod");
        }
    }
    validate_host_process(spec, members, field, causes);
    match name {
        None | Some("linux") => {}
        Some("windows") => validate_windows(spec, members, field, causes),
        Some("") => causes.required(format!("{field}.os.name"), ""),
        Some(other) => causes.not_supported(format!("{field}.os"), other, &["linux", "windows"]),
    }
}

fn options_of_pod(spec: &PodSpec) -> Option<&WindowsSecurityContextOptions> {
    spec.security_context.as_ref()?.windows_options.as_ref()
}

fn options_of<'a>(member: &'a Member<'_>) -> Option<&'a WindowsSecurityContextOptions> {
    member.container.security_context.as_ref()?.windows_options.as_ref()
}

fn validate_windows(spec: &PodSpec, members: &[Member<'_>], field: &str, causes: &mut Causes) {
    let mut forbid = |field: &str, fields: &[(&str, bool)]| {
        for (name, _) in fields.iter().filter(|(_, is_set)| *is_set) {
            causes.forbidden(format!("{field}.{name}"), NOT_FOR_WINDOWS);
        }
    };
    let namespaces = [
        ("hostUsers", spec.host_users.is_some()),
        ("hostPID", spec.host_pid),
        ("hostIPC", spec.host_ipc),
        ("shareProcessNamespace", spec.share_process_namespace.is_some()),
    ];
    forbid(field, &namespaces);
    if let Some(context) = &spec.security_context {
        forbid(&format!("{field}.securityContext"), &linux_fields_of_pod(context));
    }
    for Member { field, container, .. } in members {
        if let Some(context) = &container.security_context {
            forbid(&format!("{field}.securityContext"), &linux_fields(context));
        }
    }
}

fn linux_fields_of_pod(context: &PodSecurityContext) -> [(&'static str, bool); 11] {
    [
        ("appArmorProfile", context.app_armor_profile.is_some()),
        ("fsGroup", context.fs_group.is_some()),
        ("fsGroupChangePolicy", context.fs_group_change_policy.is_some()),
        ("runAsGroup", context.run_as_group.is_some()),
        ("runAsUser", context.run_as_user.is_some()),
        ("seLinuxChangePolicy", context.se_linux_change_policy.is_some()),
        ("seLinuxOptions", context.se_linux_options.is_some()),
        ("seccompProfile", context.seccomp_profile.is_some()),
        ("supplementalGroups", !context.supplemental_groups.is_empty()),
        ("supplementalGroupsPolicy", context.supplemental_groups_policy.is_some()),
        ("sysctls", !context.sysctls.is_empty()),
    ]
}

fn linux_fields(context: &SecurityContext) -> [(&'static str, bool); 10] {
    [
        ("allowPrivilegeEscalation", context.allow_privilege_escalation.is_some()),
        ("appArmorProfile", context.app_armor_profile.is_some()),
        ("capabilities", context.capabilities.is_some()),
        ("privileged", context.privileged.is_some()),
        ("procMount", context.proc_mount.is_some()),
        ("readOnlyRootFilesystem", context.read_only_root_filesystem.is_some()),
        ("runAsGroup", context.run_as_group.is_some()),
        ("runAsUser", context.run_as_user.is_some()),
        ("seLinuxOptions", context.se_linux_options.is_some()),
        ("seccompProfile", context.seccomp_profile.is_some()),
    ]
}

/// All containers run on the host, in its network, or none does. Follows `validateWindowsHostProcessPod`.
fn validate_host_process(spec: &PodSpec, members: &[Member<'_>], field: &str, causes: &mut Causes) {
    let of_pod = options_of_pod(spec).and_then(|options| options.host_process);
    let mut on_host = 0;
    for member in members {
        let own = options_of(member).and_then(|options| options.host_process);
        if let Some((own, of_pod)) = own.zip(of_pod).filter(|(own, of_pod)| own != of_pod) {
            let detail = format!("pod hostProcess value must be identical if both are specified, was {of_pod}");
            causes.invalid_json(format!("{}.securityContext.windowsOptions.hostProcess", member.field), own, detail);
        }
        on_host += usize::from(own.or(of_pod) == Some(true));
    }
    if on_host > 0 && on_host < members.len() {
        let detail = "If pod contains any hostProcess containers then all containers must be HostProcess containers";
        causes.invalid(field, "", detail);
    }
    if on_host > 0 && !spec.host_network {
        let detail = "hostNetwork must be true if pod contains any hostProcess containers";
        causes.invalid_json(format!("{field}.hostNetwork"), false, detail);
    }
}

/// Follows `validateWindowsSecurityContextOptions`.
fn validate_options(options: &WindowsSecurityContextOptions, field: &str, causes: &mut Causes) {
    let problem = match options.gmsa_credential_spec.as_ref().map(String::len) {
        Some(0) => Some("cannot be an empty string"),
        Some(bytes) if bytes > CREDENTIAL_SPEC_BYTES_MAX => Some("size must be under 64 KiB"),
        _ => None,
    };
    if let Some(problem) = problem {
        causes.inconsistent(format!("{field}.gmsaCredentialSpec"), format!("gmsaCredentialSpec {problem}"));
    }
    if let Some(name) = &options.run_as_user_name {
        causes.invalid_each(format!("{field}.runAsUserName"), name, user_name_problems(name));
    }
}

/// Of `USER` or `DOMAIN\USER`.
fn user_name_problems(name: &str) -> Vec<String> {
    let (domain, user) = name.split_once('\\').map_or((None, name), |(domain, user)| (Some(domain), user));
    let of_whole = [
        (name.is_empty(), "cannot be an empty string"),
        (name.contains(|char: char| char.is_ascii_control()), "cannot contain control characters"),
        (user.contains('\\'), "cannot contain more than one backslash"),
    ];
    if let Some((_, problem)) = of_whole.iter().find(|(applies, _)| *applies) {
        return vec![format!("runAsUserName {problem}")];
    }
    let characters = format!("User cannot contain the following characters: {NOT_IN_USERS}");
    let of_parts = [
        (domain.is_some_and(|it| it.len() > DOMAIN_BYTES_MAX), "Domain length must be under 256 characters"),
        (domain.is_some_and(|it| !is_domain(it)), "Domain doesn't match the NetBios nor the DNS format"),
        (user.is_empty(), "User cannot be empty"),
        (user.len() > USER_BYTES_MAX, "User length must not be longer than 104 characters"),
        (!user.is_empty() && user.trim_matches(['.', ' ']).is_empty(), "User cannot contain only periods or spaces"),
        (user.contains(|char: char| NOT_IN_USERS.contains(char)), characters.as_str()),
    ];
    of_parts.iter().filter(|(applies, _)| *applies).map(|(_, problem)| format!("runAsUserName's {problem}")).collect()
}

fn is_domain(text: &str) -> bool {
    let is_net_bios = (1..=NET_BIOS_CHARS_MAX).contains(&text.chars().count())
        && !text.starts_with('.')
        && !text.contains(|char: char| NOT_IN_NET_BIOS.contains(char));
    is_net_bios || text.split('.').all(|label| validate::dns_label(&label.to_ascii_lowercase()).is_empty())
}
