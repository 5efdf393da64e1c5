//! The watch of a session. A kind that cannot be read is never taken for empty, because that would remove routes, certificates
//! or the owners of hosts.
//!
//! If a kind fails after it was listed, it keeps its last state while the others continue. If Secrets or ConfigMaps cannot be
//! listed, the next session reads them only in the namespaces that use the gateway.

use std::{collections::BTreeSet, time::Duration};

use api_client::{
    Client, Error, Partial, WatchRequest, WatchResponse, WatchSet,
    unreadable::{failed_set, until_readable},
};
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use gateway_routes::{Key, Kind};
use objects::gateway::SHARED_NAMESPACE;
use proto::forestay::api::v1::{View, WatchEvent};
use tokio::task::JoinSet;

use crate::writer::target;

const RESUME_AFTER: Duration = Duration::from_millis(200);

type Messages = BoxStream<'static, Result<WatchResponse, Error>>;

/// The kinds that are not read in all namespaces.
#[derive(Default)]
pub struct Scope {
    narrowed: BTreeSet<Kind>,
    /// Those with a Gateway, route, policy or ReferenceGrant. No reference leads to any other namespace.
    namespaces: BTreeSet<String>,
}

impl Scope {
    /// The sets to watch, each with the index of its kind.
    fn sets(&self, kinds: &[Kind]) -> Vec<(usize, WatchSet)> {
        let shared = [SHARED_NAMESPACE, gateway_table::managed::NAMESPACE];
        let used: BTreeSet<&str> = self.namespaces.iter().map(String::as_str).chain(shared).collect();
        let mut sets = Vec::new();
        for (index, &kind) in kinds.iter().enumerate() {
            if self.narrowed.contains(&kind) {
                sets.extend(used.iter().map(|namespace| (index, watch_set(kind, namespace))));
            } else {
                sets.push((index, watch_set(kind, "")));
            }
        }
        sets
    }

    /// Chooses the scope of the next session after a failed watch. Unless a set is at fault, that tries all namespaces again.
    pub fn failed(&mut self, kinds: &[Kind], error: Option<&Error>) {
        let sets = self.sets(kinds);
        match error.and_then(failed_set).and_then(|at| sets.get(at)).map(|(index, _)| kinds[*index]) {
            Some(kind @ (Kind::Secret | Kind::ConfigMap)) if !self.narrowed.contains(&kind) => {
                _ = self.narrowed.insert(kind)
            }
            _ => *self = Self::default(),
        }
    }

    /// Adds the namespaces that these events need. Returns whether there are new ones, which require a new session.
    pub fn widen(&mut self, kinds: &[Kind], events: &[WatchEvent]) -> bool {
        if self.narrowed.is_empty() {
            return false;
        }
        let known = self.namespaces.len();
        let users =
            events.iter().filter(|event| kinds.get(event.set as usize).is_some_and(|kind| !kind.is_dependency()));
        let namespaces = users.filter_map(|event| Some(Partial::of(event.object.as_ref()?).ok()?.metadata.namespace));
        self.namespaces.extend(namespaces.filter(|namespace| !namespace.is_empty()));
        self.namespaces.len() > known
    }
}

fn watch_set(kind: Kind, namespace: &str) -> WatchSet {
    let view = if matches!(kind, Kind::Definition | Kind::Namespace) { View::Metadata } else { View::Full };
    WatchSet { target: Some(target(&Key::new(kind, namespace, ""))), view: view.into(), ..WatchSet::default() }
}

/// Lists and watches. The `set` of each event is its index in `kinds`. The stream ends once all failed sets can be read again.
pub fn watch(client: Client, kinds: &[Kind], scope: &Scope) -> Messages {
    let source =
        Source { feed: Feed { client, sets: scope.sets(kinds), stream: None, revision: 0 }, probes: JoinSet::new() };
    stream::try_unfold(source, |mut source| async move { Ok(source.next().await?.map(|message| (message, source))) })
        .fuse()
        .boxed()
}

struct Source {
    feed: Feed,
    /// One for each set that has failed.
    probes: JoinSet<()>,
}

/// The sets that can be read.
struct Feed {
    client: Client,
    sets: Vec<(usize, WatchSet)>,
    stream: Option<Messages>,
    /// Zero until all sets are listed.
    revision: u64,
}

impl Source {
    async fn next(&mut self) -> Result<Option<WatchResponse>, Error> {
        loop {
            let received = tokio::select! {
                Some(_) = self.probes.join_next() => if self.probes.is_empty() { return Ok(None) } else { continue },
                received = self.feed.receive() => received,
            };
            match received {
                Ok(Some(message)) => return Ok(Some(message)),
                Ok(None) if self.probes.is_empty() => return Ok(None),
                // A new session could not list the failed sets.
                Ok(None) => {}
                Err(error) => match failed_set(&error).filter(|at| *at < self.feed.sets.len()) {
                    Some(at) if self.feed.revision > 0 && !error.is_not_found() => {
                        self.probes.spawn(until_readable(self.feed.client.clone(), self.feed.sets.remove(at).1));
                    }
                    None if error.is_outage() && !self.probes.is_empty() => {}
                    _ => return Err(error),
                },
            }
            self.feed.stream = None;
            tokio::time::sleep(RESUME_AFTER).await;
        }
    }
}

impl Feed {
    async fn receive(&mut self) -> Result<Option<WatchResponse>, Error> {
        let stream = match &mut self.stream {
            Some(stream) => stream,
            closed => {
                let from_revision = self.revision;
                let sets = self.sets.iter().map(|(_, set)| WatchSet { from_revision, ..set.clone() }).collect();
                closed.insert(self.client.watch(WatchRequest { sets }).await?.boxed())
            }
        };
        let Some(mut message) = stream.next().await.transpose()? else { return Ok(None) };
        if message.synced || self.revision > 0 {
            self.revision = message.revision;
        }
        for event in &mut message.events {
            event.set = self.sets.get(event.set as usize).map_or(u32::MAX, |(kind, _)| *kind as u32);
        }
        Ok(Some(message))
    }
}

#[cfg(test)]
mod tests {
    use client_testing::FakeApi;
    use proto::{Kind as _, k8s::core::v1::Service};

    use super::*;

    #[tokio::test]
    async fn other_kinds_continue_until_a_failed_one_is_readable() {
        let (client, fake) = FakeApi::start().await;
        let mut service = Service::default();
        (service.meta_mut().namespace, service.meta_mut().name) = ("default".into(), "web".into());
        let sets = Scope::default().sets(&[Kind::Secret, Kind::Service]);
        let mut source =
            Source { feed: Feed { client, sets, stream: None, revision: fake.revision() }, probes: JoinSet::new() };
        fake.set_unreadable(&["secrets"]);
        fake.put(&service);
        assert_eq!(source.next().await.unwrap().unwrap().events[0].set, 1);
        fake.set_unreadable(&[]);
        let ended = async { while source.next().await.unwrap().is_some() {} };
        tokio::time::timeout(Duration::from_secs(60), ended).await.unwrap();
    }
}
