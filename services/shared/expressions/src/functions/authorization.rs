//! What users may do: `authorizer.group('apps').resource('deployments').namespace('default').check('create').allowed()`.

use std::{fmt, sync::Arc};

use super::{Result, Row, text};
use crate::{cost::Cost, meter::Fault, types::Type, value::Value};

pub(super) const AUTHORIZER: &str = "kubernetes.authorization.Authorizer";
pub(super) const PATH_CHECK: &str = "kubernetes.authorization.PathCheck";
pub(super) const GROUP_CHECK: &str = "kubernetes.authorization.GroupCheck";
pub(super) const RESOURCE_CHECK: &str = "kubernetes.authorization.ResourceCheck";
pub(super) const DECISION: &str = "kubernetes.authorization.Decision";

/// Decides what the user of a request, or a service account, may do.
pub trait Authorizer: Sync {
    fn authorize(&self, question: &Question<'_>) -> Decision;
}

/// Who wants to do what.
#[derive(Debug)]
pub struct Question<'q> {
    /// Namespace and name; `None` for the user of the request.
    pub service_account: Option<&'q (String, String)>,
    pub verb: &'q str,
    pub target: &'q Target,
}

/// A resource, or a path that is none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Target {
    /// `/healthz`; empty for a resource.
    pub path: String,
    pub group: String,
    pub resource: String,
    pub subresource: String,
    pub namespace: String,
    pub name: String,
    pub field_selector: String,
    pub label_selector: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decision {
    pub is_allowed: bool,
    pub reason: String,
    pub error: Option<String>,
}

/// A question, as far as it is put, or its answer.
#[derive(Clone)]
pub struct Authorization<'a> {
    authorizer: &'a dyn Authorizer,
    service_account: Option<Arc<(String, String)>>,
    state: State,
}

#[derive(Clone, Debug)]
enum State {
    Begun,
    Group(Arc<Target>),
    /// Of a resource or path.
    Complete(Arc<Target>),
    Decided(Arc<Decision>),
}

impl fmt::Debug for Authorization<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.state.fmt(out)
    }
}

impl<'a> Authorization<'a> {
    /// The value of `authorizer`.
    pub fn new(authorizer: &'a dyn Authorizer) -> Self {
        Self { authorizer, service_account: None, state: State::Begun }
    }

    /// The value of `authorizer.requestResource`.
    pub fn of_resource(authorizer: &'a dyn Authorizer, target: Target) -> Self {
        Self { state: State::Complete(Arc::new(target)), ..Self::new(authorizer) }
    }

    /// The type of `authorizer`.
    pub fn type_of_authorizer() -> Type {
        Type::Other(AUTHORIZER)
    }

    /// The type of `authorizer.requestResource`.
    pub fn type_of_resource() -> Type {
        Type::Other(RESOURCE_CHECK)
    }

    pub(crate) fn type_name(&self) -> &'static str {
        match &self.state {
            State::Begun => AUTHORIZER,
            State::Group(_) => GROUP_CHECK,
            State::Complete(target) if target.path.is_empty() => RESOURCE_CHECK,
            State::Complete(_) => PATH_CHECK,
            State::Decided(_) => DECISION,
        }
    }

    fn with(&self, state: State) -> Value<'a> {
        Value::Authorization(Self { state, ..self.clone() })
    }
}

