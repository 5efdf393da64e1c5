//! Authentication where a single etcd is no measure: several members, certificates, the gateway, older builds.

use std::{
    io::{BufRead, BufReader},
    process::{Child, Command, Stdio},
    time::Duration,
};

use eventually::eventually;
use process_runtime::tls::{Ca, Subject};
use serde_json::json;
use tonic::Code;

use crate::test_cluster::{
    TestCluster,
    calls::{Client, b, methods},
    free_ports,
};

async fn with_users() -> TestCluster {
    let cluster = TestCluster::started_with(&["--bcrypt-cost=4"]).await;
    cluster.wait_until_published().await;
    anonymous(&cluster, 1).enable_auth().await;
    cluster
}

fn anonymous(cluster: &TestCluster, number: usize) -> Client {
    Client(cluster.channel(number), None)
}

/// The number of the leader, which only a user may ask for.
async fn leader(cluster: &TestCluster, user: &Client) -> usize {
    let at = |number: usize| Client(cluster.channel(number), user.1.clone());
    let id = user.must("Status", json!({})).await["leader"].take();
    let members = at(1).must("MemberList", json!({})).await["members"].take();
    let leader = members.as_array().unwrap().iter().find(|member| member["ID"] == id).unwrap();
    leader["name"].as_str().unwrap()[1..].parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_method_answers_a_client_without_a_token() {
    let cluster = with_users().await;
    let client = anonymous(&cluster, 1);
    for method in methods().iter().filter(|method| method.name() != "Authenticate") {
        let request = match method.name() {
            "Range" | "RangeStream" | "Put" | "DeleteRange" | "Unlock" => json!({"key": b("k")}),
            "Watch" => json!({"create_request": {"key": b("k")}}),
            "Proclaim" | "Resign" => json!({"leader": {"key": b("k"), "lease": 1}}),
            _ => json!({}),
        };
        let answer = client.show(method.name(), request).await;
        assert!(answer.contains("etcdserver: user name is empty"), "{}: {answer}", method.name());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_holds_on_every_member_until_it_is_revoked_and_leases_still_expire() {
    let mut cluster = with_users().await;
    let ann = anonymous(&cluster, 1).log_in("ann", "ann").await.unwrap();
    let lost = leader(&cluster, &ann).await;
    cluster.kill(lost);
    let left: Vec<Client> =
        cluster.members.keys().map(|number| Client(cluster.channel(*number), ann.1.clone())).collect();
    let put = json!({"key": b("a/k")});
    for client in &left {
        eventually("a write is taken", async || client.call("Put", put.clone()).await.is_ok()).await;
    }
    left[0].must("LeaseGrant", json!({"ID": 1, "TTL": 2})).await;
    left[0].must("Put", json!({"key": b("a/k"), "lease": 1})).await;
    eventually("the lease expires", async || left[1].must("Range", put.clone()).await.get("kvs").is_none()).await;

    let root = Client(left[0].0.clone(), None).log_in("root", "root").await.unwrap();
    root.must("UserChangePassword", json!({"name": "ann", "password": "a secret of ann"})).await;
    for method in ["Range", "Put"] {
        assert_eq!(left[1].call(method, put.clone()).await.unwrap_err().code(), Code::Unauthenticated);
    }
    let token = root.1.unwrap();
    let mut grep = Command::new("grep");
    grep.args(["-rl", "-e", "a secret of ann", "-e", token.split('.').next().unwrap()]).arg(cluster.dir.path());
    assert_eq!(String::from_utf8(grep.output().unwrap().stdout).unwrap(), "", "files with a password or a token");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_first_user_or_role_ends_the_way_back_to_an_older_build() {
    let mut cluster = TestCluster::with(&["--finalize-upgrade-after=0", "--bcrypt-cost=4"]);
    cluster.start(1);
    cluster.start(2);
    cluster.start_as(3, &["--machine-version-max=2".to_owned()]);
    cluster.wait_until_published().await;
    let (client, add) = (anonymous(&cluster, 1), json!({"name": "r"}));
    assert!(client.show("RoleAdd", add.clone()).await.contains("this request requires state machine version 3"));
    for flags in [vec![], vec!["--machine-version-max=2".to_owned()], vec![]] {
        cluster.stop(3).await;
        cluster.start_as(3, &flags);
        cluster.leader().await;
        client.must("AuthDisable", json!({})).await;
        client.call("UserDelete", add.clone()).await.unwrap_err();
        cluster.wait_until_consistent().await;
    }
    eventually("the role is added", async || client.call("RoleAdd", add.clone()).await.is_ok()).await;
    assert_eq!(anonymous(&cluster, 3).must("RoleList", json!({})).await["roles"], json!(["r"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_ends_when_its_permission_is_revoked() {
    let cluster = with_users().await;
    let root = anonymous(&cluster, 1).log_in("root", "root").await.unwrap();
    let keys = json!({"permType": "READ", "key": b("a/"), "range_end": b("a0")});
    for (name, method, request) in [
        ("u1", "UserDelete", json!({"name": "u1"})),
        ("u2", "UserRevokeRole", json!({"name": "u2", "role": "u2"})),
        ("u3", "RoleDelete", json!({"role": "u3"})),
        ("u4", "RoleRevokePermission", json!({"role": "u4", "key": b("a/"), "range_end": b("a0")})),
        ("u5", "UserChangePassword", json!({"name": "u5", "password": "new"})),
    ] {
        root.must("RoleAdd", json!({"name": name})).await;
        root.must("RoleGrantPermission", json!({"name": name, "perm": keys})).await;
        root.must("UserAdd", json!({"name": name, "password": name})).await;
        root.must("UserGrantRole", json!({"user": name, "role": name})).await;
        let user = anonymous(&cluster, 2).log_in(name, name).await.unwrap();
        let mut watch = user.stream("Watch", json!({"create_request": {"key": b("a/k")}})).await.unwrap();
        assert_eq!(watch.message().await.unwrap().unwrap()["created"], true);

        root.must("RoleAdd", json!({"name": format!("unrelated-{name}")})).await;
        root.must("Put", json!({"key": b("a/k")})).await;
        assert!(watch.message().await.unwrap().unwrap()["events"].is_array(), "{method}");
        let mut observer = user.stream("Observe", json!({"name": b("a")})).await.unwrap();
        observer.message().await.unwrap().unwrap();

        root.must(method, request).await;
        root.must("Put", json!({"key": b("a/k")})).await;
        let last = watch.message().await.unwrap().unwrap();
        assert!(last["canceled"] == true && last["events"].is_null(), "{method}: {last}");
        observer.message().await.unwrap_err();
    }
}

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn etcdctl(endpoints: &str, line: &str) -> Command {
    let mut command = Command::new("etcdctl");
    command
        .env("ETCDCTL_API", "3")
        .args(crate::etcdctl::TIMEOUT_FLAGS)
        .args(["--endpoints", endpoints])
        .args(line.split(' '))
        .stdin(Stdio::null());
    command
}

fn said(mut command: Command) -> String {
    let output = command.output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn etcdctl_manages_users_and_holds_locks_and_elections_through_a_change_of_leader() {
    let mut cluster = TestCluster::started_with(&["--bcrypt-cost=4"]).await;
    cluster.wait_until_published().await;
    let (lost, followers) = (cluster.leader().await, cluster.followers().await);
    let endpoints = followers.iter().map(|number| cluster.endpoint(*number)).collect::<Vec<_>>().join(",");
    for (line, expected) in [
        ("user add root:r", "User root created"),
        ("user add ann:a", "User ann created"),
        ("role add jobs", "Role jobs created"),
        ("role grant-permission jobs readwrite jobs/ --prefix", "Role jobs updated"),
        ("user grant-role ann jobs", "Role jobs is granted to user ann"),
        ("auth enable", "Authentication Enabled"),
        ("--user=ann:a put other 1", "permission denied"),
    ] {
        let said = said(etcdctl(&endpoints, line));
        assert!(said.contains(expected), "{line}: {said}");
    }
    let start = |line: &str| {
        Running(etcdctl(&endpoints, &format!("--user=ann:a {line}")).stdout(Stdio::piped()).spawn().unwrap())
    };
    let first_line =
        |running: &mut Running| BufReader::new(running.0.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
    let mut holders = ["lock jobs/l", "elect jobs/e first"].map(start);
    let held = holders.each_mut().map(first_line);
    let mut waiters = ["lock jobs/l", "elect jobs/e second"].map(start);
    let ann = anonymous(&cluster, followers[0]).log_in("ann", "a").await.unwrap();
    let all = json!({"key": b("jobs/"), "range_end": b("jobs0")});
    let has_four = async || ann.call("Range", all.clone()).await.is_ok_and(|found| found["count"] == "4");
    eventually("both wait", has_four).await;
    cluster.kill(lost);
    eventually("a new leader has all four keys", has_four).await;
    for ((holder, waiter), held) in holders.iter().zip(&mut waiters).zip(held) {
        assert!(Command::new("kill").arg(holder.0.id().to_string()).status().unwrap().success());
        assert_ne!(first_line(waiter), held);
        assert!(ann.must("Range", json!({"key": b(&held)})).await.get("kvs").is_none());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn over_tls_a_client_is_its_certificate_or_needs_a_password() {
    let mut cluster = TestCluster::new();
    let (ca, dir) = (Ca::create("clients").unwrap(), cluster.dir.path().display().to_string());
    std::fs::write(format!("{dir}/ca.crt"), ca.cert_pem()).unwrap();
    for subject in [Subject::server("server", ["127.0.0.1"]), Subject::client("ann", &[])] {
        let identity = ca.issue(&subject, Duration::from_secs(3_600)).unwrap();
        std::fs::write(format!("{dir}/{}.crt", subject.common_name), identity.cert_pem).unwrap();
        std::fs::write(format!("{dir}/{}.key", subject.common_name), identity.key_pem).unwrap();
    }
    let url = format!("https://127.0.0.1:{}", free_ports(1)[0]);
    let start = async |cluster: &mut TestCluster, more: &[&str]| {
        let flags = [
            format!("--listen-client-urls=http://{},{url}", cluster.endpoint(1)),
            format!("--cert-file={dir}/server.crt"),
            format!("--key-file={dir}/server.key"),
            format!("--initial-cluster=n1={}", cluster.peer_url(1)),
        ];
        cluster.start_as(1, &flags.into_iter().chain(more.iter().map(|flag| (*flag).to_owned())).collect::<Vec<_>>());
        let client = anonymous(cluster, 1);
        eventually("it answers", async || client.show("Range", json!({})).await.contains("etcdserver")).await;
    };
    let put = |flags: &str, key: &str| said(etcdctl(&url, &format!("--cacert={dir}/ca.crt {flags} put {key} 1")));
    let post = |headers: &[&str]| {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--noproxy", "*", "--cacert", &format!("{dir}/ca.crt"), "-d", r#"{"key":"YS9r"}"#]);
        curl.args(headers).arg(format!("{url}/v3/kv/range"));
        said(curl)
    };
    start(&mut cluster, &[]).await;
    for answer in [put("--debug=false", "a/k"), post(&[])] {
        assert!(answer.contains("served only while authentication is enabled"), "{answer}");
    }
    anonymous(&cluster, 1).enable_auth().await;
    assert_eq!(put("--user=ann:ann", "a/k"), "OK\n");
    let token = anonymous(&cluster, 1).log_in("ann", "ann").await.unwrap().1.unwrap();
    assert!(post(&["-H", &format!("Authorization: {token}")]).contains(r#""count":"1""#));
    assert!(post(&[]).contains("user name is empty"));

    let (trust, certificate) =
        (format!("--trusted-ca-file={dir}/ca.crt"), format!("--cert={dir}/ann.crt --key={dir}/ann.key"));
    cluster.stop(1).await;
    start(&mut cluster, &[&trust]).await;
    assert!(put(&certificate, "a/k").contains("user name is empty"));
    cluster.stop(1).await;
    start(&mut cluster, &[&trust, "--client-cert-auth"]).await;
    assert_eq!(put(&certificate, "a/k"), "OK\n");
    assert!(put(&certificate, "b").contains("permission denied"));
}

#[tokio::test(flavor = "multi_thread")]
async fn root_can_log_in_to_disarm_an_alarm_that_stops_every_member() {
    let cluster = with_users().await;
    let log_in = async || anonymous(&cluster, 1).log_in("root", "root").await.unwrap();
    let alarm = |action: &str| json!({"action": action, "alarm": "CORRUPT"});
    log_in().await.must("Alarm", alarm("ACTIVATE")).await;
    let (root, put) = (log_in().await, json!({"key": b("k")}));
    assert!(root.show("Put", put.clone()).await.contains("corrupt cluster"));
    root.must("Alarm", alarm("DEACTIVATE")).await;
    root.must("Put", put).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_has_not_caught_up_serves_no_keys() {
    let mut cluster = TestCluster::new();
    cluster.start_as(1, &[format!("--initial-cluster=n1={}", cluster.peer_url(1))]);
    cluster.leader().await;
    anonymous(&cluster, 1).must("MemberAdd", json!({"peerURLs": [cluster.peer_url(2)]})).await;
    let flags = [
        format!("--initial-cluster=n1={},n2={}", cluster.peer_url(1), cluster.peer_url(2)),
        "--initial-cluster-state=existing".to_owned(),
        // Where the leader does not look for it.
        format!("--listen-peer-urls={}", cluster.peer_url(3)),
    ];
    cluster.start_as(2, &flags);
    let late = anonymous(&cluster, 2);
    eventually("it tells its status", async || late.call("Status", json!({})).await.is_ok()).await;
    let read = late.call("Range", json!({"key": b("k"), "serializable": true})).await;
    assert_eq!(read.unwrap_err().code(), Code::Unavailable);
}
