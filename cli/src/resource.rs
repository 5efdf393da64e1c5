//! Parses resource arguments: `po`, `pods`, `Pod`, `deployments.apps`, `pods,svc`, `rc/web`, `all`.

use std::{cmp::Reverse, sync::LazyLock};

use anyhow::{Context as _, anyhow, bail};
use api_client::CUSTOM_ARM;
use proto::{
    Kind as _,
    codec::{ResourceInfo, schema, value_to_proto},
    k8s::autoscaling::v1::Scale,
    schema::Resource,
};
use serde_json::Value;

/// A resource type, with or without the name of an object.
#[derive(Clone)]
pub struct ResourceArgument {
    pub info: &'static ResourceInfo,
    /// None: all objects of the type.
    pub name: Option<String>,
}

/// All resource arguments of a command.
#[derive(Clone)]
pub struct Query {
    pub arguments: Vec<ResourceArgument>,
    /// Several types: tables prefix names with the type.
    pub is_mixed: bool,
}

/// The resources that a command can name: the built-in ones, and custom ones.
#[derive(Clone, Default)]
pub struct Resources {
    custom: Vec<&'static ResourceInfo>,
}

/// Finds a built-in resource by name: plural, singular, kind or short name, with or without `.version.group` or `.group`.
///
/// # Errors
/// If there is none; suggests a similar name.
pub fn lookup(word: &str) -> anyhow::Result<&'static ResourceInfo> {
    Resources::default().lookup(word)
}

/// Finds a built-in resource by apiVersion and kind.
pub fn of_kind(api_version: &str, kind: &str) -> Option<&'static ResourceInfo> {
    Resources::default().of_kind(api_version, kind)
}

/// The kind of the subresource `scale`, as if it were a resource.
pub fn scale() -> &'static ResourceInfo {
    static SCALE: LazyLock<ResourceInfo> = LazyLock::new(|| {
        let (group, version, kind) = ("autoscaling".to_owned(), "v1".to_owned(), Scale::KIND.to_owned());
        ResourceInfo {
            resource: Resource {
                group,
                version,
                kind,
                plural: "scales".to_owned(),
                namespaced: true,
                ..Default::default()
            },
            message: schema().message(Scale::MESSAGE).expect("the schema has all built-in kinds"),
            arm: Scale::ARM,
        }
    });
    &SCALE
}

impl Resources {
    /// Knows the kind of the subresource `scale` too.
    #[must_use]
    pub fn with_scale(mut self) -> Self {
        self.custom.push(scale());
        self
    }

    /// Adds custom resources. They live as long as the process, as the built-in ones do.
    pub fn add(&mut self, resources: impl IntoIterator<Item = Resource>) {
        for resource in resources {
            let is_known = |info: &&ResourceInfo| is_same(info, &resource) && info.resource.version == resource.version;
            if !self.all().any(|info| is_known(&info)) {
                let message = schema().custom_object();
                self.custom.push(Box::leak(Box::new(ResourceInfo { resource, message, arm: CUSTOM_ARM })));
            }
        }
    }

