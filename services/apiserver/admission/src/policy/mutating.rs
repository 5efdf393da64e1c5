//! Lets a mutating policy change an object.

use std::sync::Arc;

use apiserver_kinds::{
    RegisteredResource, conversion,
    policy::{evaluation::Inputs, mutation::MutationError},
};
use apiserver_request::status_error::{DeniedBy, Result, StatusError};
use model::schema::Protobuf;
use proto::{
    codec::{proto_to_value, value_to_proto},
    k8s::meta::v1::StatusCause,
};
use serde_json::Value;
use tracing::warn;

use super::{Binding, MutatingPolicy, inputs::Prepared};
use crate::{
    decode::decode_sent,
    request::{AdmissionRequest, View},
};

impl MutatingPolicy {
    /// The view with the changed object, if the policy applies to the request. The object is `None` if it stays as it is.
    /// Selectors see `original`, the request before any policy of this round changed it.
    ///
    /// # Errors
    /// If the policy cannot be carried out, and its failure policy is to fail.
    pub async fn mutate(
        &self,
        original: &AdmissionRequest<'_>,
        request: &AdmissionRequest<'_>,
    ) -> Result<Option<(Arc<View>, Option<Value>)>> {
        let matched = match &self.constraints {
            Ok(constraints) => constraints.matches(original).await.map_err(|error| error.message().to_owned()),
            Err(why) => Err(why.clone()),
        };
        let resource = match matched {
            Ok(Some(resource)) => resource,
            Ok(None) => return Ok(None),
            Err(why) => {
                return self
                    .fail(request, None, "Forbidden", &format!("failed to configure policy: {why}"))
                    .map(|()| None);
            }
        };
        let view = request.view(resource).await?;
        if view.object.is_none() {
            return Ok(None);
        }
        let (mut prepared, mut changed, mut is_applied) = (None, None::<Value>, false);
        for binding in &self.bindings {
            let params = match binding.params(original, self.params.as_ref()).await {
                Ok(params) => params,
                Err(why) => {
                    self.fail(request, Some(binding), "Forbidden", &format!("failed to configure binding: {why}"))?;
                    continue;
                }
            };
            for params in &params {
                let prepared = match &mut prepared {
                    Some(prepared) => prepared,
                    none => none.insert(Prepared::new(request, view.clone()).await?),
                };
                let mut inputs = prepared.inputs(params.as_ref())?;
                inputs.object = changed.as_ref().or(inputs.object);
                match self.apply(request, &view, inputs) {
                    Ok(None) => {}
                    Ok(Some(result)) => {
                        is_applied = true;
                        changed = result.or(changed);
                    }
                    Err(why) => self.fail(request, Some(binding), "Invalid", &why.to_string())?,
                }
            }
        }
        Ok(is_applied.then_some((view, changed)))
    }

    /// The changed object; `None` if a condition is false, `Some(None)` if nothing changes.
    fn apply(
        &self,
        request: &AdmissionRequest<'_>,
        view: &View,
        inputs: Inputs<'_>,
    ) -> Result<Option<Option<Value>>, MutationError> {
        if !self.expressions.apply_to(inputs)? {
            return Ok(None);
        }
        let registered = request.cluster.catalog.of(view.resource).filter(|_| request.is_whole());
        let custom = registered.as_ref().and_then(|registered| registered.strategy.custom());
        let on_skip = |why: &MutationError| {
            warn!(policy = self.name, %why, "cannot apply a mutation, continuing without it");
        };
        // An invalid object passes unchanged, and is rejected when the policy's result is decoded.
        let set_defaults = |value: Value| {
            registered.as_ref().and_then(|registered| with_defaults(request, view, registered, &value)).unwrap_or(value)
        };
        let changed = match (custom, &view.object) {
            (Some(custom), _) => {
                self.expressions.changed(inputs, custom.schema.object_type(), set_defaults, on_skip)?
            }
            (None, Some(object)) => {
                self.expressions.changed(inputs, Protobuf::Message(object.kind.message), set_defaults, on_skip)?
            }
            (None, None) => None,
        };
        Ok(Some(changed))
    }

    fn fail(&self, request: &AdmissionRequest<'_>, binding: Option<&Binding>, reason: &str, why: &str) -> Result<()> {
        if self.fails_open {
            warn!(policy = self.name, why, "cannot apply an admission policy, continuing without it");
            return Ok(());
        }
        let message = match binding {
            Some(binding) => {
                format!("policy '{}' with binding '{}' denied request: {why}", self.name, binding.name)
            }
            None => format!("policy {:?} denied request: {why}", self.name),
        };
        let target = &request.caller.target;
        let mut status = StatusError::forbidden(target.resource, target.name, "").into_status();
        status.reason = reason.to_owned();
        status.message.clone_from(&message);
        let cause = StatusCause { message, ..StatusCause::default() };
        Err(StatusError::from_status(status).with_causes(vec![cause]).denied_by(DeniedBy::Policy(&self.name)))
    }
}

/// Applies the defaults of the object's kind. Returns `None` if the object cannot be decoded.
fn with_defaults(
    request: &AdmissionRequest<'_>,
    view: &View,
    registered: &RegisteredResource,
    value: &Value,
) -> Option<Value> {
    let kind = view.object.as_ref()?.kind;
    if value["apiVersion"] != kind.api_version || value["kind"] != kind.kind {
        return None;
    }
    let raw = value_to_proto(kind.message, value).ok()?.bytes;
    let mut object = decode_sent(view.resource, registered, &raw).ok()?;
    if let Some(conversion) = conversion::of(view.resource) {
        object = conversion.to_storage(&*object, request.object).ok()?;
    }
    registered.strategy.set_defaults(&mut *object);
    let raw = match conversion::of(view.resource) {
        Some(conversion) => conversion.convert_stored(&*object).encode(),
        None => object.encode(),
    };
    proto_to_value(kind.message, &raw, Some((kind.api_version, kind.kind))).ok()
}
