//! The one way in which a test says that it does not run. Scripts use `tests/support/skips/skip`.
//!
//! A machine may lack root, Docker or a tool. The test then prints a line, and `tests/run` reports its job as skipped.
//! Under `CI=true` the test fails. A cause that begins with `other-`, such as `other-kernel`, does neither: it means
//! that another run of the same test covers the case.

use std::fmt::Display;

/// Whether skips fail.
pub fn is_strict() -> bool {
    std::env::var_os("CI").is_some_and(|value| value == "true")
}

/// Says that the calling test does not run; the caller returns then. `cause` is one word for what is missing.
///
/// # Panics
/// Under `CI=true`, unless the cause begins with `other-`.
#[track_caller]
pub fn skip(cause: &str, detail: impl Display) {
    assert!(
        is_allowed(cause, is_strict()),
        "a skip ({cause}) is a failure under CI=true: {detail}. Provide what is missing"
    );
    eprintln!("SKIPPED ({cause}): {detail}");
}

fn is_allowed(cause: &str, is_strict: bool) -> bool {
    !is_strict || cause.starts_with("other-")
}

#[cfg(test)]
mod tests {
    use std::{path::Path, process::Command};

    use super::is_allowed;

    /// Cause, value of `CI`, and whether the test passes.
    const CASES: [(&str, &str, bool); 3] =
        [("helm", "", true), ("helm", "true", false), ("other-kernel", "true", true)];

    #[test]
    fn under_ci_a_test_skips_only_what_another_run_covers() {
        for (cause, ci, passes) in CASES {
            assert_eq!(is_allowed(cause, ci == "true"), passes, "{cause} {ci}");
        }
    }

    #[test]
    fn under_ci_a_script_skips_only_what_another_run_covers() {
        // Tests run in the folder of their package.
        let script = Path::new(".").join("skip");
        for (cause, ci, passes) in CASES {
            let output = Command::new(&script).args([cause, "a trial"]).env("CI", ci).output().expect("it is there");
            assert_eq!(output.status.success(), passes, "{cause} {ci}: {output:?}");
        }
    }
}
