//! Estimates of functions.

use super::{Estimate, Estimator, SchemaPosition, Span, UNKNOWN, elements_of};
use crate::{cost::LIST, types::Type};

impl Estimator<'_> {
    /// A call with its arguments, of which the first is the value that it is called on.
    pub(super) fn call(&self, name: &str, arguments: &[Estimate], found: Type) -> Estimate {
        let given = arguments.iter().fold(Span::of(0), |sum, argument| sum.plus(argument.cost));
        let (own, size) = self.function(name, arguments);
        let mut estimate = self.plain(given.plus(own), found);
        if size.is_some() {
            estimate.size = size;
        }
        match (name, arguments) {
            ("dyn", [argument]) => Estimate { cost: estimate.cost, found: estimate.found, ..argument.clone() },
            ("_+_", [a, b]) => {
                estimate.entries = a.entries.zip(b.entries).map(|(a, b)| a.or(b));
                estimate
            }
            _ => estimate,
        }
    }

    /// The cost without that of the arguments, and the size of the result, if the function tells it.
    fn function(&self, name: &str, arguments: &[Estimate]) -> (Span, Option<Span>) {
        let size = |index: usize| arguments.get(index).map_or(UNKNOWN, Estimate::size);
        let first = size(0);
        let one = Span::of(1);
        match (name, arguments) {
            ("check", _) => (Span::of(350_000), None),
            ("fieldSelector" | "labelSelector", _) => {
                let requirements = size(1).scaled(0.5).scaled(50.0);
                (Span::of(LIST).plus(size(1).scaled(0.1)).plus(requirements), None)
            }
            ("isSorted" | "sum" | "min" | "max" | "indexOf" | "lastIndexOf", [own, ..]) => (self.visits(own), None),
            ("url" | "jsonpatch.escapeKey" | "lowerAscii" | "upperAscii" | "substring" | "trim", _) => {
                (first.scaled(0.1), Some(first))
            }
            ("replace", _) => (first.scaled(0.2), Some(replaced(first, size(1), size(2)))),
            ("split", _) => (first.scaled(0.2), Some(Span { min: 0, max: first.max })),
            ("join", [own, ..]) => {
                let texts = first.times(self.element_size(own));
                let separators = Span { min: first.min.saturating_sub(1), max: first.max.saturating_sub(1) };
                let separators = if arguments.len() > 1 { separators.times(size(1)) } else { Span::of(0) };
                let joined = texts.plus(separators);
                (joined.scaled(0.1), Some(joined))
            }
            ("find" | "findAll", _) => (pattern(first, size(1)), Some(Span { min: 0, max: first.max })),
            ("matches", _) => (pattern(first, size(1)), None),
            ("contains", _) => (first.scaled(0.1).times(size(1).scaled(0.1)), None),
            ("startsWith" | "endsWith", _) => (size(1).scaled(0.1), None),
            ("format", _) => (first.scaled(0.1), None),
            ("strings.quote", _) => (
                first.scaled(0.1),
                Some(Span { min: first.min.saturating_add(2), max: first.max.saturating_mul(2).saturating_add(2) }),
            ),
            ("bytes", [own]) if matches!(own.found, Type::String) => {
                (first.scaled(0.1), Some(Span { min: first.min, max: first.max.saturating_mul(4) }))
            }
            ("string", [own]) if matches!(own.found, Type::Bytes) => {
                (first.scaled(0.1), Some(Span { min: first.min / 4, max: first.max }))
            }
            ("ip", [own]) if matches!(own.found, Type::Other(_)) => (one, None),
            ("cidr" | "isIP" | "isCIDR" | "ip" | "quantity" | "isQuantity" | "semver" | "isSemver", _) => {
                (first.scaled(0.1), None)
            }
            ("ip.isCanonical", _) => (first.scaled(0.2), None),
            ("containsIP" | "containsCIDR", [_, other]) => {
                let address = Span { min: 4, max: 16 };
                let text = if matches!(other.found, Type::String) { other.size().scaled(0.1) } else { Span::of(0) };
                let range = if name == "containsCIDR" { address.scaled(0.1).and(1) } else { Span::of(0) };
                (address.plus(address).scaled(0.1).plus(range).plus(text), None)
            }
            ("validate", _) => (size(1).scaled(0.1).scaled(32.0), None),
            ("slice" | "lists.range" | "reverse", _) => (first.and(1 + LIST), Some(first)),
            ("flatten", _) => (first.and(1 + LIST), Some(first)),
            ("distinct", _) => {
                let pairs = first.times(first);
                (pairs.scaled(2.0).and(1 + LIST), Some(pairs))
            }
            ("sort", [own]) => {
                let pairs = first.times(first);
                let has_texts = matches!(&own.found, Type::List(of) if matches!(**of, Type::String | Type::Bytes));
                (pairs.scaled(if has_texts { 2.1 } else { 2.0 }).and(1 + LIST), Some(pairs))
            }
            ("sets.contains" | "sets.intersects", _) => (first.times(size(1)).and(1), None),
            ("sets.equivalent", _) => (first.times(size(1)).scaled(2.0).and(1), None),
            ("@in", [_, list]) => match &list.found {
                Type::List(_) => (list.size(), None),
                Type::Map(..) => (one, None),
                _ => (one.or(list.size()), None),
            },
            ("_+_", [a, b]) => adds(a, b),
            ("_==_" | "_!=_", [a, b]) => (equals(a, b), None),
            ("_<_" | "_<=_" | "_>_" | "_>=_", [a, b]) => match (&a.found, &b.found) {
                (Type::String | Type::Bytes, _) | (_, Type::String | Type::Bytes) => (compares(a, b), None),
                (Type::Dyn, Type::Dyn) => (one.or(compares(a, b)), None),
                _ => (one, None),
            },
            _ => (one, None),
        }
    }

    /// The cost of looking at each element, or at each ten characters.
    fn visits(&self, own: &Estimate) -> Span {
        match &own.found {
            Type::List(elements) => {
                let text = if matches!(**elements, Type::String | Type::Bytes) {
                    self.element_size(own).scaled(0.1)
                } else {
                    Span::of(0)
                };
                own.size().times(text.and(1))
            }
            _ => own.size().scaled(0.1),
        }
    }

    fn element_size(&self, list: &Estimate) -> Span {
        match self.below(&list.place, elements_of) {
            SchemaPosition::At(shape) if !matches!(list.place, SchemaPosition::None) => {
                Span { min: 0, max: shape.elements_max }
            }
            _ => UNKNOWN,
        }
    }
}

