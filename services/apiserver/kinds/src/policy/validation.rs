//! What a ValidatingAdmissionPolicy says about a request.

use expressions::{REQUEST_COST_MAX, Type, Value as CelValue};
use proto::k8s::admissionregistration::v1::{AuditAnnotation, ValidatingAdmissionPolicySpec, Validation};

use super::{
    conditions::Conditions,
    evaluation::{Composition, Evaluation, Expression, Failure, Inputs, InvalidExpression, Scope, environment},
};

/// The longest message that an expression may make.
const MESSAGE_BYTES_MAX: usize = 5 << 10;
/// Audit annotations are cut to this length.
const ANNOTATION_BYTES_MAX: usize = 10 << 10;

/// The expressions of a policy, compiled.
#[derive(Debug, Default)]
pub struct Validations {
    composition: Composition,
    pub conditions: Conditions,
    validations: Vec<Compiled>,
    annotations: Vec<(String, Expression)>,
    fails_open: bool,
}

#[derive(Debug)]
struct Compiled {
    expression: Expression,
    message: String,
    message_expression: Option<Expression>,
    reason: String,
}

/// What came of a policy with one parameter.
#[derive(Debug, Default, PartialEq)]
pub struct Verdict {
    pub denials: Vec<Denial>,
    /// For the audit log.
    pub annotations: Vec<(String, String)>,
    /// Annotations that could not be worked out, and refuse the request.
    pub faults: Vec<String>,
}

/// A validation that is false, or cannot be evaluated.
#[derive(Clone, Debug, PartialEq)]
pub struct Denial {
    pub index: usize,
    pub message: String,
    /// The reason of the status.
    pub reason: String,
}

impl Validations {
    pub fn compile(spec: &ValidatingAdmissionPolicySpec) -> Self {
        let scope = Scope { has_params: spec.param_kind.is_some(), has_authorizer: true, writes_objects: false };
        let mut own = environment(scope);
        let composition = Composition::compile(&spec.variables, &mut own);
        let compiled = |validation: &Validation| {
            let message = Some(&validation.message_expression).filter(|text| !text.trim().is_empty());
            Compiled {
                expression: Expression::compile(&validation.expression, &own, &[Type::Bool]),
                message: validation.message.trim().to_owned(),
                message_expression: message.map(|text| Expression::compile(text, &own, &[Type::String])),
                reason: validation.reason.clone().unwrap_or_else(|| "Invalid".to_owned()),
            }
        };
        let annotation = |annotation: &AuditAnnotation| {
            let value = Expression::compile(&annotation.value_expression, &own, &[Type::String, Type::Null]);
            (annotation.key.clone(), value)
        };
        Self {
            conditions: Conditions::compile(&spec.match_conditions, &own),
            validations: spec.validations.iter().map(compiled).collect(),
            annotations: spec.audit_annotations.iter().map(annotation).collect(),
            composition,
            fails_open: spec.failure_policy.as_deref() == Some("Ignore"),
        }
    }

    /// The expressions of a policy that are none.
    pub(crate) fn mistakes(spec: &ValidatingAdmissionPolicySpec) -> Vec<InvalidExpression> {
        let compiled = Self::compile(spec);
        let mut mistakes = compiled.conditions.mistakes("spec.matchConditions");
        mistakes.extend(compiled.composition.mistakes(&spec.variables));
        for (index, validation) in compiled.validations.iter().enumerate() {
            let field = format!("spec.validations[{index}]");
            mistakes.extend(validation.expression.mistake(format!("{field}.expression")));
            let message = validation.message_expression.as_ref();
            mistakes.extend(message.and_then(|message| message.mistake(format!("{field}.messageExpression"))));
        }
        for (index, (_, value)) in compiled.annotations.iter().enumerate() {
            mistakes.extend(value.mistake(format!("spec.auditAnnotations[{index}].valueExpression")));
        }
        mistakes
    }

    /// Evaluates the policy for a request with one parameter.
    pub fn judge(&self, inputs: Inputs<'_>) -> Verdict {
        let mut verdict = Verdict::default();
        match self.conditions.hold_with(inputs, &self.composition) {
            Ok(true) => {}
            Ok(false) => return verdict,
            Err(why) => {
                self.fail(0, why.to_string(), &mut verdict);
                return verdict;
            }
        }
        let mut evaluation = Evaluation::new(inputs, &self.composition, REQUEST_COST_MAX);
        for (index, validation) in self.validations.iter().enumerate() {
            match evaluation.run(&validation.expression) {
                Ok(CelValue::Bool(true)) => {}
                Ok(_) => {
                    let message = validation.message(&mut evaluation);
                    verdict.denials.push(Denial { index, message, reason: validation.reason.clone() });
                }
                Err(Failure::Expression(why)) => self.fail(index, why, &mut verdict),
                Err(Failure::Budget(why)) => {
                    self.fail(index, why, &mut verdict);
                    return verdict;
                }
            }
        }
        self.annotate(inputs, &mut verdict);
        verdict
    }

    fn fail(&self, index: usize, message: String, verdict: &mut Verdict) {
        if !self.fails_open {
            verdict.denials.push(Denial { index, message, reason: "Invalid".to_owned() });
        }
    }

    fn annotate(&self, inputs: Inputs<'_>, verdict: &mut Verdict) {
        let mut evaluation = Evaluation::new(inputs, &self.composition, REQUEST_COST_MAX);
        for (key, expression) in &self.annotations {
            match evaluation.run(expression) {
                Ok(CelValue::String(text)) if !text.trim().is_empty() => {
                    let text = text.trim();
                    let text = &text[..text.floor_char_boundary(ANNOTATION_BYTES_MAX)];
                    verdict.annotations.push((key.clone(), text.to_owned()));
                }
                Ok(_) => {}
                Err(failure) if !self.fails_open => verdict.faults.push(failure.to_string()),
                Err(_) => {}
            }
        }
    }
}

