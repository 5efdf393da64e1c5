//! Delivers the input that a client sent before it closed an exec, attach or port-forward stream.
//!
//! Closing the next hop at once would discard input that is still queued there. So each hop forwards the rest of the input and its
//! end, and discards output until the other side ends the session or a limit is reached.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use futures::{Stream, StreamExt, stream::BoxStream};

/// How long a hop keeps a session open after its client has disconnected.
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// A terminal has no end of input, so its command only learns of the disconnect when the session is closed.
const TERMINAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Enough for an echo of all buffered input, without transferring the rest of an abandoned download.
const DISCARDED_BYTES_MAX: usize = 16 << 20;

/// The drain timeout of an exec or attach session.
pub fn command_timeout(has_stdin: bool, has_terminal: bool) -> Duration {
    match (has_stdin, has_terminal) {
        (false, _) => Duration::ZERO,
        (true, true) => TERMINAL_TIMEOUT,
        (true, false) => TIMEOUT,
    }
}

/// The output of a session. If it is dropped before its end, a task reads and discards the rest.
///
/// The session's input must be forwarded independently of the owner of this value.
pub struct DrainOnDrop<T: Send + 'static, E: Send + 'static> {
    /// `None` once it has ended.
    output: Option<BoxStream<'static, Result<T, E>>>,
    timeout: Duration,
    size: fn(&T) -> usize,
}

impl<T: Send + 'static, E: Send + 'static> DrainOnDrop<T, E> {
    /// `size` returns the number of bytes in a message.
    pub fn new(
        output: impl Stream<Item = Result<T, E>> + Send + 'static,
        timeout: Duration,
        size: fn(&T) -> usize,
    ) -> Self {
        Self { output: Some(output.boxed()), timeout, size }
    }
}

impl<T: Send + 'static, E: Send + 'static> Stream for DrainOnDrop<T, E> {
    type Item = Result<T, E>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        let Some(output) = &mut this.output else { return Poll::Ready(None) };
        let message = ready!(output.poll_next_unpin(context));
        if !matches!(message, Some(Ok(_))) {
            this.output = None;
        }
        Poll::Ready(message)
    }
}

impl<T: Send + 'static, E: Send + 'static> Drop for DrainOnDrop<T, E> {
    fn drop(&mut self) {
        if let Some(output) = self.output.take()
            && !self.timeout.is_zero()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(tokio::time::timeout(self.timeout, discard(output, self.size)));
        }
    }
}

async fn discard<T, E>(mut output: BoxStream<'static, Result<T, E>>, size: fn(&T) -> usize) {
    let mut discarded = 0;
    while discarded < DISCARDED_BYTES_MAX {
        let Some(Ok(message)) = output.next().await else { return };
        discarded += size(&message).max(1);
    }
}

#[cfg(test)]
mod tests {
    use tokio::{sync::mpsc, time::Instant};
    use tokio_stream::wrappers::ReceiverStream;

    use super::*;

    /// Returns the sending side of a session whose client has disconnected. Each message is its own size.
    fn abandoned(timeout: Duration) -> mpsc::Sender<Result<usize, ()>> {
        let (sender, output) = mpsc::channel::<Result<usize, ()>>(1);
        drop(DrainOnDrop::new(ReceiverStream::new(output), timeout, |size: &usize| *size));
        sender
    }

    #[tokio::test(start_paused = true)]
    async fn silent_session_is_closed_at_the_timeout() {
        for (has_stdin, has_terminal, seconds) in [(false, false, 0), (true, true, 2), (true, false, 30)] {
            let start = Instant::now();
            abandoned(command_timeout(has_stdin, has_terminal)).closed().await;
            assert_eq!(start.elapsed().as_secs(), seconds);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn endless_output_is_closed_at_the_size_limit() {
        let (session, mut mebibytes) = (abandoned(TIMEOUT), 0);
        while mebibytes < 100 && session.send(Ok(1 << 20)).await.is_ok() {
            mebibytes += 1;
        }
        assert!((16..=17).contains(&mebibytes), "{mebibytes}");
    }
}
