//! A lock for each name, which exists only while somebody holds it or waits for it.

use std::{
    collections::HashMap,
    hash::Hash,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

pub struct Turns<Name>(Mutex<HashMap<Name, Weak<tokio::sync::Mutex<()>>>>);

impl<Name> Default for Turns<Name> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<Name: Eq + Hash> Turns<Name> {
    /// Waits until nobody else works on what has this name.
    pub async fn take(&self, name: Name) -> OwnedMutexGuard<()> {
        let turn = {
            let mut turns = self.0.lock();
            turns.retain(|_, turn| turn.strong_count() > 0);
            let turn = turns.get(&name).and_then(Weak::upgrade).unwrap_or_default();
            turns.insert(name, Arc::downgrade(&turn));
            turn
        };
        turn.lock_owned().await
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn only_the_same_name_waits() {
        let turns = Turns::default();
        let held = turns.take("a").await;
        assert!(turns.take("a").now_or_never().is_none() && turns.take("b").now_or_never().is_some());
        drop(held);
        assert!(turns.take("a").now_or_never().is_some());
        assert_eq!(turns.0.lock().len(), 1);
    }
}
