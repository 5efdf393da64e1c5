//! Types of expressions, and which value may stand where.

use std::{fmt, sync::Arc};

use crate::{
    check::constructed,
    shape::{ObjectShape, Shape, ShapeKind},
};

/// The parts of one type: `map(string, list(int))` has four. A macro can double them.
pub(crate) const PARTS_MAX: usize = 256;
/// Parts that are visited to see whether types fit. Parameters that stand for each other can multiply them.
const FITTING_STEPS_MAX: usize = 600;

#[derive(Clone, Debug)]
pub enum Type {
    /// Known when the expression runs.
    Dyn,
    /// Of an expression with an error, which is reported already.
    Error,
    Null,
    Bool,
    Int,
    Uint,
    Double,
    String,
    Bytes,
    Duration,
    Timestamp,
    /// Of `type(x)`.
    Type,
    List(Arc<Self>),
    Map(Arc<Self>, Arc<Self>),
    Optional(Arc<Self>),
    Object(Arc<ObjectShape>),
    /// One of Kubernetes' types, such as `kubernetes.Quantity`.
    Other(&'static str),
    /// Any type, but the same one everywhere in a signature or expression.
    Parameter(usize),
}

impl Type {
    pub fn of_shape(shape: &Shape) -> Self {
        match &shape.kind {
            ShapeKind::Dyn => Self::Dyn,
            ShapeKind::Bool => Self::Bool,
            ShapeKind::Int => Self::Int,
            ShapeKind::Double => Self::Double,
            ShapeKind::String => Self::String,
            ShapeKind::Bytes => Self::Bytes,
            ShapeKind::Duration => Self::Duration,
            ShapeKind::Timestamp => Self::Timestamp,
            ShapeKind::List { elements, .. } => Self::list(Self::of_shape(elements)),
            ShapeKind::Map(values) => Self::map(Self::String, Self::of_shape(values)),
            ShapeKind::Object(object) => Self::Object(object.clone()),
        }
    }

    /// The type of the objects that expressions write by this name: `Object` or `JSONPatch`.
    pub fn of_constructed(name: &str) -> Self {
        constructed(name).map_or(Self::Dyn, Self::Object)
    }

    pub fn list(elements: Self) -> Self {
        Self::List(Arc::new(elements))
    }

    pub fn map(keys: Self, values: Self) -> Self {
        Self::Map(Arc::new(keys), Arc::new(values))
    }

    pub fn optional(value: Self) -> Self {
        Self::Optional(Arc::new(value))
    }

    pub(crate) fn is_open(&self) -> bool {
        matches!(self, Self::Dyn | Self::Error)
    }

    /// Whether both are the same, up to the last parameter.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::List(a), Self::List(b)) | (Self::Optional(a), Self::Optional(b)) => a.is_same(b),
            (Self::Map(keys, values), Self::Map(other_keys, other_values)) => {
                keys.is_same(other_keys) && values.is_same(other_values)
            }
            (Self::Object(a), Self::Object(b)) => is_same_object(a, b),
            (Self::Other(a), Self::Other(b)) => a == b,
            (Self::Parameter(a), Self::Parameter(b)) => a == b,
            _ => std::mem::discriminant(self) == std::mem::discriminant(other),
        }
    }

    /// Whether every value of the other type is one of this type.
    fn is_as_general(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Dyn | Self::Parameter(_), _) => true,
            (_, Self::Dyn | Self::Parameter(_)) => false,
            (Self::List(a), Self::List(b)) | (Self::Optional(a), Self::Optional(b)) => a.is_as_general(b),
            (Self::Map(keys, values), Self::Map(other_keys, other_values)) => {
                keys.is_as_general(other_keys) && values.is_as_general(other_values)
            }
            _ => self.is_same(other),
        }
    }

    /// The type with all parameters below `count` moved up by `offset`.
    pub(crate) fn shifted(&self, offset: usize) -> Self {
        match self {
            Self::Parameter(index) => Self::Parameter(index + offset),
            Self::List(elements) => Self::list(elements.shifted(offset)),
            Self::Optional(value) => Self::optional(value.shifted(offset)),
            Self::Map(keys, values) => Self::map(keys.shifted(offset), values.shifted(offset)),
            other => other.clone(),
        }
    }
}

/// Objects in two places of a schema are of different types, but open ones with the same name.
fn is_same_object(a: &Arc<ObjectShape>, b: &Arc<ObjectShape>) -> bool {
    Arc::ptr_eq(a, b) || a.is_open && b.is_open && a.name == b.name
}

impl fmt::Display for Type {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Dyn | Self::Parameter(_) => "dyn",
            Self::Error => "!error!",
            Self::Null => "null",
            Self::Bool => "bool",
            Self::Int => "int",
            Self::Uint => "uint",
            Self::Double => "double",
            Self::String => "string",
            Self::Bytes => "bytes",
            Self::Duration => "duration",
            Self::Timestamp => "timestamp",
            Self::Type => "type",
            Self::List(elements) => return write!(out, "list({elements})"),
            Self::Map(keys, values) => return write!(out, "map({keys}, {values})"),
            Self::Optional(value) => return write!(out, "optional_type({value})"),
            Self::Object(object) => &object.name,
            Self::Other(name) => name,
        })
    }
}

/// What the parameters of an expression stand for, as far as it is known.
#[derive(Debug, Default)]
pub(crate) struct Parameters {
    known: Vec<Option<Type>>,
    /// What the current attempt has changed.
    changed: Vec<(usize, Option<Type>)>,
    /// Parts that the current attempt has visited.
    steps: usize,
}

