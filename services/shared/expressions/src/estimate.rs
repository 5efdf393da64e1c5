//! The most that an expression can cost, by the limits of its schema.
//!
//! Kubernetes refuses rules whose estimate is too high when they are created, so the estimates are the same here. They follow the
//! loops that macros stand for there.

mod calls;

use std::sync::{Arc, LazyLock};

use crate::{
    cost::{LIST, MAP, OBJECT},
    plan::{FoldStep, Step, Task},
    shape::{Shape, ShapeKind},
    syntax::{FoldKind, Mode},
    types::{Parameters, Type},
    value::Value,
};

/// The most that the expression can cost on objects of this shape. Its constants must not be worked out yet.
pub(crate) fn estimate(step: &Step, parameters: &Parameters, root: &Arc<Shape>) -> u64 {
    Estimator { parameters, root, locals: Vec::new() }.run(step).cost.max
}

/// The least and the most of a size or a cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Span {
    min: u64,
    max: u64,
}

const UNKNOWN: Span = Span { min: 0, max: u64::MAX };

impl Span {
    const fn of(size: u64) -> Self {
        Self { min: size, max: size }
    }

    fn plus(self, other: Self) -> Self {
        Self { min: self.min.saturating_add(other.min), max: self.max.saturating_add(other.max) }
    }

    fn and(self, size: u64) -> Self {
        self.plus(Self::of(size))
    }

    fn times(self, other: Self) -> Self {
        Self { min: self.min.saturating_mul(other.min), max: self.max.saturating_mul(other.max) }
    }

    fn scaled(self, factor: f64) -> Self {
        // Conversions to integers saturate.
        let scale = |size: u64| (size as f64 * factor).ceil() as u64;
        Self { min: scale(self.min), max: scale(self.max) }
    }

    fn or(self, other: Self) -> Self {
        Self { min: self.min.min(other.min), max: self.max.max(other.max) }
    }
}

/// Where in the schema a value is.
#[derive(Clone, Debug)]
enum SchemaPosition {
    /// It is no part of an object.
    None,
    /// The schema does not say.
    Unknown,
    At(Arc<Shape>),
}

/// Sizes of the keys and values of a list or map.
#[derive(Clone, Copy, Debug)]
struct Entries {
    key: Span,
    value: Span,
}

#[derive(Clone, Debug)]
struct Estimate {
    cost: Span,
    size: Option<Span>,
    entries: Option<Entries>,
    place: SchemaPosition,
    found: Type,
}

impl Estimate {
    fn size(&self) -> Span {
        self.size.unwrap_or(UNKNOWN)
    }
}

struct Estimator<'e> {
    parameters: &'e Parameters,
    root: &'e Arc<Shape>,
    /// Variables of the macros around: an estimate of reading each.
    locals: Vec<Estimate>,
}

/// Keys of maps: Kubernetes takes no length for them.
static KEY: LazyLock<Arc<Shape>> =
    LazyLock::new(|| Arc::new(Shape { kind: ShapeKind::String, elements_max: 0, bytes_min: 2 }));

