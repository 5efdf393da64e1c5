//! Results by spec: from ginkgo's report, as a table in a file, and as a summary in the docs.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write,
};

use serde_json::Value;

use crate::known::{self, Kind, Known};

const PASSED: &str = "passed";
const FAILED: &str = "failed";
/// The spec found that it lacks something, such as a cloud or SSH.
const NOT_APPLICABLE: &str = "skipped";
/// The time was over before its end, its process crashed, or its cluster broke.
const NOT_REACHED: &str = "not reached";

/// Failure messages are cut to this length in the table.
const MESSAGE_CHARS_MAX: usize = 200;
/// The summary stands between these lines of the page.
const BEGIN: &str = "<!-- results: written by tests/conformance/run --record -->\n";
const END: &str = "<!-- end of results -->\n";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// "passed", "failed", "skipped" or "not reached".
    pub result: String,
    /// The source file below `test/e2e`.
    pub file: String,
    pub message: String,
}

impl Outcome {
    /// Of a spec that ended in this one of ginkgo's states.
    pub fn new(state: &str, file: &str, message: &str) -> Self {
        let result = [PASSED, NOT_APPLICABLE].into_iter().find(|result| state == *result).unwrap_or(FAILED);
        let message = message.split_whitespace().collect::<Vec<_>>().join(" ");
        // Ginkgo has one state for the end of a spec's own time and of the run's.
        let result = if message == "A suite timeout occurred" { NOT_REACHED } else { result };
        Self {
            result: result.to_owned(),
            file: file.to_owned(),
            message: if result == PASSED { String::new() } else { message.chars().take(MESSAGE_CHARS_MAX).collect() },
        }
    }

    /// The first folder of its file.
    fn group(&self) -> &str {
        self.file.split('/').next().unwrap_or_default()
    }
}

/// How many specs were left out, by the cause in words.
pub type LeftOut = BTreeMap<String, usize>;

/// Outcomes by the spec's name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Results(pub BTreeMap<String, Outcome>);

impl Results {
    fn of_report(report: &Value) -> Self {
        let mut outcomes: Vec<_> = specs(report).filter(|spec| was_tried(spec)).map(outcome).collect();
        // A spec on invariants only turns on the check of the same title, which runs after the suite.
        let checks = specs(report).filter(|spec| spec["LeafNodeType"] == "ReportAfterSuite" && spec["State"] == FAILED);
        for (title, failure) in checks.map(outcome) {
            for (_, found) in
                outcomes.iter_mut().filter(|(name, found)| found.file == failure.file && name.contains(&title))
            {
                found.clone_from(&failure);
            }
        }
        Self::of_outcomes(outcomes)
    }

    /// Of specs that share a name, a failed one counts.
    pub fn of_outcomes(mut outcomes: Vec<(String, Outcome)>) -> Self {
        outcomes.sort_by_key(|(_, outcome)| (outcome.result == FAILED, outcome.result == PASSED));
        Self(outcomes.into_iter().collect())
    }

    /// The selected specs, none of them reached yet.
    pub fn of_dry_run(report: &Value) -> Self {
        let mut results = Self::of_report(report);
        for outcome in results.0.values_mut() {
            NOT_REACHED.clone_into(&mut outcome.result);
        }
        results
    }

    /// Fails if the suite could not start, or lost its report.
    pub fn of_run(report: &Value) -> anyhow::Result<Self> {
        anyhow::ensure!(specs(report).next().is_some(), "a process of ginkgo crashed: log.txt may say why");
        let results = Self::of_report(report);
        match specs(report).find(|spec| spec["State"] == FAILED) {
            Some(setup) if results.0.is_empty() => anyhow::bail!("{}", setup["Failure"]["Message"]),
            _ => Ok(results),
        }
    }

