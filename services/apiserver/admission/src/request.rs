//! A request as admission sees it: who does what to which object. Webhooks and policies read it.
//!
//! Making an [`AdmissionRequest`] costs nothing: objects become JSON when a webhook or policy that matches reads them, once
//! per API version.

use std::sync::{Arc, OnceLock};

use apiserver_kinds::{AnyObject, conversion};
use apiserver_request::{
    CUSTOM_ARM, FieldValidation, GroupVersionKind, RequestContext, Target, WriteOptions,
    notes::Notes,
    state::RequestState,
    status_error::{Result, StatusError},
};
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use proto::{
    codec::{ResourceInfo, proto_to_json, proto_to_value, schema},
    k8s::meta::v1::{DeleteOptions, ObjectMeta},
};
use serde_json::{Map, Value, json};

use crate::cluster::Cluster;

/// The version of the options of requests.
const META_VERSION: &str = "meta.k8s.io/v1";

/// What a request does to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Create,
    Update,
    Delete,
    /// Exec, attach, port-forward, proxy.
    Connect,
}

impl Operation {
    /// "CREATE", as in rules and reviews.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Create => "CREATE",
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
            Self::Connect => "CONNECT",
        }
    }
}

/// The options that a client sent with its request.
#[derive(Clone, Copy, Debug)]
pub enum RequestOptions<'a> {
    Write(&'a WriteOptions),
    Delete(&'a DeleteOptions),
    /// CONNECT has none.
    None,
}

/// Who writes what: the part of an [`AdmissionRequest`] that stays the same while a write is tried again.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    pub state: &'a RequestState,
    /// The resource in the version that the client asked for. The name is empty for a new object without one.
    pub target: Target<'a>,
    pub options: RequestOptions<'a>,
}

/// One attempt to write an object, or to connect to one.
pub struct AdmissionRequest<'a> {
    pub cluster: &'a Cluster,
    pub caller: Caller<'a>,
    pub operation: Operation,
    /// The kind of the objects: that of the resource, or of its subresource, such as Scale.
    pub kind: GroupVersionKind,
    /// The new object, in the version that is stored; `None` for DELETE and CONNECT.
    pub object: Option<&'a dyn AnyObject>,
    /// The stored object; `None` for CREATE and CONNECT.
    pub old_object: Option<&'a dyn AnyObject>,
    views: Mutex<Vec<Arc<View>>>,
}

/// The objects of a request in one API version, which a webhook or policy has asked for by its rules.
pub struct View {
    pub resource: &'static ResourceInfo,
    pub object: Option<JsonObject>,
    pub old_object: Option<JsonObject>,
}

/// An object that becomes JSON when it is read, once.
pub struct JsonObject {
    pub kind: GroupVersionKind,
    raw: Vec<u8>,
    text: OnceLock<Bytes>,
    value: OnceLock<Value>,
}

impl JsonObject {
    fn new(kind: GroupVersionKind, raw: Vec<u8>) -> Self {
        Self { kind, raw, text: OnceLock::new(), value: OnceLock::new() }
    }

    /// The object as JSON text.
    ///
    /// # Errors
    /// If the object cannot be encoded.
    pub fn text(&self) -> Result<&Bytes> {
        if let Some(text) = self.text.get() {
            return Ok(text);
        }
        let GroupVersionKind { message, api_version, kind, .. } = self.kind;
        let mut text = Vec::with_capacity(self.raw.len() * 4);
        proto_to_json(message, &self.raw, Some((api_version, kind)), &mut text).map_err(StatusError::internal)?;
        Ok(self.text.get_or_init(|| text.into()))
    }

    /// The object as a JSON value.
    ///
    /// # Errors
    /// If the object cannot be encoded.
    pub fn value(&self) -> Result<&Value> {
        if let Some(value) = self.value.get() {
            return Ok(value);
        }
        let GroupVersionKind { message, api_version, kind, .. } = self.kind;
        let value = proto_to_value(message, &self.raw, Some((api_version, kind))).map_err(StatusError::internal)?;
        Ok(self.value.get_or_init(|| value))
    }
}

impl<'a> Caller<'a> {
    /// The namespace of the request. That of a Namespace is its own name.
    pub fn namespace(&self) -> &'a str {
        if is_namespaces(self.target.resource) { self.target.name } else { self.target.namespace }
    }

    /// Whether nothing is stored.
    pub(crate) fn is_dry_run(&self) -> bool {
        match self.options {
            RequestOptions::Write(options) => options.dry_run,
            RequestOptions::Delete(options) => options.dry_run.iter().any(|stage| stage == "All"),
            RequestOptions::None => false,
        }
    }
}

impl<'a> AdmissionRequest<'a> {
    /// A request that writes an object: `object` is new, `old_object` is stored.
    pub fn new(
        cluster: &'a Cluster,
        caller: Caller<'a>,
        kind: GroupVersionKind,
        object: Option<&'a dyn AnyObject>,
        old_object: Option<&'a dyn AnyObject>,
    ) -> Self {
        let operation = match (object, old_object) {
            (Some(_), None) => Operation::Create,
            (Some(_), Some(_)) => Operation::Update,
            (None, _) => Operation::Delete,
        };
        Self { cluster, caller, operation, kind, object, old_object, views: Mutex::default() }
    }

    /// A request that connects to an object, with the options of the connection: a `PodExecOptions`, for example.
    pub fn connect(cluster: &'a Cluster, caller: Caller<'a>, message: &'static str, options: Vec<u8>) -> Result<Self> {
        let id = schema().message(message).ok_or_else(|| StatusError::internal(format!("no message {message}")))?;
        let kind = GroupVersionKind { message: id, arm: 0, api_version: "v1", kind: schema()[id].name };
        let options = JsonObject::new(kind, options);
        let view = View { resource: caller.target.resource, object: Some(options), old_object: None };
        let views = Mutex::new(vec![Arc::new(view)]);
        Ok(Self { cluster, caller, operation: Operation::Connect, kind, object: None, old_object: None, views })
    }

