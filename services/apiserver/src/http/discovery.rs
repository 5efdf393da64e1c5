//! API discovery: one aggregated document, or the legacy lists. `/version` and `/` too.
//!
//! Generated from the resource options in the protobuf schema.

use std::collections::BTreeSet;

use apiserver_kinds::{Catalog, custom::version_order};
use apiserver_request::CUSTOM_ARM;
use base64::{Engine, engine::general_purpose::STANDARD};
use proto::{codec::ResourceInfo, schema::Resource};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::path::is_served;
use crate::{VERSION_MAJOR, VERSION_MINOR, git_version};

/// Paths of no resource.
const ROOT_PATHS: [&str; 10] = [
    "/.well-known/openid-configuration",
    "/apis",
    "/healthz",
    "/livez",
    "/metrics",
    "/metrics/slis",
    "/openapi/v3",
    "/openid/v1/jwks",
    "/readyz",
    "/version",
];

/// A group with its versions, the preferred one first.
struct Group {
    name: &'static str,
    versions: Vec<Version>,
}

struct Version {
    name: &'static str,
    /// By name.
    resources: Vec<&'static ResourceInfo>,
}

/// All API groups: core first, the others in the order of the schema.
pub struct Discovery {
    groups: Vec<Group>,
}

impl Discovery {
    pub fn of(resources: impl Iterator<Item = &'static ResourceInfo>) -> Self {
        let mut groups: Vec<Group> = Vec::new();
        for info in resources {
            let resource = &info.resource;
            let at = groups.iter().position(|group| group.name == resource.group).unwrap_or_else(|| {
                groups.push(Group { name: &resource.group, versions: Vec::new() });
                groups.len() - 1
            });
            let versions = &mut groups[at].versions;
            match versions.iter_mut().find(|version| version.name == resource.version) {
                Some(version) => version.resources.push(info),
                None => versions.push(Version { name: &resource.version, resources: vec![info] }),
            }
        }
        for group in &mut groups {
            group.versions.sort_by_key(|version| version_order(version.name));
            group.versions.iter_mut().for_each(|version| version.resources.sort_by_key(|info| &info.resource.plural));
        }
        Self { groups }
    }

    /// `/apis`: every group but core.
    pub fn legacy_groups(&self) -> Value {
        let named = self.groups.iter().filter(|group| !group.name.is_empty());
        let groups: Vec<Value> = named.map(api_group).collect();
        json!({ "kind": "APIGroupList", "apiVersion": "v1", "groups": groups })
    }

    /// `/apis/apps`; `None` for an unknown group.
    pub fn legacy_group(&self, name: &str) -> Option<Value> {
        let group = self.groups.iter().find(|group| group.name == name && !name.is_empty())?;
        let mut value = json!({ "kind": "APIGroup", "apiVersion": "v1" });
        value.as_object_mut()?.extend(api_group(group).as_object()?.clone());
        Some(value)
    }

    /// `/api/v1`, `/apis/apps/v1`; `None` for an unknown version.
    pub fn legacy_resources(&self, group: &str, version: &str, catalog: &Catalog) -> Option<Value> {
        let group = self.groups.iter().find(|candidate| candidate.name == group)?;
        let found = group.versions.iter().find(|candidate| candidate.name == version)?;
        let mut resources = Vec::new();
        for info in &found.resources {
            let resource = &info.resource;
            let mut entry = legacy_resource(resource);
            if let Some(registered) = catalog.of(info) {
                entry["storageVersionHash"] = storage_version_hash(&registered.stored.resource).into();
            }
            resources.push(entry);
            resources.extend(subresources(resource).map(|subresource| subresource.legacy(resource)));
        }
        let name = group_version(group.name, version);
        // The core group's list is older than the field `apiVersion`.
        Some(match group.name {
            "" => json!({ "kind": "APIResourceList", "groupVersion": name, "resources": resources }),
            _ => json!({ "kind": "APIResourceList", "apiVersion": "v1", "groupVersion": name, "resources": resources }),
        })
    }

    /// `/api` (core) or `/apis` (all others) as one `APIGroupDiscoveryList`.
    pub fn aggregated(&self, core: bool, version: &str) -> Value {
        let groups = self.groups.iter().filter(|group| group.name.is_empty() == core);
        let items: Vec<Value> = groups.map(aggregated_group).collect();
        json!({
            "kind": "APIGroupDiscoveryList",
            "apiVersion": format!("apidiscovery.k8s.io/{version}"),
            "metadata": {},
            "items": items,
        })
    }

    /// `/`: all paths without parameters.
    pub fn root_paths(&self) -> Value {
        let mut paths: BTreeSet<String> = ROOT_PATHS.map(String::from).into();
        for group in &self.groups {
            let base = if group.name.is_empty() { "/api".to_owned() } else { format!("/apis/{}", group.name) };
            paths.extend(group.versions.iter().map(|version| format!("{base}/{}", version.name)));
            paths.insert(base);
        }
        json!({ "paths": paths })
    }
}

/// `/api`: the core group's versions.
pub fn core_versions(server_address: &str) -> Value {
    json!({
        "kind": "APIVersions",
        "versions": ["v1"],
        "serverAddressByClientCIDRs": [{ "clientCIDR": "0.0.0.0/0", "serverAddress": server_address }],
    })
}

