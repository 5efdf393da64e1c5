//! Resource arguments that may name custom resources, which only the server knows.

use proto::codec::ResourceInfo;

use super::Session;
use crate::resource::{Query, Resources, lookup};

impl Session {
    /// Parses `TYPE`, `TYPE NAME...`, `TYPE/NAME...`; TYPE may be a comma-separated list or a category. The server is asked for
    /// its resources unless all types are built in.
    ///
    /// # Errors
    /// If a type is unknown, or both forms are mixed.
    pub async fn resource_query(&self, words: &[String]) -> anyhow::Result<Query> {
        let built_in = Resources::default();
        let kinds = words.iter().take(1).flat_map(|first| first.split(','));
        let kinds: Vec<&str> = match words.iter().any(|word| word.contains('/')) {
            true => words.iter().filter_map(|word| word.split_once('/')).map(|(kind, _)| kind).collect(),
            false => kinds.collect(),
        };
        if kinds.iter().all(|kind| built_in.lookup(kind).is_ok() && built_in.category(kind).is_empty()) {
            return built_in.query(words);
        }
        self.resources().await?.query(words)
    }

    /// Finds a resource by any of its names, also a custom one; see [`lookup`].
    ///
    /// # Errors
    /// If there is none; suggests a similar name.
    pub async fn find_resource(&self, word: &str) -> anyhow::Result<&'static ResourceInfo> {
        match lookup(word) {
            Ok(built_in) => Ok(built_in),
            Err(_) => self.resources().await?.lookup(word),
        }
    }
}
