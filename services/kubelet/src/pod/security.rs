//! What a container may do: its user and groups, capabilities and profiles. Pure.

use std::path::Path;

use kubelet_host::path_name::RelativePath;
use proto::{
    Kind,
    k8s::core::v1::{Container, Pod, PodSecurityContext, SeLinuxOptions, SecurityContext},
};

use super::{
    image_user::{Account, ID_MAX, ImageUser},
    runtime_config::ConfigError,
    snapshot::{key, spec},
};
use crate::runtime::{Image, Seccomp, Security};

/// Type of profiles that are files of the node.
const LOCALHOST: &str = "Localhost";
/// The AppArmor profile that allows all.
const UNCONFINED: &str = "unconfined";

/// The contexts of the pod and of the container.
type Contexts<'a> = (&'a PodSecurityContext, &'a SecurityContext);

/// # Errors
/// The image does not fit what the pod asks for, or a profile has a name that is not allowed.
pub fn security(pod: &Pod, container: &Container, image: &Image, profiles: &Path) -> Result<Security, ConfigError> {
    let (of_pod, own) = (PodSecurityContext::default(), SecurityContext::default());
    let of_pod = spec(pod).security_context.as_ref().unwrap_or(&of_pod);
    let own = container.security_context.as_ref().unwrap_or(&own);
    let of_image = ImageUser::parse(&image.user);
    if is_non_root((of_pod, own)) {
        check_non_root(pod, container, own.run_as_user.or(of_pod.run_as_user), of_image)?;
    }
    let capabilities = own.capabilities.clone().unwrap_or_default();
    let groups = of_pod.supplemental_groups.iter().chain(&of_pod.fs_group);
    Ok(Security {
        user: user((of_pod, own), of_image),
        has_strict_groups: has_strict_groups(of_pod),
        groups: groups.map(ToString::to_string).collect(),
        privileged: own.privileged(),
        capabilities_add: capabilities.add,
        capabilities_drop: capabilities.drop,
        read_only_root: own.read_only_root_filesystem(),
        no_new_privileges: own.allow_privilege_escalation == Some(false),
        has_unmasked_proc: own.proc_mount() == "Unmasked" && spec(pod).host_users == Some(false),
        seccomp: seccomp((of_pod, own), profiles)?,
        app_armor: app_armor((of_pod, own), annotated_profile(pod, container))?,
        se_linux: own.se_linux_options.as_ref().or(of_pod.se_linux_options.as_ref()).map(label).unwrap_or_default(),
    })
}

fn is_non_root((of_pod, own): Contexts<'_>) -> bool {
    own.run_as_non_root.or(of_pod.run_as_non_root).unwrap_or(false)
}

fn has_strict_groups(of_pod: &PodSecurityContext) -> bool {
    of_pod.supplemental_groups_policy.as_deref() == Some("Strict")
}

/// "user:group", "user", or nothing for the image's user.
fn user((of_pod, own): Contexts<'_>, of_image: ImageUser) -> String {
    let (user, group) = (own.run_as_user.or(of_pod.run_as_user), own.run_as_group.or(of_pod.run_as_group));
    let is_strict = has_strict_groups(of_pod);
    match (user, group) {
        (Some(user), Some(group)) => format!("{user}:{group}"),
        (None, Some(group)) => format!("{}:{group}", of_image.account),
        // The runtime need not look up root's group in the image.
        (Some(0), None) if is_strict => "0:0".to_owned(),
        (None, None) if is_strict && of_image.is_root() && of_image.group.is_none() => "0:0".to_owned(),
        (Some(user), None) => user.to_string(),
        // The one that was checked: the image's name may stand for another image by the time the container is created.
        (None, None) if is_strict || is_non_root((of_pod, own)) => of_image.to_string(),
        (None, None) => String::new(),
    }
}

fn seccomp((of_pod, own): Contexts<'_>, profiles: &Path) -> Result<Seccomp, ConfigError> {
    let profile = own.seccomp_profile.as_ref().or(of_pod.seccomp_profile.as_ref());
    Ok(match profile.map(|profile| (profile.r#type.as_str(), profile.localhost_profile())) {
        // Nothing restricts the system calls of a privileged container.
        _ if own.privileged() => Seccomp::Unconfined,
        Some((LOCALHOST, path)) => match RelativePath::parse("localhostProfile", path) {
            Ok(path) => Seccomp::Profile(profiles.join(path)),
            Err(_) => return Err(ConfigError::SeccompProfile(path.to_owned())),
        },
        Some(("RuntimeDefault", _)) => Seccomp::RuntimeDefault,
        // The Kubernetes default. The runtime's own profile must be requested explicitly.
        _ => Seccomp::Unconfined,
    })
}

/// The type and name in a deprecated AppArmor annotation. No API server copies it into the field of a static pod.
fn annotated_profile<'a>(pod: &'a Pod, container: &Container) -> Option<(&'a str, &'a str)> {
    let is_own = |key: &str| {
        key.strip_prefix("container.apparmor.security.beta.kubernetes.io/") == Some(container.name.as_str())
    };
    match pod.meta().annotations.iter().find(|(key, _)| is_own(key))?.1.as_str() {
        "runtime/default" => Some(("RuntimeDefault", "")),
        UNCONFINED => Some(("Unconfined", "")),
        value => Some((LOCALHOST, value.strip_prefix("localhost/")?)),
    }
}

