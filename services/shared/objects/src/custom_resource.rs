//! Custom resources as their CustomResourceDefinition describes them.

use proto::{
    k8s::apiextensions::v1::{
        CustomResourceDefinition, CustomResourceDefinitionNames, CustomResourceDefinitionVersion,
    },
    schema::{Resource, Subresource},
};

pub use crate::condition::ESTABLISHED;

const VERBS: &[&str] = &["create", "delete", "deletecollection", "get", "list", "patch", "update", "watch"];
const SUBRESOURCE_VERBS: &[&str] = &["get", "patch", "update"];

/// Whether objects of the definition can be created.
pub fn is_established(definition: &CustomResourceDefinition) -> bool {
    let conditions = definition.status.iter().flat_map(|status| &status.conditions);
    conditions.into_iter().any(|condition| condition.r#type == ESTABLISHED && condition.status == "True")
}

/// The resource in each version that is served, under the accepted names; none unless the definition is established.
pub fn served(definition: &CustomResourceDefinition) -> Vec<Resource> {
    let names = definition.status.as_ref().and_then(|status| status.accepted_names.as_ref());
    match names {
        Some(names) if is_established(definition) => resources(definition, names),
        _ => Vec::new(),
    }
}

/// As [`served`], under the requested names: what the definition will add once it is established.
pub fn requested(definition: &CustomResourceDefinition) -> Vec<Resource> {
    let names = definition.spec.as_ref().and_then(|spec| spec.names.clone()).unwrap_or_default();
    let singular = if names.singular.is_empty() { names.kind.to_lowercase() } else { names.singular.clone() };
    resources(definition, &CustomResourceDefinitionNames { singular, ..names })
}

fn resources(definition: &CustomResourceDefinition, names: &CustomResourceDefinitionNames) -> Vec<Resource> {
    let Some(spec) = &definition.spec else { return Vec::new() };
    let resource = |version: &CustomResourceDefinitionVersion| Resource {
        group: spec.group.clone(),
        version: version.name.clone(),
        kind: names.kind.clone(),
        plural: names.plural.clone(),
        singular: names.singular.clone(),
        namespaced: spec.scope == "Namespaced",
        short_names: names.short_names.clone(),
        categories: names.categories.clone(),
        verbs: owned(VERBS),
        subresources: subresources(version),
    };
    spec.versions.iter().filter(|version| version.served).map(resource).collect()
}

fn subresources(version: &CustomResourceDefinitionVersion) -> Vec<Subresource> {
    let subresource =
        |name: &str| Subresource { name: name.to_owned(), verbs: owned(SUBRESOURCE_VERBS), ..Subresource::default() };
    let declared = version.subresources.as_ref();
    let status = declared.and_then(|declared| declared.status.as_ref()).map(|_| subresource("status"));
    let scale = declared.and_then(|declared| declared.scale.as_ref()).map(|_| Subresource {
        group: "autoscaling".to_owned(),
        version: "v1".to_owned(),
        kind: "Scale".to_owned(),
        ..subresource("scale")
    });
    status.into_iter().chain(scale).collect()
}

fn owned(words: &[&str]) -> Vec<String> {
    words.iter().map(|word| (*word).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use proto::k8s::apiextensions::v1::{
        CustomResourceDefinitionCondition, CustomResourceDefinitionSpec, CustomResourceDefinitionStatus,
        CustomResourceSubresources,
    };

    use super::*;

    #[test]
    fn a_resource_is_served_under_its_accepted_names_once_it_is_established() {
        let names = |plural: &str| CustomResourceDefinitionNames {
            plural: plural.into(),
            kind: "Widget".into(),
            ..Default::default()
        };
        let version = |name: &str, served| CustomResourceDefinitionVersion {
            name: name.into(),
            served,
            subresources: Some(CustomResourceSubresources { scale: Some(Default::default()), status: None }),
            ..Default::default()
        };
        let mut definition = CustomResourceDefinition {
            spec: Some(CustomResourceDefinitionSpec {
                group: "example.com".into(),
                names: Some(names("requested")),
                versions: vec![version("v1", true), version("v0", false)],
                ..Default::default()
            }),
            status: Some(CustomResourceDefinitionStatus {
                accepted_names: Some(names("accepted")),
                ..Default::default()
            }),
            ..Default::default()
        };
        assert_eq!(served(&definition), []);
        let established = CustomResourceDefinitionCondition {
            r#type: ESTABLISHED.into(),
            status: "True".into(),
            ..Default::default()
        };
        definition.status.as_mut().unwrap().conditions.push(established);
        let served = served(&definition);
        assert_eq!((served.len(), served[0].plural.as_str(), served[0].version.as_str()), (1, "accepted", "v1"));
        assert_eq!(served[0].subresources[0].kind, "Scale");
        let requested = requested(&definition);
        assert_eq!((requested[0].plural.as_str(), requested[0].singular.as_str()), ("requested", "widget"));
    }
}
