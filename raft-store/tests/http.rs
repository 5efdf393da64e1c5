//! The HTTP endpoints: health, version and metrics.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use crate::test_cluster::TestCluster;
use eventually::eventually;
use process_runtime::tls::{Ca, Subject, Usage};
use proto::{
    etcdserverpb::{AlarmRequest, AlarmType, PutRequest, alarm_request::AlarmAction},
    forestay::raft::v1::{MembersRequest, raft_client::RaftClient},
};
use raft_store::{Engine, Member, Options};
use tokio::net::TcpListener;
use tonic::{Code, transport::Endpoint};
use tonic_health::pb::{HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient};

/// Status code, HTTP version, content type and body.
#[derive(Debug, PartialEq, Eq)]
struct Answer {
    code: u16,
    protocol: String,
    kind: String,
    text: String,
}

async fn curl(args: &[&str]) -> Answer {
    let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
    let asked = tokio::task::spawn_blocking(move || {
        Command::new("curl")
            .args(["--silent", "--show-error", "--max-time", "60", "--noproxy", "*"])
            .args(["--write-out", "\n%{http_code} %{http_version} %{content_type}"])
            .args(args)
            .stdin(Stdio::null())
            .output()
            .expect("run curl: install Debian's curl")
    });
    let output = asked.await.unwrap();
    let log = String::from_utf8(output.stdout).unwrap();
    let (text, about) = log.rsplit_once('\n').unwrap();
    let mut about = about.splitn(3, ' ').map(str::to_owned);
    let (code, protocol) = (about.next().unwrap().parse().unwrap(), about.next().unwrap());
    Answer { code, protocol, kind: about.next().unwrap_or_default(), text: text.to_owned() }
}

async fn get(endpoint: &str, path: &str) -> (u16, String) {
    let Answer { code, text, .. } = curl(&[&format!("http://{endpoint}{path}")]).await;
    (code, text)
}

async fn store() -> (Member, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = listener.local_addr().unwrap().to_string();
    let member = Member::start(Options { engine: Engine::Memory, ..Options::default() }).await.unwrap();
    let serving = member.clone();
    tokio::spawn(async move { serving.serve(listener, None).await.unwrap() });
    (member, endpoint)
}

