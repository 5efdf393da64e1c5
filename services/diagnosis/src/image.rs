//! Why an image cannot be pulled, by what the registry or the container runtime says.

use objects::reason;
use proto::{
    Kind,
    k8s::core::v1::{Container, Node, Pod, Secret, ServiceAccount},
};
use shell_command::{Command, command};

use crate::{
    foreign::PullError,
    remedies::{self, argument},
    report::{ObjectRef, Remedy},
    snapshot::Snapshot,
    steps::{ABSENT, Cause, Steps, quoted},
};

/// The reasons of a container that waits for its image.
pub const REASONS: [&str; 7] = [
    reason::ERR_IMAGE_PULL,
    reason::IMAGE_INSPECT_ERROR,
    reason::REGISTRY_UNAVAILABLE,
    reason::SIGNATURE_VALIDATION_FAILED,
    reason::IMAGE_PULL_BACK_OFF,
    reason::INVALID_IMAGE_NAME,
    reason::ERR_IMAGE_NEVER_PULL,
];
const DOCKER_HUB: &str = "docker.io";

pub fn explain(snapshot: &Snapshot, pod: &Pod, container: &Container, reason: &str, message: &str) -> Cause {
    let (image, name) = (&container.image, &container.name);
    let (registry, node) = (registry(image), &objects::pod::spec(pod).node_name);
    let cause = |why: String| Cause::new(format!("Container {name:?} of {} cannot start: {why}.", ObjectRef::of(pod)));
    let not_pulled = |why: String| cause(format!("its image {image:?} cannot be pulled because {why}"));
    let other_image = |text: &str| remedies::set(pod, text, "image", command!("{}=IMAGE", name));

    if reason == reason::ERR_IMAGE_NEVER_PULL {
        let field = remedies::field(pod, &format!("containers[{name}].imagePullPolicy"));
        return cause(format!("{node} does not have the image {image:?}, and imagePullPolicy is Never"))
            .run("Copy the image to the nodes", "stay image import ARCHIVE")
            .advise(format!("Or allow the image to be pulled: set {field} to IfNotPresent"));
    }
    if container.image_pull_policy == "Always" && is_on_node(snapshot, node, image) {
        let field = remedies::field(pod, &format!("containers[{name}].imagePullPolicy"));
        return cause(format!(
            "{node} has the image {image:?}, but imagePullPolicy is Always (the default for the tag latest), and the pull failed: {}",
            quoted(message)
        ))
        .advise(format!("To use the image on the node, set {field} to IfNotPresent"));
    }
    let error =
        if reason == reason::INVALID_IMAGE_NAME { Some(PullError::InvalidName) } else { PullError::of(message) };
    match error {
        Some(PullError::InvalidName) => {
            cause(format!("{image:?} is not a valid image name")).with([other_image("Correct the name")])
        }
        Some(PullError::WrongPlatform) => {
            let field = remedies::field(pod, "nodeSelector");
            cause(format!("the image {image:?} is not available for the architecture of {node}"))
                .with([other_image("Use an image for this architecture, or a multi-architecture image")])
                .advise(format!("Or select matching nodes: add kubernetes.io/arch: ARCH to {field}"))
        }
        Some(PullError::RateLimited) => not_pulled(format!("{registry} has rate-limited pulls from this address"))
            .with(credentials(pod, registry, "Pull the image as a user with a higher rate limit"))
            .advise("Or wait: the pull is retried every few minutes"),
        Some(PullError::Unauthorized) => {
            refused(snapshot, pod, container, registry).with([other_image("Or correct the image name if it is wrong")])
        }
        Some(PullError::NotFound) => cause(format!("{registry} does not have the image {image:?}"))
            .with([other_image("Use an existing image name and tag")]),
        Some(PullError::Untrusted) => not_pulled(format!("{node} does not trust the certificate of {registry}"))
            .advise(format!(
                "On the node, save the registry's CA certificate as /etc/docker/certs.d/{registry}/ca.crt"
            )),
        Some(PullError::PlainHttp) => not_pulled(format!(
            "{registry} serves plain HTTP, but the container runtime expects HTTPS"
        ))
        .advise(format!(
            "Give the registry a certificate, or add {registry:?} to insecure-registries in /etc/docker/daemon.json \
             on the node"
        )),
        Some(PullError::DiskFull) => not_pulled(format!("the disk on {node} is full"))
            .run("See how much space the node's images use", command!("stay image list --node={}", node))
            .advise("Free up disk space on the node, or give it a larger disk"),
        Some(PullError::UnknownHost) => not_pulled(format!("{node} cannot resolve the registry name {registry}"))
            .with([other_image("Correct the image name if it is wrong")])
            .advise("Otherwise, check the node's DNS settings in /etc/resolv.conf"),
        Some(PullError::Unreachable) => not_pulled(format!("{node} cannot reach the registry {registry}"))
            .advise("Check the node's network, firewall and proxy settings")
            .run("Or copy the image to the nodes", "stay image import ARCHIVE"),
        None => cause(format!("its image {image:?} cannot be pulled: {}", quoted(message)))
            .with([other_image("Use another image")]),
    }
}

