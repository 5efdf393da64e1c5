//! Divides a quarter of the master's memory among its children.

use process_runtime::memory_limit::memory_bytes;

const MIB: usize = 1 << 20;
/// With less, a child could not diagnose even a small namespace.
const CHILD_BYTES_MIN: usize = 40 * MIB;

#[derive(Clone, Copy, Debug)]
pub struct Budget {
    /// For the notifier's only child. Requests cannot use it.
    pub notifier_bytes: usize,
    /// Children that serve requests at the same time.
    pub requests: usize,
    /// For each of them.
    pub request_bytes: usize,
}

impl Budget {
    /// Follows the memory of the machine, or the lowest limit of this process's cgroup and its ancestors.
    pub fn current() -> Self {
        Self::of(memory_bytes())
    }

    fn of(memory_bytes: usize) -> Self {
        let (notifier_bytes, shared) = (memory_bytes / 12, memory_bytes / 6);
        // A small master first gets more children, and then larger ones.
        let requests = (shared / (64 * MIB)).clamp(2, 4).max((shared / (256 * MIB)).min(16));
        Self {
            notifier_bytes: notifier_bytes.max(CHILD_BYTES_MIN),
            requests,
            request_bytes: (shared / requests).max(CHILD_BYTES_MIN),
        }
    }
}

/// Parses a line such as `MemTotal: 1024 kB`.
pub fn field_bytes(text: &str, name: &str) -> Option<usize> {
    let value = text.lines().find_map(|line| line.strip_prefix(name))?;
    value.split_whitespace().next()?.parse::<usize>().ok()?.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_children_fit_into_a_quarter_of_the_memory() {
        for memory in (512 * MIB..65536 * MIB).step_by(100 * MIB) {
            let budget = Budget::of(memory);
            assert!(budget.notifier_bytes + budget.requests * budget.request_bytes <= memory / 4, "{budget:?}");
        }
    }
}
