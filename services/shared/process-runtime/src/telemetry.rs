//! Structured logs on standard error, filtered by `FORESTAY_LOG` (the syntax of `RUST_LOG`).

use std::io::IsTerminal;

use tracing_subscriber::{EnvFilter, layer::SubscriberExt as _, util::SubscriberInitExt as _};

use crate::recent_log::Recorder;

/// Starts logging; further calls have no effect.
///
/// Verbosity 0 is `info`, 1 is `debug`, 2 and above `trace`.
pub fn init(verbosity: u8) {
    init_at(match verbosity {
        0 => "info",
        1 => "debug",
        _ => "trace",
    });
}

/// Like [`init`], with a level by name.
pub fn init_at(level: &str) {
    let default = format!("{level},openraft=error,h2=warn,hyper=warn,rustls=warn,tower=warn,bollard=warn");
    let filter = EnvFilter::try_from_env("FORESTAY_LOG").unwrap_or_else(|_| EnvFilter::new(default));
    let _ = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal())
        .finish()
        .with(Recorder)
        .try_init();
}