    /// The built-in ones first: they have precedence.
    pub fn all(&self) -> impl Iterator<Item = &'static ResourceInfo> {
        schema().resources().iter().chain(self.custom.iter().copied())
    }

    /// By apiVersion and kind.
    pub fn of_kind(&self, api_version: &str, kind: &str) -> Option<&'static ResourceInfo> {
        self.all().find(|info| info.resource.kind == kind && info.api_version() == api_version)
    }

    /// Parses resource arguments.
    pub fn query(&self, words: &[String]) -> anyhow::Result<Query> {
        let Some(first) = words.first() else {
            bail!("You must specify the type of resource, such as \"pods\" (see: stay api-resources)");
        };
        if words.iter().any(|word| word.contains('/')) {
            let mut arguments: Vec<ResourceArgument> = Vec::new();
            for word in words {
                let (kind, name) = word.split_once('/').ok_or_else(|| {
                    anyhow!("there is no need to specify a resource type as a separate argument when passing arguments in resource/name form (e.g. 'stay get resource/<resource_name>' instead of 'stay get resource resource/<resource_name>'")
                })?;
                if name.is_empty() || name.contains('/') {
                    bail!(
                        "arguments in resource/name form may not have more than one slash, and must have a name: {word:?}"
                    );
                }
                arguments.push(ResourceArgument { info: self.lookup(kind)?, name: Some(name.to_owned()) });
            }
            let is_mixed = arguments.iter().any(|one| !is_same(one.info, &arguments[0].info.resource));
            return Ok(Query { arguments, is_mixed });
        }
        let mut infos: Vec<&'static ResourceInfo> = Vec::new();
        for word in first.split(',').filter(|word| !word.is_empty()) {
            match self.category(word) {
                members if members.is_empty() => infos.push(self.lookup(word)?),
                members => infos.extend(members),
            }
        }
        let is_mixed = infos.len() > 1;
        let names = &words[1..];
        let arguments = infos.into_iter().flat_map(|info| match names {
            [] => vec![ResourceArgument { info, name: None }],
            names => names.iter().map(|name| ResourceArgument { info, name: Some(name.clone()) }).collect(),
        });
        Ok(Query { arguments: arguments.collect(), is_mixed })
    }

    /// By any of its names; see [`lookup`].
    pub fn lookup(&self, word: &str) -> anyhow::Result<&'static ResourceInfo> {
        let lower = word.to_lowercase();
        let (name, group) = lower.split_once('.').map_or((lower.as_str(), None), |(name, group)| (name, Some(group)));
        let in_group = |info: &&ResourceInfo| match group {
            None => true,
            Some(version_or_group) => {
                let resource = &info.resource;
                version_or_group == resource.group
                    || version_or_group.trim_end_matches('.')
                        == format!("{}.{}", resource.version, resource.group).trim_end_matches('.')
            }
        };
        let named = |info: &&ResourceInfo| names(info).any(|known| known == name);
        if let Some(found) = self.all().filter(in_group).find(named) {
            let versions = self.all().filter(in_group).filter(|info| is_same(info, &found.resource));
            return Ok(versions.max_by_key(|info| priority(&info.resource.version)).unwrap_or(found));
        }
        let all = self.all().flat_map(|info| names(info).collect::<Vec<_>>());
        match nearest(name, all) {
            Some(near) => bail!("the server doesn't have a resource type {word:?}: did you mean {near:?}?"),
            None => bail!("the server doesn't have a resource type {word:?}"),
        }
    }

    /// The resources of a category, by group and name; of several versions the preferred one.
    pub fn category(&self, word: &str) -> Vec<&'static ResourceInfo> {
        let is_member = |info: &&ResourceInfo| info.resource.categories.iter().any(|category| category == word);
        let mut members: Vec<&ResourceInfo> = self.all().filter(is_member).collect();
        members.sort_by_key(|info| {
            let resource = &info.resource;
            (resource.group.as_str(), resource.plural.as_str(), Reverse(priority(&resource.version)))
        });
        members.dedup_by(|one, other| is_same(one, &other.resource));
        members
    }
}

/// Whether both are versions of one resource.
pub fn is_same(one: &ResourceInfo, other: &Resource) -> bool {
    (&one.resource.group, &one.resource.plural) == (&other.group, &other.plural)
}

/// The order in which Kubernetes prefers versions, the best one last: v1alpha1, v1beta1, v1, v2.
pub fn priority(version: &str) -> impl Ord + use<> {
    let numbers = version.strip_prefix('v').and_then(|rest| {
        let (stage, at) = [("alpha", 1), ("beta", 2)]
            .into_iter()
            .find_map(|(word, stage)| Some((stage, rest.find(word)?)))
            .map_or((3, rest.len()), |found| found);
        let minor = rest[at..].trim_start_matches(|letter: char| letter.is_ascii_lowercase());
        let minor = if minor.is_empty() { Some(0) } else { minor.parse::<u32>().ok() };
        Some((stage, rest[..at].parse::<u32>().ok()?, minor?))
    });
    (numbers, Reverse(version.to_owned()))
}

/// All names of a resource, in lower case.
fn names(info: &ResourceInfo) -> impl Iterator<Item = String> {
    let resource = &info.resource;
    [resource.plural.clone(), resource.singular.clone(), resource.kind.to_lowercase()]
        .into_iter()
        .chain(resource.short_names.clone())
}

/// Decodes a part of an object, such as a pod template, by the full name of its message.
///
/// # Errors
/// If the value does not match the schema.
pub fn decode_part<T: prost::Message + Default>(message: &str, value: &Value) -> anyhow::Result<T> {
    let id = schema().message(message).with_context(|| format!("cannot find the schema for {message}"))?;
    Ok(T::decode(value_to_proto(id, value)?.bytes.as_slice())?)
}

/// `pod`, `deployment.apps`: the type in result lines.
pub fn line_name(info: &ResourceInfo) -> String {
    let kind = info.resource.kind.to_lowercase();
    if info.resource.group.is_empty() { kind } else { format!("{kind}.{}", info.resource.group) }
}

/// `pods`, `deployments.apps`: the resource in error messages.
pub fn qualified_name(info: &ResourceInfo) -> String {
    let plural = &info.resource.plural;
    if info.resource.group.is_empty() { plural.clone() } else { format!("{plural}.{}", info.resource.group) }
}

