//! Decodes the target of gRPC requests.

use apiserver_request::{
    CUSTOM_ARM, Selection, Target,
    status_error::{Result, StatusError},
};
use apiserver_verbs::Api;
use prost::Message;
use proto::{codec::ResourceInfo, forestay::api::v1 as wire};

/// An owned [`Target`].
pub struct OwnedTarget {
    pub resource: &'static ResourceInfo,
    namespace: String,
    name: String,
    subresource: String,
}

impl OwnedTarget {
    pub fn target(&self) -> Target<'_> {
        Target { resource: self.resource, namespace: &self.namespace, name: &self.name, subresource: &self.subresource }
    }

    /// With all that was left out filled in.
    pub fn into_wire(self) -> wire::Target {
        let Self { resource: ResourceInfo { resource, .. }, namespace, name, subresource } = self;
        let (group, version) = (resource.group.clone(), resource.version.clone());
        wire::Target { group, version, resource: resource.plural.clone(), namespace, name, subresource }
    }

    /// Decodes a target.
    pub fn read(api: &Api, target: Option<wire::Target>) -> Result<Self> {
        let target = target.ok_or_else(|| {
            StatusError::bad_request("target is required: specify the group, resource, namespace and name")
        })?;
        let resource = find(api, &target)?;
        let namespace = if resource.resource.namespaced { target.namespace } else { String::new() };
        Ok(Self { resource, namespace, name: target.name, subresource: target.subresource })
    }

    /// Decodes a target that must name one object.
    pub fn one(api: &Api, target: Option<wire::Target>) -> Result<Self> {
        let named = Self::read(api, target)?;
        if named.name.is_empty() {
            return Err(StatusError::bad_request("target.name is required"));
        }
        Ok(named)
    }

    /// Decodes the target of a write. Missing fields are taken from the object.
    pub fn of_write(api: &Api, target: Option<wire::Target>, object: &proto::Object) -> Result<Self> {
        let target = target.unwrap_or_default();
        // Without a version in the target, that of the object is used.
        let own = api.resource_of(object).filter(|own| {
            let own = &own.resource;
            let is_same = (&own.group, &own.plural) == (&target.group, &target.resource);
            target.resource.is_empty() || (is_same && target.version.is_empty())
        });
        let resource = match own {
            Some(own) => own,
            None if target.resource.is_empty() => {
                let message = "cannot determine the resource for the object's kind: set target.resource";
                return Err(StatusError::bad_request(message));
            }
            None => find(api, &target)?,
        };
        let expected = api.kind_of(resource, &target.subresource).ok_or_else(StatusError::unknown_resource)?;
        let is_other_kind = expected.arm == CUSTOM_ARM && object.kind != expected.kind;
        if object.arm != expected.arm || is_other_kind {
            return Err(StatusError::bad_request(format!(
                "resource {} expects a {}, but the request contains {:?} (field {})",
                resource.resource.plural, expected.kind, object.kind, object.arm
            )));
        }
        let mut named =
            Self { resource, namespace: target.namespace, name: target.name, subresource: target.subresource };
        if !resource.resource.namespaced {
            named.namespace.clear();
        } else if named.namespace.is_empty() {
            named.namespace = metadata(object)?.namespace;
        }
        Ok(named)
    }

    /// As [`Self::of_write`], for an object that exists: the request is authorized for its name.
    pub fn of_update(api: &Api, target: Option<wire::Target>, object: &proto::Object) -> Result<Self> {
        let mut named = Self::of_write(api, target, object)?;
        if named.name.is_empty() {
            named.name = metadata(object)?.name;
        }
        Ok(named)
    }
}

/// The target of an update, for a method that implies a subresource.
pub fn with_subresource(target: Option<wire::Target>, subresource: Option<&str>) -> Option<wire::Target> {
    match subresource {
        Some(name) => Some(wire::Target { subresource: name.to_owned(), ..target.unwrap_or_default() }),
        None => target,
    }
}

/// Any object, of which only the names are decoded: its request is not authorized yet.
#[derive(Message)]
struct NamedObject {
    #[prost(message, optional, tag = "1")]
    metadata: Option<Names>,
}

#[derive(Message)]
struct Names {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "3")]
    namespace: String,
}

fn metadata(object: &proto::Object) -> Result<Names> {
    let named = NamedObject::decode(object.raw.as_ref());
    let named = named.map_err(|error| StatusError::bad_request(format!("cannot decode the object: {error}")))?;
    Ok(named.metadata.unwrap_or_default())
}

/// Finds the resource of a target.
fn find(api: &Api, target: &wire::Target) -> Result<&'static ResourceInfo> {
    let wire::Target { group, version, resource: plural, .. } = target;
    // Clients of 0.2 name no version, and cannot decode the newer one.
    let chosen = if version.is_empty() && group == "metrics.k8s.io" { "v1beta1" } else { version.as_str() };
    api.resource(group, chosen, plural).ok_or_else(|| {
        let parts = [plural.as_str(), version, group];
        let shown = parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(".");
        StatusError::new(
            404,
            "NotFound",
            format!("the server has no resource {shown:?}: use a plural name, such as \"pods\"; for a custom resource, first create the CRD in a separate request"),
        )
    })
}

pub fn selection(selection: Option<wire::Selection>) -> Selection {
    let selection = selection.unwrap_or_default();
    Selection { labels: selection.labels, fields: selection.fields }
}
