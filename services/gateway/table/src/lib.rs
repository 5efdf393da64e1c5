//! The compiled configuration of one Gateway, as plain data.
//!
//! Masters and proxies of different releases exchange these protobuf messages, so field numbers never change.
#![cfg_attr(test, allow(clippy::unwrap_used))]

mod access;
mod backend;
mod expression;
mod listener;
pub mod managed;
mod password;
mod route;
mod table;
mod template;
mod versioned;

pub use access::{AuthFilter, BasicAuth, ClientLimits, ExternalAuth, UNAUTHENTICATED};
pub use backend::{Backend, BackendProtocol, BackendTls};
pub use expression::{Expression, Groups, InvalidExpression, compile_regex};
pub use listener::{Certificate, ClientValidation, HostOwners, KeyPair, Listener, Protocol};
pub use password::PasswordHash;
pub use prost::{DecodeError, Message};
pub use route::{
    Affinity, Attachment, Cors, Filters, Header, HeaderChanges, Match, Mirror, PathKind, PathRewrite, Policy, Redirect,
    Route, Rule, Target, ValueMatch,
};
pub use table::{Table, Update, namespace_of};
pub use template::{Template, TemplatePart};
pub use versioned::VersionedTable;
