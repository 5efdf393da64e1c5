//! Work queue: [`Queue`] hands out each key to one worker at a time, and retries failed keys with backoff.

use std::{
    collections::{BTreeMap, HashMap},
    hash::Hash,
    sync::{Arc, Weak},
    time::Duration,
};

use api_client::Backoff;
use parking_lot::Mutex;
use tokio::{sync::Notify, time::Instant};

use crate::{
    metrics::{QueueMetrics, Unfinished},
    round_robin::RoundRobin,
};

const RETRY_MIN: Duration = Duration::from_millis(5);
const RETRY_MAX: Duration = Duration::from_secs(60);

/// A work queue of distinct keys. Clones share it.
///
/// # Guarantees
/// A key is processed by one worker at a time. If it is added meanwhile, it is processed again afterwards.
pub struct Queue<K>(Arc<Shared<K>>);

impl<K> Clone for Queue<K> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

struct Shared<K> {
    state: Mutex<State<K>>,
    changed: Notify,
    retry_min: Duration,
    retry_max: Duration,
    /// Only of queues with a name.
    metrics: Option<QueueMetrics>,
}

struct State<K> {
    ready: RoundRobin<K>,
    /// In `ready`, or to be put there once its work is done; since when.
    wanted: HashMap<K, Instant>,
    /// Since when a worker has each.
    working: HashMap<K, Instant>,
    /// By due time; the number keeps equal times apart.
    delayed: BTreeMap<(Instant, u64), K>,
    due: HashMap<K, (Instant, u64)>,
    sequence: u64,
    failures: HashMap<K, u32>,
    is_closed: bool,
}

impl<K: Clone + Eq + Hash> Default for Queue<K> {
    fn default() -> Self {
        Self::with_retries(RETRY_MIN, RETRY_MAX)
    }
}

impl<K: Clone + Eq + Hash> Queue<K> {
    pub fn new() -> Self {
        Self::default()
    }

    /// A queue that retries failed keys with exponential backoff from `shortest` to `longest`.
    pub fn with_retries(shortest: Duration, longest: Duration) -> Self {
        Self::with_metrics(shortest, longest, None, |_| "")
    }

    fn with_metrics(
        retry_min: Duration,
        retry_max: Duration,
        metrics: Option<QueueMetrics>,
        flow_of: fn(&K) -> &str,
    ) -> Self {
        let state = State {
            ready: RoundRobin::new(flow_of),
            wanted: HashMap::new(),
            working: HashMap::new(),
            delayed: BTreeMap::new(),
            due: HashMap::new(),
            sequence: 0,
            failures: HashMap::new(),
            is_closed: false,
        };
        let (state, changed) = (Mutex::new(state), Notify::new());
        Self(Arc::new(Shared { state, changed, retry_min, retry_max, metrics }))
    }

    /// Enqueues a key.
    pub fn add(&self, key: K) {
        if self.0.state.lock().add(key, self.0.metrics.as_ref()) {
            self.0.changed.notify_one();
        }
    }

    /// Enqueues a key after a delay. If it is delayed already, the earlier time counts.
    pub fn add_after(&self, key: K, wait: Duration) {
        if wait.is_zero() {
            return self.add(key);
        }
        self.0.state.lock().add_at(key, Instant::now() + wait);
        self.0.changed.notify_one();
    }

    /// Enqueues a failed key after its backoff, which grows until [`Queue::forget`].
    pub fn retry(&self, key: K) {
        if let Some(metrics) = &self.0.metrics {
            metrics.retries.inc();
        }
        let mut state = self.0.state.lock();
        let failures = state.failures.entry(key.clone()).or_default();
        let wait = Backoff::delay(self.0.retry_min, self.0.retry_max, *failures);
        *failures = failures.saturating_add(1);
        state.add_at(key, Instant::now() + wait);
        drop(state);
        self.0.changed.notify_one();
    }

    /// Enqueues all delayed keys now.
    pub(crate) fn end_delays(&self) {
        let mut state = self.0.state.lock();
        if let Some(last) = state.delayed.last_key_value().map(|((due, _), _)| *due) {
            state.move_due(last, self.0.metrics.as_ref());
            self.0.changed.notify_one();
        }
    }

