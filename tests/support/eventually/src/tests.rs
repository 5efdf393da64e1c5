use std::{future, time::Duration};

use crate::{TIMEOUT, blocking, eventually, poll, satisfies};

#[tokio::test(start_paused = true)]
async fn returns_the_first_successful_value() {
    let mut numbers = 1..;
    assert_eq!(eventually("it is even", async || numbers.next().filter(|number| number % 2 == 0)).await, 2);
    assert_eq!(blocking::eventually("it is even", || numbers.next().filter(|number| number % 2 == 0)), 4);
}

#[tokio::test(start_paused = true)]
#[should_panic(expected = "waiting until it is ready: timed out after 60s; last observed: \"failed\"")]
async fn timeout_reports_the_last_state() {
    let mut states = ["pending"].into_iter();
    eventually("it is ready", async || satisfies(states.next().unwrap_or("failed"), |state| *state == "ready")).await;
}

#[tokio::test(start_paused = true)]
async fn hanging_check_times_out() {
    assert!(poll(TIMEOUT, future::pending::<bool>).await.is_err());
}

#[test]
#[should_panic(expected = "waiting until it is ready: timed out after 10ms; last observed: false")]
fn blocking_timeout_reports_the_last_state() {
    blocking::eventually_within(Duration::from_millis(10), "it is ready", || false);
}
