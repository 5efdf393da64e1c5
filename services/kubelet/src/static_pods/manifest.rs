//! Reads the manifests of static pods. Pure.

use std::collections::BTreeSet;

use jiff::Timestamp;
use objects::{
    annotation::{CONFIG_HASH, CONFIG_MIRROR, CONFIG_SEEN, CONFIG_SOURCE},
    json,
    pod::defaults,
    taint, validate,
    yaml::Document,
};
use prost::Message;
use proto::{
    Kind,
    codec::{schema, value_to_proto},
    k8s::core::v1::{Container, Pod, PodSpec, PodStatus, Toleration},
};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::references::api_reference;

/// That of the class system-node-critical: static pods are never evicted, whatever their class.
const PRIORITY: i32 = 2_000_001_000;
/// Values of a manifest: a pod has some hundred.
const VALUES_MAX: usize = 100_000;
/// Hexadecimal digits of a generated uid.
const UID_DIGITS: usize = 32;

/// A pod, and the fields of its manifest that have no effect.
#[derive(Debug)]
pub struct Manifest {
    pub pod: Pod,
    pub warnings: Vec<String>,
}

/// Whether a pod of the API only shows a static pod of its node.
pub fn is_mirror(pod: &Pod) -> bool {
    pod.meta().annotations.contains_key(CONFIG_MIRROR)
}

/// The pod of a manifest in YAML or JSON, as `node` runs it.
///
/// Its uid changes with its content, not with comments or the order of fields.
///
/// # Errors
/// Everything that is wrong, with line and column.
pub fn read(text: &str, file: &str, node: &str, now: Timestamp) -> Result<Manifest, String> {
    let mut documents =
        user_files::documents::parse_within(text, file, VALUES_MAX).map_err(|error| error.to_string())?;
    let document = documents.pop().ok_or_else(|| format!("{file}: the file does not contain a pod"))?;
    if !documents.is_empty() {
        return Err(format!("{file}: the file contains multiple documents: put each pod in its own file"));
    }
    let kind = |field: &str| document.value[field].as_str().unwrap_or_default();
    if (kind("apiVersion"), kind("kind")) != ("v1", Pod::KIND) {
        let message = "static pods must have apiVersion \"v1\" and kind \"Pod\"";
        return Err(document.error(document.value_position_of("kind"), message).to_string());
    }
    let message = schema().message(Pod::MESSAGE).ok_or("the schema does not define the Pod type")?;
    let decoded = value_to_proto(message, &document.value)
        .map_err(|error| document.error(document.value_position_of(error.path()), error.to_string()).to_string())?;
    let mut pod = Pod::decode(decoded.bytes.as_slice()).map_err(|error| format!("{file}: {error}"))?;
    let at = |path: &str, message: &str| document.error(document.position_of(path), message).to_string();
    let mut warnings: Vec<String> = decoded.issues.iter().map(|issue| at(&issue.path, &issue.to_string())).collect();
    defaults::set(pod.spec.get_or_insert_default());
    let problems: Vec<String> =
        problems(&pod).iter().map(|(path, problem)| at(path, &format!("{path}: {problem}"))).collect();
    if !problems.is_empty() {
        return Err(problems.join("; "));
    }
    place(&mut pod, &document, node, now);
    if pod.meta().name.len() > objects::meta::NAME_BYTES_MAX {
        warnings.push(at(
            "metadata.name",
            "the name is too long for a mirror pod once the node name is appended: shorten the pod name",
        ));
    }
    Ok(Manifest { pod, warnings })
}

/// Makes it a pod of this node.
fn place(pod: &mut Pod, document: &Document, node: &str, now: Timestamp) {
    let generated = uid(&document.value, document.source(), node);
    let meta = pod.meta_mut();
    if meta.uid.is_empty() {
        meta.uid = generated;
    }
    if meta.namespace.is_empty() {
        "default".clone_into(&mut meta.namespace);
    }
    meta.name = format!("{}-{}", meta.name, node.to_lowercase());
    // As the API counts it for the mirror pod.
    meta.generation = 1;
    let own = [(CONFIG_SOURCE, "file".to_owned()), (CONFIG_HASH, meta.uid.clone()), (CONFIG_SEEN, now.to_string())];
    meta.annotations.extend(own.map(|(key, value)| (key.to_owned(), value)));
    meta.annotations.remove(CONFIG_MIRROR);
    let spec = pod.spec.get_or_insert_default();
    node.clone_into(&mut spec.node_name);
    spec.priority = Some(PRIORITY);
    let stays = Toleration { operator: "Exists".into(), effect: taint::NO_EXECUTE.into(), ..Toleration::default() };
    if !spec.tolerations.contains(&stays) {
        spec.tolerations.push(stays);
    }
    pod.status = Some(PodStatus { phase: objects::pod::phase::PENDING.to_owned(), ..PodStatus::default() });
}