#[tokio::test(flavor = "multi_thread")]
async fn probes_are_answered_as_by_etcd_over_both_versions_of_http() {
    let (member, endpoint) = store().await;
    let url = format!("http://{endpoint}/health");
    for (flag, protocol) in [("--http1.1", "1.1"), ("--http2-prior-knowledge", "2")] {
        let answer = curl(&[flag, &url]).await;
        assert_eq!((answer.code, answer.protocol.as_str()), (200, protocol));
        assert_eq!(answer.text, r#"{"health":"true","reason":""}"#);
    }
    assert_eq!(get(&endpoint, "/livez").await, (200, "ok\n".to_owned()));
    assert_eq!(get(&endpoint, "/livez?verbose").await, (200, "[+]serializable_read ok\nok\n".to_owned()));
    let every = "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n[+]non_learner ok\nok\n";
    assert_eq!(get(&endpoint, "/readyz?verbose").await, (200, every.to_owned()));
    let some = get(&endpoint, "/readyz?verbose&exclude=linearizable_read&exclude=non_learner").await;
    assert_eq!(some, (200, "[+]data_corruption ok\n[+]serializable_read ok\nok\n".to_owned()));
    let one = get(&endpoint, "/readyz/linearizable_read?verbose").await;
    assert_eq!(one, (200, "[+]linearizable_read ok\nok\n".to_owned()));
    let version = curl(&[&format!("http://{endpoint}/version")]).await;
    assert_eq!(version.kind, "application/json");
    assert_eq!(version.text, r#"{"etcdserver":"3.6.0","etcdcluster":"3.6.0","storage":"3.6.0"}"#);
    for path in ["/", "/nothing", "/readyz/nothing", "/livez/linearizable_read", "/v2/keys"] {
        assert_eq!(get(&endpoint, path).await, (404, "404 page not found\n".to_owned()), "{path}");
    }
    assert_eq!(curl(&["--request", "POST", &url]).await.code, 405);
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_that_is_not_served_is_named_to_grpc_clients() {
    let (member, endpoint) = store().await;
    let channel = Endpoint::from_shared(format!("http://{endpoint}")).unwrap().connect_lazy();
    // The peer service is not available to clients.
    let refused = RaftClient::new(channel).members(MembersRequest::default()).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::Unimplemented, "unknown service forestay.raft.v1.Raft"));
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alarm_makes_the_store_unhealthy_unless_it_is_excluded() {
    let (member, endpoint) = store().await;
    let raise = |alarm: AlarmType| AlarmRequest {
        action: AlarmAction::Activate as i32,
        member_id: member.member_id(),
        alarm: alarm as i32,
    };
    member.alarm(raise(AlarmType::Nospace)).await.unwrap();
    let full = r#"{"health":"false","reason":"ALARM NOSPACE"}"#;
    assert_eq!(get(&endpoint, "/health").await, (503, format!("{full}\n")));
    assert_eq!(get(&endpoint, "/health?exclude=NOSPACE").await.0, 200);
    assert_eq!(get(&endpoint, "/readyz").await.0, 200, "what is there can be read");
    member.alarm(raise(AlarmType::Corrupt)).await.unwrap();
    assert!(get(&endpoint, "/health?exclude=NOSPACE").await.1.contains("ALARM CORRUPT"));
    let (code, message) = get(&endpoint, "/readyz/data_corruption").await;
    assert_eq!((code, message.trim_end()), (503, "[-]data_corruption failed: alarm activated: CORRUPT"));
    member.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_without_a_quorum_is_alive_and_not_ready() {
    let mut cluster = TestCluster::started().await;
    cluster.put(1, "k", "1").await.unwrap();
    cluster.kill(2);
    cluster.kill(3);
    let endpoint = cluster.endpoint(1);
    // Until then, a health check would wait for its read to time out.
    eventually("the member has no leader", async || cluster.status(1).await.is_ok_and(|status| status.leader == 0))
        .await;
    eventually("the member knows that it is alone", async || {
        get(&endpoint, "/health").await == (503, "{\"health\":\"false\",\"reason\":\"RAFT NO LEADER\"}\n".to_owned())
    })
    .await;
    assert_eq!(get(&endpoint, "/health?serializable=true").await.0, 200);
    assert_eq!(get(&endpoint, "/livez").await.0, 200);
    let (code, message) = get(&endpoint, "/readyz").await;
    assert!(code == 503 && message.contains("[-]linearizable_read failed: etcdserver: "), "{code} {message}");
    assert!(message.contains("[+]serializable_read ok\n"), "{message}");
    assert_eq!(value(&metrics(&endpoint).await, "etcd_server_has_leader"), 0.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn grpc_health_says_whether_a_member_serves() {
    let (member, endpoint) = store().await;
    let mut health = HealthClient::new(Endpoint::from_shared(format!("http://{endpoint}")).unwrap().connect_lazy());
    let mut ask = async |service: &str| {
        let asked = health.check(HealthCheckRequest { service: service.to_owned() }).await;
        asked.map(|answer| answer.into_inner().status()).map_err(|status| status.code())
    };
    for service in ["", "etcdserverpb.KV"] {
        assert_eq!(ask(service).await, Ok(ServingStatus::Serving));
    }
    assert_eq!(ask("nothing").await, Err(Code::NotFound));
    let alarm = |action: AlarmAction| AlarmRequest {
        action: action as i32,
        member_id: member.member_id(),
        alarm: AlarmType::Corrupt as i32,
    };
    member.alarm(alarm(AlarmAction::Activate)).await.unwrap();
    eventually("it serves nobody", async || ask("").await == Ok(ServingStatus::NotServing)).await;
    member.alarm(alarm(AlarmAction::Deactivate)).await.unwrap();
    eventually("it serves again", async || ask("").await == Ok(ServingStatus::Serving)).await;
    member.shutdown().await.unwrap();
}

/// Samples by name and labels.
type Samples = BTreeMap<String, f64>;

fn value(samples: &Samples, series: &str) -> f64 {
    *samples.get(series).unwrap_or_else(|| panic!("{series} is missing in {samples:#?}"))
}

/// Parses the text format as strictly as Prometheus' lint: each metric family once, with help and type before its
/// samples; no duplicate samples; histogram buckets in order, the last one equal to the count.
fn read_strictly(text: &str) -> Samples {
    assert!(text.ends_with('\n'));
    let (mut families, mut samples) = (BTreeSet::new(), Samples::new());
    let (mut family, mut kind, mut bucket) = (String::new(), String::new(), 0.0);
    for line in text.lines() {
        if let Some(help) = line.strip_prefix("# HELP ") {
            family = help.split_once(' ').expect("a help text").0.to_owned();
            assert!(families.insert(family.clone()), "{family} comes twice");
            continue;
        }
        if let Some(message) = line.strip_prefix("# TYPE ") {
            let (name, message) = message.split_once(' ').unwrap();
            assert_eq!(name, family);
            assert!(["counter", "gauge", "histogram"].contains(&message), "{line}");
            (kind, bucket) = (message.to_owned(), 0.0);
            continue;
        }
        let (series, number) = line.rsplit_once(' ').unwrap();
        let number: f64 = number.parse().unwrap();
        let name = series.split('{').next().unwrap();
        assert!(name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_'), "{line}");
        match name.strip_prefix(&family) {
            Some("") if kind != "histogram" => {}
            Some("_bucket") if kind == "histogram" => {
                // Buckets start again with the next label set.
                bucket = if series.contains(&format!("le=\"{}\"", first_bound(&family))) { 0.0 } else { bucket };
                assert!(number >= bucket, "{line} is less than the bucket before");
                bucket = number;
            }
            Some("_count") if kind == "histogram" => assert_eq!(number, bucket, "{line}"),
            Some("_sum") if kind == "histogram" => {}
            _ => panic!("{line} stands below {family} ({kind})"),
        }
        assert!(samples.insert(series.to_owned(), number).is_none(), "{series} comes twice");
    }
    samples
}

fn first_bound(family: &str) -> &'static str {
    if family.starts_with("etcd_network_peer") { "0.0001" } else { "0.001" }
}

async fn metrics(endpoint: &str) -> Samples {
    let answer = curl(&[&format!("http://{endpoint}/metrics")]).await;
    assert_eq!((answer.code, answer.kind.as_str()), (200, "text/plain; version=0.0.4"));
    read_strictly(&answer.text)
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_count_what_etcds_dashboards_and_alerts_look_at() {
    let cluster = TestCluster::started().await;
    let leader = cluster.leader().await;
    for number in 0..20 {
        cluster.put(leader, &format!("k{}", number % 10), "1").await.unwrap();
    }
    assert!(cluster.get(leader, "").await.is_err(), "etcd refuses a read without a key");
    let message = metrics(&cluster.endpoint(leader)).await;
    let of = |series: &str| value(&message, series);
    let call = |what: &str, method: &str| {
        format!("{what}grpc_method=\"{method}\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"}}")
    };
    assert_eq!(of(&call("grpc_server_started_total{", "Put")), 20.0);
    assert_eq!(of(&call("grpc_server_handled_total{grpc_code=\"OK\",", "Put")), 20.0);
    assert_eq!(of(&call("grpc_server_handled_total{grpc_code=\"InvalidArgument\",", "Range")), 1.0);
    assert_eq!((of("etcd_server_has_leader"), of("etcd_server_is_leader")), (1.0, 1.0));
    assert!(of("etcd_server_leader_changes_seen_total") >= 1.0);
    assert_eq!(of("etcd_server_proposals_failed_total"), 0.0);
    assert_eq!(of("etcd_server_proposals_pending"), 0.0);
    let applied = of("etcd_server_proposals_applied_total");
    assert!(applied >= 20.0 && of("etcd_server_proposals_committed_total") >= applied);
    // One fsync of the log per put, since they were sent one by one.
    assert!(of("etcd_disk_wal_fsync_duration_seconds_count") >= 20.0);
    assert!(of("etcd_disk_backend_commit_duration_seconds_count") >= 20.0);
    assert_eq!(of("etcd_debugging_mvcc_keys_total"), 10.0);
    assert_eq!(of("etcd_debugging_mvcc_current_revision"), 21.0);
    assert_eq!(of("etcd_server_quota_backend_bytes"), (8u64 << 30) as f64);
    for some in [
        "etcd_mvcc_db_total_size_in_bytes",
        "etcd_network_client_grpc_received_bytes_total",
        "etcd_network_client_grpc_sent_bytes_total",
        "etcd_network_peer_received_bytes_total",
        "etcd_network_peer_sent_bytes_total",
        "process_open_fds",
        "process_resident_memory_bytes",
    ] {
        assert!(of(some) > 0.0, "{some}");
    }
    // In whole seconds: it has not used one yet.
    assert!(message.contains_key("process_cpu_seconds_total"));
    let follower = cluster.followers().await[0];
    assert_eq!(value(&metrics(&cluster.endpoint(follower)).await, "etcd_server_is_leader"), 0.0);

    // Updated since the first request.
    cluster.put(leader, "new", "1").await.unwrap();
    assert_eq!(value(&metrics(&cluster.endpoint(leader)).await, "etcd_debugging_mvcc_keys_total"), 11.0);
    eventually("the way to both other members is measured", async || {
        let message = metrics(&cluster.endpoint(leader)).await;
        message.keys().filter(|series| series.starts_with("etcd_network_peer_round_trip_time_seconds_count")).count()
            == 2
    })
    .await;
}

fn write_identity(dir: &Path, ca: &Ca, subject: &Subject) -> (String, String) {
    let identity = ca.issue(subject, Duration::from_secs(3_600)).unwrap();
    let path = |kind: &str| dir.join(format!("{}.{kind}", subject.common_name)).display().to_string();
    std::fs::write(path("crt"), &identity.cert_pem).unwrap();
    std::fs::write(path("key"), &identity.key_pem).unwrap();
    (path("crt"), path("key"))
}

#[tokio::test(flavor = "multi_thread")]
async fn probes_without_a_certificate_have_an_address_of_their_own() {
    let mut cluster = TestCluster::new();
    let dir = cluster.dir.path().to_owned();
    let ca = Ca::create("clients").unwrap();
    let authority = dir.join("ca.crt").display().to_string();
    std::fs::write(&authority, ca.cert_pem()).unwrap();
    let server = Subject { usage: Usage::Both, ..Subject::server("server", ["127.0.0.1"]) };
    let (server_cert, server_key) = write_identity(&dir, &ca, &server);
    let (cert, key) = write_identity(&dir, &ca, &Subject::client("probe", &[]));
    let open = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let endpoint = cluster.endpoint(1);
    cluster.start_as(
        1,
        &[
            format!("--listen-client-urls=https://{endpoint}"),
            format!("--listen-metrics-urls=http://{open}"),
            format!("--cert-file={server_cert}"),
            format!("--key-file={server_key}"),
            format!("--trusted-ca-file={authority}"),
            format!("--initial-cluster=n1={}", cluster.peer_url(1)),
        ],
    );
    let open = open.to_string();
    eventually("it is healthy", async || get(&open, "/health").await.0 == 200).await;
    assert_eq!(value(&metrics(&open).await, "etcd_server_has_leader"), 1.0);

    let url = format!("https://{endpoint}/health");
    for (flag, protocol) in [("--http1.1", "1.1"), ("--http2", "2")] {
        let answer = curl(&[flag, "--cacert", &authority, "--cert", &cert, "--key", &key, &url]).await;
        assert_eq!((answer.code, answer.protocol.as_str()), (200, protocol));
    }
    assert_eq!(curl(&["--cacert", &authority, &url]).await.code, 0, "somebody without a certificate was let in");

    // Stored data is not available there.
    let channel = Endpoint::from_shared(format!("http://{open}")).unwrap().connect_lazy();
    let mut kv = proto::etcdserverpb::kv_client::KvClient::new(channel);
    let put = PutRequest { key: "k".into(), ..PutRequest::default() };
    assert_eq!(kv.put(put).await.unwrap_err().code(), Code::Unimplemented);
}
