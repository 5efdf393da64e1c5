//! Success and failure thresholds of a probe. Pure.

use proto::k8s::core::v1::Probe;

use crate::pod::snapshot::ProbeResult;

/// Counts consecutive successes and failures.
#[derive(Clone, Debug)]
pub struct Counter {
    successes_needed: u32,
    failures_needed: u32,
    last: Option<bool>,
    in_a_row: u32,
    result: ProbeResult,
}

impl Counter {
    pub fn new(probe: &Probe) -> Self {
        let at_least = |value: i32, default: u32| match u32::try_from(value) {
            Ok(0) | Err(_) => default,
            Ok(value) => value,
        };
        Self {
            successes_needed: at_least(probe.success_threshold, 1),
            failures_needed: at_least(probe.failure_threshold, 3),
            last: None,
            in_a_row: 0,
            result: ProbeResult::Unknown,
        }
    }

    pub fn has_succeeded(&self) -> bool {
        self.result == ProbeResult::Success
    }

    /// Counts one outcome. Returns the result if it changes.
    pub fn count(&mut self, is_success: bool) -> Option<ProbeResult> {
        self.in_a_row = if self.last == Some(is_success) { self.in_a_row.saturating_add(1) } else { 1 };
        self.last = Some(is_success);
        let (needed, result) = match is_success {
            true => (self.successes_needed, ProbeResult::Success),
            false => (self.failures_needed, ProbeResult::Failure),
        };
        if self.in_a_row < needed || self.result == result {
            return None;
        }
        self.result = result;
        Some(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_change_at_their_threshold() {
        let mut counter = Counter::new(&Probe { success_threshold: 2, failure_threshold: 3, ..Default::default() });
        let answers = [true, true, false, false, true, false, false, false, false, true, true];
        let results: Vec<Option<ProbeResult>> = answers.into_iter().map(|answer| counter.count(answer)).collect();
        let reported: Vec<usize> = (0..results.len()).filter(|at| results[*at].is_some()).collect();
        assert_eq!(reported, [1, 7, 10]);
        assert_eq!(results[7], Some(ProbeResult::Failure));
    }
}
