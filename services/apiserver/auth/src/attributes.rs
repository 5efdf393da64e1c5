//! What a user wants to do, and how far an authorizer allows it.

use apiserver_request::{
    Target, protobuf_field,
    status_error::{Result, StatusError},
    verbs::Verb,
};
use objects::{
    rbac,
    selector::{Fields, Labels, Operator},
};
use proto::codec::ResourceInfo;

/// `spec.nodeName` in a Pod's message.
const POD_NODE_NAME: &[u32] = &[2, 10];

/// The attributes of a request that the rules look at.
#[derive(Clone, Copy, Debug, Default)]
pub struct Attributes<'a> {
    pub verb: &'a str,
    pub group: &'a str,
    pub version: &'a str,
    pub resource: &'a str,
    pub subresource: &'a str,
    pub namespace: &'a str,
    /// Empty if the request names no object. A list or watch names the one that its field selector requires.
    pub name: &'a str,
    /// The selectors of a request for several objects.
    pub fields: Option<&'a Fields>,
    pub labels: Option<&'a Labels>,
}

impl<'a> Attributes<'a> {
    /// A request for a Namespace itself is one in that namespace: roles there allow it.
    pub fn of(verb: Verb, target: &Target<'a>) -> Self {
        let resource = &target.resource.resource;
        let is_namespace = resource.group.is_empty() && resource.plural == "namespaces" && !target.name.is_empty();
        let is_in_it = is_namespace && !matches!(verb, Verb::Create | Verb::List | Verb::DeleteCollection);
        Self {
            verb: verb.as_str(),
            group: &resource.group,
            version: &resource.version,
            resource: &resource.plural,
            subresource: target.subresource,
            namespace: if is_in_it { target.name } else { target.namespace },
            name: target.name,
            fields: None,
            labels: None,
        }
    }

    pub(super) fn reads(&self) -> bool {
        matches!(self.verb, "get" | "list" | "watch")
    }

    /// Whether only objects with this value are selected.
    pub(super) fn selects_field(&self, path: &str, value: &str) -> bool {
        self.fields.is_some_and(|fields| fields.required(path) == Some(value))
    }

    /// Whether only objects with this label are selected.
    pub(super) fn selects_label(&self, key: &str, value: &str) -> bool {
        let requires = |requirement: &objects::selector::Requirement| {
            requirement.key == key
                && matches!(requirement.operator, Operator::Equals | Operator::In)
                && requirement.values == [value]
        };
        self.labels.is_some_and(|labels| labels.requirements().iter().any(requires))
    }

    /// The request as RBAC rules see it.
    pub fn as_rule_request(&self) -> rbac::Request<'a> {
        let Self { verb, group, resource, subresource, name, .. } = *self;
        rbac::Request::Resource { verb, group, resource, subresource, name }
    }
}

impl<'a> Action<'a> {
    /// The namespace, and the request as RBAC rules see it.
    pub fn as_rule_request(self) -> (&'a str, rbac::Request<'a>) {
        match self {
            Self::Resource(attributes) => (attributes.namespace, attributes.as_rule_request()),
            Self::Path { verb, path } => ("", rbac::Request::Path { verb, path }),
        }
    }
}

/// What somebody wants to do.
#[derive(Clone, Copy)]
pub enum Action<'a> {
    Resource(&'a Attributes<'a>),
    /// For a path that belongs to no resource: health, version, discovery, OpenAPI.
    Path {
        verb: &'a str,
        path: &'a str,
    },
}

/// What an authorized user may access.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Allow,
    /// Only pods that are bound to this node.
    AllowOnNode(String),
}

impl Decision {
    /// Checks the object itself; `raw` is its message.
    ///
    /// # Errors
    /// 403 for a pod of another node.
    pub fn check(&self, resource: &ResourceInfo, name: &str, raw: &[u8]) -> Result<()> {
        match self {
            Self::AllowOnNode(node) if protobuf_field::text(raw, POD_NODE_NAME) != node => {
                let why = format!("the pod is not bound to node {node:?}");
                Err(StatusError::forbidden(resource, name, &why))
            }
            _ => Ok(()),
        }
    }
}
