//! The admission webhook that denies pods, or does not answer.

use proto::k8s::{
    admissionregistration::v1::{MutatingWebhookConfiguration, ValidatingWebhookConfiguration, WebhookClientConfig},
    core::v1::Service,
};
use shell_command::command;

use super::{FailedCreate, correct, no_pods};
use crate::{
    remedies::argument,
    report::ObjectRef,
    service,
    snapshot::{Found, Snapshot},
    steps::{ABSENT, Cause, Steps, quoted},
};

/// The reason of the API server's Status where it cannot call a webhook.
pub const CALL_FAILED: &str = "InternalError";

pub struct Webhook<'a> {
    pub name: &'a str,
    pub configuration: ObjectRef,
    /// Whether a request fails if it does not answer.
    pub is_required: bool,
    client: Option<&'a WebhookClientConfig>,
}

impl Webhook<'_> {
    pub fn service(&self) -> Option<ObjectRef> {
        let service = self.client?.service.as_ref()?;
        Some(ObjectRef::named::<Service>(&service.namespace, &service.name))
    }
}

pub fn explain(
    snapshot: &Snapshot,
    workload: &ObjectRef,
    name: &str,
    failed: &FailedCreate<'_>,
    steps: &mut Steps,
) -> Cause {
    let has_answered = failed.reason.as_deref() != Some(CALL_FAILED);
    let as_said = no_pods(workload, &quoted(failed.message))
        .advise(format!("{}, or contact the webhook's owner", correct(workload)));
    let Some(webhook) = all(snapshot).into_iter().flatten().find(|one| one.name == name) else {
        return if has_answered { as_said } else { of_unknown(workload, failed) };
    };
    let (backend, configuration) = (webhook.service(), webhook.configuration);
    steps.problem(configuration.clone(), format!("requires a response from the webhook {name:?}"));
    if has_answered {
        return as_said;
    }
    let silent = no_pods(workload, &format!("the admission webhook {name:?} must review them, but is not responding"));
    let cause = match (backend.as_ref().and_then(|backend| of_service(snapshot, backend, steps)), backend) {
        (Some(cause), _) => cause.after(silent.text),
        (None, Some(backend)) => silent.run("Check the webhook's server", command!("stay why {}", argument(&backend))),
        (None, None) => silent.advise("Restart the webhook's server"),
    };
    cause.run(
        "If the webhook was uninstalled, delete its configuration",
        command!("stay delete {}", argument(&configuration)),
    )
}

/// For an internal error, where no webhook's configuration is known.
pub fn of_unknown(workload: &ObjectRef, failed: &FailedCreate<'_>) -> Cause {
    let find = "stay get validatingwebhookconfigurations,mutatingwebhookconfigurations";
    no_pods(workload, &quoted(failed.message))
        .run("If the error mentions a webhook, find its configuration", find)
        .advise("Restart the webhook's server, or set its failurePolicy to Ignore")
}

/// What is wrong with the Service behind a webhook.
fn of_service(snapshot: &Snapshot, backend: &ObjectRef, steps: &mut Steps) -> Option<Cause> {
    match snapshot.get::<Service>(&backend.namespace, &backend.name) {
        Found::Absent => {
            steps.problem(backend.clone(), ABSENT);
            Some(Cause::new(format!("Its {backend} in {} does not exist.", backend.namespace)))
        }
        Found::Present(found) if !steps.has(backend) => service::explain(snapshot, found, steps),
        _ => None,
    }
}

pub fn all(snapshot: &Snapshot) -> Option<Vec<Webhook<'_>>> {
    // Both are asked for at once.
    let validating = snapshot.list::<ValidatingWebhookConfiguration>("");
    let mutating = snapshot.list::<MutatingWebhookConfiguration>("");
    let mut found = Vec::new();
    for configuration in validating? {
        found.extend(configuration.webhooks.iter().map(|one| Webhook {
            name: &one.name,
            configuration: ObjectRef::of(&**configuration),
            is_required: one.failure_policy.as_deref() != Some("Ignore"),
            client: one.client_config.as_ref(),
        }));
    }
    for configuration in mutating? {
        found.extend(configuration.webhooks.iter().map(|one| Webhook {
            name: &one.name,
            configuration: ObjectRef::of(&**configuration),
            is_required: one.failure_policy.as_deref() != Some("Ignore"),
            client: one.client_config.as_ref(),
        }));
    }
    Some(found)
}
