//! Asks the validating policies about a request, and does what their bindings say.

use apiserver_kinds::policy::validation::Denial;
use apiserver_request::{
    notes::Notes,
    status_error::{DeniedBy, Result, StatusError},
};
use proto::k8s::meta::v1::StatusCause;
use serde_json::json;
use tracing::warn;

use super::{Binding, Policies, ValidatingPolicy, inputs::Prepared, params};
use crate::request::AdmissionRequest;

const FAILURE: &str = "validation.policy.admission.k8s.io/validation_failure";

/// Why a request is refused.
struct Refusal {
    policy: String,
    message: String,
    reason: String,
}

impl Policies {
    /// Evaluates all validating policies that apply to a request.
    ///
    /// # Errors
    /// The first refusal, in the order of the policies' names.
    pub async fn validate(&self, request: &AdmissionRequest<'_>) -> Result<()> {
        if !self.exist(request.caller.target.resource) {
            return Ok(());
        }
        let mut refusals = Vec::new();
        for policy in self.validating().iter() {
            policy.validate(request, &mut refusals).await?;
        }
        match refusals.into_iter().next() {
            Some(refusal) => Err(refusal.status(request)),
            None => Ok(()),
        }
    }
}

impl Refusal {
    fn status(self, request: &AdmissionRequest<'_>) -> StatusError {
        let target = &request.caller.target;
        let mut status = StatusError::forbidden(target.resource, target.name, &self.message).into_status();
        status.code = match self.reason.as_str() {
            "Forbidden" => 403,
            "Unauthorized" => 401,
            "RequestEntityTooLarge" => 413,
            _ => 422,
        };
        status.reason = self.reason;
        let cause = StatusCause { message: self.message, ..StatusCause::default() };
        StatusError::from_status(status).with_causes(vec![cause]).denied_by(DeniedBy::Policy(&self.policy))
    }
}

impl ValidatingPolicy {
    async fn validate(&self, request: &AdmissionRequest<'_>, refusals: &mut Vec<Refusal>) -> Result<()> {
        let matched = match &self.constraints {
            Ok(constraints) => constraints.matches(request).await.map_err(|error| error.message().to_owned()),
            Err(why) => Err(why.clone()),
        };
        let resource = match matched {
            Ok(Some(resource)) => resource,
            Ok(None) => return Ok(()),
            Err(why) => {
                self.fail(None, &format!("failed to configure policy: {why}"), refusals);
                return Ok(());
            }
        };
        let mut annotations: Vec<(String, Vec<String>)> = Vec::new();
        let mut prepared = None;
        for binding in &self.bindings {
            let params = match binding.params(request, self.params.as_ref()).await {
                Ok(params) => params,
                Err(why) => {
                    self.fail(Some(binding), &format!("failed to configure binding: {why}"), refusals);
                    continue;
                }
            };
            if params.is_empty() {
                continue;
            }
            let prepared = match &mut prepared {
                Some(prepared) => prepared,
                none => none.insert(Prepared::new(request, request.view(resource).await?).await?),
            };
            for params in &params {
                let verdict = self.expressions.judge(prepared.inputs(params.as_ref())?);
                for denial in verdict.denials {
                    self.act(request.notes(), binding, denial, refusals);
                }
                for why in verdict.faults {
                    refusals.push(self.refusal(Some(binding), &why, "Invalid"));
                }
                for (key, value) in verdict.annotations {
                    add(&mut annotations, key, value);
                }
            }
        }
        for (key, values) in annotations {
            request.notes().annotate(format!("{}/{key}", self.name), values.join(", "));
        }
        Ok(())
    }

    /// Carries out the actions of a binding for a request that is not valid.
    fn act(&self, notes: &Notes, binding: &Binding, denial: Denial, refusals: &mut Vec<Refusal>) {
        let Denial { index, message, reason } = denial;
        for action in &binding.actions {
            match action.as_str() {
                "Deny" => refusals.push(self.refusal(Some(binding), &message, &reason)),
                "Warn" => notes.warn(format!(
                    "Validation failed for ValidatingAdmissionPolicy '{}' with binding '{}': {message}",
                    self.name, binding.name
                )),
                "Audit" => {
                    let failure = json!([{
                        "message": message,
                        "policy": self.name,
                        "binding": binding.name,
                        "expressionIndex": index,
                        "validationActions": binding.actions,
                    }]);
                    notes.annotate(FAILURE, failure.to_string());
                }
                _ => {}
            }
        }
    }

    fn fail(&self, binding: Option<&Binding>, why: &str, refusals: &mut Vec<Refusal>) {
        if self.fails_open {
            warn!(policy = self.name, why, "cannot apply an admission policy, continuing without it");
        } else {
            refusals.push(self.refusal(binding, why, "Invalid"));
        }
    }

    fn refusal(&self, binding: Option<&Binding>, why: &str, reason: &str) -> Refusal {
        let with = binding.map(|binding| format!(" with binding '{}'", binding.name)).unwrap_or_default();
        let message = format!("ValidatingAdmissionPolicy '{}'{with} denied request: {why}", self.name);
        Refusal { policy: self.name.clone(), message, reason: reason.to_owned() }
    }
}

fn add(annotations: &mut Vec<(String, Vec<String>)>, key: String, value: String) {
    match annotations.iter_mut().find(|(known, _)| *known == key) {
        Some((_, values)) if values.contains(&value) => {}
        Some((_, values)) => values.push(value),
        None => annotations.push((key, vec![value])),
    }
}

impl Binding {
    /// The parameters for a request; none if the binding does not apply to it.
    ///
    /// # Errors
    /// Why the binding cannot be applied.
    pub(super) async fn params(
        &self,
        request: &AdmissionRequest<'_>,
        kind: Option<&proto::k8s::admissionregistration::v1::ParamKind>,
    ) -> Result<Vec<Option<serde_json::Value>>, String> {
        if let Some(constraints) = &self.constraints {
            let constraints = constraints.as_ref().map_err(Clone::clone)?;
            let matched = constraints.matches(request).await.map_err(|error| error.message().to_owned())?;
            if matched.is_none() {
                return Ok(Vec::new());
            }
        }
        params::collect(request, kind, self.params.as_ref()).await
    }
}
