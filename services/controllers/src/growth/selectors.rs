//! Growth of the controllers that select objects, allocate addresses or wait for deletions.

use client_testing::FakeApi;
use objects::{finalizer, load_balancer::GATEWAY_LABEL, volume};
use proto::{
    Kind, Resource,
    k8s::{
        apps::v1::ReplicaSet,
        autoscaling::v2::HorizontalPodAutoscaler,
        core::v1::{
            ConfigMap, Namespace, Node, PersistentVolumeClaim, Pod, ResourceQuota, Secret, Service, ServicePort, Volume,
        },
        discovery::v1::{Endpoint, EndpointSlice},
        intstr::IntOrString,
        meta::v1::LabelSelector,
        networking::v1::ServiceCidr,
        policy::v1::PodDisruptionBudget,
        rbac::v1::{ClusterRole, PolicyRule},
        resource::Quantity,
    },
};

use super::{Change, assert_constant, assert_constant_with, ready_node};
use crate::testing::{ago, labels, named, pod, ready, running};

fn put<K: Resource>(fake: &FakeApi, name: &str, fill: impl FnOnce(&mut K)) {
    let mut object: K = named(name);
    fill(&mut object);
    fake.put(&object);
}

fn put_pod(fake: &FakeApi, name: &str, app: &str) {
    let mut pod = ready(running(pod(name, &[("all", "yes"), ("app", app)]), "n0", "10.0.0.1"), 5);
    let mut data = Volume::default();
    data.volume_source.get_or_insert_default().persistent_volume_claim.get_or_insert_default().claim_name =
        "data".into();
    pod.spec.get_or_insert_default().volumes.push(data);
    fake.put(&pod);
}

fn put_service(fake: &FakeApi, app: &str, r#type: &str) {
    put(fake, app, |service: &mut Service| {
        let spec = service.spec.get_or_insert_default();
        spec.selector = labels(&[("all", "yes"), ("app", app)]);
        spec.r#type = r#type.into();
        spec.ports = vec![ServicePort { port: 80, protocol: "TCP".into(), ..ServicePort::default() }];
    });
}

fn put_budget(fake: &FakeApi, name: &str, label: (&str, &str)) {
    put(fake, name, |budget: &mut PodDisruptionBudget| {
        let spec = budget.spec.get_or_insert_default();
        spec.selector = Some(LabelSelector { match_labels: labels(&[label]), ..LabelSelector::default() });
        spec.min_available = Some(IntOrString { int_val: 1, ..IntOrString::default() });
    });
}

fn edit_pod(fake: &FakeApi, name: &str, edit: fn(&mut Pod)) {
    fake.edit("default", name, edit);
}

