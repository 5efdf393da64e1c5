//! What ReplicaSets and ReplicationControllers have in common: one plan serves both.

use std::fmt::Debug;

use api_client::Reflector;
use objects::{meta::controller_of, selector::Labels};
use proto::{
    Kind, Resource,
    k8s::{
        apps::v1::{ReplicaSet, ReplicaSetCondition, ReplicaSetStatus},
        core::v1::{
            PodTemplateSpec, ReplicationController, ReplicationControllerCondition, ReplicationControllerStatus,
        },
    },
};

use crate::ownership::BY_CONTROLLER;

/// An object that wants so many pods of one template.
pub trait ReplicaOwner: Resource + Clone + Debug + PartialEq {
    /// The controller's name, in logs and for Explain.
    const CONTROLLER: &'static str;

    fn replicas(&self) -> i32;
    fn min_ready_seconds(&self) -> i32;
    fn template(&self) -> Option<&PodTemplateSpec>;
    /// Which pods it looks after; none where the selector is missing, empty or wrong.
    fn selector(&self) -> Labels;
    fn status(&self) -> ReplicaSetStatus;
    fn with_status(&self, status: ReplicaSetStatus) -> Self;

    /// The uids of all owners whose pods should be spread over nodes together with its own.
    fn related(&self, _caches: &Reflector) -> Vec<String> {
        vec![self.meta().uid.clone()]
    }
}

impl ReplicaOwner for ReplicaSet {
    const CONTROLLER: &'static str = "replicaset";

    fn replicas(&self) -> i32 {
        self.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1)
    }

    fn min_ready_seconds(&self) -> i32 {
        self.spec.as_ref().map_or(0, |spec| spec.min_ready_seconds)
    }

    fn template(&self) -> Option<&PodTemplateSpec> {
        self.spec.as_ref()?.template.as_ref()
    }

    fn selector(&self) -> Labels {
        let selector = Labels::of(self.spec.as_ref().and_then(|spec| spec.selector.as_ref()));
        selector.ok().filter(|selector| !selector.is_everything()).unwrap_or_else(Labels::nothing)
    }

    fn status(&self) -> ReplicaSetStatus {
        self.status.clone().unwrap_or_default()
    }

    fn with_status(&self, status: ReplicaSetStatus) -> Self {
        Self { status: Some(status), ..self.clone() }
    }

    /// Those of one Deployment.
    fn related(&self, caches: &Reflector) -> Vec<String> {
        let Some(owner) = controller_of(self.meta()) else { return vec![self.meta().uid.clone()] };
        let sets = caches.cache::<Self>().by_index(BY_CONTROLLER, &owner.uid);
        sets.iter().map(|set| set.meta().uid.clone()).collect()
    }
}

impl ReplicaOwner for ReplicationController {
    const CONTROLLER: &'static str = "replicationcontroller";

    fn replicas(&self) -> i32 {
        self.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1)
    }

    fn min_ready_seconds(&self) -> i32 {
        self.spec.as_ref().map_or(0, |spec| spec.min_ready_seconds)
    }

    fn template(&self) -> Option<&PodTemplateSpec> {
        self.spec.as_ref()?.template.as_ref()
    }

    fn selector(&self) -> Labels {
        let selector = self.spec.as_ref().map(|spec| &spec.selector);
        selector.filter(|selector| !selector.is_empty()).map_or_else(Labels::nothing, Labels::exactly)
    }

    fn status(&self) -> ReplicaSetStatus {
        let status = self.status.clone().unwrap_or_default();
        let condition = |condition: ReplicationControllerCondition| ReplicaSetCondition {
            r#type: condition.r#type,
            status: condition.status,
            last_transition_time: condition.last_transition_time,
            reason: condition.reason,
            message: condition.message,
        };
        ReplicaSetStatus {
            replicas: status.replicas,
            fully_labeled_replicas: status.fully_labeled_replicas,
            ready_replicas: status.ready_replicas,
            available_replicas: status.available_replicas,
            terminating_replicas: None,
            observed_generation: status.observed_generation,
            conditions: status.conditions.into_iter().map(condition).collect(),
        }
    }

    fn with_status(&self, status: ReplicaSetStatus) -> Self {
        let condition = |condition: ReplicaSetCondition| ReplicationControllerCondition {
            r#type: condition.r#type,
            status: condition.status,
            last_transition_time: condition.last_transition_time,
            reason: condition.reason,
            message: condition.message,
        };
        let status = ReplicationControllerStatus {
            replicas: status.replicas,
            fully_labeled_replicas: status.fully_labeled_replicas,
            ready_replicas: status.ready_replicas,
            available_replicas: status.available_replicas,
            observed_generation: status.observed_generation,
            conditions: status.conditions.into_iter().map(condition).collect(),
        };
        Self { status: Some(status), ..self.clone() }
    }
}
