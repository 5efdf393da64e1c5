//! Validating and mutating webhook configurations: defaults and validation.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use objects::validate;
use proto::k8s::{
    admissionregistration::v1::{
        MatchCondition, MutatingWebhookConfiguration, RuleWithOperations, ValidatingWebhookConfiguration,
        WebhookClientConfig,
    },
    meta::v1::LabelSelector,
};

use super::{
    admission_policy::refuse_mistakes,
    admission_rule::{name_warnings, validate_choice, validate_conditions, validate_rule},
    webhook::{self, REVIEW_VERSIONS, ServiceAddress},
};
use crate::{Strategy, meta, policy::conditions::Conditions};

/// Webhooks with other side effects would have them in dry runs, too.
const SIDE_EFFECTS: &[&str] = &["None", "NoneOnDryRun"];

/// What the webhooks of both kinds have.
struct Webhook<'a> {
    name: &'a str,
    client_config: Option<&'a WebhookClientConfig>,
    rules: &'a [RuleWithOperations],
    namespace_selector: Option<&'a LabelSelector>,
    object_selector: Option<&'a LabelSelector>,
    side_effects: Option<&'a str>,
    review_versions: &'a [String],
    match_conditions: &'a [MatchCondition],
}

/// Implements [`Strategy`] for both kinds of configurations.
macro_rules! configuration {
    ($strategy:ident, $kind:ty) => {
        pub(super) struct $strategy;

        impl Strategy for $strategy {
            type Object = $kind;

            fn set_defaults(&self, configuration: &mut $kind) {
                for hook in &mut configuration.webhooks {
                    hook.namespace_selector.get_or_insert_default();
                    hook.object_selector.get_or_insert_default();
                }
            }

            fn validate(&self, configuration: &$kind, causes: &mut Causes) {
                let hooks = configuration.webhooks.iter().map(|hook| Webhook {
                    name: &hook.name,
                    client_config: hook.client_config.as_ref(),
                    rules: &hook.rules,
                    namespace_selector: hook.namespace_selector.as_ref(),
                    object_selector: hook.object_selector.as_ref(),
                    side_effects: hook.side_effects.as_deref(),
                    review_versions: &hook.admission_review_versions,
                    match_conditions: &hook.match_conditions,
                });
                validate_webhooks(hooks, causes);
            }

            fn warnings(&self, new: &$kind, _old: Option<&$kind>) -> Vec<String> {
                name_warnings(new)
            }
        }
    };
}

configuration!(MutatingWebhooks, MutatingWebhookConfiguration);
configuration!(ValidatingWebhooks, ValidatingWebhookConfiguration);

fn validate_webhooks<'a>(hooks: impl Iterator<Item = Webhook<'a>>, causes: &mut Causes) {
    let mut names = BTreeSet::new();
    for (index, hook) in hooks.enumerate() {
        let field = format!("webhooks[{index}]");
        validate_name(hook.name, &format!("{field}.name"), causes);
        validate_webhook(&hook, &field, causes);
        let missing = format!("must specify one of {}", REVIEW_VERSIONS.join(", "));
        webhook::validate_versions(hook.review_versions, &format!("{field}.admissionReviewVersions"), &missing, causes);
        if !hook.name.is_empty() && !names.insert(hook.name) {
            causes.duplicate(format!("{field}.name"), hook.name);
        }
    }
}

/// A domain of at least three labels.
fn validate_name(name: &str, field: &str, causes: &mut Causes) {
    let problems = validate::dns_subdomain(name);
    if name.is_empty() {
        causes.required(field, "");
    } else if !problems.is_empty() {
        causes.invalid(field, name, problems.join(","));
    } else if name.split('.').count() < 3 {
        causes.invalid(field, name, "should be a domain with at least three segments separated by dots");
    }
}

