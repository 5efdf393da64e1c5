//! Captures what a test logs.

use std::{io, sync::Arc, time::Duration};

use tokio::sync::watch;
use tracing::{
    Dispatch,
    subscriber::{DefaultGuard, NoSubscriber},
};

const WAIT_MAX: Duration = Duration::from_secs(60);

/// The log of this thread, without times and targets. It has that of all tasks if the runtime has one thread.
pub struct Logs {
    text: watch::Receiver<String>,
    _guard: DefaultGuard,
    /// With one subscriber only, `tracing` disables a call site for all threads if a thread without it comes there first.
    _second: Dispatch,
}

impl Logs {
    /// Captures until it is dropped. `filter` has the syntax of `FORESTAY_LOG`.
    pub fn capture(filter: &str) -> Self {
        let (sender, text) = watch::channel(String::new());
        let format = tracing_subscriber::fmt().without_time().with_target(false).with_ansi(false);
        let subscriber = format.with_env_filter(filter).with_writer(Arc::new(Writer(sender))).finish();
        Self { text, _second: Dispatch::new(NoSubscriber::new()), _guard: tracing::subscriber::set_default(subscriber) }
    }

    /// Waits until the log contains `part`.
    ///
    /// # Panics
    /// After 60 seconds, with the whole log.
    pub async fn until(&self, part: &str) {
        let mut text = self.text.clone();
        let _ = tokio::time::timeout(WAIT_MAX, text.wait_for(|text| text.contains(part))).await;
        let text = text.borrow().clone();
        assert!(text.contains(part), "{part:?} is not in the log:\n{text}");
    }
}

struct Writer(watch::Sender<String>);

impl io::Write for &Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.send_modify(|text| text.push_str(&String::from_utf8_lossy(bytes)));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
