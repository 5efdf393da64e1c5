//! The JSON gateway: the same requests to real etcds and to this store, compared byte for byte.

use std::{
    io::{BufRead, BufReader},
    process::{Child, Command, Stdio},
};

use eventually::eventually;
use raft_store::{Engine, Member, Options};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::servers::{ETCDS, etcd, is_installed};

/// Requests in order; keys and values in base64.
const REQUESTS: &[(&str, &str)] = &[
    ("kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#),
    ("kv/put", r#"{"key":"Zm9v","value":"YmF6","prev_kv":true}"#),
    ("kv/range", r#"{"key":"Zm9v"}"#),
    ("kv/range", r#"{"key":"Zm9v"} and what follows"#),
    ("kv/range", r#"{"key":"Zm9v","unknown":[{}]}"#),
    ("kv/range", r#"{"key":"AA==","range_end":"AA==","sort_order":"DESCEND","sort_target":"KEY","count_only":true}"#),
    ("kv/range", r#"{"key":"AA==","rangeEnd":"AA==","limit":1,"sortOrder":1}"#),
    ("kv/range", r#"{"key":"bm9uZQ=="}"#),
    ("kv/range", "{}"),
    ("kv/range", ""),
    ("kv/range", "[]"),
    ("kv/range", r#"{"key":"#),
    ("kv/range", r#"{"key":5}"#),
    ("kv/range", r#"{"key":"***"}"#),
    ("kv/range", r#"{"key":"Zm9v","limit":"x"}"#),
    ("kv/range", r#"{"key":"Zm9v","sort_order":"UP"}"#),
    ("kv/range", r#"{"key":"Zm9v","revision":"99"}"#),
    (
        "kv/txn",
        r#"{"compare":[{"target":"VALUE","key":"Zm9v","value":"YmF6","result":"EQUAL"}],
            "success":[{"requestPut":{"key":"Zm9v","value":"MQ=="}},{"request_range":{"key":"Zm9v"}}]}"#,
    ),
    (
        "kv/txn",
        r#"{"compare":[{"target":"CREATE","key":"Zm9v","create_revision":"0"}],
            "failure":[{"request_delete_range":{"key":"Zm9v","prev_kv":true}}]}"#,
    ),
    ("kv/deleterange", r#"{"key":"Zm9v"}"#),
    ("lease/grant", r#"{"TTL":"600","ID":"77"}"#),
    ("lease/grant", r#"{"TTL":600,"ID":77}"#),
    ("kv/put", r#"{"key":"bA==","value":"YQ==","lease":"77"}"#),
    ("lease/timetolive", r#"{"ID":"77","keys":true}"#),
    ("kv/lease/timetolive", r#"{"ID":78}"#),
    ("lease/keepalive", r#"{"ID":"77"}{"ID":"78"}"#),
    ("lease/leases", "{}"),
    ("kv/lease/revoke", r#"{"ID":"77"}"#),
    ("lease/revoke", r#"{"ID":"77"}"#),
    ("kv/compaction", r#"{"revision":"3"}"#),
    ("kv/range", r#"{"key":"Zm9v","revision":"1"}"#),
    ("watch", r#"{"create_request":"#),
    ("maintenance/alarm", r#"{"action":"GET"}"#),
    ("maintenance/defragment", "{}"),
    ("none", "{}"),
    ("kv", "{}"),
];

fn curl(url: &str, flags: &[&str]) -> Command {
    let mut command = Command::new("curl");
    command.args(["--silent", "--show-error", "--no-buffer", "--noproxy", "*"]).args(flags).arg(url);
    command
}

/// A response: status code, content type and body.
fn posted(url: &str, path: &str, body: &str) -> String {
    let message = "\n%{http_code} %{content_type}";
    let output = curl(&format!("{url}{path}"), &["--data-binary", body, "--write-out", message]).output();
    let text = String::from_utf8(output.expect("run curl: install Debian's curl").stdout).unwrap();
    let text = ["cluster_id", "member_id", "raft_term"].into_iter().fold(text, blank);
    without_wording(if path.ends_with("timetolive") { blank(text, "TTL") } else { text })
}

/// Fields that differ between any two stores.
fn blank(text: String, name: &str) -> String {
    let start = format!("\"{name}\":\"");
    let mut parts = text.split(&start);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| text + &start + part.trim_start_matches(|letter: char| letter.is_ascii_digit()))
}

/// Error messages for invalid JSON come from the libraries.
fn without_wording(text: String) -> String {
    let error = text.lines().next().and_then(|line| serde_json::from_str::<Value>(line).ok());
    match error.as_ref().and_then(|error| error["error"].as_str()) {
        Some(words) if !words.starts_with("etcdserver: ") => {
            let written = serde_json::to_string(words).unwrap().replace('<', "\\u003c").replace('>', "\\u003e");
            text.replace(&written, "\"...\"")
        }
        _ => text,
    }
}

async fn ours(options: Options) -> (Member, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let member = Member::start(Options { engine: Engine::Memory, ..options }).await.unwrap();
    let serving = member.clone();
    tokio::spawn(async move { serving.serve(listener, None).await.unwrap() });
    (member, url)
}

#[tokio::test(flavor = "multi_thread")]
async fn json_answers_equal_those_of_a_newer_etcd() {
    if !is_installed(ETCDS[1]) {
        return;
    }
    let (etcd, _) = etcd(ETCDS[1]).await;
    let (member, url) = ours(Options::default()).await;
    for (path, body) in REQUESTS {
        for prefix in ["/v3/", "/v3beta/"] {
            let path = format!("{prefix}{path}");
            assert_eq!(posted(&url, &path, body), posted(&etcd.url, &path, body), "{path} {body}");
        }
    }
    let watches = [
        r#"{"create_request":{"key":"Zm9v","start_revision":"4"}}"#,
        r#"{"create_request":{"key":"bA==","start_revision":"5"}} {"create_request":{"key":"Zm9v","watch_id":"7"}}"#,
    ];
    for watch in watches {
        let [ours, theirs] = [&url, &etcd.url].map(|url| Watching::start(url, watch).lines(2));
        assert_eq!(ours, theirs, "{watch}");
    }
    member.shutdown().await.unwrap();
}

/// A watch over HTTP that ends with its test.
struct Watching {
    curl: Child,
    lines: std::io::Lines<BufReader<std::process::ChildStdout>>,
}

impl Watching {
    fn start(url: &str, body: &str) -> Watching {
        let mut command = curl(&format!("{url}/v3/watch"), &["--data-binary", body]);
        let mut curl = command.stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(curl.stdout.take().unwrap()).lines();
        Watching { curl, lines }
    }

    fn lines(&mut self, count: usize) -> Vec<String> {
        let lines = self.lines.by_ref().take(count).map(Result::unwrap);
        lines.map(|line| ["cluster_id", "member_id", "raft_term"].into_iter().fold(line, blank)).collect()
    }
}

impl Drop for Watching {
    fn drop(&mut self) {
        // The process may have ended already.
        let _ = self.curl.kill();
        let _ = self.curl.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_in_json_goes_on_until_its_client_or_the_member_ends() {
    let (member, url) = ours(Options::default()).await;
    let mut watching = Watching::start(&url, r#"{"create_request":{"key":"Zm9v"}}"#);
    assert!(watching.lines(1)[0].contains(r#""created":true"#));
    posted(&url, "/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#);
    assert!(watching.lines(1)[0].contains(r#""events":[{"kv":{"key":"Zm9v""#));
    let watchers = || {
        let metrics = curl(&format!("{url}/metrics"), &[]).output().unwrap().stdout;
        let metrics = String::from_utf8(metrics).unwrap();
        metrics.lines().find_map(|line| line.strip_prefix("etcd_debugging_mvcc_watcher_total ")).unwrap().to_owned()
    };
    let gone = Watching::start(&url, r#"{"create_request":{"key":"Zm9v"}}"#).lines(1);
    assert_eq!(gone.len(), 1);
    eventually("one watcher is left", async || watchers() == "1").await;

    member.shutdown().await.unwrap();
    let error = json!({ "error": {
        "grpc_code": 14,
        "http_code": 503,
        "message": "etcdserver: server stopped",
        "http_status": "Service Unavailable",
    } });
    assert_eq!(watching.lines(2), [error.to_string()]);
}

#[tokio::test(flavor = "multi_thread")]
async fn web_pages_are_refused_and_the_gateway_can_be_turned_off() {
    let (member, url) = ours(Options::default()).await;
    let put = r#"{"key":"Zm9v","value":"YmFy"}"#;
    let of_page = ["--header", "Origin: http://example.com", "--data-binary", put, "--write-out", "%{http_code}"];
    let refused = String::from_utf8(curl(&format!("{url}/v3/kv/put"), &of_page).output().unwrap().stdout).unwrap();
    assert!(refused.ends_with("403") && refused.contains("web pages"), "{refused}");
    assert!(posted(&url, "/v3alpha/kv/range", r#"{"key":"Zm9v"}"#).starts_with(r#"{"header":"#));
    member.shutdown().await.unwrap();

    let (member, url) = ours(Options { grpc_gateway: false, ..Options::default() }).await;
    assert!(posted(&url, "/v3/kv/put", put).contains("404 page not found"));
    member.shutdown().await.unwrap();
}
