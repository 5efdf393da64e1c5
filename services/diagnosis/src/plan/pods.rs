//! The pods that a workload would get.

use std::{collections::BTreeSet, ops::Range, sync::Arc};

use objects::{
    daemon_placement::{Fit, fit, pin, tolerate},
    int_or_percent::{Rounding, scaled_value},
    job::spec as job_spec,
    meta::{controlled_by, is_controlled_by},
    pod::is_live,
};
use proto::{
    Kind, Object,
    k8s::{
        apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
        batch::v1::{CronJob, Job, JobSpec},
        core::v1::{
            Node, PersistentVolumeClaim, PersistentVolumeClaimVolumeSource, Pod, PodTemplateSpec,
            ReplicationController, Volume, VolumeSource,
        },
        intstr::IntOrString,
        meta::v1::{ObjectMeta, OwnerReference},
    },
};

use super::{Change, Declared};
use crate::snapshot::{Snapshot, Stored};

/// The new pods of an object: copies of one pod.
#[derive(Clone, Debug)]
pub struct Workload {
    pub template: Pod,
    copies: Copies,
    /// The pods have names that are known before.
    pub has_names: bool,
    /// Pods that go for them.
    pub replaced: Vec<Arc<Pod>>,
    pub update: Update,
    /// Whether they come and go.
    pub is_periodic: bool,
    /// The server has judged the pod itself.
    pub is_admitted: bool,
    /// Why the server would not accept the pods.
    pub refusal: String,
}

#[derive(Clone, Debug)]
enum Copies {
    Alike(usize),
    /// Pods of a StatefulSet, and the templates of their claims.
    Numbered(Ordinals, Vec<PersistentVolumeClaim>),
    /// One on each of these nodes.
    PerNode(Vec<Arc<Node>>),
}

#[derive(Clone, Debug)]
enum Ordinals {
    /// Those of the range that have no pod yet, beside those that have one.
    Missing(Range<i32>, BTreeSet<i32>),
    /// All of the range. An update begins with the last pod.
    Updated(Range<i32>),
}

/// How new pods replace old ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Update {
    /// All old ones end first.
    Recreate,
    /// Each ends before its successor is created.
    OneByOne,
    /// Old ones end while there are more than the wanted ones without `unavailable`; new ones are created while there
    /// are fewer than the wanted ones with `surge`.
    Rolling { surge: usize, unavailable: usize },
}

impl Workload {
    fn new(template: Pod, copies: Copies) -> Self {
        let has_names = matches!(copies, Copies::Numbered(..));
        let update = if matches!(copies, Copies::Alike(_)) { Update::Recreate } else { Update::OneByOne };
        let (replaced, is_periodic, is_admitted, refusal) = Default::default();
        Self { template, copies, has_names, replaced, update, is_periodic, is_admitted, refusal }
    }

    pub fn count(&self) -> usize {
        match &self.copies {
            Copies::Alike(count) => *count,
            Copies::Numbered(Ordinals::Missing(all, present), _) => all.len() - present.len(),
            Copies::Numbered(Ordinals::Updated(all), _) => all.len(),
            Copies::PerNode(nodes) => nodes.len(),
        }
    }

    /// Whether the server has to judge one of its pods.
    pub fn needs_admission(&self) -> bool {
        self.count() > 0 && !self.is_admitted
    }

