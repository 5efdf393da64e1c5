//! The containers of one pod, which behave as its annotations say, and the status that they give it.

use std::time::Duration;

use objects::{
    condition,
    pod::{self, phase},
};
use proto::{
    Kind,
    k8s::{
        core::v1::{
            Container, ContainerState, ContainerStateRunning, ContainerStateTerminated, ContainerStatus, Pod,
            PodCondition, PodIp, PodStatus,
        },
        meta::v1::Time,
    },
};
use tokio::time::Instant;

use crate::history::{FAILURE_PERCENT, NEVER_READY, RUN_SECONDS};

/// The exit code after SIGTERM.
const TERMINATED: i32 = 143;

pub struct Containers {
    pub ip: String,
    started_at: Time,
    /// When they will exit, and with which code.
    exit: Option<(Instant, i32)>,
    terminated: Option<ContainerStateTerminated>,
}

impl Containers {
    pub fn start(pod: &Pod, ip: String, now: Time) -> Self {
        let number = |name: &str| pod.meta().annotations.get(name).and_then(|text| text.parse::<f64>().ok());
        let code = i32::from(rand::random_bool(number(FAILURE_PERCENT).unwrap_or(0.0) / 100.0));
        let exit = number(RUN_SECONDS).map(|seconds| (Instant::now() + Duration::from_secs_f64(seconds), code));
        Self { ip, started_at: now, exit, terminated: None }
    }

    /// When they will exit, if they have not.
    pub fn exits_at(&self) -> Option<Instant> {
        self.exit.filter(|_| self.terminated.is_none()).map(|(at, _)| at)
    }

    pub fn advance(&mut self, pod: &Pod, now: Time) {
        if pod::is_deleting(pod) {
            let stopped = (Instant::now() + Duration::from_millis(rand::random_range(0..1_500)), TERMINATED);
            self.exit = Some(self.exit.map_or(stopped, |exit| exit.min(stopped)));
        }
        if let Some((_, exit_code)) = self.exit.filter(|(at, _)| *at <= Instant::now()) {
            let (started_at, finished_at) = (Some(self.started_at), Some(now));
            let terminated = ContainerStateTerminated { exit_code, started_at, finished_at, ..Default::default() };
            self.terminated.get_or_insert(terminated);
        }
    }

    pub fn status(&self, pod: &Pod, now: Time) -> PodStatus {
        let mut status = pod::status(pod).clone();
        let ready = self.terminated.is_none() && !pod.meta().annotations.contains_key(NEVER_READY);
        status.phase = match &self.terminated {
            None => phase::RUNNING,
            Some(terminated) if terminated.exit_code == 0 => phase::SUCCEEDED,
            Some(_) => phase::FAILED,
        }
        .to_owned();
        (status.pod_ip, status.pod_ips) = (self.ip.clone(), vec![PodIp { ip: self.ip.clone() }]);
        status.start_time = Some(self.started_at);
        let running = self.terminated.is_none().then_some(ContainerStateRunning { started_at: status.start_time });
        let state = Some(ContainerState { waiting: None, running, terminated: self.terminated.clone() });
        let of = |container: &Container| ContainerStatus {
            name: container.name.clone(),
            image: container.image.clone(),
            state: state.clone(),
            ready,
            ..ContainerStatus::default()
        };
        status.container_statuses = pod::spec(pod).containers.iter().map(of).collect();
        let (r#type, holds) = (condition::READY.to_owned(), condition::status_of(ready).to_owned());
        condition::set(&mut status.conditions, PodCondition { r#type, status: holds, ..PodCondition::default() }, now);
        status
    }
}
