//! Container logs.

use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use jiff::{SignedDuration, Timestamp};
use objects::reason;
use proto::{
    Kind,
    forestay::node::v1::{LogsRequest, LogsResponse},
    k8s::core::v1::Pod,
};
use tonic::Status;

use super::{ResponseStream, to_status};
use crate::{
    pod::snapshot::status,
    runtime::{Container, LogOptions, PodState, Runtime},
};

pub async fn read(
    runtime: &Arc<dyn Runtime>,
    container: &Container,
    request: &LogsRequest,
) -> Result<ResponseStream<LogsResponse>, Status> {
    let options = LogOptions {
        follow: request.follow && container.is_running(),
        timestamps: request.timestamps,
        tail_lines: request.tail_lines,
        since: since(request, Timestamp::now()),
    };
    let log = runtime.logs(&container.id, &options).await.map_err(|error| to_status(&error))?;
    let log = log.map(|chunk| chunk.map_err(|error| to_status(&error)));
    Ok(messages(limited(log, request.limit_bytes)))
}

/// Splits a log into small messages, because every hop to a slow client buffers several of them.
pub(super) fn messages(log: ResponseStream<Bytes>) -> ResponseStream<LogsResponse> {
    const MESSAGE_BYTES_MAX: usize = 64 << 10;
    let split = |text: Bytes| {
        let starts = stream::iter((0..text.len()).step_by(MESSAGE_BYTES_MAX));
        starts.map(move |start| {
            Ok::<_, Status>(LogsResponse { chunk: text.slice(start..text.len().min(start + MESSAGE_BYTES_MAX)) })
        })
    };
    log.map_ok(split).try_flatten().boxed()
}

/// Selects the attempt of a container whose log was requested: the newest that ran or failed to start, or the one before it.
///
/// # Errors
/// There is none. The messages are those of Kubernetes.
pub fn attempt<'a>(pod: &Pod, state: &'a PodState, name: &str, is_previous: bool) -> Result<&'a Container, String> {
    let known = status(pod);
    let known_ones = known.init_container_statuses.iter().chain(&known.container_statuses);
    let known = known_ones
        .chain(&known.ephemeral_container_statuses)
        .find(|status| status.name == name)
        .and_then(|status| status.state.as_ref());
    let waiting = known.and_then(|state| state.waiting.as_ref()).map(|waiting| waiting.reason.as_str());
    let mut ran = state.attempts(name).filter(|container| container.started_at.is_some() || container.is_dead());
    let newest = ran.next();
    let has_ended = known.map_or(objects::pod::is_terminal(pod), |state| state.terminated.is_some());
    let pod = &pod.meta().name;
    if is_previous {
        // While the next attempt has not started or is lost, the newest container is the previous one.
        let ended = known.and_then(|state| state.terminated.as_ref());
        let is_lost =
            ended.is_some_and(|end| end.reason == reason::CONTAINER_STATUS_UNKNOWN && end.container_id.is_empty());
        let has_passed = newest.is_some_and(Container::is_dead) && (waiting.is_some() || is_lost);
        let found = if has_passed { newest } else { ran.next() };
        return found.ok_or_else(|| format!("previous terminated container \"{name}\" in pod \"{pod}\" not found"));
    }
    newest.ok_or_else(|| {
        if has_ended {
            let state = if known.is_some() { "terminated" } else { "not available" };
            return format!("container \"{name}\" in pod \"{pod}\" is {state}");
        }
        let reason = match waiting {
            Some(reason::ERR_IMAGE_PULL) => "image can't be pulled",
            Some(reason::IMAGE_PULL_BACK_OFF) => "trying and failing to pull image",
            None | Some("") => reason::CONTAINER_CREATING,
            Some(reason) => reason,
        };
        format!("container \"{name}\" in pod \"{pod}\" is waiting to start: {reason}")
    })
}

pub(super) fn since(request: &LogsRequest, now: Timestamp) -> Option<Timestamp> {
    let relative = request.since_seconds.and_then(|seconds| now.checked_sub(SignedDuration::from_secs(seconds)).ok());
    let absolute = request.since_time.as_ref().and_then(|at| Timestamp::new(at.seconds, at.nanos).ok());
    relative.or(absolute)
}

