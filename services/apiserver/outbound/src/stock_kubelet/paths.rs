//! The URLs of the HTTPS API of Kubernetes' kubelet. Pure.

use std::fmt::Display;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use proto::forestay::node::v1::{Container, LogsRequest};
use spdy::command::Streams;

pub const SUMMARY: &str = "/stats/summary?only_cpu_and_memory=true";

fn encoded(text: &str) -> impl Display {
    utf8_percent_encode(text, NON_ALPHANUMERIC)
}

/// No path has the pod's uid: that of a static pod differs from its mirror's.
fn url(root: &str, segments: &[&String], query: impl IntoIterator<Item = (&'static str, String)>) -> String {
    let path: String = segments.iter().map(|segment| format!("/{}", encoded(segment))).collect();
    let query: Vec<String> = query.into_iter().map(|(name, value)| format!("{name}={}", encoded(&value))).collect();
    format!("/{root}{path}{}{}", if query.is_empty() { "" } else { "?" }, query.join("&"))
}

pub fn logs(request: &LogsRequest) -> String {
    let Container { namespace, pod, container, .. } = request.target.clone().unwrap_or_default();
    let switch = |is_on: bool| is_on.then(|| "true".to_owned());
    let number = |number: Option<i64>| number.map(|number| number.to_string());
    let options = [
        ("follow", switch(request.follow)),
        ("previous", switch(request.previous)),
        ("timestamps", switch(request.timestamps)),
        ("sinceSeconds", number(request.since_seconds)),
        ("sinceTime", request.since_time.map(|time| proto::time::format(time.seconds))),
        ("tailLines", number(request.tail_lines)),
        ("limitBytes", number(request.limit_bytes)),
    ];
    let query = options.into_iter().filter_map(|(name, value)| Some((name, value?)));
    url("containerLogs", &[&namespace, &pod, &container], query)
}

/// `root` is `exec` or `attach`.
pub fn command(root: &str, target: &Container, streams: Streams, command: &[String]) -> String {
    let switches =
        [("input", streams.stdin), ("output", streams.stdout), ("error", streams.stderr), ("tty", streams.tty)];
    let switches = switches.into_iter().filter(|(_, is_on)| *is_on).map(|(name, _)| (name, "1".to_owned()));
    let query = switches.chain(command.iter().map(|word| ("command", word.clone())));
    url(root, &[&target.namespace, &target.pod, &target.container], query)
}

pub fn port_forward(target: &Container) -> String {
    url("portForward", &[&target.namespace, &target.pod], [])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_of_a_user_stay_inside_their_parameter() {
        let target =
            Container { namespace: "a".into(), pod: "b/../c".into(), uid: String::new(), container: "d".into() };
        let streams = Streams { stdin: false, stdout: true, stderr: false, tty: false };
        assert_eq!(
            command("exec", &target, streams, &["x&tty=1\r\n".to_owned(), String::new()]),
            "/exec/a/b%2F%2E%2E%2Fc/d?output=1&command=x%26tty%3D1%0D%0A&command="
        );
    }
}
