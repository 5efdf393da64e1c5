//! Validating and mutating admission policies, and their bindings: defaults and validation.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use objects::validate;
use proto::{
    Kind,
    k8s::{
        admissionregistration::v1::{
            AuditAnnotation, MatchResources, MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding, Mutation,
            ParamKind, ParamRef, ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding, Validation, Variable,
        },
        meta::v1::Time,
    },
};
use serde_json::json;

use super::admission_rule::{name_warnings, validate_choice, validate_conditions, validate_rule};
use crate::{
    Strategy, conditions,
    custom::SharedCustomResources,
    meta,
    policy::{evaluation::InvalidExpression, mutation::Mutations, type_checking, validation::Validations},
};

const MUTATING_OPERATIONS: &[&str] = &["*", "CONNECT", "CREATE", "UPDATE"];
const REASONS: &[&str] = &["Forbidden", "Invalid", "RequestEntityTooLarge"];
const NOT_FOUND_ACTIONS: &[&str] = &["Deny", "Allow"];
const ANNOTATIONS_MAX: usize = 20;
const ANNOTATION_BYTES_MAX: usize = 5 << 10;
/// Words of the expression language that are no names.
const RESERVED: &str = "true false null in as break const continue else for function if import let loop package namespace return var void while";

#[derive(Default)]
pub(super) struct ValidatingPolicies(pub SharedCustomResources);

impl Strategy for ValidatingPolicies {
    type Object = ValidatingAdmissionPolicy;

    fn set_defaults(&self, policy: &mut ValidatingAdmissionPolicy) {
        let spec = policy.spec.get_or_insert_default();
        spec.match_constraints.as_mut().into_iter().for_each(default_resources);
    }

    fn prepare_create(&self, policy: &mut ValidatingAdmissionPolicy, _now: Time) {
        check_types(policy, 1, &self.0);
    }

    fn prepare_update(&self, new: &mut ValidatingAdmissionPolicy, old: &ValidatingAdmissionPolicy) {
        if new.spec != old.spec {
            check_types(new, old.meta().generation + 1, &self.0);
        }
    }

    fn prepare_status(&self, new: &mut ValidatingAdmissionPolicy, old: &ValidatingAdmissionPolicy) {
        meta::reset_for_status(new.meta_mut(), old.meta());
    }

    fn validate(&self, policy: &ValidatingAdmissionPolicy, causes: &mut Causes) {
        let spec = policy.spec.clone().unwrap_or_default();
        validate_constraints(spec.param_kind.as_ref(), spec.match_constraints.as_ref(), causes);
        validate_conditions(&spec.match_conditions, "spec.matchConditions", causes);
        validate_variables(&spec.variables, causes);
        if spec.validations.is_empty() && spec.audit_annotations.is_empty() {
            let detail = "validations or auditAnnotations must contain at least one item";
            causes.required("spec.validations", detail);
            causes.required("spec.auditAnnotations", detail);
        }
        for (index, validation) in spec.validations.iter().enumerate() {
            validate_validation(validation, &format!("spec.validations[{index}]"), causes);
        }
        validate_annotations(&policy.meta().name, &spec.audit_annotations, causes);
        refuse_mistakes(Validations::mistakes(&spec), causes);
    }

    /// Follows `validateValidatingAdmissionPolicyStatus`.
    fn validate_status(&self, new: &ValidatingAdmissionPolicy, _old: &ValidatingAdmissionPolicy, causes: &mut Causes) {
        let Some(status) = &new.status else { return };
        conditions::validate(&status.conditions, "status.conditions", causes);
        for (index, warning) in status.type_checking.iter().flat_map(|checked| &checked.expression_warnings).enumerate()
        {
            let field = format!("status.typeChecking.expressionWarnings[{index}].fieldRef");
            let path = warning.field_ref.trim();
            if path.is_empty() {
                causes.required(field, "");
            } else if path.rfind('[') > path.rfind(']') {
                // Go's parser takes nearly any other text for a path.
                causes.invalid(field, path, "invalid JSONPath: unterminated array");
            }
        }
    }

    fn warnings(&self, new: &ValidatingAdmissionPolicy, _old: Option<&ValidatingAdmissionPolicy>) -> Vec<String> {
        name_warnings(new)
    }
}

pub(super) struct MutatingPolicies;

impl Strategy for MutatingPolicies {
    type Object = MutatingAdmissionPolicy;

