//! Injects each fault at each step in the life of many pods, and checks the invariants after every step.

use std::collections::{BTreeMap, BTreeSet};

use jiff::SignedDuration;

use super::{
    fixture::{PodFixture, pod},
    history::{History, reported_statuses},
    plan::{Action, plan},
    snapshot::{RestartPolicy, restart_policy_of},
    status::{is_terminal, status},
};
use crate::runtime::{Container, ContainerState, PodState, Sandbox};

const MAINS: [&str; 2] = ["a", "b"];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Deletion,
    Reboot,
    RebootWithEmptyRuntime,
    LostSandbox,
    NewestRemoved,
    AllRemoved,
    AllRemovedWhileKubeletIsDown,
}

#[derive(Clone, Copy, Debug)]
struct Shape {
    policy: &'static str,
    policy_of_a: Option<&'static str>,
    /// `s` is a sidecar.
    inits: &'static [&'static str],
    /// The container whose first run fails.
    failing: &'static str,
    /// Containers exit before the next action, instead of after the last one.
    exits_early: bool,
}

/// A pod on a simulated node, and what has really happened to it.
struct Life {
    shape: Shape,
    case: String,
    node: PodFixture,
    inspected: Vec<Container>,
    runs: BTreeMap<String, u32>,
    /// Containers whose last run exited with 0.
    succeeded: BTreeSet<String>,
    /// Those among them that were not interrupted. `i` must have run in the current sandbox.
    completed: BTreeSet<String>,
    is_removed: bool,
}