fn app_armor((of_pod, own): Contexts<'_>, annotated: Option<(&str, &str)>) -> Result<Option<String>, ConfigError> {
    let [of_pod, own] = [&of_pod.app_armor_profile, &own.app_armor_profile]
        .map(|profile| profile.as_ref().map(|profile| (profile.r#type.as_str(), profile.localhost_profile())));
    match own.or(annotated).or(of_pod) {
        Some((LOCALHOST, name)) if is_confining(name) => Ok(Some(name.to_owned())),
        Some((LOCALHOST, name)) => Err(ConfigError::AppArmorProfile(name.to_owned())),
        Some(("Unconfined", _)) => Ok(Some(UNCONFINED.to_owned())),
        _ => Ok(None),
    }
}

/// Pod Security trusts every `Localhost` profile. But the kernel has one that allows all, in each of its namespaces
/// (`:name:unconfined`, `:name:`), and stacks profiles onto the runtime's own (`&name`).
fn is_confining(name: &str) -> bool {
    let is_plain = !name.contains(|letter: char| letter.is_control() || letter == '&') && !name.starts_with(':');
    is_plain && !name.is_empty() && name == name.trim() && name != UNCONFINED
}

/// Whether a container of the pod has to have an AppArmor profile.
pub fn needs_app_armor(pod: &Pod) -> bool {
    let of_pod = spec(pod).security_context.clone().unwrap_or_default();
    let containers = spec(pod).init_containers.iter().chain(&spec(pod).containers);
    let contexts = containers.map(|container| container.security_context.clone().unwrap_or_default());
    let profiles = contexts.map(|own| own.app_armor_profile.or_else(|| of_pod.app_armor_profile.clone()));
    profiles.flatten().any(|profile| profile.r#type != "Unconfined")
}

pub fn label(options: &SeLinuxOptions) -> Vec<String> {
    let SeLinuxOptions { user, role, r#type, level } = options;
    let parts = [("user", user), ("role", role), ("type", r#type), ("level", level)];
    parts.iter().filter(|(_, part)| !part.is_empty()).map(|(name, part)| format!("{name}:{part}")).collect()
}

/// The names of a container and its pod for messages.
fn place(pod: &Pod, container: &Container) -> (String, String) {
    let key = key(pod);
    (format!("{}_{}({})", key.name, key.namespace, key.uid), container.name.clone())
}

fn check_non_root(pod: &Pod, container: &Container, user: Option<i64>, of_image: ImageUser) -> Result<(), ConfigError> {
    let (pod, container) = place(pod, container);
    match user.map_or(of_image.account, Account::Id) {
        Account::Id(1..=ID_MAX) => Ok(()),
        Account::Id(0) if user.is_some() => Err(ConfigError::RootUser { pod, container }),
        Account::Id(0) | Account::Name("root") => Err(ConfigError::RootImage { pod, container }),
        Account::Id(id) => Err(ConfigError::InvalidUser { id, pod, container }),
        Account::Name(user) => Err(ConfigError::NamedUser { user: user.to_owned(), pod, container }),
    }
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{AppArmorProfile, PodSpec, SeccompProfile};

    use super::*;

    fn image(user: &str) -> Image {
        Image { user: user.into(), ..Default::default() }
    }

    fn with(context: SecurityContext) -> Container {
        Container { name: "c".into(), security_context: Some(context), ..Default::default() }
    }

    fn pod(context: PodSecurityContext) -> Pod {
        Pod { spec: Some(PodSpec { security_context: Some(context), ..Default::default() }), ..Default::default() }
    }

    fn made(pod: &Pod, container: &Container, of_image: &str) -> Result<Security, ConfigError> {
        security(pod, container, &image(of_image), Path::new("/profiles"))
    }

    #[test]
    fn run_as_non_root_refuses_root_in_every_form() {
        let refused = |run_as_user, of_image: &str| {
            let context = SecurityContext { run_as_non_root: Some(true), run_as_user, ..Default::default() };
            made(&Pod::default(), &with(context), of_image).is_err()
        };
        assert!(refused(None, "") && refused(None, "root") && refused(None, "nobody") && refused(Some(0), "1000"));
        for of_image in ["00", "+0", "-0", "00:7", ":7", "-1", "2147483648", "4294967296", "18446744073709551616", " 7"]
        {
            assert!(refused(None, of_image), "{of_image}");
        }
        assert!(refused(Some(1 << 32), "1000"));
        assert!(!refused(None, "1000:1000") && !refused(None, "2147483647") && !refused(Some(7), ""));
    }

    /// Another pod can pull a new image of the same name in between.
    #[test]
    fn the_user_that_was_checked_is_the_one_that_runs() {
        let context = SecurityContext { run_as_non_root: Some(true), ..Default::default() };
        let user = |of_image| made(&Pod::default(), &with(context.clone()), of_image).unwrap().user;
        assert_eq!(["007", "1000:web"].map(user), ["7", "1000:web"]);
    }

    #[test]
    fn a_localhost_profile_is_one_of_the_node() {
        let app_armor = |name: &str| {
            let profile = AppArmorProfile { r#type: LOCALHOST.into(), localhost_profile: Some(name.into()) };
            made(&Pod::default(), &with(SecurityContext { app_armor_profile: Some(profile), ..Default::default() }), "")
        };
        for name in ["unconfined", " unconfined", "unconfined\n", "unconfined\0", ":ns:unconfined", "&unconfined", ""] {
            assert_eq!(app_armor(name), Err(ConfigError::AppArmorProfile(name.to_owned())));
        }
        assert!(app_armor("/usr/sbin/nginx").is_ok());
        for path in ["/dev/zero", "../config.json", "a/../../b", ""] {
            let profile = SeccompProfile { r#type: LOCALHOST.into(), localhost_profile: Some(path.into()) };
            let container = with(SecurityContext { seccomp_profile: Some(profile), ..Default::default() });
            assert_eq!(made(&Pod::default(), &container, ""), Err(ConfigError::SeccompProfile(path.to_owned())));
        }
    }

    /// Root of many images is a member of `disk` and `wheel`.
    #[test]
    fn strict_groups_leave_out_those_of_the_image() {
        let user = |user, group, of_image: &str| {
            let policy = Some("Strict".to_owned());
            let pod = pod(PodSecurityContext {
                supplemental_groups_policy: policy,
                run_as_user: user,
                run_as_group: group,
                ..Default::default()
            });
            made(&pod, &Container::default(), of_image).ok().filter(|made| made.has_strict_groups).map(|made| made.user)
        };
        assert_eq!(user(Some(7), Some(8), "web").as_deref(), Some("7:8"));
        assert_eq!(user(None, Some(8), "web").as_deref(), Some("web:8"));
        assert_eq!(user(None, None, "").as_deref(), Some("0:0"));
        assert_eq!(user(None, None, "web:web").as_deref(), Some("web:web"), "the image's own, which is explicit");
        let without_group = [user(Some(7), None, ""), user(None, None, "web")];
        assert_eq!(without_group.map(Option::unwrap), ["7", "web"], "the runtime finds their group");
    }

    #[test]
    fn profiles_of_a_container_replace_those_of_its_pod() {
        let seccomp = |kind: &str, path: Option<&str>| {
            Some(SeccompProfile { r#type: kind.into(), localhost_profile: path.map(Into::into) })
        };
        let app_armor = |kind: &str, name: Option<&str>| {
            Some(AppArmorProfile { r#type: kind.into(), localhost_profile: name.map(Into::into) })
        };
        let pod = pod(PodSecurityContext {
            seccomp_profile: seccomp("Localhost", Some("audit/web.json")),
            app_armor_profile: app_armor("Localhost", Some("web")),
            se_linux_options: Some(SeLinuxOptions {
                r#type: "web_t".into(),
                level: "s0:c1".into(),
                ..Default::default()
            }),
            ..Default::default()
        });
        let of_pod = made(&pod, &Container::default(), "").unwrap();
        assert_eq!(of_pod.seccomp, Seccomp::Profile("/profiles/audit/web.json".into()));
        assert_eq!((of_pod.app_armor.as_deref(), needs_app_armor(&pod)), (Some("web"), false), "it has no container");
        assert_eq!(of_pod.se_linux, ["type:web_t", "level:s0:c1"]);
        let own = with(SecurityContext {
            seccomp_profile: seccomp("RuntimeDefault", None),
            app_armor_profile: app_armor("Unconfined", None),
            ..Default::default()
        });
        let own = made(&pod, &own, "").unwrap();
        assert_eq!((own.seccomp, own.app_armor.as_deref()), (Seccomp::RuntimeDefault, Some("unconfined")));
        assert_eq!(made(&Pod::default(), &Container::default(), "").unwrap().seccomp, Seccomp::Unconfined);
        let mut pod = pod;
        pod.spec.as_mut().unwrap().containers = vec![Container::default()];
        assert!(needs_app_armor(&pod));
    }

    #[test]
    fn app_armor_annotation_ranks_between_the_container_and_the_pod() {
        let profile =
            |name: &str| Some(AppArmorProfile { r#type: LOCALHOST.into(), localhost_profile: Some(name.into()) });
        let mut pod = pod(PodSecurityContext { app_armor_profile: profile("pod"), ..Default::default() });
        pod.meta_mut()
            .annotations
            .insert("container.apparmor.security.beta.kubernetes.io/c".into(), "localhost/old".into());
        for (app_armor_profile, expected) in [(None, "old"), (profile("own"), "own")] {
            let container = with(SecurityContext { app_armor_profile, ..Default::default() });
            assert_eq!(made(&pod, &container, "").unwrap().app_armor.as_deref(), Some(expected));
        }
    }
}
