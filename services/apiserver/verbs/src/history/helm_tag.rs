//! Notes in the key of a record which part its write plays in a Helm operation. Pure. See docs/design/0067.

use std::fmt;

use apiserver_request::state::RequestState;
use apiserver_storage::history::ObjectKey;
use objects::annotation::{HELM_HOOK, HELM_RELEASE_NAME, HELM_RELEASE_NAMESPACE};
use proto::k8s::meta::v1::ObjectMeta;
use sha2::{Digest, Sha256};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Install,
    Upgrade,
    Rollback,
    Uninstall,
    /// The uninstall of a release that was already uninstalled with `--keep-history`.
    Purge,
    Succeeded,
    Failed,
    /// Any other write to an object or a release record.
    Member,
    /// Hooks do not name their release.
    Hook,
    /// The deletion of an object that has lost Helm's annotations, for example through `kubectl replace`.
    Unmarked,
    /// A write before the release record of an install: a namespace, a definition, or the record that it supersedes.
    Preparation,
    /// The deletion of an old release record: before an upgrade, or during an uninstall.
    Pruned,
    /// Another client than Helm deleted a release record.
    Removed,
    /// Another client than Helm brought a release record back.
    Restored,
}

/// These names are stored.
const ROLES: [(Role, &str); 14] = [
    (Role::Install, "install"),
    (Role::Upgrade, "upgrade"),
    (Role::Rollback, "rollback"),
    (Role::Uninstall, "uninstall"),
    (Role::Purge, "purge"),
    (Role::Succeeded, "succeeded"),
    (Role::Failed, "failed"),
    (Role::Member, "member"),
    (Role::Hook, "hook"),
    (Role::Unmarked, "unmarked"),
    (Role::Preparation, "preparation"),
    (Role::Pruned, "pruned"),
    (Role::Removed, "removed"),
    (Role::Restored, "restored"),
];

impl Role {
    pub fn name(self) -> &'static str {
        ROLES.iter().find(|(role, _)| *role == self).map_or("", |(_, name)| name)
    }
}

/// The numbers are digests.
#[derive(Clone, Copy, Debug)]
pub struct Tag {
    pub role: Role,
    pub release: u64,
    pub user: u64,
    /// Includes the user.
    pub connection: u64,
}

pub fn digest(first: &str, second: &str) -> u64 {
    Sha256::digest(format!("{first}\n{second}")).first_chunk().copied().map_or(0, u64::from_be_bytes)
}

/// The release and its revision, if Helm stores them in this object.
pub fn release_record(object: &ObjectKey) -> Option<(&str, u32)> {
    let (release, revision) = object.name.strip_prefix("sh.helm.release.v1.")?.rsplit_once(".v")?;
    (object.is("", "secrets") || object.is("", "configmaps")).then_some((release, revision.parse().ok()?))
}

/// Takes the `status` labels of a release record before and after a write; `None` where it does not exist.
fn role_of_record(statuses: [Option<&str>; 2], is_helm: bool) -> Option<Role> {
    Some(match (is_helm, statuses) {
        (false, [_, None]) => Role::Removed,
        (false, [None, _] | [Some("uninstalling" | "uninstalled"), Some("deployed" | "failed")]) => Role::Restored,
        (false, _) => return None,
        (true, [before, after]) if before == after => Role::Member,
        (true, [None, Some("pending-install")]) => Role::Install,
        (true, [None, Some("pending-upgrade")]) => Role::Upgrade,
        (true, [None, Some("pending-rollback")]) => Role::Rollback,
        (true, [Some("uninstalled"), Some("superseded")]) => Role::Preparation,
        (true, [_, Some("uninstalling")]) => Role::Uninstall,
        (true, [_, Some("deployed" | "uninstalled")] | [Some("uninstalling"), None]) => Role::Succeeded,
        (true, [_, Some("failed")]) => Role::Failed,
        (true, [Some("uninstalled"), None]) => Role::Purge,
        (true, [_, None]) => Role::Pruned,
        (true, _) => Role::Member,
    })
}

impl Tag {
    /// `versions` has the metadata before and after the write.
    pub fn of_write(state: &RequestState, object: &ObjectKey, versions: [Option<&ObjectMeta>; 2]) -> Option<Self> {
        let program = state.author.program().to_ascii_lowercase();
        let is_helm = program.contains("helm");
        let annotations = &versions[1].or(versions[0])?.annotations;
        let (role, release) = if let Some((release, _)) = release_record(object) {
            let statuses = versions.map(|meta| meta.map(|meta| meta.labels.get("status").map_or("", String::as_str)));
            (role_of_record(statuses, is_helm)?, digest(&object.namespace, release))
        } else if !is_helm {
            return None;
        } else if annotations.contains_key(HELM_HOOK) {
            (Role::Hook, 0)
        } else if let Some(release) = annotations.get(HELM_RELEASE_NAME) {
            (Role::Member, digest(annotations.get(HELM_RELEASE_NAMESPACE)?, release))
        } else if versions[1].is_none() {
            // A controller that embeds Helm also deletes its own objects, and serves many releases on one connection.
            ((program == "helm").then_some(Role::Unmarked)?, 0)
        } else if object.is("", "namespaces") || object.is("apiextensions.k8s.io", "customresourcedefinitions") {
            (Role::Preparation, 0)
        } else {
            return None;
        };
        let address = state.author.address.map(|address| address.to_string()).unwrap_or_default();
        Some(Self { role, release, user: digest(&state.user, ""), connection: digest(&state.user, &address) })
    }

    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.strip_prefix("helm.")?.split('.');
        let name = parts.next()?;
        let role = ROLES.iter().find(|(_, own)| *own == name)?.0;
        let mut number = || u64::from_str_radix(parts.next()?, 16).ok();
        Some(Self { role, release: number()?, user: number()?, connection: number()? })
    }
}

impl fmt::Display for Tag {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "helm.{}.{:x}.{:x}.{:x}", self.role.name(), self.release, self.user, self.connection)
    }
}

#[cfg(test)]
mod tests {
    use apiserver_request::author::Author;
    use http::{HeaderMap, HeaderValue, header::USER_AGENT};

    use super::*;

    #[test]
    fn only_the_helm_command_claims_unannotated_deletions() {
        for (user_agent, role) in
            [("Helm/4.2.0", Some(Role::Unmarked)), ("helm-controller/v1.5.0", None), ("kubectl/v1.36.0", None)]
        {
            let mut state = RequestState::new(std::sync::Arc::default(), None);
            let headers = HeaderMap::from_iter([(USER_AGENT, HeaderValue::from_static(user_agent))]);
            state.author = Author::of(&headers, None, None);
            let object = ObjectKey::new("shop", "", "configmaps", "settings");
            let tag = Tag::of_write(&state, &object, [Some(&ObjectMeta::default()), None]);
            assert_eq!(tag.map(|tag| tag.role), role, "{user_agent}");
        }
    }
}
