//! Holds an object against its rules.

use model::structural::{Additional, Structural, Violation};
use proto::codec::abridged;
use serde_json::{Map, Value as Json};

use super::{
    Findings,
    node::{Node, Rule},
};
use crate::{ANY, Fault, Program, REQUEST_COST_MAX, Value, Variables};

/// The longest message that an expression may make.
const MESSAGE_BYTES_MAX: usize = 5 << 10;
/// Violations, and warnings, that are reported for one object.
const REPORTED_MAX: usize = 1000;

pub(super) fn validate(root: &Node, schema: &Structural, new: &Json, old: Option<&Json>) -> Findings {
    let mut validation = Validation { path: Vec::new(), cost_left: REQUEST_COST_MAX, findings: Findings::default() };
    let part = Part { schema, new, old, before: old.map(|old| Before { schema, new, old }), around: None };
    // What ends the validation early is one of the findings.
    let _ = validation.visit(root, part);
    validation.findings
}

/// For a changed object whose root has no rules of its own.
pub(super) fn validate_fields(
    root: &Node,
    schema: &Structural,
    new: &Map<String, Json>,
    old: Option<&Map<String, Json>>,
) -> Findings {
    let mut validation = Validation { path: Vec::new(), cost_left: REQUEST_COST_MAX, findings: Findings::default() };
    for (name, new) in new {
        let Some((node, schema, segment)) = rules_of_field(root, schema, name) else { continue };
        let old = old.and_then(|old| old.get(name));
        let part = Part { schema, new, old, before: old.map(|old| Before { schema, new, old }), around: None };
        validation.path.push(segment);
        if validation.visit(node, part).is_err() {
            break;
        }
        validation.path.pop();
    }
    validation.findings
}

/// How the default of a schema breaks the schema's rules, as a value that stays and as a new one. `field` is where it stands.
pub(super) fn validate_default(schema: &Structural, field: &str, cost_left: &mut u64) -> Vec<Violation> {
    let Some(default) = schema.default.as_deref() else { return Vec::new() };
    let Some(root) = Node::compile(schema, schema.is_embedded_resource) else { return Vec::new() };
    let mut validation =
        Validation { path: vec![Segment::Field(field)], cost_left: *cost_left, findings: Findings::default() };
    for old in [Some(default), None] {
        if validation.findings.violations.is_empty() {
            let _ = validation.visit(&root, Part { schema, new: default, old, before: None, around: None });
        }
    }
    *cost_left = validation.cost_left;
    validation.findings.violations
}

/// The budget is spent, or what it is cannot be known: no more rules run.
struct Stopped;

/// A value with what it was before.
#[derive(Clone, Copy)]
struct Part<'a> {
    schema: &'a Structural,
    new: &'a Json,
    /// `oldSelf`
    old: Option<&'a Json>,
    /// If it did not change, broken rules are only warnings. `None` for a new value, and for one that has no counterpart.
    before: Option<Before<'a>>,
    /// As `before`, of the value around it.
    around: Option<Before<'a>>,
}

#[derive(Clone, Copy)]
struct Before<'a> {
    schema: &'a Structural,
    new: &'a Json,
    old: &'a Json,
}

impl Part<'_> {
    fn is_unchanged(&self) -> bool {
        self.before.or(self.around).is_some_and(|before| before.schema.is_unchanged(before.new, before.old))
    }
}

impl<'a> Part<'a> {
    /// A value within this one.
    fn inner(&self, schema: &'a Structural, new: &'a Json, old: Option<&'a Json>) -> Self {
        let before = self.before.and(old).map(|old| Before { schema, new, old });
        Self { schema, new, old, before, around: self.before.or(self.around) }
    }
}

enum Segment<'a> {
    Field(&'a str),
    Key(&'a str),
    Index(usize),
}

struct Validation<'a> {
    path: Vec<Segment<'a>>,
    cost_left: u64,
    findings: Findings,
}

struct Selves<'a> {
    own: Value<'a>,
    old: Option<Value<'a>>,
}

impl<'a> Variables<'a> for Selves<'a> {
    fn get(&self, name: &str) -> Result<Value<'a>, Fault> {
        let old = || self.old.clone().ok_or(Fault::new("no such attribute(s): oldSelf"));
        if name == "self" { Ok(self.own.clone()) } else { old() }
    }
}