    /// The pods, each with claims that are created for it. Each is made when it is asked for.
    pub fn pods(&self) -> Box<dyn Iterator<Item = (Pod, Vec<PersistentVolumeClaim>)> + '_> {
        let base = &self.template.meta().name;
        match &self.copies {
            Copies::Alike(1) if self.has_names => Box::new(std::iter::once(self.copy(base.clone(), &[]))),
            // No object can have such a name, so no pod of the cluster is meant.
            Copies::Alike(count) => Box::new((0..*count).map(move |at| self.copy(format!("{base} {at}"), &[]))),
            Copies::Numbered(ordinals, claims) => {
                let numbered = move |ordinal: i32| self.copy(format!("{base}-{ordinal}"), claims);
                match ordinals {
                    Ordinals::Missing(all, present) => {
                        Box::new(all.clone().filter(move |ordinal| !present.contains(ordinal)).map(numbered))
                    }
                    Ordinals::Updated(all) => Box::new(all.clone().rev().map(numbered)),
                }
            }
            Copies::PerNode(nodes) => Box::new(nodes.iter().map(move |node| {
                let node = &node.meta().name;
                let (mut pod, claims) = self.copy(format!("{base} {node}"), &[]);
                pin(pod.spec.get_or_insert_default(), node);
                (pod, claims)
            })),
        }
    }

    fn copy(&self, name: String, claims: &[PersistentVolumeClaim]) -> (Pod, Vec<PersistentVolumeClaim>) {
        let mut pod = self.template.clone();
        pod.meta_mut().uid = format!("planned {name}");
        pod.meta_mut().name = name;
        let mut made = with_claims(&mut pod, claims);
        made.extend(ephemeral_claims(&pod));
        (pod, made)
    }
}

/// The pods that a declared object would get beyond those that it has; `None` if it creates no pods.
pub fn workload(snapshot: &Snapshot, declared: &Declared) -> Option<Workload> {
    let Declared { object, change, refusal } = declared;
    if !refusal.is_empty() {
        return None;
    }
    let is_new = !matches!(change, Change::Configured | Change::Unchanged);
    match object.arm {
        <Pod as Kind>::ARM => {
            let mut workload = Workload::new(object.decode_as().ok()?, Copies::Alike(usize::from(is_new)));
            (workload.has_names, workload.is_admitted) = (true, *change != Change::Unchecked);
            Some(workload)
        }
        <Deployment as Kind>::ARM => deployment(snapshot, object),
        <ReplicaSet as Kind>::ARM => {
            let template = |one: &ReplicaSet| one.spec.as_ref()?.template.clone();
            unreplaced(snapshot, object, template, |one: &ReplicaSet| one.spec.as_ref()?.replicas)
        }
        <ReplicationController as Kind>::ARM => {
            let template = |one: &ReplicationController| one.spec.as_ref()?.template.clone();
            unreplaced(snapshot, object, template, |one: &ReplicationController| one.spec.as_ref()?.replicas)
        }
        <StatefulSet as Kind>::ARM => stateful_set(snapshot, object),
        <DaemonSet as Kind>::ARM => daemon_set(snapshot, object),
        <Job as Kind>::ARM => {
            let job: Job = object.decode_as().ok()?;
            let count = if is_new { parallel(job_spec(&job)) } else { 0 };
            Some(Workload::new(pod(&job, job_spec(&job).template.clone()?), Copies::Alike(count)))
        }
        <CronJob as Kind>::ARM => {
            let cron: CronJob = object.decode_as().ok()?;
            let spec = cron.spec.clone()?;
            let job = spec.job_template.and_then(|template| template.spec)?;
            let runs = spec.suspend != Some(true) && *change != Change::Unchanged;
            let count = if runs { parallel(&job) } else { 0 };
            let mut workload = Workload::new(pod(&cron, job.template?), Copies::Alike(count));
            workload.is_periodic = true;
            Some(workload)
        }
        _ => None,
    }
}

/// The pods of a Job that run at the same time.
fn parallel(spec: &JobSpec) -> usize {
    if spec.suspend() {
        return 0;
    }
    let parallelism = spec.parallelism.unwrap_or(1);
    usize::try_from(spec.completions.map_or(parallelism, |completions| completions.min(parallelism)))
        .unwrap_or_default()
}

/// A pod of a template, as its controller creates it.
fn pod<K: Kind>(owner: &K, template: PodTemplateSpec) -> Pod {
    let (meta, of) = (template.metadata.unwrap_or_default(), owner.meta());
    // Pods with the same owner are spread over the nodes.
    let reference = OwnerReference { uid: format!("planned {}", of.name), ..controlled_by(owner) };
    let metadata = ObjectMeta {
        namespace: of.namespace.clone(),
        name: of.name.clone(),
        owner_references: vec![reference],
        labels: meta.labels,
        annotations: meta.annotations,
        ..ObjectMeta::default()
    };
    Pod { metadata: Some(metadata), spec: template.spec, status: None }
}

