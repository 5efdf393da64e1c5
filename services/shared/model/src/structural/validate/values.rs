//! Types, bounds, patterns, formats and alternatives, with the messages of Kubernetes' validator.

use objects::json;
use serde_json::{Map, Value};

use super::{
    super::{
        Additional, Nested, Structural, ValueType, ValueValidation, Violation,
        path::Path,
        violation::{self, NOWHERE, float},
    },
    REPORTED_MAX, formats,
};

/// Pairs of a value and a schema that are compared for one object. Alternatives within alternatives multiply.
const STEPS_MAX: usize = if cfg!(test) { 100_000 } else { 5_000_000 };

/// The largest of the whole numbers that a floating-point number tells apart.
const WHOLE_MAX: f64 = ((1_u64 << 53) - 1) as f64;

/// Validates a value. `prefix` is the field that it stands in, which messages leave out.
pub(super) fn violations(schema: &Structural, new: &Value, old: Option<&Value>, prefix: &str) -> Vec<Violation> {
    let mut validator = Validator { prefix, steps: 0 };
    let mut result = Outcome::default();
    if !Rules::Structural(schema).is_unchanged(new, old) {
        validator.check(Rules::Structural(schema), new, old, &Path::Root, &mut result);
    }
    validator.finish(result)
}

/// Validates the fields of a whole object.
pub(super) fn violations_in_fields(
    schema: &Structural,
    new: &Map<String, Value>,
    old: Option<&Map<String, Value>>,
) -> Vec<Violation> {
    let mut validator = Validator { prefix: "", steps: 0 };
    let mut result = Outcome::default();
    validator.check_fields(Rules::Structural(schema), new, old, &Path::Root, &mut result);
    validator.finish(result)
}

/// A schema with or without structure.
#[derive(Clone, Copy)]
enum Rules<'a> {
    Structural(&'a Structural),
    Nested(&'a Nested),
}

#[derive(Default)]
struct Outcome {
    violations: Vec<Violation>,
    /// Checks that held: the alternative with the most is the one that was meant.
    matches: usize,
}

impl Outcome {
    fn push(&mut self, violation: Violation) {
        if self.violations.len() < REPORTED_MAX && !self.violations.contains(&violation) {
            self.violations.push(violation);
        }
    }

    fn merge(&mut self, other: Self) {
        other.violations.into_iter().for_each(|violation| self.push(violation));
        self.matches += other.matches;
    }

    fn is_valid(&self) -> bool {
        self.violations.is_empty()
    }
}

impl<'a> Rules<'a> {
    fn types(self) -> &'a [ValueType] {
        let value_type = match self {
            Rules::Structural(schema) if schema.is_int_or_string => return &[ValueType::Integer, ValueType::String],
            Rules::Structural(schema) => &schema.value_type,
            Rules::Nested(schema) => &schema.value_type,
        };
        value_type.as_slice()
    }

    fn is_nullable(self) -> bool {
        matches!(self, Rules::Structural(schema) if schema.is_nullable)
    }

    fn validation(self) -> Option<&'a ValueValidation> {
        match self {
            Rules::Structural(schema) => schema.validation.as_deref(),
            Rules::Nested(schema) => Some(&schema.validation),
        }
    }

    fn field(self, name: &str) -> Option<Self> {
        match self {
            Rules::Structural(schema) => schema.field(name).map(Rules::Structural),
            Rules::Nested(schema) => {
                schema.properties.get(name).or(schema.additional_properties.as_deref()).map(Rules::Nested)
            }
        }
    }

    fn items(self) -> Option<Self> {
        match self {
            Rules::Structural(schema) => schema.items.as_deref().map(Rules::Structural),
            Rules::Nested(schema) => schema.items.as_deref().map(Rules::Nested),
        }
    }

    /// Whether a value is valid for being what it was.
    fn is_unchanged(self, new: &Value, old: Option<&Value>) -> bool {
        matches!((self, old), (Rules::Structural(schema), Some(old)) if schema.is_unchanged(new, old))
    }

    /// Whether fields or elements have rules, so that values need not be searched for them.
    fn has_inner(self) -> bool {
        match self {
            Rules::Structural(schema) => {
                !schema.properties.is_empty() || matches!(schema.additional_properties, Additional::Typed(_))
            }
            Rules::Nested(schema) => !schema.properties.is_empty() || schema.additional_properties.is_some(),
        }
    }
}

