//! Cgroups of pods and of QoS classes: limits and clean-up.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use api_client::{Aggregate, ObjectName, panics::contain_async};
use kubelet_host::cgroup::{self, Limits};
use kubelet_pod::spans::uid_span;
use objects::pod::Qos;
use proto::{
    Kind,
    k8s::core::v1::{Container, Pod},
};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, info, warn};

use super::{ActionError, PodExecutor, action_error};
use crate::{
    panics,
    pod::{
        resources,
        runtime_config::{NodeConfig, cgroup_parent},
        snapshot::{FailureReason, key, spec},
    },
    runtime::{CgroupDriver, ContainerSummary, Resources, in_use::check_unused},
    static_pods::manifest::is_mirror,
    volume::Volumes,
};

/// The CPU requests of the node's Burstable pods in millicores, without static pods.
#[derive(Default)]
pub struct BurstableCpu(i128);

impl Aggregate<Pod> for BurstableCpu {
    type Summary = i128;

    fn summarize(pod: &Pod) -> Option<i128> {
        (!is_mirror(pod)).then(|| resources::burstable_cpu_milli(pod))
    }

    fn update(&mut self, _: &ObjectName, before: Option<i128>, after: Option<i128>) {
        self.0 += after.unwrap_or(0) - before.unwrap_or(0);
    }
}

impl PodExecutor {
    /// Sets the limits of the pod's cgroup, once the runtime has created it, and of the QoS classes' cgroups.
    pub async fn set_cgroup_limits(&self, pod: &Pod) {
        if self.set_pod_limits(pod).await {
            self.update_qos_cgroups().await;
        }
    }

    /// Sets the limits of a resized pod once its memory usage fits them, so that the kernel kills no container.
    pub async fn resize_cgroup(&self, pod: &Pod, outdated: &CancellationToken) {
        const RETRY: Duration = Duration::from_secs(10);
        let parent = cgroup_parent(spec(pod), &self.node_config, &key(pod).uid);
        let limit = u64::try_from(resources::pod_limits(pod).memory_bytes).unwrap_or(0);
        let is_exceeded = || limit > 0 && cgroup::working_set(&parent).is_some_and(|used| used > limit);
        if is_exceeded() {
            let message = format!("cannot decrease the pod's memory limit to {limit} bytes until its usage is lower");
            self.events.warning(pod, "ResizeError", &message);
        }
        while is_exceeded() {
            if tokio::time::timeout(RETRY, outdated.cancelled()).await.is_ok() {
                return;
            }
        }
        self.set_cgroup_limits(pod).await;
    }

    /// False if the pod has no cgroup.
    pub(super) async fn set_pod_limits(&self, pod: &Pod) -> bool {
        let cgroup = cgroup_parent(spec(pod), &self.node_config, &key(pod).uid);
        if self.volumes.is_none() || !cgroup::exists(&cgroup) {
            return false;
        }
        let mut limits = resources::pod_limits(pod);
        if self.cpus.as_ref().is_some_and(|cpus| cpus.has_exclusive(&pod.meta().uid)) {
            limits.cpu_quota_us = 0;
        }
        cgroup::set_limits(&cgroup, &limits).await;
        cgroup::set_counts(&cgroup, self.node_config.pod_pids_max, &resources::huge_pages(pod)).await;
        true
    }

    /// Keeps a started container from using the huge pages of the pod's other containers.
    pub(super) fn limit_huge_pages(&self, pod: &Pod, container: &Container, parent: &str, id: &str) {
        if self.volumes.is_none() || resources::huge_pages(pod).is_empty() {
            return;
        }
        let limits = resources::container_huge_pages(spec(pod), container);
        for directory in cgroup::container_paths(parent, id) {
            cgroup::limit_huge_pages(&directory, &limits);
        }
    }

    /// Has the kernel kill each running container as a whole, also after a reload of systemd.
    pub fn restore_oom_groups(&self, summaries: &[ContainerSummary]) {
        let config = &self.node_config;
        if self.volumes.is_none() || config.single_process_oom_kill || config.cgroup_driver != CgroupDriver::Systemd {
            return;
        }
        for ContainerSummary { id, pod, .. } in summaries.iter().filter(|it| it.running && it.container.is_some()) {
            if let Some(known) = self.pods.get(&pod.namespace, &pod.name) {
                cgroup::kill_as_a_whole(&cgroup_parent(spec(&known), config, &pod.uid), id);
            }
        }
    }

