//! Backoff for failed pods: the more often a DaemonSet's pod fails on a node, the later it is replaced.

use std::collections::HashMap;

use jiff::{SignedDuration, Timestamp};
use process_runtime::clock::later;

const DELAY_MIN: SignedDuration = SignedDuration::from_secs(1);
const DELAY_MAX: SignedDuration = SignedDuration::from_mins(15);

/// The failures of one DaemonSet's pods, by node.
#[derive(Debug, Default)]
pub struct Failures(HashMap<String, Failure>);

#[derive(Debug)]
struct Failure {
    /// The uids of the pods that failed last: one, and those that failed while it waited.
    pods: Vec<String>,
    /// The DaemonSet's generation: a change of it may have mended the cause.
    generation: i64,
    /// When these pods may be replaced.
    due: Timestamp,
    /// How long the pod after them waits, if that fails too.
    delay: SignedDuration,
}

impl Failures {
    /// When a failed pod may be replaced: the first at once.
    pub fn due(&mut self, node: &str, pod: &str, generation: i64, now: Timestamp) -> Timestamp {
        if let Some(last) = self.0.get_mut(node).filter(|last| last.generation == generation) {
            let is_known = last.pods.iter().any(|known| known == pod);
            let is_waiting = last.due > now;
            if is_waiting && !is_known {
                last.pods.push(pod.to_owned());
            }
            if is_waiting || is_known {
                return last.due;
            }
        }
        let is_recent = |last: &&Failure| last.generation == generation && now <= later(last.due, DELAY_MAX * 2);
        let (due, delay) = match self.0.get(node).filter(is_recent) {
            Some(last) => (now.max(later(last.due, last.delay)), (last.delay * 2).min(DELAY_MAX)),
            None => (now, DELAY_MIN),
        };
        self.0.insert(node.to_owned(), Failure { pods: vec![pod.to_owned()], generation, due, delay });
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::now;

    #[test]
    fn each_failure_on_a_node_waits_twice_as_long_as_the_one_before() {
        let mut failures = Failures::default();
        let mut waits = |generation: i64| -> Vec<i64> {
            let mut time = now();
            let pods = (0..13).map(|at| format!("{generation}-{at}"));
            let wait = |pod: String| {
                let due = failures.due("n1", &pod, generation, time);
                assert_eq!(failures.due("n1", &pod, generation, later(due, DELAY_MAX)), due, "asked again");
                let wait = due.duration_since(time).as_secs();
                time = due;
                wait
            };
            pods.map(wait).collect()
        };
        let expected = [0, 1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 900, 900];
        assert_eq!(waits(1), expected);
        assert_eq!(waits(2), expected, "another generation begins anew");
    }

    #[test]
    fn pods_that_failed_on_a_node_do_not_move_each_others_time() {
        let mut failures = Failures::default();
        failures.due("n1", "first", 1, now());
        let due = failures.due("n1", "a", 1, now());
        assert!(due > now());
        for time in [now(), due] {
            assert_eq!(["b", "a", "b"].map(|pod| failures.due("n1", pod, 1, time)), [due; 3]);
        }
    }
}