    /// Resets the backoff of a key.
    pub fn forget(&self, key: &K) {
        self.0.state.lock().failures.remove(key);
    }

    /// Waits for the next key; `None` once the queue is closed. Call [`Queue::done`] after processing it.
    pub async fn get(&self) -> Option<K> {
        loop {
            let changed = self.0.changed.notified();
            let due = {
                let mut state = self.0.state.lock();
                if state.is_closed {
                    // Each worker wakes the next one.
                    self.0.changed.notify_one();
                    return None;
                }
                let (now, metrics) = (Instant::now(), self.0.metrics.as_ref());
                state.move_due(now, metrics);
                if let Some(key) = state.take(now, metrics) {
                    if !state.ready.is_empty() {
                        self.0.changed.notify_one();
                    }
                    return Some(key);
                }
                state.delayed.first_key_value().map(|((due, _), _)| *due)
            };
            match due {
                Some(due) => {
                    let _ = tokio::time::timeout_at(due, changed).await;
                }
                None => changed.await,
            }
        }
    }

    /// The next key that is ready, if any. Delayed keys stay delayed.
    pub(crate) fn try_get(&self) -> Option<K> {
        self.0.state.lock().take(Instant::now(), self.0.metrics.as_ref())
    }

    /// Marks a key from [`Queue::get`] as processed.
    pub fn done(&self, key: &K) {
        let mut state = self.0.state.lock();
        let (since, metrics) = (state.working.remove(key), self.0.metrics.as_ref());
        if let Some((metrics, since)) = metrics.zip(since) {
            metrics.worked.observe(since.elapsed().as_secs_f64());
        }
        if state.wanted.contains_key(key) {
            state.ready.push_back(key.clone());
            if let Some(metrics) = metrics {
                metrics.depth.inc();
            }
            drop(state);
            self.0.changed.notify_one();
        }
    }

    /// Closes the queue: workers get no more keys.
    pub fn close(&self) {
        let mut state = self.0.state.lock();
        state.is_closed = true;
        let left = std::iter::from_fn(|| state.ready.pop_front()).count();
        drop(state);
        if let Some(metrics) = &self.0.metrics {
            metrics.depth.sub(left as i64);
        }
        self.0.changed.notify_one();
    }

    /// Number of keys that are ready, without delayed ones.
    pub fn len(&self) -> usize {
        self.0.state.lock().wanted.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// How long until a delayed key is due.
    pub fn due_in(&self, key: &K) -> Option<Duration> {
        let state = self.0.state.lock();
        state.due.get(key).map(|(due, _)| due.saturating_duration_since(Instant::now()))
    }
}

impl<K: Clone + Eq + Hash> State<K> {
    /// Returns whether a worker must be woken.
    fn add(&mut self, key: K, metrics: Option<&QueueMetrics>) -> bool {
        if self.is_closed || self.wanted.contains_key(&key) {
            return false;
        }
        self.wanted.insert(key.clone(), Instant::now());
        let is_ready = !self.working.contains_key(&key);
        if let Some(metrics) = metrics {
            metrics.adds.inc();
            metrics.depth.add(i64::from(is_ready));
        }
        if is_ready {
            self.ready.push_back(key);
        }
        is_ready
    }

    fn take(&mut self, now: Instant, metrics: Option<&QueueMetrics>) -> Option<K> {
        let key = self.ready.pop_front()?;
        let since = self.wanted.remove(&key);
        self.working.insert(key.clone(), now);
        if let Some((metrics, since)) = metrics.zip(since) {
            metrics.depth.dec();
            metrics.waited.observe((now - since).as_secs_f64());
        }
        Some(key)
    }

    fn add_at(&mut self, key: K, due: Instant) {
        match self.due.get(&key) {
            Some((present, _)) if *present <= due => return,
            Some(present) => {
                self.delayed.remove(&present.clone());
            }
            None => {}
        }
        self.sequence += 1;
        self.due.insert(key.clone(), (due, self.sequence));
        self.delayed.insert((due, self.sequence), key);
    }

