use std::{pin::pin, sync::Arc};

use futures::poll;

use super::*;
use crate::user::Tenant;

const MIB: usize = 1 << 20;

fn account(budget: &Arc<Budget>, name: &str) -> Arc<Account> {
    budget.account(Owner::Tenant(Tenant::Namespace(name.to_owned())))
}

fn fill(account: &Arc<Account>) -> Vec<Reservation> {
    let next = || {
        let mut reservation = account.reservation(Pool::Requests);
        reservation.try_grow(MIB).then_some(reservation)
    };
    std::iter::from_fn(next).collect()
}

#[test]
fn each_tenant_gets_half_of_what_the_others_leave() {
    let budget = Budget::new(512 * MIB);
    assert_eq!(Pool::ALL.map(|pool| budget.capacity(pool)).iter().sum::<usize>(), 256 * MIB);
    let addresses = Vec::from_iter((0..100).map(|host| fill(&budget.account(Owner::Address([10, 0, 0, host].into())))));
    let held = ["a", "a", "b", "c"].map(|name| fill(&account(&budget, name)));
    assert_eq!(held.each_ref().map(Vec::len), [40, 0, 20, 10]);
    drop((held, addresses));
    assert_eq!(Pool::ALL.map(|pool| budget.used(pool)), [0; 6]);
    assert_eq!(Arc::strong_count(&budget), 1);
}

#[tokio::test]
async fn requests_that_both_need_more_do_not_wait_for_each_other() {
    let budget = Budget::new(512 * MIB);
    let [first, second] = [(); 2].map(|()| RequestMemory::new(account(&budget, "a"), 0).unwrap());
    first.reserve_sent(25 * MIB, 0).await.unwrap();
    second.reserve_sent(25 * MIB, 0).await.unwrap();
    let mut waiting = pin!(first.reserve_stored(25 * MIB, MIB));
    assert!(poll!(&mut waiting).is_pending());
    second.reserve_stored(25 * MIB, MIB).await.unwrap();
    drop(second);
    waiting.await.unwrap();
}

#[test]
fn only_incomplete_messages_are_charged() {
    let memory = RequestMemory::new(account(&Budget::new(512 * MIB), "a"), 0).unwrap();
    memory.expect_messages();
    for _ in 0..100 {
        memory.received(16 * MIB).unwrap();
        memory.consumed(16 * MIB);
    }
    memory.received(16 * MIB).unwrap();
    assert_eq!(memory.received(16 * MIB).unwrap_err().code(), 429);
}
