//! The children are this test binary, which takes their command as a filter.

use std::{alloc::System, hint::black_box, time::Duration};

use futures::{FutureExt as _, poll};
use tokio::io::AsyncWriteExt as _;

use crate::{Error, Job, Limited, Slots, exit_if_asked, parent, start};

#[global_allocator]
static ALLOCATOR: Limited<System> = Limited(System);

const COMMAND: &str = "other_processes_are_not_taken_for_children";
const REPLY_BYTES: usize = 4 << 20;

#[test]
fn other_processes_are_not_taken_for_children() {
    exit_if_asked(COMMAND, async |request| {
        match &request[..] {
            b"grow" => drop(black_box(vec![vec![1_u8; 1 << 20]; 100])),
            b"reuse" => (0..100).for_each(|_| drop(black_box(vec![1_u8; 1 << 20]))),
            b"hang" => std::thread::park_timeout(Duration::from_secs(100)),
            _ => panic!("unknown request"),
        }
        (7, vec![1; REPLY_BYTES])
    });
}

fn job(request: &str) -> Job {
    let (request, timeout) = (request.into(), Duration::from_secs(60));
    Job { command: COMMAND, request, memory_bytes: 32 << 20, timeout, channel: None, slot: None }
}

#[tokio::test]
async fn freed_memory_does_not_count_and_the_reply_is_complete() {
    let reply = start(job("reuse")).await.unwrap();
    assert_eq!((reply.code, reply.into_bytes(REPLY_BYTES).await.unwrap().len()), (7, REPLY_BYTES));
}

#[tokio::test]
async fn each_failure_has_its_own_error() {
    assert!(matches!(start(job("grow")).await, Err(Error::Memory(_))));
    assert!(matches!(start(job("panic")).await, Err(Error::Crashed(_))));
    assert!(matches!(start(Job { timeout: Duration::from_millis(50), ..job("hang") }).await, Err(Error::Timeout(_))));
    assert!(matches!(start(job("reuse")).await.unwrap().into_bytes(10).await, Err(Error::TooLarge(_))));
}

#[tokio::test]
async fn child_ends_with_its_request() {
    let slots = Slots::new(2);
    assert!(start(Job { slot: slots.acquire("ann").await, ..job("hang") }).now_or_never().is_none());
    assert!(slots.acquire("ann").await.is_some());
}

#[tokio::test]
async fn unread_reply_holds_its_slot_only_until_the_deadline() {
    let slots = Slots::new(2);
    let reply = start(Job { slot: slots.acquire("ann").await, ..job("reuse") }).await.unwrap();
    assert!(slots.acquire("ann").now_or_never().is_none());
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(61)).await;
    tokio::time::resume();
    assert!(slots.acquire("ann").await.is_some());
    assert!(matches!(reply.into_bytes(REPLY_BYTES).await, Err(Error::Timeout(_))));
}

#[tokio::test]
async fn child_exits_when_its_parent_is_gone() {
    let (mut child, mut socket) = parent::spawn(&job("")).unwrap();
    socket.write_all(b"\0\0\0\0\0\0\0\x04hang").await.unwrap();
    drop(socket);
    tokio::time::timeout(Duration::from_secs(60), child.wait()).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn one_tenant_cannot_take_all_slots_or_queue_without_limit() {
    let slots = Slots::new(2);
    let _held = slots.acquire("system:serviceaccount:a:one").await.unwrap();
    assert!(slots.acquire("system:serviceaccount:a:two").await.is_none());
    let mut waiting = Vec::from_iter((0..32).map(|_| Box::pin(slots.acquire("system:serviceaccount:a:one"))));
    for (at, request) in waiting.iter_mut().enumerate() {
        assert_eq!(poll!(request).is_ready(), at == 31);
    }
    assert!(slots.acquire("system:serviceaccount:b:one").now_or_never().flatten().is_some());
}