#[tokio::test]
async fn quotas_budgets_and_services_read_only_changed_pods() {
    let populate = |fake: &FakeApi, size: usize| {
        fake.put(&ready_node(0));
        for number in 0..size {
            put_pod(fake, &format!("p{number}"), if number < 3 { "small" } else { "large" });
        }
        for name in (0..size / 20).map(|number| format!("other-{number}")) {
            put_service(fake, &name, "ClusterIP");
            put_budget(fake, &name, ("app", &name));
        }
        put_service(fake, "small", "ClusterIP");
        put_service(fake, "large", "ClusterIP");
        put_budget(fake, "all", ("all", "yes"));
        put(fake, "data", |claim: &mut PersistentVolumeClaim| {
            claim.meta_mut().annotations = labels(&[(volume::BIND_COMPLETED, "yes")]);
        });
        put(fake, "limit", |quota: &mut ResourceQuota| {
            let limit = |name: &str| (name.to_owned(), Quantity { string: "9999".into() });
            quota.spec.get_or_insert_default().hard = ["pods", "cpu", "configmaps", "services"].map(limit).into();
        });
    };
    let changes = [
        Change::new("a pod of a small Service becomes unready", |fake, _| {
            edit_pod(fake, "p0", |pod| pod.status.get_or_insert_default().conditions.clear());
        }),
        Change::new("a pod of a large Service gets a status message", |fake, _| {
            edit_pod(fake, "p9", |pod| pod.status.get_or_insert_default().message = "new".into());
        }),
        Change::new("a pod of a large Service is pending", |fake, _| {
            fake.put(&pod("pending", &[("all", "yes"), ("app", "large")]));
        }),
        Change::new("a pod is created", |fake, _| put_pod(fake, "new", "new")),
        Change::new("a Service is created", |fake, _| put_service(fake, "new", "ClusterIP")),
        Change::new("a budget is created", |fake, _| put_budget(fake, "new", ("app", "new"))),
        Change::new("a workload is created", |fake, _| {
            put(fake, "new", |set: &mut ReplicaSet| {
                let spec = set.spec.get_or_insert_default();
                spec.replicas = Some(1);
                spec.selector.get_or_insert_default().match_labels = labels(&[("app", "new")]);
            });
        }),
        Change::new("an autoscaler runs", |fake, _| {
            put(fake, "new", |autoscaler: &mut HorizontalPodAutoscaler| {
                let spec = autoscaler.spec.get_or_insert_default();
                spec.max_replicas = 1;
                let target = spec.scale_target_ref.get_or_insert_default();
                (target.api_version, target.kind, target.name) = ("apps/v1".into(), "ReplicaSet".into(), "new".into());
            });
        }),
        Change::new("a pod is relabeled", |fake, _| edit_pod(fake, "p1", |pod| pod.meta_mut().labels.clear())),
        Change::new("a pod is deleted", |fake, _| assert!(fake.remove::<Pod>("default", "p2"))),
        Change::new("a ConfigMap is created", |fake, _| put::<ConfigMap>(fake, "new", |_| {})),
        Change::new("a LoadBalancer is created", |fake, _| put_service(fake, "public", "LoadBalancer")),
        Change::new("a ServiceCIDR is deleted", |fake, _| {
            put(fake, "old", |range: &mut ServiceCidr| range.meta_mut().deletion_timestamp = Some(ago(0)));
        }),
        Change::new("a pod of a large Service becomes unready, and its Endpoints are rewritten", |fake, _| {
            edit_pod(fake, "p9", |pod| pod.status.get_or_insert_default().conditions.clear());
        })
        .affecting_all(3),
    ];
    let reads = assert_constant(populate, &changes).await;
    budgets::check(&[("selectors.pod_readiness.reads", reads[0]), ("selectors.irrelevant_pod_status.reads", reads[1])]);
}

#[tokio::test]
async fn relative_budgets_read_only_changed_workloads() {
    let populate = |fake: &FakeApi, size: usize| {
        fake.put(&ready_node(0));
        for name in (0..size / 10).map(|number| format!("p{number}")) {
            put(fake, &name, |set: &mut ReplicaSet| {
                let spec = set.spec.get_or_insert_default();
                spec.replicas = Some(1);
                spec.selector.get_or_insert_default().match_labels = labels(&[("app", &name)]);
            });
            put_pod(fake, &name, &name);
        }
        put_budget(fake, "all", ("all", "yes"));
        fake.edit("default", "all", |budget: &mut PodDisruptionBudget| {
            let spec = budget.spec.get_or_insert_default();
            spec.max_unavailable = spec.min_available.take();
        });
    };
    let changes = [
        Change::new("a pod becomes unready", |fake, _| {
            edit_pod(fake, "p0", |pod| pod.status.get_or_insert_default().conditions.clear());
        }),
        Change::new("a workload is scaled", |fake, _| {
            fake.edit("default", "p1", |set: &mut ReplicaSet| set.spec.get_or_insert_default().replicas = Some(0));
        }),
        Change::new("its last pod stops", |fake, _| assert!(fake.remove::<Pod>("default", "p1"))),
    ];
    assert_constant(populate, &changes).await;
}