    fn set_defaults(&self, policy: &mut MutatingAdmissionPolicy) {
        let spec = policy.spec.get_or_insert_default();
        spec.match_constraints.as_mut().into_iter().for_each(default_resources);
    }

    fn validate(&self, policy: &MutatingAdmissionPolicy, causes: &mut Causes) {
        let spec = policy.spec.clone().unwrap_or_default();
        validate_constraints(spec.param_kind.as_ref(), spec.match_constraints.as_ref(), causes);
        validate_mutated(spec.match_constraints.as_ref(), "spec.matchConstraints", causes);
        validate_conditions(&spec.match_conditions, "spec.matchConditions", causes);
        validate_variables(&spec.variables, causes);
        if spec.mutations.is_empty() {
            causes.required("spec.mutations", "mutations must contain at least one item");
        }
        for (index, mutation) in spec.mutations.iter().enumerate() {
            validate_mutation(mutation, &format!("spec.mutations[{index}]"), causes);
        }
        refuse_mistakes(Mutations::mistakes(&spec), causes);
    }

    fn warnings(&self, new: &MutatingAdmissionPolicy, _old: Option<&MutatingAdmissionPolicy>) -> Vec<String> {
        name_warnings(new)
    }
}

pub(super) struct ValidatingPolicyBindings;

impl Strategy for ValidatingPolicyBindings {
    type Object = ValidatingAdmissionPolicyBinding;

    fn set_defaults(&self, binding: &mut ValidatingAdmissionPolicyBinding) {
        let resources = binding.spec.as_mut().and_then(|spec| spec.match_resources.as_mut());
        resources.into_iter().for_each(default_resources);
    }

    fn validate(&self, binding: &ValidatingAdmissionPolicyBinding, causes: &mut Causes) {
        let spec = binding.spec.clone().unwrap_or_default();
        validate_binding(spec.param_ref.as_ref(), spec.match_resources.as_ref(), causes);
        let has = |wanted: &str| spec.validation_actions.iter().any(|action| action == wanted);
        if has("Deny") && has("Warn") {
            let detail = "must not contain both Deny and Warn (repeating the same validation failure information in \
                          the API response and headers serves no purpose)";
            causes.invalid_json("spec.validationActions", json!(spec.validation_actions), detail);
        }
    }

    fn warnings(
        &self,
        new: &ValidatingAdmissionPolicyBinding,
        _old: Option<&ValidatingAdmissionPolicyBinding>,
    ) -> Vec<String> {
        name_warnings(new)
    }
}

pub(super) struct MutatingPolicyBindings;

impl Strategy for MutatingPolicyBindings {
    type Object = MutatingAdmissionPolicyBinding;

    fn set_defaults(&self, binding: &mut MutatingAdmissionPolicyBinding) {
        let resources = binding.spec.as_mut().and_then(|spec| spec.match_resources.as_mut());
        resources.into_iter().for_each(default_resources);
    }

    fn validate(&self, binding: &MutatingAdmissionPolicyBinding, causes: &mut Causes) {
        let spec = binding.spec.clone().unwrap_or_default();
        validate_binding(spec.param_ref.as_ref(), spec.match_resources.as_ref(), causes);
        validate_mutated(spec.match_resources.as_ref(), "spec.matchResources", causes);
    }

    fn warnings(
        &self,
        new: &MutatingAdmissionPolicyBinding,
        _old: Option<&MutatingAdmissionPolicyBinding>,
    ) -> Vec<String> {
        name_warnings(new)
    }
}

/// Notes in the status which types of objects do not fit the expressions. In Kubernetes a controller does.
fn check_types(policy: &mut ValidatingAdmissionPolicy, generation: i64, custom: &SharedCustomResources) {
    let custom = custom.read().clone();
    let type_checking = policy.spec.as_ref().map(|spec| type_checking::check(spec, &custom));
    let status = policy.status.get_or_insert_default();
    (status.observed_generation, status.type_checking) = (generation, type_checking);
}

/// Refuses expressions that cannot be compiled, unless they are refused already.
pub(super) fn refuse_mistakes(mistakes: Vec<InvalidExpression>, causes: &mut Causes) {
    for InvalidExpression { field, text, why } in mistakes {
        if !causes.iter().any(|cause| cause.field == field) {
            causes.invalid(field, &text, why);
        }
    }
}

