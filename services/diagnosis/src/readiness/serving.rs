//! Compares what `why` finds for a release's Services and routes before and after it. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use api_client::Target;
use objects::{gateway::Report, pod};
use proto::{
    Kind,
    k8s::{
        core::v1::{Pod, Secret, Service},
        networking::v1::{Ingress, IngressClass, NetworkPolicy},
    },
    traffic::KINDS,
};

use super::{affected, outcome::Problem, rollout::is};
use crate::{
    backends,
    container::running,
    explain::explain,
    remedies::template_owner,
    report::ObjectRef,
    service,
    snapshot::Snapshot,
    steps::SCALED_TO_ZERO,
    traffic::{Reason, Request},
};

/// How long a new error must last, because nodes and gateways follow a change with a delay.
const GRACE_MIN: Duration = Duration::from_secs(5);
const GRACE_MAX: Duration = Duration::from_secs(20);
/// An earlier success may come from a gateway's previous table.
const CONFIRMATION: Duration = Duration::from_secs(2);

/// Objects that cannot be read have no entry.
pub type Findings = BTreeMap<ObjectRef, Finding>;

#[derive(Clone, Debug, Default)]
pub struct Finding {
    exists: bool,
    pub error: Option<String>,
    /// The gateway is starting, or has not seen this version.
    pub is_pending: bool,
    /// Another controller may be about to provide its pods, or to serve it.
    may_await_controller: bool,
    checks: Vec<Request>,
    /// The uids of its pods that count as ready before they listen.
    unprobed: BTreeSet<String>,
}

impl Finding {
    /// One of the checks, if the application rejected all of them.
    pub fn rejection(&self) -> Option<&Request> {
        self.checks.first().filter(|_| self.checks.iter().all(Request::is_rejected))
    }
}

/// The Services and routes among `objects`, the Services of the affected pods, and the routes to all these Services.
pub fn subjects(snapshot: &Snapshot, objects: &[ObjectRef]) -> BTreeSet<ObjectRef> {
    let workloads = affected::workloads(snapshot, objects);
    let mut all = BTreeSet::from_iter(objects.iter().filter(|one| target(one).is_some()).cloned());
    let policies = objects.iter().filter(|one| is::<NetworkPolicy>(one));
    for namespace in BTreeSet::from_iter(workloads.iter().chain(policies.clone()).map(|one| &one.namespace)) {
        let has_policy = policies.clone().any(|policy| policy.namespace == *namespace);
        let mut pods = snapshot.list::<Pod>(namespace).unwrap_or_default();
        pods.retain(|pod| {
            has_policy || workloads.contains(&template_owner(pod)) || workloads.contains(&ObjectRef::of(&***pod))
        });
        for service in snapshot.list::<Service>(namespace).unwrap_or_default() {
            if pods.iter().any(|pod| service::selects(service, pod)) {
                all.insert(ObjectRef::of(&**service));
            }
        }
    }
    for namespace in BTreeSet::from_iter(all.iter().map(|one| one.namespace.clone())) {
        for [kind, group, _] in KINDS {
            let Some(list) = target(&ObjectRef::new(&format!("{group}/v1"), kind, &namespace, "")) else { continue };
            for (route, _) in snapshot.metadata(&list) {
                if services_of(snapshot, &route).iter().any(|service| all.contains(service)) {
                    all.insert(route);
                }
            }
        }
    }
    all
}

/// Returns `None` for anything but a Service or a route.
fn target(object: &ObjectRef) -> Option<Target> {
    let (group, version) = object.api_version.split_once('/').unwrap_or(("", &object.api_version));
    let mut kinds = KINDS.into_iter().chain([["Service", "", "services"]]);
    let [.., resource] = kinds.find(|names| names[0] == object.kind && names[1] == group)?;
    let [group, version, resource] = [group, version, resource].map(str::to_owned);
    let (namespace, name) = (object.namespace.clone(), object.name.clone());
    Some(Target { group, version, resource, namespace, name, ..Target::default() })
}