    /// Removes the specs of these rows.
    pub fn leave_out(&mut self, excluded: &[Known]) -> LeftOut {
        let mut counts = LeftOut::new();
        self.0.retain(|name, _| {
            let Some(known) = known::find(excluded, name) else { return true };
            let cause = if let Kind::Needs(need) = known.kind {
                format!("needed `{need}`")
            } else {
                "could not run".to_owned()
            };
            *counts.entry(cause).or_default() += 1;
            false
        });
        counts
    }

    pub fn all_passed(&self) -> bool {
        self.0.values().all(|outcome| outcome.result == PASSED)
    }

    pub fn not_reached(&self) -> usize {
        self.0.values().filter(|outcome| outcome.result == NOT_REACHED).count()
    }

    pub fn of_table(table: &str) -> Self {
        let read = |line: &str| {
            let mut cells = line.split('\t').map(str::to_owned);
            let (result, file, name) = (cells.next()?, cells.next()?, cells.next()?);
            Some((name, Outcome { result, file, message: cells.next().unwrap_or_default() }))
        };
        Self(table.lines().skip(1).filter_map(read).collect())
    }

    pub fn table(&self) -> String {
        let mut lines: Vec<_> = self.0.iter().collect();
        lines.sort_by_key(|(name, outcome)| (&outcome.file, *name));
        let mut table = "result\tfile\tspec\tmessage\n".to_owned();
        for (name, Outcome { result, file, message }) in lines {
            let line = format!("{result}\t{file}\t{name}\t{message}");
            writeln!(table, "{}", line.trim_end()).unwrap();
        }
        table
    }

    /// What is new since the record, failures with their messages, and the sums.
    pub fn changes(&self, recorded: &Self, known: &[Known]) -> String {
        let mut text = String::new();
        for (name, outcome) in &self.0 {
            let before = recorded.0.get(name).map_or("not run", |recorded| &recorded.result);
            if before != outcome.result {
                writeln!(text, "{} (was: {before})  {name}", outcome.result).unwrap();
            } else if outcome.result == FAILED {
                writeln!(text, "still failed  {name}").unwrap();
            }
            match (outcome.result.as_str(), known::reason(known, name)) {
                (FAILED, Some(reason)) => writeln!(text, "    known: {reason}").unwrap(),
                (FAILED, None) => writeln!(text, "    {}", outcome.message).unwrap(),
                (PASSED, Some(_)) => writeln!(text, "passed, but is in known.tsv  {name}").unwrap(),
                _ => {}
            }
        }
        let [passed, failed, skipped] = self.counts(|_, _| true);
        writeln!(text, "{passed} of {} passed; {skipped} more skipped themselves", passed + failed).unwrap();
        text + &self.incompleteness()
    }

    fn incompleteness(&self) -> String {
        match self.not_reached() {
            0 => String::new(),
            count => format!("The run is incomplete: {count} more specs were not reached.\n\n"),
        }
    }

    /// The page with a summary of these results in place of its present one. `run` says how they came about.
    pub fn in_page(&self, page: &str, run: &str, known: &[Known], left_out: &LeftOut) -> String {
        let (before, rest) = page.split_once(BEGIN).expect("the page has the line that begins the results");
        let (_, after) = rest.split_once(END).expect("the page has the line that ends the results");
        format!("{before}{BEGIN}\n{run}\n\n{}{END}{after}", self.summary(known, left_out))
    }

    /// How many of some specs passed, failed and skipped themselves.
    fn counts(&self, is_meant: impl Fn(&str, &Outcome) -> bool) -> [usize; 3] {
        let count = |result| self.0.iter().filter(|(name, it)| it.result == result && is_meant(name, it)).count();
        [PASSED, FAILED, NOT_APPLICABLE].map(count)
    }

