//! Carries out the planned writes while this process leads.

use std::time::Duration;

use api_client::{
    Client, Error, PatchKind, Target,
    events::{EventRecord, Recorder, WARNING},
};
use controller_runtime::{Queue, leader_election::Term};
use gateway_routes::{Key, Warning, Write, plan};
use process_runtime::{clock, shutdown::Shutdown};
use proto::k8s::{
    core::v1::ObjectReference,
    meta::v1::{DeleteOptions, Preconditions},
};
use tokio::task::JoinSet;
use tracing::{debug, warn};

use crate::state::State;

/// Leaves the API server room for the requests of users.
const CONCURRENT_WRITES_MAX: usize = 4;
const RETRY_MIN: Duration = Duration::from_millis(200);
const RETRY_MAX: Duration = Duration::from_secs(60);

pub struct Writer {
    recorder: Recorder,
    leadership: Option<Leadership>,
    queue: Queue<Key>,
    writes: JoinSet<()>,
}

/// Does not hold the [`Term`], which would keep its lease renewed.
struct Leadership {
    client: Client,
    over: Shutdown,
    revision: u64,
}

impl Writer {
    pub fn new(recorder: Recorder) -> Self {
        Self { recorder, leadership: None, queue: Queue::with_retries(RETRY_MIN, RETRY_MAX), writes: JoinSet::new() }
    }

    pub fn lead(&mut self, term: Option<&Term>, client: &Client) {
        self.leadership = term.map(|term| Leadership {
            client: term.fenced(client.clone()),
            over: term.over().clone(),
            revision: term.handover_revision(),
        });
    }

    pub fn enqueue(&self, keys: impl IntoIterator<Item = Key>) {
        if self.leadership.is_some() {
            keys.into_iter().for_each(|key| self.queue.add(key));
        }
    }

    /// Waits for the writes in progress, so that the next session does not repeat them.
    pub async fn finish(mut self) {
        while self.writes.join_next().await.is_some() {}
    }

    /// Plans the next object and starts its write, once `state` includes the writes of earlier leaders. Cancel-safe.
    pub async fn step(&mut self, state: &State, revision: u64) {
        let Some(leadership) = self.leadership.as_ref().filter(|leadership| revision >= leadership.revision) else {
            return std::future::pending().await;
        };
        while self.writes.len() >= CONCURRENT_WRITES_MAX {
            self.writes.join_next().await;
        }
        tokio::task::coop::consume_budget().await;
        let Some(key) = self.queue.get().await else { return };
        let is_writable = !leadership.over.is_triggered() && state.kinds.contains(&key.kind);
        let write = is_writable.then(|| plan(&state.snapshot, &state.compiled, &key, clock::now().as_second()));
        let Some(write) = write.flatten() else {
            self.queue.forget(&key);
            return self.queue.done(&key);
        };
        let (client, recorder, queue) = (leadership.client.clone(), self.recorder.clone(), self.queue.clone());
        self.writes.spawn(async move {
            match execute(&client, &recorder, &key, write).await {
                // The watch event of the write enqueues the object again.
                Ok(()) => queue.forget(&key),
                Err(error) => {
                    report(&recorder, &key, &error);
                    queue.retry(key.clone());
                }
            }
            queue.done(&key);
        });
    }
}

/// Names no version, so that the CRDs of older Gateway API releases work too.
pub fn target(key: &Key) -> Target {
    Target {
        group: key.kind.group().to_owned(),
        resource: key.kind.plural().to_owned(),
        namespace: key.namespace.to_string(),
        name: key.name.to_string(),
        ..Target::default()
    }
}

async fn execute(client: &Client, recorder: &Recorder, key: &Key, write: Write) -> Result<(), Error> {
    match write {
        Write::Create(object) => client.create_object(target(key), object).await.map(drop),
        Write::Update(object) => client.update_object(target(key), object).await.map(drop),
        Write::Delete { uid } => {
            let preconditions = Some(Preconditions { uid: Some(uid), resource_version: None });
            client
                .delete_object(target(key), DeleteOptions { preconditions, ..DeleteOptions::default() })
                .await
                .map(drop)
        }
        Write::Patch { is_status, body, warnings } => {
            let subresource = if is_status { "status" } else { "" }.to_owned();
            client
                .patch_object(Target { subresource, ..target(key) }, PatchKind::Merge, body.to_string().into())
                .await?;
            let uid = body["metadata"]["uid"].as_str().unwrap_or_default();
            warnings.into_iter().for_each(|warning| record(recorder, key, uid, warning));
            Ok(())
        }
    }
}

fn report(recorder: &Recorder, key: &Key, error: &Error) {
    if (error.is_forbidden() || error.is_invalid()) && !error.is_namespace_terminating() {
        warn!(object = %key, %error, "a write by the gateway controller was rejected, retrying");
        record(recorder, key, "", Warning { reason: "GatewayWriteFailed", message: error.to_string() });
    } else {
        debug!(object = %key, %error, "a write by the gateway controller failed, retrying");
    }
}

fn record(recorder: &Recorder, key: &Key, uid: &str, Warning { reason, message }: Warning) {
    let regarding = ObjectReference {
        api_version: key.kind.api_version(),
        kind: key.kind.name().to_owned(),
        namespace: key.namespace.to_string(),
        name: key.name.to_string(),
        uid: uid.to_owned(),
        ..ObjectReference::default()
    };
    recorder.record(EventRecord { regarding, r#type: WARNING.to_owned(), reason: reason.to_owned(), message });
}