fn services_of(snapshot: &Snapshot, object: &ObjectRef) -> Vec<ObjectRef> {
    let named = if is::<Service>(object) {
        return vec![object.clone()];
    } else if is::<Ingress>(object) {
        snapshot.get::<Ingress>(&object.namespace, &object.name).present().map(backends::of_ingress)
    } else {
        target(object).and_then(|route| snapshot.other(&route)).map(backends::of_route)
    };
    named.iter().flatten().map(|(namespace, backend)| ObjectRef::named::<Service>(namespace, &backend.name)).collect()
}

pub fn examine<'a>(snapshot: &Snapshot, subjects: impl IntoIterator<Item = &'a ObjectRef>) -> Findings {
    subjects.into_iter().filter_map(|object| Some((object.clone(), finding(snapshot, object)?))).collect()
}

/// Examines the subjects of `before` again. A deleted Service is an error while it has clients.
pub fn reexamine(snapshot: &Snapshot, before: &Findings) -> Findings {
    let mut now = examine(snapshot, before.keys());
    for (object, after) in &mut now {
        if is::<Service>(object) && !after.exists && before[object].exists {
            after.error = running::of_clients(snapshot, object).map(|cause| cause.text);
        }
    }
    now
}

fn finding(snapshot: &Snapshot, object: &ObjectRef) -> Option<Finding> {
    let subject = target(object)?;
    let Some((_, meta)) = snapshot.metadata(&subject).pop().filter(|(_, meta)| meta.deletion_timestamp.is_none())
    else {
        return snapshot.has_read(subject).then(Finding::default);
    };
    let mut found = Finding { exists: true, ..Finding::default() };
    for named in services_of(snapshot, object) {
        let service = snapshot.get::<Service>(&named.namespace, &named.name).present();
        for pod in snapshot.list::<Pod>(&named.namespace)? {
            let is_probed = pod::spec(pod).containers.iter().all(|container| container.readiness_probe.is_some());
            if !is_probed && service.is_some_and(|service| service::selects(service, pod)) {
                found.unprobed.insert(pod.meta().uid.clone());
            }
        }
    }
    let report = Report::of(meta);
    found.is_pending = report.as_ref().is_some_and(|it| !it.programmed || it.observed_generation != meta.generation);
    if found.is_pending {
        return Some(found);
    }
    let diagnosis = explain(snapshot, &subject);
    let mut faulty = diagnosis.steps.iter().filter(|step| step.is_problem).map(|step| &step.object);
    // With another Ingress controller, these are a pending certificate and a pending address.
    let is_late = report.is_none()
        && is::<Ingress>(object)
        && faulty.clone().any(|one| is::<Secret>(one) || is::<IngressClass>(one));
    if is_late || diagnosis.steps.iter().any(|step| step.finding == SCALED_TO_ZERO) {
        return Some(found);
    }
    found.may_await_controller =
        report.is_none() && faulty.all(|one| one == object || !is::<Service>(object) && !is::<Service>(one));
    found.error = diagnosis.is_problem().then(|| diagnosis.cause.clone());
    if report.is_some() {
        found.checks = snapshot.route_checks(object, true);
    }
    Some(found)
}

fn is_bad(check: &Request) -> bool {
    check.is_failure() || check.reason == Reason::Unanswered
}

/// What fails now and did not before. An earlier error of a route does not excuse another path that worked.
fn regression(before: &Finding, after: &Finding) -> Option<String> {
    let was_sound = before.error.is_none() && !before.is_pending && !before.checks.iter().any(is_bad);
    let error = after.error.clone().filter(|_| was_sound && (before.exists || !after.may_await_controller));
    let has_worked = |check: &&Request| {
        let mut same = before.checks.iter().filter(|old| old.host == check.host && old.path == check.path).peekable();
        same.peek().is_some() && same.all(|old| old.is_success() && (is_bad(check) || old.status < 400))
    };
    let mut failed = after.checks.iter().filter(|check| is_bad(check) || check.is_rejected());
    error.or_else(|| failed.find(has_worked).map(Request::to_string))
}

