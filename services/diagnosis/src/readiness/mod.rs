//! Waits until the workloads that a change affects are ready and stay ready (docs/design/0068).
//!
//! This file does the I/O. The decisions are in `monitor`.

pub(crate) mod affected;
mod baseline;
pub(crate) mod monitor;
mod outcome;
mod rollout;
mod serving;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use api_client::{Client, Error, Target, error::failure, target_of};
use objects::annotation::RESTARTED_AT;
use proto::{
    Kind,
    codec::schema,
    forestay::api::v1::{Change, ListChangesRequest, PatchRequest, WriteOptions, patch_request::Type},
    k8s::{
        core::v1::Pod,
        meta::v1::{DeleteOptions, Preconditions},
    },
};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};
use tonic::metadata::MetadataValue;

pub use baseline::Baseline;
pub use outcome::{Outcome, Problem, Verdict};

use crate::{
    outdated,
    read::{self, Source},
    remedies::template_owner,
    report::ObjectRef,
    snapshot::Snapshot,
    steps::listed,
};
use monitor::{Action, Monitor};
use rollout::Progress;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Limits one observation or write.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Attempts at a request that must succeed for the wait to continue.
const ATTEMPTS: usize = 5;
/// The number of problems whose cause is looked up.
const DIAGNOSED_MAX: usize = 3;

#[derive(Clone, Debug)]
pub struct Options {
    /// How long workloads may take to become ready.
    pub timeout: Duration,
    /// How long they must then stay ready without a container restart.
    pub stable_for: Duration,
    /// The program that the history records for restarts.
    pub program: &'static str,
    /// Groups restarts with other changes in the history. The default is the client's session.
    pub session: Option<String>,
}

impl Default for Options {
    fn default() -> Self {
        Self { timeout: Duration::from_mins(5), stable_for: Duration::from_secs(10), program: "stay", session: None }
    }
}

impl Options {
    /// A request that the history attributes to this program and session.
    pub fn request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request.metadata_mut().insert("forestay-command", MetadataValue::from_static(self.program));
        if let Some(session) = self.session.as_ref().and_then(|session| session.parse().ok()) {
            request.metadata_mut().insert("kubectl-session", session);
        }
        request
    }
}

/// Waits for the workloads among `objects`, which were just written or deleted, and for those that use one of them.
/// Restarts workloads with outdated configuration and replaces stuck pods; `progress` gets a sentence for each.
pub async fn wait(
    source: impl Into<Source>,
    objects: &[ObjectRef],
    options: &Options,
    mut progress: impl FnMut(&str),
) -> Outcome {
    let source = source.into();
    let mut outcome = Box::pin(watch(&source, objects, options, &mut progress)).await.unwrap_or_else(|error| {
        let problem = objects.first().map(|first| Problem::new(first, format!("could not be checked: {error}")));
        Outcome { verdict: Verdict::Unverified, workloads: Vec::new(), problems: Vec::from_iter(problem) }
    });
    let diagnosed = if outcome.verdict == Verdict::NotReady { DIAGNOSED_MAX } else { 0 };
    for problem in outcome.problems.iter_mut().take(diagnosed) {
        let subject = target(&problem.object);
        if let Ok(found) = limited(Box::pin(crate::diagnose(source.clone(), &subject))).await
            && !problem.reason.contains(found.cause.trim_end_matches('.'))
        {
            problem.cause = found.cause;
        }
    }
    outcome
}

/// Names the pods that still use another version of one of `objects`, with the command that restarts them.
/// Returns nothing if the pods cannot be read.
pub async fn restart_hints(source: impl Into<Source>, objects: &[ObjectRef]) -> Vec<String> {
    let (source, mut snapshot) = (source.into(), Snapshot::unread(read::now()));
    let Ok(changes) = configuration_changes(&source, &mut snapshot, objects, &mut Vec::new()).await else {
        return Vec::new();
    };
    let decide = |snapshot: &Snapshot| hints(snapshot, objects, &changes);
    read::complete(&source, &mut snapshot, decide).await.unwrap_or_default()
}