fn default_resources(resources: &mut MatchResources) {
    resources.namespace_selector.get_or_insert_default();
    resources.object_selector.get_or_insert_default();
}

fn validate_constraints(params: Option<&ParamKind>, constraints: Option<&MatchResources>, causes: &mut Causes) {
    if let Some(params) = params {
        validate_param_kind(params, causes);
    }
    let Some(constraints) = constraints else {
        causes.required("spec.matchConstraints", "");
        return;
    };
    validate_match(constraints, "spec.matchConstraints", causes);
    if constraints.resource_rules.is_empty() {
        causes.required("spec.matchConstraints.resourceRules", "");
    }
}

fn validate_param_kind(params: &ParamKind, causes: &mut Causes) {
    let (field, api_version) = ("spec.paramKind.apiVersion", params.api_version.as_str());
    let (group, version) = api_version.rsplit_once('/').unwrap_or(("", api_version));
    if api_version.is_empty() {
        causes.required(field, "");
    } else if group.contains('/') {
        causes.invalid(field, api_version, format!("unexpected GroupVersion string: {api_version}"));
    } else {
        let problems = if group.is_empty() { Vec::new() } else { validate::dns_subdomain(group) };
        if !problems.is_empty() {
            causes.invalid(field, group, problems.join(","));
        }
        let problems = validate::dns1035_label(version);
        if version.is_empty() {
            causes.invalid(field, api_version, "version must be specified");
        } else if !problems.is_empty() {
            causes.invalid(field, version, problems.join(","));
        }
    }
    let problems = validate::dns1035_label(&params.kind.to_lowercase());
    if params.kind.is_empty() {
        causes.required("spec.paramKind.kind", "");
    } else if !problems.is_empty() {
        let detail = format!("may have mixed case, but should otherwise match: {}", problems.join(","));
        causes.invalid("spec.paramKind.kind", &params.kind, detail);
    }
}

fn validate_match(resources: &MatchResources, field: &str, causes: &mut Causes) {
    meta::validate_selector(resources.namespace_selector.as_ref(), &format!("{field}.namespaceSelector"), causes);
    meta::validate_selector(resources.object_selector.as_ref(), &format!("{field}.objectSelector"), causes);
    for (list, rules) in
        [("resourceRules", &resources.resource_rules), ("excludeResourceRules", &resources.exclude_resource_rules)]
    {
        for (index, rule) in rules.iter().enumerate() {
            let rule = rule.rule_with_operations.clone().unwrap_or_default();
            validate_rule(&rule, &format!("{field}.{list}[{index}]"), causes);
        }
    }
}

/// What is deleted cannot be changed.
fn validate_mutated(resources: Option<&MatchResources>, field: &str, causes: &mut Causes) {
    let rules = resources.into_iter().flat_map(|resources| &resources.resource_rules);
    for operation in rules.filter_map(|rule| rule.rule_with_operations.as_ref()).flat_map(|rule| &rule.operations) {
        let field = format!("{field}.resourceRules.operations");
        validate_choice(Some(operation), MUTATING_OPERATIONS, field, causes);
    }
}

fn validate_variables(variables: &[Variable], causes: &mut Causes) {
    for (index, Variable { name, expression }) in variables.iter().enumerate() {
        let field = format!("spec.variables[{index}]");
        let is_word = name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_')
            && !name.starts_with(|c: char| c.is_ascii_digit());
        if name.trim().is_empty() {
            causes.required(format!("{field}.name"), "name is not specified");
        } else if !is_word || RESERVED.split(' ').any(|word| word == name) {
            causes.invalid(format!("{field}.name"), name, "must be a valid CEL identifier");
        }
        if expression.trim().is_empty() {
            causes.required(format!("{field}.expression"), "expression is not specified");
        }
    }
}

fn validate_validation(validation: &Validation, field: &str, causes: &mut Causes) {
    let is_blank = |text: &str| !text.is_empty() && text.trim().is_empty();
    if validation.expression.trim().is_empty() {
        causes.required(format!("{field}.expression"), "expression is not specified");
    }
    for (name, text) in [("messageExpression", &validation.message_expression), ("message", &validation.message)] {
        if is_blank(text) {
            causes.invalid(format!("{field}.{name}"), text, "must be non-empty if specified");
        }
    }
    if validation.message.trim().contains(['\n', '\r']) {
        causes.invalid(format!("{field}.message"), &validation.message, "must not contain line breaks");
    }
    validate_choice(validation.reason.as_deref(), REASONS, format!("{field}.reason"), causes);
}

