//! Runs the probes of a pod's containers, and keeps their results.

use std::collections::HashMap;

use kubelet_host::tasks;

use super::Worker;
use crate::{
    pod::{
        snapshot::{self, ProbeResult},
        start_order, status,
    },
    probe::{ProbeKind, ProbeTarget, ProbeUpdate},
    runtime::Container,
};

impl Worker {
    /// Starts missing probes, and stops those whose container has ended.
    pub(super) fn sync_probes(&mut self) {
        let running: HashMap<&str, &Container> =
            self.state.containers.iter().filter(|c| c.is_running()).map(|c| (c.id.as_str(), c)).collect();
        let is_ending = self.kill_at.is_some();
        self.probe_tasks.retain(|(id, kind), task| {
            // Containers that are being stopped may fail their probes. Only readiness still matters.
            let is_needed = running.contains_key(id.as_str()) && (!is_ending || *kind == ProbeKind::Readiness);
            if !is_needed {
                task.abort();
            }
            is_needed
        });
        self.probes.retain(|id, _| running.contains_key(id.as_str()));
        let ip = self.state.live_sandbox().and_then(|sandbox| sandbox.ips.first().copied());
        for (id, container) in running {
            let Some(spec) = snapshot::container(snapshot::spec(&self.pod), &container.name) else { continue };
            let is_started = spec.startup_probe.is_none()
                || self.probes.get(id).is_some_and(|results| results.startup == ProbeResult::Success);
            let spec = &*spec;
            let wanted =
                if is_started { &[ProbeKind::Liveness, ProbeKind::Readiness][..] } else { &[ProbeKind::Startup][..] };
            let is_in_post_start = status::has_post_start(spec) && self.starting.contains(&spec.name);
            let may_stop = !is_ending && !start_order::is_other_starting(&self.pod, &self.starting, &spec.name);
            let is_enabled = |kind: &ProbeKind| kind.of(spec).is_some() && (may_stop || *kind == ProbeKind::Readiness);
            for kind in wanted.iter().copied().filter(|kind| !is_in_post_start && is_enabled(kind)) {
                self.probe_tasks.entry((id.to_owned(), kind)).or_insert_with(|| {
                    let subject = ProbeTarget {
                        container: spec.clone(),
                        id: id.to_owned(),
                        ip,
                        started_at: container.started_at,
                        pod_changed: self.pod_changed.clone(),
                    };
                    let (pod, prober) = (snapshot::key(&self.pod), self.executor.prober.clone());
                    tasks::spawn(prober.keep_running(pod, kind, subject, self.probe_sender.clone())).abort_handle()
                });
            }
        }
    }

    pub(super) fn handle_probe_update(&mut self, update: ProbeUpdate) {
        let ProbeUpdate { container_id, container, kind, result, is_unknown, message, failure } = update;
        if !message.is_empty()
            && let Some(spec) = snapshot::container(snapshot::spec(&self.pod), &container)
        {
            if is_unknown {
                self.executor.events.probe_error(&self.pod, &spec, kind.into(), &message);
            } else {
                self.executor.events.probe(&self.pod, &spec, kind.into(), failure, &message);
            }
        }
        if let Some(result) = result {
            let results = self.probes.entry(container_id).or_default();
            match kind {
                ProbeKind::Startup => results.startup = result,
                ProbeKind::Liveness => results.liveness = result,
                ProbeKind::Readiness => results.readiness = result,
            }
        }
    }
}
