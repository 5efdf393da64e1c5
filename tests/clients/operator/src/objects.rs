//! What a website consists of. Pure.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::{
        apps::v1::{Deployment, DeploymentSpec},
        core::v1::{
            ConfigMap, ConfigMapVolumeSource, Container, ContainerPort, PodSpec, PodTemplateSpec, Volume, VolumeMount,
        },
    },
    apimachinery::pkg::apis::meta::v1::{Condition, LabelSelector, Time},
    jiff::Timestamp,
};
use kube::{Resource, ResourceExt, api::ObjectMeta};

use crate::website::{Website, WebsiteStatus};

const LABEL: &str = "forestay.example/website";
const READY: &str = "Ready";

/// The text, as a file for the pods.
pub fn page(site: &Website) -> ConfigMap {
    let files = BTreeMap::from([("index.html".to_owned(), site.spec.text.clone())]);
    ConfigMap { metadata: metadata(site), data: Some(files), ..ConfigMap::default() }
}

pub fn deployment(site: &Website) -> Deployment {
    let volume = Volume {
        name: "page".to_owned(),
        config_map: Some(ConfigMapVolumeSource { name: site.name_any(), ..ConfigMapVolumeSource::default() }),
        ..Volume::default()
    };
    let mount = VolumeMount { name: "page".to_owned(), mount_path: "/page".to_owned(), ..VolumeMount::default() };
    let command = ["busybox", "httpd", "-f", "-p", "8080", "-h", "/page"].map(str::to_owned);
    let container = Container {
        name: "web".to_owned(),
        image: Some("busybox:1".to_owned()),
        command: Some(command.into()),
        ports: Some(vec![ContainerPort { container_port: 8080, ..ContainerPort::default() }]),
        volume_mounts: Some(vec![mount]),
        ..Container::default()
    };
    let template = PodTemplateSpec {
        metadata: Some(ObjectMeta { labels: Some(labels(site)), ..ObjectMeta::default() }),
        spec: Some(PodSpec { containers: vec![container], volumes: Some(vec![volume]), ..PodSpec::default() }),
    };
    let spec = DeploymentSpec {
        replicas: Some(site.spec.replicas),
        selector: LabelSelector { match_labels: Some(labels(site)), ..LabelSelector::default() },
        template,
        ..DeploymentSpec::default()
    };
    Deployment { metadata: metadata(site), spec: Some(spec), ..Deployment::default() }
}

pub fn status(site: &Website, deployment: &Deployment, now: Timestamp) -> WebsiteStatus {
    let seen = deployment.status.clone().unwrap_or_default();
    let ready = seen.ready_replicas.unwrap_or(0);
    let is_ready = seen.observed_generation == deployment.metadata.generation
        && seen.updated_replicas.unwrap_or(0) == site.spec.replicas
        && ready == site.spec.replicas;
    let (status, reason) = if is_ready { ("True", "Serves") } else { ("False", "PodsMissing") };
    let before = site.status.iter().flat_map(|status| &status.conditions).find(|condition| condition.type_ == READY);
    let since =
        before.filter(|condition| condition.status == status).map(|condition| condition.last_transition_time.clone());
    let condition = Condition {
        type_: READY.to_owned(),
        status: status.to_owned(),
        reason: reason.to_owned(),
        message: format!("{ready} of {} pods are ready", site.spec.replicas),
        observed_generation: site.metadata.generation,
        last_transition_time: since.unwrap_or(Time(now)),
    };
    WebsiteStatus {
        conditions: vec![condition],
        replicas: seen.replicas.unwrap_or(0),
        selector: format!("{LABEL}={}", site.name_any()),
    }
}

fn metadata(site: &Website) -> ObjectMeta {
    ObjectMeta {
        name: Some(site.name_any()),
        labels: Some(labels(site)),
        owner_references: Some(site.controller_owner_ref(&()).into_iter().collect()),
        ..ObjectMeta::default()
    }
}

fn labels(site: &Website) -> BTreeMap<String, String> {
    [(LABEL.to_owned(), site.name_any())].into()
}
