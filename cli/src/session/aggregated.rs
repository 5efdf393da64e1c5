//! Resources of other API servers (APIServices). gRPC does not have them: their verbs are requests of the REST API.

use std::collections::BTreeSet;

use anyhow::Context as _;
use api_client::{CUSTOM_ARM, Error, Selection, Target};
use futures::{StreamExt as _, future::join_all, stream::BoxStream};
use http::Method;
use proto::{
    Object,
    codec::{proto_to_value, schema, value_to_proto},
    forestay::api::v1::{self as api, WatchEvent, WatchResponse, WatchSet, patch_request, watch_event::Type},
    k8s::meta::v1::DeleteOptions,
    schema::{Resource, Subresource},
};
use serde_json::Value;
use tonic::body::Body;

use super::{
    Session,
    rest::{self, Call},
};

/// The resources in those versions of groups that `own` lacks. A server that does not answer brings a warning.
pub async fn discover(session: &Session, own: &[Resource]) -> Vec<Resource> {
    // A user who may not ask for groups can still use the server's own resources.
    let groups = Call::get("/apis").json(session).await.unwrap_or_default();
    let own: BTreeSet<String> = own.iter().map(|resource| format!("{}/{}", resource.group, resource.version)).collect();
    let versions = elements(&groups["groups"]).flat_map(|group| elements(&group["versions"]));
    let others = versions.filter_map(|version| version["groupVersion"].as_str()).filter(|name| !own.contains(*name));
    let ask = async |name: &str| match Call::get(format!("/apis/{name}")).json(session).await {
        Ok(list) => resources_of(name, &list),
        Err(error) => {
            session.warn(format!("couldn't get resource list for {name}: {error:#}"));
            Vec::new()
        }
    };
    join_all(others.map(ask)).await.concat()
}

fn elements(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

/// Reads an APIResourceList.
fn resources_of(group_version: &str, list: &Value) -> Vec<Resource> {
    let (group, version) = group_version.split_once('/').unwrap_or_default();
    let texts = |list: &Value| -> Vec<String> { elements(list).map(text).collect() };
    let resource = |entry: &Value| {
        let plural = text(&entry["name"]);
        let part = |part: &Value| {
            let name = part["name"].as_str()?.strip_prefix(&plural)?.strip_prefix('/')?.to_owned();
            Some(Subresource { name, verbs: texts(&part["verbs"]), ..Default::default() })
        };
        Resource {
            group: group.to_owned(),
            version: version.to_owned(),
            kind: text(&entry["kind"]),
            singular: text(&entry["singularName"]),
            namespaced: entry["namespaced"] == true,
            short_names: texts(&entry["shortNames"]),
            categories: texts(&entry["categories"]),
            verbs: texts(&entry["verbs"]),
            subresources: elements(&list["resources"]).filter_map(part).collect(),
            plural,
        }
    };
    elements(&list["resources"]).map(resource).filter(|resource| !resource.plural.contains('/')).collect()
}

/// As a custom object, unless it is a Scale.
fn object_of(value: &Value) -> anyhow::Result<Object> {
    let (api_version, kind) = (text(&value["apiVersion"]), text(&value["kind"]));
    let scale = crate::resource::scale();
    let is_scale = kind == scale.resource.kind && api_version == scale.api_version();
    let (message, arm) = if is_scale { (scale.message, scale.arm) } else { (schema().custom_object(), CUSTOM_ARM) };
    let decoded = value_to_proto(message, value).context("cannot read the server's response")?;
    Ok(Object::from_raw(&api_version, &kind, arm, decoded.bytes.into()))
}

fn revision(value: &Value) -> u64 {
    text(&value["metadata"]["resourceVersion"]).parse().unwrap_or(0)
}

pub async fn get(session: &Session, target: &Target) -> anyhow::Result<Object> {
    object_of(&Call::get(rest::path(target, &[])).json(session).await?)
}

pub async fn list(session: &Session, target: &Target, selection: &Selection) -> anyhow::Result<(Vec<Object>, u64)> {
    let path = rest::path(target, &[("labelSelector", &selection.labels), ("fieldSelector", &selection.fields)]);
    let list = Call::get(path).json(session).await?;
    let kind = text(&list["kind"]);
    let object = |item: &Value| {
        // Items do not say what they are.
        let mut item = item.as_object().cloned().unwrap_or_default();
        item.entry("apiVersion").or_insert_with(|| list["apiVersion"].clone());
        item.entry("kind").or_insert_with(|| kind.trim_end_matches("List").into());
        object_of(&item.into())
    };
    Ok((elements(&list["items"]).map(object).collect::<anyhow::Result<_>>()?, revision(&list)))
}

fn write_path(target: &Target, options: &api::WriteOptions, force: bool) -> String {
    let (dry_run, force) = (if options.dry_run { "All" } else { "" }, if force { "true" } else { "" });
    rest::path(target, &[("dryRun", dry_run), ("fieldManager", &options.field_manager), ("force", force)])
}

/// Creates (POST) or replaces (PUT) an object.
pub async fn write(
    session: &Session,
    method: Method,
    mut target: Target,
    object: &Object,
    options: &api::WriteOptions,
) -> anyhow::Result<Object> {
    if method == Method::POST {
        target.name.clear();
    }
    let value = proto_to_value(schema().custom_object(), &object.raw, Some((&object.api_version, &object.kind)))?;
    object_of(&Call::new(method, write_path(&target, options, false), value.to_string().into()).json(session).await?)
}

pub async fn patch(session: &Session, request: api::PatchRequest) -> anyhow::Result<Object> {
    let content_type = match request.r#type() {
        patch_request::Type::Json => "application/json-patch+json",
        patch_request::Type::Strategic => "application/strategic-merge-patch+json",
        patch_request::Type::Apply => "application/apply-patch+yaml",
        patch_request::Type::Merge | patch_request::Type::Unknown => "application/merge-patch+json",
    };
    let path = write_path(&request.target.unwrap_or_default(), &request.options.unwrap_or_default(), request.force);
    object_of(&Call { content_type, ..Call::new(Method::PATCH, path, request.patch.to_vec()) }.json(session).await?)
}

