//! Generic ephemeral volumes: each is a claim, made from a template in the pod. The garbage collector deletes it with
//! the pod.

use std::sync::Arc;

use api_client::{Reflector, events::WARNING};
use controller_runtime::{Action, Controller, Key, Watches};
use jiff::Timestamp;
use objects::{
    meta::{controlled_by, is_deleting},
    volume::{claims_of, foreign},
};
use proto::{
    Kind,
    k8s::core::v1::{PersistentVolumeClaim, Pod},
};

use super::{BY_USAGE, Usage, map_pods};

pub struct EphemeralClaims;

#[derive(Clone, Debug)]
pub struct Snapshot {
    pub pod: Arc<Pod>,
    /// The names of its ephemeral volumes, with the claims under the names that theirs have.
    pub claims: Vec<(String, Option<Arc<PersistentVolumeClaim>>)>,
}

impl Controller for EphemeralClaims {
    type Snapshot = Snapshot;
    const NAME: &'static str = "ephemeralvolume";

    fn watches(&self, watches: Watches) -> Watches {
        map_pods(watches, |_, pod| has_templates(pod).then(|| Key::of(pod)).into_iter().collect())
            .map_changes::<PersistentVolumeClaim>(
                |_, _| true,
                |caches, claim| {
                    let usage = Usage::Ephemeral.of(&claim.meta().namespace, &claim.meta().name);
                    caches.cache::<Pod>().names_by_index(BY_USAGE, &usage, usize::MAX).iter().map(Key::from).collect()
                },
            )
    }

    fn observe(&self, caches: &Reflector, key: &Key, _: Timestamp) -> Option<Snapshot> {
        let pod = caches.cache::<Pod>().get(&key.namespace, &key.name)?;
        let claims = caches.cache::<PersistentVolumeClaim>();
        let templates = claims_of(&pod).into_iter().filter(|used| used.is_ephemeral);
        let claims = templates.map(|used| (used.volume, claims.get(&key.namespace, &used.claim))).collect();
        Some(Snapshot { pod, claims })
    }

    fn plan(snapshot: &Snapshot) -> Vec<Action> {
        plan(snapshot)
    }
}

fn has_templates(pod: &Pod) -> bool {
    claims_of(pod).iter().any(|used| used.is_ephemeral)
}

/// Creates the missing claims of a pod that is there to stay.
pub fn plan(Snapshot { pod, claims }: &Snapshot) -> Vec<Action> {
    if is_deleting(pod.meta()) || objects::pod::is_terminal(pod) {
        return Vec::new();
    }
    let step = |(volume, claim): &(String, Option<Arc<PersistentVolumeClaim>>)| match claim {
        None => Some(create(pod, volume)),
        Some(claim) => {
            let why = foreign(pod.meta(), claim)?;
            Some(Action::event(&**pod, WARNING, "FailedBinding", format!("ephemeral volume {volume}: {why}")))
        }
    };
    claims.iter().filter_map(step).collect()
}

fn create(pod: &Pod, volume: &str) -> Action {
    let volumes = &objects::pod::spec(pod).volumes;
    let source = volumes.iter().find(|one| one.name == volume).and_then(|one| one.volume_source.as_ref());
    let template =
        source.and_then(|source| source.ephemeral.as_ref()?.volume_claim_template.clone()).unwrap_or_default();
    let mut claim = PersistentVolumeClaim { spec: template.spec, ..Default::default() };
    let (labels, annotations) = template.metadata.map(|meta| (meta.labels, meta.annotations)).unwrap_or_default();
    let meta = claim.meta_mut();
    (meta.labels, meta.annotations) = (labels, annotations);
    meta.namespace.clone_from(&pod.meta().namespace);
    meta.name = format!("{}-{volume}", pod.meta().name);
    meta.owner_references = vec![controlled_by(pod)];
    Action::create(&claim)
        .remark(volume)
        .with_failure_event(pod, ("FailedBinding", "ephemeral volume {remark}: create PVC {name}: {error}"))
}
