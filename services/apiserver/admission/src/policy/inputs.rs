//! What the expressions for a request read, as JSON.

use std::sync::Arc;

use apiserver_auth::{
    attributes::{Action, Attributes},
    authorization::Authorizer as Rights,
};
use apiserver_kinds::policy::evaluation::Inputs;
use apiserver_request::{
    RequestContext,
    status_error::{Result, StatusError},
};
use expressions::{Authorizer, Decision, Question, Target};
use objects::selector::{Fields, Labels};
use prost::Message as _;
use proto::codec::{proto_to_value, schema};
use serde_json::Value;

use crate::request::{AdmissionRequest, View, is_namespaces};

/// The values of a request's variables, in the version that a policy wants.
pub(crate) struct Prepared<'a> {
    view: Arc<View>,
    request: Value,
    namespace: Option<Value>,
    target: Target,
    user: Asking<'a>,
}

impl<'a> Prepared<'a> {
    /// # Errors
    /// 404 if the namespace does not exist.
    pub async fn new(request: &AdmissionRequest<'a>, view: Arc<View>) -> Result<Self> {
        let caller = &request.caller;
        let name = caller.namespace();
        let namespace = if name.is_empty() || is_namespaces(caller.target.resource) {
            None
        } else {
            let found = request.cluster.namespace(&caller.state.staged, name).await?;
            let message = schema().message("k8s.api.core.v1.Namespace").ok_or_else(StatusError::unknown_resource)?;
            Some(proto_to_value(message, &found.encode_to_vec(), None).map_err(StatusError::internal)?)
        };
        let resource = &caller.target.resource.resource;
        let target = Target {
            group: resource.group.clone(),
            resource: resource.plural.clone(),
            subresource: caller.target.subresource.to_owned(),
            namespace: name.to_owned(),
            name: caller.target.name.to_owned(),
            ..Target::default()
        };
        let request_object = Value::Object(request.describe(&view));
        let user = Asking { rights: &request.cluster.authorizer, context: caller.state };
        Ok(Self { view, request: request_object, namespace, target, user })
    }

    /// # Errors
    /// If an object cannot be converted.
    pub fn inputs<'p>(&'p self, params: Option<&'p Value>) -> Result<Inputs<'p>> {
        Ok(Inputs {
            object: self.view.object.as_ref().map(|object| object.value()).transpose()?,
            old_object: self.view.old_object.as_ref().map(|object| object.value()).transpose()?,
            request: &self.request,
            params,
            namespace: self.namespace.as_ref(),
            authorizer: &self.user,
            target: &self.target,
        })
    }
}

/// The user of a request, whose rights an expression asks for.
struct Asking<'a> {
    rights: &'a Rights,
    context: &'a RequestContext,
}

impl Authorizer for Asking<'_> {
    fn authorize(&self, question: &Question<'_>) -> Decision {
        let account = question.service_account.map(|(namespace, name)| service_account(namespace, name));
        let context = account.as_ref().unwrap_or(self.context);
        let Target { path, group, resource, subresource, namespace, name, field_selector, label_selector } =
            question.target;
        let answer = if path.is_empty() {
            let fields = Some(field_selector).filter(|text| !text.is_empty()).and_then(|text| Fields::parse(text).ok());
            let labels = Some(label_selector).filter(|text| !text.is_empty()).and_then(|text| Labels::parse(text).ok());
            let attributes = Attributes {
                verb: question.verb,
                group,
                version: "",
                resource,
                subresource,
                namespace,
                name,
                fields: fields.as_ref(),
                labels: labels.as_ref(),
            };
            self.rights.explain_now(context, Action::Resource(&attributes))
        } else {
            self.rights.explain_now(context, Action::Path { verb: question.verb, path })
        };
        Decision { is_allowed: answer.is_allowed, reason: answer.reason, error: None }
    }
}

fn service_account(namespace: &str, name: &str) -> RequestContext {
    RequestContext {
        user: format!("system:serviceaccount:{namespace}:{name}"),
        groups: vec![
            "system:serviceaccounts".to_owned(),
            format!("system:serviceaccounts:{namespace}"),
            "system:authenticated".to_owned(),
        ],
        ..RequestContext::default()
    }
}