impl Life {
    fn new(shape: Shape, case: String) -> Self {
        let mut node = pod(&MAINS).policy(shape.policy);
        node.spec().containers[0].restart_policy = shape.policy_of_a.map(str::to_owned);
        for name in shape.inits {
            node = if *name == "s" { node.sidecar(name) } else { node.init(name) };
        }
        let (runs, succeeded, completed) = (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
        Self { shape, case, node, inspected: Vec::new(), runs, succeeded, completed, is_removed: false }
    }

    fn policy(&self, name: &str) -> RestartPolicy {
        restart_policy_of(objects::pod::spec(&self.node.pod), objects::pod::container(&self.node.pod, name).unwrap())
    }

    fn phase(&self) -> &str {
        &objects::pod::status(&self.node.pod).phase
    }

    fn running(&self) -> Vec<Container> {
        self.node.state.containers.iter().rev().filter(|it| it.is_running()).cloned().collect()
    }

    /// Reads the runtime and reports the status, as a worker does.
    fn report(&mut self) {
        let before = std::mem::replace(&mut self.inspected, self.node.state.containers.clone());
        self.node.history.update(before, &self.node.state, self.node.now);
        let (new, case) = (status(&self.node.snapshot()), &self.case);
        assert!(!is_terminal(self.phase()) || new.phase == self.phase(), "the final phase changed: {case}");
        assert!(!is_terminal(&new.phase) || self.running().is_empty(), "a finished pod runs: {case}");
        let has_succeeded = MAINS.iter().all(|name| self.succeeded.contains(*name));
        assert!(new.phase != "Succeeded" || has_succeeded, "false success: {case}");
        self.node.pod.status = Some(new);
        for reported in reported_statuses(&self.node.pod) {
            let restarts = self.runs.get(&reported.name).map_or(0, |runs| runs - 1);
            assert_eq!(reported.restart_count.unsigned_abs(), restarts, "restarts of {}: {case}", reported.name);
        }
    }

    /// Performs one action or lets one container exit. Returns false once the pod has settled.
    fn step(&mut self) -> bool {
        // Longer than any back-off.
        self.node.now += SignedDuration::from_secs(400);
        let action = plan(&self.node.snapshot()).into_iter().find(|it| it.target().is_some() && !self.is_removed);
        let fails = |it: &Container| it.name == self.shape.failing && it.attempt == 0;
        let ends = |it: &Container| fails(it) || it.name == "i" || self.policy(&it.name) != RestartPolicy::Always;
        let ending = self.running().into_iter().find(ends).filter(|_| self.shape.exits_early || action.is_none());
        let code = i32::from(ending.as_ref().is_some_and(fails));
        match (ending, action) {
            (Some(ending), _) => {
                self.exit(&ending.id, code);
                self.completed.extend((code == 0).then_some(ending.name));
            }
            (None, Some(action)) => self.perform(action),
            (None, None) => return false,
        }
        self.report();
        true
    }

    fn exit(&mut self, id: &str, code: i32) {
        let it = self.node.state.containers.iter_mut().find(|it| it.id == id).unwrap();
        (it.state, it.exit_code, it.finished_at) = (ContainerState::Exited, code, Some(self.node.now));
        self.succeeded.extend((code == 0).then(|| it.name.clone()));
    }

    fn stop_sandboxes(&mut self) {
        self.node.state.sandboxes.iter_mut().for_each(|sandbox| sandbox.running = false);
    }

    fn perform(&mut self, action: Action) {
        let (created_at, id) = (self.node.now, self.node.now.as_second().to_string());
        match action {
            Action::StartSandbox { attempt, .. } => {
                self.completed.remove("i");
                let sandbox = Sandbox { id, attempt, running: true, created_at, ..Sandbox::default() };
                self.node.state.sandboxes.insert(0, sandbox);
            }
            Action::StartContainer { name, attempt, failures } => {
                let may_run = self.policy(&name) != RestartPolicy::Never || !self.runs.contains_key(&name);
                assert!(may_run && !self.completed.contains(&name), "{name} runs again: {}", self.case);
                let is_initialized = !self.shape.inits.contains(&"i") || self.completed.contains("i");
                assert!(is_initialized || !MAINS.contains(&name.as_str()), "{name} runs too early: {}", self.case);
                *self.runs.entry(name.clone()).or_default() += 1;
                self.succeeded.remove(&name);
                let container = Container {
                    id,
                    name,
                    attempt,
                    failures,
                    sandbox_id: self.node.state.live_sandbox().unwrap().id.clone(),
                    state: ContainerState::Running,
                    created_at,
                    started_at: Some(created_at),
                    ..Container::default()
                };
                self.node.state.containers.insert(0, container);
            }
            Action::StopContainer { name, id, reason, .. } => {
                // A clean exit on SIGTERM is the easiest to mistake for success.
                self.exit(&id, 0);
                if reason.restarts(self.policy(&name)) {
                    self.node.restarting.insert(id);
                }
            }
            Action::RemoveContainer { id } => {
                self.node.state.containers.retain(|it| it.id != id);
                self.node.state.sandboxes.retain(|it| it.id != id);
            }
            Action::StopSandbox => self.stop_sandboxes(),
            Action::RemovePod => {
                assert!(is_terminal(self.phase()), "removed without a final phase: {}", self.case);
                (self.node.state, self.is_removed) = (PodState::default(), true);
            }
            other => panic!("unexpected {other:?}: {}", self.case),
        }
    }

    fn inject(&mut self, fault: Fault) {
        match fault {
            Fault::Deletion => self.node = std::mem::replace(&mut self.node, pod(&[])).deleted(30),
            Fault::Reboot => {
                for container in self.running() {
                    self.exit(&container.id, 255);
                }
                self.stop_sandboxes();
            }
            Fault::RebootWithEmptyRuntime => self.node.state = PodState::default(),
            Fault::LostSandbox => self.stop_sandboxes(),
            Fault::NewestRemoved => self.node.state.containers = self.inspected.iter().skip(1).cloned().collect(),
            Fault::AllRemoved | Fault::AllRemovedWhileKubeletIsDown => self.node.state.containers.clear(),
        }
        if matches!(fault, Fault::Reboot | Fault::RebootWithEmptyRuntime | Fault::AllRemovedWhileKubeletIsDown) {
            self.inspected.clear();
            self.node.restarting.clear();
            self.node.history = History::restore(&self.node.pod, &self.node.state, self.node.now);
        }
        self.report();
    }
}

fn shapes() -> Vec<Shape> {
    let layouts: [(&[&str], &str); 6] =
        [(&[], ""), (&[], "a"), (&["i"], "i"), (&["i", "s"], "b"), (&["s", "i"], ""), (&["s", "i"], "s")];
    let mut shapes = Vec::new();
    for (policy, policy_of_a) in [("Never", None), ("OnFailure", None), ("Always", None), ("Always", Some("Never"))] {
        for (inits, failing) in layouts {
            shapes.extend([false, true].map(|exits_early| Shape { policy, policy_of_a, inits, failing, exits_early }));
        }
    }
    shapes
}

fn check_at_every_step(fault: Fault) {
    const STEPS_MAX: usize = 40;
    for shape in shapes() {
        for steps in 0..STEPS_MAX {
            let mut life = Life::new(shape, format!("{fault:?} after {steps} steps of {shape:?}"));
            if !(0..steps).all(|_| life.step()) {
                break;
            }
            life.inject(fault);
            assert!((0..STEPS_MAX).any(|_| !life.step()), "never settles: {}", life.case);
            let is_expected = match shape.policy {
                _ if fault == Fault::Deletion => life.is_removed,
                "Never" => is_terminal(life.phase()),
                "OnFailure" => life.phase() == "Succeeded" && MAINS.iter().all(|name| life.completed.contains(*name)),
                _ => life.phase() == "Running" && life.running().iter().any(|it| it.name == "b"),
            };
            assert!(is_expected, "{}\n{}", life.case, life.node.status());
        }
    }
}

#[test]
fn invariants_hold_through_a_deletion() {
    check_at_every_step(Fault::Deletion);
}

#[test]
fn invariants_hold_through_a_reboot() {
    check_at_every_step(Fault::Reboot);
    check_at_every_step(Fault::RebootWithEmptyRuntime);
}

#[test]
fn invariants_hold_through_a_lost_sandbox() {
    check_at_every_step(Fault::LostSandbox);
}

#[test]
fn invariants_hold_through_removed_containers() {
    check_at_every_step(Fault::NewestRemoved);
    check_at_every_step(Fault::AllRemoved);
    check_at_every_step(Fault::AllRemovedWhileKubeletIsDown);
}
