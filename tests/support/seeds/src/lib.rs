//! Seeds for randomized tests. Like fuzz and property tests, they get new inputs when `PROPTEST_RNG_SEED` changes.
//!
//! This is separate from `fuzzing`, which replaces the global allocator of the tests that use it.

/// The value of `PROPTEST_RNG_SEED` in `.cargo/config.toml`.
const DEFAULT: u64 = 386;

/// Returns `base` by default, and another seed for each other value of `PROPTEST_RNG_SEED`.
pub fn seed(base: u64) -> u64 {
    mix(base, setting())
}

/// Whether the default seeds are in use. Only they are known to reach every rare case in a short run.
pub fn is_default() -> bool {
    setting() == DEFAULT
}

fn setting() -> u64 {
    std::env::var("PROPTEST_RNG_SEED").map_or(DEFAULT, |text| text.parse().expect("PROPTEST_RNG_SEED must be a number"))
}

/// The multiplication keeps the seeds of neighboring settings apart.
fn mix(base: u64, setting: u64) -> u64 {
    base ^ (setting ^ DEFAULT).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn default_keeps_the_base_and_other_settings_share_no_seed() {
        assert_eq!(mix(7, DEFAULT), 7);
        let seeds: BTreeSet<u64> =
            (380..390).flat_map(|setting| (0..100).map(move |base| mix(base, setting))).collect();
        assert_eq!(seeds.len(), 1000);
    }
}
