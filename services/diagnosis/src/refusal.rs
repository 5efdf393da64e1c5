//! Why the API server refuses a pod that a controller wants to create.

use proto::k8s::{
    admissionregistration::v1::{
        MutatingWebhookConfiguration, ServiceReference, ValidatingWebhookConfiguration, WebhookClientConfig,
    },
    core::v1::{ResourceQuota, Service},
};

use crate::{
    remedies::{argument, set_at},
    report::ObjectRef,
    service,
    snapshot::{Found, Snapshot},
    steps::{Cause, Steps, quoted},
};

/// `owner` is what creates the pods; `template` has their template.
pub fn explain(
    snapshot: &Snapshot,
    owner: &ObjectRef,
    template: &ObjectRef,
    message: &str,
    steps: &mut Steps,
) -> Cause {
    let namespace = owner.namespace.as_str();
    // `pods "web-x" is forbidden: exceeded quota: ...`
    let why = message.split_once(" is forbidden: ").map_or(message, |(_, why)| why);
    let cause = |text: String| Cause::new(format!("{template} gets no pods: {text}."));
    let correct = format!("Correct the pod template of {template}");
    if let Some(rest) = why.strip_prefix("exceeded quota: ") {
        return quota(template, namespace, rest, steps);
    }
    if let Some(rest) = why.strip_prefix("failed quota: ") {
        return undeclared(template, namespace, rest, steps);
    }
    if why.contains(" usage per ") || why.contains("max limit to request ratio") {
        let range = "RESOURCE=AMOUNT";
        return cause(format!("a LimitRange forbids them: {}", quoted(why.trim_matches(['[', ']']))))
            .with([set_at(template, "Keep its limits", "resources", &format!("--requests={range} --limits={range}"))])
            .run("Or look at the LimitRange, to change it", format!("stay describe limitranges -n {namespace}"));
    }
    if let Some((level, violations)) = why.strip_prefix("violates PodSecurity ").and_then(|rest| rest.split_once(": "))
    {
        let level = level.trim_matches('"').split(':').next().unwrap_or_default();
        let label = "pod-security.kubernetes.io/enforce=LEVEL";
        let violations = quoted(violations);
        return cause(format!(
            "the namespace enforces the Pod Security level {level}, and they violate it: {violations}"
        ))
        .advise(correct)
        .run("Or allow more in this namespace", format!("stay label namespace {namespace} {label} --overwrite"));
    }
    if let Some(account) = why.strip_prefix("error looking up service account ") {
        let account = account.split([':', ' ']).next().and_then(|path| path.rsplit('/').next()).unwrap_or_default();
        return cause(format!("their ServiceAccount {account:?} does not exist"))
            .run("Create it", format!("stay create serviceaccount {account} -n {namespace}"))
            .with([set_at(template, "Or use another one", "serviceaccount", "NAME")]);
    }
    if let Some(class) = why.strip_prefix("no PriorityClass with name ") {
        let class = class.split(' ').next().unwrap_or_default();
        return cause(format!("their PriorityClass {class:?} does not exist"))
            .run("Create it", format!("stay create priorityclass {class} --value=1000"))
            .advise(format!("Or correct priorityClassName in the pod template of {template}"));
    }
    if let Some((_, rest)) = message.split_once("failed calling webhook ") {
        let name = rest.trim_start_matches('"').split('"').next().unwrap_or_default();
        return silent_webhook(snapshot, template, name, steps);
    }
    let webhook = message.split_once("admission webhook ").and_then(|(_, rest)| rest.split_once(" denied the request"));
    if let Some((name, said)) = webhook {
        let said = quoted(said.trim_start_matches([':', ' ']));
        return cause(format!("the admission webhook {name} refuses them: {said}"))
            .advise(format!("{correct}, or ask who runs the webhook"));
    }
    if why.starts_with("ValidatingAdmissionPolicy") {
        return cause(quoted(why)).advise(format!("{correct}, or the policy"));
    }
    cause(quoted(why)).advise(correct)
}