impl<'a> Validation<'a> {
    fn visit(&mut self, node: &'a Node, part: Part<'a>) -> Result<(), Stopped> {
        // Whether a value may be null is a question for the rules of the value around it.
        if part.new.is_null() {
            return Ok(());
        }
        if self.findings.violations.len() >= REPORTED_MAX {
            return Err(Stopped);
        }
        self.run_rules(node, part)?;
        for node in &node.all_of {
            self.visit(node, Part { before: None, ..part })?;
        }
        match part.new {
            Json::Array(items) => self.visit_items(node, part, items),
            Json::Object(fields) => self.visit_fields(node, part, fields),
            _ => Ok(()),
        }
    }

    fn visit_items(&mut self, node: &'a Node, part: Part<'a>, items: &'a [Json]) -> Result<(), Stopped> {
        let (Some(node), Some(schema)) = (node.items.as_deref(), part.schema.items.as_deref()) else { return Ok(()) };
        let counterparts = part.schema.counterparts(part.old);
        for (index, item) in items.iter().enumerate() {
            let old = counterparts.of(item);
            self.path.push(Segment::Index(index));
            self.visit(node, part.inner(schema, item, old))?;
            self.path.pop();
        }
        Ok(())
    }

    fn visit_fields(&mut self, node: &'a Node, part: Part<'a>, fields: &'a Map<String, Json>) -> Result<(), Stopped> {
        for (name, value) in fields {
            let Some((node, schema, segment)) = rules_of_field(node, part.schema, name) else { continue };
            let mut inner = part.inner(schema, value, part.old.and_then(|old| old.get(name)));
            if self.path.is_empty() && matches!(name.as_str(), "apiVersion" | "kind") {
                // Old and new objects are shown in the same version, so equality says nothing.
                (inner.before, inner.around) = (None, None);
            }
            self.path.push(segment);
            self.visit(node, inner)?;
            self.path.pop();
        }
        Ok(())
    }

    fn run_rules(&mut self, node: &'a Node, part: Part<'a>) -> Result<(), Stopped> {
        let shape = node.shape.as_deref().unwrap_or(&ANY);
        let old = part.old.filter(|old| !old.is_null()).map(|old| Value::of_json(old, shape));
        let own = Value::of_json(part.new, shape);
        for rule in &node.rules {
            if rule.source.rule.trim().is_empty() {
                continue;
            }
            let program = match &rule.program {
                Ok(program) => program,
                Err(why) => {
                    self.refuse(node, format!("rule compile error: {why}"));
                    continue;
                }
            };
            let takes_none = rule.source.optional_old_self == Some(true);
            if rule.reads_old && old.is_none() && !takes_none {
                continue;
            }
            if self.cost_left == 0 {
                let why =
                    "validation failed due to running out of cost budget, no further validation rules will be run";
                self.refuse(node, why.to_owned());
                return Err(Stopped);
            }
            let old = if takes_none { Some(old.clone().map_or(Value::NONE, Value::some)) } else { old.clone() };
            let selves = Selves { own: own.clone(), old };
            self.run(node, rule, program, part, &selves)?;
        }
        Ok(())
    }

    fn run(
        &mut self,
        node: &'a Node,
        rule: &'a Rule,
        program: &'a Program,
        part: Part<'a>,
        selves: &Selves<'a>,
    ) -> Result<(), Stopped> {
        let outcome = program.evaluate(selves);
        let name = shown_rule(rule);
        if !self.spend(outcome.cost) {
            let why = "validation failed due to running out of cost budget, no further validation rules will be run";
            self.refuse(node, why.to_owned());
            return Err(Stopped);
        }
        match outcome.result {
            Ok(Value::Bool(true)) => Ok(()),
            Err(Fault::NoOverload) => {
                let why = "call arguments did not match a supported operator, function or macro signature for rule";
                self.refuse(node, format!("'no such overload': {why}: {name}"));
                Ok(())
            }
            Err(fault @ Fault::CostExceeded) => {
                let why = "no further validation rules will be run due to call cost exceeds limit for rule";
                self.refuse(node, format!("'{fault}': {why}: {name}"));
                Err(Stopped)
            }
            Err(fault) => {
                self.refuse(node, format!("{fault} evaluating rule: {name}"));
                Ok(())
            }
            Ok(_) => self.report(node, rule, part, selves),
        }
    }

    /// Takes a cost from the budget; false if it is too high.
    fn spend(&mut self, cost: u64) -> bool {
        let left = self.cost_left.checked_sub(cost);
        self.cost_left = left.unwrap_or_default();
        left.is_some()
    }

