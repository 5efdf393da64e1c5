//! Resolves the names of an expression and finds its types, before it ever runs.

mod calls;
mod folds;

use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock},
};

use crate::{
    environment::Environment,
    functions,
    plan::{ElementStep, EntryStep, FieldStep, Step, Task},
    shape::{ObjectShape, Shape, ShapeKind},
    syntax::{Element, Entry, Expr, FieldValue, Issue, Literal, Mode, Node, qualified_name},
    types::{PARTS_MAX, Parameters, Type},
    value::{Key, Map, Text, Value},
};

/// A checked expression.
pub(crate) struct Checked {
    pub step: Step,
    pub parameters: Parameters,
    /// Variables that it reads.
    pub variables: BTreeSet<String>,
}

/// Checks an expression.
///
/// # Errors
/// All mistakes, in their order.
pub(crate) fn check(expr: &Expr, environment: &Environment) -> Result<Checked, Vec<Issue>> {
    check_with(expr, environment, true)
}

/// As [`check`], but constants are not worked out: for estimates of its cost.
///
/// # Errors
/// All mistakes, in their order.
pub(crate) fn check_as_written(expr: &Expr, environment: &Environment) -> Result<Checked, Vec<Issue>> {
    check_with(expr, environment, false)
}

fn check_with(expr: &Expr, environment: &Environment, folds_constants: bool) -> Result<Checked, Vec<Issue>> {
    let mut checker = Checker {
        folds_constants,
        environment,
        locals: Vec::new(),
        parameters: Parameters::default(),
        issues: Vec::new(),
        elements: Vec::new(),
        formats: 0,
        variables: BTreeSet::new(),
    };
    let step = checker.check(expr);
    let Checker { parameters, mut issues, elements, variables, .. } = checker;
    for (at, first, other) in elements {
        let (first, other) = (parameters.settle(&first), parameters.settle(&other));
        if !first.is_same(&other) {
            issues.push(mismatch(at, &first, &other));
        }
    }
    issues.sort_by_key(|issue| issue.at);
    issues.dedup();
    if issues.is_empty() { Ok(Checked { step, parameters, variables }) } else { Err(issues) }
}

struct Checker<'e> {
    environment: &'e Environment,
    folds_constants: bool,
    /// Variables of the macros around.
    locals: Vec<(String, Type)>,
    parameters: Parameters,
    issues: Vec<Issue>,
    /// The types of two elements of one list or map: they must turn out to be the same.
    elements: Vec<(usize, Type, Type)>,
    /// Calls of `format` around, whose lists may have elements of any types.
    formats: usize,
    variables: BTreeSet<String>,
}

fn mismatch(at: usize, expected: &Type, found: &Type) -> Issue {
    Issue::new(at, format!("expected type '{expected}' but found '{found}'"))
}

fn undeclared(at: usize, name: &str) -> Issue {
    Issue::new(at, format!("undeclared reference to '{name}' (in container '')"))
}

fn step(task: Task, found: Type) -> Step {
    Step { task, found }
}

