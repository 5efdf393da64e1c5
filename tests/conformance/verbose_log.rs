//! Results from ginkgo's verbose log: it writes no report if one of its processes crashes.

use crate::report::{Outcome, Results};

const DELIMITER: &str = "\n------------------------------\n";
/// One of these in a spec's title says where it failed or skipped itself.
const NODES: [&str; 7] =
    ["[It]", "[BeforeEach]", "[JustBeforeEach]", "[BeforeAll]", "[AfterEach]", "[JustAfterEach]", "[AfterAll]"];
/// These specs only turn on checks after the suite, which a crash prevents.
const CHECKED_AFTER_SUITE: &str = "invariants/";

/// Those of the planned specs that ended in a parallel call. One that crashed is not among them.
pub fn results(log: &str, planned: &Results) -> Results {
    Results::of_outcomes(log.split(DELIMITER).filter_map(|block| outcome(block, planned)).collect())
}

fn outcome(block: &str, planned: &Results) -> Option<(String, Outcome)> {
    let mut lines = block.lines();
    let state = match lines.next()?.strip_suffix(" seconds]")?.split(' ').collect::<Vec<_>>()[..] {
        ["•", _] => "[PASSED]",
        ["•" | "S", state, _] => state,
        _ => return None,
    };
    let title = NODES.iter().fold(lines.next()?.to_owned(), |title, node| title.replace(&format!(" {node} "), " "));
    let title = title.replace(" [DeferCleanup (Each)] ", " ");
    let title = title.trim_start_matches("TOP-LEVEL ").split_whitespace().collect::<Vec<_>>().join(" ");
    let find = |title: &str| planned.0.iter().find(|(name, _)| name.split_whitespace().eq(title.split(' ')));
    // Labels follow the name.
    let (name, spec) = find(&title).or_else(|| find(title.rsplit_once(" [")?.0))?;
    let message = lines.rev().find_map(|line| line.trim_start().strip_prefix(state)).unwrap_or_default();
    let state = state.trim_matches(['[', ']']).to_lowercase();
    (!spec.file.starts_with(CHECKED_AFTER_SUITE)).then(|| (name.clone(), Outcome::new(&state, &spec.file, message)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crash_loses_only_the_spec_that_crashed() {
        let names = ["crashes", "panics", "runs", "runs [Slow]", "with SSH reboots"];
        let planned = names.map(|name| format!("\nnot reached\tjob.go\t[sig-apps] Job {name}")).concat();
        // Written by the ginkgo of Kubernetes 1.36, for a suite of these specs.
        let results = results(include_str!("crashed-log.txt"), &Results::of_table(&planned));
        assert_eq!(
            results.table().lines().skip(1).collect::<Vec<_>>(),
            [
                "failed\tjob.go\t[sig-apps] Job panics\tTest Panicked",
                "passed\tjob.go\t[sig-apps] Job runs",
                "failed\tjob.go\t[sig-apps] Job runs [Slow]\tno pods",
                "skipped\tjob.go\t[sig-apps] Job with SSH reboots\tno SSH",
            ]
        );
    }
}