/// `compute, requested: pods=1, used: pods=3, limited: pods=3`
fn quota(template: &ObjectRef, namespace: &str, rest: &str, steps: &mut Steps) -> Cause {
    let (name, amounts) = rest.split_once(", ").unwrap_or((rest, ""));
    let part = |word: &str| {
        let after = amounts.split_once(&format!("{word}: ")).map_or("", |(_, after)| after);
        after.split(", ").next().unwrap_or_default().trim_end_matches('.')
    };
    let (requested, used, limited) = (part("requested"), part("used"), part("limited"));
    let object = ObjectRef::named::<ResourceQuota>(namespace, name);
    steps.problem(object.clone(), format!("is used up: {used} of {limited}"));
    let hard = limited.split(',').filter_map(|one| one.split_once('='));
    let hard: Vec<String> = hard.map(|(resource, _)| format!(r#""{resource}":"AMOUNT""#)).collect();
    let patch = format!(r#"'{{"spec":{{"hard":{{{}}}}}}}'"#, hard.join(","));
    Cause::new(format!(
        "{template} gets no more pods: the quota {name:?} allows {limited}, {used} is in use, and a pod needs {requested}."
    ))
    .run("Raise the quota", format!("stay patch {} -p {patch}", argument(&object)))
    .advise("Or delete something that counts, such as other pods of the namespace")
}

/// `compute: must specify limits.cpu for: web; limits.memory for: web`
fn undeclared(template: &ObjectRef, namespace: &str, rest: &str, steps: &mut Steps) -> Cause {
    let (quota, wanted) = rest.split_once(": must specify ").unwrap_or((rest, ""));
    let missing = wanted.split("; ").filter_map(|part| part.split(" for: ").next()).filter(|name| !name.is_empty());
    let missing: Vec<&str> = missing.collect();
    let names = missing.join(", ");
    steps.problem(ObjectRef::named::<ResourceQuota>(namespace, quota), format!("requires {names} of every container"));
    Cause::new(format!("{template} gets no pods: the quota {quota:?} requires that every container sets {names}."))
        .with([set_at(template, "Set them", "resources", &flags(&missing))])
        .run("Or give containers defaults, by a LimitRange", format!("stay apply -n {namespace} -f LIMITRANGE.yaml"))
}

/// `requests.cpu` and `limits.memory` as flags of `stay set resources`.
fn flags(missing: &[&str]) -> String {
    let of = |kind: &str| {
        let names = missing.iter().filter_map(|name| match name.split_once('.') {
            Some((of, resource)) => (of == kind).then_some(resource),
            None => (kind == "requests").then_some(*name),
        });
        let amounts: Vec<String> = names.map(|name| format!("{name}=AMOUNT")).collect();
        (!amounts.is_empty()).then(|| format!("--{kind}={}", amounts.join(",")))
    };
    ["requests", "limits"].into_iter().filter_map(of).collect::<Vec<_>>().join(" ")
}

/// A webhook that does not answer stops everything that it has to review.
fn silent_webhook(snapshot: &Snapshot, template: &ObjectRef, name: &str, steps: &mut Steps) -> Cause {
    let text =
        format!("{template} gets no pods: the admission webhook {name:?} has to review them, and does not answer.");
    let Some((configuration, backend)) = configuration(snapshot, name) else {
        return Cause::new(text)
            .run("Find its configuration", "stay get validatingwebhookconfigurations,mutatingwebhookconfigurations")
            .advise("Start its server again, or set its failurePolicy to Ignore");
    };
    steps.problem(configuration.clone(), format!("requires an answer of the webhook {name:?}"));
    let delete = ("If the webhook was uninstalled, delete its configuration", format!("stay delete {configuration}"));
    let Some(backend) = backend else {
        return Cause::new(text).advise("Start its server again").run(delete.0, delete.1);
    };
    let service = ObjectRef::named::<Service>(&backend.namespace, &backend.name);
    let found = snapshot.get::<Service>(&backend.namespace, &backend.name);
    if found.is_absent() {
        steps.problem(service.clone(), "does not exist");
        let text = format!("{text} Its {service} in {} does not exist.", backend.namespace);
        return Cause::new(text).run(delete.0, delete.1);
    }
    if let Found::Present(found) = found
        && !steps.has(&service)
        && let Some(cause) = service::explain(snapshot, found, steps)
    {
        return cause.after(text).run(delete.0, delete.1);
    }
    Cause::new(text)
        .run("See whether its server works", format!("stay why {}", argument(&service)))
        .run(delete.0, delete.1)
}

/// The configuration that has a webhook of this name, and the Service behind it.
fn configuration(snapshot: &Snapshot, name: &str) -> Option<(ObjectRef, Option<ServiceReference>)> {
    let service = |config: &Option<WebhookClientConfig>| config.as_ref().and_then(|config| config.service.clone());
    // Both are asked for at once.
    let validating = snapshot.list::<ValidatingWebhookConfiguration>("").unwrap_or_default();
    let mutating = snapshot.list::<MutatingWebhookConfiguration>("").unwrap_or_default();
    let mut validating = validating.into_iter().filter_map(|configuration| {
        let webhook = configuration.webhooks.iter().find(|webhook| webhook.name == name)?;
        Some((ObjectRef::of(&**configuration), service(&webhook.client_config)))
    });
    let mut mutating = mutating.into_iter().filter_map(|configuration| {
        let webhook = configuration.webhooks.iter().find(|webhook| webhook.name == name)?;
        Some((ObjectRef::of(&**configuration), service(&webhook.client_config)))
    });
    validating.next().or_else(|| mutating.next())
}
