//! Horizontal pod autoscaling: sets the number of replicas of a workload by what its pods use.

mod adapter;
mod adapter_metrics;
mod behavior;
mod metrics;
mod plan;
mod replica_calculator;
mod status;

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use api_client::{Client, Error, Reflector, Selection, Target};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::selector::Labels;
use parking_lot::Mutex;
use proto::{
    Kind,
    forestay::api::v1::View,
    k8s::{
        autoscaling::v2::{CrossVersionObjectReference, HorizontalPodAutoscaler},
        core::v1::Pod,
        metrics::v1beta1::PodMetrics,
    },
};

use crate::{
    catalog::Catalog,
    selection::{SelectorIndex, Terms, index_labels, matching},
};
use plan::{AutoscalerState, ScaleTarget, Snapshot, TargetState, plan, remember};

pub struct Autoscalers {
    client: Client,
    catalog: Arc<Catalog>,
    states: Mutex<HashMap<Key, State>>,
    selectors: Mutex<SelectorIndex<Key>>,
}

/// What is known of one autoscaler.
#[derive(Clone, Default)]
struct State {
    memory: AutoscalerState,
    /// At the last look.
    target: Option<TargetState>,
}

impl Autoscalers {
    pub fn new(client: Client, catalog: Arc<Catalog>) -> Self {
        Self { client, catalog, states: Mutex::default(), selectors: Mutex::default() }
    }

    /// The scale subresource of an autoscaler's target.
    async fn scale(&self, namespace: &str, reference: &CrossVersionObjectReference) -> Result<ScaleTarget, String> {
        let CrossVersionObjectReference { api_version, kind, name } = reference;
        let group = api_version.split_once('/').map_or("", |(group, _)| group);
        let resource = self.catalog.of_group_kind(group, kind);
        let resource = resource.ok_or_else(|| format!("no matches for kind {kind:?} in group {group:?}"))?;
        let target = Target {
            group: resource.group.clone(),
            resource: resource.plural.clone(),
            namespace: namespace.to_owned(),
            name: name.clone(),
            subresource: "scale".to_owned(),
            version: String::new(),
        };
        let scale = self.client.get_object(target.clone(), View::Full).await.map_err(|error| error.to_string())?;
        Ok(ScaleTarget { target, scale: scale.decode_as().map_err(|error| error.to_string())? })
    }

    /// What the target's pods use.
    async fn usage(&self, namespace: &str, scale: &Result<ScaleTarget, String>) -> Result<Vec<PodMetrics>, String> {
        let labels = scale.as_ref().map(ScaleTarget::selector).map_err(Clone::clone)?.to_owned();
        let selection = Selection { labels, ..Selection::default() };
        let listed = self.client.list::<PodMetrics>(namespace, selection).await;
        listed.map(|(metrics, _)| metrics).map_err(|error| error.to_string())
    }

    /// The autoscalers that select one of these pods, if there are more than one: "default/web".
    fn rivals(&self, caches: &Reflector, pods: &[Arc<Pod>]) -> Vec<String> {
        let mut candidates = BTreeSet::<Key>::new();
        for pod in pods {
            let tested = self.selectors.lock().find(&Terms::of(pod.meta()), |key| {
                if !candidates.contains(key) {
                    candidates.insert(key.clone());
                }
            });
            caches.count_reads(tested);
        }
        let selects = |state: &State| {
            let selector = selector(state.target.as_ref());
            pods.iter().any(|pod| selector.matches(&pod.meta().labels))
        };
        let states = self.states.lock();
        let selecting = candidates.iter().filter(|key| states.get(*key).is_some_and(selects));
        let names: Vec<String> = selecting.map(Key::to_string).collect();
        if names.len() > 1 { names } else { Vec::new() }
    }
}

/// The labels of the target's pods.
fn selector(target: Option<&TargetState>) -> Labels {
    let target = target.and_then(|target| target.scale.as_ref().ok());
    let selector = target.map(ScaleTarget::selector).filter(|selector| !selector.is_empty());
    selector.and_then(|selector| Labels::parse(selector).ok()).unwrap_or_else(Labels::nothing)
}

impl Controller for Autoscalers {
    type Snapshot = Snapshot;
    const NAME: &'static str = "horizontalpodautoscaler";

    fn watches(&self, watches: Watches) -> Watches {
        index_labels::<Pod>(watches).each::<HorizontalPodAutoscaler>()
    }

    async fn fetch(&self, caches: &Reflector, key: &Key, now: Timestamp) {
        let Some(autoscaler) = caches.cache::<HorizontalPodAutoscaler>().get(&key.namespace, &key.name) else { return };
        if !self.states.lock().get(key).is_none_or(|state| state.memory.is_due(&autoscaler, now)) {
            return;
        }
        let reference = autoscaler.spec.as_ref().and_then(|spec| spec.scale_target_ref.clone()).unwrap_or_default();
        let scale = self.scale(&key.namespace, &reference).await;
        let usage = self.usage(&key.namespace, &scale).await;
        let selector = scale.as_ref().map_or("", ScaleTarget::selector);
        let metrics = autoscaler.spec.as_ref().map_or(&[][..], |spec| &spec.metrics);
        let adapters = adapter::read(&self.client, &self.catalog, &key.namespace, selector, metrics).await;
        let target = Some(TargetState { scale, usage, adapters });
        self.selectors.lock().insert(key.clone(), &key.namespace, &self::selector(target.as_ref()));
        self.states.lock().entry(key.clone()).or_default().target = target;
    }

    fn observe(&self, caches: &Reflector, key: &Key, now: Timestamp) -> Option<Snapshot> {
        let Some(autoscaler) = caches.cache::<HorizontalPodAutoscaler>().get(&key.namespace, &key.name) else {
            self.states.lock().remove(key);
            self.selectors.lock().remove(key);
            return None;
        };
        let State { memory, target } = self.states.lock().get(key).cloned()?;
        let selector = selector(target.as_ref());
        let pods = matching::<Pod>(caches, &key.namespace, &selector);
        let rivals = self.rivals(caches, &pods);
        Some(Snapshot { autoscaler, target: target?, pods, rivals, memory, now })
    }

    fn remember(&self, key: &Key, snapshot: &Snapshot, result: Result<(), &Error>) {
        let refusal = match result {
            Ok(()) => None,
            // The next try does the same again.
            Err(error) if error.is_conflict() || error.is_outage() => return,
            Err(error) => Some(error.to_string()),
        };
        if let Some(state) = self.states.lock().get_mut(key) {
            state.memory = remember(snapshot, refusal.as_deref());
        }
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

#[cfg(test)]
mod tests;
