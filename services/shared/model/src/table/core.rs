//! Namespaces, configuration, quotas and leases.

use std::collections::BTreeMap;

use objects::condition;
use prost::Message;
use proto::{
    Kind,
    k8s::{
        coordination::v1::Lease,
        core::v1::{ComponentStatus, ConfigMap, Namespace, PodTemplate, ResourceQuota, Secret},
        node::v1::RuntimeClass,
        resource::Quantity,
    },
};

use super::{AGE, Column, NAME, Printer, Row, age, selector, text, workloads::containers};

pub static NAMESPACES: Printer = printer!(
    &[
        NAME,
        Column::text("Status", "The namespace status: Active, or Terminating while its contents are being deleted."),
        AGE
    ],
    Namespace,
    |namespace: &Namespace, now| {
        let phase = namespace.status.as_ref().map_or("", |status| &status.phase);
        Row::of([
            text(&namespace.meta().name),
            text(phase),
            age(namespace.meta().creation_timestamp.as_ref(), now).into(),
        ])
    }
);

// The number of keys is a number in JSON, though the column is described as text.
const DATA: Column = Column::text("Data", "The number of keys.");

pub static CONFIG_MAPS: Printer = printer!(&[NAME, DATA, AGE], ConfigMap, |map: &ConfigMap, now| {
    let keys = (map.data.len() + map.binary_data.len()) as i64;
    Row::of([text(&map.meta().name), keys.into(), age(map.meta().creation_timestamp.as_ref(), now).into()])
});

pub static SECRETS: Printer =
    printer!(&[NAME, Column::text("Type", "The type of the Secret."), DATA, AGE], Secret, |secret: &Secret, now| {
        let keys = secret.data.len() as i64;
        let age = age(secret.meta().creation_timestamp.as_ref(), now);
        Row::of([text(&secret.meta().name), text(&secret.r#type), keys.into(), age.into()])
    });

pub static RESOURCE_QUOTAS: Printer = printer!(
    &[
        NAME,
        Column::text("Request", "Usage and quota for requests and object counts."),
        Column::text("Limit", "Usage and quota for limits."),
        AGE,
    ],
    ResourceQuota,
    |quota: &ResourceQuota, now| {
        let status = quota.status.clone().unwrap_or_default();
        let (requests, limits) = usage(&status.hard, &status.used);
        let age = age(quota.meta().creation_timestamp.as_ref(), now);
        Row::of([text(&quota.meta().name), requests.into(), limits.into(), age.into()])
    }
);

pub static LEASES: Printer =
    printer!(&[NAME, Column::text("Holder", "The current holder of the lease."), AGE], Lease, |lease: &Lease, now| {
        let holder = lease.spec.as_ref().and_then(|spec| spec.holder_identity.as_deref()).unwrap_or_default();
        Row::of([text(&lease.meta().name), text(holder), age(lease.meta().creation_timestamp.as_ref(), now).into()])
    });

pub static COMPONENT_STATUSES: Printer = printer!(
    &[
        NAME,
        Column::text("Status", "The component status: Healthy or Unhealthy, if known."),
        Column::text("Message", "The result of the health check."),
        Column::text("Error", "The error from the health check."),
    ],
    ComponentStatus,
    |component: &ComponentStatus, _now| {
        let health = component.conditions.iter().find(|condition| condition.r#type == "Healthy");
        let status = match health.map(|health| health.status.as_str()) {
            None => condition::UNKNOWN,
            Some(condition::TRUE) => "Healthy",
            Some(_) => "Unhealthy",
        };
        let health = health.cloned().unwrap_or_default();
        Row::of([text(&component.meta().name), status.into(), text(&health.message), text(&health.error)])
    }
);

pub static POD_TEMPLATES: Printer = printer!(
    &[
        NAME,
        Column::text("Containers", "The names of the template's containers."),
        Column::text("Images", "The images used by the template's containers."),
        Column::text("Pod Labels", "The labels of pods created from this template."),
    ],
    PodTemplate,
    |object: &PodTemplate, _now| {
        let (names, images) = containers(object.template.as_ref());
        let meta = object.template.as_ref().and_then(|template| template.metadata.clone()).unwrap_or_default();
        Row::of([text(&object.meta().name), names.into(), images.into(), selector(&meta.labels).into()])
    }
);

pub static RUNTIME_CLASSES: Printer = printer!(
    &[NAME, Column::text("Handler", "The name of the container runtime's handler."), AGE],
    RuntimeClass,
    |class: &RuntimeClass, now| {
        let age = age(class.meta().creation_timestamp.as_ref(), now);
        Row::of([text(&class.meta().name), text(&class.handler), age.into()])
    }
);

/// `pods: 2/3, services: 0/5` and the same of limits.
fn usage(hard: &BTreeMap<String, Quantity>, used: &BTreeMap<String, Quantity>) -> (String, String) {
    let (mut requests, mut limits) = (Vec::new(), Vec::new());
    for (resource, hard) in hard {
        let used = used.get(resource).map_or("0", |used| &used.string);
        let side = if resource.starts_with("limits.") { &mut limits } else { &mut requests };
        side.push(format!("{resource}: {used}/{}", hard.string));
    }
    (requests.join(", "), limits.join(", "))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::core::v1::{NamespaceStatus, ResourceQuotaStatus};

    use super::*;

    fn show<K: Message>(printer: &Printer, object: &K) -> String {
        super::super::show::row(printer, &printer.row(&object.encode_to_vec(), 0).unwrap())
    }

    #[test]
    fn a_quota_shows_use_and_bounds_with_limits_apart() {
        let amounts = |pairs: &[(&str, &str)]| {
            pairs.iter().map(|(name, amount)| ((*name).into(), Quantity { string: (*amount).into() })).collect()
        };
        let mut quota = ResourceQuota {
            status: Some(ResourceQuotaStatus {
                hard: amounts(&[("pods", "3"), ("requests.cpu", "2"), ("limits.memory", "1Gi")]),
                used: amounts(&[("pods", "2"), ("requests.cpu", "500m")]),
            }),
            ..Default::default()
        };
        quota.meta_mut().name = "team".into();
        expect![[r#"
            Name     team
            Request  pods: 2/3, requests.cpu: 500m/2
            Limit    limits.memory: 0/1Gi
            Age      <unknown>
        "#]]
        .assert_eq(&show(&RESOURCE_QUOTAS, &quota));
    }

    #[test]
    fn configuration_counts_its_keys() {
        let mut map = ConfigMap::default();
        map.data.insert("a".into(), "1".into());
        map.binary_data.insert("b".into(), vec![1]);
        expect![[r#"
            Name  
            Data  2
            Age   <unknown>
        "#]]
        .assert_eq(&show(&CONFIG_MAPS, &map));
        let mut secret = Secret { r#type: "Opaque".into(), ..Default::default() };
        secret.data.insert("token".into(), vec![1]);
        expect![[r#"
            Name  
            Type  Opaque
            Data  1
            Age   <unknown>
        "#]]
        .assert_eq(&show(&SECRETS, &secret));
    }

    #[test]
    fn a_namespace_shows_its_phase() {
        let status = Some(NamespaceStatus { phase: "Terminating".into(), ..Default::default() });
        let namespace = Namespace { status, ..Default::default() };
        assert_eq!(NAMESPACES.row(&namespace.encode_to_vec(), 0).unwrap().cells[1], "Terminating".into());
    }
}