fn uid(manifest: &Value, file: &str, node: &str) -> String {
    let content = json::compact(&json::sorted(manifest.clone()));
    let digest = Sha256::digest([content.as_str(), file, node].join("\0"));
    hex::encode(&digest[..UID_DIGITS / 2])
}

/// The fields that a node cannot accept, and why. The API server checks the others when it gets the mirror pod.
fn problems(pod: &Pod) -> Vec<(String, String)> {
    let mut problems = Vec::new();
    let mut refuse = |path: &str, problem: &str| problems.push((path.to_owned(), problem.to_owned()));
    let (meta, spec) = (pod.meta(), objects::pod::spec(pod));
    if meta.name.is_empty() {
        refuse("metadata.name", "name is needed for the pod");
    } else {
        validate::dns_subdomain(&meta.name).iter().for_each(|problem| refuse("metadata.name", problem));
    }
    if !meta.namespace.is_empty() {
        validate::dns_label(&meta.namespace).iter().for_each(|problem| refuse("metadata.namespace", problem));
    }
    if spec.containers.is_empty() {
        refuse("spec.containers", "the pod must have at least one container");
    }
    for (path, value, choices) in [
        ("spec.restartPolicy", &spec.restart_policy, &["Always", "OnFailure", "Never"][..]),
        ("spec.dnsPolicy", &spec.dns_policy, &["ClusterFirst", "ClusterFirstWithHostNet", "Default", "None"]),
    ] {
        if !choices.contains(&value.as_str()) {
            refuse(path, &format!("{value:?} is not one of {}", choices.join(", ")));
        }
    }
    if !spec.ephemeral_containers.is_empty() {
        refuse("spec.ephemeralContainers", "not supported in static pods");
    }
    if !spec.scheduling_gates.is_empty() {
        refuse("spec.schedulingGates", "static pods are not scheduled");
    }
    if let Some((path, resource)) = api_reference(spec) {
        refuse(&path, &format!("static pods may not reference {resource}"));
    }
    check_containers(spec, &mut refuse);
    problems
}

fn check_containers(spec: &PodSpec, refuse: &mut impl FnMut(&str, &str)) {
    let mut volumes = BTreeSet::new();
    for (index, volume) in spec.volumes.iter().enumerate() {
        if volume.name.is_empty() || !volumes.insert(volume.name.as_str()) {
            refuse(&format!("spec.volumes[{index}].name"), "each volume must have a unique name");
        }
    }
    let mut names = BTreeSet::new();
    for (path, container) in containers(spec) {
        validate::dns_label(&container.name).iter().for_each(|problem| refuse(&format!("{path}.name"), problem));
        if !names.insert(container.name.as_str()) {
            refuse(&format!("{path}.name"), "another container in the pod has the same name");
        }
        if container.image.is_empty() {
            refuse(&format!("{path}.image"), "this field is required");
        }
        for (index, mount) in container.volume_mounts.iter().enumerate() {
            let path = format!("{path}.volumeMounts[{index}]");
            if !volumes.contains(mount.name.as_str()) {
                refuse(&format!("{path}.name"), &format!("the pod has no volume named {:?}", mount.name));
            }
            if mount.mount_path.is_empty() {
                refuse(&format!("{path}.mountPath"), "this field is required");
            }
        }
    }
}

