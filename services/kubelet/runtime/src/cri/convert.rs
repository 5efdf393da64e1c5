//! Converts the runtime's answers to the kubelet's types. Pure.

use std::collections::{BTreeMap, HashMap};

use jiff::Timestamp;
use objects::{ip_family::Family, reason};

use super::{api, config, settings::info, signals};
use crate::{
    Container, ContainerState, ContainerSummary, Image, MemoryStats, Resources, Sandbox, Stats, User,
    labels::{self, CONTAINER_HASH, FAILURES, IMAGE_DIGEST, SANDBOX_ID},
    namespace::NetworkNamespace,
    one_of_each_family,
};

/// CRI's `PodSandboxState` and `ContainerState`.
const SANDBOX_READY: i32 = 0;
const CONTAINER_CREATED: i32 = 0;
pub const CONTAINER_EXITED: i32 = 2;

fn map(labels: BTreeMap<String, String>) -> HashMap<String, String> {
    labels.into_iter().collect()
}

/// One in an unknown state may run: it has to be stopped before another takes its place.
fn may_run(state: i32) -> bool {
    state != CONTAINER_CREATED && state != CONTAINER_EXITED
}

fn time(nanoseconds: i64) -> Option<Timestamp> {
    Timestamp::from_nanosecond(nanoseconds.into()).ok().filter(|_| nanoseconds > 0)
}

pub fn sandbox_summary(mut found: api::PodSandbox) -> Option<ContainerSummary> {
    let summary = ContainerSummary::from_labels(&found.id, found.state == SANDBOX_READY, &map(found.labels))?;
    Some(ContainerSummary { host_ports: found.annotations.remove(labels::HOST_PORTS).unwrap_or_default(), ..summary })
}

pub fn container_summary(found: api::Container) -> Option<ContainerSummary> {
    ContainerSummary::from_labels(&found.id, may_run(found.state), &map(found.labels))
}

/// Its addresses are those that the runtime reports.
pub fn sandbox(answer: api::PodSandboxStatusResponse, primary: Family) -> Option<Sandbox> {
    let status = answer.status?;
    let options = status.linux.and_then(|linux| linux.namespaces?.options);
    let mode = options.map(|options| options.network);
    let is_of_host = mode == Some(config::NODE);
    // A sandbox that has lost its address counts as stopped, so it is replaced.
    let lacks_ip = mode.is_some() && !is_of_host && status.network.as_ref().is_some_and(|it| it.ip.is_empty());
    let network = status.network.filter(|_| !is_of_host).unwrap_or_default();
    let ips = [network.ip].into_iter().chain(network.additional_ips.into_iter().map(|more| more.ip));
    let details = info(&answer.info, "info");
    let mut namespaces = details["runtimeSpec"]["linux"]["namespaces"].as_array().into_iter().flatten();
    let path = namespaces.find(|namespace| namespace["type"] == "network").and_then(|found| found["path"].as_str());
    Some(Sandbox {
        id: status.id,
        attempt: status.metadata?.attempt,
        running: status.state == SANDBOX_READY && !lacks_ip,
        network_namespace: match path {
            _ if is_of_host => NetworkNamespace::of_node(),
            Some(path) if !path.is_empty() => NetworkNamespace::At(path.into()),
            _ => NetworkNamespace::Unknown,
        },
        ips: one_of_each_family(ips.filter_map(|ip| ip.parse().ok()), primary),
        created_at: time(status.created_at).unwrap_or_default(),
    })
}

pub fn container(runtime: &str, status: api::ContainerStatus) -> Option<Container> {
    let labels = map(status.labels);
    let summary = ContainerSummary::from_labels(&status.id, false, &labels)?;
    let label = |key: &str| labels.get(key).cloned().unwrap_or_default();
    let resources = status.resources.and_then(|resources| resources.linux).map(|linux| Resources {
        cpu_shares: linux.cpu_shares,
        cpu_quota_us: linux.cpu_quota.max(0),
        memory_bytes: linux.memory_limit_in_bytes,
        oom_score_adj: i32::try_from(linux.oom_score_adj).unwrap_or_default(),
    });
    let user = status.user.and_then(|user| user.linux);
    Some(Container {
        id: status.id,
        runtime: runtime.to_owned(),
        name: summary.container?,
        attempt: summary.attempt,
        sandbox_id: label(SANDBOX_ID),
        // As in Kubernetes: the runtime's name for it, with the registry.
        image: status
            .image
            .map(|image| image.image)
            .filter(|name| !name.is_empty())
            .unwrap_or_else(|| label(config::IMAGE)),
        image_id: Some(label(IMAGE_DIGEST)).filter(|digest| !digest.is_empty()).unwrap_or(status.image_ref),
        state: match status.state {
            CONTAINER_CREATED => ContainerState::Created,
            CONTAINER_EXITED => ContainerState::Exited,
            _ => ContainerState::Running,
        },
        created_at: time(status.created_at).unwrap_or_default(),
        started_at: time(status.started_at),
        finished_at: time(status.finished_at),
        exit_code: status.exit_code,
        oom_killed: status.reason == reason::OOM_KILLED,
        is_unknown: status.state > CONTAINER_EXITED,
        error: status.message,
        hash: label(CONTAINER_HASH),
        failures: labels::number(&labels, FAILURES),
        resources,
        user: user.map(|user| User { uid: user.uid, gid: user.gid, groups: user.supplemental_groups }),
        stop_signal: signals::name(status.stop_signal),
    })
}

/// `details` is the `info` of a verbose status: only there the user has its group.
pub fn image(found: api::Image, details: &BTreeMap<String, String>) -> Image {
    let whole = info(details, "info")["imageSpec"]["config"]["User"].as_str().map(str::to_owned);
    Image {
        is_copy: false,
        id: found.id,
        names: found.repo_tags,
        digests: found.repo_digests,
        size_bytes: i64::try_from(found.size).unwrap_or(i64::MAX),
        user: whole.or(found.uid.map(|uid| uid.value.to_string())).unwrap_or(found.username),
    }
}

/// CRI tells CPU time and memory, also of a container in a virtual machine. The rest is that of its cgroup.
pub fn stats(found: &api::ContainerStats, of_cgroup: Stats) -> Stats {
    let number = |value: Option<api::UInt64Value>| value.map_or(0, |value| value.value);
    let used = found.memory.unwrap_or_default();
    Stats {
        cpu_ns: number(found.cpu.and_then(|cpu| cpu.usage_core_nano_seconds)),
        memory_bytes: number(used.working_set_bytes),
        memory: MemoryStats {
            usage: number(used.usage_bytes),
            rss: number(used.rss_bytes),
            page_faults: number(used.page_faults),
            major_page_faults: number(used.major_page_faults),
            ..of_cgroup.memory
        },
        ..of_cgroup
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A port-forward would otherwise reach the node's own ports.
    #[test]
    fn a_namespace_that_the_runtime_does_not_name_is_not_the_nodes() {
        let status = api::PodSandboxStatus { metadata: Some(api::PodSandboxMetadata::default()), ..Default::default() };
        for details in ["", r#"{"runtimeSpec": {"linux": {"namespaces": [{"type": "network", "path": ""}]}}}"#] {
            let info = [("info".to_owned(), details.to_owned())].into();
            let found = sandbox(api::PodSandboxStatusResponse { status: Some(status.clone()), info }, Family::IPv4);
            assert_eq!(found.unwrap().network_namespace, NetworkNamespace::Unknown);
        }
    }
}
