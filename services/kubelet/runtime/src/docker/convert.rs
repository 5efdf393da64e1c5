//! Converts Docker's responses and errors to the kubelet's types.

use std::collections::BTreeMap;

use bollard::{
    errors::Error as BollardError,
    models::{
        ContainerBlkioStatEntry, ContainerBlkioStats, ContainerCpuUsage, ContainerInspectResponse,
        ContainerStateStatusEnum, ContainerStatsResponse, ImageSummary,
    },
};
use jiff::Timestamp;

use crate::{
    Container, ContainerState, ContainerSummary, DiskStats, Error, Image, MemoryStats, PodState, Resources, Sandbox,
    Stats, Throttling, User,
    labels::{CONTAINER_HASH, FAILURES, IMAGE_DIGEST, SANDBOX_ID, number},
    namespace::NetworkNamespace,
};

/// Classifies Docker's errors by what they mean for the caller.
pub fn runtime_error(error: BollardError) -> Error {
    match error {
        BollardError::DockerResponseServerError { status_code: 404, message } => Error::NotFound(message),
        BollardError::DockerResponseServerError { status_code: 409, message } => Error::Conflict(message),
        BollardError::DockerResponseServerError { message, .. } => Error::Refused(message),
        BollardError::DockerStreamError { error } => Error::Refused(error),
        BollardError::HyperLegacyError { err } if err.is_connect() => Error::Unavailable(cause(&err)),
        other => Error::Unavailable(other.to_string()),
    }
}

/// As [`runtime_error`], for the inspection of an image. With containerd's store Docker skips the download of a layer that
/// it has unpacked from another archive, and then describes the image without layers and settings (moby issue 49784).
pub fn image_error(name: &str, error: BollardError) -> Error {
    match error {
        BollardError::JsonDataError { message, .. } if message.starts_with("missing field `Type`") => {
            Error::Refused(format!(
                "Docker has only part of image {name}: upgrade Docker, or remove the image and any others that share \
                 its layers, then pull it again"
            ))
        }
        other => runtime_error(other),
    }
}

/// The root cause of an error, such as "Connection refused".
fn cause(mut error: &dyn std::error::Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}

/// Splits an image name into repository and tag or digest. The default tag is "latest".
pub fn split_tag(name: &str) -> (String, String) {
    if let Some((repository, digest)) = name.split_once('@') {
        return (repository.to_owned(), digest.to_owned());
    }
    match name.rsplit_once(':') {
        Some((repository, tag)) if !tag.contains('/') => (repository.to_owned(), tag.to_owned()),
        _ => (name.to_owned(), "latest".to_owned()),
    }
}

/// An image of the list. Old versions of Docker's API report `<none>:<none>` for an image without a name.
pub fn image(image: ImageSummary) -> Image {
    let known = |names: Vec<String>| names.into_iter().filter(|name| !name.starts_with("<none>")).collect();
    Image {
        is_copy: false,
        id: image.id,
        names: known(image.repo_tags),
        digests: known(image.repo_digests),
        size_bytes: image.size,
        user: String::new(),
    }
}

/// The name or id in a message such as "Loaded image: web:1.0".
pub fn loaded_image(message: &str) -> Option<String> {
    let name = message.strip_prefix("Loaded image: ").or_else(|| message.strip_prefix("Loaded image ID: "))?;
    Some(name.trim().to_owned())
}