fn hints(snapshot: &Snapshot, objects: &[ObjectRef], changes: &[Change]) -> Vec<String> {
    let mut groups: BTreeMap<_, Vec<String>> = BTreeMap::new();
    for pod in affected::users(snapshot, objects) {
        for found in outdated::of_pod(snapshot, pod, changes) {
            let group = (template_owner(pod), found.source, outdated::remedy(pod).to_string());
            groups.entry(group).or_default().push(ObjectRef::of(pod).to_string());
        }
    }
    let lines = groups.iter().map(|((_, source, remedy), pods)| {
        format!("{} started with a different version of {source}. {remedy}", listed(pods))
    });
    lines.collect()
}

async fn watch(
    source: &Source,
    objects: &[ObjectRef],
    options: &Options,
    progress: &mut impl FnMut(&str),
) -> Result<Outcome, Error> {
    let Affected { workloads, changes, forbidden } = retried(|| find_affected(source, objects)).await?;
    if !forbidden.is_empty() {
        let forbidden = forbidden.join(", ");
        progress(&format!(
            "Warning: you do not have permission to read {forbidden}, so pods that crash or use outdated configuration may go undetected."
        ));
    }
    let (mut monitor, began) = (Monitor::new(workloads.clone(), options.timeout, options.stable_for), Instant::now());
    loop {
        let read_at = Instant::now();
        let snapshot = retried(|| observe(source, &workloads, &monitor, &changes)).await?;
        let (actions, outcome) = monitor.observe(&snapshot, &changes, began.elapsed());
        // Large namespaces and busy servers are read less often.
        let pause = POLL_INTERVAL.max(read_at.elapsed());
        for action in actions {
            let report = execute(&source.client, action, options).await;
            progress(&report);
        }
        match outcome {
            Some(outcome) => return Ok(outcome),
            None => sleep(pause).await,
        }
    }
}

struct Affected {
    workloads: BTreeSet<ObjectRef>,
    changes: Vec<Change>,
    /// What the user may not read. Only the workloads themselves are required.
    forbidden: Vec<String>,
}

async fn find_affected(source: &Source, objects: &[ObjectRef]) -> Result<Affected, Error> {
    let mut snapshot = Snapshot::unread(read::now());
    let decide = |snapshot: &Snapshot| {
        let workloads = affected::workloads(snapshot, objects);
        // Find out now whether the user may list pods.
        workloads.iter().for_each(|workload| drop(snapshot.list::<Pod>(&workload.namespace)));
        workloads
    };
    let workloads = read::complete(source, &mut snapshot, decide).await?;
    let mut forbidden = Vec::from_iter(snapshot.forbidden().map(ToString::to_string));
    let unreadable = snapshot.unreadable();
    let has_unknown =
        workloads.iter().filter_map(|one| rollout::of(&snapshot, one)).any(|one| one.progress == Progress::Unknown);
    if has_unknown || unreadable.iter().any(|what| !forbidden.contains(what)) {
        let unreadable = unreadable.join(", ");
        return Err(Error::from_status(failure(503, "ServiceUnavailable", format!("cannot read {unreadable}"))));
    }
    let changes = configuration_changes(source, &mut snapshot, objects, &mut forbidden).await?;
    Ok(Affected { workloads, changes, forbidden })
}

