//! A watcher that resumes through the change log gets the same events as from a full replay of a random history.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use futures::StreamExt;
use proto::{
    Kind,
    codec::{ResourceInfo, schema},
    envelope,
    etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest, WatchCreateRequest, request_op::Request},
    k8s::core::v1::Pod,
};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use crate::{
    Event, Interest, ResourceLookup, Revision, Store,
    change_log::{ChangeLog, Topic},
    keys,
    shared_revisions::SharedRevisions,
    testing::MemoryStore,
};

const LAST_REVISION: u64 = 1500;

/// Low numbers are more frequent, so that there are both busy and quiet topics.
fn random_name(random: &mut StdRng) -> String {
    let bound: u32 = random.random_range(1..12);
    format!("n{}", random.random_range(0..bound))
}

fn random_node(random: &mut StdRng) -> String {
    if random.random_bool(0.2) { String::new() } else { random_name(random) }
}

/// A resource and a namespace.
fn random_collection(random: &mut StdRng) -> (&'static ResourceInfo, String) {
    let plural = *["pods", "pods", "configmaps", "nodes"].choose(random).unwrap();
    let info = schema().resource("", plural).unwrap();
    (info, if info.resource.namespaced { random_name(random) } else { String::new() })
}

/// A key, and a put or a deletion of it.
fn random_write(random: &mut StdRng) -> (Bytes, Request) {
    let (info, namespace) = random_collection(random);
    let key = Bytes::from(keys::object(info, &namespace, &random_name(random)));
    if random.random_bool(0.25) {
        return (key.clone(), Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() }));
    }
    // With metadata alone, all kinds have the same encoding.
    let mut object = Pod::default();
    object.meta_mut().generation = random.random_range(1..i64::MAX);
    if info.arm == Pod::ARM {
        object.spec.get_or_insert_default().node_name = random_node(random);
    }
    let value = Bytes::from(envelope::wrap("v1", &info.resource.kind, &object.encode_vec()));
    (key.clone(), Request::RequestPut(PutRequest { key, value, ..Default::default() }))
}

fn random_interest(random: &mut StdRng) -> Interest {
    let (resource, namespace) = random_collection(random);
    Interest {
        resource,
        namespace: if random.random_bool(0.5) { namespace } else { String::new() },
        name: random.random_bool(0.4).then(|| random_name(random)),
        node: (resource.arm == Pod::ARM && random.random_bool(0.6)).then(|| random_node(random)),
    }
}

/// Fills the store with transactions, and replays all of them.
async fn random_history(store: &MemoryStore, lookup: &ResourceLookup, random: &mut StdRng) -> Vec<Arc<Revision>> {
    while store.revision().unsigned_abs() < LAST_REVISION {
        let count: usize = random.random_range(1..5);
        let writes: BTreeMap<Bytes, Request> = (0..count).map(|_| random_write(random)).collect();
        let success = writes.into_values().map(|request| RequestOp { request: Some(request) }).collect();
        store.txn(TxnRequest { success, ..TxnRequest::default() }).await.unwrap();
    }
    let all = WatchCreateRequest { range_end: Bytes::from_static(&[0]), prev_kv: true, ..Default::default() };
    let mut responses = store.watch(all).await.unwrap();
    let mut history: Vec<Arc<Revision>> = Vec::new();
    while history.last().is_none_or(|last| last.revision < LAST_REVISION) {
        history.extend(Revision::read(responses.next().await.unwrap().unwrap(), lookup));
    }
    history
}

/// The object before and after the change.
fn versions(event: &Event) -> [Option<&[u8]>; 2] {
    [event.previous_raw(), event.object().map(|object| &*object.raw)]
}

fn is_wanted(interest: &Interest, event: &Event) -> bool {
    let mut nodes =
        versions(event).into_iter().flatten().map(|raw| Pod::decode_slice(raw).unwrap().spec.unwrap().node_name);
    interest.resource.arm == event.resource.arm
        && (interest.namespace.is_empty() || interest.namespace == event.namespace)
        && interest.name.as_ref().is_none_or(|name| *name == event.name)
        && interest.node.as_ref().is_none_or(|wanted| nodes.any(|node| node == *wanted))
}

#[derive(Debug, PartialEq)]
struct Seen<'a> {
    revision: u64,
    key: &'a [u8],
    is_creation: bool,
    versions: [Option<&'a [u8]>; 2],
}

fn seen<'a>(revisions: &'a [Arc<Revision>], interests: &[Interest]) -> Vec<Seen<'a>> {
    let events = revisions.iter().flat_map(|revision| &revision.events);
    events
        .filter(|event| interests.iter().any(|interest| is_wanted(interest, event)))
        .map(|event| Seen {
            revision: event.revision,
            key: event.key(),
            is_creation: event.is_creation(),
            versions: versions(event),
        })
        .collect()
}

#[tokio::test]
async fn sparse_resume_equals_a_full_replay() {
    let lookup: ResourceLookup = Arc::new(|group: &str, plural: &str| schema().resource(group, plural));
    let (mut random, mut compared_events, mut partial_searches) =
        (StdRng::seed_from_u64(test_seeds::seed(1)), 0_usize, 0_usize);
    for _ in 0..4 {
        let store = MemoryStore::new();
        let history = random_history(&store, &lookup, &mut random).await;
        let index_after = |position: u64| history.partition_point(|revision| revision.revision <= position);
        let (mut log, shared) = (ChangeLog::after(1), SharedRevisions::default());
        for evicted in &history {
            let last = evicted.revision;
            log.push(evicted);
            if random.random_bool(0.002) {
                log.compact(random.random_range(1..=last / 2));
            }
            if !random.random_bool(0.1) {
                continue;
            }
            let count: usize = random.random_range(1..3);
            let interests: Vec<Interest> = (0..count).map(|_| random_interest(&mut random)).collect();
            let topics = Topic::of_interests(&interests);
            let mut position: u64 = random.random_range(1..last);
            while position < last {
                let Some(changes) = log.find(&topics, position, last) else {
                    // A replay serves this part.
                    position = random.random_range(position + 1..=last);
                    continue;
                };
                let segment = changes.read(&store, &lookup, &shared).await.unwrap();
                assert!(position < segment.end && segment.end <= last);
                let replayed = seen(&history[index_after(position)..index_after(segment.end)], &interests);
                assert_eq!(seen(segment.revisions_after(position), &interests), replayed, "after {position}");
                compared_events += replayed.len();
                partial_searches += usize::from(segment.end < last);
                position = segment.end;
            }
        }
    }
    assert!(
        compared_events > 500 && partial_searches > 0,
        "{compared_events} events, {partial_searches} partial searches"
    );
}