/// Adds an inspected container to the state of its pod.
pub fn add_to_pod(found: ContainerInspectResponse, user: Option<User>, into: &mut PodState) {
    let (Some(id), Some(state), Some(config)) = (found.id, found.state, found.config) else { return };
    let labels = config.labels.unwrap_or_default();
    let running = state.running.unwrap_or_default();
    let Some(summary) = ContainerSummary::from_labels(&id, running, &labels) else { return };
    let created_at = found.created.and_then(|at| time(&at.to_string())).unwrap_or_default();
    let finished_at = state.finished_at.as_deref().and_then(time);
    let Some(name) = summary.container else {
        let pid =
            state.pid.and_then(|pid| u32::try_from(pid).ok()).filter(|pid| super::support::is_process_of(&id, *pid));
        into.sandboxes.push(Sandbox {
            id,
            attempt: summary.attempt,
            // A sandbox that was restarted has new namespaces without a network, and the pod's containers are not in
            // them.
            running: running && finished_at.is_none(),
            network_namespace: pid.map(NetworkNamespace::of_process).unwrap_or_default(),
            ips: summary.ips,
            created_at,
        });
        return;
    };
    let container_state = match state.status {
        Some(ContainerStateStatusEnum::CREATED) => ContainerState::Created,
        _ if running => ContainerState::Running,
        _ => ContainerState::Exited,
    };
    let resources = found.host_config.map(|host| Resources {
        cpu_shares: host.cpu_shares.unwrap_or_default(),
        cpu_quota_us: host.cpu_quota.unwrap_or_default().max(0),
        memory_bytes: host.memory.unwrap_or_default(),
        oom_score_adj: host.oom_score_adj.and_then(|score| i32::try_from(score).ok()).unwrap_or_default(),
    });
    into.containers.push(Container {
        id,
        runtime: super::NAME.to_owned(),
        name,
        attempt: summary.attempt,
        sandbox_id: labels.get(SANDBOX_ID).cloned().unwrap_or_default(),
        image: config.image.unwrap_or_default(),
        // As in cri-dockerd.
        image_id: match labels.get(IMAGE_DIGEST).filter(|digest| !digest.is_empty()) {
            Some(digest) => format!("docker-pullable://{digest}"),
            None => format!("docker://{}", found.image.unwrap_or_default()),
        },
        state: container_state,
        created_at,
        started_at: state.started_at.as_deref().and_then(time),
        finished_at,
        exit_code: state.exit_code.and_then(|code| i32::try_from(code).ok()).unwrap_or_default(),
        oom_killed: state.oom_killed.unwrap_or_default(),
        is_unknown: false,
        error: state.error.unwrap_or_default(),
        hash: labels.get(CONTAINER_HASH).cloned().unwrap_or_default(),
        failures: number(&labels, FAILURES),
        resources,
        user,
        stop_signal: config.stop_signal.as_deref().map(signal_name).unwrap_or_default(),
    });
}

/// Images name a signal as "SIGQUIT", "quit" or "3".
fn signal_name(signal: &str) -> String {
    match signal.parse::<i32>().map(nix::sys::signal::Signal::try_from) {
        Ok(Ok(known)) => known.as_str().to_owned(),
        Ok(Err(_)) => signal.to_owned(),
        Err(_) => format!("SIG{}", signal.to_uppercase().trim_start_matches("SIG")),
    }
}

/// Docker reports the year 1 for "never".
pub fn time(text: &str) -> Option<Timestamp> {
    text.parse::<Timestamp>().ok().filter(|at| at.as_second() > 0)
}

pub fn stats(found: &ContainerStatsResponse) -> Stats {
    let memory = found.memory_stats.as_ref();
    let usage = memory.and_then(|memory| memory.usage).unwrap_or_default();
    let parts = memory.and_then(|memory| memory.stats.as_ref());
    // The names differ between cgroup v1 and v2.
    let part = |names: [&str; 2]| {
        let found = parts.and_then(|parts| names.iter().find_map(|name| parts.get(*name)));
        found.copied().unwrap_or_default()
    };
    let cpu = found.cpu_stats.as_ref();
    let cpu_usage = cpu.and_then(|cpu| cpu.cpu_usage.as_ref());
    let cpu_ns = |time: fn(&ContainerCpuUsage) -> Option<u64>| cpu_usage.and_then(time).unwrap_or_default();
    let throttling = cpu.and_then(|cpu| cpu.throttling_data.as_ref()).map(|found| Throttling {
        periods: found.periods.unwrap_or_default(),
        throttled_periods: found.throttled_periods.unwrap_or_default(),
        throttled_ns: found.throttled_time.unwrap_or_default(),
    });
    Stats {
        cpu_ns: cpu_ns(|cpu| cpu.total_usage),
        cpu_user_ns: cpu_ns(|cpu| cpu.usage_in_usermode),
        cpu_system_ns: cpu_ns(|cpu| cpu.usage_in_kernelmode),
        throttling: throttling.unwrap_or_default(),
        // Without page cache that can be reclaimed at once.
        memory_bytes: usage.saturating_sub(part(["total_inactive_file", "inactive_file"])),
        memory: MemoryStats {
            usage,
            rss: part(["total_rss", "anon"]),
            cache: part(["total_cache", "file"]),
            mapped_files: part(["total_mapped_file", "file_mapped"]),
            // Docker reports none on cgroup v2, where the cgroup of a pod allows no swap.
            swap: part(["total_swap", "swap"]),
            page_faults: part(["total_pgfault", "pgfault"]),
            major_page_faults: part(["total_pgmajfault", "pgmajfault"]),
        },
        threads: found.pids_stats.as_ref().and_then(|threads| threads.current).unwrap_or_default(),
        disks: found.blkio_stats.as_ref().map(disks).unwrap_or_default(),
    }
}

