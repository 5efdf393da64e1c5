//! Decides which problems are news. Pure: it counts checks instead of reading a clock.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::findings::{Finding, Observation};

/// A problem is reported after this many sightings. They need not be consecutive: a crash loop looks healthy at times.
const SIGHTINGS: u32 = 3;
/// A problem is resolved after this many consecutive checks without it. Each relapse doubles that.
const ABSENCES: u32 = 5;
/// This many partial checks count as one absence. Ignoring them would let one dead node keep all problems open.
const PARTIAL_CHECKS: u32 = 12;
const RELAPSES_MAX: u32 = 4;
/// For how many checks a resolved problem is remembered, to recognize a relapse.
const REMEMBERED_CHECKS: u32 = 120;
/// After a burst of delivery attempts, one is allowed every few checks.
const BURST: u32 = 10;
const CHECKS_PER_ATTEMPT: u32 = 10;
/// These bound the stored record. Errors of the cluster itself have their own quota.
const NAMESPACE_PROBLEMS_MAX: usize = 50;
const PROBLEMS_MAX: usize = 400;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Incident {
    pub finding: Finding,
    /// The first sighting, in seconds since 1970.
    pub since: i64,
}

#[derive(Default)]
pub struct News {
    pub problems: Vec<Incident>,
    pub resolved: Vec<Incident>,
}

#[derive(Default)]
pub struct Tracker {
    tracked: BTreeMap<String, Tracked>,
    /// By id: the number of resolutions, and the checks since the last.
    resolved: BTreeMap<String, (u32, u32)>,
    /// The rate limit, as a leaky bucket.
    debt: u32,
}

#[derive(Default)]
struct Tracked {
    latest: Incident,
    reported: Option<Incident>,
    sightings: u32,
    absences: u32,
    partial_checks: u32,
    relapses: u32,
}

impl Tracked {
    /// A warning that becomes an error is reported again.
    fn is_unreported(&self) -> bool {
        let has_escalated = |reported: &Incident| self.latest.finding.is_error && !reported.finding.is_error;
        self.sightings >= SIGHTINGS && self.reported.as_ref().is_none_or(has_escalated)
    }

    fn is_gone(&self) -> bool {
        self.absences >= ABSENCES << self.relapses.min(RELAPSES_MAX)
    }
}

impl Tracker {
    /// Continues from the result of [`Self::reported`].
    pub fn resume(reported: &[Incident]) -> Self {
        let tracked = reported.iter().map(|incident| {
            let (latest, reported) = (incident.clone(), Some(incident.clone()));
            (incident.finding.id.clone(), Tracked { latest, reported, sightings: SIGHTINGS, ..Tracked::default() })
        });
        Self { tracked: tracked.collect(), ..Self::default() }
    }

    /// The open problems that the receiver knows. Changes only with a delivery.
    pub fn reported(&self) -> Vec<Incident> {
        self.tracked.values().filter_map(|tracked| tracked.reported.clone()).collect()
    }

    /// Records one check, and returns what to send now. That is offered again until [`Self::delivered`] is called.
    pub fn observe(&mut self, observation: &Observation, includes_warnings: bool, now: i64) -> Option<News> {
        for tracked in self.tracked.values_mut().filter(|tracked| observation.covers(&tracked.latest.finding)) {
            let is_uncertain = tracked.reported.is_some() && observation.may_hide(&tracked.latest.finding);
            tracked.partial_checks = if is_uncertain { (tracked.partial_checks + 1) % PARTIAL_CHECKS } else { 0 };
            tracked.absences = tracked.absences.saturating_add((tracked.partial_checks == 0).into());
        }
        // Of findings with the same id, the first is the most severe.
        let distinct: BTreeMap<_, _> =
            observation.findings.iter().rev().map(|finding| (&finding.id, finding)).collect();
        for (id, finding) in distinct {
            if self.tracked.contains_key(id) || ((includes_warnings || finding.is_error) && self.has_room(finding)) {
                self.sight(finding, now);
            }
        }
        self.tracked.retain(|_, tracked| tracked.sightings >= SIGHTINGS || tracked.absences < ABSENCES);
        self.resolved.retain(|_, (_, checks)| {
            *checks += 1;
            *checks < REMEMBERED_CHECKS
        });
        self.debt = self.debt.saturating_sub(1);
        let news = self.news();
        if (news.problems.is_empty() && news.resolved.is_empty()) || self.debt > (BURST - 1) * CHECKS_PER_ATTEMPT {
            return None;
        }
        self.debt += CHECKS_PER_ATTEMPT;
        Some(news)
    }

    /// The receiver has accepted the news of the last check.
    pub fn delivered(&mut self) {
        for tracked in self.tracked.values_mut().filter(|tracked| tracked.is_unreported()) {
            tracked.reported = Some(tracked.latest.clone());
        }
        for (id, gone) in self.tracked.extract_if(.., |_, tracked| tracked.is_gone()) {
            self.resolved.insert(id, (gone.relapses.saturating_add(1), 0));
        }
    }

