//! ReplicaSets: so many pods of one template.

use apiserver_request::Causes;
use proto::k8s::apps::v1::ReplicaSet;

use super::workload::{self, Counts};
use crate::Strategy;

pub(super) struct ReplicaSets;

impl Strategy for ReplicaSets {
    type Object = ReplicaSet;

    fn set_defaults(&self, set: &mut ReplicaSet) {
        let spec = set.spec.get_or_insert_default();
        spec.replicas.get_or_insert(1);
        workload::default_template(spec.template.get_or_insert_default());
    }

    fn prepare_update(&self, new: &mut ReplicaSet, old: &ReplicaSet) {
        workload::prepare_update(new, old);
    }

    fn validate(&self, set: &ReplicaSet, causes: &mut Causes) {
        let spec = set.spec.clone().unwrap_or_default();
        workload::validate_replicated(spec.selector.as_ref(), spec.template.as_ref(), causes);
    }

    fn validate_update(&self, new: &ReplicaSet, old: &ReplicaSet, causes: &mut Causes) {
        self.validate(new, causes);
        let selector = |set: &ReplicaSet| set.spec.as_ref().and_then(|spec| spec.selector.clone());
        workload::validate_same_selector(selector(new).as_ref(), selector(old).as_ref(), causes);
    }

    fn validate_status(&self, new: &ReplicaSet, _old: &ReplicaSet, causes: &mut Causes) {
        let status = new.status.clone().unwrap_or_default();
        let counts = Counts {
            replicas: status.replicas,
            ready: status.ready_replicas,
            available: status.available_replicas,
            parts: &[("fullyLabeledReplicas", status.fully_labeled_replicas)],
        };
        counts.validate("readyReplicas", causes);
    }

    fn warnings(&self, new: &ReplicaSet, old: Option<&ReplicaSet>) -> Vec<String> {
        workload::warnings(new, old)
    }
}