impl Estimator<'_> {
    fn run(&mut self, step: &Step) -> Estimate {
        let found = self.parameters.settle(&step.found);
        match &step.task {
            Task::Constant(value @ Value::Type(_)) => {
                let _ = value;
                self.at(Span::of(1), SchemaPosition::At(self.root.clone()), found)
            }
            Task::Constant(value) => Estimate {
                cost: Span::of(0),
                size: Some(Span::of(value.size().unwrap_or(1))),
                entries: None,
                place: SchemaPosition::None,
                found,
            },
            Task::Variable(_) => self.at(Span::of(1), SchemaPosition::At(self.root.clone()), found),
            Task::Local(index) => self.locals[*index].clone(),
            Task::Select { operand, field, mode } => self.select(operand, field, *mode, found),
            Task::Index { operand, index, is_optional } => self.index(operand, index, *is_optional, found),
            Task::Call { functions, arguments } => {
                let name = functions.first().map_or("", |function| function.name);
                let arguments: Vec<Estimate> = arguments.iter().map(|argument| self.run(argument)).collect();
                self.call(name, &arguments, found)
            }
            Task::Among { value, keys } => {
                let cost = self.run(value).cost.and(keys.len() as u64 + LIST);
                self.plain(cost, found)
            }
            Task::And(terms) | Task::Or(terms) => {
                let costs: Vec<Span> = terms.iter().map(|term| self.run(term).cost).collect();
                let all = costs.iter().fold(Span::of(0), |sum, cost| sum.plus(*cost));
                let min = costs.first().map_or(0, |first| first.min);
                self.plain(Span { min, max: all.max }, found)
            }
            Task::Conditional(parts) => {
                let [condition, yes, no] = parts.each_ref().map(|part| self.run(part));
                let entries = yes.entries.zip(no.entries).map(|(yes, no)| yes.or(no));
                let cost = condition.cost.plus(yes.cost.or(no.cost));
                Estimate { size: Some(yes.size().or(no.size())), entries, ..self.plain(cost, found) }
            }
            Task::Otherwise { optional, other, .. } => {
                let cost = self.run(optional).cost.plus(self.run(other).cost).and(1);
                self.plain(cost, found)
            }
            Task::List(elements) => {
                let elements: Vec<Estimate> = elements.iter().map(|element| self.run(&element.value)).collect();
                self.collection(&[], &elements, LIST, found)
            }
            Task::Map(entries) => {
                let keys: Vec<Estimate> = entries.iter().map(|entry| self.run(&entry.key)).collect();
                let values: Vec<Estimate> = entries.iter().map(|entry| self.run(&entry.value)).collect();
                self.collection(&keys, &values, MAP, found)
            }
            Task::Object(fields) => {
                let cost = fields.iter().fold(Span::of(OBJECT), |sum, field| sum.plus(self.run(&field.value).cost));
                self.plain(cost, found)
            }
            Task::Fold(fold) => self.fold(fold, found),
        }
    }

    /// A value of which only the type tells the size.
    fn plain(&self, cost: Span, found: Type) -> Estimate {
        let size = is_scalar(&found).then_some(Span::of(1));
        Estimate { cost, size, entries: None, place: SchemaPosition::None, found }
    }

    /// A value at a place of the schema.
    fn at(&self, cost: Span, place: SchemaPosition, found: Type) -> Estimate {
        let mut estimate = self.plain(cost, found);
        if let SchemaPosition::At(shape) = &place {
            estimate.size = Some(Span { min: 0, max: shape.elements_max });
        }
        estimate.place = place;
        estimate
    }

    /// A place below another one. What is no part of an object counts as if it were one: so does Kubernetes.
    fn below(&self, place: &SchemaPosition, find: impl Fn(&Shape) -> Option<Arc<Shape>>) -> SchemaPosition {
        match place {
            SchemaPosition::None => SchemaPosition::At(self.root.clone()),
            SchemaPosition::Unknown => SchemaPosition::Unknown,
            SchemaPosition::At(shape) => find(shape).map_or(SchemaPosition::Unknown, SchemaPosition::At),
        }
    }

    fn select(&mut self, operand: &Step, field: &str, mode: Mode, found: Type) -> Estimate {
        let operand = self.run(operand);
        match mode {
            Mode::Presence => self.plain(operand.cost, found),
            Mode::Optional => self.plain(operand.cost.and(1), found),
            Mode::Value => {
                let is_selection = matches!(operand.found, Type::Map(..) | Type::Object(_));
                let place = self.below(&operand.place, |shape| match &shape.kind {
                    ShapeKind::Object(object) => object.field(field).map(|field| field.shape.clone()),
                    _ => None,
                });
                self.at(operand.cost.and(u64::from(is_selection)), place, found)
            }
        }
    }

    fn index(&mut self, operand: &Step, index: &Step, is_optional: bool, found: Type) -> Estimate {
        let (operand, index) = (self.run(operand), self.run(index));
        let cost = operand.cost.plus(index.cost).and(1);
        if is_optional || matches!(operand.found, Type::Optional(_)) {
            return self.plain(cost, found);
        }
        let place = self.below(&operand.place, elements_of);
        let mut estimate = self.at(cost, place, found);
        if let Some(entries) = operand.entries {
            estimate.size = Some(entries.value);
        }
        estimate
    }

    fn collection(&self, keys: &[Estimate], values: &[Estimate], base: u64, found: Type) -> Estimate {
        let cost = keys.iter().chain(values).fold(Span::of(base), |sum, part| sum.plus(part.cost));
        let widest = |parts: &[Estimate]| parts.iter().map(Estimate::size).reduce(Span::or).unwrap_or(Span::of(0));
        let key = if base == LIST { Span::of(1) } else { widest(keys) };
        let entries = Some(Entries { key, value: widest(values) });
        Estimate { size: Some(Span::of(values.len() as u64)), entries, ..self.plain(cost, found) }
    }

    /// The variable of a macro: the keys or the values of what it goes over.
    fn variable(&self, range: &Estimate, is_value: bool) -> Estimate {
        let (is_list, found) = match &range.found {
            Type::List(elements) => (true, if is_value { (**elements).clone() } else { Type::Int }),
            Type::Map(keys, values) => (false, if is_value { (**values).clone() } else { (**keys).clone() }),
            _ => (false, Type::Dyn),
        };
        let place = self.below(&range.place, |shape| match (is_value, is_list) {
            (true, _) => elements_of(shape),
            (false, true) => None,
            (false, false) => Some(KEY.clone()),
        });
        let mut estimate = self.at(Span::of(1), place, found);
        if estimate.size.is_none() {
            estimate.size = range.entries.map(|entries| if is_value { entries.value } else { entries.key });
        }
        estimate
    }

    fn fold(&mut self, fold: &FoldStep, found: Type) -> Estimate {
        let range = self.run(&fold.range);
        if matches!(fold.kind, FoldKind::OptMap | FoldKind::OptFlatMap) {
            return self.map_optional(fold, &range, found);
        }
        if fold.kind == FoldKind::Bind {
            self.locals.push(Estimate { cost: Span::of(1), ..range.clone() });
            let step = self.run(&fold.step);
            self.locals.pop();
            return Estimate { cost: range.cost.plus(step.cost).and(LIST), ..step };
        }
        // `sortBy` first gives its list a name.
        let named =
            if fold.kind == FoldKind::SortBy { Estimate { cost: Span::of(1), ..range.clone() } } else { range.clone() };
        let outside = self.locals.len();
        let is_list = matches!(range.found, Type::List(_));
        self.locals.push(self.variable(&range, is_list && !fold.has_second));
        if fold.has_second {
            self.locals.push(self.variable(&range, true));
        }
        let filter = fold.filter.as_ref().map(|filter| self.run(filter).cost);
        let step = self.run(&fold.step);
        let element = self.locals[outside].size();
        self.locals.truncate(outside);

        let (init, each, result) = loop_cost(fold.kind, step.cost);
        let each = filter.map_or(each, |filter| filter.plus(each.or(Span::of(1))));
        let count = range.size();
        let cost = named.cost.and(init).and(result).plus(count.times(each));
        let collected = |value: Span| Some(Entries { key: Span::of(1), value: Span { min: 0, max: value.max } });
        match fold.kind {
            FoldKind::All | FoldKind::Exists | FoldKind::ExistsOne => self.plain(cost, found),
            FoldKind::Map => Estimate { size: Some(count), entries: collected(step.size()), ..self.plain(cost, found) },
            FoldKind::Filter => Estimate { size: Some(count), entries: collected(element), ..self.plain(cost, found) },
            FoldKind::SortBy => {
                let has_texts = matches!(step.found, Type::String | Type::Bytes);
                let sorting = count.times(count).scaled(if has_texts { 2.1 } else { 2.0 }).and(1 + LIST);
                let cost = range.cost.and(LIST + 1).plus(cost).plus(sorting);
                Estimate { size: Some(count.times(count)), ..self.plain(cost, found) }
            }
            _ => Estimate { size: Some(count), ..self.plain(cost, found) },
        }
    }

    fn map_optional(&mut self, fold: &FoldStep, range: &Estimate, found: Type) -> Estimate {
        let value = if let Type::Optional(value) = &range.found { (**value).clone() } else { Type::Dyn };
        self.locals.push(self.plain(Span::of(1), value));
        let step = self.run(&fold.step);
        self.locals.pop();
        let wrapped = u64::from(fold.kind == FoldKind::OptMap);
        let some = range.cost.plus(step.cost).and(wrapped + LIST + 1);
        self.plain(range.cost.and(1).plus(some.or(Span::of(1))), found)
    }
}