fn validate_annotations(policy: &str, annotations: &[AuditAnnotation], causes: &mut Causes) {
    if annotations.len() > ANNOTATIONS_MAX {
        let detail = format!("must not have more than {ANNOTATIONS_MAX} auditAnnotations");
        causes.invalid_json("spec.auditAnnotations", annotations.len(), detail);
    }
    let mut keys = BTreeSet::new();
    for (index, AuditAnnotation { key, value_expression }) in annotations.iter().enumerate() {
        let field = format!("spec.auditAnnotations[{index}]");
        if policy.is_empty() {
            causes.invalid(format!("{field}.key"), key, "requires metadata.name be non-empty");
        } else {
            let qualified = format!("{policy}/{key}");
            causes.invalid_each(format!("{field}.key"), &qualified, validate::qualified_name(&qualified));
        }
        let value = format!("{field}.valueExpression");
        match value_expression.trim().len() {
            0 => causes.required(value, "valueExpression is not specified"),
            1..=ANNOTATION_BYTES_MAX => {}
            _ => causes.required(value, &format!("must not exceed {ANNOTATION_BYTES_MAX} bytes in length")),
        }
        if !keys.insert(key) {
            causes.duplicate(format!("{field}.key"), key);
        }
    }
}

fn validate_mutation(mutation: &Mutation, field: &str, causes: &mut Causes) {
    let json = mutation.json_patch.as_ref().map(|patch| &patch.expression);
    let apply = mutation.apply_configuration.as_ref().map(|apply| &apply.expression);
    let patch_type = mutation.patch_type.as_str();
    let (wanted, other) = match patch_type {
        "JSONPatch" => (("jsonPatch", json), ("applyConfiguration", apply)),
        "ApplyConfiguration" => (("applyConfiguration", apply), ("jsonPatch", json)),
        _ => return,
    };
    match wanted {
        (name, None) => {
            causes.required(format!("{field}.{name}"), &format!("must be specified when patchType is {patch_type}"));
        }
        (name, Some(expression)) if expression.trim().is_empty() => {
            causes.required(format!("{field}.{name}.expression"), "");
        }
        _ => {}
    }
    if let (name, Some(_)) = other {
        let detail = format!("must not be specified when patchType is {patch_type}");
        causes.invalid(format!("{field}.{name}"), &format!("{{{name}}}"), detail);
    }
}

fn validate_binding(params: Option<&ParamRef>, resources: Option<&MatchResources>, causes: &mut Causes) {
    if let Some(params) = params {
        validate_param_ref(params, causes);
    }
    if let Some(resources) = resources {
        validate_match(resources, "spec.matchResources", causes);
    }
}

