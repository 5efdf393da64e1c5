//! The JUnit report of `run`.

use std::time::Duration;

pub struct Case {
    pub name: String,
    pub time: Duration,
    pub failure: Option<String>,
}

pub fn render(cases: &[Case]) -> String {
    let failures = cases.iter().filter(|case| case.failure.is_some()).count();
    let mut xml = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites>\n");
    xml += &format!("<testsuite name=\"cluster-in-vms\" tests=\"{}\" failures=\"{failures}\">\n", cases.len());
    for Case { name, time, failure } in cases {
        xml += &format!(
            r#"<testcase classname="cluster-in-vms" name="{}" time="{:.3}">"#,
            escape(name),
            time.as_secs_f64()
        );
        if let Some(failure) = failure.as_deref().map(escape) {
            xml += &format!(r#"<failure message="{}">{failure}</failure>"#, failure.lines().next().unwrap_or_default());
        }
        xml += "</testcase>\n";
    }
    xml + "</testsuite>\n</testsuites>\n"
}

/// Also drops control characters, which console logs contain and XML forbids.
fn escape(text: &str) -> String {
    let text = text.replace(|c| (c < ' ' && c != '\n' && c != '\t') || c == '\u{fffe}' || c == '\u{ffff}', "");
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_counted_and_escaped() {
        let case = |failure| Case { name: "a && \"b\"".into(), time: Duration::from_millis(1500), failure };
        let xml = render(&[case(None), case(Some("<\x1b>\nmore".into()))]);
        assert!(xml.contains(r#"tests="2" failures="1""#), "{xml}");
        assert!(xml.contains(r#"name="a &amp;&amp; &quot;b&quot;" time="1.500"></testcase>"#), "{xml}");
        assert!(xml.contains("<failure message=\"&lt;&gt;\">&lt;&gt;\nmore</failure>"), "{xml}");
    }
}
