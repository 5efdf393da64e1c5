//! A fake API server for tests, and the contract tests that both it and the real API server pass.
//!
//! Only tests depend on this crate.

pub mod contract;
pub mod fake;
mod logs;

pub use fake::FakeApi;
pub use logs::Logs;
