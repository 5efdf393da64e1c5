//! The operations at each path, as OpenAPI v3 describes them.

use proto::{
    codec::{MessageId, ResourceInfo, schema},
    schema::Resource,
};
use serde_json::{Map, Value, json};

use super::{
    super::{
        accept::{JSON, PROTOBUF, YAML},
        discovery::{Subresource, subresources},
        objects::returns_deleted,
    },
    parameters::{self, DELETE, LIST, LOG, WATCH, WRITE},
    schemas::{self, PATCH, reference},
};

const PATCHES: [&str; 4] = [
    "application/json-patch+json",
    "application/merge-patch+json",
    "application/strategic-merge-patch+json",
    "application/apply-patch+yaml",
];
/// Lists of custom resources have no patch strategies.
const CUSTOM_PATCHES: [&str; 3] = [PATCHES[0], PATCHES[1], PATCHES[3]];

/// The end of the names of operations across namespaces.
const EVERYWHERE: &str = "ForAllNamespaces";

/// The kind that is read and written at a path, and the parts of an operation's name.
struct Endpoint<'a> {
    resource: &'a Resource,
    group: &'a str,
    version: &'a str,
    kind: &'a str,
    names: SchemaNames,
    /// "Status"
    subresource: String,
}

/// The names of the schemas of a kind and its list.
#[derive(Clone, Debug)]
pub struct SchemaNames {
    pub object: String,
    pub list: String,
}

impl SchemaNames {
    pub fn of(message: MessageId) -> Self {
        let object = schemas::name(message);
        Self { list: list_of(message).map_or_else(|| object.clone(), schemas::name), object }
    }
}

/// The path items of a resource: its collections, its objects, their older paths for watches, and their subresources.
pub fn of_resource(info: &ResourceInfo, names: &SchemaNames) -> Vec<(String, Value)> {
    let resource = &info.resource;
    let base = match resource.group.as_str() {
        "" => format!("/api/{}", resource.version),
        group => format!("/apis/{group}/{}", resource.version),
    };
    let scope = if resource.namespaced { "/namespaces/{namespace}" } else { "" };
    let collection = format!("{base}{scope}/{}", resource.plural);
    let object = format!("{collection}/{{name}}");
    let endpoint = Endpoint {
        resource,
        group: &resource.group,
        version: &resource.version,
        kind: &resource.kind,
        names: names.clone(),
        subresource: String::new(),
    };
    let mut items = Vec::new();
    if resource.namespaced {
        items.push(endpoint.item(format!("{base}/{}", resource.plural), &resource.verbs, &[("get", "list")]));
    }
    let many = [("get", "list"), ("post", "create"), ("delete", "deletecollection")];
    let one = [("get", "get"), ("put", "update"), ("patch", "patch"), ("delete", "delete")];
    items.push(endpoint.item(collection, &resource.verbs, &many));
    items.push(endpoint.item(object.clone(), &resource.verbs, &one));
    if !is_custom(resource) {
        let (plural, verbs) = (&resource.plural, &resource.verbs);
        if resource.namespaced {
            items.push(endpoint.item(format!("{base}/watch/{plural}"), verbs, &[("get", "watchlist")]));
        }
        items.push(endpoint.item(format!("{base}/watch{scope}/{plural}"), verbs, &[("get", "watchlist")]));
        items.push(endpoint.item(format!("{base}/watch{scope}/{plural}/{{name}}"), verbs, &[("get", "watch")]));
    }
    for found in subresources(resource) {
        let path = format!("{object}/{}", found.name);
        let endpoint = Endpoint {
            group: found.group,
            version: found.version,
            kind: &found.kind,
            names: subresource_message(resource, &found).map_or_else(|| names.clone(), SchemaNames::of),
            subresource: identifier(found.name, true),
            ..endpoint
        };
        if found.kind.ends_with("Options") {
            items.push(endpoint.connections(path.clone()));
            if found.name == "proxy" {
                items.push(endpoint.connections(format!("{path}/{{path}}")));
            }
        } else {
            let methods = [("get", "get"), ("post", "create"), ("put", "update"), ("patch", "patch")];
            items.push(endpoint.item(path, found.verbs, &methods));
        }
    }
    items.into_iter().flatten().collect()
}

