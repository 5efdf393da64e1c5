//! What routes tell the audit log about an answer, in its extensions.

use proto::{Object, k8s::meta::v1::Status};

/// Marks an answer with too many objects to be recorded.
#[derive(Clone, Copy)]
pub(crate) struct Streamed;

/// In an answer: how each of the things ended that its request asked for, in their order.
#[derive(Clone)]
pub(crate) struct Outcomes(pub Vec<Status>);

/// In the answer to a transaction: the objects that it has written, in their order.
#[derive(Clone)]
pub(crate) struct WrittenObjects(pub Vec<Object>);
