//! Which verbs each resource and subresource has. Pure.
//!
//! The table is the option `k8s.message` of each kind in `proto/`, or the definition of a custom resource; discovery shows it.
//! Every verb asks it first, so that a right to a subresource never reaches the object, whatever the protocol.

use proto::codec::ResourceInfo;

use crate::{
    Target,
    status_error::{Result, StatusError},
};

/// Subresources that are connections to a pod, service or node. They last as long as their clients want, and have no object.
pub const CONNECTIONS: [&str; 5] = ["attach", "exec", "log", "portforward", "proxy"];

/// Whether this is the resource of that group ("" for core) and plural. A plural alone may be that of a custom resource.
pub fn is_resource(info: &ResourceInfo, group: &str, plural: &str) -> bool {
    info.resource.group == group && info.resource.plural == plural
}

impl Target<'_> {
    /// # Errors
    /// 404 for an unknown subresource, 405 if the resource or subresource lacks the verb.
    pub fn check_verb(&self, verb: Verb) -> Result<()> {
        let resource = &self.resource.resource;
        let verbs = if self.subresource.is_empty() {
            &resource.verbs
        } else {
            let found = resource.subresources.iter().find(|found| found.name == self.subresource);
            &found.ok_or_else(StatusError::unknown_resource)?.verbs
        };
        match verbs.iter().any(|served| served == verb.as_str()) {
            true => Ok(()),
            false => Err(StatusError::method_not_supported(self.resource, verb.as_str())),
        }
    }

    /// As [`Self::check_verb`], for a verb that reads or writes objects.
    ///
    /// # Errors
    /// Also 405 for a connection.
    pub fn check_object_verb(&self, verb: Verb) -> Result<()> {
        self.check_verb(verb)?;
        match CONNECTIONS.contains(&self.subresource) {
            true => Err(StatusError::method_not_supported(self.resource, verb.as_str())),
            false => Ok(()),
        }
    }
}

/// An API verb.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    Get,
    List,
    Watch,
    Create,
    Update,
    Patch,
    Delete,
    DeleteCollection,
}

impl Verb {
    pub const ALL: [Self; 8] = [
        Self::Get,
        Self::List,
        Self::Watch,
        Self::Create,
        Self::Update,
        Self::Patch,
        Self::Delete,
        Self::DeleteCollection,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::List => "list",
            Self::Watch => "watch",
            Self::Create => "create",
            Self::Update => "update",
            Self::Patch => "patch",
            Self::Delete => "delete",
            Self::DeleteCollection => "deletecollection",
        }
    }
}