/// The message of a subresource that is no object of its resource.
fn subresource_message(resource: &Resource, found: &Subresource<'_>) -> Option<MessageId> {
    let api_version =
        if found.group.is_empty() { found.version.to_owned() } else { format!("{}/{}", found.group, found.version) };
    if found.kind == resource.kind { None } else { schema().kind(&api_version, &found.kind) }
}

/// The messages that the operations of a resource read and write. Custom objects have none of their own.
pub fn messages(info: &ResourceInfo) -> Vec<MessageId> {
    let own = if info.message == schema().custom_object() { None } else { Some(info.message) };
    let mut messages: Vec<MessageId> = own.into_iter().chain(own.and_then(list_of)).collect();
    let with_body = subresources(&info.resource).filter(|found| !found.kind.ends_with("Options"));
    messages.extend(with_body.filter_map(|found| subresource_message(&info.resource, &found)));
    let has = |verb: &str| info.resource.verbs.iter().any(|served| served == verb);
    let common = [
        ("DeleteOptions", has("delete")),
        ("Status", has("delete")),
        ("WatchEvent", has("watch") && own.is_some()),
        ("ListMeta", own.is_none()),
        ("ObjectMeta", own.is_none()),
    ];
    messages.extend(common.into_iter().filter(|(_, is_used)| *is_used).map(|(name, _)| meta(name)));
    messages
}

fn list_of(message: MessageId) -> Option<MessageId> {
    schema().message(&format!("{}List", schema()[message].full_name))
}

fn meta(name: &str) -> MessageId {
    schema().message(&format!("k8s.api.meta.v1.{name}")).expect("the schema has the messages of every API server")
}

