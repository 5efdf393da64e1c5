//! Growth of the allocation of load balancer addresses.

use client_testing::FakeApi;
use objects::load_balancer::PORTS_ANNOTATION;
use proto::{
    Kind,
    k8s::core::v1::{Node, Service, ServicePort},
};

use super::{Change, assert_constant_with, ready_node};
use crate::{
    Options,
    testing::{labels, named},
};

fn put_service(fake: &FakeApi, port: usize) {
    let mut service: Service = named(&format!("s{port}"));
    let spec = service.spec.get_or_insert_default();
    spec.r#type = "LoadBalancer".into();
    spec.ports = vec![ServicePort { port: port.try_into().unwrap(), protocol: "TCP".into(), ..ServicePort::default() }];
    fake.put(&service);
}

async fn assert_other_services_are_not_read(configure: fn(&mut Options)) {
    fn populate(fake: &FakeApi, size: usize) {
        fake.put(&ready_node(0));
        (1..=size).for_each(|port| put_service(fake, port));
    }
    let changes = [
        Change::new("a Service is created", |fake, _| put_service(fake, 5000)),
        Change::new("a node reports its port", |fake, _| {
            assert_eq!(fake.get::<Service>("default", "s5000").unwrap().status.unwrap().conditions.len(), 1);
            let report = labels(&[(PORTS_ANNOTATION, r#"{"5000/TCP":""}"#)]);
            fake.edit("", "n0", |node: &mut Node| node.meta_mut().annotations = report);
        }),
        Change::new("a Service is deleted", |fake, _| assert!(fake.remove::<Service>("default", "s7"))),
    ];
    assert_constant_with(configure, populate, &changes).await;
}

#[tokio::test]
async fn pool_allocation_does_not_read_other_services() {
    assert_other_services_are_not_read(|options| {
        options.load_balancer_addresses = vec!["192.168.0.0/16".parse().unwrap()];
    })
    .await;
}

#[tokio::test]
async fn port_allocation_does_not_read_other_services() {
    assert_other_services_are_not_read(|options| options.node_load_balancer = true).await;
}