impl Parameters {
    /// The first of so many new parameters.
    pub fn add(&mut self, count: usize) -> usize {
        self.known.resize(self.known.len() + count, None);
        self.known.len() - count
    }

    /// Whether values of the types `found` may stand where `wanted` are. What that says about parameters holds from now on.
    pub fn fit_all(&mut self, wanted: &[Type], found: &[Type]) -> bool {
        self.changed.clear();
        self.steps = 0;
        let fits = wanted.len() == found.len()
            && found.iter().zip(wanted).all(|(found, wanted)| self.is_assignable(found, wanted));
        while let Some((parameter, before)) = self.changed.pop().filter(|_| !fits) {
            self.known[parameter] = before;
        }
        fits
    }

    pub fn fits(&mut self, wanted: &Type, found: &Type) -> bool {
        self.fit_all(std::slice::from_ref(wanted), std::slice::from_ref(found))
    }

    /// The more general one of two types that fit each other.
    pub fn join(a: Type, b: Type) -> Type {
        if a.is_as_general(&b) { a } else { b }
    }

    /// Whether a type has at most [`PARTS_MAX`] parts.
    pub fn is_small(&self, found: &Type) -> bool {
        let mut parts = 0;
        self.substitute(found, false, &mut parts);
        parts <= PARTS_MAX
    }

    /// The type without the parameters that are known.
    pub fn resolve(&self, found: &Type) -> Type {
        self.substitute(found, false, &mut 0)
    }

    /// As [`Self::resolve`], at the end: what is still unknown may be anything.
    pub fn settle(&self, found: &Type) -> Type {
        self.substitute(found, true, &mut 0)
    }

    /// A type may grow after it was checked, when its parameters become known. What lies beyond [`PARTS_MAX`] may be anything.
    fn substitute(&self, found: &Type, is_final: bool, parts: &mut usize) -> Type {
        *parts += 1;
        match found {
            _ if *parts > PARTS_MAX => Type::Dyn,
            Type::Parameter(index) => match self.known.get(*index) {
                Some(Some(known)) => self.substitute(known, is_final, parts),
                _ if is_final => Type::Dyn,
                _ => found.clone(),
            },
            Type::List(elements) => Type::list(self.substitute(elements, is_final, parts)),
            Type::Optional(value) => Type::optional(self.substitute(value, is_final, parts)),
            Type::Map(keys, values) => {
                Type::map(self.substitute(keys, is_final, parts), self.substitute(values, is_final, parts))
            }
            other => other.clone(),
        }
    }

    /// Counts a step of the current attempt; false if it has taken too many.
    fn step(&mut self) -> bool {
        self.steps += 1;
        self.steps <= FITTING_STEPS_MAX
    }

    fn is_assignable(&mut self, a: &Type, b: &Type) -> bool {
        if !self.step() {
            return false;
        }
        if let Type::Parameter(index) = b {
            match self.bind(a, *index) {
                Binding::Done => return true,
                Binding::Known => return false,
                Binding::Cyclic => {}
            }
        }
        if let Type::Parameter(index) = a {
            return matches!(self.bind(b, *index), Binding::Done);
        }
        match (a, b) {
            (a, b) if a.is_open() || b.is_open() => true,
            (Type::Null, other) | (other, Type::Null) => is_nullable(other),
            (Type::List(a), Type::List(b)) | (Type::Optional(a), Type::Optional(b)) => self.is_assignable(a, b),
            (Type::Map(keys, values), Type::Map(other_keys, other_values)) => {
                self.is_assignable(keys, other_keys) && self.is_assignable(values, other_values)
            }
            _ => a.is_same(b),
        }
    }

    /// Lets a parameter stand for a type.
    fn bind(&mut self, found: &Type, parameter: usize) -> Binding {
        if matches!(found, Type::Parameter(index) if *index == parameter) {
            return Binding::Done;
        }
        if let Some(known) = self.known[parameter].clone() {
            if found.is_same(&known) {
                return Binding::Done;
            }
            if !self.is_assignable(found, &known) {
                return Binding::Known;
            }
            let general = Self::join(found.clone(), known);
            if !self.is_within(parameter, &general) {
                self.set(parameter, general);
            }
            return Binding::Done;
        }
        if self.is_within(parameter, found) {
            return Binding::Cyclic;
        }
        self.set(parameter, found.clone());
        Binding::Done
    }

    fn set(&mut self, parameter: usize, found: Type) {
        let before = self.known[parameter].replace(found);
        self.changed.push((parameter, before));
    }

    fn is_within(&mut self, parameter: usize, found: &Type) -> bool {
        if !self.step() {
            return true;
        }
        match found {
            Type::Parameter(index) if *index == parameter => true,
            Type::Parameter(index) => self.known[*index].clone().is_some_and(|known| self.is_within(parameter, &known)),
            Type::List(inner) | Type::Optional(inner) => self.is_within(parameter, inner),
            Type::Map(keys, values) => self.is_within(parameter, keys) || self.is_within(parameter, values),
            _ => false,
        }
    }
}

enum Binding {
    Done,
    /// The parameter stands for another type.
    Known,
    /// The type has the parameter within.
    Cyclic,
}

fn is_nullable(other: &Type) -> bool {
    matches!(
        other,
        Type::Null | Type::Object(_) | Type::Duration | Type::Timestamp | Type::Optional(_) | Type::Other(_)
    )
}