/// Init containers and containers, with their paths.
pub fn containers(spec: &PodSpec) -> impl Iterator<Item = (String, &Container)> {
    let of = |list: &'static str| move |(index, one): (usize, _)| (format!("spec.{list}[{index}]"), one);
    let init = spec.init_containers.iter().enumerate().map(of("initContainers"));
    init.chain(spec.containers.iter().enumerate().map(of("containers")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEB: &str = "apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec:
  containers:
  - name: a
    image: web:1
    livenessProbe: {httpGet: {port: 80}}
";

    fn read(text: &str) -> Result<Manifest, String> {
        super::read(text, "web.yaml", "N1", Timestamp::UNIX_EPOCH)
    }

    #[test]
    fn a_manifest_becomes_a_pod_of_its_node() {
        let pod = read(WEB).unwrap().pod;
        let (meta, spec) = (pod.meta(), objects::pod::spec(&pod));
        assert_eq!((meta.namespace.as_str(), meta.name.as_str(), spec.node_name.as_str()), ("default", "web-n1", "N1"));
        assert_eq!((meta.uid.len(), &meta.annotations[CONFIG_HASH]), (UID_DIGITS, &meta.uid));
        assert_eq!(meta.annotations[CONFIG_SOURCE], "file");
        assert!(crate::pod::admission::is_critical(&pod) && !is_mirror(&pod));
        let probe = spec.containers[0].liveness_probe.clone().unwrap();
        assert_eq!((probe.period_seconds, probe.failure_threshold), (10, 3), "it has the defaults");
        assert_eq!(
            (spec.tolerations[0].operator.as_str(), spec.tolerations[0].effect.as_str()),
            ("Exists", "NoExecute")
        );
    }

    #[test]
    fn a_uid_changes_with_the_pod_and_not_with_its_notation() {
        let uid = |text: &str| read(text).unwrap().pod.meta().uid.clone();
        let value = objects::yaml::parse(WEB, "").unwrap().remove(0).value;
        assert_eq!(uid(WEB), uid(&format!("# A comment\n{WEB}")));
        assert_eq!(uid(WEB), uid(&json::sorted(value).to_string()));
        assert_ne!(uid(WEB), uid(&WEB.replace("web:1", "web:2")));
        assert_eq!(uid(&WEB.replace("{name: web", "{uid: u-1, name: web")), "u-1");
    }

    /// Reads the manifest with a mistake; the error has its place, and says this.
    fn refused(change: (&str, &str), place: &str, why: &str) {
        let text = WEB.replace(change.0, change.1);
        let error = read(&text).unwrap_err();
        assert!(error.starts_with(&format!("web.yaml:{place}: {why}")), "{error}");
    }

    #[test]
    fn mistakes_are_named_with_their_place() {
        refused(("kind: Pod", "kind: Job"), "2:7", "static pods must have apiVersion \"v1\" and kind \"Pod\"");
        refused(
            ("image: web:1", "image: 1"),
            "7:12",
            "cannot unmarshal number 1 into field spec.containers[0].image of type string",
        );
        refused(("name: a", "name: a_b"), "6:5", "spec.containers[0].name: a lowercase RFC 1123 label must consist of");
        refused(
            ("spec:", "spec:\n  restartPolicy: Sometimes"),
            "5:3",
            "spec.restartPolicy: \"Sometimes\" is not one of Always, OnFailure, Never",
        );
        refused(
            ("spec:", "spec:\n  volumes: [{name: v, secret: {secretName: s}}]"),
            "5:23",
            "spec.volumes[0].secret: static pods may not reference secrets (via secret volumes)",
        );
        refused(
            ("    livenessProbe", "    volumeMounts: [{name: v}]\n    livenessProbe"),
            "8:21",
            "spec.containers[0].volumeMounts[0].name: the pod has no volume named \"v\"; web.yaml:8:",
        );
    }

    #[test]
    fn an_unknown_field_is_a_warning() {
        let manifest = read(&WEB.replace("    image:", "    imagee: x\n    image:")).unwrap();
        assert_eq!(manifest.warnings, ["web.yaml:7:5: unknown field \"spec.containers[0].imagee\""]);
    }

    #[test]
    fn name_too_long_for_a_mirror_pod_is_reported() {
        let manifest = read(&WEB.replacen("{name: web", &format!("{{name: {}", "w".repeat(253)), 1)).unwrap();
        assert!(manifest.warnings.concat().contains("too long for a mirror pod"));
    }
}
