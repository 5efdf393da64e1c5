//! Service accounts, roles, role bindings and requests for certificates.

use std::collections::BTreeMap;

use model::table::span;
use process_runtime::tls::{AlternativeName, CertificateRequest};
use proto::{
    Kind as _,
    k8s::{
        certificates::v1::CertificateSigningRequest,
        core::v1::ServiceAccount,
        meta::v1::ObjectMeta,
        rbac::v1::{ClusterRole, ClusterRoleBinding, PolicyRule, Role, RoleBinding, RoleRef, Subject},
    },
};

use super::{head_and_labels, joined, labels, timestamp};
use crate::output::description::Description;

pub fn service_account(description: &mut Description, account: &ServiceAccount) {
    head_and_labels(description, account.meta());
    let secrets = account.image_pull_secrets.iter().map(|secret| secret.name.clone());
    description.values(0, "Image pull secrets", secrets);
}

pub fn role(description: &mut Description, role: &Role) {
    rules(description, &role.metadata.clone().unwrap_or_default(), &role.rules);
}

pub fn cluster_role(description: &mut Description, role: &ClusterRole) {
    rules(description, &role.metadata.clone().unwrap_or_default(), &role.rules);
}

fn rules(description: &mut Description, meta: &ObjectMeta, rules: &[PolicyRule]) {
    description.field(0, "Name", &meta.name);
    labels(description, meta);
    description.heading(0, "PolicyRule");
    description.titles(1, &["Resources", "Non-Resource URLs", "Resource Names", "Verbs"]);
    for row in rule_rows(rules) {
        description.line(1, row);
    }
}

/// Resource, URL, name and verbs of all that the rules allow.
pub fn rule_rows(rules: &[PolicyRule]) -> Vec<[String; 4]> {
    let mut grants = grants(rules);
    // kubectl's order: by verbs first.
    grants.sort_by_cached_key(|grant| {
        let Grant { group, resource, url, name, verbs } = grant;
        format!("[{}],[{group}],[{resource}],[{name}],[{url}]", verbs.join(" "))
    });
    let row = |grant: &Grant<'_>| {
        [grant.place(), format!("[{}]", grant.url), format!("[{}]", grant.name), format!("[{}]", grant.verbs.join(" "))]
    };
    grants.iter().map(row).collect()
}

/// What is allowed with one resource or URL.
struct Grant<'a> {
    group: &'a str,
    resource: &'a str,
    url: &'a str,
    /// The only object that it holds for, if any.
    name: &'a str,
    verbs: Vec<&'a str>,
}

impl Grant<'_> {
    /// `deployments.apps/scale`
    fn place(&self) -> String {
        let (resource, subresource) = match self.resource.split_once('/') {
            Some((resource, subresource)) => (resource, format!("/{subresource}")),
            None => (self.resource, String::new()),
        };
        let group = if self.group.is_empty() { String::new() } else { format!(".{}", self.group) };
        format!("{resource}{group}{subresource}")
    }
}

/// One grant per resource, and one per URL and verb.
fn grants(rules: &[PolicyRule]) -> Vec<Grant<'_>> {
    let mut resources: BTreeMap<(&str, &str, &str), Vec<&str>> = BTreeMap::new();
    let mut grants = Vec::new();
    for rule in rules {
        let names = if rule.resource_names.is_empty() { vec![""] } else { texts(&rule.resource_names) };
        for group in &rule.api_groups {
            for resource in &rule.resources {
                for name in &names {
                    let verbs = resources.entry((group, resource, name)).or_default();
                    let new: Vec<&str> = texts(&rule.verbs).into_iter().filter(|verb| !verbs.contains(verb)).collect();
                    verbs.extend(new);
                }
            }
        }
        for url in &rule.non_resource_urls {
            let one = |verb| Grant { group: "", resource: "", url, name: "", verbs: vec![verb] };
            grants.extend(texts(&rule.verbs).into_iter().map(one));
        }
    }
    let of_resource = |((group, resource, name), verbs)| Grant { group, resource, url: "", name, verbs };
    grants.extend(resources.into_iter().map(of_resource));
    grants
}

fn texts(texts: &[String]) -> Vec<&str> {
    texts.iter().map(String::as_str).collect()
}

pub fn role_binding(description: &mut Description, binding: &RoleBinding) {
    let meta = binding.metadata.clone().unwrap_or_default();
    subjects(description, &meta, binding.role_ref.as_ref(), &binding.subjects);
}

pub fn cluster_role_binding(description: &mut Description, binding: &ClusterRoleBinding) {
    let meta = binding.metadata.clone().unwrap_or_default();
    subjects(description, &meta, binding.role_ref.as_ref(), &binding.subjects);
}

fn subjects(description: &mut Description, meta: &ObjectMeta, role: Option<&RoleRef>, subjects: &[Subject]) {
    let role = role.cloned().unwrap_or_default();
    description.field(0, "Name", &meta.name);
    labels(description, meta);
    description.heading(0, "Role");
    description.field(1, "Kind", &role.kind);
    description.field(1, "Name", &role.name);
    description.heading(0, "Subjects");
    description.titles(1, &["Kind", "Name", "Namespace"]);
    for subject in subjects {
        description.line(1, [&subject.kind, &subject.name, &subject.namespace]);
    }
}

pub fn certificate_request(description: &mut Description, request: &CertificateSigningRequest) {
    let meta = request.metadata.clone().unwrap_or_default();
    let spec = request.spec.clone().unwrap_or_default();
    description.field(0, "Name", &meta.name);
    description.field(0, "Labels", joined(&meta.labels));
    description.field(0, "Annotations", joined(&meta.annotations));
    description.field(0, "CreationTimestamp", timestamp(meta.creation_timestamp.as_ref()));
    description.field(0, "Requesting User", &spec.username);
    description.field(0, "Signer", &spec.signer_name);
    if let Some(seconds) = spec.expiration_seconds {
        description.field(0, "Requested Duration", span(i64::from(seconds)));
    }
    description.field(0, "Status", model::table::certificate_state(request));
    match CertificateRequest::parse(&spec.request) {
        Ok(parsed) => {
            subject(description, &parsed);
            alternative_names(description, &parsed);
        }
        Err(error) => description.field(0, "Invalid Request", error.to_string()),
    }
}

fn subject(description: &mut Description, request: &CertificateRequest) {
    description.heading(0, "Subject");
    description.field(1, "Common Name", request.common_names().join(", "));
    description.field(1, "Serial Number", request.serial_numbers().join(", "));
    for (title, values) in
        [("Organization", request.organizations()), ("Organizational Unit", request.organizational_units())]
    {
        if !values.is_empty() {
            description.values(1, title, values.to_vec());
        }
    }
}

fn alternative_names(description: &mut Description, request: &CertificateRequest) {
    let (mut domains, mut mails, mut uris, mut addresses) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
    for name in request.names() {
        match name {
            AlternativeName::Dns(domain) => domains.push(domain.clone()),
            AlternativeName::Email(mail) => mails.push(mail.clone()),
            AlternativeName::Uri(uri) => uris.push(uri.clone()),
            AlternativeName::Ip(address) => addresses.push(address.to_string()),
        }
    }
    if request.names().is_empty() {
        return;
    }
    description.heading(0, "Subject Alternative Names");
    for (title, values) in
        [("DNS Names", domains), ("Email Addresses", mails), ("URIs", uris), ("IP Addresses", addresses)]
    {
        if !values.is_empty() {
            description.values(1, title, values);
        }
    }
}
