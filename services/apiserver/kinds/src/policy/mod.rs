//! The CEL expressions of admission policies and match conditions. Kinds check them when they are written; admission runs them.

pub mod conditions;
pub mod evaluation;
pub(crate) mod merge;
pub mod mutation;
pub(crate) mod type_checking;
pub mod validation;
