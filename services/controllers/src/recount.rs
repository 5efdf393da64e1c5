//! The driver of the property tests that compare running totals with a recount.

use std::{fmt::Debug, sync::Arc, time::Duration};

use client_testing::FakeApi;
use controller_runtime::{Action, Controller, Key, Manager};
use jiff::{SignedDuration, Timestamp};
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    Kind, Resource,
    k8s::{
        apps::v1::ControllerRevision,
        core::v1::{ContainerStatus, PersistentVolumeClaim, Pod},
    },
};

use crate::{
    tally::{Classified, Counts},
    testing::{ago, now, ready, running},
};

/// A seeded linear congruential generator.
pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, end: i32) -> i32 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        i32::try_from(self.0 >> 33).unwrap() % end
    }

    pub fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[usize::try_from(self.below(i32::MAX)).unwrap() % items.len()].clone()
    }
}

pub fn count<C: Ord + Default, D>(slots: impl IntoIterator<Item = Classified<C, D>>) -> Counts<C> {
    let mut counts = Counts::default();
    for Classified { class, expires_at, .. } in slots {
        *counts.classes.entry(class).or_default() += 1;
        counts.expires_at = counts.expires_at.into_iter().chain(expires_at).min();
    }
    counts
}

pub fn list<K: Resource>(fake: &FakeApi) -> Vec<Arc<K>> {
    fake.list::<K>().into_iter().map(Arc::new).collect()
}

/// Changes a workload, its pods and the time at random, and executes most actions of its plans. After each step, the
/// totals and the plan must equal those of the snapshot from `recount`, which has all objects.
///
/// `change` edits the owner, and other objects than its pods. `RECOUNT_STEPS` sets the number of steps.
pub async fn assert_totals_equal_recount<C: Controller + Default, O: Resource, T: PartialEq + Debug>(
    owner: O,
    change: fn(&mut O, &FakeApi, &mut Random),
    recount: fn(&C, &FakeApi, &C::Snapshot) -> C::Snapshot,
    totals: fn(&C::Snapshot) -> T,
) {
    let (client, fake) = FakeApi::start().await;
    let (tasks, shutdown, key) = (Tasks::new(), Shutdown::new(), Key::of(&fake.put(&owner)));
    let manager = Manager::new(client, process_runtime::clock::system()).with(C::default());
    let caches = manager.start_paused("test", &tasks, shutdown.clone()).caches().clone();
    let (controller, mut random, mut time) = (C::default(), Random(test_seeds::seed(1)), now());
    for step in 0..std::env::var("RECOUNT_STEPS").map_or(400, |steps| steps.parse::<u32>().unwrap()) {
        let is_relisted = step % 100 == 99;
        if is_relisted {
            fake.hold_watches(true);
        }
        let mut present: O = fake.get(&key.namespace, &key.name).unwrap();
        match random.below(200) {
            0..4 => {
                present = owner.clone();
                present.meta_mut().uid = format!("owner-{step}");
            }
            4 => present.meta_mut().deletion_timestamp = Some(ago(0)),
            5..50 => change(&mut present, &fake, &mut random),
            _ => {}
        }
        fake.put(&present);
        change_pods(&fake, &present.meta().uid, &mut random, time);
        time += SignedDuration::from_secs(if random.below(50) == 0 { -20 } else { random.below(5).into() });
        if is_relisted {
            fake.compact();
            fake.hold_watches(false);
        }
        caches.reached(fake.revision()).await;

        let Some(incremental) = controller.observe(&caches, &key, time) else { continue };
        let complete = recount(&controller, &fake, &incremental);
        assert_eq!(totals(&incremental), totals(&complete), "totals in step {step}");
        let [actions, expected] = [&incremental, &complete].map(|snapshot| {
            let mut actions = C::plan(snapshot);
            actions.sort_by_cached_key(ToString::to_string);
            actions
        });
        let text = |actions: &[Action]| actions.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(text(&actions), text(&expected), "plan in step {step}");
        assert_eq!(actions, expected, "plan in step {step}");
        for action in actions.iter().filter(|_| random.below(5) > 0) {
            execute::<O>(&fake, action);
            execute::<Pod>(&fake, action);
            execute::<PersistentVolumeClaim>(&fake, action);
            execute::<ControllerRevision>(&fake, action);
        }
    }
    shutdown.trigger();
    tasks.join(Duration::from_secs(10)).await;
}

/// Most pods make progress, and a few are disturbed.
fn change_pods(fake: &FakeApi, owner: &str, random: &mut Random, time: Timestamp) {
    let pods = fake.list::<Pod>();
    // The backoff of several failed pods depends on the order in which they are found.
    let mut may_fail = pods.iter().all(|pod| objects::pod::phase(pod) != "Failed");
    for mut pod in pods {
        let is_garbage = !objects::pod::is_live(&pod) || !objects::meta::is_controlled_by(pod.meta(), owner);
        match random.below(120) {
            0 => pod.meta_mut().labels.clear(),
            1 => pod.meta_mut().owner_references.clear(),
            2 => pod.meta_mut().deletion_timestamp = Some(ago(0)),
            3 => pod.status.get_or_insert_default().phase = "Succeeded".into(),
            4 | 5 if may_fail => (pod.status.get_or_insert_default().phase, may_fail) = ("Failed".into(), false),
            6 => pod.status.get_or_insert_default().conditions.clear(),
            7 => {
                let container = ContainerStatus { restart_count: random.below(3), ..ContainerStatus::default() };
                pod.status.get_or_insert_default().container_statuses = vec![container];
            }
            8 if !is_garbage => {
                let name = format!("copy{}", fake.revision());
                (pod.meta_mut().name, pod.meta_mut().uid) = (name.clone(), name);
            }
            80.. if is_garbage => {
                fake.remove::<Pod>("default", &pod.meta().name);
                continue;
            }
            40.. if !is_garbage && !objects::pod::is_ready(&pod) => {
                let node =
                    objects::daemon_placement::node_of(&pod).unwrap_or(random.pick(&["n1", "n2", "n3"])).to_owned();
                pod = ready(running(pod, &node, "10.0.0.1"), now().duration_since(time).as_secs());
            }
            _ => continue,
        }
        fake.put(&pod);
    }
}

/// Unlike the API, this generates reproducible names and uids.
fn execute<K: Resource>(fake: &FakeApi, action: &Action) {
    match action {
        Action::Create(write) | Action::Update(write) | Action::UpdateStatus(write)
            if write.target.resource == K::PLURAL =>
        {
            let mut object: K = write.object.decode_as().unwrap();
            let meta = object.meta_mut();
            if meta.uid.is_empty() {
                (meta.uid, meta.creation_timestamp) = (fake.revision().to_string(), Some(ago(0)));
            }
            if meta.name.is_empty() {
                meta.name = format!("{}{}", meta.generate_name, meta.uid);
            }
            fake.put(&object);
        }
        Action::Delete(deletion) if deletion.target.resource == K::PLURAL => {
            fake.edit::<K>("default", &deletion.target.name, |object| {
                object.meta_mut().deletion_timestamp = Some(ago(0))
            });
        }
        _ => {}
    }
}
