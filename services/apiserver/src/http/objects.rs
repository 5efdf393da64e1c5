//! REST requests for objects: maps method and path to a verb, decodes the body, and encodes the result.

use std::sync::Arc;

use axum::{body::Body, response::Response};
use bytes::Bytes;
use http::{Method, StatusCode, header, request::Parts};
use prost::Message;
use proto::{
    k8s::meta::v1::{DeleteOptions, Status, StatusDetails},
    schema::Resource,
};

use super::{
    accept::{self, Accepted, View},
    body, exec, list, logs,
    path::ObjectPath,
    port_forward, proxy,
    query::{self, ListOrWatch, Query},
    response::{self, ResponseFormat},
    streams::{self, upgrade::is_websocket},
    text, watch,
};
use crate::{
    admission::notes,
    api::{
        DeleteResult, GroupVersionKind, ObjectList, Patch, PatchKind, RequestContext, Target, WatchSet, WriteOptions,
        WriteResult,
    },
    auth::authorization::Verb,
    handlers::Api,
    registry::custom,
    request_info::RequestInfo,
    status_error::{Result, StatusError},
};

/// A request for an object or a collection.
struct ObjectRequest<'a> {
    api: &'a Arc<Api>,
    context: &'a RequestContext,
    path: &'a ObjectPath,
    parts: Parts,
    query: Query,
    format: ResponseFormat,
    /// The kind that is read and written at this path.
    gvk: GroupVersionKind,
}

pub async fn serve(
    api: &Arc<Api>,
    context: &RequestContext,
    path: &ObjectPath,
    info: &RequestInfo,
    mut parts: Parts,
    body: &mut Body,
) -> Result<Response> {
    if path.subresource == "proxy" && !path.is_watch {
        return proxy::serve(api, context, path, parts, body).await;
    }
    let verb = verb(&parts.method, info, path)?;
    let query = Query::of(&parts.uri)?;
    match path.subresource.as_str() {
        "log" => {
            let response = logs::serve(api, context, path.target(), &query).await?;
            let is_websocket = is_websocket(&parts.headers);
            return if is_websocket { streams::body::log(api, &mut parts, response).await } else { Ok(response) };
        }
        "exec" | "attach" => return exec::serve(api, context, path, parts, &query).await,
        "portforward" => return port_forward::serve(api, context, path, parts, &query).await,
        _ => {}
    }
    // Unauthorized requests are rejected before their body is read.
    match verb {
        Verb::Get | Verb::List | Verb::Watch => {}
        Verb::DeleteCollection => api.authorize_selection(context, verb, &path.target(), &query.selection()).await?,
        _ => api.authorize_early(context, verb, &path.target()).await?,
    }
    let mut format = ResponseFormat::of(&parts.headers, &query, super::now(api))?;
    if format.view == View::Table && !path.resource.resource.verbs.iter().any(|verb| verb == "get") {
        let Accepted { encoding, view } = accept::negotiate_without_table(text(&parts.headers, header::ACCEPT))?;
        (format.encoding, format.view) = (encoding, view);
    }
    let gvk = api.kind_of(path.resource, &path.subresource).ok_or_else(StatusError::unknown_resource)?;
    if gvk.arm == custom::ARM {
        let Accepted { encoding, view } = accept::negotiate_for_custom(text(&parts.headers, header::ACCEPT))?;
        (format.encoding, format.view) = (encoding, view);
    }
    let registered = if path.resource.arm == custom::ARM { api.catalog.of(path.resource) } else { None };
    let definition = registered.as_ref().and_then(|registered| registered.strategy.custom());
    if gvk.arm == custom::ARM {
        format.printer = definition.map(|definition| definition.printer);
    }
    let request = ObjectRequest { api, context, path, parts, query, format, gvk };
    let mut response = match verb {
        Verb::Get => request.get().await,
        Verb::List | Verb::Watch => request.read_collection().await,
        Verb::Create => request.create(body).await,
        Verb::Update => request.update(body).await,
        Verb::Patch => request.patch(body).await,
        Verb::Delete => request.delete(body).await,
        Verb::DeleteCollection => request.delete_collection(body).await,
    }?;
    if let Some(deprecation) = definition.and_then(|definition| definition.deprecation.as_ref()) {
        response::add_warnings(&mut response, std::slice::from_ref(deprecation));
    }
    Ok(response)
}

