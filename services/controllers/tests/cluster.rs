//! The controllers together, over the fake API.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use api_client::Client;
use client_testing::fake::FakeApi;
use controllers::Options;
use process_runtime::{
    shutdown::{Shutdown, Tasks},
    tls::{Ca, peer_subject},
};
use proto::{
    Kind,
    k8s::{
        apps::v1::Deployment,
        certificates::v1::{
            CertificateSigningRequest, CertificateSigningRequestCondition, CertificateSigningRequestSpec,
        },
        coordination::v1::Lease,
        core::v1::{
            ConfigMap, Endpoints, Event, Namespace, Node, NodeCondition, Pod, PodCondition, PodTemplateSpec,
            ReplicationController, ResourceQuota, Secret, Service, ServiceAccount, ServicePort,
        },
        discovery::v1::EndpointSlice,
        meta::v1::{DeleteOptions, LabelSelector, Status, Time},
        networking::v1::{ServiceCidr, ServiceCidrSpec},
        rbac::v1::ClusterRole,
        resource::Quantity,
    },
};
use rustls::pki_types::{CertificateDer, pem::PemObject};

/// A running set of controllers; stops when the test ends.
struct Cluster {
    client: Client,
    fake: FakeApi,
    tasks: Tasks,
    shutdown: Shutdown,
}

impl Cluster {
    async fn start() -> Self {
        Self::start_with(Options::default()).await
    }

    async fn start_with(options: Options) -> Self {
        let (client, fake) = FakeApi::start().await;
        let (tasks, shutdown) = (Tasks::new(), Shutdown::new());
        let (theirs, stop) = (fake.client(), shutdown.clone());
        tasks.spawn("controllers", async move { controllers::run(options, theirs, stop).await.unwrap() });
        Self { client, fake, tasks, shutdown }
    }

    async fn stop(self) {
        self.shutdown.trigger();
        self.tasks.join(Duration::from_secs(10)).await;
    }
}

fn labels() -> BTreeMap<String, String> {
    BTreeMap::from([("app".to_owned(), "web".to_owned())])
}

fn web(replicas: i32) -> ReplicationController {
    let mut controller = ReplicationController::default();
    (controller.meta_mut().namespace, controller.meta_mut().name) = ("default".into(), "web".into());
    let spec = controller.spec.get_or_insert_default();
    spec.replicas = Some(replicas);
    spec.selector = labels();
    let mut template = PodTemplateSpec::default();
    template.metadata.get_or_insert_default().labels = labels();
    spec.template = Some(template);
    controller
}

fn pod(name: &str) -> Pod {
    let mut pod = Pod::default();
    (pod.meta_mut().namespace, pod.meta_mut().name, pod.meta_mut().labels) = ("default".into(), name.into(), labels());
    pod
}

fn node(name: &str, ready: &str) -> Node {
    let mut node = Node::default();
    node.meta_mut().name = name.into();
    node.status.get_or_insert_default().conditions.push(NodeCondition {
        r#type: "Ready".into(),
        status: ready.into(),
        ..Default::default()
    });
    node
}

