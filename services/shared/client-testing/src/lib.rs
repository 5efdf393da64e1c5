//! A fake API server for tests, and the contract tests that both it and the real API server pass; and a whole cluster for a test.
//!
//! Only tests depend on this crate.

pub mod contract;
pub mod fake;
mod logs;
mod sandbox;

pub use fake::FakeApi;
pub use logs::Logs;
pub use sandbox::Sandbox;
