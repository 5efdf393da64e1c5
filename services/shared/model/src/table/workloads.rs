//! Workloads: desired, current and ready replicas, and the images of the pod template.

use objects::{meta::controller_of, selector::Labels};
use prost::Message;
use proto::{
    Kind,
    k8s::{
        apps::v1::{ControllerRevision, DaemonSet, Deployment, ReplicaSet, StatefulSet},
        core::v1::{PodTemplateSpec, ReplicationController},
        meta::v1::LabelSelector,
    },
};

use super::{AGE, Column, NAME, Printer, Row, age, selector, text};

pub static REPLICATION_CONTROLLERS: Printer = printer!(COLUMNS, ReplicationController, replication_controller);
pub static REPLICA_SETS: Printer = printer!(COLUMNS, ReplicaSet, replica_set);
pub static DEPLOYMENTS: Printer = printer!(DEPLOYMENT_COLUMNS, Deployment, deployment);
pub static STATEFUL_SETS: Printer = printer!(STATEFUL_SET_COLUMNS, StatefulSet, stateful_set);
pub static DAEMON_SETS: Printer = printer!(DAEMON_SET_COLUMNS, DaemonSet, daemon_set);
pub static CONTROLLER_REVISIONS: Printer = printer!(REVISION_COLUMNS, ControllerRevision, controller_revision);

const COLUMNS: &[Column] = &[
    NAME,
    Column::integer("Desired", "The desired number of pods."),
    Column::integer("Current", "The current number of pods."),
    Column::integer("Ready", "The number of ready pods."),
    AGE,
    Column::text("Containers", "The names of the template's containers.").wide(),
    Column::text("Images", "The images used by the template's containers.").wide(),
    Column::text("Selector", "The label selector for pods.").wide(),
];

const DEPLOYMENT_COLUMNS: &[Column] = &[
    NAME,
    Column::text("Ready", "The number of ready pods out of the desired total."),
    // Numbers, though the columns are described as text.
    Column::text("Up-to-date", "The number of pods that match the current template."),
    Column::text("Available", "The number of pods that have been ready for at least minReadySeconds."),
    AGE,
    Column::text("Containers", "The names of the template's containers.").wide(),
    Column::text("Images", "The images used by the template's containers.").wide(),
    Column::text("Selector", "The label selector for pods.").wide(),
];

const STATEFUL_SET_COLUMNS: &[Column] = &[
    NAME,
    Column::text("Ready", "The number of ready pods out of the desired total."),
    AGE,
    Column::text("Containers", "The names of the template's containers.").wide(),
    Column::text("Images", "The images used by the template's containers.").wide(),
];

const DAEMON_SET_COLUMNS: &[Column] = &[
    NAME,
    Column::integer("Desired", "The number of nodes that should run a pod."),
    Column::integer("Current", "The number of nodes that are running a pod."),
    Column::integer("Ready", "The number of nodes whose pod is ready."),
    Column::integer("Up-to-date", "The number of nodes whose pod matches the current template."),
    Column::integer("Available", "The number of nodes whose pod has been ready for at least minReadySeconds."),
    Column::text("Node Selector", "The node selector."),
    AGE,
    Column::text("Containers", "The names of the template's containers.").wide(),
    Column::text("Images", "The images used by the template's containers.").wide(),
    Column::text("Selector", "The label selector for pods.").wide(),
];

const REVISION_COLUMNS: &[Column] = &[
    NAME,
    Column::text("Controller", "The object that this revision belongs to."),
    // A number in JSON, though the column is described as text.
    Column::text("Revision", "The revision number."),
    AGE,
];

fn stateful_set(set: &StatefulSet, now: i64) -> Row {
    let spec = set.spec.clone().unwrap_or_default();
    let ready = set.status.as_ref().map_or(0, |status| status.ready_replicas);
    let (names, images) = containers(spec.template.as_ref());
    Row::of([
        text(&set.meta().name),
        format!("{ready}/{}", spec.replicas.unwrap_or_default()).into(),
        age(set.meta().creation_timestamp.as_ref(), now).into(),
        names.into(),
        images.into(),
    ])
}

fn daemon_set(set: &DaemonSet, now: i64) -> Row {
    let spec = set.spec.clone().unwrap_or_default();
    let status = set.status.clone().unwrap_or_default();
    let (names, images) = containers(spec.template.as_ref());
    let nodes = spec.template.and_then(|template| template.spec).unwrap_or_default().node_selector;
    Row::of([
        text(&set.meta().name),
        i64::from(status.desired_number_scheduled).into(),
        i64::from(status.current_number_scheduled).into(),
        i64::from(status.number_ready).into(),
        i64::from(status.updated_number_scheduled).into(),
        i64::from(status.number_available).into(),
        selector(&nodes).into(),
        age(set.meta().creation_timestamp.as_ref(), now).into(),
        names.into(),
        images.into(),
        labels(spec.selector.as_ref()).into(),
    ])
}

fn controller_revision(revision: &ControllerRevision, now: i64) -> Row {
    let controller = controller_of(revision.meta()).map(|owner| {
        let group = owner.api_version.rsplit_once('/').map_or("", |(group, _)| group);
        let dot = if group.is_empty() { "" } else { "." };
        format!("{}{dot}{group}/{}", owner.kind.to_lowercase(), owner.name)
    });
    Row::of([
        text(&revision.meta().name),
        controller.unwrap_or_else(|| "<none>".to_owned()).into(),
        revision.revision.into(),
        age(revision.meta().creation_timestamp.as_ref(), now).into(),
    ])
}