pub(super) const TABLE: &[Row] = &[
    ("path", &["authorizer.(string) path_check"], Cost::Unit, |args, _| {
        let path = not_blank(&args[1], "path")?;
        Ok(begun(&args[0])?.with(State::Complete(Arc::new(Target { path, ..Target::default() }))))
    }),
    ("group", &["authorizer.(string) group_check"], Cost::Unit, |args, _| {
        let group = text(&args[1])?.to_string();
        Ok(begun(&args[0])?.with(State::Group(Arc::new(Target { group, ..Target::default() }))))
    }),
    ("serviceAccount", &["authorizer.(string, string) authorizer"], Cost::Unit, |args, _| {
        let (namespace, name) = (text(&args[1])?, text(&args[2])?);
        if !objects::validate::dns_subdomain(name).is_empty() {
            return Err(Fault::new("Invalid service account name"));
        }
        if !objects::validate::dns_label(namespace).is_empty() {
            return Err(Fault::new("Invalid service account namespace"));
        }
        let account = Arc::new((namespace.to_string(), name.to_string()));
        Ok(Value::Authorization(Authorization { service_account: Some(account), ..begun(&args[0])?.clone() }))
    }),
    ("resource", &["group_check.(string) resource_check"], Cost::Unit, |args, _| {
        let resource = not_blank(&args[1], "resource")?;
        match &args[0] {
            Value::Authorization(own @ Authorization { state: State::Group(target), .. }) => {
                Ok(own.with(State::Complete(Arc::new(Target { resource, ..(**target).clone() }))))
            }
            _ => Err(Fault::NoOverload),
        }
    }),
    ("subresource", OF_RESOURCE, Cost::Unit, |args, _| narrowed(args, |target| &mut target.subresource)),
    ("namespace", OF_RESOURCE, Cost::Unit, |args, _| narrowed(args, |target| &mut target.namespace)),
    ("name", OF_RESOURCE, Cost::Unit, |args, _| narrowed(args, |target| &mut target.name)),
    ("fieldSelector", OF_RESOURCE, Cost::Selects, |args, _| narrowed(args, |target| &mut target.field_selector)),
    ("labelSelector", OF_RESOURCE, Cost::Selects, |args, _| narrowed(args, |target| &mut target.label_selector)),
    ("check", &["path_check.(string) decision", "resource_check.(string) decision"], Cost::Authorizes, |args, _| {
        let (own, target) = complete(&args[0])?;
        let question = Question { service_account: own.service_account.as_deref(), verb: text(&args[1])?, target };
        Ok(own.with(State::Decided(Arc::new(own.authorizer.authorize(&question)))))
    }),
    ("allowed", &["decision.() bool"], Cost::Unit, |args, _| Ok(Value::Bool(decision(&args[0])?.is_allowed))),
    ("reason", &["decision.() string"], Cost::Unit, |args, _| Ok(Value::text(&*decision(&args[0])?.reason))),
    ("errored", &["decision.() bool"], Cost::Unit, |args, _| Ok(Value::Bool(decision(&args[0])?.error.is_some()))),
    ("error", &["decision.() string"], Cost::Unit, |args, _| {
        Ok(Value::text(decision(&args[0])?.error.as_deref().unwrap_or_default()))
    }),
];

const OF_RESOURCE: &[&str] = &["resource_check.(string) resource_check"];

fn begun<'a, 'v>(value: &'v Value<'a>) -> std::result::Result<&'v Authorization<'a>, Fault> {
    match value {
        Value::Authorization(own @ Authorization { state: State::Begun, .. }) => Ok(own),
        _ => Err(Fault::NoOverload),
    }
}

fn complete<'a, 'v>(value: &'v Value<'a>) -> std::result::Result<(&'v Authorization<'a>, &'v Target), Fault> {
    match value {
        Value::Authorization(own @ Authorization { state: State::Complete(target), .. }) => Ok((own, target)),
        _ => Err(Fault::NoOverload),
    }
}

fn decision<'v>(value: &'v Value<'_>) -> std::result::Result<&'v Decision, Fault> {
    match value {
        Value::Authorization(Authorization { state: State::Decided(decision), .. }) => Ok(decision),
        _ => Err(Fault::NoOverload),
    }
}

fn not_blank(value: &Value<'_>, what: &str) -> std::result::Result<String, Fault> {
    let text = text(value)?;
    if text.trim().is_empty() { Err(format!("{what} must not be empty").into()) } else { Ok(text.to_string()) }
}

/// The question with one more restriction.
fn narrowed<'a>(args: &[Value<'a>], field: fn(&mut Target) -> &mut String) -> Result<'a> {
    let (own, target) = complete(&args[0])?;
    let mut target = target.clone();
    *field(&mut target) = text(&args[1])?.to_string();
    Ok(own.with(State::Complete(Arc::new(target))))
}