/// The cost of the loop that a macro stands for: before it, of each round, and after it.
fn loop_cost(kind: FoldKind, step: Span) -> (u64, Span, u64) {
    let decides = Span { min: 1, max: step.max.saturating_add(1) };
    match kind {
        FoldKind::All => (0, decides.and(2), 1),
        FoldKind::Exists => (0, decides.and(3), 1),
        FoldKind::ExistsOne => (0, Span { min: step.min.saturating_add(1), max: step.max.saturating_add(2) }, 2),
        FoldKind::Filter => (LIST, step.plus(Span { min: 1, max: 3 + LIST }), 1),
        FoldKind::TransformMap => (MAP, step.and(3), 1),
        FoldKind::TransformMapEntry => (MAP, step.and(2), 1),
        _ => (LIST, step.and(2 + LIST), 1),
    }
}

fn elements_of(shape: &Shape) -> Option<Arc<Shape>> {
    match &shape.kind {
        ShapeKind::List { elements, .. } | ShapeKind::Map(elements) => Some(elements.clone()),
        _ => None,
    }
}

impl Entries {
    fn or(self, other: Self) -> Self {
        Self { key: self.key.or(other.key), value: self.value.or(other.value) }
    }
}

fn is_scalar(found: &Type) -> bool {
    match found {
        Type::Optional(value) => is_scalar(value),
        found => matches!(found, Type::Bool | Type::Double | Type::Duration | Type::Int | Type::Timestamp | Type::Uint),
    }
}