/// # Errors
/// 405 if the resource does not support the verb, or not at this path.
fn verb(method: &Method, info: &RequestInfo, path: &ObjectPath) -> Result<Verb> {
    let is_object = !path.name.is_empty();
    let fits = |verb: &Verb| match verb {
        _ if method == Method::HEAD => false,
        Verb::Create => !is_object || !path.subresource.is_empty(),
        Verb::Update | Verb::Patch => is_object,
        _ => true,
    };
    let verb = Verb::ALL.into_iter().find(|verb| verb.as_str() == info.verb).filter(fits);
    let verb = verb.ok_or_else(|| StatusError::method_not_supported(path.resource, &method.as_str().to_lowercase()))?;
    path.target().check_verb(verb)?;
    // Of the verbs for collections, only list and watch work across all namespaces.
    if path.resource.resource.namespaced && path.namespace.is_empty() && !matches!(verb, Verb::List | Verb::Watch) {
        return Err(StatusError::method_not_supported(path.resource, verb.as_str()));
    }
    Ok(verb)
}

impl ObjectPath {
    pub fn target(&self) -> Target<'_> {
        Target { resource: self.resource, namespace: &self.namespace, name: &self.name, subresource: &self.subresource }
    }
}

impl ObjectRequest<'_> {
    async fn get(self) -> Result<Response> {
        let stored = self.api.get(self.context, self.path.target()).await?;
        response::object(StatusCode::OK, &stored, self.format)
    }

    async fn read_collection(mut self) -> Result<Response> {
        if self.query.get("shardSelector").is_some() {
            notes::warn(
                "shardSelector is not supported: the objects of all shards are sent; filter them in the client",
            );
        }
        // `?watch=maybe` is taken for a watch, and refused here.
        self.query.flag("watch")?;
        match query::list_or_watch(&self.query, self.path.is_watch)? {
            ListOrWatch::List(options) => {
                list::answer(self.api, self.context, self.path.target(), options, self.gvk, self.format).await
            }
            ListOrWatch::Watch(watch) => {
                let set = WatchSet {
                    resource: self.path.resource,
                    namespace: self.path.namespace.clone(),
                    name: self.path.name.clone(),
                    selection: watch.selection.clone(),
                    from: watch.from,
                };
                let watch_stream = self.api.watch(self.context, vec![set]).await?;
                let response = watch::response(watch_stream, &watch, self.gvk, self.format, self.api.clock.clone());
                if is_websocket(&self.parts.headers) {
                    return streams::body::watch(self.api, &mut self.parts, response).await;
                }
                Ok(response)
            }
        }
    }

    async fn create(self, body: &mut Body) -> Result<Response> {
        let options = self.write_options()?;
        let received = self.read_object(body, &options).await?;
        let written = self.api.create(self.context, self.path.target(), received.raw, &options).await?;
        self.write_response(&written, received.warnings)
    }

    async fn update(self, body: &mut Body) -> Result<Response> {
        let options = self.write_options()?;
        let received = self.read_object(body, &options).await?;
        let written = self.api.update(self.context, self.path.target(), received.raw, &options).await?;
        self.write_response(&written, received.warnings)
    }

    fn write_options(&self) -> Result<WriteOptions> {
        let user_agent = text(&self.parts.headers, header::USER_AGENT).unwrap_or_default().to_owned();
        Ok(WriteOptions { user_agent, ..self.query.write_options()? })
    }

    async fn read_object(&self, body: &mut Body, options: &WriteOptions) -> Result<body::Received> {
        let bytes = body::read(&self.parts.headers, body).await?;
        let content_type = text(&self.parts.headers, header::CONTENT_TYPE);
        body::object(content_type, &bytes, self.gvk, options.field_validation)
    }

    async fn patch(self, body: &mut Body) -> Result<Response> {
        let kind = patch_kind(text(&self.parts.headers, header::CONTENT_TYPE))?;
        let options = self.write_options()?;
        let force = self.query.flag("force")?.unwrap_or_default();
        let bytes = body::read(&self.parts.headers, body).await?;
        let patch = Patch { kind, body: &bytes, force };
        let written = self.api.patch(self.context, self.path.target(), patch, &options).await?;
        self.write_response(&written, Vec::new())
    }

    fn write_response(&self, written: &WriteResult, mut warnings: Vec<String>) -> Result<Response> {
        let code = if written.created { StatusCode::CREATED } else { StatusCode::OK };
        let mut response = response::object(code, &written.object, self.format)?;
        warnings.extend(written.warnings.iter().cloned());
        response::add_warnings(&mut response, &warnings);
        Ok(response)
    }

    async fn delete(self, body: &mut Body) -> Result<Response> {
        let options = self.delete_options(body).await?;
        let deleted = self.api.delete(self.context, self.path.target(), &options).await?;
        if !deleted.gone || returns_deleted(&self.path.resource.resource) {
            return response::object(StatusCode::OK, &deleted.object, self.format);
        }
        Ok(response::status(StatusCode::OK, &self.deleted_status(&deleted)?, self.format.encoding))
    }

    fn deleted_status(&self, deleted: &DeleteResult) -> Result<Status> {
        let meta = deleted.object.metadata()?;
        let resource = &self.path.resource.resource;
        let details = StatusDetails {
            name: meta.name,
            group: resource.group.clone(),
            kind: resource.plural.clone(),
            uid: meta.uid,
            ..StatusDetails::default()
        };
        Ok(Status { status: "Success".to_owned(), details: Some(details), ..Status::default() })
    }

    async fn delete_collection(self, body: &mut Body) -> Result<Response> {
        let options = self.delete_options(body).await?;
        // A warning would come too late: the objects of all other shards would be gone.
        if let Some(shard) = self.query.get("shardSelector") {
            let why = format!("shardSelector {shard:?} is not supported: use labelSelector or fieldSelector");
            return Err(StatusError::bad_request(why));
        }
        let selection = self.query.selection();
        let items = self.api.delete_collection(self.context, self.path.target(), &selection, &options).await?;
        let revision = items.iter().map(|item| item.revision).max().unwrap_or_default();
        list::whole(self.gvk, &ObjectList { revision, items, ..ObjectList::default() }, self.format)
    }

    /// Reads DeleteOptions from the body or, if that is empty, from the query.
    async fn delete_options(&self, body: &mut Body) -> Result<DeleteOptions> {
        let bytes = body::read(&self.parts.headers, body).await?;
        if bytes.is_empty() {
            return self.query.delete_options(self.path.name.is_empty());
        }
        let raw: Bytes = body::options(text(&self.parts.headers, header::CONTENT_TYPE), &bytes, "DeleteOptions")?;
        let mut options = DeleteOptions::decode(raw)
            .map_err(|error| StatusError::bad_request(format!("read the DeleteOptions: {error}")))?;
        if self.query.dry_run()? && options.dry_run.is_empty() {
            options.dry_run.push("All".to_owned());
        }
        Ok(options)
    }
}

