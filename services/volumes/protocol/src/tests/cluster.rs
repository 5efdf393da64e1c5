//! The real state machines, between the model of the kernel and a store whose reads and writes can be late.

use std::collections::VecDeque;
use std::time::Duration;

use super::kernel::Kernels;
use crate::node::{Action, Machine, Observation, Timeouts};
use crate::{Connection, Disk, Record, State, Wait, Writer};

pub const NAMES: [&str; 3] = ["a", "b", "c"];

/// A rule that a test removes, by falsifying what the state machine sees or does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    Fencing,
    Restart,
    DisconnectBeforeClaim,
    WriteBeforeConnect,
    CompareAndSwap,
    KillBeforeResume,
    NoClaimAfterRestore,
}

#[derive(Clone, Debug)]
pub struct Process {
    machine: Machine,
    record: Option<Record>,
    actions: VecDeque<Action>,
    pub waiting: Option<Wait>,
}

#[derive(Clone, Debug)]
pub struct Cluster {
    pub kernels: Kernels,
    pub processes: [Process; 3],
    pub record: Record,
    pub now: Duration,
    pub without: Option<Rule>,
    /// For each node, a write that it stopped waiting for: the expected and the new record.
    delayed: [Option<(Record, Record)>; 3],
}

impl Process {
    fn new(name: &str) -> Self {
        Self { machine: Machine::new(name, Timeouts::default()), record: None, actions: VecDeque::new(), waiting: None }
    }
}

impl Cluster {
    /// A volume in use on node 0, with its second copy on node 1.
    pub fn paired() -> Self {
        let mut cluster = Self {
            kernels: Kernels::new(),
            processes: NAMES.map(Process::new),
            record: Record::new("first", 0, NAMES[0], 1 << 20).with_peer(Some(NAMES[1])),
            now: Duration::ZERO,
            without: None,
            delayed: Default::default(),
        };
        assert!(cluster.recovers());
        cluster
    }

    pub fn change(&mut self, writer: Writer<'_>, next: Record) {
        assert_eq!(self.record.permits(writer, &next), Ok(()));
        self.record = next;
    }

    pub fn restart(&mut self, i: usize) {
        self.processes[i] = Process::new(NAMES[i]);
    }

    pub fn reboot(&mut self, i: usize) {
        self.kernels.power_off(i);
        self.restart(i);
    }

    /// Reads the record, plans, or performs one action. Without the store, a read fails and a write is delayed.
    pub fn step(&mut self, i: usize, store_answers: bool) {
        let process = &mut self.processes[i];
        let Some(action) = process.actions.pop_front() else {
            if process.record.is_none() && store_answers {
                process.record = Some(self.record.clone());
            } else {
                self.plan(i);
            }
            return;
        };
        let record = process.record.take().unwrap_or_else(|| self.record.clone());
        let succeeded = match &action {
            Action::Write(next) if store_answers => self.swap(i, &record, next),
            Action::Write(next) => {
                self.delayed[i] = Some((record.clone(), next.clone()));
                false
            }
            _ => self.kernels.perform(i, &action, &record),
        };
        let process = &mut self.processes[i];
        if succeeded {
            process.machine.completed(&action, self.now);
        } else {
            process.actions.clear();
        }
        process.record = (!process.actions.is_empty()).then_some(record);
    }

    pub fn deliver(&mut self, i: usize) {
        if let Some((expected, next)) = self.delayed[i].take() {
            self.swap(i, &expected, &next);
        }
    }

    /// Lets `nodes` run for a second without faults. Returns the one that acknowledged a write.
    pub fn tick(&mut self, nodes: &[usize], store_answers: bool) -> Option<usize> {
        self.now += Duration::from_secs(1);
        for &i in nodes {
            self.kernels.notice(i);
            self.kernels.finish_resync(i);
            (0..6).for_each(|_| self.step(i, store_answers));
            nodes.iter().filter(|j| **j != i).for_each(|j| self.kernels.handshake(i, *j));
        }
        nodes.iter().copied().find(|i| self.kernels.write(*i))
    }

    /// Lets `nodes` run for longer than all timeouts. Returns the one that acknowledges writes in the end.
    pub fn run(&mut self, nodes: &[usize]) -> Option<usize> {
        (0..60).fold(None, |_, _| self.tick(nodes, true))
    }

    /// Whether the volume becomes writable, redundant and fully grown once the faults end, with no write lost.
    pub fn recovers(&mut self) -> bool {
        let healthy = (0..120).any(|_| {
            let serving = self.tick(&[0, 1, 2], true).and_then(|i| self.kernels.nodes[i].device);
            serving.is_some_and(|device| device.size_bytes >= self.record.size_bytes)
                && (self.record.state, self.record.switchover) == (State::Paired, false)
                && self.kernels.nodes.iter().filter(|node| node.complete).count() == 2
        });
        healthy && !self.kernels.lost && !self.kernels.may_deadlock
    }

    fn plan(&mut self, i: usize) {
        let (process, kernel) = (&mut self.processes[i], &mut self.kernels.nodes[i]);
        let mut observation = kernel.observe();
        if let (Some(Rule::Restart), Observation::Up(device)) = (self.without, &mut observation)
            && device.disk == Disk::Consistent
        {
            device.disk = Disk::UpToDate;
        }
        let mut plan = process.machine.plan(process.record.as_ref(), &observation, self.now);
        match (self.without, &plan.actions[..], &mut observation) {
            (Some(Rule::DisconnectBeforeClaim), [Action::Disconnect], Observation::Up(device))
                if device.connection == Connection::Connecting =>
            {
                device.connection = Connection::StandAlone;
                plan = process.machine.plan(process.record.as_ref(), &observation, self.now);
            }
            (Some(Rule::WriteBeforeConnect), [Action::Write(next)], _) if next.peer_ready => {
                plan.actions = vec![Action::Connect];
            }
            (Some(Rule::KillBeforeResume), [Action::KillUsers, ..], _) => drop(plan.actions.remove(0)),
            _ => {}
        }
        // Pods start when they can, and a drain evicts them.
        kernel.has_users = plan.mountable || (kernel.has_users && plan.waiting != Some(Wait::Users));
        process.record.take_if(|_| plan.actions.is_empty());
        (process.actions, process.waiting) = (plan.actions.into(), plan.waiting);
    }

    fn swap(&mut self, i: usize, expected: &Record, next: &Record) -> bool {
        assert_eq!(expected.permits(Writer::Node(NAMES[i]), next), Ok(()), "{expected:?} to {next:?}");
        let matches = self.record == *expected || self.without == Some(Rule::CompareAndSwap);
        if matches {
            self.record = next.clone();
        }
        matches
    }
}