/// `/version`
pub fn version() -> Value {
    // As Go and the label `kubernetes.io/arch` name it.
    let architecture = match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    };
    json!({
        "major": VERSION_MAJOR,
        "minor": VERSION_MINOR,
        "emulationMajor": VERSION_MAJOR,
        "emulationMinor": VERSION_MINOR,
        "minCompatibilityMajor": VERSION_MAJOR,
        "minCompatibilityMinor": VERSION_MINOR,
        "gitVersion": git_version(),
        "gitCommit": "",
        "gitTreeState": "clean",
        "buildDate": "1970-01-01T00:00:00Z",
        "goVersion": "none",
        "compiler": "rustc",
        "platform": format!("{}/{architecture}", std::env::consts::OS),
    })
}

/// Changes when objects are stored in another version. Follows `StorageVersionHash`.
fn storage_version_hash(Resource { group, version, kind, .. }: &Resource) -> String {
    STANDARD.encode(&Sha256::digest(format!("{group}/{version}/{kind}"))[..8])
}

fn group_version(group: &str, version: &str) -> String {
    if group.is_empty() { version.to_owned() } else { format!("{group}/{version}") }
}

fn api_group(group: &Group) -> Value {
    let version =
        |version: &Version| json!({ "groupVersion": group_version(group.name, version.name), "version": version.name });
    let versions: Vec<Value> = group.versions.iter().map(version).collect();
    json!({ "name": group.name, "preferredVersion": versions.first(), "versions": versions })
}

fn legacy_resource(resource: &Resource) -> Value {
    let mut value = json!({
        "name": resource.plural,
        "singularName": resource.singular,
        "namespaced": resource.namespaced,
        "kind": resource.kind,
        "verbs": resource.verbs,
    });
    add_lists(&mut value, resource);
    value
}

fn add_lists(value: &mut Value, resource: &Resource) {
    if !resource.short_names.is_empty() {
        value["shortNames"] = json!(resource.short_names);
    }
    if !resource.categories.is_empty() {
        value["categories"] = json!(resource.categories);
    }
}

pub struct Subresource<'a> {
    pub name: &'a str,
    pub group: &'a str,
    pub version: &'a str,
    pub kind: String,
    pub verbs: &'a [String],
}

/// The subresources that are served, each with the kind that is read and written there.
pub fn subresources(resource: &Resource) -> impl Iterator<Item = Subresource<'_>> {
    resource.subresources.iter().filter(|found| is_served(&found.name)).map(|found| {
        let (group, version) = match found.kind.as_str() {
            "" => (&resource.group, &resource.version),
            _ => (&found.group, &found.version),
        };
        Subresource {
            name: &found.name,
            group,
            version,
            kind: subresource_kind(&found.name, &found.kind, resource),
            verbs: &found.verbs,
        }
    })
}

/// Most subresources have the kind of their object.
fn subresource_kind(name: &str, declared: &str, resource: &Resource) -> String {
    match (name, declared) {
        (_, kind) if !kind.is_empty() => kind.to_owned(),
        ("binding", _) => "Binding".to_owned(),
        ("exec", _) => "PodExecOptions".to_owned(),
        ("attach", _) => "PodAttachOptions".to_owned(),
        ("portforward", _) => "PodPortForwardOptions".to_owned(),
        ("proxy", _) => format!("{}ProxyOptions", resource.kind),
        _ => resource.kind.clone(),
    }
}

impl Subresource<'_> {
    fn legacy(&self, resource: &Resource) -> Value {
        let mut value = json!({
            "name": format!("{}/{}", resource.plural, self.name),
            "singularName": "",
            "namespaced": resource.namespaced,
            "kind": self.kind,
            "verbs": self.verbs,
        });
        if (self.group, self.version) != (resource.group.as_str(), resource.version.as_str()) {
            (value["group"], value["version"]) = (self.group.into(), self.version.into());
        }
        value
    }
}

fn aggregated_group(group: &Group) -> Value {
    let version = |version: &Version| {
        let resources: Vec<Value> = version.resources.iter().map(|info| aggregated_resource(info)).collect();
        json!({ "version": version.name, "resources": resources, "freshness": "Current" })
    };
    let versions: Vec<Value> = group.versions.iter().map(version).collect();
    let metadata = if group.name.is_empty() { json!({}) } else { json!({ "name": group.name }) };
    json!({ "metadata": metadata, "versions": versions })
}

fn aggregated_resource(info: &ResourceInfo) -> Value {
    let resource = &info.resource;
    // Built-in resources leave out their own group and version.
    let response_kind = |group: &str, version: &str, kind: &str| {
        let is_implied = info.arm != CUSTOM_ARM && group == resource.group && version == resource.version;
        let (group, version) = if is_implied { ("", "") } else { (group, version) };
        json!({ "group": group, "version": version, "kind": kind })
    };
    let mut value = json!({
        "resource": resource.plural,
        "responseKind": response_kind(&resource.group, &resource.version, &resource.kind),
        "scope": if resource.namespaced { "Namespaced" } else { "Cluster" },
        "singularResource": resource.singular,
        "verbs": resource.verbs,
    });
    add_lists(&mut value, resource);
    let subresource = |found: Subresource<'_>| {
        json!({
            "subresource": found.name,
            "responseKind": response_kind(found.group, found.version, &found.kind),
            "verbs": found.verbs,
        })
    };
    let subresources: Vec<Value> = subresources(resource).map(subresource).collect();
    if !subresources.is_empty() {
        value["subresources"] = Value::Array(subresources);
    }
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_version_is_in_words_that_need_no_quotes() {
        let version = version();
        assert_eq!(version["goVersion"], "none");
        assert!(["linux/amd64", "linux/arm64"].contains(&version["platform"].as_str().unwrap()), "{version}");
    }
}
