//! [`ExpiringCache`]: answers of other servers, for some time. Requests that need the same one wait for it together.

use std::{collections::HashMap, hash::Hash, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{sync::OnceCell, time::Instant};

pub struct ExpiringCache<K, V> {
    entries: Mutex<HashMap<K, Entry<V>>>,
    size_max: usize,
}

/// An answer, and until when it is valid. Empty while somebody asks for it.
type Entry<V> = Arc<OnceCell<(V, Instant)>>;

impl<K: Eq + Hash, V: Clone> ExpiringCache<K, V> {
    /// A cache that forgets everything when it has more than `size_max` valid answers.
    pub fn new(size_max: usize) -> Self {
        Self { entries: Mutex::default(), size_max }
    }

    /// The answer for a key. If there is none, `ask` gets it, with the time for which it is valid.
    ///
    /// # Errors
    /// Those of `ask`. They are not kept.
    pub async fn get<E>(&self, key: K, ask: impl Future<Output = Result<(V, Duration), E>>) -> Result<V, E> {
        let ask = async { ask.await.map(|(answer, valid)| (answer, Instant::now() + valid)) };
        self.entry(key).get_or_try_init(|| ask).await.map(|(answer, _)| answer.clone())
    }

    fn entry(&self, key: K) -> Entry<V> {
        let (now, mut entries) = (Instant::now(), self.entries.lock());
        if let Some(known) = entries.get(&key)
            && known.get().is_none_or(|(_, until)| now < *until)
        {
            return known.clone();
        }
        if entries.len() >= self.size_max {
            entries.retain(|_, entry| entry.get().is_some_and(|(_, until)| now < *until));
            if entries.len() >= self.size_max {
                entries.clear();
            }
        }
        let entry = Entry::default();
        entries.insert(key, entry.clone());
        entry
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.lock().len()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_answer_is_asked_for_once_until_it_expires() {
        let (cache, asked) = (ExpiringCache::new(2), Cell::new(0));
        let ask = async |answer: Result<u32, ()>| {
            asked.set(asked.get() + 1);
            tokio::time::sleep(Duration::from_secs(1)).await;
            answer.map(|answer| (answer, Duration::from_secs(10)))
        };
        assert_eq!(cache.get("a", ask(Err(()))).await, Err(()));
        let together = tokio::join!(cache.get("a", ask(Ok(1))), cache.get("a", ask(Ok(2))));
        assert_eq!((together, asked.get()), ((Ok(1), Ok(1)), 2));
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert_eq!(cache.get("a", ask(Ok(3))).await, Ok(3));
        for key in ["b", "c"] {
            cache.get(key, ask(Ok(4))).await.unwrap();
        }
        assert_eq!(cache.len(), 1, "it was full");
    }
}
