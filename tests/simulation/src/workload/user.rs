//! One user of the API, who records each write with its outcome.

use std::{ops::RangeInclusive, time::Duration};

use anyhow::{Result, bail, ensure};
use api_client::{Client, Error, Partial, PatchKind, Selection, Target, target};
use objects::meta::revision;
use proto::{
    Kind, Object, Resource,
    k8s::{core::v1::Pod, meta::v1::DeleteOptions, policy::v1::Eviction},
};
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::manifests::object;
use crate::history::key;

/// The label that names the last write of a user to an object.
pub const WRITE_ID: &str = "simulation/write";
/// How long after the end of the faults a write may still fail.
const RECOVERY_MAX: Duration = Duration::from_secs(180);

#[derive(Clone, Debug)]
pub struct Write {
    pub key: String,
    /// The value of [`WRITE_ID`], unless it is a deletion.
    pub id: String,
    pub verb: Verb,
    pub outcome: Outcome,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Verb {
    Create,
    /// With this resourceVersion as its precondition.
    Update(u64),
    Delete,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Outcome {
    /// At this revision; 0 for an eviction, whose answer has none.
    Acknowledged(u64),
    Refused,
    Unknown,
}

pub(super) struct User {
    number: usize,
    namespace: &'static str,
    client: Client,
    rng: StdRng,
    duration: Duration,
    end: Instant,
    pub writes: Vec<Write>,
}

impl User {
    pub fn new(number: usize, namespace: &'static str, client: Client, rng: StdRng, duration: Duration) -> Self {
        Self { number, namespace, client, rng, duration, end: Instant::now() + duration, writes: Vec::new() }
    }

    pub fn number(&mut self, range: RangeInclusive<u32>) -> u32 {
        self.rng.random_range(range)
    }

    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.choose(&mut self.rng).expect("there is a choice")
    }

    /// Waits for the next of about so many steps; a third follow at once. False when the time is up.
    pub async fn next_step(&mut self, steps: u32) -> bool {
        let pause_max = if self.number(0..=2) == 0 { Duration::from_millis(100) } else { self.duration * 3 / steps };
        let pause = pause_max.mul_f64(self.rng.random());
        sleep(pause.min(self.end.saturating_duration_since(Instant::now()))).await;
        Instant::now() < self.end
    }

    /// One attempt. Returns whether an object of this name is known to exist.
    pub async fn try_create<K: Resource>(&mut self, name: &str, manifest: &Value) -> Result<bool> {
        let mut object: K = object(self.namespace_of::<K>(), name, manifest.clone());
        object.meta_mut().labels.insert(WRITE_ID.to_owned(), self.next_id());
        let answer = self.client.create(&object).await.map(|created| revision(created.meta()));
        let existed = answer.as_ref().is_err_and(Error::is_already_exists);
        Ok(self.record::<K>(name, Verb::Create, answer)? || existed)
    }

    pub async fn create<K: Resource>(&mut self, name: &str, manifest: &Value) -> Result<()> {
        while !self.try_create::<K>(name, manifest).await? {
            self.back_off::<K>(name).await?;
        }
        Ok(())
    }

    /// One attempt at a merge patch of the version just read. Returns whether it is done, or the object is gone.
    pub async fn try_update<K: Resource>(&mut self, name: &str, mut patch: Value) -> Result<bool> {
        let read = match self.client.get::<K>(self.namespace, name).await {
            Ok(object) => revision(object.meta()),
            Err(error) => return Ok(error.is_not_found()),
        };
        patch["metadata"] = json!({"resourceVersion": read.to_string(), "labels": {WRITE_ID: self.next_id()}});
        let body = patch.to_string();
        let answer = self.client.patch::<K>(self.namespace, name, "", PatchKind::Merge, body.as_bytes()).await;
        self.record::<K>(name, Verb::Update(read), answer.map(|patched| revision(patched.meta())))
    }

    pub async fn update_spec<K: Resource>(&mut self, name: &str, spec: Value) -> Result<()> {
        let patch = json!({"spec": spec});
        while !self.try_update::<K>(name, patch.clone()).await? {
            self.back_off::<K>(name).await?;
        }
        Ok(())
    }

    pub async fn try_delete<K: Resource>(&mut self, name: &str, propagation: &str) -> Result<()> {
        let options = DeleteOptions { propagation_policy: Some(propagation.to_owned()), ..Default::default() };
        let answer = self.client.delete::<K>(self.namespace, name, options).await;
        let deleted = answer.and_then(|answer| Partial::of(&answer.object.unwrap_or_default()));
        self.record::<K>(name, Verb::Delete, deleted.map(|deleted| revision(&deleted.metadata))).map(drop)
    }

    /// Asks for the eviction of so many pods at once.
    pub async fn try_evict(&mut self, count: usize) -> Result<()> {
        let (mut pods, _) = self.client.list::<Pod>(self.namespace, Selection::default()).await.unwrap_or_default();
        pods.retain(objects::pod::is_live);
        let names: Vec<String> = pods.sample(&mut self.rng, count).map(|pod| pod.meta().name.clone()).collect();
        let mut requests = Vec::new();
        for name in &names {
            let target = Target { subresource: "eviction".to_owned(), ..target::<Pod>(self.namespace, name) };
            let eviction: Eviction = object(self.namespace, name, json!({}));
            requests.push(self.client.create_object(target, Object::of(&eviction)));
        }
        let answers = futures::future::join_all(requests).await;
        for (name, answer) in names.iter().zip(answers) {
            self.record::<Pod>(name, Verb::Delete, answer.map(|_| 0))?;
        }
        Ok(())
    }

    pub async fn wait_until<K: Resource>(&self, name: &str, holds: fn(&K) -> bool) -> Result<()> {
        while !self.client.get::<K>(self.namespace, name).await.is_ok_and(|object| holds(&object)) {
            self.back_off::<K>(name).await?;
        }
        Ok(())
    }

    fn namespace_of<K: Resource>(&self) -> &'static str {
        if K::NAMESPACED { self.namespace } else { "" }
    }

    fn next_id(&self) -> String {
        format!("{}-{}", self.number, self.writes.len())
    }

    /// Returns whether the write was acknowledged.
    fn record<K: Resource>(&mut self, name: &str, verb: Verb, answer: Result<u64, Error>) -> Result<bool> {
        let key = key::<K>(self.namespace_of::<K>(), name);
        tracing::debug!(key, ?verb, answer = ?answer.as_ref().map_err(Error::to_string), "a user's write");
        let outcome = match answer {
            Ok(revision) => Outcome::Acknowledged(revision),
            Err(Error::Unavailable(_) | Error::Timeout(_) | Error::Internal(_)) => Outcome::Unknown,
            Err(error) if error.is_invalid() => bail!("{verb:?} {key}: {error}"),
            Err(_) => Outcome::Refused,
        };
        self.writes.push(Write { key, id: self.next_id(), verb, outcome });
        Ok(matches!(outcome, Outcome::Acknowledged(_)))
    }

    async fn back_off<K: Resource>(&self, name: &str) -> Result<()> {
        ensure!(self.end.elapsed() < RECOVERY_MAX, "a user still waits for {} {name}, long after the faults", K::KIND);
        sleep(Duration::from_secs(1)).await;
        Ok(())
    }
}
