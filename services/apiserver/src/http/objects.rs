//! REST requests for objects: maps method and path to a verb, decodes the body, and encodes the result.

use std::{pin::pin, sync::Arc};

use apiserver_request::{
    CUSTOM_ARM, Causes, DeleteResult, GroupVersionKind, Patch, PatchKind, Target, WatchSet, WriteOptions, WriteResult,
    protobuf_field,
    state::RequestState,
    status_error::{Result, StatusError},
    verbs::{CONNECTIONS, Verb, is_resource},
};
use apiserver_verbs::{
    Api,
    handlers::{cost, patch::check_name},
};
use axum::{body::Body, response::Response};
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Method, StatusCode, header, request::Parts};
use objects::selector::Fields;
use prost::Message;
use proto::{
    k8s::meta::v1::{DeleteOptions, Status, StatusDetails},
    schema::Resource,
};

use super::{
    accept::{self, Encoding},
    body, exec,
    format::ResponseFormat,
    list, logs,
    path::ObjectPath,
    port_forward, proxy, response,
    streams::{self, upgrade::is_websocket},
    text, watch,
};
use crate::{
    flow_control::lease::TENANT_LEASE,
    query::{self, ListOrWatch, Query},
    request_info::RequestInfo,
};

/// A request for an object or a collection.
struct ObjectRequest<'a> {
    api: &'a Arc<Api>,
    state: &'a RequestState,
    path: &'a ObjectPath<'a>,
    parts: Parts,
    query: Query,
    format: ResponseFormat,
    /// The kind that is read and written at this path.
    gvk: GroupVersionKind,
}

pub fn serve<'a>(
    api: &'a Arc<Api>,
    state: &'a RequestState,
    path: &'a ObjectPath<'a>,
    info: &'a RequestInfo,
    mut parts: Parts,
    body: &'a mut Body,
) -> BoxFuture<'a, Result<Response>> {
    Box::pin(async move {
        let is_connection = CONNECTIONS.contains(&path.subresource) && path.subresource != "log";
        if is_connection && Query::of(&parts.uri).is_ok_and(|query| !query.dry_run().is_empty()) {
            return Err(StatusError::bad_request("dryRun is not supported"));
        }
        if path.subresource == "proxy" && !path.is_watch {
            return proxy::serve(api, state, path, parts, body).await;
        }
        let verb = verb(&parts.method, info, path)?;
        let query = Query::of(&parts.uri)?;
        match path.subresource {
            "log" => {
                let response = logs::serve(api, state, path.target(), &query).await?;
                let is_websocket = is_websocket(&parts.headers);
                return if is_websocket {
                    streams::body::log(api, &state.memory, &mut parts, response).await
                } else {
                    Ok(response)
                };
            }
            "exec" | "attach" => return exec::serve(api, state, path, parts, &query).await,
            "portforward" => return port_forward::serve(api, state, path, parts, &query).await,
            _ => {}
        }
        // Unauthorized requests are rejected before their body is read.
        match verb {
            Verb::Get | Verb::List | Verb::Watch => {}
            Verb::DeleteCollection => api.authorize_selection(state, verb, &path.target(), &query.selection()).await?,
            _ => api.authorize_early(state, verb, &path.target()).await?,
        }
        if is_resource(path.resource, "", "endpoints") {
            state.notes.warn("v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice");
        }
        let gvk = api.kind_of(path.resource, path.subresource).ok_or_else(StatusError::unknown_resource)?;
        let negotiate = match path.resource.resource.verbs.iter().any(|verb| verb == "get") {
            _ if gvk.arm == CUSTOM_ARM => accept::negotiate_for_custom,
            true => accept::negotiate,
            false => accept::negotiate_without_table,
        };
        let accepted = negotiate(text(&parts.headers, header::ACCEPT))?;
        let mut format = ResponseFormat::accepted(accepted, &parts.headers, &query, api.now_seconds())?;
        let registered = if path.resource.arm == CUSTOM_ARM { api.catalog.of(path.resource) } else { None };
        let definition = registered.as_ref().and_then(|registered| registered.strategy.custom());
        if gvk.arm == CUSTOM_ARM {
            format.printer = definition.map(|definition| definition.printer);
        }
        let request = ObjectRequest { api, state, path, parts, query, format, gvk };
        let response = match verb {
            Verb::Get => request.get().await,
            Verb::List | Verb::Watch => {
                let selection = request.query.selection();
                let response = request.read_collection().await;
                // The options are read before the request is authorized, but a lack of rights is told first.
                if response.as_ref().is_err_and(|error| matches!(error.code(), 400 | 406 | 422)) {
                    api.authorize_selection(state, verb, &path.target(), &selection).await?;
                }
                response
            }
            Verb::Create => request.create(body).await,
            Verb::Update => request.update(body).await,
            Verb::Patch => request.patch(body).await,
            Verb::Delete => request.delete(body).await,
            Verb::DeleteCollection => request.delete_collection(body).await,
        };
        let deprecation = definition.and_then(|definition| definition.deprecation.as_ref());
        let mut response = response.inspect_err(|_| deprecation.into_iter().for_each(|text| state.notes.warn(text)))?;
        response::add_warnings(&mut response, deprecation.map(std::slice::from_ref).unwrap_or_default());
        Ok(response)
    })
}

