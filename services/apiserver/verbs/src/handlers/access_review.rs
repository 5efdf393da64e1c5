//! Access reviews: may this user do that, and what may it do at all?

use apiserver_auth::{
    attributes::{Action, Attributes},
    authorization::Authorizer,
};
use apiserver_kinds::meta;
use apiserver_request::{
    Causes, RequestContext, Target,
    status_error::{Result, StatusError},
    user::node_of,
};
use objects::selector::{FieldTerm, Fields, Labels};
use proto::{
    codec::ResourceInfo,
    k8s::{
        authorization::v1::{
            LocalSubjectAccessReview, NonResourceAttributes, NonResourceRule, ResourceAttributes, ResourceRule,
            SelfSubjectAccessReview, SelfSubjectRulesReview, SubjectAccessReview, SubjectAccessReviewSpec,
            SubjectAccessReviewStatus, SubjectRulesReviewStatus,
        },
        meta::v1::{FieldSelectorRequirement, LabelSelector, LabelSelectorRequirement, ObjectMeta},
    },
};

pub(super) async fn answer_self(
    authorizer: &Authorizer,
    context: &RequestContext,
    resource: &ResourceInfo,
    review: &mut SelfSubjectAccessReview,
) -> Result<()> {
    let spec = review.spec.clone().unwrap_or_default();
    let spec = SubjectAccessReviewSpec {
        resource_attributes: spec.resource_attributes,
        non_resource_attributes: spec.non_resource_attributes,
        ..SubjectAccessReviewSpec::default()
    };
    refuse(resource, review.metadata.as_ref(), validate(&spec))?;
    review.status = Some(status(authorizer, context, &spec).await);
    Ok(())
}

pub(super) async fn answer(
    authorizer: &Authorizer,
    resource: &ResourceInfo,
    review: &mut SubjectAccessReview,
) -> Result<()> {
    let spec = review.spec.clone().unwrap_or_default();
    refuse(resource, review.metadata.as_ref(), validate_with_user(&spec))?;
    review.status = Some(status(authorizer, &user_of(&spec), &spec).await);
    Ok(())
}

pub(super) async fn answer_local(
    authorizer: &Authorizer,
    target: &Target<'_>,
    review: &mut LocalSubjectAccessReview,
) -> Result<()> {
    let spec = review.spec.clone().unwrap_or_default();
    meta::set_namespace_and_name(review.metadata.get_or_insert_default(), target)?;
    let mut causes = validate_with_user(&spec);
    if let Some(attributes) = &spec.resource_attributes
        && attributes.namespace != target.namespace
    {
        let detail = "must match metadata.namespace";
        causes.invalid("spec.resourceAttributes.namespace", &attributes.namespace, detail);
    }
    if let Some(path) = &spec.non_resource_attributes {
        causes.invalid_json("spec.nonResourceAttributes", shown(path), "disallowed on this kind of request");
    }
    refuse(target.resource, review.metadata.as_ref(), causes)?;
    review.status = Some(status(authorizer, &user_of(&spec), &spec).await);
    Ok(())
}

/// Answers with all rules of the user in a namespace.
pub(super) fn answer_rules(
    authorizer: &Authorizer,
    context: &RequestContext,
    review: &mut SelfSubjectRulesReview,
) -> Result<()> {
    let namespace = review.spec.take().unwrap_or_default().namespace;
    if namespace.is_empty() {
        return Err(StatusError::bad_request("no namespace on request: set spec.namespace"));
    }
    let (rules, mut errors) = authorizer.rules(context, &namespace);
    let is_node = node_of(context).is_some();
    if is_node {
        errors.insert(0, "node authorizer does not support user rule resolution".to_owned());
    }
    let (of_paths, of_resources): (Vec<_>, Vec<_>) =
        rules.into_iter().partition(|rule| !rule.non_resource_urls.is_empty());
    review.status = Some(SubjectRulesReviewStatus {
        resource_rules: of_resources
            .into_iter()
            .map(|rule| ResourceRule {
                verbs: rule.verbs,
                api_groups: rule.api_groups,
                resources: rule.resources,
                resource_names: rule.resource_names,
            })
            .collect(),
        non_resource_rules: of_paths
            .into_iter()
            .map(|rule| NonResourceRule { verbs: rule.verbs, non_resource_urls: rule.non_resource_urls })
            .collect(),
        incomplete: is_node,
        evaluation_error: errors.join(", "),
    });
    Ok(())
}

