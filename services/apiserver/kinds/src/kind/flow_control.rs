//! FlowSchemas and PriorityLevelConfigurations: defaults and validation.

use std::collections::BTreeSet;

use apiserver_request::Causes;
use objects::validate;
use proto::{
    Kind,
    k8s::flowcontrol::v1::{
        FlowSchema, FlowSchemaSpec, LimitResponse, LimitedPriorityLevelConfiguration, NonResourcePolicyRule,
        PolicyRulesWithSubjects, PriorityLevelConfiguration, QueuingConfiguration, ResourcePolicyRule, Subject,
    },
};
use serde_json::json;

use crate::{
    Strategy,
    flow_defaults::{self, MANDATORY},
    meta,
};

const EXEMPT: &str = "exempt";
/// Only the conversion from v1beta3 sets it.
const KEEP_ZERO_SHARES: &str = "flowcontrol.k8s.io/v1beta3-preserve-zero-concurrency-shares";
const PRECEDENCE_MAX: i32 = 10_000;
const QUEUES_MAX: i32 = 10_000_000;
/// Bits of the hash that deals a hand of queues.
const HASH_BITS: i32 = 60;
const DISTINGUISHERS: &[&str] = &["ByNamespace", "ByUser"];
const VERBS: &[&str] = &["create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch"];
const SUBJECT_KINDS: &[&str] = &["Group", "ServiceAccount", "User"];

pub(super) struct FlowSchemas;

impl Strategy for FlowSchemas {
    type Object = FlowSchema;

    fn set_defaults(&self, schema: &mut FlowSchema) {
        let spec = schema.spec.get_or_insert_default();
        if spec.matching_precedence == 0 {
            spec.matching_precedence = 1000;
        }
    }

    fn prepare_status(&self, new: &mut FlowSchema, old: &FlowSchema) {
        meta::reset_for_status(new.meta_mut(), old.meta());
    }

    fn validate(&self, schema: &FlowSchema, causes: &mut Causes) {
        validate_schema(&schema.spec.clone().unwrap_or_default(), &schema.meta().name, causes);
        let name = &schema.meta().name;
        if mandatory(name, flow_defaults::flow_schemas).is_some_and(|fixed| fixed.spec != schema.spec) {
            causes.inconsistent("spec", format!("spec of '{name}' must equal the fixed value"));
        }
    }