fn deployment(deployment: &Deployment, now: i64) -> Row {
    let spec = deployment.spec.clone().unwrap_or_default();
    let status = deployment.status.clone().unwrap_or_default();
    let (names, images) = containers(spec.template.as_ref());
    Row::of([
        text(&deployment.meta().name),
        format!("{}/{}", status.ready_replicas, spec.replicas.unwrap_or_default()).into(),
        i64::from(status.updated_replicas).into(),
        i64::from(status.available_replicas).into(),
        age(deployment.meta().creation_timestamp.as_ref(), now).into(),
        names.into(),
        images.into(),
        labels(spec.selector.as_ref()).into(),
    ])
}

fn replica_set(set: &ReplicaSet, now: i64) -> Row {
    let spec = set.spec.clone().unwrap_or_default();
    let status = set.status.clone().unwrap_or_default();
    let (names, images) = containers(spec.template.as_ref());
    Row::of([
        text(&set.meta().name),
        i64::from(spec.replicas.unwrap_or_default()).into(),
        i64::from(status.replicas).into(),
        i64::from(status.ready_replicas).into(),
        age(set.meta().creation_timestamp.as_ref(), now).into(),
        names.into(),
        images.into(),
        labels(spec.selector.as_ref()).into(),
    ])
}

/// A selector as people write it; one that says nothing is shown as `<none>`.
pub(super) fn labels(selector: Option<&LabelSelector>) -> String {
    match Labels::of(selector) {
        Ok(labels) if !labels.requirements().is_empty() => labels.to_string(),
        _ => "<none>".to_owned(),
    }
}

fn replication_controller(controller: &ReplicationController, now: i64) -> Row {
    let spec = controller.spec.clone().unwrap_or_default();
    let status = controller.status.clone().unwrap_or_default();
    let (names, images) = containers(spec.template.as_ref());
    Row::of([
        text(&controller.meta().name),
        i64::from(spec.replicas.unwrap_or_default()).into(),
        i64::from(status.replicas).into(),
        i64::from(status.ready_replicas).into(),
        age(controller.meta().creation_timestamp.as_ref(), now).into(),
        names.into(),
        images.into(),
        selector(&spec.selector).into(),
    ])
}

pub(super) fn containers(template: Option<&PodTemplateSpec>) -> (String, String) {
    let containers = template.and_then(|template| template.spec.as_ref()).map_or(&[][..], |spec| &spec.containers);
    let names: Vec<&str> = containers.iter().map(|container| container.name.as_str()).collect();
    let images: Vec<&str> = containers.iter().map(|container| container.image.as_str()).collect();
    (names.join(","), images.join(","))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use proto::k8s::core::v1::{Container, PodSpec, ReplicationControllerSpec, ReplicationControllerStatus};

    use super::*;

    #[test]
    fn a_daemon_set_shows_its_nodes_and_a_revision_its_owner() {
        let mut set = DaemonSet::default();
        set.meta_mut().name = "agent".into();
        let status = set.status.get_or_insert_default();
        (status.desired_number_scheduled, status.current_number_scheduled, status.number_ready) = (5, 4, 3);
        (status.updated_number_scheduled, status.number_available) = (2, 1);
        let template = set.spec.get_or_insert_default().template.get_or_insert_default();
        template.spec.get_or_insert_default().node_selector = [("disk".to_owned(), "ssd".to_owned())].into();
        expect![[r#"
            Name           agent
            Desired        5
            Current        4
            Ready          3
            Up-to-date     2
            Available      1
            Node Selector  disk=ssd
            Age            <unknown>
            Containers     
            Images         
            Selector       <none>
        "#]]
        .assert_eq(&super::super::show::row(&DAEMON_SETS, &daemon_set(&set, 0)));
        let mut revision = ControllerRevision { revision: 7, ..Default::default() };
        revision.meta_mut().owner_references = vec![objects::meta::controlled_by(&set)];
        expect![[r#"
            Name        
            Controller  daemonset.apps/agent
            Revision    7
            Age         <unknown>
        "#]]
        .assert_eq(&super::super::show::row(&CONTROLLER_REVISIONS, &controller_revision(&revision, 0)));
    }

    #[test]
    fn a_controller_shows_wanted_present_and_ready_pods() {
        let container =
            |name: &str, image: &str| Container { name: name.into(), image: image.into(), ..Default::default() };
        let containers = vec![container("web", "web:1"), container("log", "log:2")];
        let template =
            PodTemplateSpec { spec: Some(PodSpec { containers, ..Default::default() }), ..Default::default() };
        let mut controller = ReplicationController {
            spec: Some(ReplicationControllerSpec {
                replicas: Some(3),
                selector: [("app".to_owned(), "web".to_owned())].into(),
                template: Some(template),
                ..Default::default()
            }),
            status: Some(ReplicationControllerStatus { replicas: 2, ready_replicas: 1, ..Default::default() }),
            ..Default::default()
        };
        controller.meta_mut().name = "web".into();
        expect![[r#"
            Name        web
            Desired     3
            Current     2
            Ready       1
            Age         <unknown>
            Containers  web,log
            Images      web:1,log:2
            Selector    app=web
        "#]]
        .assert_eq(&super::super::show::row(&REPLICATION_CONTROLLERS, &replication_controller(&controller, 0)));
    }
}