/// The changes to the ConfigMaps and Secrets among `objects` since their oldest reader was created.
async fn configuration_changes(
    source: &Source,
    snapshot: &mut Snapshot,
    objects: &[ObjectRef],
    forbidden: &mut Vec<String>,
) -> Result<Vec<Change>, Error> {
    let decide = |snapshot: &Snapshot| {
        let mut oldest = BTreeMap::new();
        for pod in affected::users(snapshot, objects) {
            let created = pod.meta().creation_timestamp.as_ref().map_or(0, |time| time.seconds.saturating_mul(1000));
            for object in outdated::sources(pod).into_iter().filter(|object| objects.contains(object)) {
                let since = oldest.entry(object).or_insert(created);
                *since = created.min(*since);
            }
        }
        oldest
    };
    let mut changes = Vec::new();
    for (object, since) in read::complete(source, snapshot, decide).await? {
        let request = ListChangesRequest { target: Some(target(&object)), since, ..Default::default() };
        match source.client.history().list(request).await.map_err(Error::from) {
            Err(error) if error.is_forbidden() => forbidden.push(format!("the history of {object}")),
            response => changes.extend(response?.into_inner().changes),
        }
    }
    Ok(changes)
}

/// Reads workloads before their pods, so that a complete rollout is never paired with the pods that it replaced.
async fn observe(
    source: &Source,
    workloads: &BTreeSet<ObjectRef>,
    monitor: &Monitor,
    changes: &[Change],
) -> Result<Snapshot, Error> {
    let mut snapshot = Snapshot::unread(read::now());
    let rollouts = |snapshot: &Snapshot| workloads.iter().filter_map(|one| rollout::of(snapshot, one)).count();
    read::complete(source, &mut snapshot, rollouts).await?;
    let trial = |snapshot: &Snapshot| monitor.clone().observe(snapshot, changes, Duration::ZERO);
    read::complete(source, &mut snapshot, trial).await?;
    Ok(snapshot)
}

/// Returns the sentence to report. The monitor sees the consequences of a failure by itself.
async fn execute(client: &Client, action: Action, options: &Options) -> String {
    match action {
        Action::Report(text) => text,
        Action::Restart { workload, source } => {
            let now = process_runtime::clock::system().now().to_string();
            let patch = json!({"spec": {"template": {"metadata": {"annotations": {RESTARTED_AT: now}}}}});
            let request = PatchRequest {
                target: Some(target(&workload)),
                r#type: Type::Merge.into(),
                patch: patch.to_string().into(),
                options: Some(WriteOptions { field_manager: "stay".to_owned(), dry_run: false }),
                force: false,
            };
            match retried(|| send_patch(client, options.request(request.clone()))).await {
                Ok(()) => format!("Restarting {workload}, whose pods started with a different version of {source}."),
                Err(error) => format!("Cannot restart {workload}: {error}"),
            }
        }
        Action::Replace { pod, uid, reason } => {
            let preconditions = Some(Preconditions { uid: Some(uid), resource_version: None });
            let options = DeleteOptions { preconditions, ..DeleteOptions::default() };
            match retried(|| client.delete_object(target(&pod), options.clone())).await {
                Err(error) if !error.is_not_found() && !error.is_conflict() => {
                    format!("Cannot delete {pod}, which {reason}: {error}")
                }
                _ => format!("Replacing {pod}, which {reason}."),
            }
        }
    }
}

async fn send_patch(client: &Client, request: tonic::Request<PatchRequest>) -> Result<(), Error> {
    client.raw().patch(request).await?;
    Ok(())
}

async fn retried<T, F: Future<Output = Result<T, Error>>>(request: impl Fn() -> F) -> Result<T, Error> {
    for _ in 1..ATTEMPTS {
        match limited(request()).await {
            Err(error) if error.is_transient() => {}
            result => return result,
        }
        sleep(POLL_INTERVAL).await;
    }
    limited(request()).await
}

async fn limited<T>(request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let result = timeout(REQUEST_TIMEOUT, request).await;
    result.unwrap_or_else(|_| Err(Error::from_status(failure(504, "Timeout", "the API server is not responding"))))
}

/// The target of a built-in object.
fn target(object: &ObjectRef) -> Target {
    let mut all = schema().resources().iter();
    let info = all.find(|info| info.resource.kind == object.kind && info.api_version() == object.api_version);
    info.map(|info| target_of(&info.resource, &object.namespace, &object.name)).unwrap_or_default()
}