fn validate_param_ref(params: &ParamRef, causes: &mut Causes) {
    let field = "spec.paramRef";
    meta::validate_selector(params.selector.as_ref(), &format!("{field}.selector"), causes);
    match (params.name.is_empty(), &params.selector) {
        (false, Some(_)) => {
            for part in ["name", "selector"] {
                causes.forbidden(format!("{field}.{part}"), "name and selector are mutually exclusive");
            }
        }
        (true, None) => causes.required(field, "one of name or selector must be specified"),
        _ => {}
    }
    let action = params.parameter_not_found_action.as_deref().unwrap_or_default();
    causes.one_of(format!("{field}.parameterNotFoundAction"), action, NOT_FOUND_ACTIONS);
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::kind::testing::check;

    #[test]
    fn a_policy_says_what_it_applies_to_and_checks() {
        check(
            &ValidatingPolicies::default(),
            "
            metadata: {name: a}
            spec:
              matchConstraints:
                resourceRules: [{operations: [CREATE], apiGroups: [apps], apiVersions: [v1], resources: [deployments]}]
              validations: [{expression: object.spec.replicas < 5}]
            ---
            spec: {}
            ---
            metadata: {name: a}
            spec:
              failurePolicy: Retry
              paramKind: {apiVersion: a/b/c}
              matchConstraints: {resourceRules: [{resourceNames: [a, a]}]}
              variables: [{name: in, expression: a}, {name: b}]
              validations: [{message: ' ', reason: Odd}]
              auditAnnotations: [{key: a b, valueExpression: x}]
            ",
            expect![[r#"
                ---
                spec.matchConstraints: Required value
                spec.validations: Required value: validations or auditAnnotations must contain at least one item
                spec.auditAnnotations: Required value: validations or auditAnnotations must contain at least one item
                ---
                spec.matchConstraints.resourceRules[0].resourceNames[1]: Duplicate value: "a"
                spec.failurePolicy: Unsupported value: "Retry": supported values: "Fail", "Ignore"
                spec.paramKind.apiVersion: Invalid value: "a/b/c": unexpected GroupVersion string: a/b/c
                spec.paramKind.kind: Required value
                spec.matchConstraints.resourceRules[0].operations: Required value
                spec.matchConstraints.resourceRules[0].apiGroups: Required value
                spec.matchConstraints.resourceRules[0].apiVersions: Required value
                spec.matchConstraints.resourceRules[0].resources: Required value
                spec.variables[0].name: Invalid value: "in": must be a valid CEL identifier
                spec.variables[1].expression: Required value: expression is not specified
                spec.validations[0].expression: Required value: expression is not specified
                spec.validations[0].message: Invalid value: " ": must be non-empty if specified
                spec.validations[0].reason: Unsupported value: "Odd": supported values: "Forbidden", "Invalid", "RequestEntityTooLarge"
                spec.auditAnnotations[0].key: Invalid value: "a/a b": name part must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an alphanumeric character (e.g. 'MyName',  or 'my.name',  or '123-abc', regex used for validation is '([A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]')
                spec.variables[0].expression: Invalid value: "a": compilation failed: ERROR: <input>:1:1: undeclared reference to 'a' (in container '')
                 | a
                 | ^
                spec.auditAnnotations[0].valueExpression: Invalid value: "x": compilation failed: ERROR: <input>:1:1: undeclared reference to 'x' (in container '')
                 | x
                 | ^
            "#]],
        );
        check(
            &MutatingPolicies,
            "
            spec:
              matchConstraints:
                resourceRules: [{operations: [DELETE], apiGroups: [''], apiVersions: [v1], resources: [pods]}]
              mutations: [{patchType: JSONPatch, applyConfiguration: {expression: x}}, {patchType: Merge}]
            ",
            expect![[r#"
                spec.mutations[1].patchType: Unsupported value: "Merge": supported values: "ApplyConfiguration", "JSONPatch"
                spec.reinvocationPolicy: Required value
                spec.matchConstraints.resourceRules.operations: Unsupported value: "DELETE": supported values: "*", "CONNECT", "CREATE", "UPDATE"
                spec.mutations[0].jsonPatch: Required value: must be specified when patchType is JSONPatch
                spec.mutations[0].applyConfiguration: Invalid value: "{applyConfiguration}": must not be specified when patchType is JSONPatch
            "#]],
        );
    }

    #[test]
    fn a_binding_names_a_policy_and_actions() {
        check(
            &ValidatingPolicyBindings,
            "
            spec: {policyName: a, validationActions: [Deny]}
            ---
            spec: {paramRef: {name: a, selector: {}}, validationActions: [Deny, Warn, Warn, Log]}
            ---
            spec: {policyName: A, paramRef: {parameterNotFoundAction: Deny}}
            ",
            expect![[r#"
                ---
                spec.policyName: Required value
                spec.validationActions[2]: Duplicate value: "Warn"
                spec.validationActions[3]: Unsupported value: "Log": supported values: "Audit", "Deny", "Warn"
                spec.paramRef.name: Forbidden: name and selector are mutually exclusive
                spec.paramRef.selector: Forbidden: name and selector are mutually exclusive
                spec.paramRef.parameterNotFoundAction: Required value
                spec.validationActions: Invalid value: ["Deny","Warn","Warn","Log"]: must not contain both Deny and Warn (repeating the same validation failure information in the API response and headers serves no purpose)
                ---
                spec.policyName: Invalid value: "A": a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or '.', and must start and end with an alphanumeric character (e.g. 'example.com', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*')
                spec.validationActions: Required value: at least one validation action is required
                spec.paramRef: Required value: one of name or selector must be specified
            "#]],
        );
        check(
            &MutatingPolicyBindings,
            "spec: {}",
            expect![[r#"
            spec.policyName: Required value
        "#]],
        );
    }
}