struct Validator<'a> {
    prefix: &'a str,
    steps: usize,
}

impl<'a> Validator<'a> {
    fn finish(self, mut result: Outcome) -> Vec<Violation> {
        if self.steps > STEPS_MAX {
            let detail =
                "the object takes too long to validate: it has too many values for the alternatives in its schema";
            result.violations.push(violation::invalid(NOWHERE.to_owned(), &Value::from(""), detail));
        }
        result.violations
    }

    /// The path in the object, for the cause.
    fn field(&self, path: &Path<'_>) -> String {
        match (self.prefix, path.dotted()) {
            ("", path) if path.is_empty() => NOWHERE.to_owned(),
            ("", path) => path,
            (prefix, path) if path.is_empty() => prefix.to_owned(),
            (prefix, path) => format!("{prefix}.{path}"),
        }
    }

    /// Where a message names no field by itself, as for alternatives.
    fn somewhere(&self) -> &'a str {
        if self.prefix.is_empty() { NOWHERE } else { self.prefix }
    }

    /// Checks a value. Within alternatives there is no `old`: they are decided by all of the value.
    fn check(&mut self, rules: Rules<'_>, new: &Value, old: Option<&Value>, path: &Path<'_>, out: &mut Outcome) {
        self.steps += 1;
        if self.steps > STEPS_MAX {
            return;
        }
        self.check_type(rules, new, path, out);
        let validation = rules.validation();
        self.steps += validation.map_or(0, |validation| validation.allowed.len() + validation.required.len()) / 16;
        if new.is_null() {
            validation.into_iter().for_each(|validation| self.check_allowed(validation, new, path, out));
            return;
        }
        if let Value::Number(number) = new {
            self.check_range(rules, number, path, out);
        }
        if let Some(validation) = validation {
            self.check_alternatives(validation, new, path, out);
            match new {
                Value::String(text) => self.check_text(rules, validation, new, text, path, out),
                Value::Number(number) => self.check_number(validation, number, path, out),
                Value::Array(elements) => self.check_length(validation, elements.len(), path, out),
                _ => {}
            }
            self.check_allowed(validation, new, path, out);
        }
        match new {
            Value::Array(elements) => self.check_elements(rules, elements, old, path, out),
            Value::Object(fields) => self.check_fields(rules, fields, old.and_then(Value::as_object), path, out),
            _ => {}
        }
        out.matches += 1;
    }

    fn check_type(&self, rules: Rules<'_>, value: &Value, path: &Path<'_>, out: &mut Outcome) {
        let types = rules.types();
        let found = match value {
            Value::Null if rules.is_nullable() => return,
            Value::Null => "null",
            Value::Bool(_) => "boolean",
            Value::Number(number) if number.is_f64() => "number",
            Value::Number(_) => "integer",
            Value::String(_) => "string",
            Value::Array(_) => "array",
            Value::Object(_) => "object",
        };
        let is_whole = value.as_f64().is_some_and(|number| number.fract() == 0.0 && number.abs() <= WHOLE_MAX);
        let is_type = |wanted: &ValueType| match wanted {
            ValueType::Number => matches!(found, "number" | "integer"),
            ValueType::Integer => found == "integer" || is_whole,
            wanted => wanted.name() == found,
        };
        if types.is_empty() || types.iter().any(is_type) {
            out.matches += 1;
            return;
        }
        let names: Vec<&str> = types.iter().map(|wanted| wanted.name()).collect();
        let detail = format!("{} in body must be of type {}: {found:?}", path.dotted(), names.join(","));
        out.push(violation::invalid_type(self.field(path), found, &detail));
    }

    fn check_allowed(&self, validation: &ValueValidation, value: &Value, path: &Path<'_>, out: &mut Outcome) {
        if !validation.allowed.is_empty() && !validation.allowed.iter().any(|allowed| is_equal(allowed, value)) {
            out.push(violation::not_supported(self.field(path), value, &validation.allowed));
        }
    }

    fn check_text(
        &mut self,
        rules: Rules<'_>,
        validation: &ValueValidation,
        value: &Value,
        text: &str,
        path: &Path<'_>,
        out: &mut Outcome,
    ) {
        let mut fail = |detail: String| {
            out.push(violation::invalid(self.field(path), value, &format!("{} in body {detail}", path.dotted())));
        };
        let length = i64::try_from(text.chars().count()).unwrap_or(i64::MAX);
        if let Some(max) = validation.max_length.filter(|max| length > *max) {
            out.push(violation::too_long(self.field(path), max));
        } else if let Some(min) = validation.min_length.filter(|min| length < *min) {
            fail(format!("should be at least {min} chars long"));
        } else if let Some(pattern) = &validation.pattern {
            let source = pattern.source();
            match pattern.is_match(text) {
                Ok(true) => {}
                Ok(false) => fail(format!("should match '{source}'")),
                Err(why) => fail(format!("should match '{source}, but pattern is invalid: {why}'")),
            }
        }
        // Schemas of an int-or-string have the formats of text.
        let is_text = !matches!(rules.types(), [only] if *only != ValueType::String);
        if is_text && formats::is_valid(&validation.format, text) == Some(false) {
            let detail = format!("{} in body must be of type {}: {text:?}", path.dotted(), validation.format);
            out.push(violation::invalid_type(self.field(path), text, &detail));
        }
        self.steps += text.len() / 64;
    }

    fn check_number(
        &self,
        validation: &ValueValidation,
        number: &serde_json::Number,
        path: &Path<'_>,
        out: &mut Outcome,
    ) {
        let value = number.as_f64().unwrap_or_default();
        let mut fail = |detail: String| {
            let detail = format!("{} in body {detail}", path.dotted());
            out.push(violation::invalid(self.field(path), &Value::Number(number.clone()), &detail));
        };
        let whole = number.as_i64();
        let is_multiple = |factor: f64| match whole {
            Some(whole) if factor.fract() == 0.0 && factor >= 1.0 => whole % (factor as i64) == 0,
            _ => {
                let quotient = if factor < 1.0 { 1.0 / factor * value } else { value / factor };
                (quotient - quotient.round()).abs() <= 1e-9 * quotient.abs().max(1.0)
            }
        };
        if let Some(factor) = validation.multiple_of.filter(|factor| *factor > 0.0 && !is_multiple(*factor)) {
            fail(format!("should be a multiple of {}", float(factor)));
        }
        if let Some(min) = validation.minimum {
            let (is_low, word) = match validation.is_minimum_exclusive {
                true => (value <= min, "greater than"),
                false => (value < min, "greater than or equal to"),
            };
            if is_low {
                fail(format!("should be {word} {}", float(min)));
            }
        }
        if let Some(max) = validation.maximum {
            let (is_high, word) = match validation.is_maximum_exclusive {
                true => (value >= max, "less than"),
                false => (value > max, "less than or equal to"),
            };
            if is_high {
                fail(format!("should be {word} {}", float(max)));
            }
        }
    }

    /// Whether the number fits its type and format.
    fn check_range(&self, rules: Rules<'_>, number: &serde_json::Number, path: &Path<'_>, out: &mut Outcome) {
        let format = rules.validation().map_or("", |validation| &validation.format);
        let type_name = match rules.types() {
            [only] => only.name(),
            _ => return,
        };
        if !formats::is_in_range(type_name, format, number) {
            let format = match formats::of_number(type_name, format) {
                "" => "(default format)".to_owned(),
                format => format!("with format {format}"),
            };
            let detail = format!("Checked value must be of type {type_name} {format} in {}", path.dotted());
            out.push(violation::invalid(self.somewhere().to_owned(), &Value::from(""), &detail));
        }
    }

    fn check_length(&self, validation: &ValueValidation, count: usize, path: &Path<'_>, out: &mut Outcome) {
        let length = i64::try_from(count).unwrap_or(i64::MAX);
        if let Some(min) = validation.min_items.filter(|min| length < *min) {
            let detail = format!("{} in body should have at least {min} items", path.dotted());
            out.push(violation::invalid(self.field(path), &count.into(), &detail));
        }
        if let Some(max) = validation.max_items.filter(|max| length > *max) {
            out.push(violation::too_many(self.field(path), count, max));
        }
    }

    fn check_elements(
        &mut self,
        rules: Rules<'_>,
        elements: &[Value],
        old: Option<&Value>,
        path: &Path<'_>,
        out: &mut Outcome,
    ) {
        let Some(items) = rules.items() else { return };
        let counterparts = match rules {
            Rules::Structural(schema) => Some(schema.counterparts(old)),
            Rules::Nested(_) => None,
        };
        for (index, element) in elements.iter().enumerate() {
            let old = counterparts.as_ref().and_then(|counterparts| counterparts.of(element));
            if !items.is_unchanged(element, old) {
                self.check(items, element, old, &path.index(index), out);
            }
        }
    }

    fn check_fields(
        &mut self,
        rules: Rules<'_>,
        fields: &Map<String, Value>,
        old: Option<&Map<String, Value>>,
        path: &Path<'_>,
        out: &mut Outcome,
    ) {
        let validation = rules.validation();
        let count = i64::try_from(fields.len()).unwrap_or(i64::MAX);
        if let Some(min) = validation.and_then(|found| found.min_properties).filter(|min| count < *min) {
            let detail = format!("{} in body should have at least {min} properties", path.dotted());
            out.push(violation::invalid(self.field(path), &count.into(), &detail));
        }
        if let Some(max) = validation.and_then(|found| found.max_properties).filter(|max| count > *max) {
            out.push(violation::too_many(self.field(path), fields.len(), max));
        }
        if rules.has_inner() {
            for (name, value) in fields {
                let Some(inner) = rules.field(name) else { continue };
                let old = old.and_then(|old| json::field(old, name));
                if !inner.is_unchanged(value, old) {
                    self.check(inner, value, old, &path.field(name), out);
                }
            }
        }
        for name in validation.iter().flat_map(|found| &found.required) {
            if json::field(fields, name).is_none() {
                out.push(violation::required(self.field(&path.field(name))));
            }
        }
    }

    fn check_alternatives(&mut self, validation: &ValueValidation, value: &Value, path: &Path<'_>, out: &mut Outcome) {
        let somewhere = self.somewhere();
        let problem = |what: &str| {
            let detail = format!("{:?} {what}", path.dotted());
            violation::invalid(somewhere.to_owned(), &Value::from(""), &detail)
        };
        let mut outcome_of = |nested: &Nested| {
            let mut outcome = Outcome::default();
            self.check(Rules::Nested(nested), value, None, path, &mut outcome);
            outcome
        };
        if !validation.any_of.is_empty() {
            let mut best: Option<Outcome> = None;
            for nested in &validation.any_of {
                best = Some(better(best, outcome_of(nested)));
                if best.as_ref().is_some_and(Outcome::is_valid) {
                    break;
                }
            }
            let best = best.unwrap_or_default();
            if !best.is_valid() {
                out.push(problem("must validate at least one schema (anyOf)"));
            }
            out.merge(best);
        }
        if !validation.one_of.is_empty() {
            let outcomes: Vec<Outcome> = validation.one_of.iter().map(&mut outcome_of).collect();
            let count = outcomes.iter().filter(|outcome| outcome.is_valid()).count();
            if count != 1 {
                let found = if count == 0 { "none valid".to_owned() } else { format!("{count} valid alternatives") };
                out.push(problem(&format!("must validate one and only one schema (oneOf). Found {found}")));
            }
            out.merge(outcomes.into_iter().fold(None, |best, next| Some(better(best, next))).unwrap_or_default());
        }
        if !validation.all_of.is_empty() {
            let outcomes: Vec<Outcome> = validation.all_of.iter().map(&mut outcome_of).collect();
            let (all, valid) = (outcomes.len(), outcomes.iter().filter(|outcome| outcome.is_valid()).count());
            outcomes.into_iter().for_each(|outcome| out.merge(outcome));
            if valid != all {
                let none = if valid == 0 { ". None validated" } else { "" };
                out.push(problem(&format!("must validate all the schemas (allOf){none}")));
            }
        }
        if let Some(not) = validation.not.as_deref()
            && outcome_of(not).is_valid()
        {
            out.push(problem("must not validate the schema (not)"));
        }
    }
}

/// The valid outcome, or the one with more matches; the first of equal ones.
fn better(best: Option<Outcome>, next: Outcome) -> Outcome {
    match best {
        Some(best) if best.is_valid() || (!next.is_valid() && next.matches <= best.matches) => best,
        _ => next,
    }
}

/// Numbers are equal whatever their notation.
fn is_equal(a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Number(a), Value::Number(b)) => a == b || a.as_f64() == b.as_f64(),
        (Value::Array(a), Value::Array(b)) => a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_equal(a, b)),
        (Value::Object(a), Value::Object(b)) => {
            a.len() == b.len() && a.iter().all(|(name, a)| b.get(name).is_some_and(|b| is_equal(a, b)))
        }
        (a, b) => a == b,
    }
}
