//! Formats news for a receiver. Pure.

use jiff::Timestamp;
use serde_json::{Value, json};

use crate::{
    config::Format,
    tracker::{Incident, News},
};

/// Slack limits a section to 3,000 characters, and ntfy turns more than 4,096 bytes into an attachment.
const TEXT_BYTES_MAX: usize = 2800;

pub struct Message {
    pub headers: Vec<(&'static str, String)>,
    pub body: String,
}

/// Empty news makes a test message.
pub fn render(format: Format, cluster: &str, news: &News, now: i64) -> Message {
    let problems = |count: usize| if count == 1 { "problem" } else { "problems" };
    let title = match (news.problems.len(), news.resolved.len()) {
        (0, 0) => format!("{cluster}: test message"),
        (new, 0) => format!("{cluster}: {new} new {}", problems(new)),
        (0, resolved) => format!("{cluster}: {resolved} {} resolved", problems(resolved)),
        (new, resolved) => format!("{cluster}: {new} new {}, {resolved} resolved", problems(new)),
    };
    let body = match format {
        Format::Json => json!({
            "cluster": cluster,
            "time": time(now),
            "title": title,
            "text": text(news, str::to_owned),
            "problems": news.problems.iter().map(describe).collect::<Value>(),
            "resolved": news.resolved.iter().map(describe).collect::<Value>(),
        }),
        Format::Slack => {
            let block = |kind: &str, text: &str| json!({"type": kind, "text": {"type": "plain_text", "text": text, "emoji": false}});
            let title = escape_for_slack(&title);
            json!({"text": title, "blocks": [block("header", &title), block("section", &text(news, escape_for_slack))]})
        }
        Format::Ntfy => {
            let priority = if news.problems.iter().any(|new| new.finding.is_error) { "high" } else { "default" };
            let tag = if news.problems.is_empty() { "white_check_mark" } else { "warning" };
            let headers = [
                ("content-type", "text/plain; charset=utf-8"),
                ("title", title.as_str()),
                ("priority", priority),
                ("tags", tag),
            ];
            return Message {
                headers: headers.map(|(name, value)| (name, value.to_owned())).into(),
                body: text(news, str::to_owned),
            };
        }
    };
    Message { headers: vec![("content-type", "application/json".to_owned())], body: body.to_string() }
}

fn describe(Incident { finding, since }: &Incident) -> Value {
    json!({
        "id": finding.id,
        "severity": if finding.is_error { "error" } else { "warning" },
        "namespace": finding.namespace,
        "object": finding.object,
        "cause": finding.cause,
        "remedy": finding.remedy,
        "since": time(*since),
    })
}

fn text(news: &News, escape: fn(&str) -> String) -> String {
    let new = news.problems.iter().map(|Incident { finding, .. }| {
        let severity = if finding.is_error { "ERROR" } else { "WARNING" };
        let remedy = if finding.remedy.is_empty() { String::new() } else { format!("\nRemedy: {}", finding.remedy) };
        format!("{severity} {}: {}{remedy}", finding.subject(), finding.cause)
    });
    let resolved =
        news.resolved.iter().map(|gone| format!("RESOLVED {}: {}", gone.finding.subject(), gone.finding.cause));
    let (mut paragraphs, mut bytes, mut omitted) = (Vec::new(), 0, 0);
    for paragraph in new.chain(resolved).map(|paragraph| escape(&paragraph)) {
        if bytes + paragraph.len() > TEXT_BYTES_MAX {
            omitted += 1;
        } else {
            bytes += paragraph.len() + 2;
            paragraphs.push(paragraph);
        }
    }
    if omitted > 0 {
        paragraphs.push(format!("{omitted} more are not shown. To list all open problems, run: stay notify status"));
    }
    if paragraphs.is_empty() {
        "Notifications from this cluster are working.".to_owned()
    } else {
        paragraphs.join("\n\n")
    }
}

/// Mentions and links are written in angle brackets.
fn escape_for_slack(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

fn time(seconds: i64) -> String {
    Timestamp::from_second(seconds).unwrap_or_default().to_string()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;
    use crate::findings::Finding;

    fn news(count: usize) -> News {
        let finding = Finding {
            object: "pod/a".into(),
            namespace: "b".into(),
            is_error: true,
            cause: "<!channel>".into(),
            ..Finding::default()
        };
        News { problems: vec![Incident { finding, since: 0 }; count], resolved: Vec::new() }
    }

    #[test]
    fn slack_message_cannot_mention_anyone() {
        let body: Value = serde_json::from_str(&render(Format::Slack, "prod", &news(1), 0).body).unwrap();
        expect![[r#"{"type":"plain_text","text":"ERROR pod/a in b: &lt;!channel&gt;","emoji":false}"#]]
            .assert_eq(&body["blocks"][1]["text"].to_string());
    }

    #[test]
    fn many_problems_make_one_short_message() {
        let Message { headers, body } = render(Format::Ntfy, "prod", &news(400), 0);
        assert!(headers.contains(&("title", "prod: 400 new problems".to_owned())));
        assert!(body.len() < 3000 && body.contains("more are not shown"), "{body}");
    }
}
