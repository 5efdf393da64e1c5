//! What an aggregated API server says about itself: its resources and its OpenAPI documents. Read after each successful check,
//! and kept while the server does not answer.

use std::{collections::HashSet, sync::Arc, time::Duration};

use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};
use tracing::{debug, warn};

use super::{AggregatedApi, Aggregation, front_proxy::request, validation};

const TIMEOUT: Duration = Duration::from_secs(10);
/// A document is held in memory, decoded.
const DOCUMENT_BYTES_MAX: usize = 16 << 20;
/// A decoded value is much larger than its text.
const DOCUMENT_VALUES_MAX: usize = 500_000;
/// Resources and subresources in the `APIResourceList` of one version.
const RESOURCES_MAX: usize = 1000;
const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,\
                          application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList,application/json";

#[derive(Clone, Default)]
pub(crate) struct Documents {
    /// The resources of the version, as in aggregated discovery. `None` until the server has told them.
    pub resources: Option<Arc<Value>>,
    /// Whether the server answered the last time.
    pub is_current: bool,
    /// The URL of the OpenAPI document of version 3, with its hash.
    pub openapi_v3: Option<String>,
    pub openapi_v2: Option<Arc<OpenApiPart>>,
}

/// What the server's OpenAPI document of version 2 says of this version.
pub struct OpenApiPart {
    /// "apis/metrics.k8s.io/v1beta1"
    pub path: String,
    pub hash: String,
    /// With `paths`, and the `definitions` and `parameters` that they refer to.
    pub document: Value,
}

/// Reads the documents again.
pub(crate) async fn refresh(aggregation: &Aggregation, aggregated: &AggregatedApi, is_available: bool) {
    let resources = if is_available { resources(aggregation, aggregated).await } else { None };
    let resources = resources.and_then(|found| valid(aggregated, "discovery", found, validation::are_resources));
    let mut documents = aggregated.documents();
    documents.is_current = resources.is_some();
    if let Some(resources) = resources {
        documents.resources = Some(Arc::new(resources));
        let url = openapi_v3(aggregation, aggregated).await;
        // The hash tells whether the other document has changed, too.
        if url.is_none() || url != documents.openapi_v3 || documents.openapi_v2.is_none() {
            documents.openapi_v2 = openapi_v2(aggregation, aggregated).await.map(Arc::new);
        }
        documents.openapi_v3 = url;
    }
    *aggregated.documents.write() = documents;
}

fn valid(aggregated: &AggregatedApi, kind: &str, document: Value, is_valid: fn(&Value) -> bool) -> Option<Value> {
    if !is_valid(&document) {
        warn!(name = aggregated.name, "ignoring the invalid {kind} document of an APIService: check its server");
        return None;
    }
    Some(document)
}

/// A JSON document; `None` if the server has none.
async fn get(aggregation: &Aggregation, aggregated: &AggregatedApi, path: &str, accept: &str) -> Option<Value> {
    let answer = async {
        let client = aggregated.client(aggregation)?;
        let answer = client.call(request(path, accept)?, TIMEOUT, DOCUMENT_BYTES_MAX).await?;
        anyhow::ensure!(answer.status().is_success(), "the response status is {}", answer.status());
        let values = answer.body().iter().filter(|byte| matches!(**byte, b',' | b'[' | b'{')).count();
        anyhow::ensure!(values <= DOCUMENT_VALUES_MAX, "the document has more than {DOCUMENT_VALUES_MAX} values");
        Ok(serde_json::from_slice(answer.body())?)
    };
    let answer: anyhow::Result<Value> = answer.await;
    let name = &aggregated.name;
    answer
        .inspect_err(|error| debug!(name, path, "cannot fetch a document from an aggregated API server: {error:#}"))
        .ok()
}

async fn resources(aggregation: &Aggregation, aggregated: &AggregatedApi) -> Option<Value> {
    let (group, version) = (&aggregated.spec.group, &aggregated.spec.version);
    if let Some(list) = get(aggregation, aggregated, "/apis", AGGREGATED).await
        && list["kind"] == "APIGroupDiscoveryList"
    {
        let items = list["items"].as_array()?;
        let found = items.iter().find(|item| item["metadata"]["name"] == group.as_str())?;
        let found = found["versions"].as_array()?.iter().find(|found| found["version"] == version.as_str())?;
        return found.get("resources").cloned().or_else(|| Some(json!([])));
    }
    let list = get(aggregation, aggregated, &aggregated.path(), "application/json").await?;
    let is_list = |list: &Value| match &list["resources"] {
        Value::Array(resources) => resources.len() <= RESOURCES_MAX,
        other => other.is_null() && list.is_object(),
    };
    let list = valid(aggregated, "discovery", list, is_list)?;
    Some(aggregated_form(&list, group, version))
}