fn validate_webhook(hook: &Webhook<'_>, field: &str, causes: &mut Causes) {
    for (index, rule) in hook.rules.iter().enumerate() {
        validate_rule(rule, &format!("{field}.rules[{index}]"), causes);
    }
    if hook.side_effects.is_none() {
        let detail = format!("must specify one of {}", SIDE_EFFECTS.join(", "));
        causes.required(format!("{field}.sideEffects"), &detail);
    }
    validate_choice(hook.side_effects, SIDE_EFFECTS, format!("{field}.sideEffects"), causes);
    meta::validate_selector(hook.namespace_selector, &format!("{field}.namespaceSelector"), causes);
    meta::validate_selector(hook.object_selector, &format!("{field}.objectSelector"), causes);
    let config = hook.client_config.cloned().unwrap_or_default();
    let service = config.service.as_ref().map(|service| ServiceAddress {
        namespace: &service.namespace,
        name: &service.name,
        path: service.path.as_deref(),
        port: service.port,
    });
    webhook::validate(config.url.as_deref(), service, &format!("{field}.clientConfig"), causes);
    let conditions = format!("{field}.matchConditions");
    validate_conditions(hook.match_conditions, &conditions, causes);
    refuse_mistakes(Conditions::of_webhook(hook.match_conditions).mistakes(&conditions), causes);
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::kind::testing::{check, check_defaults};

    #[test]
    fn a_webhook_fails_closed_by_default() {
        check_defaults(
            &MutatingWebhooks,
            "
            webhooks:
            - name: a.example.com
              clientConfig: {service: {namespace: a, name: b}}
              rules: [{operations: [CREATE], apiGroups: [''], apiVersions: [v1], resources: [pods]}]
              sideEffects: None
              admissionReviewVersions: [v1]
            ",
            expect![[r#"
                metadata: {}
                webhooks:
                - name: a.example.com
                  clientConfig:
                    service:
                      namespace: a
                      name: b
                      port: 443
                  rules:
                  - operations:
                    - CREATE
                    apiGroups:
                    - ""
                    apiVersions:
                    - v1
                    resources:
                    - pods
                    scope: '*'
                  failurePolicy: Fail
                  matchPolicy: Equivalent
                  namespaceSelector: {}
                  objectSelector: {}
                  sideEffects: None
                  timeoutSeconds: 10
                  admissionReviewVersions:
                  - v1
                  reinvocationPolicy: Never
            "#]],
        );
    }

    #[test]
    fn webhooks_are_validated() {
        check(
            &ValidatingWebhooks,
            "
            webhooks:
            - name: a.example.com
              clientConfig: {url: https://a.example.com/x}
              rules: [{operations: ['*'], apiGroups: ['*'], apiVersions: ['*'], resources: ['*/*']}]
              sideEffects: None
              admissionReviewVersions: [v1]
            ---
            webhooks:
            - name: short
            - name: a.example.com
              clientConfig: {url: 'http://jane@/x?y#z'}
              rules:
              - {operations: ['*', READ], apiGroups: ['*', a], apiVersions: [''], resources: ['*', pods, pods/*, pods/log]}
              - {}
              failurePolicy: Retry
              sideEffects: Some
              timeoutSeconds: 31
              matchConditions: [{name: a, expression: ' '}, {name: a, expression: 'true'}]
              admissionReviewVersions: [v2, v2]
            - name: a.example.com
              clientConfig: {service: {name: b, path: a//b, port: 0}}
              sideEffects: None
              admissionReviewVersions: [v1]
            ",
            expect![[r#"
                ---
                webhooks[1].rules[0].operations[1]: Unsupported value: "READ": supported values: "*", "CONNECT", "CREATE", "DELETE", "UPDATE"
                webhooks[1].failurePolicy: Unsupported value: "Retry": supported values: "Fail", "Ignore"
                webhooks[1].timeoutSeconds: Invalid value: 31: the timeout value must be between 1 and 30 seconds
                webhooks[0].name: Invalid value: "short": should be a domain with at least three segments separated by dots
                webhooks[0].sideEffects: Required value: must specify one of None, NoneOnDryRun
                webhooks[0].clientConfig: Required value: exactly one of url or service is required
                webhooks[0].admissionReviewVersions: Required value: must specify one of v1, v1beta1
                webhooks[1].rules[0].operations: Invalid value: ["*","READ"]: if '*' is present, must not specify other operations
                webhooks[1].rules[0].apiGroups: Invalid value: ["*","a"]: if '*' is present, must not specify other API groups
                webhooks[1].rules[0].apiVersions[0]: Required value
                webhooks[1].rules[0].resources[3]: Invalid value: "pods/log": if 'pods/*' is present, must not specify pods/log
                webhooks[1].rules[0].resources: Invalid value: ["*","pods","pods/*","pods/log"]: if '*' is present, must not specify other resources without subresources
                webhooks[1].rules[1].operations: Required value
                webhooks[1].rules[1].apiGroups: Required value
                webhooks[1].rules[1].apiVersions: Required value
                webhooks[1].rules[1].resources: Required value
                webhooks[1].sideEffects: Unsupported value: "Some": supported values: "None", "NoneOnDryRun"
                webhooks[1].clientConfig.url: Invalid value: "http": 'https' is the only allowed URL scheme; desired format: https://host[/path]
                webhooks[1].clientConfig.url: Invalid value: "": host must be specified; desired format: https://host[/path]
                webhooks[1].clientConfig.url: Invalid value: "jane": user information is not permitted in the URL
                webhooks[1].clientConfig.url: Invalid value: "z": fragments are not permitted in the URL
                webhooks[1].clientConfig.url: Invalid value: "y": query parameters are not permitted in the URL
                webhooks[1].matchConditions[0].expression: Required value
                webhooks[1].matchConditions[1].name: Duplicate value: "a"
                webhooks[1].admissionReviewVersions[1]: Invalid value: "v2": duplicate version
                webhooks[1].admissionReviewVersions: Invalid value: ["v2","v2"]: must include at least one of v1, v1beta1
                webhooks[2].clientConfig.service.namespace: Required value
                webhooks[2].clientConfig.service.port: Invalid value: 0: port is not valid: must be between 1 and 65535, inclusive
                webhooks[2].clientConfig.service.path: Invalid value: "a//b": must start with a '/'
                webhooks[2].clientConfig.service.path: Invalid value: "a//b": segment[1] may not be empty
                webhooks[2].name: Duplicate value: "a.example.com"
            "#]],
        );
    }
}
