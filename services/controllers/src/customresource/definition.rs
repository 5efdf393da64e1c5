//! [`Definition`]: what this controller keeps of a CustomResourceDefinition.

use api_client::{Entry, Error};
use proto::{
    Kind, Object,
    k8s::{
        apiextensions::v1::{CustomResourceDefinition, CustomResourceDefinitionSpec, CustomResourceDefinitionStatus},
        meta::v1::ObjectMeta,
    },
};

/// The approval of definitions in the groups of the Kubernetes project.
pub const APPROVAL: &str = "api-approved.kubernetes.io";

/// A CustomResourceDefinition without schemas and columns, which can take megabytes. It is never written back.
#[derive(Clone, Debug, PartialEq)]
pub struct Definition(CustomResourceDefinition);

impl Definition {
    pub fn new(mut definition: CustomResourceDefinition) -> Self {
        for version in definition.spec.iter_mut().flat_map(|spec| &mut spec.versions) {
            version.schema = None;
            version.additional_printer_columns = Vec::new();
        }
        let meta = definition.meta_mut();
        meta.managed_fields = Vec::new();
        // Another one has the whole definition as it was applied.
        meta.annotations.retain(|key, _| key == APPROVAL);
        Self(definition)
    }

    pub fn meta(&self) -> &ObjectMeta {
        Kind::meta(&self.0)
    }

    pub fn spec(&self) -> CustomResourceDefinitionSpec {
        self.0.spec.clone().unwrap_or_default()
    }

    pub fn status(&self) -> CustomResourceDefinitionStatus {
        self.0.status.clone().unwrap_or_default()
    }

    /// "example.com"
    pub fn group(&self) -> &str {
        self.0.spec.as_ref().map_or("", |spec| &spec.group)
    }

    pub fn is_established(&self) -> bool {
        objects::custom_resource::is_established(&self.0)
    }
}

impl Entry for Definition {
    fn read(object: &Object) -> Result<Self, Error> {
        Ok(Self::new(object.decode_as()?))
    }

    fn meta(&self) -> &ObjectMeta {
        Kind::meta(&self.0)
    }
}