impl Checker<'_> {
    fn check(&mut self, expr: &Expr) -> Step {
        let checked = match &expr.node {
            Node::Literal(literal) => constant(literal),
            Node::Ident(name) => self.ident(expr.at, name),
            Node::Select { operand, field, mode } => self.select(expr, operand, field, *mode),
            Node::Index { operand, index, is_optional } => self.index(expr.at, operand, index, *is_optional),
            Node::Call { function, target, arguments } => self.call(expr.at, function, target.as_deref(), arguments),
            Node::And(terms) => step(Task::And(self.conditions(terms)), Type::Bool),
            Node::Or(terms) => step(Task::Or(self.conditions(terms)), Type::Bool),
            Node::Conditional(parts) => self.conditional(expr.at, parts),
            Node::List(elements) => self.list(elements),
            Node::Map(entries) => self.map(entries),
            Node::Object { name, fields } => self.object(expr.at, name, fields),
            Node::Fold(fold) => self.fold(expr.at, fold),
        };
        if self.parameters.is_small(&checked.found) { checked } else { self.too_complex(expr.at) }
    }

    fn too_complex(&mut self, at: usize) -> Step {
        self.fail(Issue::new(at, format!("the type of the value has more than {PARTS_MAX} parts")))
    }

    fn fail(&mut self, issue: Issue) -> Step {
        self.issues.push(issue);
        step(Task::Constant(Value::Null), Type::Error)
    }

    fn ident(&mut self, at: usize, name: &str) -> Step {
        if let Some(index) = self.locals.iter().rposition(|(local, _)| local == name) {
            return step(Task::Local(index), self.locals[index].1.clone());
        }
        self.global(name).unwrap_or_else(|| self.fail(undeclared(at, name)))
    }

    /// A variable of the environment, or the name of a type.
    fn global(&mut self, name: &str) -> Option<Step> {
        if let Some(found) = self.environment.variable(name) {
            self.variables.insert(name.to_owned());
            return Some(step(Task::Variable(name.to_owned()), found.clone()));
        }
        let type_name = functions::is_type_name(name).then(|| Value::Type(Text::Shared(Arc::from(name))));
        type_name.map(|name| step(Task::Constant(name), Type::Type))
    }

    fn is_local(&self, qualified: &str) -> bool {
        let first = qualified.split('.').next().unwrap_or_default();
        self.locals.iter().any(|(local, _)| local == first)
    }

    fn select(&mut self, expr: &Expr, operand: &Expr, field: &str, mode: Mode) -> Step {
        let qualified = qualified_name(operand).filter(|name| !self.is_local(name));
        if let Some(prefix) = qualified
            && mode != Mode::Optional
        {
            let name = format!("{prefix}.{field}");
            match self.global(&name) {
                // It is declared, so it is there.
                Some(_) if mode == Mode::Presence => {
                    return step(Task::Constant(Value::Bool(true)), Type::Bool);
                }
                Some(found) => return found,
                None if self.environment.has_prefix(&prefix) && self.environment.variable(&prefix).is_none() => {
                    return self.fail(undefined(expr.at, field));
                }
                None => {}
            }
        }
        let operand = self.check(operand);
        let of = self.parameters.resolve(&operand.found);
        let (of, is_optional) = match of {
            Type::Optional(value) => ((*value).clone(), true),
            of => (of, false),
        };
        let mut found = match &of {
            Type::Map(_, values) => (**values).clone(),
            Type::Object(object) => match object.field(field) {
                Some(field) => Type::of_shape(&field.shape),
                None if object.is_open => Type::Dyn,
                None => return self.fail(undefined(expr.at, field)),
            },
            Type::Parameter(_) | Type::Dyn | Type::Error => Type::Dyn,
            _ => {
                return self.fail(Issue::new(expr.at, format!("type '{of}' does not support field selection")));
            }
        };
        if is_optional || mode == Mode::Optional {
            found = Type::optional(found);
        }
        if mode == Mode::Presence {
            found = Type::Bool;
        }
        step(Task::Select { operand: Box::new(operand), field: field.to_owned(), mode }, found)
    }

    fn index(&mut self, at: usize, operand: &Expr, index: &Expr, is_optional: bool) -> Step {
        let (operand, index) = (self.check(operand), self.check(index));
        let of = self.parameters.resolve(&operand.found);
        let (inner, is_wrapped) = match &of {
            Type::Optional(value) => ((**value).clone(), true),
            _ => (of.clone(), false),
        };
        let found = match &inner {
            Type::List(elements) if self.parameters.fits(&Type::Int, &index.found) => Some((**elements).clone()),
            Type::Map(keys, values) if self.parameters.fits(keys, &index.found) => Some((**values).clone()),
            Type::Dyn | Type::Error | Type::Parameter(_) => Some(Type::Dyn),
            _ => None,
        };
        let Some(mut found) = found else {
            let name = if is_optional { "_[?_]" } else { "_[_]" };
            return self.no_overload(at, name, &[of, index.found], false);
        };
        if is_optional || is_wrapped {
            found = Type::optional(found);
        }
        step(Task::Index { operand: Box::new(operand), index: Box::new(index), is_optional }, found)
    }

    fn conditions(&mut self, terms: &[Expr]) -> Vec<Step> {
        terms.iter().map(|term| self.condition(term)).collect()
    }

    /// An expression that must be true or false.
    fn condition(&mut self, expr: &Expr) -> Step {
        let found = self.check(expr);
        if !self.parameters.fits(&Type::Bool, &found.found) {
            let issue = mismatch(expr.at, &Type::Bool, &self.parameters.resolve(&found.found));
            self.issues.push(issue);
        }
        found
    }

    fn conditional(&mut self, at: usize, parts: &[Expr; 3]) -> Step {
        let parts = [self.check(&parts[0]), self.check(&parts[1]), self.check(&parts[2])];
        let result = Type::Parameter(self.parameters.add(1));
        let found = parts.each_ref().map(|part| part.found.clone());
        if !self.parameters.fit_all(&[Type::Bool, result.clone(), result.clone()], &found) {
            return self.no_overload(at, "_?_:_", &found, false);
        }
        let found = self.parameters.resolve(&result);
        step(Task::Conditional(Box::new(parts)), found)
    }

    /// The type of an element beside those before it.
    fn join(&mut self, at: usize, before: Option<Type>, found: Type) -> Type {
        let Some(before) = before else { return found };
        if self.formats == 0 {
            self.elements.push((at, before.clone(), found.clone()));
        }
        if self.parameters.fits(&before, &found) { Parameters::join(before, found) } else { Type::Dyn }
    }

    /// The type of an optional element's value.
    fn unwrapped(&mut self, at: usize, found: &Type) -> Type {
        match self.parameters.resolve(found) {
            Type::Optional(value) => (*value).clone(),
            found => {
                if !found.is_open() {
                    self.issues.push(mismatch(at, &Type::optional(found.clone()), &found));
                }
                found
            }
        }
    }

    fn list(&mut self, elements: &[Element]) -> Step {
        let mut common = None;
        let mut steps = Vec::with_capacity(elements.len());
        for Element { value, is_optional } in elements {
            let checked = self.check(value);
            let found = if *is_optional { self.unwrapped(value.at, &checked.found) } else { checked.found.clone() };
            common = Some(self.join(value.at, common, found));
            steps.push(ElementStep { value: checked, is_optional: *is_optional });
        }
        let common = common.unwrap_or_else(|| Type::Parameter(self.parameters.add(1)));
        let constants = steps.iter().map(|step| step.value.constant().filter(|_| !step.is_optional).cloned());
        let task = match constants.collect() {
            Some(values) if self.folds_constants => Task::Constant(Value::list(values)),
            _ => Task::List(steps),
        };
        step(task, Type::list(common))
    }

    fn map(&mut self, entries: &[Entry]) -> Step {
        let (mut keys, mut values) = (None, None);
        let mut steps = Vec::with_capacity(entries.len());
        for Entry { key, value, is_optional } in entries {
            let (key_step, value_step) = (self.check(key), self.check(value));
            let key_type = self.parameters.resolve(&key_step.found);
            if !matches!(
                key_type,
                Type::Bool | Type::Int | Type::Uint | Type::String | Type::Double | Type::Dyn | Type::Error
            ) {
                self.issues.push(Issue::new(key.at, format!("unsupported key type '{key_type}'")));
            }
            let found =
                if *is_optional { self.unwrapped(value.at, &value_step.found) } else { value_step.found.clone() };
            keys = Some(self.join(key.at, keys, key_type));
            values = Some(self.join(value.at, values, found));
            steps.push(EntryStep { key: key_step, value: value_step, is_optional: *is_optional });
        }
        let found = match (keys, values) {
            (Some(keys), Some(values)) => Type::map(keys, values),
            _ => {
                let first = self.parameters.add(2);
                Type::map(Type::Parameter(first), Type::Parameter(first + 1))
            }
        };
        let constants = steps.iter().map(|step| {
            let key = step.key.constant().filter(|_| !step.is_optional)?.key()?;
            Some((key, step.value.constant()?.clone()))
        });
        let task = match constants.collect::<Option<std::collections::BTreeMap<Key<'static>, _>>>() {
            Some(fields) if self.folds_constants && fields.len() == steps.len() => {
                Task::Constant(Value::Map(Map::New(Arc::new(fields))))
            }
            _ => Task::Map(steps),
        };
        step(task, found)
    }

    fn object(&mut self, at: usize, name: &str, fields: &[FieldValue]) -> Step {
        let Some(shape) = self.environment.constructed(name) else {
            return self.fail(undeclared(at, name));
        };
        let mut steps = Vec::with_capacity(fields.len());
        for FieldValue { at, name, value, is_optional } in fields {
            let checked = self.check(value);
            let found = if *is_optional { self.unwrapped(value.at, &checked.found) } else { checked.found.clone() };
            self.field(*at, &shape, name, &found);
            steps.push(FieldStep { name: name.clone(), value: checked, is_optional: *is_optional });
        }
        step(Task::Object(steps), Type::Object(shape))
    }

    fn field(&mut self, at: usize, object: &ObjectShape, name: &str, found: &Type) {
        let found = self.parameters.resolve(found);
        if object.is_open {
            // The objects within have the names of the fields that they stand in.
            let inner = match &found {
                Type::List(elements) => elements,
                Type::Map(_, values) => values,
                found => found,
            };
            let expected = format!("{}.{name}", object.name);
            if let Type::Object(inner) = inner
                && inner.is_open
                && inner.name != expected
            {
                let text = format!(
                    "unexpected type name {:?}, expected {expected:?}, which matches field name path from root Object type",
                    inner.name
                );
                self.issues.push(Issue::new(at, text));
            }
            return;
        }
        let Some(field) = object.field(name) else {
            self.issues.push(undefined(at, name));
            return;
        };
        let expected = Type::of_shape(&field.shape);
        if !self.parameters.fits(&expected, &found) {
            let text = format!("expected type of field '{name}' is '{expected}' but provided type is '{found}'");
            self.issues.push(Issue::new(at, text));
        }
    }

    fn no_overload(&mut self, at: usize, name: &str, arguments: &[Type], is_member: bool) -> Step {
        let shown: Vec<String> = arguments.iter().map(|found| self.parameters.resolve(found).to_string()).collect();
        let signature = match shown.split_first() {
            Some((receiver, rest)) if is_member => format!("{receiver}.({})", rest.join(", ")),
            _ => format!("({})", shown.join(", ")),
        };
        self.fail(Issue::new(at, format!("found no matching overload for '{name}' applied to '{signature}'")))
    }
}