impl Endpoint<'_> {
    /// A path with those of the methods whose verb is served; `None` if none is.
    fn item(&self, path: String, verbs: &[String], methods: &[(&str, &str)]) -> Option<(String, Value)> {
        let is_served = |verb: &str| verbs.iter().any(|served| served == verb.replace("watchlist", "watch").as_str());
        let methods: Vec<_> = methods.iter().filter(|(_, verb)| is_served(verb)).collect();
        // What all operations have stands at the path.
        let mut shared = self.parameters(methods.first()?.1);
        shared.retain(|name| methods.iter().all(|(_, verb)| self.parameters(verb).contains(name)));
        let mut item = Map::new();
        for (method, verb) in methods {
            let mut operation = self.operation(verb, &path);
            let own = self.parameters(verb).into_iter().filter(|name| !shared.contains(name));
            let own: Vec<Value> = own.map(parameters::query).collect();
            if !own.is_empty() {
                operation["parameters"] = own.into();
            }
            item.insert((*method).to_owned(), operation);
        }
        item.insert("parameters".to_owned(), parameters::of_path(&path, &shared));
        Some((path, Value::Object(item)))
    }

    /// The parameters in the query of an operation.
    fn parameters(&self, verb: &str) -> Vec<&'static str> {
        let is_custom = is_custom(self.resource);
        let groups: &[&[&str]] = match verb {
            "create" | "update" => &[WRITE],
            "patch" => &[WRITE, &["force"]],
            "delete" => &[DELETE],
            "deletecollection" if is_custom => &[LIST, WATCH],
            "deletecollection" => &[LIST, DELETE],
            "list" | "watch" | "watchlist" => &[LIST, WATCH],
            _ if self.subresource == "Log" => &[LOG],
            _ if is_custom => &[&["resourceVersion"]],
            _ => &[],
        };
        let mut names = groups.concat();
        names.push("pretty");
        names.sort_unstable();
        names
    }

    fn operation(&self, verb: &str, path: &str) -> Value {
        let own = reference(&self.names.object);
        let named = |name: &str| reference(&schemas::name(meta(name)));
        let is_custom = is_custom(self.resource);
        let (patches, bodies): (&[&str], &[&str]) =
            if is_custom { (&CUSTOM_PATCHES, &[JSON, YAML]) } else { (&PATCHES, &["*/*"]) };
        let mut operation = self.described(verb, path);
        let body = match verb {
            "create" | "update" => json!({ "content": content(bodies, &own), "required": true }),
            "patch" => json!({ "content": content(patches, &reference(PATCH)), "required": true }),
            "deletecollection" if is_custom => Value::Null,
            "delete" | "deletecollection" => json!({ "content": content(bodies, &named("DeleteOptions")) }),
            _ => Value::Null,
        };
        if !body.is_null() {
            operation["requestBody"] = body;
        }
        let codes: &[&str] = match verb {
            "create" => &["200", "201", "202"],
            "patch" if is_custom => &["200"],
            "update" | "patch" => &["200", "201"],
            "delete" => &["200", "202"],
            _ => &["200"],
        };
        let watched = [JSON, PROTOBUF].map(|media_type| format!("{media_type};stream=watch"));
        // Custom objects have no protobuf for Kubernetes' clients.
        let all = [JSON, YAML, PROTOBUF, &watched[0], &watched[1]];
        let (formats, listed) = if is_custom { (&all[..2], &all[..2]) } else { (&all[..3], &all[..]) };
        operation["responses"] = match verb {
            "list" => responses(codes, &reference(&self.names.list), listed),
            "watch" | "watchlist" => responses(codes, &named("WatchEvent"), listed),
            "delete" if returns_deleted(self.resource) => responses(codes, &own, formats),
            "delete" | "deletecollection" => responses(codes, &named("Status"), formats),
            _ if self.subresource == "Log" => {
                responses(codes, &json!({ "type": "string" }), &["text/plain", JSON, YAML, PROTOBUF])
            }
            _ => responses(codes, &own, formats),
        };
        operation
    }

    /// A path whose connection goes to a container, pod, service or node.
    fn connections(&self, path: String) -> Option<(String, Value)> {
        let suffix = if path.ends_with("{path}") { "WithPath" } else { "" };
        let (methods, parameters): (&[&str], &[&str]) = match self.subresource.as_str() {
            "Exec" => (&["get", "post"], &["command", "container", "stderr", "stdin", "stdout", "tty"]),
            "Attach" => (&["get", "post"], &["container", "stderr", "stdin", "stdout", "tty"]),
            "Portforward" => (&["get", "post"], &["ports"]),
            _ => (&["get", "put", "post", "delete", "options", "head", "patch"], &["path"]),
        };
        let api = group_version(&self.resource.group, &self.resource.version);
        let mut item = Map::new();
        for method in methods {
            let mut operation = self.described("connect", &path);
            operation["operationId"] =
                format!("connect{api}{}{}{suffix}", identifier(method, true), self.words(&path)).into();
            operation["responses"] = responses(&["200"], &json!({ "type": "string" }), &["*/*"]);
            item.insert((*method).to_owned(), operation);
        }
        item.insert("parameters".to_owned(), parameters::of_path(&path, parameters));
        Some((path, Value::Object(item)))
    }

    /// An operation without its parameters, body and responses.
    fn described(&self, verb: &str, path: &str) -> Value {
        let (resource, kind) = (self.resource, self.kind);
        let older = "Deprecated: use the watch parameter with a list operation.";
        let (action, name, description) = match verb {
            "get" => ("get", "read", format!("Reads the specified {kind}.")),
            "list" => ("list", "list", format!("Lists or watches {kind} objects.")),
            "watch" => ("watch", "watch", format!("Watches the specified {kind}. {older}")),
            "watchlist" => ("watchlist", "watch", format!("Watches {kind} objects. {older}")),
            "create" => ("post", "create", format!("Creates a new {kind}.")),
            "update" => ("put", "replace", format!("Replaces the specified {kind}.")),
            "patch" => ("patch", "patch", format!("Partially updates the specified {kind}.")),
            "delete" => ("delete", "delete", format!("Deletes the specified {kind}.")),
            "deletecollection" => ("deletecollection", "delete", format!("Deletes all selected {kind} objects.")),
            _ => ("connect", "connect", format!("Connects to the specified {}.", resource.kind)),
        };
        let words = match (verb, self.words(path)) {
            ("deletecollection", words) => format!("Collection{words}"),
            ("watchlist", words) => match words.strip_suffix(EVERYWHERE) {
                Some(words) => format!("{words}List{EVERYWHERE}"),
                None => format!("{words}List"),
            },
            (_, words) => words,
        };
        // Kubernetes gives the subresources of a custom resource its kind.
        let kind = match is_custom(resource) {
            true => json!({ "group": resource.group, "version": resource.version, "kind": resource.kind }),
            false => json!({ "group": self.group, "version": self.version, "kind": kind }),
        };
        json!({
            "operationId": format!("{name}{}{}", group_version(&resource.group, &resource.version), identifier(&words, true)),
            "description": description,
            "tags": [tag(&resource.group, &resource.version)],
            "x-kubernetes-action": action,
            "x-kubernetes-group-version-kind": kind,
        })
    }

    /// "NamespacedPodStatus", "PodForAllNamespaces", "Node"
    fn words(&self, path: &str) -> String {
        let Resource { kind, namespaced, .. } = self.resource;
        let is_in_namespace = path.contains("{namespace}");
        let before = if is_in_namespace { "Namespaced" } else { "" };
        let after = if *namespaced && !is_in_namespace { EVERYWHERE } else { "" };
        format!("{before}{kind}{}{after}", self.subresource)
    }
}

