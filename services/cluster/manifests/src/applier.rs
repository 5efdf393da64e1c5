//! Applies objects, and watches them to know which to apply again.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use api_client::{
    Backoff, Client, Error, Partial, PatchKind, Selection, Target, WatchRequest, WatchResponse, WatchSet,
};
use futures::{
    StreamExt,
    stream::{self, BoxStream, SelectAll},
};
use proto::forestay::api::v1::{PatchRequest, View, WriteOptions, watch_event::Type};
use tokio::time::Instant;
use tonic::Status;
use tracing::info;

use crate::{
    folder::{LABEL, Manifest},
    plan::key_of,
};

const APPLY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);

/// The field manager of the objects, and the source of the events.
pub(crate) const COMPONENT: &str = "forestay-manifests";

pub(super) struct Applier {
    client: Client,
    /// By [`key_of`] the object.
    attempts: BTreeMap<String, Attempt>,
    /// The keys of the resources in `watches`.
    watched: BTreeSet<String>,
    /// One for each resource, so that a deleted definition ends no other. Each ends with `None`.
    watches: SelectAll<BoxStream<'static, (Target, Option<WatchResponse>)>>,
}

/// The last time that an object was applied.
struct Attempt {
    digest: String,
    /// The object's revision afterwards, or the problem.
    outcome: Result<u64, String>,
    /// When to apply it again.
    due: Option<Instant>,
    backoff: Backoff,
}

impl Applier {
    pub fn new(client: Client) -> Self {
        Self { client, attempts: BTreeMap::new(), watched: BTreeSet::new(), watches: SelectAll::new() }
    }

    pub fn is_due(&self) -> bool {
        self.attempts.values().any(Attempt::is_due)
    }

    /// Applies those that are new, changed or due, and forgets all that are not among them. Returns the problems.
    pub async fn apply(&mut self, objects: &[(Target, &Manifest)]) -> Vec<String> {
        let (mut earlier, mut problems) = (std::mem::take(&mut self.attempts), Vec::new());
        for (target, manifest) in objects {
            let key = key_of(target);
            let attempt = match earlier.remove(&key).filter(|attempt| attempt.digest == manifest.digest) {
                Some(attempt) if !attempt.is_due() => attempt,
                last => self.attempt(target, manifest, last).await,
            };
            // The first failure may be for an object that was only just created.
            if let (Err(why), 2..) = (&attempt.outcome, attempt.backoff.failures()) {
                problems.push(format!("{}: {} {}: {why}", manifest.place, manifest.kind, manifest.name));
            }
            self.attempts.insert(key, attempt);
        }
        problems
    }

    async fn attempt(&mut self, target: &Target, manifest: &Manifest, last: Option<Attempt>) -> Attempt {
        let outcome = self.watch_and_apply(target, manifest).await.map_err(|error| explain(&error, manifest));
        if outcome.is_ok() && last.as_ref().is_none_or(|last| last.outcome.is_err()) {
            info!(file = manifest.place, kind = manifest.kind, name = manifest.name, "applied a manifest");
        }
        let failing = last.filter(|_| outcome.is_err());
        let mut backoff = failing.map_or_else(|| Backoff::new(RETRY_MIN, RETRY_MAX), |last| last.backoff);
        let due = outcome.is_err().then(|| Instant::now() + backoff.wait());
        Attempt { digest: manifest.digest.clone(), outcome, due, backoff }
    }

    async fn watch_and_apply(&mut self, target: &Target, manifest: &Manifest) -> Result<u64, Error> {
        self.watch(Target { namespace: String::new(), name: String::new(), ..target.clone() }).await?;
        let request = PatchRequest {
            target: Some(target.clone()),
            r#type: PatchKind::Apply.into(),
            patch: manifest.json.clone().into(),
            options: Some(WriteOptions { dry_run: false, field_manager: COMPONENT.to_owned() }),
            force: true,
        };
        let mut server = self.client.raw();
        let answer = tokio::time::timeout(APPLY_TIMEOUT, server.patch(request)).await;
        let object = answer.map_err(|_| Status::deadline_exceeded("the API server is not responding"))??.into_inner();
        Ok(Partial::of(&object)?.metadata.resource_version.parse().unwrap_or_default())
    }

    /// Every change of the resource's objects after this call is seen.
    async fn watch(&mut self, resource: Target) -> Result<(), Error> {
        if self.watched.contains(&key_of(&resource)) {
            return Ok(());
        }
        let selection = Selection { labels: LABEL.to_owned(), fields: String::new() };
        let (_, from_revision) = self.client.list_objects(resource.clone(), selection.clone(), View::Metadata).await?;
        let (target, selection) = (Some(resource.clone()), Some(selection));
        let set = WatchSet { target, selection, from_revision, view: View::Metadata.into() };
        let responses = self.client.watch(WatchRequest { sets: vec![set] }).await?;
        self.watched.insert(key_of(&resource));
        let responses = responses.filter_map(|response| std::future::ready(response.ok().map(Some)));
        self.watches.push(responses.chain(stream::iter([None])).map(move |next| (resource.clone(), next)).boxed());
        Ok(())
    }

    /// Waits for a message of a watch, and marks the objects that may have drifted. Cancel safe.
    pub async fn observe(&mut self) {
        let Some((resource, response)) = self.watches.next().await else { return std::future::pending().await };
        let Some(response) = response else {
            self.watched.remove(&key_of(&resource));
            let prefix = format!("{}/{}/", resource.group, resource.resource);
            for (_, attempt) in self.attempts.iter_mut().filter(|(key, _)| key.starts_with(&prefix)) {
                attempt.due.get_or_insert_with(Instant::now);
            }
            return;
        };
        for event in response.events {
            let Some(Ok(Partial { metadata, .. })) = event.object.as_ref().map(Partial::of) else { continue };
            let revision = metadata.resource_version.parse().unwrap_or(u64::MAX);
            let key = key_of(&Target { namespace: metadata.namespace, name: metadata.name, ..resource.clone() });
            if let Some(attempt) = self.attempts.get_mut(&key)
                && (event.r#type() == Type::Deleted || attempt.outcome.as_ref().is_ok_and(|own| *own < revision))
            {
                attempt.due = Some(Instant::now());
            }
        }
    }
}

/// The server's errors quote values, and many more may read Events than Secrets.
fn explain(error: &Error, manifest: &Manifest) -> String {
    match manifest.group.is_empty() && manifest.kind == "Secret" && !error.is_not_found() {
        true => {
            format!("rejected with status {}; run `stay apply --server-side -f FILE` for details", error.status().code)
        }
        false => error.to_string(),
    }
}

impl Attempt {
    fn is_due(&self) -> bool {
        self.due.is_some_and(|due| due <= Instant::now())
    }
}
