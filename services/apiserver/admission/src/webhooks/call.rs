//! Calls admission webhooks, and carries out what their failure policies say.

use std::time::Instant;

use apiserver_outbound::webhook::CallError;
use apiserver_request::{
    notes::Notes,
    status_error::{DeniedBy, Result, StatusError},
};
use futures::future::{BoxFuture, join_all};
use serde_json::{Value, json};
use tracing::warn;
use uuid::Uuid;

use super::{
    Hook, Phase,
    review::{self, Verdict},
};
use crate::request::{AdmissionRequest, View};

const MUTATION: &str = "mutation.webhook.admission.k8s.io/";
const PATCH: &str = "patch.webhook.admission.k8s.io/";
const VALIDATION: &str = "validating.webhook.admission.k8s.io/";

/// Why a webhook did not allow a request.
enum Failure {
    /// It could not be called, or gave no valid answer: its failure policy decides.
    Call(CallError),
    /// It has refused the request.
    Refused(StatusError),
    /// Its patch does not fit the object, or it cannot be called for this request.
    Unusable(StatusError),
}

impl Hook {
    /// Lets a mutating webhook change the object, if its rules match. `round` and `index` name the call in the audit log.
    /// Returns the view with the changed object, and whether the webhook was called.
    ///
    /// # Errors
    /// The refusal, or 500 if the webhook fails and its policy is to fail.
    pub async fn mutate(
        &self,
        request: &AdmissionRequest<'_>,
        round: usize,
        index: usize,
    ) -> Result<Option<(std::sync::Arc<View>, Option<Value>)>> {
        let Some(resource) = self.matches(request).await? else { return Ok(None) };
        let view = request.view(resource).await?;
        let place = format!("round_{round}_index_{index}");
        let answer = self.measured(request, async {
            let verdict = self.ask(request, &view).await?;
            self.patched(request.notes(), &view, &verdict, &place)
        });
        let answer = answer.await;
        let is_changed = matches!(&answer, Ok(Some(value)) if Some(value) != self.object(&view));
        let note = json!({ "configuration": self.configuration, "webhook": self.name, "mutated": is_changed });
        request.notes().annotate(format!("{MUTATION}{place}"), note.to_string());
        match answer {
            Ok(changed) => Ok(Some((view, changed.filter(|_| is_changed)))),
            Err(failure) => {
                self.go_on_after(request, failure, || format!("failed-open.{MUTATION}{place}"))?;
                Ok(Some((view, None)))
            }
        }
    }

