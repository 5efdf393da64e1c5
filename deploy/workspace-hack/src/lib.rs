//! Turns on the features of libraries that any package of the workspace needs, and has no code.
//!
//! Cargo chooses features by the packages that a command selects, and compiles a library again, with all that uses it, for
//! each choice. With this dev-dependency every selection makes the same one. Optimized programs are built without it.