pub async fn delete(
    session: &Session,
    target: &Target,
    options: &DeleteOptions,
) -> anyhow::Result<api::DeleteResponse> {
    let message =
        schema().message("k8s.api.meta.v1.DeleteOptions").context("the schema does not define DeleteOptions")?;
    let options = proto_to_value(message, &prost::Message::encode_to_vec(options), Some(("v1", "DeleteOptions")))?;
    let answer = Call::new(Method::DELETE, rest::path(target, &[]), options.to_string().into()).json(session).await?;
    let object = (answer["kind"] != "Status").then(|| object_of(&answer)).transpose()?;
    Ok(api::DeleteResponse { object, gone: answer["metadata"]["deletionTimestamp"].is_null() })
}

/// As the watch of gRPC: without a revision, it begins with the present state.
pub async fn watch(
    session: &Session,
    set: WatchSet,
) -> anyhow::Result<BoxStream<'static, Result<WatchResponse, Error>>> {
    let (mut target, mut selection) = (set.target.unwrap_or_default(), set.selection.unwrap_or_default());
    if !target.name.is_empty() {
        selection.fields = format!("metadata.name={}", std::mem::take(&mut target.name));
    }
    let (mut present, mut revision) = (None, set.from_revision);
    if revision == 0 {
        let objects;
        (objects, revision) = list(session, &target, &selection).await?;
        let events = objects.into_iter().map(|object| event(Type::Added, object)).collect();
        present = Some(Ok(WatchResponse { revision, events, initial: true, synced: true }));
    }
    let parameters = [
        ("watch", "true"),
        ("resourceVersion", &revision.to_string()),
        ("labelSelector", &selection.labels),
        ("fieldSelector", &selection.fields),
    ];
    let body = Call::get(rest::path(&target, &parameters)).send(session).await?;
    let changes = futures::stream::unfold((body, Vec::new()), |(mut body, mut buffer)| async move {
        let change = next_change(&mut body, &mut buffer).await.transpose()?;
        Some((change, (body, buffer)))
    });
    Ok(futures::stream::iter(present).chain(changes).boxed())
}

fn event(kind: Type, object: Object) -> WatchEvent {
    WatchEvent { r#type: kind.into(), set: 0, object: Some(object) }
}

/// Reads the next line of a watch.
async fn next_change(body: &mut Body, buffer: &mut Vec<u8>) -> Result<Option<WatchResponse>, Error> {
    // Not an error that passes: another watch would get the same line.
    let unreadable = || Error::from_status(api_client::error::failure(406, "", "cannot decode a watch event"));
    let end = loop {
        match buffer.iter().position(|byte| *byte == b'\n') {
            Some(end) => break end,
            None if buffer.len() > rest::DOCUMENT_BYTES_MAX => return Err(unreadable()),
            None => {
                let Some(chunk) = rest::next_chunk(body).await? else { return Ok(None) };
                buffer.extend_from_slice(&chunk);
            }
        }
    };
    let line: Vec<u8> = buffer.drain(..=end).collect();
    let change: Value = serde_json::from_slice(&line).map_err(|_| unreadable())?;
    let Some(kind) = change["type"].as_str().and_then(Type::from_str_name) else {
        return Err(rest::status_of(&change["object"]).map_or_else(unreadable, Error::from_status));
    };
    let events = vec![event(kind, object_of(&change["object"]).map_err(|_| unreadable())?)];
    Ok(Some(WatchResponse { revision: revision(&change["object"]), events, ..Default::default() }))
}