async fn status(
    authorizer: &Authorizer,
    user: &RequestContext,
    spec: &SubjectAccessReviewSpec,
) -> SubjectAccessReviewStatus {
    let mut ignored = Vec::new();
    let answer = match (&spec.resource_attributes, &spec.non_resource_attributes) {
        (Some(attributes), _) => {
            let (fields, labels) = (fields_of(attributes, &mut ignored), labels_of(attributes, &mut ignored));
            let (resource, subresource) = resource_of(attributes);
            let attributes = Attributes {
                verb: &attributes.verb,
                group: &attributes.group,
                version: &attributes.version,
                resource,
                subresource,
                namespace: &attributes.namespace,
                name: &attributes.name,
                fields: Some(&fields),
                labels: Some(&labels),
            };
            authorizer.explain(user, Action::Resource(&attributes)).await
        }
        (None, path) => {
            let path = path.clone().unwrap_or_default();
            authorizer.explain(user, Action::Path { verb: &path.verb, path: &path.path }).await
        }
    };
    SubjectAccessReviewStatus {
        allowed: answer.is_allowed,
        denied: answer.is_denied,
        reason: answer.reason,
        evaluation_error: ignored.join("; "),
    }
}

fn user_of(spec: &SubjectAccessReviewSpec) -> RequestContext {
    let extra = spec.extra.iter().map(|(key, value)| (key.clone(), value.items.clone()));
    RequestContext {
        user: spec.user.clone(),
        groups: spec.groups.clone(),
        uid: spec.uid.clone(),
        extra: extra.collect(),
    }
}

/// The field selector of the reviewed request. What cannot be read is ignored: the answer is about more objects then.
fn fields_of(attributes: &ResourceAttributes, ignored: &mut Vec<String>) -> Fields {
    let Some(selector) = &attributes.field_selector else { return Fields::everything() };
    let (fields, is_complete) = if selector.requirements.is_empty() {
        let parsed = Fields::parse(&selector.raw_selector);
        (parsed.clone().unwrap_or_default(), parsed.is_ok())
    } else {
        let terms: Vec<FieldTerm> = selector.requirements.iter().filter_map(term).collect();
        let is_complete = terms.len() == selector.requirements.len();
        (terms.into_iter().collect(), is_complete)
    };
    note_ignored("fieldSelector", is_complete, fields.is_everything(), ignored);
    fields
}

fn term(requirement: &FieldSelectorRequirement) -> Option<FieldTerm> {
    let is_negated = match requirement.operator.as_str() {
        "In" => false,
        "NotIn" => true,
        _ => return None,
    };
    let [value] = requirement.values.as_slice() else { return None };
    Some(FieldTerm { path: requirement.key.clone(), value: value.clone(), is_negated })
}

/// As [`fields_of`], for labels.
fn labels_of(attributes: &ResourceAttributes, ignored: &mut Vec<String>) -> Labels {
    let Some(selector) = &attributes.label_selector else { return Labels::everything() };
    let (labels, is_complete) = if selector.requirements.is_empty() {
        let parsed = Labels::parse(&selector.raw_selector);
        (parsed.clone().unwrap_or_default(), parsed.is_ok())
    } else {
        let of = |expressions| {
            Labels::of(Some(&LabelSelector { match_expressions: expressions, ..LabelSelector::default() }))
        };
        let is_readable = |expression: &&LabelSelectorRequirement| of(vec![(*expression).clone()]).is_ok();
        let readable: Vec<_> = selector.requirements.iter().filter(is_readable).cloned().collect();
        let is_complete = readable.len() == selector.requirements.len();
        (of(readable).unwrap_or_default(), is_complete)
    };
    note_ignored("labelSelector", is_complete, labels.is_everything(), ignored);
    labels
}

fn note_ignored(field: &str, is_complete: bool, is_empty: bool, ignored: &mut Vec<String>) {
    if !is_complete {
        let part = if is_empty { "ignored" } else { "partially ignored" };
        ignored.push(format!("spec.resourceAttributes.{field} {part} due to parse error"));
    }
}

fn validate_with_user(spec: &SubjectAccessReviewSpec) -> Causes {
    let mut causes = validate(spec);
    if spec.user.is_empty() && spec.groups.is_empty() {
        causes.invalid("spec.user", "", "at least one of user or group must be specified");
    }
    causes
}