    pub(crate) fn notes(&self) -> &'a Notes {
        &self.caller.state.notes
    }

    /// The metadata of the new and of the stored object.
    pub fn metadata(&self) -> impl Iterator<Item = &'a ObjectMeta> + use<'a> {
        self.object.into_iter().chain(self.old_object).map(AnyObject::meta)
    }

    /// The objects in the version of a resource: the requested one, or an equivalent one.
    ///
    /// # Errors
    /// If the object cannot be converted.
    pub async fn view(&self, resource: &'static ResourceInfo) -> Result<Arc<View>> {
        let known = self.views.lock().iter().find(|view| std::ptr::eq(view.resource, resource)).cloned();
        if let Some(view) = known {
            return Ok(view);
        }
        let object = self.in_version(self.object, resource).await?;
        let old_object = self.in_version(self.old_object, resource).await?;
        let view = Arc::new(View { resource, object, old_object });
        self.views.lock().push(view.clone());
        Ok(view)
    }

    /// Whether the objects are those of the resource itself, which have versions, or of another kind.
    pub(crate) fn is_whole(&self) -> bool {
        let resource = self.caller.target.resource;
        self.kind == GroupVersionKind::of(resource)
    }

    async fn in_version(
        &self,
        object: Option<&dyn AnyObject>,
        resource: &'static ResourceInfo,
    ) -> Result<Option<JsonObject>> {
        let Some(object) = object else { return Ok(None) };
        if !self.is_whole() {
            return Ok(Some(JsonObject::new(self.kind, object.encode())));
        }
        let raw = match conversion::of(resource) {
            Some(conversion) => conversion.convert_stored(object).encode(),
            None if resource.arm == CUSTOM_ARM => {
                self.cluster.custom_in_version(object.encode(), self.caller.target.resource, resource).await?
            }
            None => object.encode(),
        };
        Ok(Some(JsonObject::new(GroupVersionKind::of(resource), raw)))
    }

    /// An `AdmissionRequest` of `admission.k8s.io` without uid, object and oldObject, for a webhook or policy that gets the
    /// objects in the version of `view`.
    pub(crate) fn describe(&self, view: &View) -> Map<String, Value> {
        let Caller { state, target, .. } = self.caller;
        let seen = if self.is_whole() { GroupVersionKind::of(view.resource) } else { self.kind };
        let mut request = Map::new();
        request.insert("kind".to_owned(), group_version_kind(seen));
        request.insert("resource".to_owned(), group_version_resource(view.resource));
        set_text(&mut request, "subResource", target.subresource);
        request.insert("requestKind".to_owned(), group_version_kind(self.kind));
        request.insert("requestResource".to_owned(), group_version_resource(target.resource));
        set_text(&mut request, "requestSubResource", target.subresource);
        set_text(&mut request, "name", target.name);
        set_text(&mut request, "namespace", self.caller.namespace());
        set_text(&mut request, "operation", self.operation.as_str());
        request.insert("userInfo".to_owned(), user_info(state));
        request.insert("dryRun".to_owned(), json!(self.caller.is_dry_run()));
        request.insert("options".to_owned(), self.options());
        request
    }

    fn options(&self) -> Value {
        match self.caller.options {
            RequestOptions::None => Value::Null,
            RequestOptions::Write(options) => {
                let kind = if self.operation == Operation::Create { "CreateOptions" } else { "UpdateOptions" };
                let mut value = json!({ "kind": kind, "apiVersion": META_VERSION });
                if options.dry_run {
                    value["dryRun"] = json!(["All"]);
                }
                if !options.field_manager.is_empty() {
                    value["fieldManager"] = json!(options.field_manager);
                }
                match options.field_validation {
                    FieldValidation::Ignore => value["fieldValidation"] = json!("Ignore"),
                    FieldValidation::Strict => value["fieldValidation"] = json!("Strict"),
                    // The default.
                    FieldValidation::Warn => {}
                }
                value
            }
            RequestOptions::Delete(options) => {
                let message = schema().message("k8s.api.meta.v1.DeleteOptions");
                let value = message.and_then(|message| {
                    proto_to_value(message, &options.encode_to_vec(), Some((META_VERSION, "DeleteOptions"))).ok()
                });
                value.unwrap_or_default()
            }
        }
    }
}

/// Whether these are the Namespaces themselves.
pub(crate) fn is_namespaces(resource: &ResourceInfo) -> bool {
    resource.resource.group.is_empty() && resource.resource.plural == "namespaces"
}

fn set_text(object: &mut Map<String, Value>, name: &str, text: &str) {
    if !text.is_empty() {
        object.insert(name.to_owned(), json!(text));
    }
}

fn group_version_kind(kind: GroupVersionKind) -> Value {
    let (group, version) = kind.api_version.split_once('/').unwrap_or(("", kind.api_version));
    json!({ "group": group, "version": version, "kind": kind.kind })
}

fn group_version_resource(info: &ResourceInfo) -> Value {
    let resource = &info.resource;
    json!({ "group": resource.group, "version": resource.version, "resource": resource.plural })
}

fn user_info(user: &RequestContext) -> Value {
    let mut info = Map::new();
    set_text(&mut info, "username", &user.user);
    set_text(&mut info, "uid", &user.uid);
    if !user.groups.is_empty() {
        info.insert("groups".to_owned(), json!(user.groups));
    }
    if !user.extra.is_empty() {
        info.insert("extra".to_owned(), json!(user.extra));
    }
    info.into()
}
