//! Sends events to a webhook, many at once, by a thread of its own.
//!
//! It never delays a request: events that do not fit into the queue, or that the webhook does not take, are lost and counted.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::Duration,
};

use anyhow::{Context, Result};
use apiserver_outbound::webhook::{WebhookServer, client::WebhookClient};
use bytes::Bytes;
use tokio::{
    runtime,
    sync::{mpsc, oneshot},
    time::{Instant, timeout_at},
};
use tracing::warn;

/// Size of the events that wait for the webhook.
const QUEUED_BYTES_MAX: usize = 64 << 20;

/// The webhook, and how it gets events. The fields are those of kube-apiserver's flags.
#[derive(Clone, Debug)]
pub struct AuditWebhookOptions {
    pub server: WebhookServer,
    /// The pause before a failed batch is sent again.
    pub initial_backoff: Duration,
    /// Events that may wait.
    pub buffer_size: usize,
    /// Most events of a batch, and how long its first one waits for others.
    pub batch_max_size: usize,
    pub batch_max_wait: Duration,
}

/// A handle to the sending thread, which ends when the last one is dropped.
#[derive(Clone, Debug)]
pub(super) struct Webhook {
    queue: mpsc::Sender<Message>,
    queued_bytes: Arc<AtomicUsize>,
    lost: Arc<AtomicUsize>,
}

#[derive(Debug)]
enum Message {
    Event(Bytes),
    /// What was queued before is wanted now. The sender is dropped once it was sent.
    Flush(oneshot::Sender<()>),
}

impl Webhook {
    /// # Errors
    /// The address or the certificates are invalid.
    pub fn start(options: AuditWebhookOptions) -> Result<Self> {
        let client = WebhookClient::new(&options.server)?;
        let (queue, messages) = mpsc::channel(options.buffer_size.max(1));
        let webhook = Self { queue, queued_bytes: Arc::default(), lost: Arc::default() };
        let sender = Sender { client, options, queued_bytes: webhook.queued_bytes.clone(), lost: webhook.lost.clone() };
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let send = move || runtime.block_on(sender.run(messages));
        thread::Builder::new()
            .name("audit-webhook".to_owned())
            .spawn(send)
            .context("cannot start the thread that sends audit events")?;
        Ok(webhook)
    }

    /// Sends an event soon, if there is room.
    pub fn write(&self, event: Bytes) {
        let length = event.len();
        let has_room = self.queued_bytes.fetch_add(length, Ordering::Relaxed) + length <= QUEUED_BYTES_MAX;
        if !has_room || self.queue.try_send(Message::Event(event)).is_err() {
            self.queued_bytes.fetch_sub(length, Ordering::Relaxed);
            self.lost.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Whether the queue is more than half full.
    pub fn is_congested(&self) -> bool {
        self.queued_bytes.load(Ordering::Relaxed) > QUEUED_BYTES_MAX / 2
            || self.queue.capacity() < self.queue.max_capacity() / 2
    }

    /// Returns once all events were sent that are queued now.
    pub async fn flush(&self) {
        let (done, is_done) = oneshot::channel();
        if self.queue.send(Message::Flush(done)).await.is_ok() {
            let _ = is_done.await;
        }
    }

    /// Events that were lost since the last call.
    pub fn take_lost(&self) -> usize {
        self.lost.swap(0, Ordering::Relaxed)
    }
}

struct Sender {
    client: WebhookClient,
    options: AuditWebhookOptions,
    queued_bytes: Arc<AtomicUsize>,
    lost: Arc<AtomicUsize>,
}

impl Sender {
    async fn run(self, mut messages: mpsc::Receiver<Message>) {
        while let Some(first) = messages.recv().await {
            let (mut events, mut flushed, mut next) = (Vec::new(), None, Some(first));
            let until = Instant::now() + self.options.batch_max_wait;
            while let Some(message) = next.take() {
                match message {
                    Message::Event(event) => events.push(event),
                    Message::Flush(done) => flushed = Some(done),
                }
                if flushed.is_none() && events.len() < self.options.batch_max_size {
                    next = timeout_at(until, messages.recv()).await.ok().flatten();
                }
            }
            if !events.is_empty() {
                self.send(&events).await;
            }
            drop(flushed);
        }
    }

    async fn send(&self, events: &[Bytes]) {
        let result = self.client.post_with_retries(&list(events), self.options.initial_backoff, |_| true).await;
        self.queued_bytes.fetch_sub(events.iter().map(Bytes::len).sum(), Ordering::Relaxed);
        if let Err(error) = result {
            self.lost.fetch_add(events.len(), Ordering::Relaxed);
            warn!(
                error = error.message,
                events = events.len(),
                "the audit webhook did not accept some events, so they were lost"
            );
        }
    }
}

/// An `EventList` of encoded events.
fn list(events: &[Bytes]) -> Bytes {
    let mut list = br#"{"kind":"EventList","apiVersion":"audit.k8s.io/v1","metadata":{},"items":["#.to_vec();
    for (index, event) in events.iter().enumerate() {
        if index > 0 {
            list.push(b',');
        }
        list.extend_from_slice(event);
    }
    list.extend_from_slice(b"]}");
    list.into()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::tests::test_webhook::TestWebhook;

    fn options(server: &WebhookServer) -> AuditWebhookOptions {
        AuditWebhookOptions {
            server: server.clone(),
            initial_backoff: Duration::from_millis(1),
            buffer_size: 4,
            batch_max_size: 2,
            batch_max_wait: Duration::from_secs(3600),
        }
    }

    #[tokio::test]
    async fn events_are_sent_in_batches_and_again_after_an_error() {
        let failures = AtomicUsize::new(2);
        let once_more = move |_: &serde_json::Value| {
            let fails = failures.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok();
            (if fails { 403 } else { 200 }, json!({}))
        };
        let server = TestWebhook::start(once_more).await;
        let webhook = Webhook::start(options(&server.server)).unwrap();
        for number in 0..3 {
            webhook.write(format!("{{\"auditID\":\"{number}\"}}\n").into());
        }
        webhook.flush().await;
        let ids = |list: &serde_json::Value| -> String {
            assert_eq!((&list["kind"], &list["apiVersion"]), (&json!("EventList"), &json!("audit.k8s.io/v1")));
            list["items"].as_array().unwrap().iter().filter_map(|event| event["auditID"].as_str()).collect()
        };
        let sent: Vec<String> = server.take().iter().map(ids).collect();
        assert_eq!((sent, webhook.take_lost()), (["01", "01", "01", "2"].map(str::to_owned).to_vec(), 0));
    }

    #[tokio::test]
    async fn events_that_nobody_takes_are_lost_and_counted() {
        let server = TestWebhook::start(|_| (500, json!({}))).await;
        let webhook = Webhook::start(options(&server.server)).unwrap();
        webhook.write("{}".into());
        webhook.flush().await;
        assert_eq!((server.take().len(), webhook.take_lost()), (5, 1));
        webhook.write(Bytes::from(vec![b' '; QUEUED_BYTES_MAX + 1]));
        assert_eq!(webhook.take_lost(), 1);
    }
}
