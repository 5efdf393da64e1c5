//! The Auth service, and what it permits. `auth.txt` has the answers, which are also those of etcd 3.6.13, but for
//! a watch without an end: it checks only the first key of that.

use std::collections::BTreeMap;

use raft_store::{Engine, Options};
use serde_json::{Value, json};
use tonic::transport::Channel;

use super::servers::{etcd_in, etcds, serving};
use crate::test_cluster::calls::{Client, b, show};

/// The minor version of the first etcd that answers so, who asks, the method and the request. Older ones are not asked: a step
/// that they lack changes nothing.
type Step = (u32, &'static str, &'static str, Value);

fn grant(role: &str, kind: &str, key: &str, end: &str) -> Value {
    json!({"name": role, "perm": {"permType": kind, "key": b(key), "range_end": b(end)}})
}

fn range(key: &str, end: &str) -> Value {
    json!({"key": b(key), "range_end": b(end)})
}

fn log_in(name: &'static str, password: &str) -> Step {
    (4, name, "Authenticate", json!({"name": name, "password": password}))
}

fn before_enabling() -> Vec<Step> {
    let ask = |method, request| (4, "", method, request);
    vec![
        (5, "", "AuthStatus", json!({})),
        ask("AuthDisable", json!({})),
        ask("AuthEnable", json!({})),
        log_in("root", "r"),
        ask("UserAdd", json!({"name": "", "password": "x"})),
        ask("UserAdd", json!({"name": "root", "password": "r"})),
        ask("UserAdd", json!({"name": "root", "password": "again"})),
        (6, "", "UserAdd", json!({"name": "long", "password": "x".repeat(73)})),
        ask("AuthEnable", json!({})),
        ask("UserGrantRole", json!({"user": "root", "role": "none"})),
        ask("UserGrantRole", json!({"user": "none", "role": "root"})),
        ask("UserGrantRole", json!({"user": "root", "role": "root"})),
        ask("UserGrantRole", json!({"user": "root", "role": "root"})),
        ask("UserAdd", json!({"name": "ann", "password": "a"})),
        ask("UserAdd", json!({"name": "bob", "password": "b"})),
        ask("UserAdd", json!({"name": "robot", "options": {"no_password": true}})),
        ask("RoleAdd", json!({"name": ""})),
        ask("RoleAdd", json!({"name": "writer"})),
        ask("RoleAdd", json!({"name": "reader"})),
        ask("RoleAdd", json!({"name": "reader"})),
        ask("RoleGrantPermission", grant("none", "READ", "a", "")),
        (5, "", "RoleGrantPermission", json!({"name": "reader"})),
        (6, "", "RoleGrantPermission", grant("reader", "READ", "b", "a")),
        (6, "", "RoleGrantPermission", grant("reader", "READ", "", "\0")),
        ask("RoleGrantPermission", grant("reader", "READ", "x", "\0")),
        ask("RoleGrantPermission", grant("reader", "WRITE", "a", "c")),
        ask("RoleGrantPermission", grant("reader", "READ", "a", "c")),
        ask("RoleGrantPermission", grant("reader", "READ", "p", "")),
        ask("RoleGrantPermission", grant("writer", "READWRITE", "c", "e")),
        ask("RoleGrantPermission", grant("writer", "WRITE", "w", "")),
        ask("RoleGet", json!({"role": "reader"})),
        ask("RoleGet", json!({"role": "root"})),
        ask("UserGrantRole", json!({"user": "ann", "role": "writer"})),
        ask("UserGrantRole", json!({"user": "ann", "role": "reader"})),
        ask("UserList", json!({})),
        ask("RoleList", json!({})),
        ask("LeaseGrant", json!({"ID": 1, "TTL": 900})),
        ask("LeaseGrant", json!({"ID": 2, "TTL": 900})),
        ask("Put", json!({"key": b("m"), "lease": 1})),
        ask("AuthEnable", json!({})),
    ]
}

fn keys_and_leases() -> Vec<Step> {
    let ann = |since, method, request| (since, "ann", method, request);
    let put = |key: &str| json!({"key": b(key)});
    let then = |op: Value| json!({"success": [op]});
    let mut steps = vec![
        log_in("ann", "wrong"),
        log_in("none", "x"),
        log_in("robot", ""),
        log_in("ann", "a"),
        log_in("bob", "b"),
        log_in("root", "r"),
        (4, "", "Put", put("c")),
        (4, "", "Range", range("a", "")),
        (4, "", "UserList", json!({})),
        (4, "forger", "Range", range("a", "")),
        (4, "bob", "Range", range("a", "")),
        ann(4, "Put", json!({"key": b("w"), "prev_kv": true})),
        ann(4, "Put", json!({"key": b("c"), "lease": 1})),
        ann(4, "Put", json!({"key": b("c"), "lease": 2})),
        ann(4, "DeleteRange", range("c", "f")),
        ann(4, "DeleteRange", json!({"key": b("w"), "prev_kv": true})),
        ann(4, "Txn", json!({"compare": [put("w")]})),
        ann(4, "Txn", json!({"failure": [{"request_put": put("a")}]})),
        ann(4, "Txn", then(json!({"request_range": range("m", "")}))),
        ann(4, "Txn", then(json!({"request_delete_range": range("a", "")}))),
        ann(6, "Txn", then(json!({"request_txn": then(json!({"request_put": put("m")}))}))),
        ann(6, "Txn", then(json!({"request_put": {"key": b("w"), "prev_kv": true}}))),
        ann(6, "Txn", then(json!({"request_put": {"key": b("w"), "lease": 1}}))),
        ann(4, "LeaseRevoke", json!({"ID": 1})),
        ann(6, "LeaseKeepAlive", json!({"ID": 1})),
        ann(4, "LeaseKeepAlive", json!({"ID": 2})),
        ann(6, "LeaseTimeToLive", json!({"ID": 1, "keys": true})),
        ann(6, "LeaseLeases", json!({})),
        (6, "", "LeaseGrant", json!({"ID": 3, "TTL": 900})),
        ann(6, "Compact", json!({"revision": 2})),
        ann(6, "Snapshot", json!({})),
        ann(6, "Alarm", json!({"action": "ACTIVATE", "alarm": "NOSPACE"})),
        ann(4, "MemberRemove", json!({"ID": 1})),
        ann(6, "Watch", json!({"create_request": range("m", "")})),
        ann(7, "Watch", json!({"create_request": range("a", "\0")})),
        (6, "forger", "Watch", json!({"create_request": range("a", "")})),
        ann(4, "Watch", json!({"create_request": range("a", "e")})),
        ann(4, "Lock", json!({"name": b("m"), "lease": 2})),
        ann(4, "LeaseRevoke", json!({"ID": 2})),
    ];
    let ranges =
        [("a", ""), ("a", "e"), ("a", "f"), ("e", ""), ("p", ""), ("p", "q"), ("w", ""), ("y", "\0"), ("c", "\0")];
    steps.extend(ranges.map(|(key, end)| ann(4, "Range", range(key, end))));
    steps.extend(["a", "d", "w", "wa"].map(|key| ann(4, "Put", put(key))));
    steps
}

