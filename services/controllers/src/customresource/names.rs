//! Which names a definition gets, and whether it is served. Pure.

use std::collections::BTreeSet;

use jiff::Timestamp;
use objects::{condition, custom_resource::ESTABLISHED};
use proto::k8s::apiextensions::v1::{
    CustomResourceDefinitionCondition, CustomResourceDefinitionNames, CustomResourceDefinitionStatus,
};
use rustls::pki_types::{CertificateDer, pem::PemObject};

use super::definition::{APPROVAL, Definition};
use crate::time::api_time;

const NAMES_ACCEPTED: &str = "NamesAccepted";
const APPROVED: &str = "KubernetesAPIApprovalPolicyConformant";

/// The names that the definitions of one group have taken.
#[derive(Clone, Debug, Default)]
pub struct TakenNames {
    /// Plural, singular and short names.
    resources: BTreeSet<String>,
    /// Kinds and kinds of lists.
    kinds: BTreeSet<String>,
}

impl TakenNames {
    pub fn add(&mut self, names: &CustomResourceDefinitionNames) {
        let resources = [&names.plural, &names.singular].into_iter().chain(&names.short_names);
        self.resources.extend(resources.filter(|name| !name.is_empty()).cloned());
        let kinds = [&names.kind, &names.list_kind].into_iter().filter(|name| !name.is_empty());
        self.kinds.extend(kinds.cloned());
    }
}

/// The status of a definition: each name that is free is accepted; it is established once all of them have been.
pub fn status(definition: &Definition, taken: &TakenNames, now: Timestamp) -> CustomResourceDefinitionStatus {
    let (spec, mut status) = (definition.spec(), definition.status());
    let wanted = spec.names.unwrap_or_default();
    let before = status.accepted_names.clone().unwrap_or_default();
    let (accepted, conflict) = accept(&wanted, &before, taken);
    let is_accepted = conflict.is_none();
    let (reason, message) = conflict.unwrap_or(("NoConflicts", "no conflicts found".to_owned()));
    let mut set = |kind: &str, is_true: bool, reason: &str, message: &str| {
        let condition = CustomResourceDefinitionCondition {
            r#type: kind.to_owned(),
            status: if is_true { "True" } else { "False" }.to_owned(),
            reason: reason.to_owned(),
            message: message.to_owned(),
            ..CustomResourceDefinitionCondition::default()
        };
        condition::set(&mut status.conditions, condition, api_time(now));
    };
    set(NAMES_ACCEPTED, is_accepted, reason, &message);
    let webhook = spec.conversion.and_then(|conversion| conversion.webhook?.client_config);
    let is_trusted = webhook.is_none_or(|config| is_bundle(&config.ca_bundle));
    // A served resource stays, whatever becomes of its names.
    if !definition.is_established() {
        match (is_accepted, is_trusted) {
            (true, true) => set(ESTABLISHED, true, "InitialNamesAccepted", "the initial names have been accepted"),
            (true, false) => {
                set(ESTABLISHED, false, "InvalidCABundle", "The conversion webhook CABundle is invalid");
            }
            (false, _) => set(ESTABLISHED, false, "NotAccepted", "not all names are accepted"),
        }
    }
    if let Some((is_approved, reason, message)) = approval(&spec.group, definition) {
        set(APPROVED, is_approved, reason, &message);
    }
    status.accepted_names = Some(accepted);
    status
}

/// The accepted names, and the reason and message of the last conflict.
fn accept(
    wanted: &CustomResourceDefinitionNames,
    before: &CustomResourceDefinitionNames,
    taken: &TakenNames,
) -> (CustomResourceDefinitionNames, Option<(&'static str, String)>) {
    let (mut accepted, mut conflict) = (before.clone(), None);
    let in_use = |name: &String| format!("{name:?} is already in use");
    for (reason, name, accepted, taken) in [
        ("PluralConflict", &wanted.plural, &mut accepted.plural, &taken.resources),
        ("SingularConflict", &wanted.singular, &mut accepted.singular, &taken.resources),
    ] {
        if name != accepted && taken.contains(name) {
            conflict = Some((reason, in_use(name)));
        } else {
            accepted.clone_from(name);
        }
    }
    let is_free = |name: &&String| before.short_names.contains(name) || !taken.resources.contains(*name);
    let in_conflict: Vec<String> = wanted.short_names.iter().filter(|name| !is_free(name)).map(in_use).collect();
    match in_conflict.as_slice() {
        [] => accepted.short_names.clone_from(&wanted.short_names),
        [one] => conflict = Some(("ShortNamesConflict", one.clone())),
        several => conflict = Some(("ShortNamesConflict", format!("[{}]", several.join(", ")))),
    }
    for (reason, name, accepted) in [
        ("KindConflict", &wanted.kind, &mut accepted.kind),
        ("ListKindConflict", &wanted.list_kind, &mut accepted.list_kind),
    ] {
        if name != accepted && taken.kinds.contains(name) {
            conflict = Some((reason, in_use(name)));
        } else {
            accepted.clone_from(name);
        }
    }
    accepted.categories.clone_from(&wanted.categories);
    (accepted, conflict)
}

/// Whether certificates can be read from the text; an empty one stands for those of the system.
fn is_bundle(pem: &[u8]) -> bool {
    let mut certificates = CertificateDer::pem_slice_iter(pem).peekable();
    pem.is_empty() || (certificates.peek().is_some() && certificates.all(|certificate| certificate.is_ok()))
}

/// Whether the Kubernetes project has approved a definition in one of its groups: status, reason and message.
fn approval(group: &str, definition: &Definition) -> Option<(bool, &'static str, String)> {
    let is_protected =
        ["k8s.io", "kubernetes.io"].into_iter().any(|domain| group == domain || group.ends_with(&format!(".{domain}")));
    if !is_protected {
        return None;
    }
    let rules = "see https://github.com/kubernetes/enhancements/pull/1111";
    let approval = definition.meta().annotations.get(APPROVAL).map_or("", String::as_str);
    let is_url = approval.split_once("://").is_some_and(|(scheme, rest)| {
        !scheme.is_empty() && scheme.chars().all(|letter| letter.is_ascii_alphanumeric()) && !rest.starts_with('/')
    });
    Some(match approval {
        "" => {
            let message = format!("protected groups must have approval annotation {APPROVAL:?}, {rules}");
            (false, "MissingAnnotation", message)
        }
        _ if approval.starts_with("unapproved") => {
            (false, "UnapprovedAnnotation", format!("not approved: {approval:?}"))
        }
        _ if is_url => (true, "ApprovedAnnotation", format!("approved in {approval}")),
        _ => {
            let message = format!(
                "protected groups must have approval annotation {APPROVAL:?} with either a URL or a reason starting with \
                 \"unapproved\", {rules}"
            );
            (false, "InvalidAnnotation", message)
        }
    })
}
