//! Writes that splice stored bytes or reuse field sets give the same results as those that decode the whole object.

use std::{collections::BTreeSet, time::Duration};

use apiserver_request::{Patch, PatchKind, protobuf_field::without};
use apiserver_storage::{Write, history, keys};
use process_runtime::clock::Manual;
use proto::{
    Kind, codec, envelope,
    etcdserverpb::RangeRequest,
    k8s::{
        admissionregistration::v1::{ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding},
        coordination::v1::Lease,
        core::v1::Binding,
        meta::v1::MicroTime,
    },
};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use tonic::Status;

use super::*;
use crate::OtherServers;

const NODE: &str = "system:node:n1";

/// Strategic merge patches, of which each object gets a random subset.
const POD_PATCHES: &[&str] = &[
    "metadata: {labels: {app: web}}",
    "metadata: {annotations: {note: a}, finalizers: [example.com/f]}",
    "metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/c: unconfined}}",
    "metadata: {ownerReferences: [{apiVersion: v1, kind: Thing, name: t, uid: u}]}",
    "spec: {restartPolicy: Never}",
    "spec: {os: {name: windows}}",
    "spec: {schedulingGates: [{name: gate}]}",
    "spec: {resourceClaims: [{name: claim, resourceClaimName: claim}]}",
    "spec: {initContainers: [{name: init, image: i, restartPolicy: Always}]}",
    "spec: {containers: [{name: c, resources: {limits: {example.com/gpu: 1}}, ports: [{containerPort: 80}]}]}",
    "spec: {containers: [{name: c, restartPolicy: Never}]}",
    "spec: {containers: [{name: c, restartPolicy: Never, restartPolicyRules: [{action: Restart, exitCodes: {operator: In, values: [1]}}]}]}",
];
const STATUS_PATCHES: &[&str] = &[
    "metadata: {labels: {app: other}}",
    "metadata: {annotations: {note: b}}",
    "metadata: {annotations: {kubernetes.io/config.mirror: m}}",
    "metadata: {annotations: {container.apparmor.security.beta.kubernetes.io/init: unconfined}}",
    "metadata: {managedFields: [{}], finalizers: null, ownerReferences: null}",
    "metadata: {resourceVersion: '1'}",
    "metadata: {resourceVersion: null}",
    "spec: null",
    "spec: {nodeName: other, hostname: other}",
    "spec: {schedulingGroup: {podGroupName: gated}}",
    "status: null",
    "status: {phase: Running, podIP: 10.0.0.1, conditions: [{type: Ready, status: 'True'}]}",
    "status: {conditions: [{type: Ready, status: 'False', observedGeneration: 1}]}",
    "status: {qosClass: Guaranteed}",
    "status: {nominatedNodeName: n2}",
    "status: {resourceClaimStatuses: [{name: claim}]}",
    "status: {containerStatuses: [{name: c, user: {linux: {uid: 1, gid: 1}}}]}",
    "status: {containerStatuses: [{name: c, allocatedResourcesStatus: [{name: example.com/gpu}]}]}",
    "status: {extendedResourceClaimStatus: {resourceClaimName: e, requestMappings: [{containerName: c, resourceName: example.com/gpu, requestName: r}]}}",
];
const CONTAINER_STATES: &[&str] = &[
    "status: {containerStatuses: [{name: c, state: {running: {}}}], initContainerStatuses: [{name: init}]}",
    "status: {containerStatuses: [{name: c, state: {terminated: {exitCode: 1}}}], initContainerStatuses: [{name: init, state: {terminated: {exitCode: 1}}}]}",
];
const BINDING_PATCHES: &[&str] = &[
    "metadata: {labels: {zone: a}}",
    "metadata: {annotations: {note: c}}",
    "metadata: {annotations: {kubernetes.io/config.mirror: m}}",
    "metadata: {uid: other}",
];
const LEASE_PATCHES: &[&str] = &[
    "metadata: {labels: {a: b}}",
    "metadata: {managedFields: null}",
    "metadata: {managedFields: [{}]}",
    "metadata: {managedFields: [{manager: kubelet, operation: Update, apiVersion: coordination.k8s.io/v1, fieldsType: FieldsV1, fieldsV1: {'f:spec': {'f:holderIdentity': {}}}}]}",
    "metadata: {resourceVersion: '1'}",
    "metadata: {resourceVersion: null}",
    "metadata: {uid: other}",
    "spec: {holderIdentity: other}",
    "spec: {leaseDurationSeconds: 35}",
    "spec: {renewTime: null}",
];