fn administration() -> Vec<Step> {
    let (root, ann) = (|method, request| (4, "root", method, request), |method, request| (4, "ann", method, request));
    vec![
        ann("UserGet", json!({"name": "ann"})),
        ann("UserGet", json!({"name": "bob"})),
        ann("RoleGet", json!({"role": "writer"})),
        (4, "bob", "RoleGet", json!({"role": "writer"})),
        ann("RoleList", json!({})),
        ann("UserChangePassword", json!({"name": "ann", "password": "mine"})),
        ann("UserGrantRole", json!({"user": "ann", "role": "root"})),
        ann("AuthDisable", json!({})),
        root("UserDelete", json!({"name": "root"})),
        root("UserDelete", json!({"name": "none"})),
        root("UserRevokeRole", json!({"name": "root", "role": "root"})),
        root("UserRevokeRole", json!({"name": "bob", "role": "reader"})),
        root("RoleDelete", json!({"role": "root"})),
        root("RoleAdd", json!({"name": "root"})),
        (6, "root", "RoleGet", json!({"role": "root"})),
        root("RoleRevokePermission", json!({"role": "reader", "key": b("a")})),
        root("RoleRevokePermission", json!({"role": "reader", "key": b("a"), "range_end": b("c")})),
        ann("Range", range("a", "")),
        root("UserRevokeRole", json!({"name": "ann", "role": "reader"})),
        ann("Range", range("p", "")),
        root("RoleDelete", json!({"role": "writer"})),
        ann("UserGet", json!({"name": "ann"})),
        root("UserChangePassword", json!({"name": "ann", "password": "new"})),
        ann("UserGet", json!({"name": "ann"})),
        log_in("ann", "a"),
        log_in("ann", "new"),
        root("UserDelete", json!({"name": "bob"})),
        (4, "bob", "Range", range("a", "")),
        (5, "root", "AuthStatus", json!({})),
        root("AuthDisable", json!({})),
        (6, "ann", "Range", range("m", "")),
        (4, "", "AuthEnable", json!({})),
        root("UserList", json!({})),
    ]
}

/// A line for each step.
async fn play(channel: &Channel, steps: &[&Step]) -> Vec<String> {
    let mut tokens = BTreeMap::from([("forger", "00000000000000000000000000000000.1".to_owned())]);
    let mut lines = Vec::new();
    for (_, who, method, request) in steps {
        let token = tokens.get(who).filter(|_| *method != "Authenticate").cloned();
        let mut answer = Client(channel.clone(), token).call(method, request.clone()).await;
        if let Some(token) = answer.as_mut().ok().and_then(|answer| answer.get_mut("token")) {
            tokens.insert(who, token.take().as_str().unwrap().to_owned());
        }
        lines.push(format!("{who}: {method} {request} -> {}\n", show(answer)));
    }
    lines
}

#[tokio::test(flavor = "multi_thread")]
async fn users_roles_and_permissions_work_as_in_etcd() {
    let steps = [before_enabling(), keys_and_leases(), administration()].concat();
    let known_to = |version| steps.iter().filter(|(since, ..)| *since <= version).collect::<Vec<_>>();
    let (member, ours) = serving(Options { engine: Engine::Memory, bcrypt_cost: 4, ..Options::default() }).await;
    let answers = play(&ours, &known_to(u32::MAX)).await;
    expect_test::expect_file!["auth.txt"].assert_eq(&answers.concat());
    member.shutdown().await.unwrap();
    for (program, version) in etcds() {
        let (_etcd, theirs) = etcd_in(&program, tempfile::tempdir().unwrap().into(), &["--bcrypt-cost=4"]).await;
        let asked = steps.iter().zip(&answers).filter(|((since, ..), _)| *since <= version).map(|(_, answer)| answer);
        let both = play(&theirs, &known_to(version)).await.into_iter().zip(asked);
        let differing: Vec<String> =
            both.filter(|(theirs, ours)| theirs != *ours).map(|(theirs, ours)| theirs + ours).collect();
        assert!(differing.is_empty(), "{program}, then this store:\n{}", differing.join("\n"));
    }
}