fn validate(spec: &SubjectAccessReviewSpec) -> Causes {
    let mut causes = Causes::default();
    match (&spec.resource_attributes, &spec.non_resource_attributes) {
        (Some(_), Some(path)) => {
            let detail = "cannot be specified in combination with resourceAttributes";
            causes.invalid_json("spec.nonResourceAttributes", shown(path), detail);
        }
        (None, None) => {
            let detail = "exactly one of nonResourceAttributes or resourceAttributes must be specified";
            causes.invalid("spec.resourceAttributes", "null", detail);
        }
        _ => {}
    }
    let Some(attributes) = &spec.resource_attributes else { return causes };
    let fields = attributes.field_selector.as_ref();
    let fields = fields.map(|selector| ("fieldSelector", &selector.raw_selector, selector.requirements.len()));
    let labels = attributes.label_selector.as_ref();
    let labels = labels.map(|selector| ("labelSelector", &selector.raw_selector, selector.requirements.len()));
    for (name, raw, count) in fields.into_iter().chain(labels) {
        let field = format!("spec.resourceAttributes.{name}");
        if !raw.is_empty() && count > 0 {
            let detail = "may not specified at the same time as requirements";
            causes.invalid(format!("{field}.rawSelector"), raw, detail);
        } else if raw.is_empty() && count == 0 {
            let detail = format!("when {field} is specified, requirements or rawSelector is required");
            causes.required(format!("{field}.requirements"), &detail);
        }
    }
    for (at, requirement) in attributes.field_selector.iter().flat_map(|selector| &selector.requirements).enumerate() {
        let field = format!("spec.resourceAttributes.fieldSelector.requirements[{at}]");
        if requirement.key.is_empty() {
            causes.required(format!("{field}.key"), "must be specified");
        }
        validate_values(&requirement.operator, &requirement.values, &field, &mut causes);
    }
    for (at, requirement) in attributes.label_selector.iter().flat_map(|selector| &selector.requirements).enumerate() {
        let field = format!("spec.resourceAttributes.labelSelector.requirements[{at}]");
        validate_values(&requirement.operator, &requirement.values, &field, &mut causes);
        causes.invalid_each(
            format!("{field}.key"),
            &requirement.key,
            objects::validate::qualified_name(&requirement.key),
        );
        for (at, value) in requirement.values.iter().enumerate() {
            causes.invalid_each(format!("{field}.values[{at}]"), value, objects::validate::label_value(value));
        }
    }
    causes
}

/// An unknown operator is allowed: a newer client may send it.
fn validate_values(operator: &str, values: &[String], field: &str, causes: &mut Causes) {
    match (operator, values.is_empty()) {
        ("In" | "NotIn", true) => {
            causes.required(format!("{field}.values"), "must be specified when `operator` is 'In' or 'NotIn'");
        }
        ("Exists" | "DoesNotExist", false) => {
            let detail = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'";
            causes.forbidden(format!("{field}.values"), detail);
        }
        _ => {}
    }
}

fn shown(path: &NonResourceAttributes) -> serde_json::Value {
    serde_json::json!({ "Path": path.path, "Verb": path.verb })
}

/// # Errors
/// 422 if there are causes, or the review has metadata. Follows `ValidateSubjectAccessReview`.
fn refuse(resource: &ResourceInfo, metadata: Option<&ObjectMeta>, mut causes: Causes) -> Result<()> {
    let mut sent =
        ObjectMeta { namespace: String::new(), managed_fields: Vec::new(), ..metadata.cloned().unwrap_or_default() };
    sent.uid.clear();
    sent.creation_timestamp = None;
    if sent != ObjectMeta::default() {
        causes.inconsistent("metadata", "must be empty");
    }
    if causes.is_empty() { Ok(()) } else { Err(StatusError::invalid(resource, "", causes.into_causes())) }
}

/// The resource and subresource. Some clients ask for both in one word, as in rules: `prometheuses/status`.
fn resource_of(attributes: &ResourceAttributes) -> (&str, &str) {
    match attributes.resource.split_once('/') {
        Some(parts) if attributes.subresource.is_empty() => parts,
        _ => (attributes.resource.as_str(), attributes.subresource.as_str()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_review_may_name_a_subresource_with_its_resource() {
        let asked = |resource: &str, subresource: &str| ResourceAttributes {
            resource: resource.into(),
            subresource: subresource.into(),
            ..Default::default()
        };
        for attributes in [asked("deployments/scale", ""), asked("deployments", "scale")] {
            assert_eq!(resource_of(&attributes), ("deployments", "scale"));
        }
        assert_eq!(resource_of(&asked("deployments", "")), ("deployments", ""));
    }
}