/// Converts an `APIResourceList`, where a subresource is a resource with the name `pods/status`.
fn aggregated_form(list: &Value, group: &str, version: &str) -> Value {
    let name = |resource: &Value| resource["name"].as_str().unwrap_or_default().to_owned();
    let (mut seen, all) = (HashSet::new(), list["resources"].as_array().into_iter().flatten());
    let resources: Vec<&Value> = all.filter(|resource| seen.insert(name(resource))).collect();
    let kind = |resource: &Value| {
        let or =
            |field: &str, own: &str| resource[field].as_str().filter(|text| !text.is_empty()).unwrap_or(own).to_owned();
        json!({ "group": or("group", group), "version": or("version", version), "kind": resource["kind"] })
    };
    let convert = |resource: &&Value| {
        let plural = name(resource);
        let mut converted = json!({
            "resource": plural,
            "responseKind": kind(resource),
            "scope": if resource["namespaced"] == true { "Namespaced" } else { "Cluster" },
            "singularResource": resource["singularName"],
            "verbs": resource["verbs"],
        });
        for field in ["shortNames", "categories"] {
            if let Some(names) = resource.get(field) {
                converted[field] = names.clone();
            }
        }
        let part = |found: &&Value| {
            let name = name(found);
            let name = name.strip_prefix(&plural)?.strip_prefix('/')?;
            Some(json!({ "subresource": name, "responseKind": kind(found), "verbs": found["verbs"] }))
        };
        let parts: Vec<Value> = resources.iter().filter_map(part).collect();
        if !parts.is_empty() {
            converted["subresources"] = parts.into();
        }
        converted
    };
    resources.iter().filter(|resource| !name(resource).contains('/')).map(convert).collect()
}

/// The URL of the version's document, below this server.
async fn openapi_v3(aggregation: &Aggregation, aggregated: &AggregatedApi) -> Option<String> {
    let index = get(aggregation, aggregated, "/openapi/v3", "application/json").await?;
    let entry = &index["paths"][aggregated.path().trim_start_matches('/')]["serverRelativeURL"];
    entry.as_str().filter(|url| url.starts_with("/openapi/v3/")).map(str::to_owned)
}

async fn openapi_v2(aggregation: &Aggregation, aggregated: &AggregatedApi) -> Option<OpenApiPart> {
    let document = get(aggregation, aggregated, "/openapi/v2", "application/json").await?;
    let document = part_of_v2(&document, &aggregated.path());
    let document = valid(aggregated, "OpenAPI", document, validation::has_usable_definitions)?;
    let hash = hex::encode_upper(Sha256::digest(document.to_string()));
    Some(OpenApiPart { path: aggregated.path().trim_start_matches('/').to_owned(), hash, document })
}

/// The paths of one version, and the definitions that they refer to.
fn part_of_v2(document: &Value, path: &str) -> Value {
    let is_own = |found: &str| found.strip_prefix(path).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
    let paths = document["paths"].as_object().into_iter().flatten().filter(|(path, _)| is_own(path));
    let paths: Map<String, Value> = paths.map(|(path, item)| (path.clone(), item.clone())).collect();
    let (mut definitions, mut parameters, mut wanted) = (Map::new(), Map::new(), Vec::new());
    paths.values().for_each(|item| references(item, &mut wanted));
    while let Some(target) = wanted.pop() {
        let Some((kind, name)) = target.split_once('/') else { continue };
        let found = if kind == "parameters" { &mut parameters } else { &mut definitions };
        if let Some(value) = document[kind].get(name).filter(|_| !found.contains_key(name)) {
            references(value, &mut wanted);
            found.insert(name.to_owned(), value.clone());
        }
    }
    json!({ "paths": paths, "definitions": definitions, "parameters": parameters })
}

/// What a value refers to: "definitions/Ship".
fn references(value: &Value, names: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            let target = fields.get("$ref").and_then(Value::as_str);
            names.extend(target.and_then(|target| target.strip_prefix("#/")).map(str::to_owned));
            fields.values().for_each(|field| references(field, names));
        }
        Value::Array(values) => values.iter().for_each(|value| references(value, names)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn a_list_of_resources_becomes_aggregated_discovery() {
        let list = json!({ "resources": [
            { "name": "ships", "singularName": "ship", "namespaced": true, "kind": "Ship", "verbs": ["get"], "shortNames": ["sh"] },
            { "name": "ships/scale", "namespaced": true, "kind": "Scale", "group": "autoscaling", "version": "v1", "verbs": ["get"] },
            { "name": "seas", "singularName": "", "namespaced": false, "kind": "Sea", "verbs": ["list"] },
        ]});
        let converted = aggregated_form(&list, "example.org", "v1");
        let lines: Vec<String> = converted.as_array().unwrap().iter().map(Value::to_string).collect();
        expect![[r#"
            {"resource":"ships","responseKind":{"group":"example.org","version":"v1","kind":"Ship"},"scope":"Namespaced","singularResource":"ship","verbs":["get"],"shortNames":["sh"],"subresources":[{"subresource":"scale","responseKind":{"group":"autoscaling","version":"v1","kind":"Scale"},"verbs":["get"]}]}
            {"resource":"seas","responseKind":{"group":"example.org","version":"v1","kind":"Sea"},"scope":"Cluster","singularResource":"","verbs":["list"]}"#]]
        .assert_eq(&lines.join("\n"));
    }

    #[test]
    fn only_the_paths_and_definitions_of_the_version_are_taken() {
        let reference = |name: &str| json!({ "$ref": format!("#/definitions/{name}") });
        let item = json!({ "get": reference("List"), "parameters": [{ "$ref": "#/parameters/name" }] });
        let document = json!({
            "paths": { "/apis/a/v1/ships": item, "/apis/a/v1beta1/ships": {}, "/version": {} },
            "definitions": { "List": { "items": reference("Ship") }, "Ship": reference("Ship"), "Other": {} },
            "parameters": { "name": { "in": "path" }, "other": {} },
        });
        expect![[r##"{"paths":{"/apis/a/v1/ships":{"get":{"$ref":"#/definitions/List"},"parameters":[{"$ref":"#/parameters/name"}]}},"definitions":{"List":{"items":{"$ref":"#/definitions/Ship"}},"Ship":{"$ref":"#/definitions/Ship"}},"parameters":{"name":{"in":"path"}}}"##]]
            .assert_eq(&part_of_v2(&document, "/apis/a/v1").to_string());
    }
}