fn pattern(text: Span, pattern: Span) -> Span {
    text.and(1).scaled(0.1).times(pattern.scaled(0.25))
}

fn adds(a: &Estimate, b: &Estimate) -> (Span, Option<Span>) {
    let size = a.size().plus(b.size());
    match (&a.found, &b.found) {
        (Type::String | Type::Bytes, _) | (_, Type::String | Type::Bytes) => (size.scaled(0.1), Some(size)),
        (Type::List(_), _) | (_, Type::List(_)) => (Span::of(1), Some(size)),
        (Type::Dyn, Type::Dyn) => (Span::of(1).or(size.scaled(0.1)), Some(size)),
        _ => (Span::of(1), None),
    }
}

fn compares(a: &Estimate, b: &Estimate) -> Span {
    let max = a.size().max.min(b.size().max);
    Span { min: u64::from(max > 0), max }.scaled(0.1)
}

fn equals(a: &Estimate, b: &Estimate) -> Span {
    match (&a.found, &b.found) {
        (Type::Other(a_name), Type::Other(b_name)) if a_name == b_name => match *a_name {
            "kubernetes.NamedFormat" => Span { min: 1, max: 64 }.scaled(0.1),
            "kubernetes.URL" => Span { min: 1, max: b.size().max }.scaled(0.1),
            _ => Span::of(1),
        },
        _ => compares(a, b),
    }
}

/// The size of a text in which `old` is replaced by `new`.
fn replaced(text: Span, old: Span, new: Span) -> Span {
    let max = if old.min == 0 {
        text.max.saturating_add(1).saturating_mul(new.max).saturating_add(text.max)
    } else if new.max <= old.min {
        text.max
    } else {
        text.max.div_ceil(old.min).saturating_mul(new.max)
    };
    let min = if old.max == 0 {
        text.min.saturating_add(1).saturating_mul(new.min).saturating_add(text.min)
    } else if old.max <= new.min {
        text.min
    } else {
        text.min.div_ceil(old.max).saturating_mul(new.min)
    };
    Span { min, max }
}
