use proto::{
    Kind,
    k8s::{
        core::v1::{PodCondition, PodSchedulingGate},
        meta::v1::Time,
    },
};

use super::{
    window::{BATCH, SLOTS_MIN, TIMEOUT_MIN},
    *,
};

fn pod(number: usize, change: fn(&mut Pod)) -> Pod {
    let mut pod = Pod::default();
    pod.meta_mut().name = format!("web-{number}");
    change(&mut pod);
    pod
}

fn start(pod: &mut Pod) {
    pod.status.get_or_insert_default().start_time = Some(Time::default());
}

fn gate(pod: &mut Pod) {
    pod.spec.get_or_insert_default().scheduling_gates.push(PodSchedulingGate::default());
}

fn mark_unschedulable(pod: &mut Pod) {
    pod.status.get_or_insert_default().conditions.push(PodCondition {
        r#type: condition::POD_SCHEDULED.into(),
        status: condition::FALSE.into(),
        ..PodCondition::default()
    });
}

/// Fills the window, changes some of its pods, and returns whether the next write has to wait.
async fn waits_after(until: Milestone, change: fn(&mut Pod)) -> bool {
    let (pacer, began) = (Arc::new(Pacer::default()), Instant::now());
    let actions = vec![Action::create(&Pod::default()); SLOTS_MIN];
    let plan = pacer.pace(&actions).unwrap();
    for (number, action) in actions.iter().enumerate() {
        plan.slot_for(action).await.unwrap().hold(Key::of(&pod(number, |_| {})), until);
    }
    let changes = async { (0..BATCH).for_each(|number| pacer.observe(&pod(number, change), false)) };
    let (slot, ()) = tokio::join!(plan.slot_for(&actions[0]), changes);
    assert!(slot.is_some());
    began.elapsed() >= TIMEOUT_MIN
}

#[tokio::test(start_paused = true)]
async fn new_pod_holds_its_slot_until_it_starts_or_cannot_start() {
    assert!(waits_after(Milestone::Started, |pod| pod.spec.get_or_insert_default().node_name = "n1".into()).await);
    assert!(!waits_after(Milestone::Started, start).await);
    assert!(!waits_after(Milestone::Started, gate).await);
    assert!(!waits_after(Milestone::Started, mark_unschedulable).await);
}

#[tokio::test(start_paused = true)]
async fn deleted_pod_holds_its_slot_until_it_terminates() {
    assert!(waits_after(Milestone::Terminated, start).await);
    assert!(
        !waits_after(Milestone::Terminated, |pod| pod.status.get_or_insert_default().phase = "Failed".into()).await
    );
}

#[tokio::test(start_paused = true)]
async fn waiting_plans_run_one_after_another_even_if_one_is_canceled() {
    let (pacer, order, action) = (Arc::new(Pacer::default()), Mutex::new(Vec::new()), Action::create(&Pod::default()));
    let run = async |name: &'static str, pods: usize| {
        let plan = pacer.pace(&vec![action.clone(); pods]).unwrap();
        for number in 0..pods {
            plan.slot_for(&action).await.unwrap().hold(Key::new(name, &number.to_string()), Milestone::Started);
            order.lock().push(name);
        }
    };
    run("first", SLOTS_MIN).await;
    let canceled = tokio::time::timeout(TIMEOUT_MIN / 2, run("canceled", BATCH * 3));
    let all = async { tokio::join!(run("a", 512), run("b", 512), run("small", 256), canceled) };
    // A plan that yields to the runtime leaves the free slots to the next one.
    let _ = tokio::task::coop::unconstrained(all).await;
    order.lock().dedup();
    assert_eq!(*order.lock(), ["first", "small", "a", "b"]);
}

#[test]
fn only_large_plans_of_startable_pods_are_paced() {
    let pacer = Arc::new(Pacer::default());
    let is_paced = |action: Action, count: usize| pacer.pace(&vec![action; count]).is_some();
    let foreign = pod(0, |pod| pod.spec.get_or_insert_default().scheduler_name = "other".into());
    assert!(is_paced(Action::create(&Pod::default()), UNPACED_MAX + 1));
    assert!(is_paced(Action::delete(&Pod::default()), UNPACED_MAX + 1));
    assert!(!is_paced(Action::create(&Pod::default()), UNPACED_MAX));
    assert!(!is_paced(Action::update(&Pod::default()), 500));
    assert!(!is_paced(Action::create(&pod(0, gate)), 500));
    assert!(!is_paced(Action::create(&foreign), 500));
}