/// # Errors
/// 405 if the resource does not support the verb, or not at this path.
fn verb(method: &Method, info: &RequestInfo, path: &ObjectPath<'_>) -> Result<Verb> {
    let is_object = !path.name.is_empty();
    // Reviews and bindings have no paths with names.
    if is_object && path.resource.resource.verbs == ["create"] {
        return Err(StatusError::unknown_resource());
    }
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
    check_path_segment(path.name)?;
    Ok(verb)
}

/// Follows `NamespaceKeyFunc`.
///
/// # Errors
/// 400 for a name that no object can have.
fn check_path_segment(name: &str) -> Result<()> {
    let why = match name.chars().find(|c| ['/', '%'].contains(c)) {
        Some(c) => format!("may not contain '{c}'"),
        None if matches!(name, "." | "..") => format!("may not be '{name}'"),
        None => return Ok(()),
    };
    Err(StatusError::bad_request(format!("Name parameter invalid: {name:?}: {why}")))
}

impl ObjectPath<'_> {
    pub fn target(&self) -> Target<'_> {
        Target { resource: self.resource, namespace: self.namespace, name: self.name, subresource: self.subresource }
    }
}

impl ObjectRequest<'_> {
    async fn get(self) -> Result<Response> {
        if self.query.boolean("export") == Some(true) {
            let why = "the export parameter, deprecated since v1.14, is no longer supported";
            return Err(StatusError::bad_request(why));
        }
        let revision = self.query.revision()?.unwrap_or_default();
        let stored = self.api.get(self.state, self.path.target()).await?;
        if revision > stored.revision {
            self.api.check_revision(revision).await?;
        }
        self.format.check_metadata_kind(false)?;
        response::object(StatusCode::OK, &stored, self.format)
    }

    async fn read_collection(mut self) -> Result<Response> {
        if self.query.get("shardSelector").is_some() {
            self.state.notes.warn(
                "shardSelector is not supported: objects from all shards are returned; filter them in the client",
            );
        }
        match query::list_or_watch(&self.query, self.path.is_watch)? {
            ListOrWatch::List(options) => {
                self.format.check_metadata_kind(true)?;
                list::answer(self.api, self.state, self.path.target(), options, self.gvk, self.format).await
            }
            ListOrWatch::Watch(watch) => {
                let fields = Fields::parse(&watch.selection.fields).unwrap_or_default();
                let name = self.path.name;
                if !name.is_empty() && !fields.is_everything() && fields.required("metadata.name") != Some(name) {
                    return Err(StatusError::bad_request("fieldSelector metadata.name doesn't match requested name"));
                }
                // The connection may have broken between two events of one revision.
                let has_many = name.is_empty() && fields.required("metadata.name").is_none();
                let repeats = has_many && watch.from > 1 && self.api.objects.is_shared(watch.from.cast_signed()).await;
                let set = WatchSet {
                    resource: self.path.resource,
                    namespace: self.path.namespace.to_owned(),
                    name: self.path.name.to_owned(),
                    selection: watch.selection.clone(),
                    from: watch.from - u64::from(repeats),
                };
                let watch_stream = self.api.watch(self.state, vec![set]).await?;
                let response = watch::response(watch_stream, &watch, self.gvk, self.format, self.api.clock.clone());
                if is_websocket(&self.parts.headers) {
                    return streams::body::watch(self.api, &self.state.memory, &mut self.parts, response).await;
                }
                Ok(response)
            }
        }
    }

    async fn create(self, body: &mut Body) -> Result<Response> {
        let options = self.write_options("CreateOptions", Causes::default())?;
        let received = self.read_object(body, &options).await?;
        let is_action = self.gvk.arm != CUSTOM_ARM && matches!(self.gvk.kind, "Binding" | "Eviction");
        if is_action && !self.path.name.is_empty() && sent_name(&received.raw) != self.path.name {
            let why = format!("name in URL does not match name in {} object", self.gvk.kind);
            return Err(StatusError::bad_request(why));
        }
        let written = self.api.create(self.state, self.path.target(), received.raw, &options).await;
        if !is_action {
            return self.write_response(written, received.warnings);
        }
        let written = written.inspect_err(|_| self.state.notes.warn_all(received.warnings.clone()))?;
        let status = Status { status: "Success".to_owned(), code: 201, ..Status::default() };
        let code = if written.created { StatusCode::CREATED } else { StatusCode::OK };
        let mut response = response::status(code, &status, self.format.encoding);
        response::add_warnings(&mut response, &[received.warnings, written.warnings].concat());
        Ok(response)
    }

    async fn update(self, body: &mut Body) -> Result<Response> {
        let options = self.write_options("UpdateOptions", Causes::default())?;
        let received = self.read_object(body, &options).await?;
        let written = match check_name(sent_name(&received.raw), self.path.name) {
            Ok(()) => self.api.update(self.state, self.path.target(), received.raw, &options).await,
            Err(error) => Err(error),
        };
        self.write_response(written, received.warnings)
    }

    fn write_options(&self, kind: &str, causes: Causes) -> Result<WriteOptions> {
        let user_agent = text(&self.parts.headers, header::USER_AGENT).unwrap_or_default().to_owned();
        Ok(WriteOptions { user_agent, ..self.query.write_options(kind, causes)? })
    }

    /// A tenant that sends its body slowly continues without its seat.
    async fn read_body(&self, body: &mut Body) -> Result<Bytes> {
        let mut read = pin!(body::read(&self.parts.headers, body));
        if self.state.memory.is_limited() {
            match tokio::time::timeout(TENANT_LEASE, &mut read).await {
                Ok(read) => return read,
                Err(_) => drop(self.state.take_seat()),
            }
        }
        read.await
    }

    async fn reserve_parser(&self, body: &[u8]) -> Result<()> {
        if !self.state.memory.is_limited() {
            return Ok(());
        }
        match Encoding::of_body(text(&self.parts.headers, header::CONTENT_TYPE))? {
            Encoding::Json => cost::reserve_json(self.state, body).await,
            Encoding::Yaml => cost::reserve_yaml(self.state, body).await,
            Encoding::Protobuf => self.state.memory.reserve_sent(2 * body.len(), 0).await,
        }
    }

    async fn read_object(&self, body: &mut Body, options: &WriteOptions) -> Result<body::Received> {
        let bytes = self.read_body(body).await?;
        self.reserve_parser(&bytes).await?;
        let content_type = text(&self.parts.headers, header::CONTENT_TYPE);
        body::object(content_type, &bytes, self.gvk, options.field_validation)
    }

    async fn patch(self, body: &mut Body) -> Result<Response> {
        let kind = patch_kind(text(&self.parts.headers, header::CONTENT_TYPE))?;
        let (force, mut causes) = (self.query.boolean("force"), Causes::default());
        if kind != PatchKind::Apply && force.is_some() {
            causes.forbidden("force", "may not be specified for non-apply patch");
        }
        let options = self.write_options("PatchOptions", causes)?;
        let bytes = self.read_body(body).await?;
        let patch = Patch { kind, body: &bytes, force: force.unwrap_or_default() };
        self.write_response(self.api.patch(self.state, self.path.target(), patch, &options).await, Vec::new())
    }

    /// `warnings` are those of the body; a refusal has them, too.
    fn write_response(&self, written: Result<WriteResult>, mut warnings: Vec<String>) -> Result<Response> {
        let written = written.inspect_err(|_| self.state.notes.warn_all(warnings.clone()))?;
        let code = if written.created { StatusCode::CREATED } else { StatusCode::OK };
        let mut response = response::object(code, &written.object, self.format)?;
        warnings.extend(written.warnings.iter().cloned());
        response::add_warnings(&mut response, &warnings);
        Ok(response)
    }

    async fn delete(self, body: &mut Body) -> Result<Response> {
        let options = self.delete_options(body).await?;
        let deleted = self.api.delete(self.state, self.path.target(), &options).await?;
        if !deleted.gone || returns_deleted(&self.path.resource.resource) {
            let is_accepted = !deleted.gone && options.orphan_dependents == Some(false);
            let code = if is_accepted { StatusCode::ACCEPTED } else { StatusCode::OK };
            return response::object(code, &deleted.object, self.format);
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
        let selected = query::list(&self.query)?;
        let deleted = self.api.delete_collection(self.state, self.path.target(), selected, &options).await?;
        list::whole(self.gvk, &deleted, self.format)
    }

    /// Reads DeleteOptions from the body or, if that is empty, from the query.
    async fn delete_options(&self, body: &mut Body) -> Result<DeleteOptions> {
        let bytes = self.read_body(body).await?;
        if bytes.is_empty() {
            return self.query.delete_options(self.path.name.is_empty());
        }
        self.reserve_parser(&bytes).await?;
        let raw: Bytes = body::options(text(&self.parts.headers, header::CONTENT_TYPE), &bytes, "DeleteOptions")?;
        self.state.memory.hold(protobuf_field::count(&raw, &[]) * 2 * size_of::<String>())?;
        let mut options = DeleteOptions::decode(raw)
            .map_err(|error| StatusError::bad_request(format!("cannot read the DeleteOptions: {error}")))?;
        // Kubernetes ignores the query then, and deletes for real.
        if options.dry_run.is_empty() {
            options.dry_run = self.query.dry_run();
        }
        Ok(options)
    }
}

fn sent_name(raw: &[u8]) -> &str {
    protobuf_field::text(raw, &[1, 1])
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
        _ => Err(StatusError::unsupported_media_type(
            "the body of the request was in an unknown format - accepted media types include: \
             application/json-patch+json, application/merge-patch+json, application/strategic-merge-patch+json, \
             application/apply-patch+yaml",
        )),
    }
}
