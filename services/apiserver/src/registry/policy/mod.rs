//! The CEL expressions of admission policies and match conditions. Kinds check them when they are written; admission runs them.

pub(crate) mod conditions;
pub(crate) mod evaluation;
pub(crate) mod merge;
pub(crate) mod mutation;
pub(crate) mod type_checking;
pub(crate) mod validation;
