//! Containers in the JSON of a pod. Pure, but for random names.

use anyhow::{Context as _, bail};
use model::patch;
use proto::{
    codec::schema,
    k8s::core::v1::{ContainerState, PodStatus},
};
use serde_json::{Value, json};

use crate::output::Streams;

/// The lists of a pod's containers.
const LISTS: [&str; 3] = ["containers", "initContainers", "ephemeralContainers"];
/// As in names that the API server generates: they spell no words.
const LETTERS: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
const SUFFIX_LENGTH: usize = 5;
/// Fields of `--custom` that have flags of their own, or that a container cannot have here.
const NOT_CUSTOM: [&str; 5] = ["name", "command", "image", "lifecycle", "volumeDevices"];

pub fn suffix() -> String {
    (0..SUFFIX_LENGTH).map(|_| char::from(LETTERS[rand::random_range(0..LETTERS.len())])).collect()
}

/// A name for a debug container that the pod does not have.
pub fn free_name(pod: &Value) -> String {
    loop {
        let name = format!("debugger-{}", suffix());
        if position(pod, &name).is_none() {
            return name;
        }
    }
}

/// The list that has a container, and its place in it.
pub fn position(pod: &Value, name: &str) -> Option<(&'static str, usize)> {
    LISTS.into_iter().find_map(|list| {
        let containers = pod["spec"][list].as_array()?;
        Some((list, containers.iter().position(|container| container["name"] == name)?))
    })
}

pub fn push(list: &mut Value, element: Value) {
    match list {
        Value::Array(elements) => elements.push(element),
        none => *none = json!([element]),
    }
}

pub fn remove(object: &mut Value, field: &str) {
    if let Some(fields) = object.as_object_mut() {
        fields.shift_remove(field);
    }
}

/// A new pod with the spec, the labels and the annotations of another.
pub fn copy_of(pod: &Value, name: &str, same_node: bool) -> Value {
    let mut metadata = json!({ "name": name });
    for field in ["labels", "annotations"] {
        if let Some(kept) = pod["metadata"].get(field) {
            metadata[field] = kept.clone();
        }
    }
    let mut spec = pod["spec"].clone();
    remove(&mut spec, "ephemeralContainers");
    if !same_node {
        remove(&mut spec, "nodeName");
    }
    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec })
}

/// Changes images: `CONTAINER=IMAGE`, or `*=IMAGE` for the others.
pub fn set_images(pod: &mut Value, images: &[String]) -> anyhow::Result<()> {
    let pair = |pair: &String| match pair.split_once('=') {
        Some((name, image)) if !name.is_empty() && !image.is_empty() => Ok((name.to_owned(), image.to_owned())),
        _ => bail!("--set-image {pair}: write CONTAINER=IMAGE"),
    };
    let images = images.iter().map(pair).collect::<anyhow::Result<Vec<_>>>()?;
    let image_of = |name: &str| images.iter().rev().find(|(meant, _)| meant == name).map(|(_, image)| image.as_str());
    for container in pod["spec"]["containers"].as_array_mut().into_iter().flatten() {
        let name = container["name"].as_str().unwrap_or_default();
        if let Some(image) = image_of(name).or_else(|| image_of("*")) {
            container["image"] = image.into();
        }
    }
    Ok(())
}

/// The container with the fields that a file has.
pub fn merged(container: &Value, text: &str, file: &str) -> anyhow::Result<Value> {
    let document = user_files::documents::parse_single(text, file)?;
    let custom = document.with_context(|| format!("{file} does not contain a valid container spec"))?.value;
    if NOT_CUSTOM.iter().any(|field| custom.get(field).is_some()) {
        bail!("name, command, image, lifecycle and volume devices are not modifiable via custom profile");
    }
    let message =
        schema().message("k8s.api.core.v1.Container").context("the schema does not define the Container type")?;
    let merged = patch::strategic(message, container, custom.to_string().as_bytes());
    merged.with_context(|| format!("{file} does not contain a valid container spec"))
}

/// Warns where the pod's user makes the capabilities of a profile useless.
pub fn warn_of_user(pod: &Value, container: &Value, streams: &mut Streams<'_>) -> anyhow::Result<()> {
    let user = |of: &Value| of["securityContext"]["runAsUser"].as_i64();
    let context = &container["securityContext"];
    let gets_more = context["privileged"] == true
        || context["capabilities"]["add"].as_array().is_some_and(|capabilities| !capabilities.is_empty());
    if user(&pod["spec"]).is_some_and(|user| user != 0) && user(container) != Some(0) && gets_more {
        writeln!(
            streams.err,
            "Warning: Non-root user is configured for the entire target Pod, and some capabilities granted by debug \
             profile may not work. Please consider using \"--custom\" with a custom profile that specifies \
             \"securityContext.runAsUser: 0\"."
        )?;
    }
    Ok(())
}

pub fn state_of(status: &PodStatus, container: &str) -> Option<ContainerState> {
    let all = status.container_statuses.iter().chain(&status.init_container_statuses);
    let mut all = all.chain(&status.ephemeral_container_statuses);
    all.find(|status| status.name == container)?.state.clone()
}