impl Compiled {
    /// What users are told: by the expression for it, the message, or the validation itself.
    fn message<'a>(&'a self, evaluation: &mut Evaluation<'a>) -> String {
        let own = self.message_expression.as_ref().and_then(|expression| evaluation.run(expression).ok());
        if let Some(CelValue::String(text)) = own {
            let text = text.trim();
            if !text.is_empty() && !text.contains('\n') && text.len() <= MESSAGE_BYTES_MAX {
                return text.to_owned();
            }
        }
        if self.message.is_empty() {
            format!("failed expression: {}", self.expression.text.trim())
        } else {
            self.message.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::{Expect, expect};
    use expressions::{Authorizer, Decision, Question, Target};
    use proto::k8s::admissionregistration::v1::{MatchCondition, ParamKind, Variable};
    use serde_json::json;

    use super::*;

    struct DenyAll;

    impl Authorizer for DenyAll {
        fn authorize(&self, _: &Question<'_>) -> Decision {
            Decision::default()
        }
    }

    fn validation(expression: &str, message: &str, message_expression: &str) -> Validation {
        Validation {
            expression: expression.into(),
            message: message.into(),
            message_expression: message_expression.into(),
            reason: None,
        }
    }

    fn policy(validations: Vec<Validation>) -> ValidatingAdmissionPolicySpec {
        ValidatingAdmissionPolicySpec { validations, ..Default::default() }
    }

    fn check(spec: &ValidatingAdmissionPolicySpec, expected: Expect) {
        let (object, params) = (json!({"spec": {"replicas": 5}}), json!({"max": 3}));
        let request = json!({"operation": "CREATE"});
        let inputs = Inputs {
            object: Some(&object),
            old_object: None,
            request: &request,
            params: Some(&params),
            namespace: None,
            authorizer: &DenyAll,
            target: &Target::default(),
        };
        let verdict = Validations::compile(spec).judge(inputs);
        let denials =
            verdict.denials.iter().map(|denial| format!("{} {}: {}\n", denial.index, denial.reason, denial.message));
        let annotations = verdict.annotations.iter().map(|(key, value)| format!("{key} = {value}\n"));
        let faults = verdict.faults.iter().map(|fault| format!("! {fault}\n"));
        expected.assert_eq(&denials.chain(annotations).chain(faults).collect::<String>());
    }

    #[test]
    fn users_are_told_why_a_request_is_denied() {
        let mut spec = policy(vec![
            validation("object.spec.replicas <= 5", "", ""),
            validation("object.spec.replicas <= params.max", "", "'at most ' + string(params.max)"),
            validation("variables.replicas == 1", " too many ", "'two\\nlines'"),
            validation("variables.replicas == 2", "", "object.missing"),
            validation("object.missing == 2", "unseen", ""),
        ]);
        spec.param_kind = Some(ParamKind::default());
        spec.variables = vec![Variable { name: "replicas".into(), expression: "object.spec.replicas".into() }];
        let annotation = |key: &str, value: &str| AuditAnnotation { key: key.into(), value_expression: value.into() };
        spec.audit_annotations = vec![
            annotation("replicas", "string(variables.replicas)"),
            annotation("none", "null"),
            annotation("x", "string(object.x)"),
        ];
        check(
            &spec,
            expect![[r#"
            1 Invalid: at most 3
            2 Invalid: too many
            3 Invalid: failed expression: variables.replicas == 2
            4 Invalid: expression 'object.missing == 2' resulted in error: no such key: missing
            replicas = 5
            ! expression 'string(object.x)' resulted in error: no such key: x
        "#]],
        );
        spec.failure_policy = Some("Ignore".into());
        check(
            &spec,
            expect![[r#"
            1 Invalid: at most 3
            2 Invalid: too many
            3 Invalid: failed expression: variables.replicas == 2
            replicas = 5
        "#]],
        );
    }

    #[test]
    fn a_policy_holds_where_its_conditions_do() {
        let mut spec = policy(vec![validation("false", "", "")]);
        let condition = |text: &str| MatchCondition { name: "a".into(), expression: text.into() };
        spec.match_conditions = vec![condition("request.operation == 'DELETE'"), condition("object.x == 1")];
        check(&spec, expect![[""]]);
        spec.match_conditions = vec![condition("request.operation == 'CREATE'"), condition("object.x == 1")];
        check(
            &spec,
            expect![[r#"
            0 Invalid: expression 'object.x == 1' resulted in error: no such key: x
        "#]],
        );
    }

    #[test]
    fn mistakes_name_their_fields() {
        let mut spec = policy(vec![validation("1", "", "1"), validation("params.x", "", "")]);
        spec.variables = vec![Variable { name: "a".into(), expression: "variables.b".into() }];
        spec.match_conditions = vec![MatchCondition { name: "a".into(), expression: "x".into() }];
        let shown = Validations::mistakes(&spec).into_iter();
        let shown =
            shown.map(|mistake| format!("{}: {}\n", mistake.field, mistake.why.lines().next().unwrap_or_default()));
        expect![[r#"
            spec.matchConditions[0].expression: compilation failed: ERROR: <input>:1:1: undeclared reference to 'x' (in container '')
            spec.variables[0].expression: compilation failed: ERROR: <input>:1:1: undeclared reference to 'variables' (in container '')
            spec.validations[0].expression: must evaluate to bool but got int
            spec.validations[0].messageExpression: must evaluate to string but got int
            spec.validations[1].expression: compilation failed: ERROR: <input>:1:1: undeclared reference to 'params' (in container '')
        "#]].assert_eq(&shown.collect::<String>());
    }
}