/// Pods that a changed template replaces; without a change, only the missing ones are new.
fn deployment(snapshot: &Snapshot, object: &Object) -> Option<Workload> {
    let new: Deployment = object.decode_as().ok()?;
    let old = snapshot.get::<Deployment>(&new.meta().namespace, &new.meta().name).present();
    let sets = snapshot.list::<ReplicaSet>(&new.meta().namespace).unwrap_or_default();
    let sets = sets.into_iter().filter(|set| old.is_some_and(|old| is_controlled_by(set.meta(), &old.meta().uid)));
    let owners: Vec<&str> = sets.map(|set| set.meta().uid.as_str()).collect();
    let present = owned(snapshot, &new, &owners);
    let spec = new.spec.clone()?;
    let replicas = spec.replicas.unwrap_or(1);
    let wanted = usize::try_from(replicas).unwrap_or_default();
    let template = |one: &Deployment| one.spec.as_ref()?.template.clone();
    let is_changed = old.is_some_and(|old| template(old) != spec.template);
    let count = if is_changed { wanted } else { wanted.saturating_sub(present.len()) };
    let mut workload = Workload::new(pod(&new, spec.template?), Copies::Alike(count));
    if !is_changed {
        return Some(workload);
    }
    workload.replaced = present;
    let strategy = spec.strategy.unwrap_or_default();
    if strategy.r#type != "Recreate" {
        let rolling = strategy.rolling_update.unwrap_or_default();
        let quarter = IntOrString { r#type: 1, int_val: 0, str_val: "25%".to_owned() };
        let limit = |value: Option<IntOrString>, rounding| {
            let value = scaled_value(value.as_ref().unwrap_or(&quarter), replicas, rounding);
            usize::try_from(value.unwrap_or_default()).unwrap_or_default()
        };
        let (surge, unavailable) =
            (limit(rolling.max_surge, Rounding::Up), limit(rolling.max_unavailable, Rounding::Down));
        // Without either, nothing could be replaced.
        workload.update = Update::Rolling { surge, unavailable: unavailable.max(usize::from(surge == 0)) };
    }
    Some(workload)
}

/// Controllers that leave their pods as they are when the template changes.
fn unreplaced<K: Stored>(
    snapshot: &Snapshot,
    object: &Object,
    template: impl Fn(&K) -> Option<PodTemplateSpec>,
    replicas: impl Fn(&K) -> Option<i32>,
) -> Option<Workload> {
    let new: K = object.decode_as().ok()?;
    let present = present(snapshot, &new).1.len();
    let count = usize::try_from(replicas(&new).unwrap_or(1)).unwrap_or_default().saturating_sub(present);
    Some(Workload::new(pod(&new, template(&new)?), Copies::Alike(count)))
}

/// The object as it is now, and its pods.
fn present<'a, K: Stored>(snapshot: &'a Snapshot, new: &K) -> (Option<&'a K>, Vec<Arc<Pod>>) {
    let old = snapshot.get::<K>(&new.meta().namespace, &new.meta().name).present();
    let owners: Vec<&str> = old.iter().map(|old| old.meta().uid.as_str()).collect();
    (old, owned(snapshot, new, &owners))
}

fn owned<K: Kind>(snapshot: &Snapshot, of: &K, owners: &[&str]) -> Vec<Arc<Pod>> {
    let pods = snapshot.list::<Pod>(&of.meta().namespace).unwrap_or_default().into_iter();
    let is_owned = |pod: &&Arc<Pod>| is_live(pod) && owners.iter().any(|uid| is_controlled_by(pod.meta(), uid));
    pods.filter(is_owned).cloned().collect()
}