    fn validate_status(&self, new: &FlowSchema, _old: &FlowSchema, causes: &mut Causes) {
        let conditions = new.status.iter().flat_map(|status| &status.conditions);
        validate_conditions(conditions.map(|condition| condition.r#type.as_str()), causes);
    }
}

/// The default of this name, if it is one that cannot be changed.
fn mandatory<K: Kind>(name: &str, defaults: fn() -> Vec<K>) -> Option<K> {
    MANDATORY.contains(&name).then(defaults)?.into_iter().find(|object| object.meta().name == name)
}

fn validate_conditions<'a>(types: impl Iterator<Item = &'a str>, causes: &mut Causes) {
    let mut known = BTreeSet::new();
    for (index, condition) in types.enumerate() {
        let field = format!("status.conditions[{index}].type");
        if !known.insert(condition) {
            causes.duplicate(&field, condition);
        }
        if condition.is_empty() {
            causes.required(field, "");
        }
    }
}

fn validate_schema(spec: &FlowSchemaSpec, name: &str, causes: &mut Causes) {
    let (field, precedence) = ("spec.matchingPrecedence", spec.matching_precedence);
    let problem = match precedence {
        ..=0 => "must be a positive value".to_owned(),
        1 if name != EXEMPT => "only the schema named 'exempt' may have matchingPrecedence 1".to_owned(),
        1..=PRECEDENCE_MAX => String::new(),
        _ => format!("must not be greater than {PRECEDENCE_MAX}"),
    };
    if !problem.is_empty() {
        causes.invalid_number(field, i64::from(precedence), problem);
    }
    if let Some(method) = spec.distinguisher_method.as_ref().filter(|m| !DISTINGUISHERS.contains(&m.r#type.as_str())) {
        causes.not_supported_json("spec.distinguisherMethod.type", json!({ "Type": method.r#type }), DISTINGUISHERS);
    }
    let level = spec.priority_level_configuration.clone().unwrap_or_default().name;
    if level.is_empty() {
        causes.required("spec.priorityLevelConfiguration.name", "must reference a priority level");
    } else {
        causes.invalid_each("spec.priorityLevelConfiguration.name", &level, validate::dns_subdomain(&level));
    }
    for (index, rule) in spec.rules.iter().enumerate() {
        validate_rule(rule, &format!("spec.rules[{index}]"), causes);
    }
}

fn validate_rule(rule: &PolicyRulesWithSubjects, field: &str, causes: &mut Causes) {
    if rule.subjects.is_empty() {
        causes.required(format!("{field}.subjects"), "subjects must contain at least one value");
    }
    for (index, subject) in rule.subjects.iter().enumerate() {
        validate_subject(subject, &format!("{field}.subjects[{index}]"), causes);
    }
    if rule.resource_rules.is_empty() && rule.non_resource_rules.is_empty() {
        causes.required(field, "at least one of resourceRules and nonResourceRules has to be non-empty");
    }
    for (index, rule) in rule.resource_rules.iter().enumerate() {
        validate_resources(rule, &format!("{field}.resourceRules[{index}]"), causes);
    }
    for (index, rule) in rule.non_resource_rules.iter().enumerate() {
        validate_urls(rule, &format!("{field}.nonResourceRules[{index}]"), causes);
    }
}

fn validate_subject(subject: &Subject, field: &str, causes: &mut Causes) {
    let kind = subject.kind.as_str();
    if !SUBJECT_KINDS.contains(&kind) {
        causes.not_supported(format!("{field}.kind"), kind, SUBJECT_KINDS);
        return;
    }
    let user = subject.user.as_ref().map(|user| &user.name);
    let group = subject.group.as_ref().map(|group| &group.name);
    let account = subject.service_account.as_ref().map(|account| &account.name);
    let parts = [("ServiceAccount", "serviceAccount", account), ("User", "user", user), ("Group", "group", group)];
    for (_, part, name) in parts.iter().filter(|(of, ..)| *of == kind) {
        match name {
            None => {
                causes.required(format!("{field}.{part}"), &format!("{part} is required when subject kind is '{kind}'"))
            }
            Some(name) if name.is_empty() => causes.required(format!("{field}.{part}.name"), ""),
            Some(name) if kind == "ServiceAccount" && *name != "*" => {
                causes.invalid_each(format!("{field}.{part}.name"), name, validate::dns_subdomain(name));
            }
            Some(_) => {}
        }
    }
    if let Some(account) = subject.service_account.as_ref().filter(|_| kind == "ServiceAccount") {
        let field = format!("{field}.serviceAccount.namespace");
        if account.namespace.is_empty() {
            causes.required(field, "must specify namespace for service account");
        } else {
            causes.invalid_each(field, &account.namespace, validate::dns_label(&account.namespace));
        }
    }
    for (of, part, _) in parts.iter().filter(|(of, _, name)| *of != kind && name.is_some()) {
        causes.forbidden(format!("{field}.{part}"), format!("{part} is forbidden when subject kind is not '{of}'"));
    }
}

/// `*` stands for all values, and alone.
fn validate_wildcard(values: &[String], field: &str, others: &str, causes: &mut Causes) -> bool {
    let has_wildcard = values.iter().any(|value| value == "*");
    if has_wildcard && values.len() > 1 {
        causes.invalid_json(field, json!(values), format!("if '*' is present, must not specify other {others}"));
    }
    has_wildcard
}

fn validate_verbs(verbs: &[String], field: &str, causes: &mut Causes) {
    let field = format!("{field}.verbs");
    if verbs.is_empty() {
        causes.required(field, "verbs must contain at least one value");
    } else if !validate_wildcard(verbs, &field, "verbs", causes)
        && verbs.iter().any(|verb| !VERBS.contains(&verb.as_str()))
    {
        causes.not_supported_json(field, json!(verbs), VERBS);
    }
}

fn validate_resources(rule: &ResourcePolicyRule, field: &str, causes: &mut Causes) {
    validate_verbs(&rule.verbs, field, causes);
    for (name, one, others, values) in [
        ("apiGroups", "api group", "api groups", &rule.api_groups),
        ("resources", "resource", "resources", &rule.resources),
    ] {
        let field = format!("{field}.{name}");
        if values.is_empty() {
            causes.required(field, &format!("resource rules must supply at least one {one}"));
        } else {
            validate_wildcard(values, &field, others, causes);
        }
    }
    let field = format!("{field}.namespaces");
    if rule.namespaces.is_empty() && !rule.cluster_scope {
        let detail = "resource rules that are not cluster scoped must supply at least one namespace";
        causes.required(field, detail);
    } else if !validate_wildcard(&rule.namespaces, &field, "namespaces", causes) {
        for (index, namespace) in rule.namespaces.iter().enumerate() {
            for problem in validate::dns_label(namespace) {
                let detail = format!("each member of this list must be '*' or a DNS-1123 label; {problem}");
                causes.invalid(format!("{field}[{index}]"), namespace, detail);
            }
        }
    }
}

fn validate_urls(rule: &NonResourcePolicyRule, field: &str, causes: &mut Causes) {
    validate_verbs(&rule.verbs, field, causes);
    let (field, urls) = (format!("{field}.nonResourceURLs"), &rule.non_resource_urls);
    if urls.is_empty() {
        causes.required(field, "nonResourceURLs must contain at least one value");
    } else if !validate_wildcard(urls, &field, "non-resource URLs", causes) {
        for (index, url) in urls.iter().enumerate() {
            if let Some(problem) = url_problem(url) {
                causes.invalid(format!("{field}[{index}]"), url, problem);
            }
        }
    }
}

fn url_problem(url: &str) -> Option<&'static str> {
    let problems = [
        (url.is_empty(), "must not be empty"),
        (!url.starts_with('/'), "must start with slash"),
        (url.contains(' '), "must not contain white-space"),
        (url.contains("//"), "must not contain double slash"),
        (url.strip_suffix("/*").unwrap_or(url).contains('*'), "wildcard can only do suffix matching"),
    ];
    problems.into_iter().find_map(|(is_wrong, problem)| is_wrong.then_some(problem))
}

pub(super) struct PriorityLevels;

impl Strategy for PriorityLevels {
    type Object = PriorityLevelConfiguration;

    fn set_defaults(&self, level: &mut PriorityLevelConfiguration) {
        let spec = level.spec.get_or_insert_default();
        if let Some(exempt) = &mut spec.exempt {
            exempt.nominal_concurrency_shares.get_or_insert(0);
            exempt.lendable_percent.get_or_insert(0);
        }
        let Some(limited) = &mut spec.limited else { return };
        limited.nominal_concurrency_shares.get_or_insert(30);
        limited.lendable_percent.get_or_insert(0);
        if let Some(queuing) = limited.limit_response.as_mut().and_then(|response| response.queuing.as_mut()) {
            for (field, value) in
                [(&mut queuing.hand_size, 8), (&mut queuing.queues, 64), (&mut queuing.queue_length_limit, 50)]
            {
                if *field == 0 {
                    *field = value;
                }
            }
        }
    }

    fn prepare_status(&self, new: &mut PriorityLevelConfiguration, old: &PriorityLevelConfiguration) {
        meta::reset_for_status(new.meta_mut(), old.meta());
    }

    fn validate(&self, level: &PriorityLevelConfiguration, causes: &mut Causes) {
        let spec = level.spec.clone().unwrap_or_default();
        if level.meta().annotations.contains_key(KEEP_ZERO_SHARES) {
            causes.forbidden("metadata.annotations", format!("annotation '{KEEP_ZERO_SHARES}' is forbidden"));
        }
        let name = &level.meta().name;
        if let Some(mut fixed) = mandatory(name, flow_defaults::priority_levels).and_then(|fixed| fixed.spec) {
            let except = if name == EXEMPT { " except the 'spec.exempt' field" } else { "" };
            if name == EXEMPT {
                fixed.exempt = spec.exempt;
            }
            if fixed != spec {
                causes.inconsistent("spec", format!("spec of '{name}'{except} must equal the fixed value"));
            }
        }
        if (name == EXEMPT) != (spec.r#type == "Exempt") {
            let detail = "must be 'Exempt' if and only if `name` is 'exempt'";
            causes.invalid("spec.type", &spec.r#type, detail);
        }
        match spec.r#type.as_str() {
            "Exempt" => {
                if spec.limited.is_some() {
                    causes.forbidden("spec.limited", "must be nil if the type is not Limited");
                }
                if let Some(exempt) = &spec.exempt {
                    validate_shares(exempt.nominal_concurrency_shares, exempt.lendable_percent, "spec.exempt", causes);
                }
            }
            "Limited" => {
                if spec.exempt.is_some() {
                    causes.forbidden("spec.exempt", "must be nil if the type is Limited");
                }
                match &spec.limited {
                    Some(limited) => validate_limited(limited, causes),
                    None => causes.required("spec.limited", "must not be empty when type is Limited"),
                }
            }
            other => causes.not_supported("spec.type", other, &["Exempt", "Limited"]),
        }
    }

    fn validate_status(
        &self,
        new: &PriorityLevelConfiguration,
        _old: &PriorityLevelConfiguration,
        causes: &mut Causes,
    ) {
        let conditions = new.status.iter().flat_map(|status| &status.conditions);
        validate_conditions(conditions.map(|condition| condition.r#type.as_str()), causes);
    }
}

fn validate_shares(shares: Option<i32>, lendable: Option<i32>, field: &str, causes: &mut Causes) {
    if let Some(shares) = shares.filter(|shares| *shares < 0) {
        let field = format!("{field}.nominalConcurrencyShares");
        causes.invalid_number(field, i64::from(shares), "must be a non-negative integer");
    }
    if let Some(percent) = lendable.filter(|percent| !(0..=100).contains(percent)) {
        let detail = "must be between 0 and 100, inclusive";
        causes.invalid_number(format!("{field}.lendablePercent"), i64::from(percent), detail);
    }
}

fn validate_limited(limited: &LimitedPriorityLevelConfiguration, causes: &mut Causes) {
    let field = "spec.limited";
    validate_shares(limited.nominal_concurrency_shares, None, field, causes);
    validate_response(&limited.limit_response.clone().unwrap_or_default(), causes);
    validate_shares(None, limited.lendable_percent, field, causes);
    if let Some(percent) = limited.borrowing_limit_percent.filter(|percent| *percent < 0) {
        let detail = "if specified, must be a non-negative integer";
        causes.invalid_number(format!("{field}.borrowingLimitPercent"), i64::from(percent), detail);
    }
}

fn validate_response(response: &LimitResponse, causes: &mut Causes) {
    let field = "spec.limited.limitResponse";
    match (response.r#type.as_str(), &response.queuing) {
        ("Reject", Some(_)) => {
            let detail = "must be nil if limited.limitResponse.type is not Limited";
            causes.forbidden(format!("{field}.queuing"), detail);
        }
        ("Reject", None) => {}
        ("Queue", Some(queuing)) => validate_queuing(queuing, &format!("{field}.queuing"), causes),
        ("Queue", None) => {
            let detail = "must not be empty if limited.limitResponse.type is Limited";
            causes.required(format!("{field}.queuing"), detail);
        }
        (other, _) => causes.not_supported(format!("{field}.type"), other, &["Queue", "Reject"]),
    }
}

fn validate_queuing(queuing: &QueuingConfiguration, field: &str, causes: &mut Causes) {
    let QueuingConfiguration { queues, hand_size, queue_length_limit } = *queuing;
    let mut invalid = |name: &str, value: i32, detail: String| {
        causes.invalid_number(format!("{field}.{name}"), i64::from(value), detail);
    };
    if queue_length_limit <= 0 {
        invalid("queueLengthLimit", queue_length_limit, "must be positive".to_owned());
    }
    if queues <= 0 {
        invalid("queues", queues, "must be positive".to_owned());
    } else if queues > QUEUES_MAX {
        invalid("queues", queues, format!("must not be greater than {QUEUES_MAX}"));
    }
    let entropy = (f64::from(queues.max(1)).log2() * f64::from(hand_size)).ceil();
    if hand_size <= 0 {
        invalid("handSize", hand_size, "must be positive".to_owned());
    } else if hand_size > queues {
        invalid("handSize", hand_size, format!("should not be greater than queues ({queues})"));
    } else if entropy > f64::from(HASH_BITS) {
        let detail = format!(
            "required entropy bits of deckSize {queues} and handSize {hand_size} should not be greater than {HASH_BITS}"
        );
        invalid("handSize", hand_size, detail);
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::kind::testing::check;

    #[test]
    fn a_flow_schema_has_subjects_and_rules() {
        check(
            &FlowSchemas,
            "
            spec:
              priorityLevelConfiguration: {name: a}
              rules:
              - subjects: [{kind: Group, group: {name: a}}]
                resourceRules: [{verbs: ['*'], apiGroups: [''], resources: [pods], namespaces: ['*']}]
            ---
            spec:
              matchingPrecedence: 1
              distinguisherMethod: {type: ByColour}
              rules:
              - {}
              - subjects:
                - {kind: User}
                - {kind: ServiceAccount, serviceAccount: {name: a}, user: {name: b}}
                - {kind: Robot}
                resourceRules: [{verbs: [read], apiGroups: ['*', a], resources: [], namespaces: [A]}]
                nonResourceRules: [{verbs: [get, '*'], nonResourceURLs: [a, /a*, /a/*, //]}]
            ",
            expect![[r#"
                ---
                spec.matchingPrecedence: Invalid value: 1: only the schema named 'exempt' may have matchingPrecedence 1
                spec.distinguisherMethod.type: Unsupported value: {"Type":"ByColour"}: supported values: "ByNamespace", "ByUser"
                spec.priorityLevelConfiguration.name: Required value: must reference a priority level
                spec.rules[0].subjects: Required value: subjects must contain at least one value
                spec.rules[0]: Required value: at least one of resourceRules and nonResourceRules has to be non-empty
                spec.rules[1].subjects[0].user: Required value: user is required when subject kind is 'User'
                spec.rules[1].subjects[1].serviceAccount.namespace: Required value: must specify namespace for service account
                spec.rules[1].subjects[1].user: Forbidden: user is forbidden when subject kind is not 'User'
                spec.rules[1].subjects[2].kind: Unsupported value: "Robot": supported values: "Group", "ServiceAccount", "User"
                spec.rules[1].resourceRules[0].verbs: Unsupported value: ["read"]: supported values: "create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch"
                spec.rules[1].resourceRules[0].apiGroups: Invalid value: ["*","a"]: if '*' is present, must not specify other api groups
                spec.rules[1].resourceRules[0].resources: Required value: resource rules must supply at least one resource
                spec.rules[1].resourceRules[0].namespaces[0]: Invalid value: "A": each member of this list must be '*' or a DNS-1123 label; a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', and must start and end with an alphanumeric character (e.g. 'my-name',  or '123-abc', regex used for validation is '[a-z0-9]([-a-z0-9]*[a-z0-9])?')
                spec.rules[1].nonResourceRules[0].verbs: Invalid value: ["get","*"]: if '*' is present, must not specify other verbs
                spec.rules[1].nonResourceRules[0].nonResourceURLs[0]: Invalid value: "a": must start with slash
                spec.rules[1].nonResourceRules[0].nonResourceURLs[1]: Invalid value: "/a*": wildcard can only do suffix matching
                spec.rules[1].nonResourceRules[0].nonResourceURLs[3]: Invalid value: "//": must not contain double slash
            "#]],
        );
    }

    #[test]
    fn a_priority_level_is_limited_or_exempt() {
        check(
            &PriorityLevels,
            "
            spec: {type: Limited, limited: {limitResponse: {type: Queue, queuing: {}}}}
            ---
            metadata: {name: exempt}
            spec: {type: Limited}
            ---
            spec: {type: Exempt, limited: {}, exempt: {lendablePercent: 101}}
            ---
            spec:
              type: Limited
              limited:
                nominalConcurrencyShares: -1
                borrowingLimitPercent: -1
                limitResponse: {type: Queue, queuing: {queues: 1000, handSize: 7, queueLengthLimit: -1}}
            ---
            spec: {type: Limited, limited: {limitResponse: {type: Reject, queuing: {}}}}
            ",
            expect![[r#"
                ---
                spec: Invalid value: spec of 'exempt' except the 'spec.exempt' field must equal the fixed value
                spec.type: Invalid value: "Limited": must be 'Exempt' if and only if `name` is 'exempt'
                spec.limited: Required value: must not be empty when type is Limited
                ---
                spec.type: Invalid value: "Exempt": must be 'Exempt' if and only if `name` is 'exempt'
                spec.limited: Forbidden: must be nil if the type is not Limited
                spec.exempt.lendablePercent: Invalid value: 101: must be between 0 and 100, inclusive
                ---
                spec.limited.nominalConcurrencyShares: Invalid value: -1: must be a non-negative integer
                spec.limited.limitResponse.queuing.queueLengthLimit: Invalid value: -1: must be positive
                spec.limited.limitResponse.queuing.handSize: Invalid value: 7: required entropy bits of deckSize 1000 and handSize 7 should not be greater than 60
                spec.limited.borrowingLimitPercent: Invalid value: -1: if specified, must be a non-negative integer
                ---
                spec.limited.limitResponse.queuing: Forbidden: must be nil if limited.limitResponse.type is not Limited
            "#]],
        );
    }
}
