//! Groups the pods of an unready, tainted or deleted node, so that a plan reads only those that are due. A slot is a pod.

use std::{cell::RefCell, collections::BTreeSet, sync::Arc};

use api_client::{Aggregate, ObjectName, Reflector};
use controller_runtime::Key;
use objects::pod::{is_scheduled, spec};
use proto::k8s::core::v1::{Pod, Taint};

use super::{
    BY_NODE,
    health::NodeHealthMap,
    plan::{Snapshot, is_unreachable, needs_pods},
    timers::Timer,
};
use crate::tally::{Classified, EveryChange, Rules, Tallies};

pub type PodTallies = Tallies<PodRules>;

/// The pods of one class are evicted at the same time.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Class {
    is_unmarked: bool,
    timer: Option<Timer>,
}

#[derive(PartialEq)]
pub struct PodRules {
    node: String,
    taints: Vec<Taint>,
    mark_resets: u64,
}

/// The pods to mark or remove now, and the next one to evict, from which the plan computes its next wake-up.
pub fn needed_pods(caches: &Reflector, key: &Key, snapshot: &Snapshot, health: &mut NodeHealthMap) -> Vec<Arc<Pod>> {
    let node = snapshot.node.as_deref();
    if !needs_pods(node) {
        PodTallies::forget(caches, key);
        return Vec::new();
    }
    let taints = snapshot.evicting_taints().cloned().collect();
    let rules = PodRules { node: key.name.clone(), taints, mark_resets: health.mark_resets(&key.name) };
    let cache = caches.cache::<Pod>();
    let load = |name: &ObjectName| cache.get(&name.namespace, &name.name).filter(|it| spec(it).node_name == key.name);
    let health = RefCell::new(health);
    let classify = |_: &PodRules, name: &ObjectName| {
        let (pod, mut health) = (load(name), health.borrow_mut());
        let timer = health.update_timer(&key.name, name, pod.as_deref(), snapshot);
        let class = Class { is_unmarked: health.is_unmarked(pod.as_deref()?), timer };
        Some(Classified { class, detail: (), expires_at: None })
    };
    let due_at = |class: &Class| match node {
        Some(_) => class.timer.map(|timer| snapshot.eviction_time(timer.deadline(snapshot))),
        None => Some(snapshot.silent_at()),
    };
    let is_due = |class: &Class| {
        class.is_unmarked && node.is_some_and(is_unreachable) || due_at(class).is_some_and(|time| time <= snapshot.now)
    };
    let names = PodTallies::read(caches, key, rules, snapshot.now, &classify, |tally| {
        let mut names: BTreeSet<ObjectName> = tally.first(usize::MAX, .., &is_due).into_iter().collect();
        let next = tally.counts().classes.keys().filter_map(due_at).filter(|time| *time > snapshot.now).min();
        names.extend(tally.first(1, .., &|class: &Class| next.is_some() && due_at(class) == next));
        names
    });
    names.iter().filter_map(load).collect()
}

impl Rules for PodRules {
    type Slot = ObjectName;
    type Class = Class;
    type Detail = ();
    type Index = ();

    fn slots(&self, caches: &Reflector) -> BTreeSet<ObjectName> {
        caches.cache::<Pod>().names_by_index(BY_NODE, &self.node, usize::MAX).into_iter().collect()
    }

    fn differences(&self, earlier: &Self) -> Option<Vec<ObjectName>> {
        (self == earlier).then(Vec::new)
    }
}

impl Aggregate<Pod> for PodTallies {
    type Summary = EveryChange<String>;

    fn summarize(pod: &Pod) -> Option<Self::Summary> {
        is_scheduled(pod).then(|| EveryChange(spec(pod).node_name.clone()))
    }

    fn update(&mut self, pod: &ObjectName, before: Option<Self::Summary>, after: Option<Self::Summary>) {
        for EveryChange(node) in before.into_iter().chain(after) {
            self.mark("", &node, pod.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use client_testing::FakeApi;
    use controller_runtime::{Action, Controller, Manager};
    use objects::taint;
    use process_runtime::shutdown::{Shutdown, Tasks};
    use proto::k8s::core::v1::{Node, NodeCondition, Toleration};

    use super::*;
    use crate::{
        node::Nodes,
        random_changes::Random,
        testing::{named, now, pod, ready, running},
    };

    fn change(fake: &FakeApi, random: &mut Random) {
        let (name, key) = (format!("p{}", random.below(20)), random.pick(&["drain", taint::NOT_READY]).to_owned());
        match random.below(30) {
            0 => _ = fake.remove::<Node>("", "n1"),
            1..4 => _ = fake.remove::<Pod>("default", &name),
            4..8 => {
                let mut node: Node = named("n1");
                let status = random.pick(&["True", "False", "Unknown"]).to_owned();
                let condition = NodeCondition { r#type: "Ready".into(), status, ..NodeCondition::default() };
                node.status.get_or_insert_default().conditions.push(condition);
                let effect = random.pick(&[taint::NO_EXECUTE, taint::NO_SCHEDULE]).to_owned();
                node.spec.get_or_insert_default().taints.push(Taint { key, effect, ..Taint::default() });
                fake.put(&node);
            }
            other => {
                let mut pod = ready(running(pod(&name, &[]), random.pick(&["n1", "n1", "n2"]), "10.0.0.1"), 5);
                let toleration_seconds = random.pick(&[None, Some(0), Some(600), Some(900)]);
                let toleration = Toleration { key, toleration_seconds, ..Toleration::default() };
                pod.spec.get_or_insert_default().tolerations.push(toleration);
                if other < 16 {
                    let condition = &mut pod.status.get_or_insert_default().conditions[0];
                    (condition.status, condition.reason) = ("False".into(), objects::reason::NODE_NOT_READY.into());
                }
                fake.put(&pod);
            }
        }
    }

    #[tokio::test]
    async fn plans_equal_a_recount() {
        let (client, fake) = FakeApi::start().await;
        fake.put(&named::<Node>("n1"));
        let hour = Duration::from_secs(3600);
        let [mut controller, watcher] =
            [(); 2].map(|()| Nodes::new(client.clone(), hour, hour, Arc::new(|_: &str| None)));
        controller.health = Arc::clone(&watcher.health);
        let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
        let manager = Manager::new(client, process_runtime::clock::system()).with(watcher);
        let caches = manager.start_paused("test", &tasks, shutdown.clone()).caches().clone();
        let mut random = Random::seeded();
        for step in 0..400 {
            (0..3).for_each(|_| change(&fake, &mut random));
            caches.reached(fake.revision()).await;
            let Some(incremental) = controller.observe(&caches, &Key::new("", "n1"), now()) else { continue };
            let pods = caches.cache::<Pod>().by_index(BY_NODE, "n1");
            let complete = controller.health.lock().with_pods("n1", incremental.clone(), pods);
            let [actions, expected] = [incremental, complete]
                .map(|snapshot| Nodes::plan(&snapshot).iter().map(Action::to_string).collect::<BTreeSet<_>>());
            assert_eq!(actions, expected, "step {step}");
        }
        shutdown.trigger();
        tasks.join(Duration::from_secs(10)).await;
    }
}
