//! Fuzz tests of what reads text and bytes that users choose.
//!
//! A target is a function over bytes. It must not panic, nor take long, nor use memory out of proportion to its input. It gets
//! samples from the repository, first as they are, then damaged. The same seed gives the same inputs: `PROPTEST_RNG_SEED` and
//! `PROPTEST_CASES` have the meaning that they have for property tests.

mod mutation;

use std::{
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    time::Duration,
};

use mutation::Mutator;
use rand::{SeedableRng, rngs::StdRng};

/// Damaged inputs, unless `PROPTEST_CASES` says otherwise. The tests of this crate need every kind of mutation.
const CASES: u64 = if cfg!(test) { 1500 } else { 400 };
/// CPU time for one input, in a debug build.
const TIME_MAX: Duration = Duration::from_millis(if cfg!(test) { 50 } else { 1000 });
/// An input that took too long gets another chance: the machine may have been busy.
const ATTEMPTS: usize = 3;
/// Memory for any input.
const BYTES_MAX: u64 = 32 << 20;
/// More memory for each byte of the input.
const BYTES_PER_BYTE_MAX: u64 = 512;

/// Gives a target each sample, then damaged ones with some of `words` in them. The target tells whether it accepts the input.
///
/// # Panics
/// If the target panics, refuses an undamaged sample, or exceeds a limit. The input is printed before.
pub fn fuzz<S: AsRef<[u8]>>(samples: &[S], words: &[&str], target: impl Fn(&[u8]) -> bool) {
    fuzz_within(BYTES_MAX, samples, words, target);
}

/// As [`fuzz`], for a target with its own documented limit: it may use `bytes_max` of memory for any input.
///
/// # Panics
/// As [`fuzz`].
pub fn fuzz_within<S: AsRef<[u8]>>(bytes_max: u64, samples: &[S], words: &[&str], target: impl Fn(&[u8]) -> bool) {
    let samples: Vec<&[u8]> = samples.iter().map(AsRef::as_ref).collect();
    for sample in &samples {
        assert!(measured(sample, bytes_max, &target), "the sample was rejected: {}", sample.escape_ascii());
    }
    let mut mutator = Mutator { random: StdRng::seed_from_u64(setting("PROPTEST_RNG_SEED", 1)), samples, words };
    for _ in 0..setting("PROPTEST_CASES", CASES) {
        measured(&mutator.next(), bytes_max, &target);
    }
}

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).ok().and_then(|value| value.parse().ok()).unwrap_or(default)
}

/// Runs the target once, within the limits.
fn measured(input: &[u8], bytes_max: u64, target: &impl Fn(&[u8]) -> bool) -> bool {
    // A stack that overflows ends the process at once: then this shows the input.
    if std::env::var_os("FUZZ_TRACE").is_some() {
        eprintln!("{}", input.escape_ascii());
    }
    let mut accepted = false;
    let mut shortest = Duration::MAX;
    for _ in 0..ATTEMPTS {
        let start = cpu_time();
        let mut panic = None;
        let memory = allocation_counter::measure(|| match catch_unwind(AssertUnwindSafe(|| target(input))) {
            Ok(is_accepted) => accepted = is_accepted,
            Err(payload) => panic = Some(payload),
        });
        shortest = shortest.min(cpu_time() - start);
        if let Some(payload) = panic {
            eprintln!("panics: {}", input.escape_ascii());
            resume_unwind(payload);
        }
        let bytes_max = bytes_max + BYTES_PER_BYTE_MAX * input.len() as u64;
        assert!(
            memory.bytes_max <= bytes_max,
            "uses {} bytes for {} bytes: {}",
            memory.bytes_max,
            input.len(),
            input.escape_ascii()
        );
        if shortest <= TIME_MAX {
            return accepted;
        }
    }
    panic!("takes {shortest:?} for {} bytes: {}", input.len(), input.escape_ascii());
}

/// How long this thread has run. Unlike the time of day, that does not depend on the tests beside it.
fn cpu_time() -> Duration {
    /// Of `utime` among the fields behind the thread's name; `stime` follows.
    const POSITION: usize = 11;
    const TICK: Duration = Duration::from_millis(10);
    let stat = std::fs::read_to_string("/proc/thread-self/stat").expect("tests run on Linux");
    let fields = stat.rsplit(") ").next().unwrap_or_default().split(' ');
    fields.skip(POSITION).take(2).map(|ticks| TICK * ticks.parse::<u32>().expect("times are numbers")).sum()
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    const SAMPLES: &[&str] = &[r#"{"a": [1, 23], "b": "text"}"#, "x=1"];

    /// What `fuzz` reports of a target.
    fn problem(target: impl Fn(&[u8]) -> bool) -> String {
        let payload =
            catch_unwind(AssertUnwindSafe(|| fuzz(SAMPLES, &["word"], target))).expect_err("a problem is reported");
        payload.downcast::<String>().map_or_else(|_| "a panic of the target".to_owned(), |text| *text)
    }

    #[test]
    fn panics_time_memory_and_refused_samples_are_reported() {
        assert_eq!(
            problem(|input| std::str::from_utf8(input).expect("").len() > 1_000),
            "the sample was rejected: {\\\"a\\\": [1, 23], \\\"b\\\": \\\"text\\\"}"
        );
        assert!(problem(|input| vec![0_u8; input.len() * 4000 * 1024].len() > 1).starts_with("uses "));
        let slow = |_: &[u8]| {
            let start = cpu_time();
            while cpu_time() - start <= TIME_MAX {}
            true
        };
        assert!(problem(slow).starts_with("takes "));
        assert!(problem(|input| input.len() < 10_000 || input[usize::MAX] == 0).contains("index out of bounds"));
    }

    #[test]
    fn the_same_seed_gives_the_same_inputs_of_all_kinds() {
        let inputs = || {
            let seen = RefCell::new(Vec::new());
            fuzz(SAMPLES, &["word"], |input| {
                seen.borrow_mut().push(input.to_vec());
                true
            });
            seen.into_inner()
        };
        let seen = inputs();
        assert_eq!(seen, inputs());
        let has = |text: &str| seen.iter().any(|input| String::from_utf8_lossy(input).contains(text));
        for text in ["word", "9223372036854775808", "[[[[[[[[", "x=1x=1"] {
            assert!(has(text), "no input has {text}");
        }
        assert!(seen.iter().any(|input| input.len() > 10_000) && seen.iter().any(|input| input.len() < 3));
    }
}
