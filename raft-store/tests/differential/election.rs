//! The Lock and Election services.

use eventually::eventually;
use raft_store::Engine;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use super::servers::{etcd, etcds, ours};
use crate::test_cluster::calls::{Client, b, show};

async fn until_candidates(client: &Client, name: &str, count: usize) {
    let all = json!({"key": b(&format!("{name}/")), "range_end": b(&format!("{name}0"))});
    let found = async || client.must("Range", all.clone()).await["kvs"].as_array().map_or(0, Vec::len);
    eventually("the queue has its length", async || found().await == count).await;
}

/// Returns once the caller has this place in the queue.
async fn waiting(client: &Client, method: &'static str, name: &str, lease: i64, place: usize) -> JoinHandle<String> {
    let (own, request) = (client.clone(), json!({"name": b(name), "lease": lease}));
    let call = tokio::spawn(async move { own.show(method, request).await });
    until_candidates(client, name, place).await;
    call
}

async fn locks(client: &Client) -> Vec<String> {
    let lock = async |lease: i64| client.show("Lock", json!({"name": b("l"), "lease": lease})).await;
    let mut lines = vec![lock(99).await, lock(26).await];
    let second = waiting(client, "Lock", "l", 2, 2).await;
    let leaves = waiting(client, "Lock", "l", 3, 3).await;
    let last = waiting(client, "Lock", "l", -4, 4).await;
    leaves.abort();
    until_candidates(client, "l", 3).await;
    assert!(!second.is_finished());
    lines.push(client.show("Unlock", json!({"key": b("l/1a")})).await);
    lines.push(second.await.unwrap());
    let expires = waiting(client, "Lock", "l", 5, 3).await;
    client.must("LeaseRevoke", json!({"ID": 5})).await;
    assert!(!last.is_finished());
    client.must("LeaseRevoke", json!({"ID": 2})).await;
    lines.push(last.await.unwrap());
    lines.push(client.show("Unlock", json!({"key": b("l/-4")})).await);
    lines.push(expires.await.unwrap());
    lines.push(client.show("Unlock", json!({})).await);
    client.must("Lock", json!({"name": b("own lease")})).await;
    let held = client.must("Range", json!({"key": b("own lease/"), "range_end": b("own lease0")})).await;
    lines.push(client.must("LeaseTimeToLive", json!({"ID": held["kvs"][0]["lease"]})).await["grantedTTL"].to_string());
    lines
}

async fn elections(client: &Client) -> Vec<String> {
    let (name, campaign) = (json!({"name": b("e")}), |value| json!({"name": b("e"), "lease": 6, "value": b(value)}));
    let mut lines = vec![client.show("Leader", name.clone()).await];
    let first = client.must("Campaign", campaign("one")).await;
    let mut observed = client.stream("Observe", name.clone()).await.unwrap();
    let mut next = async || show(observed.message().await.map(Option::<Value>::unwrap_or_default));
    lines.extend([first.to_string(), next().await]);
    lines.extend([client.must("Campaign", campaign("again")).await["leader"].to_string(), next().await]);
    let second = waiting(client, "Campaign", "e", 7, 2).await;
    let proclaim = json!({"leader": first["leader"], "value": b("news")});
    lines.extend([client.show("Proclaim", proclaim.clone()).await, next().await, client.show("Leader", name).await]);
    let resign = json!({"leader": first["leader"]});
    lines.extend([client.show("Resign", resign.clone()).await, second.await.unwrap(), next().await]);
    for (method, request) in
        [("Proclaim", proclaim), ("Resign", resign), ("Proclaim", json!({})), ("Resign", json!({}))]
    {
        lines.push(client.show(method, request).await);
    }
    lines
}

async fn play(client: Client) -> Vec<String> {
    for id in [26, 2, 3, -4, 5, 6, 7] {
        client.must("LeaseGrant", json!({"ID": id, "TTL": 900})).await;
    }
    [locks(&client).await, elections(&client).await].concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_and_elections_work_as_in_etcd() {
    let (member, _folder, channel) = ours(Engine::Memory).await;
    let answers = play(Client(channel, None)).await;
    for (program, version) in etcds() {
        let (_etcd, theirs) = etcd(&program).await;
        for (theirs, ours) in play(Client(theirs, None)).await.iter().zip(&answers) {
            // etcd 3.4 gives the lock to a lease that has ended.
            assert!(ours == theirs || (version == 4 && ours.contains("expired")), "{program}: {theirs}, here {ours}");
        }
    }
    member.shutdown().await.unwrap();
}

/// Accepted difference of docs/store/etcd-compatibility.md: etcd tells such a candidate that it leads.
#[tokio::test(flavor = "multi_thread")]
async fn a_candidate_whose_lease_has_ended_does_not_win() {
    let (member, _folder, channel) = ours(Engine::Memory).await;
    let client = Client(channel, None);
    for id in [1, 2] {
        client.must("LeaseGrant", json!({"ID": id, "TTL": 900})).await;
    }
    let mut observed = client.stream("Observe", json!({"name": b("e")})).await.unwrap();
    client.must("Campaign", json!({"name": b("e"), "lease": 1})).await;
    assert_eq!(observed.message().await.unwrap().unwrap()["kv"]["key"], b("e/1"));
    let second = waiting(&client, "Campaign", "e", 2, 2).await;
    for id in [2, 1] {
        client.must("LeaseRevoke", json!({"ID": id})).await;
    }
    assert_eq!(second.await.unwrap(), "Unknown election: not leader");
    member.shutdown().await.unwrap();
}

/// Accepted difference of docs/store/etcd-compatibility.md: in etcd the call that is given up deletes the key of the one that repeats it.
#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_call_keeps_its_place_when_the_earlier_one_is_given_up() {
    let (member, _folder, channel) = ours(Engine::Memory).await;
    let client = Client(channel, None);
    for id in [1, 2, 3] {
        client.must("LeaseGrant", json!({"ID": id, "TTL": 900})).await;
    }
    client.must("Lock", json!({"name": b("l"), "lease": 1})).await;
    let (earlier, repeated) = (waiting(&client, "Lock", "l", 2, 2).await, waiting(&client, "Lock", "l", 2, 2).await);
    let version = async || client.must("Range", json!({"key": b("l/2")})).await["kvs"][0]["version"].take();
    eventually("both calls have written the key", async || version().await == "2").await;
    earlier.abort();
    waiting(&client, "Lock", "l", 3, 3).await.abort();
    until_candidates(&client, "l", 2).await;
    client.must("Unlock", json!({"key": b("l/1")})).await;
    assert!(repeated.await.unwrap().contains(&b("l/2")));
    assert_eq!(version().await, "2");
    member.shutdown().await.unwrap();
}