    /// The numbers by group, and the names of the specs that failed.
    fn summary(&self, known: &[Known], left_out: &LeftOut) -> String {
        let mut text =
            "| Specs in `test/e2e/` | Passed | Failed | Skipped at run time |\n|---|---|---|---|\n".to_owned();
        for group in self.0.values().map(Outcome::group).collect::<BTreeSet<_>>() {
            let [passed, failed, skipped] = self.counts(|_, outcome| outcome.group() == group);
            writeln!(text, "| `{group}` | {passed} | {failed} | {skipped} |").unwrap();
        }
        let [passed, failed, skipped] = self.counts(|_, _| true);
        writeln!(text, "| **all** | **{passed}** | **{failed}** | **{skipped}** |").unwrap();
        let [passed, failed, skipped] = self.counts(|name, _| name.contains("[Conformance]"));
        writeln!(text, "| conformance specs only | {passed} | {failed} | {skipped} |\n").unwrap();
        text.push_str(&self.incompleteness());
        if !left_out.is_empty() {
            let counts: Vec<_> = left_out.iter().map(|(cause, count)| format!("{count} that {cause}")).collect();
            writeln!(text, "[Excluded specs](../dev/conformance.md#excluded-specs): {}.\n", counts.join(", ")).unwrap();
        }
        let failed: Vec<_> = self.0.iter().filter(|(_, outcome)| outcome.result == FAILED).collect();
        if !failed.is_empty() {
            text.push_str("Failed:\n\n");
            for (name, _) in failed {
                let reason = known::reason(known, name).map(|reason| format!(": {reason}")).unwrap_or_default();
                writeln!(text, "- `{}`{reason}", name.replace('`', "'")).unwrap();
            }
            text.push('\n');
        }
        text
    }
}

fn specs(report: &Value) -> impl Iterator<Item = &Value> {
    let suites = report.as_array().into_iter().flatten();
    suites.flat_map(|suite| suite["SpecReports"].as_array().into_iter().flatten())
}

/// One that was not selected is "skipped", too, but gives no reason.
fn was_tried(spec: &Value) -> bool {
    let has_reason = spec["Failure"]["Message"].as_str().is_some_and(|message| !message.is_empty());
    spec["LeafNodeType"] == "It" && spec["State"] != "pending" && (spec["State"] != NOT_APPLICABLE || has_reason)
}