    /// Gives a running container other resources.
    ///
    /// # Errors
    /// The container uses more memory than it may, or the runtime refuses.
    pub(super) async fn resize_container(
        &self,
        pod: &Pod,
        name: &str,
        id: &str,
        resources: &Resources,
    ) -> Result<(), ActionError> {
        let failed = action_error(FailureReason::Resize);
        let before = self.runtime.pod(&key(pod).uid).await.map_err(|error| failed(error.to_string()))?;
        if let Some(limit) =
            crate::pod::resize::lowered_memory_limit(before.newest(name).and_then(|it| it.resources), resources)
        {
            let used = self.runtime.stats(id).await.map_err(|error| failed(error.to_string()))?.memory.usage;
            let pod_limit = u64::try_from(resources::pod_limits(pod).memory_bytes).unwrap_or(0);
            let pod_used =
                cgroup::working_set(&cgroup_parent(spec(pod), &self.node_config, &key(pod).uid)).unwrap_or(0);
            for (subject, limit, used) in
                [(format!("container \"{name}\""), limit, used), ("pod".to_owned(), pod_limit, pod_used)]
            {
                if limit > 0 && used >= limit {
                    return Err(failed(format!(
                        "cannot decrease memory limits: attempting to set {subject} memory limit ({limit}) below \
                         current usage ({used})"
                    )));
                }
            }
        }
        // Until all containers have their new limits, the pod as a whole has none: the kernel wants the outer limit to
        // be the larger one.
        if self.volumes.is_some() {
            let parent = cgroup_parent(spec(pod), &self.node_config, &key(pod).uid);
            let free = Limits { cpu_shares: resources::pod_limits(pod).cpu_shares, ..Limits::default() };
            cgroup::set_limits(&parent, &free).await;
        }
        let updated = self.runtime.update_resources(id, resources).await;
        self.set_cgroup_limits(pod).await;
        updated.map_err(|error| failed(error.to_string()))?;
        let state = self.runtime.pod(&key(pod).uid).await.map_err(|error| failed(error.to_string()))?;
        let given = state.containers.iter().find(|container| container.id == id).and_then(|found| found.resources);
        // Otherwise it would be updated again at once, without end.
        if given.is_some_and(|given| Resources { oom_score_adj: resources.oom_score_adj, ..given } != *resources) {
            return Err(failed(format!("the runtime did not apply the new resources to container \"{name}\"")));
        }
        Ok(())
    }

    /// The QoS class of a pod that was deleted from the API is unknown, so the cgroup is looked for in all of them.
    pub(super) async fn remove_cgroups(&self, uid: &str) {
        let NodeConfig { cgroup_driver, cgroup_root, .. } = &self.node_config;
        for qos in [Qos::Guaranteed, Qos::Burstable, Qos::BestEffort] {
            cgroup::remove(&resources::cgroup_parent(*cgroup_driver, cgroup_root, qos, uid)).await;
        }
        self.update_qos_cgroups().await;
    }

    /// Removes files and cgroups of pods that this node has neither in the API nor in the runtime, unless a container of theirs
    /// runs under another node name.
    ///
    /// `errors` holds the last error for each uid, so that each is logged once.
    pub async fn clean_up_orphaned_pods(&self, is_known: impl Fn(&str) -> bool, errors: &mut BTreeMap<String, String>) {
        let pods = self.pods.list();
        let ended: BTreeSet<&str> =
            pods.iter().filter(|pod| objects::pod::is_terminal(pod)).map(|pod| pod.meta().uid.as_str()).collect();
        self.devices.retain(|uid| is_known(uid) && !ended.contains(uid));
        self.cpus.iter().for_each(|cpus| cpus.retain(|uid| is_known(uid) && !ended.contains(uid)));
        self.claims.unprepare_unknown(&is_known);
        let Some(volumes) = &self.volumes else { return };
        let left: Vec<String> = volumes.uids().into_iter().filter(|uid| !is_known(uid)).collect();
        errors.retain(|uid, _| left.contains(uid));
        for uid in left {
            let span = uid_span(&uid);
            let removal = self.remove_orphaned_pod(volumes, &uid).instrument(span.clone());
            let removed = contain_async(panics::ACTION, &uid, removal).await;
            if let Ok(Err(error)) = removed {
                if errors.get(&uid) != Some(&error) {
                    warn!(parent: &span, error, "cannot remove an orphaned pod's files, retrying");
                }
                errors.insert(uid, error);
            }
        }
        // All pods of the node wait for this function.
        drop(volumes.remove_discarded());
    }

    async fn remove_orphaned_pod(&self, volumes: &Volumes, uid: &str) -> Result<(), String> {
        check_unused(self.runtime.as_ref(), uid, |_| false).await.map_err(|error| error.to_string())?;
        // Drivers may take long.
        if !self.claimed_volumes.is_released(uid) {
            return Ok(());
        }
        self.remove_cgroups(uid).await;
        volumes.discard(uid).await.map_err(|error| error.to_string())?;
        info!("removing the files left by a deleted pod");
        Ok(())
    }

    pub(super) async fn update_qos_cgroups(&self) {
        let of_static: i128 =
            self.pods.static_pods().list().iter().map(|pod| resources::burstable_cpu_milli(pod)).sum();
        let burstable = resources::burstable_limits(self.reflector.aggregate(|cpu: &BurstableCpu| cpu.0) + of_static);
        let NodeConfig { cgroup_driver, cgroup_root, pod_limits, .. } = &self.node_config;
        cgroup::set_limits(&resources::root_cgroup(*cgroup_driver, cgroup_root), pod_limits).await;
        for (qos, limits) in [(Qos::Burstable, burstable), (Qos::BestEffort, resources::BEST_EFFORT)] {
            let cgroup = resources::qos_cgroup(*cgroup_driver, cgroup_root, qos);
            if let Some(cgroup) = cgroup {
                cgroup::set_limits(&cgroup, &limits).await;
            }
        }
    }
}
