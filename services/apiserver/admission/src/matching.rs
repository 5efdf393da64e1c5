//! Which requests a webhook or policy applies to: rules by operation and resource, and selectors of namespaces and objects.
//!
//! Prepared once per configuration. A request that matches nothing costs a few comparisons.

use apiserver_request::{Target, status_error::Result};
use objects::selector::{Error, Labels};
use proto::{
    codec::ResourceInfo,
    k8s::{
        admissionregistration::v1::{Rule, RuleWithOperations},
        core::v1::Namespace,
        meta::v1::LabelSelector,
    },
};

use crate::request::{AdmissionRequest, Caller, Operation, is_namespaces};

/// The rules and selectors of a webhook or policy.
pub(crate) struct Matching {
    rules: Vec<RuleWithOperations>,
    /// `matchPolicy: Equivalent`: rules also hold for the same resource in other versions.
    matches_equivalents: bool,
    namespaces: Labels,
    objects: Labels,
}

impl Matching {
    /// # Errors
    /// If a selector is invalid.
    pub fn new(
        rules: &[RuleWithOperations],
        match_policy: Option<&str>,
        namespaces: Option<&LabelSelector>,
        objects: Option<&LabelSelector>,
    ) -> Result<Self, Error> {
        // A missing selector selects everything here, as an empty one does.
        let labels =
            |selector: Option<&LabelSelector>| selector.map_or(Ok(Labels::everything()), |it| Labels::of(Some(it)));
        Ok(Self {
            rules: rules.to_vec(),
            matches_equivalents: match_policy != Some("Exact"),
            namespaces: labels(namespaces)?,
            objects: labels(objects)?,
        })
    }

    /// The resource in the version that the objects are wanted in; `None` if this does not apply to the request.
    ///
    /// # Errors
    /// 404 if the namespace, whose labels count, does not exist.
    pub async fn matches(&self, request: &AdmissionRequest<'_>) -> Result<Option<&'static ResourceInfo>> {
        let Some(resource) = self.resource(request) else { return Ok(None) };
        Ok(self.selects(request).await?.then_some(resource))
    }

    /// Whether a rule names the group, resource and subresource of a target, for any version and operation.
    pub fn may_match(&self, target: &Target<'_>) -> bool {
        self.rules
            .iter()
            .flat_map(|rule| &rule.rule)
            .any(|names| names_resource(names, target.resource, target.subresource))
    }

    /// Whether the selectors select the object and its namespace.
    ///
    /// # Errors
    /// 404 if the namespace, whose labels count, does not exist.
    pub async fn selects(&self, request: &AdmissionRequest<'_>) -> Result<bool> {
        if !self.objects.is_everything() && !request.metadata().any(|meta| self.objects.matches(&meta.labels)) {
            return Ok(false);
        }
        self.selects_namespace(request).await
    }

    /// The first resource that a rule names: as requested or, if no rule does, in another version.
    pub fn resource(&self, request: &AdmissionRequest<'_>) -> Option<&'static ResourceInfo> {
        let (caller, operation) = (&request.caller, request.operation);
        let requested = caller.target.resource;
        if self.rules.iter().any(|rule| is_meant(rule, operation, caller, requested)) {
            return Some(requested);
        }
        if !self.matches_equivalents {
            return None;
        }
        let equivalents = request.cluster.equivalents(requested);
        let mut found = self.rules.iter().flat_map(|rule| equivalents.iter().map(move |other| (rule, *other)));
        found.find(|(rule, other)| is_meant(rule, operation, caller, other)).map(|(_, other)| other)
    }

    async fn selects_namespace(&self, request: &AdmissionRequest<'_>) -> Result<bool> {
        if self.namespaces.is_everything() {
            return Ok(true);
        }
        let target = &request.caller.target;
        // A Namespace that is written has its new labels.
        if let Some(own) = request.object.filter(|_| is_namespaces(target.resource) && target.subresource.is_empty()) {
            return Ok(self.namespaces.matches(&own.meta().labels));
        }
        // Other resources without a namespace are never exempt.
        if request.caller.namespace().is_empty() {
            return Ok(true);
        }
        let namespace = request.cluster.namespace(&request.caller.state.staged, request.caller.namespace()).await?;
        Ok(self.namespaces.matches(labels_of(&namespace)))
    }
}

fn labels_of(namespace: &Namespace) -> &std::collections::BTreeMap<String, String> {
    &proto::Kind::meta(namespace).labels
}

/// Whether a rule names this resource. An empty list names nothing, and `*` everything.
fn is_meant(rule: &RuleWithOperations, operation: Operation, caller: &Caller<'_>, resource: &ResourceInfo) -> bool {
    let Some(names) = &rule.rule else { return false };
    let is_cluster_scoped = is_namespaces(resource) || caller.target.namespace.is_empty();
    let is_in_scope = match names.scope.as_deref() {
        Some("Namespaced") => !is_cluster_scoped,
        Some("Cluster") => is_cluster_scoped,
        _ => true,
    };
    is_in_scope
        && has(&rule.operations, operation.as_str())
        && has(&names.api_versions, &resource.resource.version)
        && names_resource(names, resource, caller.target.subresource)
}

fn names_resource(names: &Rule, resource: &ResourceInfo, requested_subresource: &str) -> bool {
    let resource = &resource.resource;
    // The collection `bindings` must not be a way around a rule for the subresource.
    let is_binding = resource.group.is_empty() && resource.plural == "bindings";
    let is_named = |wanted: &String| {
        let (plural, subresource) = wanted.split_once('/').unwrap_or((wanted, ""));
        let names =
            |name: &str, part: &str| (plural == "*" || plural == name) && (subresource == "*" || subresource == part);
        names(&resource.plural, requested_subresource) || (is_binding && names("pods", "binding"))
    };
    has(&names.api_groups, &resource.group) && names.resources.iter().any(is_named)
}

fn has(wanted: &[String], value: &str) -> bool {
    wanted.iter().any(|wanted| wanted == "*" || wanted == value)
}
