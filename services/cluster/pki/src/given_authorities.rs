//! CAs that an operator provides instead of generated ones.

use crate::{
    error::Result,
    keyring::{Authority, Keyring},
};

/// The authorities that the flags name.
#[derive(Clone, Default)]
pub struct Given {
    pub cluster: Option<Authority>,
    pub store: Option<Authority>,
}

impl Given {
    /// Those of cluster and store. One that is not given is made, with `suffix` after its name.
    pub fn or_generated(self, suffix: &str) -> Result<(Authority, Authority)> {
        let generate = |name: &str| Authority::generate(&format!("{name}{suffix}"));
        Ok((
            self.cluster.map_or_else(|| generate("forestay"), Ok)?,
            self.store.map_or_else(|| generate("forestay-store"), Ok)?,
        ))
    }

    pub fn is_in(&self, keyring: &Keyring) -> bool {
        [(&self.cluster, &keyring.cluster), (&self.store, &keyring.store)].into_iter().all(|(given, present)| {
            given.as_ref().is_none_or(|given| present.trusted().any(|trusted| trusted.key == given.key))
        })
    }
}