/// Whether the response to a deletion is the object. For other resources it is a Status once the object is gone; typed
/// clients expect the one or the other.
pub fn returns_deleted(resource: &Resource) -> bool {
    let plural = resource.plural.as_str();
    match resource.group.as_str() {
        "" => matches!(
            plural,
            "persistentvolumeclaims"
                | "persistentvolumes"
                | "pods"
                | "podtemplates"
                | "resourcequotas"
                | "serviceaccounts"
                | "services"
        ),
        "resource.k8s.io" => true,
        "storage.k8s.io" => plural != "csistoragecapacities",
        _ => false,
    }
}

/// # Errors
/// 415 for a media type that is no patch.
fn patch_kind(content_type: Option<&str>) -> Result<PatchKind> {
    let media_type = content_type.map_or("", |text| text.split(';').next().unwrap_or_default().trim());
    match media_type {
        "application/json-patch+json" => Ok(PatchKind::Json),
        "application/merge-patch+json" => Ok(PatchKind::Merge),
        "application/strategic-merge-patch+json" => Ok(PatchKind::Strategic),
        "application/apply-patch+yaml" => Ok(PatchKind::Apply),
        other => Err(StatusError::unsupported_media_type(format!(
            "the body of the request was in an unknown format {other:?} - accepted media types include: \
             application/json-patch+json, application/merge-patch+json, application/strategic-merge-patch+json, \
             application/apply-patch+yaml"
        ))),
    }
}