fn undefined(at: usize, field: &str) -> Issue {
    Issue::new(at, format!("undefined field '{field}'"))
}

fn constant(literal: &Literal) -> Step {
    let (value, found) = match literal {
        Literal::Null => (Value::Null, Type::Null),
        Literal::Bool(bool) => (Value::Bool(*bool), Type::Bool),
        Literal::Int(int) => (Value::Int(*int), Type::Int),
        Literal::Uint(uint) => (Value::Uint(*uint), Type::Uint),
        Literal::Double(double) => (Value::Double(*double), Type::Double),
        Literal::String(text) => (Value::text(text.as_str()), Type::String),
        Literal::Bytes(bytes) => (Value::Bytes(bytes.as_slice().into()), Type::Bytes),
    };
    step(Task::Constant(value), found)
}

/// Objects that expressions of mutating policies write: `Object.spec{}` and `JSONPatch{}`.
pub(crate) fn constructed(name: &str) -> Option<Arc<ObjectShape>> {
    static JSON_PATCH: LazyLock<Option<Arc<ObjectShape>>> = LazyLock::new(|| {
        let text = || Shape::of(ShapeKind::String);
        let fields = [("op", text()), ("path", text()), ("from", text()), ("value", Shape::any())];
        let shape = Shape::object("JSONPatch", fields);
        if let ShapeKind::Object(object) = &shape.kind { Some(object.clone()) } else { None }
    });
    if name == "JSONPatch" {
        return JSON_PATCH.clone();
    }
    let is_object = name == "Object" || name.starts_with("Object.");
    let open = || Arc::new(ObjectShape { name: name.to_owned(), fields: Default::default(), is_open: true });
    is_object.then(open)
}