#[tokio::test]
async fn load_balancers_ignore_endpoints_on_nodes_that_already_serve() {
    fn put_endpoints(fake: &FakeApi, count: usize) {
        put(fake, "web", |slice: &mut EndpointSlice| {
            slice.meta_mut().labels = labels(&[(objects::label::SERVICE_NAME, "web")]);
            slice.endpoints = vec![Endpoint { node_name: Some("n0".into()), ..Endpoint::default() }; count];
        });
    }
    let populate = |fake: &FakeApi, size: usize| {
        for number in 0..size / 10 {
            fake.put(&ready_node(number));
        }
        put(fake, "web", |service: &mut Service| {
            let spec = service.spec.get_or_insert_default();
            (spec.r#type, spec.external_traffic_policy) = ("LoadBalancer".into(), "Local".into());
        });
        put_endpoints(fake, 1);
    };
    let changes = [
        Change::new("a node gets a second endpoint", |fake, _| put_endpoints(fake, 2)),
        Change::new("it loses both", |fake, _| put_endpoints(fake, 0)).affecting_all(1),
    ];
    let reads = assert_constant_with(|options| options.node_load_balancer = true, populate, &changes).await;
    assert!(reads[1] >= 100, "the nodes were not selected again");
}

#[tokio::test]
async fn node_changes_do_not_read_other_nodes() {
    let populate = |fake: &FakeApi, size: usize| {
        for number in 0..size {
            fake.put(&ready_node(number));
        }
        put_pod(fake, "p0", "web");
        put_service(fake, "web", "ClusterIP");
        fake.edit("default", "web", |service: &mut Service| {
            service.meta_mut().annotations = labels(&[(objects::annotation::TOPOLOGY_MODE, "Auto")]);
        });
        put(fake, "gateway", |service: &mut Service| {
            service.meta_mut().labels = labels(&[(GATEWAY_LABEL, "uid")]);
            service.spec.get_or_insert_default().r#type = "LoadBalancer".into();
        });
    };
    let changes = [
        Change::new("a node joins", |fake, _| drop(fake.put(&Node { spec: None, ..ready_node(9999) }))),
        Change::new("a node gets a zone", |fake, _| {
            fake.edit("", "n0", |node: &mut Node| node.meta_mut().labels = labels(&[(objects::label::ZONE, "a")]));
        }),
        Change::new("a node becomes unready", |fake, _| {
            fake.edit("", "n0", |node: &mut Node| {
                node.status.get_or_insert_default().conditions[0].status = "False".into()
            });
        }),
        Change::new("a node is deleted", |fake, _| assert!(fake.remove::<Node>("", "n50"))),
    ];
    let reads = assert_constant_with(|options| options.node_load_balancer = true, populate, &changes).await;
    budgets::check(&[("podcidr.node_join.reads", reads[0])]);
}

#[tokio::test]
async fn namespaces_roles_and_tokens_do_not_read_unrelated_objects() {
    let populate = |fake: &FakeApi, size: usize| {
        for name in (0..size).map(|number| format!("object-{number}")) {
            put::<ClusterRole>(fake, &format!("role-{name}"), |_| {});
            put(fake, &name, |secret: &mut Secret| {
                let meta = secret.meta_mut();
                meta.namespace = "kube-system".into();
                (meta.deletion_timestamp, meta.finalizers) = (Some(ago(1)), vec!["example.com/hold".into()]);
            });
        }
        put(fake, "kube-system", |namespace: &mut Namespace| {
            namespace.meta_mut().deletion_timestamp = Some(ago(1));
            namespace.spec.get_or_insert_default().finalizers = vec![finalizer::NAMESPACE.into()];
        });
        put(fake, "view", |role: &mut ClusterRole| {
            let selector = LabelSelector { match_labels: labels(&[("view", "yes")]), ..LabelSelector::default() };
            role.aggregation_rule.get_or_insert_default().cluster_role_selectors = vec![selector];
        });
    };
    let changes = [
        Change::new("an object of a terminating namespace is deleted", |fake, _| {
            fake.remove::<Secret>("kube-system", "object-0");
        }),
        Change::new("a role is aggregated", |fake, _| {
            put(fake, "new", |role: &mut ClusterRole| {
                role.meta_mut().labels = labels(&[("view", "yes")]);
                role.rules = vec![PolicyRule::default()];
            });
        }),
        Change::new("cluster-info is published", |fake, _| {
            put(fake, "cluster-info", |map: &mut ConfigMap| {
                map.meta_mut().namespace = "kube-public".into();
                map.data = labels(&[("kubeconfig", "")]);
            });
        }),
    ];
    assert_constant_with(|options| options.namespace_deletion_grace = std::time::Duration::ZERO, populate, &changes)
        .await;
}
