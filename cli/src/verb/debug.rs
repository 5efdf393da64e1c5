//! `stay debug`: a container with tools in a running pod, a changed copy of a pod, or a pod on a node with its namespaces.

mod container;
mod profile;
#[cfg(test)]
mod tests;

use anyhow::{Context as _, anyhow, bail};
use api_client::PatchKind;
use objects::{
    label::APP_MANAGED_BY,
    meta::{NAME_BYTES_MAX, derived_name},
    pod,
};
use proto::{Kind as _, k8s::core::v1::Pod};
use serde_json::{Value, json};

use super::logs::{address, print_present};
use crate::{
    failure::Failures,
    flags::{DryRun, Filenames},
    manifest::Manifest,
    output::{ResourceObject, Streams},
    remote_command::{StreamFlags, connect},
    resource,
    selection::Selection,
    session::{Session, write_options},
    watch::ObjectWatch,
};
use profile::{Keep, Profile, Style};

/// Debug a pod or a node. Examples: `stay debug -it web --image=busybox`, `stay debug -it node/n1 --image=busybox`
#[derive(Debug, clap::Args)]
pub struct Debug {
    /// Pod or node to debug: POD, pod/NAME or node/NAME
    #[arg(value_name = "POD | TYPE/NAME")]
    pub targets: Vec<String>,
    #[command(flatten)]
    pub files: Filenames,
    /// Image to use for the new container
    #[arg(long)]
    pub image: Option<String>,
    /// Name of the new container; with --copy-to, this can also be an existing container to modify
    #[arg(short, long)]
    pub container: Option<String>,
    /// Share this container's process namespace
    #[arg(long, value_name = "CONTAINER", conflicts_with = "copy_to")]
    pub target: Option<String>,
    /// Copy the pod under this name, leaving the original unchanged
    #[arg(long, value_name = "NAME")]
    pub copy_to: Option<String>,
    /// Delete the original pod when making a copy
    #[arg(long, requires = "copy_to", num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub replace: bool,
    /// Run the copy on the same node as the original pod
    #[arg(long, requires = "copy_to", num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub same_node: bool,
    /// Change container images in the copy; * matches all containers
    #[arg(long, requires = "copy_to", value_name = "CONTAINER=IMAGE", value_delimiter = ',')]
    pub set_image: Vec<String>,
    /// Let the containers in the copy see each other's processes [default: true, unless the pod specifies otherwise]
    #[arg(long, requires = "copy_to", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub share_processes: Option<bool>,
    #[command(flatten)]
    pub keep: Keep,
    /// Environment variable to set in the container
    #[arg(long, value_name = "NAME=VALUE", value_delimiter = ',')]
    pub env: Vec<String>,
    /// Image pull policy for the container
    #[arg(long, value_parser = ["Always", "IfNotPresent", "Never"])]
    pub image_pull_policy: Option<String>,
    /// Security profile to apply to the container
    #[arg(long, value_enum, default_value_t = Profile::General)]
    pub profile: Profile,
    /// JSON or YAML file with a partial container spec to merge into the new container
    #[arg(long, value_name = "FILE")]
    pub custom: Option<String>,
    /// Pass standard input to the container
    #[arg(short = 'i', long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub stdin: bool,
    /// Treat standard input as a TTY
    #[arg(short, long, requires = "stdin", num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub tty: bool,
    /// Attach to the container once it is running; enabled by default with -i
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub attach: Option<bool>,
    /// Print only the container's output
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub quiet: bool,
    /// Pass everything after -- as arguments instead of as the command
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub arguments_only: bool,
    /// Command to run and its arguments, specified after --
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

/// What the others who write the object are told.
const FIELD_MANAGER: &str = "stay";

impl Debug {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        self.check()?;
        if let Some(target) = self.target.as_ref().filter(|_| !self.quiet) {
            writeln!(streams.out, "Targeting container {target:?}.")?;
        }
        for object in self.objects(session, streams).await? {
            let (pod, container) = match object.info.resource.kind.as_str() {
                "Pod" if self.copy_to.is_some() => self.copy(&object, session, streams).await?,
                "Pod" => self.add_container(&object, session, streams).await?,
                "Node" => self.run_on_node(&object, session, streams).await?,
                kind => bail!("{kind:?} not supported by debug: specify a pod or a node"),
            };
            if self.attach.unwrap_or(self.stdin) && !container.is_empty() {
                self.attach(&pod, &container, session, streams).await?;
            }
        }
        Ok(())
    }

