//! CEL as Kubernetes has it: its functions and types, its checks when an expression is created, and its limits.
//!
//! An expression is compiled once against an [`Environment`], which declares its variables, and evaluated for each object.
//! Values are read from JSON in place. Pure functions: no I/O, no clock, no async.
//!
//! Expressions are text that users choose. Text, nesting, cost and work have limits, patterns match in linear time, and a limit
//! that is reached is an error of the expression.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod check;
mod cost;
pub mod devices;
mod environment;
mod estimate;
mod evaluate;
mod functions;
mod meter;
mod names;
mod plan;
mod program;
pub mod rules;
mod shape;
mod syntax;
#[cfg(test)]
mod tests;
mod time;
mod types;
mod value;

pub use self::{
    environment::Environment,
    evaluate::Variables,
    functions::{Authorization, Authorizer, Decision, Question, Target},
    meter::{CALL_COST_MAX, CONDITIONS_COST_MAX, Fault, REQUEST_COST_MAX},
    names::escape,
    program::{CompileError, Outcome, Program},
    shape::{ANY, Field, ObjectShape, Shape, ShapeKind, Unique},
    types::Type,
    value::{Key, List, Map, Text, Value},
};