/// Decides from successive findings. Times are since the workloads were ready.
pub struct Comparison<'a> {
    before: &'a Findings,
    timeout: Duration,
    broken_since: Option<Duration>,
}

impl<'a> Comparison<'a> {
    pub fn new(before: &'a Findings, timeout: Duration) -> Self {
        Self { before, timeout, broken_since: None }
    }

    /// Returns what the release has broken, or `None` while that is undecided.
    pub fn observe(&mut self, now: &Findings, elapsed: Duration) -> Option<Vec<Problem>> {
        let (mut problems, mut may_be_starting) = (Vec::new(), false);
        for (object, before) in self.before {
            let Some(after) = now.get(object) else { continue };
            let Some(cause) = regression(before, after) else { continue };
            let reason = if before.exists { "stopped working" } else { "does not work" };
            problems.push(Problem { cause, ..Problem::new(object, reason) });
            may_be_starting |= !after.unprobed.is_subset(&before.unprobed);
        }
        let grace = self.timeout.clamp(GRACE_MIN, GRACE_MAX);
        if problems.is_empty() {
            // The absence of evidence does not end an error.
            let is_unclear = self.before.iter().any(|(object, before)| {
                now.get(object).is_none_or(|after| {
                    after.is_pending
                        || self.broken_since.is_some() && after.checks.is_empty() && !before.checks.is_empty()
                })
            });
            let is_early =
                elapsed < CONFIRMATION && now.iter().any(|(object, after)| after.exists && !is::<Service>(object));
            return (elapsed >= grace || !(is_unclear || is_early)).then_some(problems);
        }
        let since = *self.broken_since.get_or_insert(elapsed);
        (elapsed >= since + grace && (!may_be_starting || elapsed >= self.timeout)).then_some(problems)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each status is that of another path.
    fn route(error: Option<&str>, statuses: &[u32]) -> Finding {
        let checks = statuses.iter().enumerate().map(|(index, status)| Request {
            status: *status,
            path: format!("/{index}"),
            ..Request::default()
        });
        Finding { exists: true, error: error.map(str::to_owned), checks: checks.collect(), ..Finding::default() }
    }

    /// The second of the decision, and whether the release fails. The last finding repeats.
    fn decide(before: Finding, after: &[Finding]) -> (usize, bool) {
        let named = |finding: Finding| Findings::from([(ObjectRef::named::<Ingress>("shop", "web"), finding)]);
        let before = named(before);
        let mut comparison = Comparison::new(&before, Duration::from_secs(90));
        let decided = (0..100_usize).find_map(|second| {
            let now = named(after[second.min(after.len() - 1)].clone());
            Some((second, !comparison.observe(&now, Duration::from_secs(second as u64))?.is_empty()))
        });
        decided.unwrap()
    }

    #[test]
    fn only_new_and_lasting_errors_fail_a_release() {
        let (good, bad) = (|| route(None, &[200, 200]), || route(Some("500"), &[200, 500]));
        assert_eq!(decide(good(), &[good(), bad()]), (21, true));
        assert_eq!(decide(good(), &[bad(), bad(), bad(), good()]), (3, false));
        assert_eq!(decide(bad(), &[bad()]), (2, false));
        assert_eq!(decide(bad(), &[route(Some("500"), &[500, 500])]), (20, true));
        assert_eq!(decide(Finding::default(), &[bad()]), (20, true));
        assert_eq!(decide(good(), &[Finding { is_pending: true, ..route(None, &[]) }]), (20, false));
    }

    #[test]
    fn new_pods_without_a_readiness_probe_get_the_whole_timeout() {
        let starting = Finding { unprobed: ["new".to_owned()].into(), ..route(Some("502"), &[502]) };
        assert_eq!(decide(route(None, &[200]), &[starting]), (90, true));
    }

    #[test]
    fn lost_page_fails_a_release_but_a_new_login_does_not() {
        for (before, after, fails) in [(200, 404, true), (302, 400, true), (200, 401, false), (404, 404, false)] {
            assert_eq!(decide(route(None, &[before]), &[route(None, &[after])]).1, fails, "{before} to {after}");
        }
    }
}