fn is_on_node(snapshot: &Snapshot, node: &str, image: &str) -> bool {
    fn short(name: &str) -> &str {
        name.trim_start_matches("docker.io/").trim_start_matches("library/").trim_end_matches(":latest")
    }
    let status = snapshot.get::<Node>("", node).present().and_then(|node| node.status.as_ref());
    status.is_some_and(|it| it.images.iter().flat_map(|one| &one.names).any(|name| short(name) == short(image)))
}

/// The kubelet skips empty names.
fn pull_secrets(pod: &Pod) -> impl Iterator<Item = &proto::k8s::core::v1::LocalObjectReference> {
    objects::pod::spec(pod).image_pull_secrets.iter().filter(|secret| !secret.name.is_empty())
}

/// Also names an image pull Secret that does not exist, since the kubelet silently pulls without it.
pub fn with_missing_secret(snapshot: &Snapshot, pod: &Pod, cause: Cause, steps: &mut Steps) -> Cause {
    let (namespace, mut secrets) = (&pod.meta().namespace, pull_secrets(pod));
    let Some(missing) = secrets.find(|secret| snapshot.get::<Secret>(namespace, &secret.name).is_absent()) else {
        return cause;
    };
    steps.problem(ObjectRef::named::<Secret>(namespace, &missing.name), ABSENT);
    let fact = format!("image pull Secret {:?} does not exist.", missing.name);
    if cause.text.ends_with(&fact) { cause } else { cause.followed_by(format!("Its {fact}")) }
}

/// The registry does not let this pod have the image: it is private, or there is none.
fn refused(snapshot: &Snapshot, pod: &Pod, container: &Container, registry: &str) -> Cause {
    let (image, namespace) = (&container.image, &pod.meta().namespace);
    let start = format!(
        "Container {:?} of {} cannot start: {registry} denies access to the image {image:?}",
        container.name,
        ObjectRef::of(pod)
    );
    let secrets = Vec::from_iter(pull_secrets(pod));
    if secrets.is_empty() {
        return Cause::new(format!(
            "{start}. The image is private or does not exist, and the pod has no imagePullSecrets."
        ))
        .with(credentials(pod, registry, "If the image is private, store the registry credentials"));
    }
    let missing = secrets.iter().find(|secret| snapshot.get::<Secret>(namespace, &secret.name).is_absent());
    if let Some(missing) = missing {
        let name = &missing.name;
        return Cause::new(format!("{start} because the image pull Secret {name:?} does not exist."))
            .run("Create it", create_secret(name, namespace, registry));
    }
    let names: Vec<&str> = secrets.iter().map(|secret| secret.name.as_str()).collect();
    Cause::new(format!("{start} with the credentials in the Secret {}, or the image does not exist.", names.join(", ")))
        .advise(format!("Check that the Secret specifies exactly {registry}, and that its password is valid"))
}

fn credentials(pod: &Pod, registry: &str, text: &str) -> [Remedy; 2] {
    let (namespace, spec) = (&pod.meta().namespace, objects::pod::spec(pod));
    let account = if spec.service_account_name.is_empty() { "default" } else { &spec.service_account_name };
    let account = argument(&ObjectRef::named::<ServiceAccount>(namespace, account));
    let patch = r#"{"imagePullSecrets":[{"name":"registry"}]}"#;
    [
        Remedy::new(text, create_secret("registry", namespace, registry)),
        Remedy::new("Then configure new pods to use the credentials", command!("stay patch {} -p {}", account, patch)),
    ]
}

fn create_secret(name: &str, namespace: &str, registry: &str) -> Command {
    let server = if registry == DOCKER_HUB { Command::default() } else { command!("--docker-server={}", registry) };
    command!(
        "stay create secret docker-registry {} -n {} {} --docker-username=USER --docker-password=PASSWORD",
        name,
        namespace,
        server
    )
}

/// The host of an image's name.
fn registry(image: &str) -> &str {
    let host = image.split_once('/').map(|(host, _)| host);
    host.filter(|host| host.contains(['.', ':']) || *host == "localhost").unwrap_or(DOCKER_HUB)
}

#[cfg(test)]
mod tests {
    use super::registry;

    #[test]
    fn images_without_a_host_are_from_docker_hub() {
        let hosts = ["nginx", "library/nginx:1", "reg.example:5000/a/b", "localhost/a"].map(registry);
        assert_eq!(hosts, ["docker.io", "docker.io", "reg.example:5000", "localhost"]);
    }
}