    /// A rule that cannot be evaluated.
    fn refuse(&mut self, node: &Node, why: String) {
        let message = format!("Invalid value: {:?}: {why}", node.type_name);
        let field = self.field(None);
        self.findings.violations.push(Violation { field, reason: "FieldValueInvalid", message });
    }

    /// A rule that is false.
    fn report(&mut self, node: &'a Node, rule: &'a Rule, part: Part<'a>, selves: &Selves<'a>) -> Result<(), Stopped> {
        let (detail, stopped) = match self.message(rule, selves) {
            Ok(Some(message)) => (message, Ok(())),
            Ok(None) if rule.source.message.is_empty() => (format!("failed rule: {}", shown_rule(rule)), Ok(())),
            Ok(None) => (rule.source.message.trim().to_owned(), Ok(())),
            Err(why) => (why, Err(Stopped)),
        };
        let value = match part.new {
            Json::Object(_) | Json::Array(_) => None,
            _ if stopped.is_err() => Some(format!("{:?}", node.type_name)),
            Json::String(text) => Some(format!("{text:?}")),
            scalar => Some(scalar.to_string()),
        };
        let shown = value.as_ref().map(|value| format!("{value}: ")).unwrap_or_default();
        let (reason, message) = match rule.source.reason.as_deref().filter(|_| stopped.is_ok()) {
            Some("FieldValueForbidden") => ("FieldValueForbidden", format!("Forbidden: {detail}")),
            Some("FieldValueRequired") => ("FieldValueRequired", format!("Required value: {detail}")),
            Some("FieldValueDuplicate") => {
                let value = value.map(|value| format!(": {value}")).unwrap_or_default();
                ("FieldValueDuplicate", format!("Duplicate value{value}"))
            }
            _ => ("FieldValueInvalid", format!("Invalid value: {shown}{detail}")),
        };
        let field = self.field(rule.field.as_deref());
        if !rule.reads_old && part.is_unchanged() {
            if self.findings.warnings.len() < REPORTED_MAX {
                self.findings.warnings.push(format!("{field}: {message}"));
            }
        } else {
            self.findings.violations.push(Violation { field, reason, message });
        }
        stopped
    }

    /// The message that the rule's expression makes. An expression that fails leaves it to the rule's plain message.
    fn message(&mut self, rule: &'a Rule, selves: &Selves<'a>) -> Result<Option<String>, String> {
        let Some(program) = &rule.message else { return Ok(None) };
        let outcome = program.evaluate(selves);
        if !self.spend(outcome.cost) {
            let why = "messageExpression evaluation failed due to running out of cost budget";
            return Err(format!("{why}, no further validation rules will be run"));
        }
        match outcome.result {
            Ok(Value::String(text)) => {
                let text = text.trim();
                let is_usable = !text.is_empty() && !text.contains('\n') && text.len() <= MESSAGE_BYTES_MAX;
                Ok(is_usable.then(|| text.to_owned()))
            }
            Err(Fault::CostExceeded) => {
                let why =
                    "no further validation rules will be run due to call cost exceeds limit for messageExpression";
                Err(format!("{why}: {:?}", rule.source.message_expression))
            }
            Ok(_) | Err(_) => Ok(None),
        }
    }

    /// The path of the current value, or of a field below it.
    fn field(&self, below: Option<&str>) -> String {
        let mut field = String::new();
        let named = below.map(Segment::Field);
        for segment in self.path.iter().chain(&named) {
            match segment {
                Segment::Field(name) if field.is_empty() => field.push_str(name),
                Segment::Field(name) => field.extend([".", name]),
                Segment::Key(key) => field.extend(["[", &*abridged(key), "]"]),
                Segment::Index(index) => field.push_str(&format!("[{index}]")),
            }
        }
        // As Kubernetes names the object itself.
        if field.is_empty() { "<nil>".to_owned() } else { field }
    }
}

fn rules_of_field<'a>(
    node: &'a Node,
    schema: &'a Structural,
    name: &'a str,
) -> Option<(&'a Node, &'a Structural, Segment<'a>)> {
    if let Some(node) = node.properties.get(name)
        && let Some(schema) = schema.properties.get(name)
    {
        return Some((node, schema, Segment::Field(name)));
    }
    let Additional::Typed(values) = &schema.additional_properties else { return None };
    Some((node.additional.as_deref()?, &**values, Segment::Key(name)))
}

fn shown_rule(rule: &Rule) -> &str {
    let message = rule.source.message.trim();
    if message.is_empty() { rule.source.rule.trim() } else { message }
}
