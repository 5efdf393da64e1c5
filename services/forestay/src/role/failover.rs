//! Connects fast failover to the API server of this process, which can reach the kubelets.

use std::sync::Arc;

use controllers::MachineProbe;
use tracing::warn;

use super::ProcessContext;

pub(super) fn options(context: &ProcessContext) -> Option<MachineProbe> {
    if context.settings.fast_failover != Some(true) {
        return None;
    }
    if !context.settings.has_default_node_timers() || context.store.is_none() {
        warn!(
            "--fast-failover has no effect: it requires the default --node-grace-seconds and --eviction-seconds, and a master that runs in one process"
        );
        return None;
    }
    let local_api = context.local_api.clone();
    let is_down: MachineProbe = Arc::new(move |node, observers| {
        let api = local_api.api();
        Box::pin(async move {
            let Some(api) = api else { return false };
            apiserver::machine_probe::is_down(&api, &node, &observers).await
        })
    });
    Some(is_down)
}