    fn check(&self) -> anyhow::Result<()> {
        if self.targets.is_empty() && self.files.is_empty() {
            bail!("NAME or filename is required for debug");
        }
        if self.attach == Some(true) && self.image.is_none() && self.container.is_none() {
            bail!("you must specify --container or create a new container using --image in order to attach.");
        }
        if self.copy_to.is_none() && self.image.is_none() {
            bail!("you must specify --image when not using --copy-to.");
        }
        let changes_nothing = self.image.is_none() && self.set_image.is_empty() && self.command.is_empty();
        if self.copy_to.is_some() && changes_nothing {
            bail!("you must specify --image, --set-image or command arguments.");
        }
        if !self.command.is_empty() && self.container.is_none() && self.image.is_none() {
            bail!("you must specify an existing container or a new image when specifying args.");
        }
        Ok(())
    }

    /// The pods and nodes that the command names.
    async fn objects(&self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<Vec<ResourceObject>> {
        if !self.files.is_empty() {
            let selection = Selection { words: self.targets.clone(), files: self.files.clone(), ..Default::default() };
            let mut failures = Failures::default();
            let objects = selection.objects(session, streams, &mut failures).await?;
            return failures.into_result().map(|()| objects);
        }
        let mut objects = Vec::new();
        for word in &self.targets {
            let (kind, name) = word.split_once('/').unwrap_or(("pods", word));
            let info = resource::lookup(kind)?;
            objects.push(ResourceObject { info, object: session.get(session.target(info, name)).await? });
        }
        Ok(objects)
    }

    /// Adds an ephemeral container to a running pod. Returns the pod's name and the container's.
    async fn add_container(
        &self,
        pod: &ResourceObject,
        session: &Session,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<(String, String)> {
        let (name, mut value) = (pod.meta()?.name, pod.value()?);
        let mut container = self.new_container(&value, streams)?;
        if let Some(target) = &self.target {
            container["targetContainerName"] = target.as_str().into();
        }
        self.profile.apply(Style::Ephemeral, &mut value, &mut container);
        let container = self.customized(container)?;
        container::warn_of_user(&value, &container, streams)?;
        let container_name = container["name"].as_str().unwrap_or_default().to_owned();
        let patch = json!({ "spec": { "ephemeralContainers": [container] } });
        let target =
            api_client::Target { subresource: "ephemeralcontainers".to_owned(), ..session.target(pod.info, &name) };
        let options = write_options(DryRun::None, FIELD_MANAGER);
        session.patch(target, PatchKind::Strategic, patch.to_string().into_bytes(), options).await?;
        Ok((name, container_name))
    }

    /// Creates a changed copy of a pod. Returns its name, and that of the container to attach to, if there is one.
    async fn copy(
        &self,
        pod: &ResourceObject,
        session: &Session,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<(String, String)> {
        let (original, copy_to) = (pod.value()?, self.copy_to.clone().unwrap_or_default());
        let mut copy = container::copy_of(&original, &copy_to, self.same_node);
        if let Some(shares) = self.share_processes {
            copy["spec"]["shareProcessNamespace"] = shares.into();
        }
        container::set_images(&mut copy, &self.set_image)?;
        let changed = self.container.as_ref().and_then(|name| container::position(&copy, name));
        let mut container = match changed {
            Some((list, at)) => {
                let mut container = copy["spec"][list][at].take();
                self.change(&mut container)?;
                container
            }
            None if self.image.is_none() && !self.set_image.is_empty() => Value::Null,
            None if self.image.is_none() => bail!("you must specify image when creating new container"),
            None => self.new_container(&copy, streams)?,
        };
        let name = container["name"].as_str().unwrap_or_default().to_owned();
        if !name.is_empty() {
            self.profile.apply(Style::Copy(&self.keep), &mut copy, &mut container);
            self.keep.clean(&mut container);
            container = self.customized(container)?;
            container::warn_of_user(&copy, &container, streams)?;
            match changed {
                // Init containers may be gone from the copy.
                Some((list, at)) if copy["spec"][list].get(at).is_some() => copy["spec"][list][at] = container,
                Some(_) => {}
                None => container::push(&mut copy["spec"]["containers"], container),
            }
        }
        create(copy, session).await?;
        if self.replace {
            let at_once = proto::k8s::meta::v1::DeleteOptions { grace_period_seconds: Some(0), ..Default::default() };
            session.delete(session.target(pod.info, &pod.meta()?.name), at_once).await?;
        }
        Ok((copy_to, name))
    }

    /// Creates a pod in the namespaces of a node, with its files. Returns the names of pod and container.
    async fn run_on_node(
        &self,
        node: &ResourceObject,
        session: &Session,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<(String, String)> {
        let node = node.meta()?.name;
        let container_name = self.container.clone().unwrap_or_else(|| "debugger".to_owned());
        let name = derived_name(&format!("node-debugger-{node}"), &format!("-{}", container::suffix()), NAME_BYTES_MAX);
        if !self.quiet {
            writeln!(streams.out, "Creating debugging pod {name} with container {container_name} on node {node}.")?;
        }
        let mut container = json!({ "name": container_name });
        self.change(&mut container)?;
        let mut pod = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": { "name": name, "labels": { APP_MANAGED_BY: "stay-debug" } },
            "spec": { "nodeName": node, "restartPolicy": "Never", "tolerations": [{ "operator": "Exists" }] },
        });
        self.profile.apply(Style::Node, &mut pod, &mut container);
        pod["spec"]["containers"] = json!([self.customized(container)?]);
        create(pod, session).await?;
        Ok((name, container_name))
    }

    /// A container with a name that the pod does not have yet.
    fn new_container(&self, pod: &Value, streams: &mut Streams<'_>) -> anyhow::Result<Value> {
        let name = match &self.container {
            Some(name) => name.clone(),
            None => {
                let name = container::free_name(pod);
                if !self.quiet {
                    writeln!(streams.out, "Defaulting debug container name to {name}.")?;
                }
                name
            }
        };
        let mut container = json!({ "name": name });
        self.change(&mut container)?;
        Ok(container)
    }

    /// Sets what the flags say of the container.
    fn change(&self, container: &mut Value) -> anyhow::Result<()> {
        if let Some(image) = &self.image {
            container["image"] = image.as_str().into();
        }
        if let Some(policy) = &self.image_pull_policy {
            container["imagePullPolicy"] = policy.as_str().into();
        }
        if !self.command.is_empty() {
            container::remove(container, "args");
            container[if self.arguments_only { "args" } else { "command" }] = json!(self.command);
        }
        if !self.env.is_empty() {
            let variable = |text: &String| {
                let (name, value) =
                    text.split_once('=').with_context(|| format!("--env {text}: expected NAME=VALUE"))?;
                Ok(json!({ "name": name, "value": value }))
            };
            container["env"] = self.env.iter().map(variable).collect::<anyhow::Result<Vec<Value>>>()?.into();
        }
        (container["stdin"], container["tty"]) = (self.stdin.into(), self.tty.into());
        Ok(())
    }

    /// Merges the fields of `--custom` into the container.
    fn customized(&self, container: Value) -> anyhow::Result<Value> {
        let Some(file) = &self.custom else { return Ok(container) };
        let text = user_files::text::read(file)
            .with_context(|| format!("must pass a container spec json file for custom profile: cannot read {file}"))?;
        container::merged(&container, &text, file)
    }

    /// Connects to the container once it runs. If it has ended, prints its logs.
    async fn attach(
        &self,
        pod: &str,
        container: &str,
        session: &Session,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<()> {
        let mut states = ObjectWatch::new(session, session.target(resource::lookup(Pod::KIND)?, pod));
        let (mut reported, mut uid) = (String::new(), String::new());
        let has_ended = loop {
            let state = states.next().await?.ok_or_else(|| anyhow!("pods {pod:?} not found"))?;
            let state: Pod = state.decode_as()?;
            uid.clone_from(&state.meta().uid);
            match container::state_of(pod::status(&state), container) {
                Some(state) if state.running.is_some() => break false,
                Some(state) if state.terminated.is_some() => break true,
                Some(state) => {
                    let waiting = state.waiting.unwrap_or_default().message;
                    if !self.quiet && !waiting.is_empty() && waiting != reported {
                        writeln!(streams.err, "Warning: container {container}: {waiting}")?;
                    }
                    reported = waiting;
                }
                None => {}
            }
        };
        let target = address(session, pod, &uid, container);
        if has_ended {
            return print_present(session, target, streams).await;
        }
        if self.tty && !self.quiet {
            writeln!(streams.err, "If you don't see a command prompt, try pressing enter.")?;
        }
        // What was printed before the connection.
        print_present(session, target.clone(), streams).await?;
        let flags = StreamFlags { stdin: self.stdin, tty: self.tty, quiet: self.quiet };
        connect(session, target, None, flags, streams).await.map(drop)
    }
}

async fn create(pod: Value, session: &Session) -> anyhow::Result<()> {
    let manifest = Manifest::generated(pod, session)?;
    let object = manifest.new_object(&manifest.value)?;
    session.create(manifest.target(), object, write_options(DryRun::None, FIELD_MANAGER)).await.map(drop)
}
