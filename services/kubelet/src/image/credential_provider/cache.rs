//! The responses of one plugin that still count. Pure.

use std::{collections::HashMap, sync::Arc};

use tokio::time::Instant;

use super::exchange::{Response, Scope};
use crate::image::pull_credentials::Logins;

pub const ENTRIES_MAX: usize = 256;

type Key = (Scope, String);

#[derive(Default)]
pub struct Cache {
    /// With the time at which each expires.
    entries: HashMap<Key, (Instant, Arc<Logins>)>,
}

impl Cache {
    /// Follows `getCachedCredentials`: the narrowest scope wins.
    pub fn get(&self, repository: &str, now: Instant) -> Option<Arc<Logins>> {
        [Scope::Image, Scope::Registry, Scope::Global].into_iter().find_map(|scope| {
            let (expires, logins) = self.entries.get(&key(scope, repository))?;
            (now < *expires).then(|| Arc::clone(logins))
        })
    }

    /// A full cache gives up what would expire first.
    pub fn insert(&mut self, repository: &str, response: &Response, now: Instant) {
        self.entries.retain(|_, (expires, _)| now < *expires);
        if response.cache_duration.is_zero() {
            return;
        }
        let entry = (now + response.cache_duration, Arc::clone(&response.logins));
        self.entries.insert(key(response.scope, repository), entry);
        if self.entries.len() > ENTRIES_MAX {
            let first = self.entries.iter().min_by_key(|(_, (expires, _))| *expires).map(|(key, _)| key.clone());
            self.entries.retain(|key, _| Some(key) != first.as_ref());
        }
    }
}

fn key(scope: Scope, repository: &str) -> Key {
    let name = match scope {
        Scope::Image => repository,
        Scope::Registry => repository.split_once('/').map_or(repository, |(registry, _)| registry),
        Scope::Global => "",
    };
    (scope, name.to_owned())
}
