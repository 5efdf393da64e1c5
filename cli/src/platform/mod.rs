//! What differs between operating systems: the terminal, signals, the editor and the browser.
//!
//! Both implementations export the same items. `tests/install/cross-check` type-checks them.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

#[cfg(unix)]
pub use unix::*;
#[cfg(windows)]
pub use windows::*;