/// What a kubelet does, unless the pod is deleted by now.
fn run(fake: &FakeApi, name: &str, ip: &str) {
    fake.try_edit::<Pod>("default", name, |pod| {
        pod.spec.get_or_insert_default().node_name = "n1".into();
        let status = pod.status.get_or_insert_default();
        (status.phase, status.pod_ip) = ("Running".into(), ip.into());
        let ready = PodCondition { r#type: "Ready".into(), status: "True".into(), ..Default::default() };
        objects::condition::set(&mut status.conditions, ready, Time { seconds: 1, nanos: 0 });
    });
}

fn names(fake: &FakeApi) -> Vec<String> {
    fake.list::<Pod>().iter().map(|pod| pod.meta().name.clone()).collect()
}

#[tokio::test]
async fn a_deleted_pod_is_replaced() {
    let cluster = Cluster::start().await;
    cluster.client.create(&web(3)).await.unwrap();
    cluster.fake.until("three pods", |fake| names(fake).len() == 3).await;
    let first = names(&cluster.fake).remove(0);
    cluster.client.delete::<Pod>("default", &first, DeleteOptions::default()).await.unwrap();
    cluster.fake.until("another third pod", |fake| names(fake).len() == 3 && !names(fake).contains(&first)).await;
    let counted =
        |fake: &FakeApi| fake.get::<ReplicationController>("default", "web").unwrap().status.unwrap().replicas;
    cluster.fake.until("the status says three", |fake| counted(fake) == 3).await;
    cluster.fake.until("events tell", |fake| fake.list::<Event>().len() >= 4).await;
    let told: Vec<String> = cluster.fake.list::<Event>().into_iter().map(|event| event.reason).collect();
    assert!(told.iter().all(|reason| reason == "SuccessfulCreate"), "{told:?}");
    cluster.stop().await;
}

#[tokio::test]
async fn a_stray_pod_with_its_labels_is_removed() {
    let cluster = Cluster::start().await;
    cluster.client.create(&web(2)).await.unwrap();
    cluster.fake.until("two pods", |fake| names(fake).len() == 2).await;
    // Without a cost, pods of a similar age tie.
    let mut stray = pod("stray");
    let annotations = &mut stray.metadata.as_mut().unwrap().annotations;
    annotations.insert(objects::annotation::POD_DELETION_COST.into(), "-1".into());
    cluster.client.create(&stray).await.unwrap();
    cluster.fake.until("two pods again", |fake| names(fake).len() == 2 && !names(fake).contains(&"stray".into())).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_thousand_pods_are_created_once_each() {
    let cluster = Cluster::start().await;
    cluster.client.create(&web(1000)).await.unwrap();
    cluster.fake.until("1,000 pods", |fake| fake.list::<Pod>().len() == 1000).await;
    let status = |fake: &FakeApi| fake.get::<ReplicationController>("default", "web").unwrap().status.unwrap();
    cluster.fake.until("the status says so", |fake| status(fake).replicas == 1000).await;
    let created = cluster.fake.writes().iter().filter(|write| write.starts_with("create pods")).count();
    assert_eq!(created, 1000);
    cluster.stop().await;
}

/// From one template to the next, by way of two ReplicaSets; an event tells of each step.
#[tokio::test]
async fn a_deployment_replaces_its_pods() {
    let cluster = Cluster::start().await;
    let mut deployment = Deployment::default();
    (deployment.meta_mut().namespace, deployment.meta_mut().name) = ("default".into(), "web".into());
    let spec = deployment.spec.get_or_insert_default();
    spec.replicas = Some(3);
    spec.selector = Some(LabelSelector { match_labels: labels(), ..Default::default() });
    spec.template = web(0).spec.unwrap().template;
    cluster.client.create(&deployment).await.unwrap();
    let all_run = |fake: &FakeApi, version: &str| {
        // What the kubelets do.
        for pod in fake.list::<Pod>().iter().filter(|pod| objects::meta::is_deleting(pod.meta())) {
            fake.remove::<Pod>("default", &pod.meta().name);
        }
        let pods = fake.list::<Pod>();
        for pod in pods.iter().filter(|pod| !objects::pod::is_ready(pod)) {
            run(fake, &pod.meta().name, "10.0.0.1");
        }
        pods.len() == 3
            && pods.iter().all(|pod| pod.meta().annotations.get("version").map_or("", |it| it.as_str()) == version)
    };
    cluster.fake.until("three pods", |fake| all_run(fake, "")).await;
    cluster.fake.edit::<Deployment>("default", "web", |deployment| {
        let template = deployment.spec.as_mut().unwrap().template.as_mut().unwrap();
        template.metadata.as_mut().unwrap().annotations.insert("version".into(), "2".into());
    });
    cluster.fake.until("three pods of the new template", |fake| all_run(fake, "2")).await;
    let is_complete = |fake: &FakeApi| {
        let deployment = fake.get::<Deployment>("default", "web").unwrap();
        let revision = deployment.meta().annotations.get("deployment.kubernetes.io/revision").cloned();
        let status = deployment.status.unwrap_or_default();
        revision.as_deref() == Some("2") && status.updated_replicas == 3 && status.replicas == 3
    };
    cluster.fake.until("the status says so", is_complete).await;
    let tells = |fake: &FakeApi| {
        let told: Vec<String> = fake.list::<Event>().into_iter().map(|event| event.message).collect();
        told.iter().any(|text| text.starts_with("Scaled up replica set web-") && text.ends_with(" from 0 to 3"))
    };
    cluster.fake.until("an event tells of the first ReplicaSet", tells).await;
    cluster.stop().await;
}

#[tokio::test]
async fn what_a_controller_made_goes_with_it() {
    let cluster = Cluster::start().await;
    cluster.client.create(&web(3)).await.unwrap();
    cluster.fake.until("three pods", |fake| names(fake).len() == 3).await;
    let background = DeleteOptions { propagation_policy: Some("Background".into()), ..Default::default() };
    cluster.client.delete::<ReplicationController>("default", "web", background).await.unwrap();
    cluster.fake.until("no pods", |fake| names(fake).is_empty()).await;
    cluster.stop().await;
}

#[tokio::test]
async fn an_owner_deleted_in_the_foreground_leaves_last() {
    let cluster = Cluster::start().await;
    cluster.client.create(&web(3)).await.unwrap();
    cluster.fake.until("three pods", |fake| names(fake).len() == 3).await;
    let foreground = DeleteOptions { propagation_policy: Some("Foreground".into()), ..Default::default() };
    cluster.client.delete::<ReplicationController>("default", "web", foreground).await.unwrap();
    let is_gone = |fake: &FakeApi| fake.get::<ReplicationController>("default", "web").is_none();
    cluster
        .fake
        .until("the controller is gone", |fake| {
            assert!(!is_gone(fake) || names(fake).is_empty(), "the owner left before its pods");
            is_gone(fake)
        })
        .await;
    cluster.stop().await;
}

#[tokio::test]
async fn an_orphaning_owner_leaves_its_pods() {
    let cluster = Cluster::start().await;
    cluster.client.create(&web(2)).await.unwrap();
    cluster.fake.until("two pods", |fake| names(fake).len() == 2).await;
    let orphan = DeleteOptions { propagation_policy: Some("Orphan".into()), ..Default::default() };
    cluster.client.delete::<ReplicationController>("default", "web", orphan).await.unwrap();
    cluster
        .fake
        .until("the controller is gone", |fake| fake.get::<ReplicationController>("default", "web").is_none())
        .await;
    assert_eq!(names(&cluster.fake).len(), 2);
    assert!(cluster.fake.list::<Pod>().iter().all(|pod| pod.meta().owner_references.is_empty()));
    cluster.stop().await;
}

#[tokio::test]
async fn a_node_gets_its_pod_network() {
    let cluster = Cluster::start().await;
    for name in ["n1", "n2", "n3"] {
        cluster.client.create(&node(name, "True")).await.unwrap();
    }
    let cidrs = |fake: &FakeApi| {
        let mut cidrs: Vec<String> =
            fake.list::<Node>().into_iter().map(|it| it.spec.unwrap_or_default().pod_cidr).collect();
        cidrs.sort();
        cidrs
    };
    let wanted = ["10.244.0.0/24", "10.244.1.0/24", "10.244.2.0/24"];
    cluster.fake.until("three networks", |fake| cidrs(fake) == wanted).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_silent_node_loses_its_pods_and_they_are_replaced() {
    let cluster = Cluster::start_with(Options {
        node_monitor_grace: Duration::from_millis(300),
        eviction_after: Duration::from_millis(300),
        ..Options::default()
    })
    .await;
    let lease = |name: &str| {
        let mut lease = Lease::default();
        (lease.meta_mut().namespace, lease.meta_mut().name) = ("kube-node-lease".into(), name.into());
        lease
    };
    for name in ["n1", "n2"] {
        cluster.client.create(&node(name, "True")).await.unwrap();
        cluster.client.create(&lease(name)).await.unwrap();
    }
    // Where no node is ready, none is given up.
    let (fake, stop) = (cluster.fake.clone(), cluster.shutdown.clone());
    cluster.tasks.spawn("n2's kubelet", async move {
        while !stop.is_triggered() {
            fake.edit::<Lease>("kube-node-lease", "n2", |lease| {
                lease.spec.get_or_insert_default().renew_time = Some(controller_runtime::leader_election::micro_now());
            });
            fake.edit::<Node>("", "n2", |node| node.status = self::node("n2", "True").status);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
    cluster.client.create(&web(1)).await.unwrap();
    cluster.fake.until("a pod", |fake| names(fake).len() == 1).await;
    let first = names(&cluster.fake).remove(0);
    run(&cluster.fake, &first, "10.244.0.7");
    let is_unknown = |fake: &FakeApi| {
        let node = fake.get::<Node>("", "n1").unwrap();
        let is_tainted = node.spec.unwrap_or_default().taints.len() == 2;
        let conditions = node.status.unwrap().conditions;
        is_tainted && objects::condition::find(&conditions, "Ready").unwrap().status == "Unknown"
    };
    cluster.fake.until("the node is unknown and tainted", is_unknown).await;
    cluster
        .fake
        .until("its pod is leaving, and there is another", |fake| {
            let pods = fake.list::<Pod>();
            let is_leaving = pods.iter().any(|pod| pod.meta().name == first && objects::pod::is_deleting(pod));
            is_leaving && pods.len() == 2
        })
        .await;
    assert!(!objects::pod::is_ready(&cluster.fake.get::<Pod>("default", &first).unwrap()));
    cluster.fake.remove::<Node>("", "n1");
    cluster.fake.until("the node's pod is removed", |fake| fake.get::<Pod>("default", &first).is_none()).await;
    cluster.stop().await;
}

#[tokio::test]
async fn endpoints_follow_the_pods() {
    let cluster = Cluster::start().await;
    let mut service = Service::default();
    (service.meta_mut().namespace, service.meta_mut().name) = ("default".into(), "web".into());
    let spec = service.spec.get_or_insert_default();
    spec.selector = labels();
    spec.ports.push(ServicePort { port: 80, ..Default::default() });
    cluster.client.create(&service).await.unwrap();
    for name in ["a", "b"] {
        cluster.client.create(&pod(name)).await.unwrap();
    }
    run(&cluster.fake, "a", "10.244.0.1");
    run(&cluster.fake, "b", "10.244.0.2");
    let ready = |fake: &FakeApi| {
        let endpoints = fake.get::<Endpoints>("default", "web").unwrap_or_default();
        let slices = fake.list::<EndpointSlice>();
        let in_slices: usize = slices.iter().map(|slice| slice.endpoints.len()).sum();
        (endpoints.subsets.iter().map(|subset| subset.addresses.len()).sum::<usize>(), in_slices)
    };
    cluster.fake.until("two addresses", |fake| ready(fake) == (2, 2)).await;
    cluster.fake.remove::<Pod>("default", "a");
    cluster.fake.until("one address", |fake| ready(fake) == (1, 1)).await;
    for (app, count) in [("other", 0), ("web", 1)] {
        cluster.fake.edit::<Service>("default", "web", |service| {
            service.spec.get_or_insert_default().selector.insert("app".into(), app.into());
        });
        cluster.fake.until("the new selector applies", |fake| ready(fake) == (count, count)).await;
    }
    let endpoints = cluster.fake.get::<Endpoints>("default", "web").unwrap();
    assert!(endpoints.meta().annotations.contains_key("endpoints.kubernetes.io/last-change-trigger-time"));
    cluster.client.delete::<Service>("default", "web", DeleteOptions::default()).await.unwrap();
    cluster
        .fake
        .until("nothing is left of it", |fake| {
            fake.list::<EndpointSlice>().is_empty() && fake.get::<Endpoints>("default", "web").is_none()
        })
        .await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_quota_is_counted_off_when_pods_go() {
    let cluster = Cluster::start().await;
    let mut quota = ResourceQuota::default();
    (quota.meta_mut().namespace, quota.meta_mut().name) = ("default".into(), "limit".into());
    quota.spec.get_or_insert_default().hard = BTreeMap::from([
        ("pods".to_owned(), Quantity { string: "3".into() }),
        ("secrets".to_owned(), Quantity { string: "3".into() }),
    ]);
    cluster.client.create(&quota).await.unwrap();
    cluster.client.create(&pod("a")).await.unwrap();
    cluster.client.create(&pod("b")).await.unwrap();
    let mut secret = Secret::default();
    (secret.meta_mut().namespace, secret.meta_mut().name) = ("default".into(), "s".into());
    cluster.client.create(&secret).await.unwrap();
    let used = |fake: &FakeApi| {
        let status = fake.get::<ResourceQuota>("default", "limit").unwrap().status.unwrap_or_default();
        status.used.into_iter().map(|(name, quantity)| format!("{name}={}", quantity.string)).collect::<Vec<_>>()
    };
    cluster.fake.until("two pods and a secret are used", |fake| used(fake) == ["pods=2", "secrets=1"]).await;
    cluster.client.delete::<Pod>("default", "a", DeleteOptions::default()).await.unwrap();
    cluster.fake.until("one pod is used", |fake| used(fake) == ["pods=1", "secrets=1"]).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_quota_counts_the_devices_of_resource_claims() {
    use proto::k8s::resource::v1::{DeviceRequest, ExactDeviceRequest, ResourceClaim};
    const DEVICES: &str = "gold.deviceclass.resource.k8s.io/devices";
    let cluster = Cluster::start().await;
    let mut quota = ResourceQuota::default();
    (quota.meta_mut().namespace, quota.meta_mut().name) = ("default".into(), "limit".into());
    quota.spec.get_or_insert_default().hard.insert(DEVICES.to_owned(), Quantity { string: "3".into() });
    cluster.client.create(&quota).await.unwrap();
    let mut claim = ResourceClaim::default();
    (claim.meta_mut().namespace, claim.meta_mut().name) = ("default".into(), "two".into());
    let exactly = Some(ExactDeviceRequest { device_class_name: "gold".into(), count: 2, ..Default::default() });
    let requests = &mut claim.spec.get_or_insert_default().devices.get_or_insert_default().requests;
    requests.push(DeviceRequest { exactly, ..Default::default() });
    cluster.client.create(&claim).await.unwrap();
    let uses = |fake: &FakeApi, count: &str| {
        let status = fake.get::<ResourceQuota>("default", "limit").unwrap().status.unwrap_or_default();
        status.used.get(DEVICES).is_some_and(|used| used.string == count)
    };
    cluster.fake.until("two devices are used", |fake| uses(fake, "2")).await;
    cluster.client.delete::<ResourceClaim>("default", "two", DeleteOptions::default()).await.unwrap();
    cluster.fake.until("no device is used", |fake| uses(fake, "0")).await;
    cluster.stop().await;
}

/// A machine that has only its token knows by the signature that it may trust the authority in there.
#[tokio::test]
async fn cluster_info_is_signed_with_bootstrap_tokens() {
    let cluster = Cluster::start().await;
    let mut map = ConfigMap { data: [("kubeconfig".to_owned(), "{}".to_owned())].into(), ..ConfigMap::default() };
    (map.meta_mut().namespace, map.meta_mut().name) = ("kube-public".into(), "cluster-info".into());
    cluster.client.create(&map).await.unwrap();
    let data = [("token-id", "abcdef"), ("token-secret", "0123456789abcdef"), ("usage-bootstrap-signing", "true")];
    let data = data.map(|(key, value)| (key.to_owned(), value.as_bytes().to_vec())).into();
    let mut token = Secret { r#type: "bootstrap.kubernetes.io/token".into(), data, ..Secret::default() };
    (token.meta_mut().namespace, token.meta_mut().name) = ("kube-system".into(), "bootstrap-token-abcdef".into());
    cluster.client.create(&token).await.unwrap();
    let is_signed = |fake: &FakeApi| {
        let map = fake.get::<ConfigMap>("kube-public", "cluster-info").unwrap();
        map.data.contains_key("jws-kubeconfig-abcdef")
    };
    cluster.fake.until("the token signs", is_signed).await;
    cluster.client.delete::<Secret>("kube-system", "bootstrap-token-abcdef", DeleteOptions::default()).await.unwrap();
    cluster.fake.until("the signature is gone", |fake| !is_signed(fake)).await;
    cluster.stop().await;
}

/// `kubectl delete -f` of a file with a namespace ended with "NotFound".
#[tokio::test]
async fn what_is_deleted_one_by_one_after_its_namespace_is_found() {
    // The namespace does not wait for the hour to pass: it goes with the last of them.
    let namespace_deletion_grace = Duration::from_secs(3600);
    let cluster = Cluster::start_with(Options { namespace_deletion_grace, ..Options::default() }).await;
    for name in ["shop", "empty"] {
        let mut namespace = Namespace::default();
        namespace.meta_mut().name = name.into();
        cluster.client.create(&namespace).await.unwrap();
    }
    for name in ["one", "two"] {
        let mut map = ConfigMap::default();
        (map.meta_mut().namespace, map.meta_mut().name) = ("shop".into(), name.into());
        cluster.client.create(&map).await.unwrap();
    }
    // By the time the second is gone, the first has been looked at.
    for name in ["shop", "empty"] {
        cluster.client.delete::<Namespace>("", name, DeleteOptions::default()).await.unwrap();
    }
    cluster.fake.until("the empty one is gone", |fake| fake.get::<Namespace>("", "empty").is_none()).await;
    for name in ["one", "two"] {
        cluster.client.delete::<ConfigMap>("shop", name, DeleteOptions::default()).await.unwrap();
    }
    cluster.fake.until("it is gone", |fake| fake.get::<Namespace>("", "shop").is_none()).await;
    cluster.stop().await;
}

#[allow(clippy::result_large_err, reason = "the hook's signature")]
#[tokio::test]
async fn a_controller_says_what_holds_it_up() {
    let cluster = Cluster::start().await;
    cluster.fake.refuse(|verb, target, _| {
        if verb == "create" && target.resource == "pods" {
            let message = "pods is forbidden: exceeded quota: q".to_owned();
            return Err(Status { code: 403, reason: "Forbidden".into(), message, ..Status::default() });
        }
        Ok(())
    });
    cluster.client.create(&web(1)).await.unwrap();
    let conditions = |fake: &FakeApi| {
        let status = fake.get::<ReplicationController>("default", "web").unwrap().status.unwrap_or_default();
        status.conditions.into_iter().map(|it| (it.r#type, it.reason)).collect::<Vec<_>>()
    };
    let failed = [("ReplicaFailure".to_owned(), "FailedCreate".to_owned())];
    cluster.fake.until("its status says so", |fake| conditions(fake) == failed).await;
    cluster.fake.refuse_nothing();
    cluster.fake.until("it is forgotten", |fake| names(fake).len() == 1 && conditions(fake).is_empty()).await;
    cluster.stop().await;
}

/// A ClusterRole owned by an object in a namespace vanished.
#[tokio::test]
async fn a_cluster_scoped_object_outlives_an_owner_in_a_namespace() {
    let cluster = Cluster::start().await;
    cluster.client.create(&web(0)).await.unwrap();
    let owner = cluster.fake.get::<ReplicationController>("default", "web").unwrap();
    let mut role = ClusterRole::default();
    role.meta_mut().name = "reader".into();
    role.meta_mut().owner_references = vec![objects::meta::controlled_by(&owner)];
    cluster.client.create(&role).await.unwrap();
    let told = |fake: &FakeApi| fake.list::<Event>().iter().any(|event| event.reason == "OwnerRefInvalidNamespace");
    cluster.fake.until("people are told", told).await;
    assert!(cluster.fake.get::<ClusterRole>("", "reader").is_some());
    cluster.stop().await;
}

#[tokio::test]
async fn a_namespace_comes_furnished_and_goes_empty() {
    let namespace_deletion_grace = Duration::ZERO;
    let options = Options { root_ca_pem: "PEM".into(), namespace_deletion_grace, ..Options::default() };
    let cluster = Cluster::start_with(options).await;
    let mut namespace = Namespace::default();
    namespace.meta_mut().name = "shop".into();
    cluster.client.create(&namespace).await.unwrap();
    cluster
        .fake
        .until("it has an account and the authority", |fake| {
            let map = fake.get::<ConfigMap>("shop", "kube-root-ca.crt");
            fake.get::<ServiceAccount>("shop", "default").is_some()
                && map.is_some_and(|map| map.data["ca.crt"] == "PEM")
        })
        .await;
    let mut controller = web(2);
    controller.meta_mut().namespace = "shop".into();
    cluster.client.create(&controller).await.unwrap();
    cluster.fake.until("two pods", |fake| names(fake).len() == 2).await;
    let is_in_shop = |event: &Event| event.meta().namespace == "shop";
    cluster.fake.until("events tell of them", |fake| fake.list::<Event>().iter().any(is_in_shop)).await;
    cluster.client.delete::<Namespace>("", "shop", DeleteOptions::default()).await.unwrap();
    cluster.fake.until("it is gone", |fake| fake.get::<Namespace>("", "shop").is_none()).await;
    let left = cluster.fake.list::<ConfigMap>().into_iter().filter(|map| map.meta().namespace == "shop").count();
    assert_eq!((left, names(&cluster.fake).len()), (0, 0));
    cluster.fake.until("its events are forgotten", |fake| !fake.list::<Event>().iter().any(is_in_shop)).await;
    cluster.stop().await;
}

#[tokio::test]
async fn another_process_takes_over_when_the_leader_leaves() {
    let (client, fake) = FakeApi::start().await;
    let (tasks, first, second) = (Tasks::new(), Shutdown::new(), Shutdown::new());
    for (identity, stop) in [("a", &first), ("b", &second)] {
        let options = Options { identity: Some(identity.into()), ..Options::default() };
        let (client, stop) = (fake.client(), stop.clone());
        tasks.spawn("controllers", async move { controllers::run(options, client, stop).await.unwrap() });
    }
    client.create(&web(2)).await.unwrap();
    fake.until("two pods", |fake| names(fake).len() == 2).await;
    first.trigger();
    client.delete::<Pod>("default", &names(&fake)[0], DeleteOptions::default()).await.unwrap();
    fake.until("two pods again", |fake| names(fake).len() == 2).await;
    second.trigger();
    tasks.join(Duration::from_secs(10)).await;
}

#[tokio::test]
async fn an_approved_request_gets_a_certificate_with_all_its_groups() {
    let authority = Some(Arc::new(Ca::create("test").unwrap()));
    let cluster = Cluster::start_with(Options { authority, ..Options::default() }).await;
    let spec = CertificateSigningRequestSpec {
        request: include_bytes!("../testdata/user.csr").to_vec(),
        signer_name: "kubernetes.io/kube-apiserver-client".into(),
        usages: vec!["client auth".into()],
        ..Default::default()
    };
    let mut request = CertificateSigningRequest { spec: Some(spec), ..Default::default() };
    request.meta_mut().name = "jane".into();
    cluster.client.create(&request).await.unwrap();
    cluster.fake.edit::<CertificateSigningRequest>("", "jane", |request| {
        let approved = CertificateSigningRequestCondition {
            r#type: "Approved".into(),
            status: "True".into(),
            ..Default::default()
        };
        request.status.get_or_insert_default().conditions.push(approved);
    });
    let certificate = |fake: &FakeApi| {
        let status = fake.get::<CertificateSigningRequest>("", "jane").unwrap().status;
        status.map(|status| status.certificate).unwrap_or_default()
    };
    cluster.fake.until("it is signed", |fake| !certificate(fake).is_empty()).await;
    let signed = CertificateDer::from_pem_slice(&certificate(&cluster.fake)).unwrap();
    let user = peer_subject(&signed).unwrap();
    assert_eq!((user.common_name.as_str(), user.organizations.join(" ")), ("jane", "developers testers".into()));
    cluster.stop().await;
}

#[tokio::test]
async fn a_service_cidr_stays_while_a_service_has_one_of_its_addresses() {
    let cluster = Cluster::start().await;
    let spec = ServiceCidrSpec { cidrs: vec!["10.97.0.0/24".into()] };
    let mut range = ServiceCidr { spec: Some(spec), ..Default::default() };
    range.meta_mut().name = "more".into();
    cluster.client.create(&range).await.unwrap();
    let ready = |fake: &FakeApi| {
        let conditions = fake.get::<ServiceCidr>("", "more")?.status?.conditions;
        objects::condition::find(&conditions, "Ready").map(|ready| ready.status.clone())
    };
    cluster.fake.until("it is ready", |fake| ready(fake).as_deref() == Some("True")).await;
    let mut service = Service::default();
    (service.meta_mut().namespace, service.meta_mut().name) = ("default".into(), "web".into());
    service.spec.get_or_insert_default().cluster_ip = "10.97.0.7".into();
    cluster.client.create(&service).await.unwrap();
    cluster.client.delete::<ServiceCidr>("", "more", DeleteOptions::default()).await.unwrap();
    cluster.fake.until("it says that it waits", |fake| ready(fake).as_deref() == Some("False")).await;
    // As if that had been a while ago.
    cluster.fake.edit::<ServiceCidr>("", "more", |range| {
        range.meta_mut().deletion_timestamp = Some(Time { seconds: 1, nanos: 0 });
    });
    assert!(cluster.fake.get::<ServiceCidr>("", "more").is_some());
    cluster.client.delete::<Service>("default", "web", DeleteOptions::default()).await.unwrap();
    cluster.fake.until("it is gone", |fake| fake.get::<ServiceCidr>("", "more").is_none()).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_taint_on_a_device_evicts_its_pod() {
    use proto::k8s::resource::v1::{ResourceClaim, ResourceSlice};
    fn object<K: proto::Resource>(name: &str, namespace: &str, text: &str) -> K {
        let message = proto::codec::schema().resource(K::GROUP, K::PLURAL).unwrap().message;
        let value = objects::yaml::parse(text, name).unwrap().remove(0).value;
        let mut object = K::decode(proto::codec::value_to_proto(message, &value).unwrap().bytes.as_slice()).unwrap();
        (object.meta_mut().namespace, object.meta_mut().name) = (namespace.into(), name.into());
        object
    }
    let cluster = Cluster::start().await;
    let pod: Pod =
        object("user", "default", "spec: {nodeName: n1, resourceClaims: [{name: a, resourceClaimName: gpu}]}");
    cluster.fake.put(&pod);
    let allocated = "status: {allocation: {devices: {results: [{driver: d, pool: p, device: a}]}}}";
    cluster.fake.put(&object::<ResourceClaim>("gpu", "default", allocated));
    let is_reserved = |claim: ResourceClaim| claim.status.is_some_and(|status| !status.reserved_for.is_empty());
    cluster.fake.until("the claim is reserved", |fake| fake.get("default", "gpu").is_some_and(is_reserved)).await;
    let tainted = "spec: {driver: d, pool: {name: p}, devices: [{name: a, taints: [{key: hot, effect: NoExecute}]}]}";
    cluster.fake.put(&object::<ResourceSlice>("p", "", tainted));
    let is_eviction = |event: &Event| event.reason == "DeviceTaintManagerEviction";
    cluster.fake.until("the pod is evicted", |fake| fake.list::<Event>().iter().any(is_eviction)).await;
    cluster.stop().await;
}

#[tokio::test]
async fn node_is_not_marked_unreachable_while_the_cache_lacks_its_renewal() {
    // The controller asks for deferred renewals at each check. The node has some until the checks are counted.
    let checks = tokio::sync::watch::Sender::new(None::<usize>);
    let (counter, mut counted) = (checks.clone(), checks.subscribe());
    let cluster = Cluster::start_with(Options {
        node_monitor_grace: Duration::from_millis(200),
        deferred_renewals: Arc::new(move |_| {
            counter.send_modify(|count| *count = count.map(|count| count + 1));
            let is_renewing = counter.borrow().is_none();
            is_renewing.then(|| (controller_runtime::leader_election::micro_now(), std::time::Instant::now()))
        }),
        ..Options::default()
    })
    .await;
    let mut live = node("n1", "True");
    live.spec.get_or_insert_default().pod_cidr = "10.244.0.0/24".into();
    let live = cluster.fake.put(&live);
    counted.changed().await.unwrap();

    cluster.fake.hold_watches(true);
    let mut lease = Lease::default();
    (lease.meta_mut().namespace, lease.meta_mut().name) = ("kube-node-lease".into(), "n1".into());
    lease.spec.get_or_insert_default().renew_time = Some(controller_runtime::leader_election::micro_now());
    cluster.fake.put(&lease);
    checks.send_replace(Some(0));
    let is_marked = |fake: &FakeApi| fake.get::<Node>("", "n1").unwrap().status != live.status;
    tokio::select! {
        () = cluster.fake.until("four checks", is_marked) => panic!("a live node was marked unreachable"),
        _ = counted.wait_for(|count| *count >= Some(4)) => {}
    }
    cluster.fake.hold_watches(false);
    cluster.fake.until("the node is unreachable after its last renewal", is_marked).await;
    cluster.stop().await;
}