/// Built-in kinds are found by their names.
fn is_custom(resource: &Resource) -> bool {
    schema().resource(&resource.group, &resource.plural).is_none()
}

fn content(media_types: &[&str], schema: &Value) -> Value {
    media_types
        .iter()
        .map(|media_type| ((*media_type).to_owned(), json!({ "schema": schema })))
        .collect::<Map<_, _>>()
        .into()
}

pub fn responses(codes: &[&str], schema: &Value, media_types: &[&str]) -> Value {
    let description = |code: &str| match code {
        "201" => "Created",
        "202" => "Accepted",
        _ => "OK",
    };
    let response = |code: &&str| {
        ((*code).to_owned(), json!({ "description": description(code), "content": content(media_types, schema) }))
    };
    let mut responses: Map<String, Value> = codes.iter().map(response).collect();
    responses.insert("401".to_owned(), json!({ "description": "Unauthorized" }));
    responses.into()
}

/// "AppsV1", "RbacAuthorizationV1"
pub fn group_version(group: &str, version: &str) -> String {
    group_words(group, true) + &identifier(version, true)
}

/// "apps_v1", "rbacAuthorization_v1"
pub fn tag(group: &str, version: &str) -> String {
    format!("{}_{}", group_words(group, false), identifier(version, false))
}

pub fn group_words(group: &str, is_capital: bool) -> String {
    identifier(if group.is_empty() { "core" } else { group.trim_end_matches(".k8s.io") }, is_capital)
}

/// A name in camel case, of letters and digits. Follows `ToValidOperationID`.
fn identifier(name: &str, is_capital: bool) -> String {
    let name =
        name.strip_prefix(|first: char| first.is_ascii_digit()).map_or(name.to_owned(), |rest| format!(".{rest}"));
    let word = |(index, word): (usize, &str)| match word.split_at_checked(1) {
        Some((first, rest)) if is_capital || index > 0 => first.to_ascii_uppercase() + rest,
        _ => word.to_owned(),
    };
    name.split(['.', '-']).enumerate().map(word).collect()
}