    fn move_due(&mut self, now: Instant, metrics: Option<&QueueMetrics>) {
        while let Some(first) = self.delayed.first_entry() {
            if first.key().0 > now {
                return;
            }
            let key = first.remove();
            self.due.remove(&key);
            self.add(key, metrics);
        }
    }
}

impl<K: Clone + Eq + Hash + Send + 'static> Queue<K> {
    /// A queue with metrics under a name. Keys of different flows take turns.
    pub(crate) fn named(name: &'static str, flow_of: fn(&K) -> &str) -> Self {
        let queue = Self::with_metrics(RETRY_MIN, RETRY_MAX, Some(QueueMetrics::of(name)), flow_of);
        let shared: Weak<Shared<K>> = Arc::downgrade(&queue.0);
        QueueMetrics::follow(shared);
        queue
    }
}

impl<K: Send> Unfinished for Shared<K> {
    fn unfinished(&self) -> (&'static str, Vec<Duration>) {
        let running = self.state.lock().working.values().map(Instant::elapsed).collect();
        (self.metrics.as_ref().map_or("", |metrics| metrics.name), running)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_queue_with_a_name_measures_its_work() {
        let queue = Queue::named("test", |_| "");
        queue.add("a");
        queue.add("b");
        let line = |name: &str| {
            let text = crate::metrics::text();
            let found = text.lines().find_map(|line| line.strip_prefix(&format!("workqueue_{name}{{name=\"test\"}} ")));
            found.unwrap().to_owned()
        };
        assert_eq!((line("depth"), line("adds_total")), ("2".into(), "2".into()));
        assert_eq!(queue.get().await, Some("a"));
        assert_eq!((line("depth"), line("queue_duration_seconds_count")), ("1".into(), "1".into()));
        assert_ne!(line("longest_running_processor_seconds"), "0");
        queue.retry("a");
        queue.done(&"a");
        assert_eq!((line("work_duration_seconds_count"), line("retries_total")), ("1".into(), "1".into()));
        queue.close();
        assert_eq!(line("depth"), "0");
    }

    #[tokio::test]
    async fn a_key_is_handed_out_once_at_a_time() {
        let queue = Queue::new();
        queue.add("a");
        queue.add("a");
        assert_eq!(queue.get().await, Some("a"));
        queue.add("a");
        queue.add("b");
        assert_eq!(queue.get().await, Some("b"));
        assert!(!queue.is_empty(), "a waits until its work is done");
        queue.done(&"a");
        assert_eq!(queue.get().await, Some("a"));
    }

    #[test]
    fn failures_wait_longer_each_time_until_forgotten() {
        let hours = |hours: u64| Duration::from_secs(hours * 3600);
        let queue = Queue::with_retries(hours(1), hours(3));
        let mut waits = Vec::new();
        for _ in 0..4 {
            queue.retry("a");
            let wait = queue.due_in(&"a").unwrap();
            waits.push(wait.as_secs_f64().div_euclid(3599.0));
            queue.0.state.lock().move_due(Instant::now() + hours(9), None);
        }
        queue.forget(&"a");
        queue.retry("a");
        waits.push(queue.due_in(&"a").unwrap().as_secs_f64().div_euclid(3599.0));
        assert_eq!(waits, [1.0, 2.0, 3.0, 3.0, 1.0]);
    }

    #[tokio::test]
    async fn the_earliest_of_two_delays_counts() {
        let queue = Queue::new();
        for seconds in [9000, 1, 5000] {
            queue.add_after("a", Duration::from_secs(seconds));
        }
        assert!(queue.due_in(&"a").unwrap() <= Duration::from_secs(1));
        assert_eq!(queue.get().await, Some("a"));
        assert_eq!(queue.due_in(&"a"), None);
    }

    #[tokio::test]
    async fn closing_ends_every_worker() {
        let queue = Queue::<u8>::new();
        let workers: Vec<_> = (0..4)
            .map(|_| {
                tokio::spawn({
                    let queue = queue.clone();
                    async move { queue.get().await }
                })
            })
            .collect();
        tokio::task::yield_now().await;
        queue.close();
        for worker in workers {
            assert_eq!(worker.await.unwrap(), None);
        }
    }
}