/// Ends the stream after `limit` bytes.
pub(super) fn limited(
    log: impl Stream<Item = Result<Bytes, Status>> + Send + 'static,
    limit: Option<i64>,
) -> ResponseStream<Bytes> {
    let Some(limit) = limit.and_then(|limit| usize::try_from(limit).ok()) else { return log.boxed() };
    let cut = stream::unfold((log.boxed(), limit), |(mut log, left)| async move {
        if left == 0 {
            return None;
        }
        match log.next().await? {
            Ok(chunk) => {
                let chunk = chunk.slice(..chunk.len().min(left));
                let left = left - chunk.len();
                Some((Ok(chunk), (log, left)))
            }
            Err(error) => Some((Err(error), (log, 0))),
        }
    });
    cut.boxed()
}

#[cfg(test)]
mod tests {
    use proto::k8s::core::v1::{ContainerState, ContainerStateWaiting, ContainerStatus, PodStatus};

    use super::*;
    use crate::runtime;

    fn waiting(reason: &str) -> Pod {
        let waiting = ContainerStateWaiting { reason: reason.into(), ..Default::default() };
        let state = ContainerState { waiting: Some(waiting), ..Default::default() };
        let status = ContainerStatus { name: "c".into(), state: Some(state), ..Default::default() };
        let mut pod = Pod {
            status: Some(PodStatus { container_statuses: vec![status], ..Default::default() }),
            ..Default::default()
        };
        pod.meta_mut().name = "web".into();
        pod
    }

    /// The reason was always ContainerCreating.
    #[test]
    fn the_log_error_of_a_waiting_container_names_its_reason() {
        let refusal = |reason| attempt(&waiting(reason), &PodState::default(), "c", false).unwrap_err();
        let says = |reason, why: &str| {
            assert_eq!(refusal(reason), format!("container \"c\" in pod \"web\" is waiting to start: {why}"));
        };
        says("ErrImageNeverPull", "ErrImageNeverPull");
        says("CreateContainerConfigError", "CreateContainerConfigError");
        says("ErrImagePull", "image can't be pulled");
        says("ImagePullBackOff", "trying and failing to pull image");
        says("", "ContainerCreating");
    }

    #[test]
    fn the_newest_attempt_is_the_previous_one_during_back_off() {
        let ended = |attempt| Container {
            id: format!("c{attempt}"),
            name: "c".into(),
            attempt,
            state: runtime::ContainerState::Exited,
            started_at: Some(Timestamp::UNIX_EPOCH),
            ..Default::default()
        };
        let state = PodState { containers: vec![ended(1), ended(0)], ..Default::default() };
        let id = |pod: &Pod, is_previous| attempt(pod, &state, "c", is_previous).unwrap().id.clone();
        assert_eq!([id(&waiting("CrashLoopBackOff"), true), id(&waiting("CrashLoopBackOff"), false)], ["c1", "c1"]);
        assert_eq!([id(&Pod::default(), true), id(&Pod::default(), false)], ["c0", "c1"]);
        let once = PodState { containers: vec![ended(0)], ..Default::default() };
        assert!(attempt(&Pod::default(), &once, "c", true).unwrap_err().starts_with("previous terminated container"));
    }

    #[tokio::test]
    async fn a_limit_cuts_the_log_at_its_byte() {
        let log = || stream::iter(["abc", "def"].map(|text| Ok(Bytes::from(text))));
        let text = |limit| async move { limited(log(), limit).map(Result::unwrap).collect::<Vec<_>>().await.concat() };
        assert_eq!(text(Some(4)).await, b"abcd");
        assert_eq!(text(None).await, b"abcdef");
        assert_eq!(text(Some(0)).await, b"");
    }

    #[test]
    fn container_that_has_ended_is_not_reported_as_waiting() {
        let status = Some(PodStatus { phase: "Failed".into(), ..Default::default() });
        let mut pod = Pod { status, ..Default::default() };
        let failed = Container { name: "c".into(), state: runtime::ContainerState::Exited, ..Default::default() };
        assert!(attempt(&pod, &PodState { containers: vec![failed], ..Default::default() }, "c", false).is_ok());
        assert!(attempt(&pod, &PodState::default(), "c", false).unwrap_err().ends_with("is not available"));
        let state = Some(ContainerState { terminated: Some(Default::default()), ..Default::default() });
        pod.status.as_mut().unwrap().container_statuses =
            vec![ContainerStatus { name: "c".into(), state, ..Default::default() }];
        assert!(attempt(&pod, &PodState::default(), "c", false).unwrap_err().ends_with("is terminated"));
    }
}