fn outcome(spec: &Value) -> (String, Outcome) {
    let containers = spec["ContainerHierarchyTexts"].as_array().into_iter().flatten();
    let words: Vec<&str> =
        containers.chain([&spec["LeafNodeText"]]).filter_map(Value::as_str).filter(|text| !text.is_empty()).collect();
    let place = spec["LeafNodeLocation"]["FileName"].as_str().unwrap_or_default();
    let file = place.split_once("test/e2e/").map_or(place, |(_, file)| file);
    let message = spec["Failure"]["Message"].as_str().unwrap_or_default();
    let outcome = Outcome::new(spec["State"].as_str().unwrap_or_default(), file, message);
    (words.join(" ").replace(['\t', '\n'], " "), outcome)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skipped_and_unreached_specs_do_not_count_as_passed() {
        let all_passed = |result: &str| Results::of_table(&format!("\npassed\tf\ta\n{result}\tf\tb")).all_passed();
        assert_eq!([PASSED, FAILED, NOT_APPLICABLE, NOT_REACHED].map(all_passed), [true, false, false, false]);
    }

    const REPORT: &str = r#"[{"SpecReports": [
        {"LeafNodeType": "BeforeSuite", "State": "passed", "LeafNodeText": ""},
        {"LeafNodeType": "It", "State": "skipped", "LeafNodeText": "rests"},
        {"LeafNodeType": "It", "State": "skipped", "LeafNodeText": "reboots", "Failure": {"Message": "no SSH"},
         "LeafNodeLocation": {"FileName": "/k8s/test/e2e/node/ssh.go"}},
        {"LeafNodeType": "It", "State": "passed", "ContainerHierarchyTexts": ["[sig-apps] Job"],
         "LeafNodeText": "runs [Conformance]", "LeafNodeLocation": {"FileName": "/k8s/test/e2e/apps/job.go"}},
        {"LeafNodeType": "It", "State": "timedout", "ContainerHierarchyTexts": ["[sig-node] Pods"],
         "LeafNodeText": "ends [Conformance]", "LeafNodeLocation": {"FileName": "/k8s/test/e2e/common/node/pods.go"},
         "Failure": {"Message": "timed\n out"}}]}]"#;

    fn results() -> Results {
        Results::of_report(&REPORT.parse().unwrap())
    }

    #[test]
    fn the_page_counts_what_did_not_run() {
        let mut planned = Results::of_dry_run(&REPORT.parse().unwrap());
        let left_out = planned.leave_out(&[Known { kind: Kind::Needs("ssh"), text: "reboots", reason: "" }]);
        let page = planned.summary(&[], &left_out);
        assert!(page.contains("| **0** | **0** | **0** |") && page.contains("2 more specs were not reached"));
        assert!(page.contains(": 1 that needed `ssh`."));
        let cut_off = REPORT.replace(r"timed\n out", "A suite timeout occurred");
        assert_eq!(Results::of_report(&cut_off.parse().unwrap()).not_reached(), 1);
        assert!(!results().summary(&[], &left_out).contains("incomplete"));
    }

    #[test]
    fn a_spec_fails_with_the_check_that_it_turns_on() {
        let results = Results::of_report(&serde_json::json!([{"SpecReports": [
            {"LeafNodeType": "It", "State": "passed", "LeafNodeText": "Invariants are on"},
            {"LeafNodeType": "It", "State": "passed", "LeafNodeText": "Jobs run"},
            {"LeafNodeType": "ReportAfterSuite", "State": "failed", "LeafNodeText": "Invariants"},
        ]}]));
        assert_eq!(results.0.values().map(|outcome| outcome.result.as_str()).collect::<Vec<_>>(), [FAILED, PASSED]);
    }

    #[test]
    fn a_suite_that_does_not_start_is_an_error() {
        let setup =
            serde_json::json!({"LeafNodeType": "BeforeSuite", "State": "failed", "Failure": {"Message": "no nodes"}});
        let error = Results::of_run(&serde_json::json!([{"SpecReports": [setup]}])).unwrap_err();
        assert!(error.to_string().contains("no nodes"));
        assert!(Results::of_run(&serde_json::json!([])).is_err());
    }

    #[test]
    fn a_report_becomes_a_table_that_reads_back() {
        let results = results();
        assert_eq!(
            results.table(),
            "result\tfile\tspec\tmessage\npassed\tapps/job.go\t[sig-apps] Job runs [Conformance]\n\
             failed\tcommon/node/pods.go\t[sig-node] Pods ends [Conformance]\ttimed out\n\
             skipped\tnode/ssh.go\treboots\tno SSH\n"
        );
        assert_eq!(Results::of_table(&results.table()), results);
    }

    #[test]
    fn changes_name_what_is_new_and_why_it_fails() {
        let recorded = Results::of_table("result\nfailed\tapps/job.go\t[sig-apps] Job runs [Conformance]\tno pods\n");
        assert_eq!(
            results().changes(&recorded, &[]),
            "passed (was: failed)  [sig-apps] Job runs [Conformance]\n\
             failed (was: not run)  [sig-node] Pods ends [Conformance]\n    timed out\n\
             skipped (was: not run)  reboots\n1 of 2 passed; 1 more skipped themselves\n"
        );
    }

    #[test]
    fn the_page_keeps_what_stands_around_its_results() {
        let known = [Known { kind: Kind::Fails, text: "Pods ends", reason: "too slow" }];
        let page = results().in_page(&format!("Before\n{BEGIN}old\n{END}After\n"), "One run.", &known, &LeftOut::new());
        assert!(page.starts_with("Before\n") && page.ends_with("After\n") && !page.contains("old"));
        assert!(page.contains("\nOne run.\n") && page.contains("| `apps` | 1 | 0 | 0 |\n| `common` | 0 | 1 | 0 |\n"));
        assert!(page.contains("| **all** | **1** | **1** | **1** |\n| conformance specs only | 1 | 1 | 0 |"));
        assert!(page.contains("- `[sig-node] Pods ends [Conformance]`: too slow\n"));
    }
}