fn stateful_set(snapshot: &Snapshot, object: &Object) -> Option<Workload> {
    let new: StatefulSet = object.decode_as().ok()?;
    let spec = new.spec.clone()?;
    let (old, present) = present(snapshot, &new);
    let is_changed =
        old.is_some_and(|old| old.spec.as_ref().and_then(|spec| spec.template.as_ref()) != spec.template.as_ref());
    let start = spec.ordinals.as_ref().map_or(0, |ordinals| ordinals.start);
    let all = start..start.saturating_add(spec.replicas.unwrap_or(1));
    let ordinals = if is_changed {
        Ordinals::Updated(all)
    } else {
        let ordinal_of = |pod: &Arc<Pod>| -> Option<i32> {
            let digits = pod.meta().name.strip_prefix(&new.meta().name)?.strip_prefix('-')?;
            digits.parse().ok().filter(|ordinal: &i32| all.contains(ordinal) && ordinal.to_string() == digits)
        };
        Ordinals::Missing(all.clone(), present.iter().filter_map(ordinal_of).collect())
    };
    let mut template = pod(&new, spec.template?);
    // So that the containers find their volumes in the dry run.
    with_claims(&mut template, &spec.volume_claim_templates);
    let mut workload = Workload::new(template, Copies::Numbered(ordinals, spec.volume_claim_templates));
    if is_changed {
        workload.replaced = present;
    }
    Some(workload)
}

/// Gives a pod volumes of its own claims. Returns these.
fn with_claims(pod: &mut Pod, templates: &[PersistentVolumeClaim]) -> Vec<PersistentVolumeClaim> {
    let (namespace, name) = (pod.meta().namespace.clone(), pod.meta().name.clone());
    let spec = pod.spec.get_or_insert_default();
    let claimed: BTreeSet<&String> = templates.iter().map(|template| &template.meta().name).collect();
    spec.volumes.retain(|present| !claimed.contains(&present.name));
    let mut claims = Vec::new();
    for template in templates {
        let volume = template.meta().name.clone();
        let mut claim = template.clone();
        claim.meta_mut().name = format!("{volume}-{name}");
        claim.meta_mut().namespace.clone_from(&namespace);
        let source = PersistentVolumeClaimVolumeSource { claim_name: claim.meta().name.clone(), read_only: false };
        let source = VolumeSource { persistent_volume_claim: Some(source), ..VolumeSource::default() };
        spec.volumes.push(Volume { name: volume, volume_source: Some(source) });
        claims.push(claim);
    }
    claims
}

/// The claims that a controller creates for the ephemeral volumes of a pod.
fn ephemeral_claims(pod: &Pod) -> Vec<PersistentVolumeClaim> {
    let claim = |volume: &Volume| {
        let template = volume.volume_source.as_ref()?.ephemeral.as_ref()?.volume_claim_template.clone()?;
        let metadata = ObjectMeta {
            namespace: pod.meta().namespace.clone(),
            name: format!("{}-{}", pod.meta().name, volume.name),
            owner_references: vec![controlled_by(pod)],
            ..template.metadata.unwrap_or_default()
        };
        Some(PersistentVolumeClaim { metadata: Some(metadata), spec: template.spec, status: None })
    };
    objects::pod::spec(pod).volumes.iter().filter_map(claim).collect()
}

fn daemon_set(snapshot: &Snapshot, object: &Object) -> Option<Workload> {
    let new: DaemonSet = object.decode_as().ok()?;
    let spec = new.spec.clone()?;
    let (old, present) = present(snapshot, &new);
    let is_changed =
        old.is_some_and(|old| old.spec.as_ref().and_then(|spec| spec.template.as_ref()) != spec.template.as_ref());
    let mut template = pod(&new, spec.template?);
    let pod_spec = template.spec.get_or_insert_default();
    tolerate(pod_spec);
    let is_meant = |node: &&Arc<Node>| fit(pod_spec, node) == Fit::Runs;
    let nodes = snapshot.list::<Node>("").unwrap_or_default().into_iter().filter(is_meant);
    let with_pod: BTreeSet<&String> = present.iter().map(|pod| &objects::pod::spec(pod).node_name).collect();
    let nodes = nodes.filter(|node| is_changed || !with_pod.contains(&node.meta().name)).cloned().collect();
    let mut workload = Workload::new(template, Copies::PerNode(nodes));
    if is_changed {
        workload.replaced = present;
    }
    Some(workload)
}