    fn object<'a>(&self, view: &'a View) -> Option<&'a Value> {
        view.object.as_ref().and_then(|object| object.value().ok())
    }

    /// The object with the webhook's patch; `None` without one.
    fn patched(&self, notes: &Notes, view: &View, verdict: &Verdict, place: &str) -> Result<Option<Value>, Failure> {
        if verdict.patch.is_empty() {
            return Ok(None);
        }
        let undecodable = |error: serde_json::Error| {
            let message = format!("received undecodable patch in webhook response: {error}");
            Failure::Call(CallError { message, code: 503 })
        };
        let patch: Vec<Value> = serde_json::from_slice(&verdict.patch).map_err(undecodable)?;
        if patch.is_empty() {
            return Ok(None);
        }
        let unusable = |why: String| Failure::Unusable(StatusError::internal(why));
        let Some(object) = &view.object else {
            let name = &self.name;
            return Err(unusable(format!(
                "admission webhook {name:?} attempted to modify the object, which is not supported for this operation"
            )));
        };
        let object = object.value().map_err(Failure::Unusable)?;
        let patched = model::patch::json(object, &verdict.patch).map_err(|error| unusable(error.to_string()))?;
        let (configuration, webhook) = (&self.configuration, &self.name);
        let note =
            json!({ "configuration": configuration, "webhook": webhook, "patch": patch, "patchType": "JSONPatch" });
        notes.annotate_object(format!("{PATCH}{place}"), note.to_string());
        Ok(Some(patched))
    }

    /// Sends the review, and reads the answer.
    fn ask<'a>(&'a self, request: &'a AdmissionRequest<'a>, view: &'a View) -> BoxFuture<'a, Result<Verdict, Failure>> {
        Box::pin(async move {
            let name = &self.name;
            if request.caller.is_dry_run() && !self.allows_dry_run {
                let why = format!("admission webhook {name:?} does not support dry run");
                return Err(Failure::Unusable(StatusError::bad_request(why)));
            }
            let failed = |message: String, code: u16| Failure::Call(CallError { message, code });
            let version = self.review_version.ok_or_else(|| {
                let why = "could not create admission objects: webhook does not accept known AdmissionReview versions \
                       (v1, v1beta1)";
                failed(why.to_owned(), 400)
            })?;
            let uid = Uuid::new_v4().to_string();
            let question = review::question(request, view, version, &uid).map_err(Failure::Unusable)?;
            let webhook = self.webhook.as_ref();
            let webhook = webhook.map_err(|why| failed(format!("could not get REST client: {why}"), 500))?;
            let timeout = request.caller.state.limit_timeout(self.timeout).map_err(Failure::Unusable)?;
            let clients = &request.cluster.service_clients;
            let server = format!("webhook {name:?} of {}", self.configuration);
            let answer = Box::pin(webhook.call(clients, question, timeout));
            let answer = clients
                .slow_calls
                .limit(server, Some(request.caller.state), answer)
                .await
                .map_err(Failure::Unusable)?;
            if answer.is_err() {
                // Whatever its failure policy says, there is no time to go on.
                request.caller.state.limit_timeout(self.timeout).map_err(Failure::Unusable)?;
            }
            let answer =
                answer.map_err(|error| failed(format!("failed to call webhook: {}", error.message), error.code))?;
            let verdict = review::verdict(&answer, self.phase, version, &uid);
            let mut verdict =
                verdict.map_err(|why| failed(format!("received invalid webhook response: {why}"), 503))?;
            for (key, value) in std::mem::take(&mut verdict.annotations) {
                request.notes().annotate(format!("{name}/{key}"), value);
            }
            request.notes().warn_all(std::mem::take(&mut verdict.warnings));
            if verdict.allowed { Ok(verdict) } else { Err(Failure::Refused(review::refusal(name, verdict.status))) }
        })
    }

    async fn measured<T>(
        &self,
        request: &AdmissionRequest<'_>,
        call: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let began = Instant::now();
        let result = call.await;
        let (code, rejection) = match &result {
            Ok(_) => (200, None),
            Err(Failure::Call(error)) => (error.code, (!self.fails_open).then_some("calling_webhook_error")),
            Err(Failure::Refused(status)) => (status.code(), Some("no_error")),
            Err(Failure::Unusable(_)) => (0, Some("apiserver_internal_error")),
        };
        let names = [self.name.as_str(), self.phase.as_str(), request.operation.as_str()];
        request.cluster.metrics.called(names, began.elapsed(), code, rejection);
        result
    }

    /// Returns if the request may go on without the webhook.
    fn go_on_after(
        &self,
        request: &AdmissionRequest<'_>,
        failure: Failure,
        key: impl FnOnce() -> String,
    ) -> Result<()> {
        let (name, configuration) = (&self.name, &self.configuration);
        match failure {
            Failure::Refused(status) | Failure::Unusable(status) => Err(status.denied_by(DeniedBy::Webhook(name))),
            Failure::Call(CallError { message, .. }) if self.fails_open => {
                warn!(webhook = name, configuration, message, "cannot call a webhook, continuing without it");
                request.cluster.metrics.failed_open(name, self.phase.as_str());
                request.notes().annotate(key(), name.clone());
                Ok(())
            }
            Failure::Call(CallError { message, .. }) => {
                warn!(webhook = name, configuration, message, "cannot call a webhook, rejecting the request");
                let error = StatusError::internal(format!("failed calling webhook {name:?}: {message}"));
                Err(error.denied_by(DeniedBy::Webhook(name)))
            }
        }
    }

    async fn validate(&self, request: &AdmissionRequest<'_>, view: &View, index: usize) -> Result<()> {
        match self.measured(request, self.ask(request, view)).await {
            Ok(_) => Ok(()),
            Err(failure) => {
                self.go_on_after(request, failure, || format!("failed-open.{VALIDATION}round_0_index_{index}"))
            }
        }
    }
}

/// Asks all validating webhooks whose rules match, at the same time.
///
/// # Errors
/// The first refusal, in the order of the webhooks.
pub(crate) async fn validate(hooks: &[Hook], request: &AdmissionRequest<'_>) -> Result<()> {
    let mut calls = Vec::new();
    for hook in hooks {
        if let Some(resource) = hook.matches(request).await? {
            let view = request.view(resource).await?;
            let index = calls.len();
            calls.push(async move { hook.validate(request, &view, index).await });
        }
    }
    join_all(calls).await.into_iter().collect()
}

impl Phase {
    /// The label in metrics.
    fn as_str(self) -> &'static str {
        match self {
            Self::Mutating => "admit",
            Self::Validating => "validating",
        }
    }
}
