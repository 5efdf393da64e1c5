//! Runs the state machine against a model of two nodes, with an application that writes whenever it can.

use objects::volume::moves::{Move, Phase};

use super::plan::{Event, Permanent, Step, next, steps};

const SOURCE: usize = 0;
const TARGET: usize = 1;

/// A directory is modeled as the number of writes in it.
#[derive(Debug, Default)]
struct Model {
    acknowledged: u32,
    live: [Option<u32>; 2],
    sealed: Option<u32>,
    incoming: Option<u32>,
    retired: Option<u32>,
    location: usize,
    is_fenced: bool,
    pod: Option<usize>,
    has_sessions: bool,
}

impl Model {
    fn apply(&mut self, step: Step) {
        match step {
            Step::CheckSpace => self.has_sessions = true,
            Step::CopyLive => assert!(self.has_sessions),
            Step::Fence => self.is_fenced = true,
            Step::StopPods | Step::DeleteLatePods => self.pod = self.pod.filter(|node| *node != SOURCE),
            Step::Seal => self.sealed = self.live[SOURCE].take(),
            Step::CopyChanges => self.incoming = self.sealed.filter(|_| self.has_sessions),
            Step::Install => self.live[TARGET] = self.incoming.take().or(self.live[TARGET]),
            Step::Switch => (self.location, self.is_fenced) = (TARGET, false),
            Step::Retire => self.retired = self.sealed.take().or(self.retired),
            Step::Unfence => self.is_fenced = false,
            Step::Unseal => self.live[SOURCE] = self.sealed.take().or(self.live[SOURCE]),
            Step::Discard => self.incoming = None,
        }
        assert!(self.live.contains(&None), "both copies can be mounted: {self:?}");
        assert!(self.sealed.is_none() || self.live[TARGET].is_none(), "stale files can be unsealed: {self:?}");
        if self.pod.is_none() && !self.is_fenced && self.live[self.location].is_some() {
            self.pod = Some(self.location);
        }
        if let Some(node) = self.pod {
            assert_eq!(self.live[node], Some(self.acknowledged), "writes were lost at {step:?}");
            self.acknowledged += 1;
            self.live[node] = Some(self.acknowledged);
        }
    }
}

#[derive(Clone, Copy)]
enum Crash {
    Master,
    Node,
}

/// Crashes happen at numbered points: before and after the effect of each step.
fn run(crashes: &[(u32, Crash)]) -> Phase {
    let mut world = Model { live: [Some(0), None], pod: Some(SOURCE), ..Model::default() };
    let (mut record, mut point) = (Move::default(), 0);
    while !record.phase.is_final() {
        let mut effects = steps(record.phase).iter().flat_map(|step| [None, Some(*step)]);
        let crash = effects.find_map(|effect| {
            if let Some(step) = effect {
                world.apply(step);
            }
            point += 1;
            crashes.iter().find(|(at, _)| *at == point).map(|(_, crash)| *crash)
        });
        world.has_sessions &= crash.is_none();
        let event = match crash {
            None => Event::Completed,
            Some(Crash::Master) => Event::Resumed,
            Some(Crash::Node) => Event::Failed("unreachable".to_owned()),
        };
        record = next(&record, event);
        assert!(point < 200, "the move does not end");
    }
    let has_moved = record.phase == Phase::Succeeded;
    assert_eq!(world.pod, Some(if has_moved { TARGET } else { SOURCE }), "{world:?}");
    assert_eq!((world.retired.is_some(), world.sealed, world.incoming), (has_moved, None, None));
    record.phase
}

#[test]
fn crashes_at_any_two_points_lose_no_write_and_leave_the_application_running() {
    for first in 0..=20 {
        for second in first + 1..=46 {
            assert_eq!(run(&[(first, Crash::Master), (second, Crash::Master)]), Phase::Succeeded);
            run(&[(first, Crash::Master), (second, Crash::Node)]);
            run(&[(first, Crash::Node), (second, Crash::Master)]);
            run(&[(first, Crash::Node), (second, Crash::Node)]);
        }
    }
}

#[test]
fn repeated_interruptions_end_the_move() {
    assert_eq!(run(&[(1, Crash::Master), (2, Crash::Master), (3, Crash::Master)]), Phase::Failed);
}

#[test]
fn only_a_permanent_error_ends_a_switch() {
    let record = Move { phase: Phase::Switching, ..Move::default() };
    assert_eq!(next(&record, super::failure(anyhow::anyhow!("unreachable"))).phase, Phase::Switching);
    assert_eq!(next(&record, super::failure(Permanent("no copy".to_owned()).into())).phase, Phase::Failed);
}