fn disks(found: &ContainerBlkioStats) -> Vec<DiskStats> {
    let mut disks: BTreeMap<(u64, u64), DiskStats> = BTreeMap::new();
    let mut each = |entries: &Option<Vec<ContainerBlkioStatEntry>>, add: fn(&mut DiskStats, &str, u64)| {
        for entry in entries.iter().flatten() {
            let device = (entry.major.unwrap_or_default(), entry.minor.unwrap_or_default());
            let disk = disks.entry(device).or_insert(DiskStats { device, ..Default::default() });
            let operation = entry.op.as_deref().unwrap_or_default().to_lowercase();
            add(disk, &operation, entry.value.unwrap_or_default());
        }
    };
    each(&found.io_service_bytes_recursive, |disk, operation, bytes| match operation {
        "read" => disk.read_bytes += bytes,
        "write" => disk.written_bytes += bytes,
        _ => {}
    });
    each(&found.io_serviced_recursive, |disk, operation, count| match operation {
        "read" => disk.reads += count,
        "write" => disk.writes += count,
        _ => {}
    });
    disks.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_image_is_not_taken_for_an_outage() {
        let unread = serde_json::from_str::<bollard::models::ImageInspect>(r#"{"RootFS":{}}"#).unwrap_err();
        let error = image_error("web:1", BollardError::JsonDataError { message: unread.to_string(), column: 0 });
        assert!(matches!(&error, Error::Refused(why) if why.contains("only part of image web:1")), "{error}");
    }

    #[test]
    fn signals_are_named_as_in_the_api() {
        assert_eq!(
            ["SIGQUIT", "quit", "3", "SIGRTMIN+3"].map(signal_name),
            ["SIGQUIT", "SIGQUIT", "SIGQUIT", "SIGRTMIN+3"]
        );
    }

    #[test]
    fn names_split_into_repository_and_tag() {
        let split = |name| {
            let (repository, tag) = split_tag(name);
            format!("{repository} {tag}")
        };
        assert_eq!(split("web"), "web latest");
        assert_eq!(split("host:5000/web"), "host:5000/web latest");
        assert_eq!(split("host:5000/web:1.0"), "host:5000/web 1.0");
        assert_eq!(split("web@sha256:ab"), "web sha256:ab");
    }

    /// As Docker on cgroup v2 reports them.
    #[test]
    fn stats_have_the_working_set_and_the_use_of_each_disk() {
        let found = serde_json::json!({
            "cpu_stats": {
                "cpu_usage": { "total_usage": 30, "usage_in_usermode": 20, "usage_in_kernelmode": 10 },
                "throttling_data": { "periods": 4, "throttled_periods": 1, "throttled_time": 9 },
            },
            "memory_stats": { "usage": 100, "stats": { "inactive_file": 30, "anon": 40, "file": 50, "pgfault": 7 } },
            "pids_stats": { "current": 3 },
            "blkio_stats": {
                "io_service_bytes_recursive": [
                    { "major": 8, "minor": 0, "op": "read", "value": 512 },
                    { "major": 8, "minor": 0, "op": "write", "value": 1024 },
                ],
                "io_serviced_recursive": null,
            },
        });
        let found = stats(&serde_json::from_value(found).unwrap());
        let disk = DiskStats { device: (8, 0), read_bytes: 512, written_bytes: 1024, ..Default::default() };
        let memory = MemoryStats { usage: 100, rss: 40, cache: 50, page_faults: 7, ..Default::default() };
        let expected = Stats {
            cpu_ns: 30,
            cpu_user_ns: 20,
            cpu_system_ns: 10,
            throttling: Throttling { periods: 4, throttled_periods: 1, throttled_ns: 9 },
            memory_bytes: 70,
            memory,
            threads: 3,
            disks: vec![disk],
        };
        assert_eq!(found, expected);
    }
}
