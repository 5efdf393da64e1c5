//! OpenAPI documents, generated from the protobuf schema and from the definitions of custom resources: v3 with a document per
//! group and version, v2 in JSON and protobuf.
//!
//! kubectl reads from them which fields exist, how patches merge lists, what the server validates, and what `explain` shows.
//! Terraform and the generators of client libraries read v2.

mod custom;
mod defaults;
mod discovery;
mod document;
mod operations;
mod parameters;
mod published;
mod required;
mod schemas;
#[cfg(test)]
mod tests;
mod unions;
mod v2;
mod v2_protobuf;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::OnceLock,
};

use proto::codec::{ResourceInfo, schema};
use serde_json::{Value, json};

use self::{
    custom::{CustomKind, Version},
    document::Writer,
    operations::SchemaNames,
    schemas::Definition,
};
pub use self::{
    document::{Document, tagged_response},
    published::Published,
};

const TITLE: &str = "Forestay, a Kubernetes API";

/// A document of v3, which is also a part of v2.
struct Section {
    /// Below `/openapi/v3/`: "apis/apps/v1".
    path: String,
    /// The kind that a client gets at the path itself; `None` for text, and beside custom resources.
    discovery: Option<&'static str>,
    resources: Vec<&'static ResourceInfo>,
    custom: Vec<CustomKind>,
}

/// The documents of v3 that describe built-in resources alone, by their path below `/openapi/v3/`. Generated at first use.
fn built_in() -> &'static BTreeMap<String, Document> {
    static DOCUMENTS: OnceLock<BTreeMap<String, Document>> = OnceLock::new();
    DOCUMENTS.get_or_init(|| sections().iter().map(|section| (section.path.clone(), section.document())).collect())
}

/// The sections of the built-in resources.
fn sections() -> Vec<Section> {
    let mut sections: BTreeMap<String, Section> = BTreeMap::new();
    let mut add = |path: String, discovery, info: Option<&'static ResourceInfo>| {
        let discovery = Some(discovery).filter(|kind: &&str| !kind.is_empty());
        let section = sections.entry(path.clone());
        let section = section.or_insert_with(|| Section { path, discovery, resources: Vec::new(), custom: Vec::new() });
        section.resources.extend(info);
    };
    add("api".to_owned(), "APIVersions", None);
    add("apis".to_owned(), "APIGroupList", None);
    add("version".to_owned(), schemas::VERSION, None);
    for (path, ..) in discovery::ISSUER {
        add(path.to_owned(), "", None);
    }
    for info in schema().resources() {
        let (group, version) = (&info.resource.group, &info.resource.version);
        if group.is_empty() {
            add(format!("api/{version}"), "APIResourceList", Some(info));
        } else {
            add(format!("apis/{group}"), "APIGroup", None);
            add(format!("apis/{group}/{version}"), "APIResourceList", Some(info));
        }
    }
    sections.into_values().collect()
}

impl Section {
    fn document(&self) -> Document {
        let mut document = Writer::new();
        document.write("{\"openapi\":\"3.0.0\",");
        document.write(format!("\"info\":{},", info()));
        document.object("paths", self.path_items());
        document.write(",\"components\":{");
        let schemas = self.schemas(Version::V3);
        let render = |name, found| self.with_own_kinds(schemas::render(name, found));
        if !schemas.is_empty() {
            document.object("schemas", schemas.iter().map(|(name, found)| (name, render(name.as_str(), found))));
            document.write(",");
        }
        document.write(format!("\"securitySchemes\":{}}}}}", security()));
        document.finish()
    }

    /// `DeleteOptions` and `WatchEvent` are kinds of every group. A document names the core group and its own.
    fn with_own_kinds(&self, mut schema: Value) -> Value {
        if let Some(Value::Array(kinds)) = schema.get_mut("x-kubernetes-group-version-kind")
            && kinds.len() > 1
        {
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            let is_own =
                |kind: &Value| self.path == format!("apis/{}/{}", text(&kind["group"]), text(&kind["version"]));
            kinds.retain(|kind| kind["group"] == "" || is_own(kind));
        }
        schema
    }

    /// The paths, and the operations at each.
    fn path_items(&self) -> Vec<(String, Value)> {
        let mut items = Vec::from_iter(discovery::path_item(&self.path, self.discovery));
        let built_in = self.resources.iter();
        items.extend(built_in.flat_map(|info| operations::of_resource(info, &SchemaNames::of(info.message))));
        items.extend(self.custom.iter().flat_map(|kind| operations::of_resource(kind.info, &kind.names())));
        items
    }

    /// The schemas that the operations need, by name.
    fn schemas(&self, version: Version) -> BTreeMap<String, Definition> {
        let mut messages = BTreeSet::new();
        let mut named = BTreeMap::new();
        if let Some(kind) = self.discovery {
            match schema().message(&format!("k8s.api.meta.v1.{kind}")) {
                Some(discovery) => schemas::collect(discovery, &mut messages),
                None => drop(named.insert(kind.to_owned(), Definition::Special)),
            }
        }
        for info in self.resources.iter().copied().chain(self.custom.iter().map(|kind| kind.info)) {
            operations::messages(info).into_iter().for_each(|message| schemas::collect(message, &mut messages));
            if info.resource.verbs.iter().any(|verb| verb == "patch") {
                named.insert(schemas::PATCH.to_owned(), Definition::Special);
            }
        }
        named.extend(messages.into_iter().map(|message| (schemas::name(message), Definition::Message(message))));
        named.extend(self.custom.iter().flat_map(|kind| kind.definitions(version)));
        named
    }
}

fn info() -> Value {
    json!({ "title": TITLE, "version": crate::git_version() })
}

fn security() -> Value {
    let description = "A service account token, in the form \"Bearer TOKEN\".";
    json!({ "BearerToken": { "type": "apiKey", "in": "header", "name": "authorization", "description": description } })
}
