//! How a MutatingAdmissionPolicy changes an object.

use expressions::{REQUEST_COST_MAX, Type, Value as CelValue};
use model::schema::Schema;
use proto::k8s::admissionregistration::v1::{MutatingAdmissionPolicySpec, Mutation};
use serde_json::Value;

use super::{
    conditions::Conditions,
    evaluation::{Composition, Evaluation, Expression, Failure, Inputs, InvalidExpression, Scope, environment},
    merge::merge,
};

/// The expressions of a policy, compiled.
#[derive(Debug, Default)]
pub struct Mutations {
    composition: Composition,
    pub conditions: Conditions,
    mutations: Vec<Compiled>,
    fails_open: bool,
}

#[derive(Debug)]
enum Compiled {
    Apply(Expression),
    Patch(Expression),
}

/// Why a mutation cannot be applied.
#[derive(Debug, thiserror::Error)]
pub enum MutationError {
    #[error(transparent)]
    Evaluation(#[from] Failure),
    #[error("the expression evaluated to a type that could not marshal to JSON")]
    NotJson,
    #[error("type mismatch: JSONPatchType.expression should evaluate to array")]
    NotAList,
    #[error("{0}")]
    Merge(String),
    #[error("JSON Patch: {0}")]
    Patch(String),
}

impl Mutations {
    pub fn compile(spec: &MutatingAdmissionPolicySpec) -> Self {
        let scope = Scope { has_params: spec.param_kind.is_some(), has_authorizer: true, writes_objects: false };
        let mut own = environment(scope);
        let composition = Composition::compile(&spec.variables, &mut own);
        let conditions = Conditions::compile(&spec.match_conditions, &own);
        let own = own.writing_objects();
        let object = Type::of_constructed("Object");
        let patches = Type::list(Type::of_constructed("JSONPatch"));
        let compiled = |mutation: &Mutation| match (&mutation.apply_configuration, &mutation.json_patch) {
            (Some(apply), _) => {
                Some(Compiled::Apply(Expression::compile(&apply.expression, &own, std::slice::from_ref(&object))))
            }
            (None, Some(patch)) => {
                Some(Compiled::Patch(Expression::compile(&patch.expression, &own, std::slice::from_ref(&patches))))
            }
            (None, None) => None,
        };
        let fails_open = spec.failure_policy.as_deref() == Some("Ignore");
        Self { composition, conditions, mutations: spec.mutations.iter().filter_map(compiled).collect(), fails_open }
    }

    /// The expressions of a policy that are none.
    pub(crate) fn mistakes(spec: &MutatingAdmissionPolicySpec) -> Vec<InvalidExpression> {
        // Only the expression that the type of a mutation names counts.
        let mut spec = spec.clone();
        for mutation in &mut spec.mutations {
            mutation.apply_configuration.take_if(|_| mutation.patch_type != "ApplyConfiguration");
            mutation.json_patch.take_if(|_| mutation.patch_type != "JSONPatch");
        }
        let compiled = Self::compile(&spec);
        let mut mistakes = compiled.conditions.mistakes("spec.matchConditions");
        mistakes.extend(compiled.composition.mistakes(&spec.variables));
        let has_expression =
            |mutation: &Mutation| mutation.apply_configuration.is_some() || mutation.json_patch.is_some();
        let indexes = (0..spec.mutations.len()).filter(|index| has_expression(&spec.mutations[*index]));
        for (index, mutation) in indexes.zip(&compiled.mutations) {
            let (expression, name) = match mutation {
                Compiled::Apply(expression) => (expression, "applyConfiguration"),
                Compiled::Patch(expression) => (expression, "jsonPatch"),
            };
            mistakes.extend(expression.mistake(format!("spec.mutations[{index}].{name}.expression")));
        }
        mistakes
    }

    /// Whether the conditions of the policy hold.
    ///
    /// # Errors
    /// If one cannot be evaluated.
    pub fn apply_to(&self, inputs: Inputs<'_>) -> Result<bool, Failure> {
        self.conditions.hold_with(inputs, &self.composition)
    }

    /// The object after all mutations; each sees what those before it have changed, with defaults applied.
    ///
    /// # Errors
    /// Why one cannot be carried out. With `failurePolicy: Ignore`, only that mutation is skipped.
    pub fn changed<'s, S: Schema<'s>>(
        &self,
        inputs: Inputs<'_>,
        schema: S,
        set_defaults: impl Fn(Value) -> Value,
        on_skip: impl Fn(&MutationError),
    ) -> Result<Option<Value>, MutationError> {
        let Some(original) = inputs.object else { return Ok(None) };
        let mut object = original.clone();
        for mutation in &self.mutations {
            let result = self.changed_by(mutation, Inputs { object: Some(&object), ..inputs }, schema);
            match result {
                Ok(changed) if changed == object => {}
                Ok(changed) => object = set_defaults(changed),
                Err(error) if self.fails_open => on_skip(&error),
                Err(error) => return Err(error),
            }
        }
        Ok((object != *original).then_some(object))
    }

    fn changed_by<'s, S: Schema<'s>>(
        &self,
        mutation: &Compiled,
        inputs: Inputs<'_>,
        schema: S,
    ) -> Result<Value, MutationError> {
        let object = inputs.object.cloned().unwrap_or_default();
        let (Compiled::Apply(expression) | Compiled::Patch(expression)) = mutation;
        let mut evaluation = Evaluation::new(inputs, &self.composition, REQUEST_COST_MAX);
        let result = evaluation.run(expression)?;
        let json = result.to_json().ok_or(MutationError::NotJson)?;
        match mutation {
            Compiled::Apply(_) => {
                let mut merged = object;
                merge(schema, &mut merged, json).map_err(MutationError::Merge)?;
                Ok(merged)
            }
            Compiled::Patch(_) if matches!(result, CelValue::List(_)) => {
                match model::patch::json_if_tests_pass(&object, json.to_string().as_bytes()) {
                    Ok(patched) => Ok(patched.unwrap_or(object)),
                    Err(error) => Err(MutationError::Patch(error.to_string())),
                }
            }
            Compiled::Patch(_) => Err(MutationError::NotAList),
        }
    }
}
