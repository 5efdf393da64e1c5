//! `forestay witness`: the third vote beside two masters (docs/design/0032).
//!
//! Its certificate is a server's, so no store and no API accepts it from a client. The masters bring it certificates, settings
//! and builds; it only ever tells them its address.

pub mod announce;
pub mod maintenance;
pub mod on_master;
pub(crate) mod search;
pub mod settings;