/// `Pod`, `Deployment.apps`: the kind in error messages.
pub fn qualified_kind(info: &ResourceInfo) -> String {
    let kind = &info.resource.kind;
    if info.resource.group.is_empty() { kind.clone() } else { format!("{kind}.{}", info.resource.group) }
}

/// The most similar known word, if it is close enough to be a typo.
pub fn nearest(word: &str, known: impl IntoIterator<Item = String>) -> Option<String> {
    let lower = word.to_lowercase();
    let scored = known.into_iter().map(|candidate| {
        let distance = strsim::damerau_levenshtein(&lower, &candidate.to_lowercase());
        (distance, candidate)
    });
    let distance_max = match word.len() {
        ..=4 => 1,
        5..=8 => 2,
        _ => 3,
    };
    scored.filter(|(distance, _)| *distance <= distance_max).min().map(|(_, candidate)| candidate)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    fn shown(text: &str) -> Vec<String> {
        let query = Resources::default().query(&words(text)).unwrap();
        query
            .arguments
            .iter()
            .map(|one| format!("{}/{}", line_name(one.info), one.name.as_deref().unwrap_or("*")))
            .collect()
    }

    #[test]
    fn resources_answer_to_all_their_names() {
        for word in ["po", "pod", "pods", "Pod", "pods.v1.", "PODS"] {
            assert_eq!(lookup(word).unwrap().resource.plural, "pods", "{word}");
        }
        for word in ["deploy", "deployments.apps", "deployments.v1.apps"] {
            assert_eq!(lookup(word).unwrap().resource.kind, "Deployment", "{word}");
        }
        assert_eq!(lookup("rc").unwrap().resource.plural, "replicationcontrollers");
        assert_eq!(lookup("events").unwrap().resource.group, "");
        assert_eq!(lookup("hpa").unwrap().resource.version, "v2");
        assert_eq!(lookup("hpa.v1.autoscaling").unwrap().resource.version, "v1");
    }

    #[test]
    fn stable_versions_are_preferred_to_newer_ones_that_are_not() {
        let mut versions = ["v1", "v2beta1", "v10", "v1alpha1", "v2", "foo", "v2beta2"];
        versions.sort_by_key(|version| priority(version));
        assert_eq!(versions, ["foo", "v1alpha1", "v2beta1", "v2beta2", "v1", "v2", "v10"]);
    }

    #[test]
    fn a_custom_resource_gives_way_to_a_built_in_one() {
        let resource = |group: &str, version: &str, plural: &str, kind: &str| Resource {
            group: group.into(),
            version: version.into(),
            plural: plural.into(),
            kind: kind.into(),
            short_names: vec!["ksvc".into()],
            categories: vec!["all".into()],
            ..Default::default()
        };
        let mut resources = Resources::default();
        resources.add([
            resource("serving.knative.dev", "v1beta1", "services", "Service"),
            resource("serving.knative.dev", "v1", "services", "Service"),
            resource("", "v1", "pods", "Pod"),
        ]);
        assert_eq!(resources.custom.len(), 2);
        assert_eq!(resources.lookup("svc").unwrap().resource.group, "");
        for word in ["ksvc", "services.serving.knative.dev", "service.v1.serving.knative.dev"] {
            let found = &resources.lookup(word).unwrap().resource;
            assert_eq!((found.group.as_str(), found.version.as_str()), ("serving.knative.dev", "v1"), "{word}");
        }
        let all = resources.query(&words("all")).unwrap().arguments;
        assert_eq!(all.iter().filter(|one| one.info.resource.plural == "services").count(), 2);
    }

    #[test]
    fn a_mistyped_resource_is_answered_with_a_near_one() {
        let message = lookup("pdos").err().unwrap().to_string();
        assert_eq!(message, r#"the server doesn't have a resource type "pdos": did you mean "pods"?"#);
        assert!(!lookup("zzzzzz").err().unwrap().to_string().contains("did you mean"));
    }

    #[test]
    fn both_forms_and_lists_are_understood() {
        assert_eq!(shown("pods"), ["pod/*"]);
        assert_eq!(shown("pod a b"), ["pod/a", "pod/b"]);
        assert_eq!(shown("rc/web svc/web"), ["replicationcontroller/web", "service/web"]);
        assert_eq!(shown("po,svc"), ["pod/*", "service/*"]);
        let is_wrong = |text| Resources::default().query(&words(text)).is_err();
        assert!(is_wrong("pods rc/web") && is_wrong("pods/") && is_wrong(""));
    }

    #[test]
    fn all_is_the_category_kubectl_users_know() {
        let all = shown("all");
        assert_eq!(&all[..3], ["pod/*", "replicationcontroller/*", "service/*"]);
        assert!(all.contains(&"deployment.apps/*".to_owned()));
    }
}