    /// Lets a corrected configuration take effect at once.
    pub fn reset_rate_limit(&mut self) {
        self.debt = 0;
    }

    fn sight(&mut self, finding: &Finding, now: i64) {
        let relapses = self.resolved.get(&finding.id).map_or(0, |(count, _)| *count);
        let new = || Tracked { latest: Incident { since: now, ..Incident::default() }, relapses, ..Tracked::default() };
        let tracked = self.tracked.entry(finding.id.clone()).or_insert_with(new);
        tracked.latest.finding.clone_from(finding);
        (tracked.sightings, tracked.absences) = (tracked.sightings.saturating_add(1), 0);
    }

    fn has_room(&self, new: &Finding) -> bool {
        let known = self.tracked.values().map(|tracked| &tracked.latest.finding);
        let peers = known.filter(|known| known.namespace == new.namespace && known.is_error == new.is_error);
        peers.count() < NAMESPACE_PROBLEMS_MAX && (new.namespace.is_empty() || self.tracked.len() < PROBLEMS_MAX)
    }

    fn news(&self) -> News {
        let select = |is_wanted: fn(&Tracked) -> bool| {
            let wanted = self.tracked.values().filter(|tracked| is_wanted(tracked));
            let mut incidents: Vec<Incident> = wanted.map(|tracked| tracked.latest.clone()).collect();
            incidents.sort_by_cached_key(|Incident { finding, .. }| {
                (!finding.is_error, finding.namespace.clone(), finding.object.clone())
            });
            incidents
        };
        News { problems: select(Tracked::is_unreported), resolved: select(Tracked::is_gone) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One check per character: `e` error, `w` warning, `.` healthy, `?` failed check, `u` unreachable machine, `E` and
    /// `_` as `e` and `.` while the receiver is down, `r` as `e` after a restart. Returns `+` for a report, `-` for a
    /// resolution, and `*` for both.
    fn run(checks: &str) -> String {
        let mut tracker = Tracker::default();
        let check = |check: char| {
            if check == 'r' {
                tracker = Tracker::resume(&tracker.reported());
            }
            let finding =
                Finding { is_error: check != 'w', cause: "the disk on n1 is full".into(), ..Finding::default() };
            let observation = Observation {
                findings: Vec::from_iter("ewEr".contains(check).then_some(finding)),
                unreachable: Vec::from_iter((check == 'u').then(|| "n1".to_owned())),
                diagnosis_error: (check == '?').then(String::new),
                ..Observation::default()
            };
            let Some(news) = tracker.observe(&observation, true, 0).filter(|_| !"E_".contains(check)) else {
                return ' ';
            };
            tracker.delivered();
            [' ', '+', '-', '*'][news.problems.len() + 2 * news.resolved.len()]
        };
        checks.chars().map(check).collect()
    }

    #[test]
    fn problem_is_reported_once_and_resolved_once_across_restarts() {
        assert_eq!(run("eeeereee......"), "  +         - ");
    }

    #[test]
    fn brief_problems_are_not_reported() {
        assert_eq!(run("ee.....ee.....").trim(), "");
    }

    #[test]
    fn flapping_problem_stays_open() {
        assert_eq!(run(&"e...".repeat(50)).trim(), "+");
        assert_eq!(run(&"eee............".repeat(50)).replace(' ', ""), "+-+-+");
    }

    #[test]
    fn problem_that_cannot_be_checked_is_not_resolved() {
        assert_eq!(run("eee??????uuuuuu").trim(), "+");
    }

    #[test]
    fn warning_is_reported_again_only_when_it_first_becomes_an_error() {
        assert_eq!(run("wwwwewewe"), "  + +    ");
    }

    #[test]
    fn partial_checks_resolve_an_object_only_slowly() {
        let finding = Finding { object: "deployment/web".into(), ..Finding::default() };
        let mut tracker = Tracker::resume(&[Incident { finding, since: 0 }]);
        let partial = Observation { is_partial: true, ..Observation::default() };
        assert_eq!((1..100).find(|_| tracker.observe(&partial, true, 0).is_some()), Some(60));
    }

    #[test]
    fn news_waits_for_the_receiver() {
        assert_eq!(run("EEEEee"), "    + ");
        assert_eq!(run("EEE______.."), "         * ");
    }

    #[test]
    fn flood_is_limited_and_leaves_room_for_other_namespaces() {
        let (mut tracker, mut observation, mut messages) = (Tracker::default(), Observation::default(), 0);
        for check in 0..100 {
            let namespace = if check == 80 { "quiet" } else { "busy" }.to_owned();
            observation.findings.push(Finding { id: check.to_string(), namespace, ..Finding::default() });
            if tracker.observe(&observation, true, 0).is_some() {
                tracker.delivered();
                messages += 1;
            }
        }
        assert!(messages <= 20, "{messages}");
        assert_eq!(tracker.reported().len(), NAMESPACE_PROBLEMS_MAX + 1);
    }
}