fn subset(patches: &[&'static str], probability: f64, random: &mut StdRng) -> Vec<&'static str> {
    patches.iter().copied().filter(|_| random.random_bool(probability)).collect()
}

fn patched<K: Kind>(object: &K, patches: &[&str]) -> K {
    let message = codec::schema().message(K::MESSAGE).unwrap();
    let mut value = codec::proto_to_value(message, &object.encode_vec(), None).unwrap();
    for patch in patches {
        let patch = objects::yaml::parse(patch, "patch").unwrap().remove(0).value.to_string();
        value = model::patch::strategic(message, &value, patch.as_bytes()).unwrap();
    }
    K::decode_slice(&codec::value_to_proto(message, &value).unwrap().bytes).unwrap()
}

struct NoOthers;

#[async_trait::async_trait]
impl OtherServers for NoOthers {
    fn ids(&self) -> Vec<u64> {
        Vec::new()
    }

    async fn ask(&self, _: u64, _: Bytes) -> Result<Bytes, Status> {
        Err(Status::unavailable("there is no other server"))
    }
}

/// A server with a policy for these resources, which forces their writes onto the general path.
async fn with_policy(resources: &str, expression: &str, clock: &Arc<Manual>) -> Cluster {
    let (options, store) = (ApiOptions::default(), MemoryStore::new());
    options.heartbeats.enable(Arc::new(NoOthers), Duration::from_secs(40));
    let api = Arc::new(Api::new(options, Arc::new(store.clone()), clock.clone()));
    let server = Server { tasks: Tasks::of(&api.shutdown), api };
    server.start().await;
    let cluster = Cluster::bootstrapped(server, store).await;
    let policy: ValidatingAdmissionPolicy = from_yaml(&format!(
        "spec: {{validations: [{{expression: '{expression}'}}], matchConstraints: {{resourceRules: [{{apiGroups: ['*'], \
         apiVersions: ['*'], operations: [UPDATE], resources: [{resources}]}}]}}}}"
    ));
    let binding: ValidatingAdmissionPolicyBinding = from_yaml("spec: {policyName: p, validationActions: [Deny]}");
    cluster.create(&named("", "p", policy)).await.unwrap();
    cluster.create(&named("", "p", binding)).await.unwrap();
    cluster
}

fn manual_clock() -> Arc<Manual> {
    Arc::new(Manual::at(clock::now()))
}

/// A server that splices, and one that does not.
async fn pair(clock: &Arc<Manual>) -> [Cluster; 2] {
    [with_policy("pods", "true", clock).await, with_policy("'pods/*', leases", "true", clock).await]
}

/// On the paused clock, this returns once all other tasks are idle.
async fn settle() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

fn options(manager: &str, dry_run: bool) -> WriteOptions {
    WriteOptions { field_manager: manager.to_owned(), dry_run, ..WriteOptions::default() }
}

/// Stores the same bytes in each cluster. Returns false if the object is invalid.
async fn store<K: Resource>(clusters: &[Cluster], object: &K, manager: &str) -> bool {
    let (first, meta) = (&clusters[0], object.meta());
    let (request, target) = (first.request(), first.target::<K>(&meta.namespace, ""));
    let Ok(created) = first.api().create(&request, target, raw(object), &options(manager, true)).await else {
        return false;
    };
    let key = keys::object(target.resource, &meta.namespace, &meta.name);
    let value = Some(envelope::wrap(K::API_VERSION, K::KIND, &created.object.raw).into());
    let write = Write { key, value, ..Write::default() };
    for cluster in clusters {
        cluster.api().objects.commit(&write).await.unwrap();
    }
    settle().await;
    true
}

/// All that a write leaves behind, except for revision numbers.
#[derive(Debug, PartialEq)]
struct Effects {
    response: Result<(Bytes, Vec<String>)>,
    warnings: Vec<String>,
    stored: Bytes,
    is_written: bool,
    history: Vec<Bytes>,
}

async fn write(cluster: &Cluster, user: &str, target: Target<'_>, sent: Bytes, options: &WriteOptions) -> Effects {
    let groups = vec!["system:masters".to_owned(), "system:nodes".to_owned()];
    let state = RequestState::of(&RequestContext { user: user.to_owned(), groups, ..RequestContext::default() });
    let (api, before) = (cluster.api(), cluster.store.revision());
    let written = match target.subresource {
        "binding" => api.create(&state, target, sent, options).await,
        _ if sent.starts_with(b"{") => {
            api.patch(&state, target, Patch { kind: PatchKind::Strategic, body: &sent, force: false }, options).await
        }
        _ => api.update(&state, target, sent, options).await,
    };
    settle().await;
    let entry = api.objects.get(&keys::object(target.resource, target.namespace, target.name)).await.unwrap().unwrap();
    let prefix = history::ObjectKey::new(target.namespace, "", "pods", target.name).prefix();
    let range =
        RangeRequest { range_end: keys::prefix_end(prefix.as_bytes()), key: prefix.into(), ..Default::default() };
    Effects {
        response: written.map(|written| (without(&written.object.raw, &[1, 6]).into(), written.warnings)),
        warnings: state.notes.take_warnings(),
        stored: entry.raw,
        is_written: entry.revision > before,
        history: cluster.store.range(range).await.unwrap().kvs.into_iter().map(|pair| pair.value).collect(),
    }
}

fn code(effects: &Effects) -> u16 {
    effects.response.as_ref().map_or_else(|error| error.code(), |_| 200)
}

#[tokio::test(start_paused = true)]
async fn spliced_bindings_and_statuses_equal_the_general_path() {
    let (clock, mut random, mut codes) = (manual_clock(), StdRng::seed_from_u64(test_seeds::seed(1)), BTreeSet::new());
    let clusters = pair(&clock).await;
    let binding: Binding = from_yaml("target: {name: n1}");
    for number in 0..30 {
        let name = format!("pod-{number}");
        if !store(&clusters, &patched(&pod(&name), &subset(POD_PATCHES, 0.3, &mut random)), "creator").await {
            continue;
        }
        for _ in 0..10 {
            clock.advance(Duration::from_secs(1));
            let user = *["admin", "admin", NODE].choose(&mut random).unwrap();
            let options = options(["creator", "a", "b"].choose(&mut random).unwrap(), random.random_bool(0.1));
            let (subresource, patches) = if random.random_bool(0.2) {
                ("binding", subset(BINDING_PATCHES, 0.2, &mut random))
            } else {
                (
                    "status",
                    [subset(CONTAINER_STATES, 0.5, &mut random), subset(STATUS_PATCHES, 0.08, &mut random)].concat(),
                )
            };
            let mut effects = Vec::new();
            for cluster in &clusters {
                let sent = match subresource {
                    "binding" => raw(&patched(&binding, &patches)),
                    _ => raw(&patched(&cluster.get::<Pod>("default", &name).await.unwrap(), &patches)),
                };
                let target = Target { subresource, ..cluster.target::<Pod>("default", &name) };
                effects.push(write(cluster, user, target, sent, &options).await);
            }
            assert_eq!(effects[0], effects[1], "{name}/{subresource} by {user}: {patches:?}");
            codes.insert(code(&effects[0]));
        }
    }
    assert_eq!(codes, BTreeSet::from([200, 403, 409, 422]));
}

#[tokio::test(start_paused = true)]
async fn spliced_status_patches_equal_the_general_path() {
    let (clock, mut random, mut codes) = (manual_clock(), StdRng::seed_from_u64(test_seeds::seed(1)), BTreeSet::new());
    let (clusters, patches) = (pair(&clock).await, [STATUS_PATCHES, CONTAINER_STATES].concat());
    for number in 0..20 {
        let name = format!("pod-{number}");
        if !store(&clusters, &patched(&pod(&name), &subset(POD_PATCHES, 0.3, &mut random)), "creator").await {
            continue;
        }
        for _ in 0..10 {
            clock.advance(Duration::from_secs(1));
            let (user, patch) = (*["admin", NODE].choose(&mut random).unwrap(), *patches.choose(&mut random).unwrap());
            let sent = Bytes::from(objects::yaml::parse(patch, "patch").unwrap().remove(0).value.to_string());
            let mut effects = Vec::new();
            for cluster in &clusters {
                let target = Target { subresource: "status", ..cluster.target::<Pod>("default", &name) };
                effects.push(write(cluster, user, target, sent.clone(), &options(user, false)).await);
            }
            assert_eq!(effects[0], effects[1], "{name} by {user}: {patch}");
            codes.insert(code(&effects[0]));
        }
    }
    assert!(codes.contains(&200) && codes.contains(&422) && !codes.contains(&500), "{codes:?}");
}

fn lease(node: &str) -> Lease {
    let spec = "spec: {holderIdentity: h, leaseDurationSeconds: 40, renewTime: '2020-01-01T00:00:00.000000Z'}";
    named("kube-node-lease", node, from_yaml(spec))
}

/// The stored Lease with another `renewTime`. Unlike a get, this does not store deferred renewals.
async fn renewal(cluster: &Cluster, target: Target<'_>, seconds: i64) -> Lease {
    let entry = cluster.api().objects.get(&keys::object(target.resource, target.namespace, target.name)).await;
    let mut lease: Lease = typed(&entry.unwrap().unwrap().object(target.resource).unwrap());
    lease.spec.get_or_insert_default().renew_time = Some(MicroTime { seconds, nanos: 1000 });
    lease
}

#[tokio::test(start_paused = true)]
async fn spliced_renewals_equal_the_general_path() {
    let (clock, mut random) = (manual_clock(), StdRng::seed_from_u64(test_seeds::seed(1)));
    let clusters = pair(&clock).await;
    for number in 0..30 {
        let (node, user) = (format!("n{number}"), format!("system:node:n{number}"));
        assert!(store(&clusters, &lease(&node), "kubelet").await);
        for _ in 0..6 {
            clock.advance(Duration::from_secs(1));
            let options = options(if random.random_bool(0.1) { "other" } else { "kubelet" }, random.random_bool(0.1));
            let patches = subset(LEASE_PATCHES, 0.06, &mut random);
            let (seconds, is_read) = (random.random_range(1..5), random.random_bool(0.3));
            let mut effects = Vec::new();
            for cluster in &clusters {
                let target = cluster.target::<Lease>("kube-node-lease", &node);
                if is_read {
                    cluster.get::<Lease>(target.namespace, &node).await.unwrap();
                    settle().await;
                }
                let sent = raw(&patched(&renewal(cluster, target, seconds).await, &patches));
                effects.push(write(cluster, &user, target, sent, &options).await);
            }
            assert_eq!(effects[0], effects[1], "{node}: {patches:?}");
        }
    }
    assert!(clusters[0].api().metrics.deferred_heartbeats.get() > 20);
}

#[tokio::test(start_paused = true)]
async fn policies_can_reject_statuses_and_renewals() {
    let clusters = [with_policy("pods/status, leases", "false", &manual_clock()).await];
    assert!(store(&clusters, &pod("web"), "kubelet").await && store(&clusters, &lease("n1"), "kubelet").await);
    let (cluster, options) = (&clusters[0], options("kubelet", false));
    let status = Target { subresource: "status", ..cluster.target::<Pod>("default", "web") };
    let lease = cluster.target::<Lease>("kube-node-lease", "n1");
    for (target, sent) in [(status, raw(&pod("web"))), (lease, raw(&renewal(cluster, lease, 1).await))] {
        let error = write(cluster, NODE, target, sent, &options).await.response.unwrap_err();
        assert!(error.message().contains("ValidatingAdmissionPolicy"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn reused_managed_fields_equal_computed_ones() {
    let (clock, mut random) = (manual_clock(), StdRng::seed_from_u64(test_seeds::seed(1)));
    let cluster = with_policy("leases", "true", &clock).await;
    let templates: Vec<Pod> = (0..8).map(|_| patched(&pod(""), &subset(POD_PATCHES, 0.2, &mut random))).collect();
    for number in 0..60 {
        clock.advance(Duration::from_secs(1));
        let mut sent = named("default", &format!("pod-{number}"), templates.choose(&mut random).unwrap().clone());
        let options = options(["a", "b"].choose(&mut random).unwrap(), true);
        let mut entries = Vec::new();
        // The server discards `selfLink`, but a new one makes the pod differ from all earlier ones.
        for link in [String::new(), format!("/{number}")] {
            sent.meta_mut().self_link = link;
            let target = cluster.target::<Pod>("default", "");
            let created = cluster.api().create(&cluster.request(), target, raw(&sent), &options).await;
            entries.push(created.map(|created| created.object.metadata().unwrap().managed_fields));
        }
        assert_eq!(entries[0], entries[1]);
    }
}
