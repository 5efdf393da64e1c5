//! `stay image`: lists, imports and removes the images of nodes. Needs no registry.

mod archive;
mod layers;

use std::{
    collections::BTreeSet,
    io::{self, BufWriter, Write as _},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, bail};
use api_client::{Error, Selection};
use futures::StreamExt as _;
use objects::condition;
use proto::{
    Kind as _,
    forestay::node::v1::{ListImagesRequest, LoadImagesRequest, LoadImagesResponse, RemoveImageRequest},
    k8s::core::v1::Node,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::cp::ChannelWriter;
use crate::{
    failure::Failures,
    output::{Streams, columns},
    session::Session,
};
use archive::Archive;

/// Size of a message with a part of an archive.
const CHUNK_BYTES: usize = 1 << 20;
/// Messages that wait for the network.
const QUEUED_MAX: usize = 4;

/// List, import and remove images on nodes. Example: `stay image import web.tar`
#[derive(Debug, clap::Args)]
pub struct Image {
    #[command(subcommand)]
    pub action: ImageAction,
}

#[derive(Debug, clap::Subcommand)]
pub enum ImageAction {
    #[command(visible_alias = "ls")]
    List(ListImages),
    #[command(visible_alias = "load")]
    Import(ImportImages),
    #[command(visible_alias = "rm")]
    Remove(RemoveImages),
}

/// List the images stored on nodes
#[derive(Debug, clap::Args)]
pub struct ListImages {
    #[command(flatten)]
    pub nodes: ImageNodes,
}

/// Copy images to nodes from the local Docker, `docker save` archives or OCI layouts (directories or archives)
#[derive(Debug, clap::Args)]
pub struct ImportImages {
    /// Archives, directories, or names of images in Docker; use - to read an archive from standard input
    #[arg(value_name = "FILE|IMAGE", required = true)]
    pub files: Vec<PathBuf>,
    /// Name to give an unnamed image in an OCI layout, as NAME:TAG
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    #[command(flatten)]
    pub nodes: ImageNodes,
}

/// Remove images from nodes, unless the images are in use
#[derive(Debug, clap::Args)]
pub struct RemoveImages {
    /// Names or IDs of the images to remove
    #[arg(value_name = "IMAGE", required = true)]
    pub images: Vec<String>,
    #[command(flatten)]
    pub nodes: ImageNodes,
}

/// The nodes whose images are meant.
#[derive(Debug, clap::Args)]
pub struct ImageNodes {
    /// Target node; can be repeated [default: all nodes]
    #[arg(long = "node", value_name = "NODE")]
    pub nodes: Vec<String>,
}

impl Image {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        match self.action {
            ImageAction::List(list) => list.run(session, streams).await,
            ImageAction::Import(import) => import.run(session, streams).await,
            ImageAction::Remove(remove) => remove.run(session, streams).await,
        }
    }
}

impl ImageNodes {
    /// The named nodes, or all that have a kubelet of Forestay.
    async fn read(&self, session: &Session) -> anyhow::Result<Vec<Node>> {
        let client = session.client()?;
        if self.nodes.is_empty() {
            let (nodes, _) = client.list::<Node>("", Selection::default()).await?;
            let nodes: Vec<Node> = nodes.into_iter().filter(objects::node::serves_grpc).collect();
            if nodes.is_empty() {
                bail!("cannot reach the kubelet on any node");
            }
            return Ok(nodes);
        }
        let mut nodes = Vec::new();
        for name in &self.nodes {
            nodes.push(client.get::<Node>("", name.strip_prefix("node/").unwrap_or(name)).await?);
        }
        Ok(nodes)
    }
}

impl ListImages {
    async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let mut failures = Failures::default();
        let mut rows = vec![["NODE", "IMAGE", "ID", "SIZE", "IN USE"].map(str::to_owned).to_vec()];
        for node in self.nodes.read(session).await? {
            let name = &node.meta().name;
            let request = ListImagesRequest { node: name.clone() };
            match session.images_client()?.list(request).await {
                Ok(answer) => rows.extend(answer.into_inner().images.iter().flat_map(|image| rows_of(name, image))),
                Err(status) => failures.report(streams, &of_node(status, name))?,
            }
        }
        columns::print(streams.out, &rows)?;
        failures.into_result()
    }
}

/// One row for each name.
fn rows_of(node: &str, image: &proto::forestay::node::v1::Image) -> Vec<Vec<String>> {
    const ID_LENGTH: usize = 12;
    let id: String = image.id.rsplit(':').next().unwrap_or_default().chars().take(ID_LENGTH).collect();
    let size = format!("{:.1}Mi", image.size_bytes as f64 / f64::from(1 << 20));
    let row = |name: &str| {
        let in_use = if image.in_use { "yes" } else { "no" };
        [node, name, &id, &size, in_use].map(str::to_owned).to_vec()
    };
    if image.names.is_empty() { vec![row("<none>")] } else { image.names.iter().map(|name| row(name)).collect() }
}

fn of_node(status: tonic::Status, node: &str) -> anyhow::Error {
    anyhow::Error::new(Error::from(status)).context(format!("node {node}"))
}

/// The context of an error from a node that did not answer.
#[derive(Debug)]
struct Unreachable(String);

impl std::fmt::Display for Unreachable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "node {}", self.0)
    }
}

/// The results of importing one archive.
#[derive(Default)]
struct Coverage<'a> {
    /// The cluster copies the archive to all nodes of these architectures.
    architectures: Vec<&'a str>,
    failed: Vec<(&'a Node, anyhow::Error)>,
}

impl Coverage<'_> {
    fn includes(&self, node: &Node) -> bool {
        self.architectures.contains(&architecture(node))
    }
}

fn architecture(node: &Node) -> &str {
    node.status.as_ref().and_then(|status| status.node_info.as_ref()).map_or("", |info| info.architecture.as_str())
}

fn is_down(node: &Node) -> bool {
    let ready = node.status.as_ref().and_then(|status| condition::find(&status.conditions, condition::READY));
    ready.is_some_and(|ready| ready.status == condition::UNKNOWN)
}

fn postpone(streams: &mut Streams<'_>, node: &Node) -> io::Result<()> {
    writeln!(streams.err, "Warning: node {} is unreachable; it will get the images when it returns", node.meta().name)
}

impl ImportImages {
    /// Other nodes need all layers. An only node may instead pack its images when another joins, if the cluster trusts it.
    async fn import_to(
        &self,
        session: &Session,
        archive: &Archive,
        node: &Node,
        is_only_node: bool,
    ) -> anyhow::Result<LoadImagesResponse> {
        let all_nodes = self.nodes.nodes.is_empty();
        if !all_nodes || is_only_node {
            // Listing needs a separate permission. Without it, all layers are sent.
            let listed = session.images_client()?.list(ListImagesRequest { node: node.meta().name.clone() }).await;
            let present: BTreeSet<String> = listed.into_iter().flat_map(|it| it.into_inner().reusable_layers).collect();
            if !present.is_empty() {
                let response = import(session, archive, node, all_nodes, present).await?;
                if response.archive.is_none() || response.warning.is_empty() {
                    return Ok(response);
                }
            }
        }
        import(session, archive, node, all_nodes, BTreeSet::new()).await
    }

    async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let mut nodes = self.nodes.read(session).await?;
        nodes.sort_by_key(is_down);
        let mut failures = Failures::default();
        for file in &self.files {
            let (path, name) = (file.clone(), self.name.clone());
            let archive = match file.to_str().and_then(docker_name).filter(|_| !file.exists()) {
                Some(image) => from_docker(&image, name).await,
                None => tokio::task::spawn_blocking(move || open(&path, name)).await?,
            };
            let archive = archive.with_context(|| format!("cannot read {}", file.display()))?;
            let mut coverage = Coverage::default();
            for node in &nodes {
                if coverage.includes(node) && is_down(node) {
                    postpone(streams, node)?;
                    continue;
                }
                let result = self.import_to(session, &archive, node, nodes.len() == 1).await;
                if result.as_ref().is_ok_and(|response| response.archive.is_some() && response.warning.is_empty()) {
                    coverage.architectures.push(architecture(node));
                }
                match result {
                    Ok(LoadImagesResponse { names, warning, .. }) => {
                        if !warning.is_empty() {
                            writeln!(streams.err, "Warning: node {}: {warning}", node.meta().name)?;
                        }
                        for name in names {
                            writeln!(streams.out, "{name} imported to node {}", node.meta().name)?;
                            warn_if_always_pulled(&name, session);
                        }
                    }
                    Err(error) => coverage.failed.push((node, error)),
                }
            }
            for (node, error) in &coverage.failed {
                if coverage.includes(node) && error.is::<Unreachable>() {
                    postpone(streams, node)?;
                } else {
                    failures.report(streams, error)?;
                }
            }
        }
        failures.into_result()
    }
}

fn warn_if_always_pulled(image: &str, session: &Session) {
    if image.ends_with(":latest") {
        session.warn(format!(
            "pods pull {image} from its registry by default, because its tag is latest: use another tag, or set imagePullPolicy: IfNotPresent"
        ));
    }
}

/// The image that an argument can name. Without a tag, Docker would save all images of the repository.
fn docker_name(text: &str) -> Option<String> {
    let is_name = text.split('/').all(|part| part.starts_with(|first: char| first.is_ascii_alphanumeric()))
        && text.chars().all(|letter| letter.is_ascii_alphanumeric() || "._-:/@".contains(letter))
        && ![".tar", ".gz", ".tgz"].iter().any(|extension| text.ends_with(extension));
    let has_tag = text.rsplit('/').next().is_some_and(|last| last.contains(':'));
    is_name.then(|| if has_tag { text.to_owned() } else { format!("{text}:latest") })
}

async fn from_docker(image: &str, name: Option<String>) -> anyhow::Result<Archive> {
    let mut file = tempfile::NamedTempFile::new()?;
    let saved = crate::docker::save_image(image, &mut file).await;
    saved.context("no such file exists, and Docker cannot provide an image with that name")?;
    tokio::task::spawn_blocking(move || Archive::open_temporary(file, name)).await?
}

fn open(path: &Path, name: Option<String>) -> anyhow::Result<Archive> {
    if path != Path::new("-") {
        return Archive::open(path, name);
    }
    let mut file = tempfile::NamedTempFile::new()?;
    io::copy(&mut io::stdin().lock(), &mut file)?;
    file.flush()?;
    Archive::open_temporary(file, name)
}

/// Sends an archive to one node, in the form for its processor.
async fn import(
    session: &Session,
    archive: &Archive,
    node: &Node,
    all_nodes: bool,
    present: BTreeSet<String>,
) -> anyhow::Result<LoadImagesResponse> {
    let name = node.meta().name.clone();
    let (sender, chunks) = mpsc::channel(QUEUED_MAX);
    let source = archive.source(architecture(node))?;
    let writing = tokio::task::spawn_blocking(move || {
        let mut writer = BufWriter::with_capacity(CHUNK_BYTES, ChannelWriter(sender));
        source.write_missing(&present, &mut writer)?;
        writer.flush().map_err(anyhow::Error::from)
    });
    let first = LoadImagesRequest { node: name.clone(), all_nodes, ..Default::default() };
    let rest = ReceiverStream::new(chunks).map(|chunk| LoadImagesRequest { chunk, ..Default::default() });
    let requests = futures::stream::iter([first]).chain(rest);
    let answer = session.images_client()?.load(requests).await;
    let written = writing.await?;
    match answer {
        Ok(answer) => written.map(|()| answer.into_inner()),
        Err(status) if status.code() == tonic::Code::Unavailable => {
            Err(anyhow::Error::new(Error::from(status)).context(Unreachable(name)))
        }
        Err(status) => Err(of_node(status, &name)),
    }
}

impl RemoveImages {
    async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let mut failures = Failures::default();
        for node in self.nodes.read(session).await? {
            let name = &node.meta().name;
            for image in &self.images {
                let request = RemoveImageRequest {
                    node: name.clone(),
                    image: image.clone(),
                    all_nodes: self.nodes.nodes.is_empty(),
                };
                match session.images_client()?.remove(request).await {
                    Ok(_) => writeln!(streams.out, "{image} removed from node {name}")?,
                    // Only a node that was named must have it.
                    Err(status) if status.code() == tonic::Code::NotFound && self.nodes.nodes.is_empty() => {}
                    Err(status) => failures.report(streams, &of_node(status, name))?,
                }
            }
        }
        failures.into_result()
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    const NODES: &str = "
apiVersion: v1
kind: Node
metadata: {name: n1}
status: {daemonEndpoints: {kubeletEndpoint: {Port: 10250}}, nodeInfo: {architecture: amd64}}
---
apiVersion: v1
kind: Node
metadata: {name: hollow}
";

    #[test]
    fn only_image_names_are_looked_up_in_docker() {
        assert_eq!(super::docker_name("localhost:5000/web").unwrap(), "localhost:5000/web:latest");
        assert_eq!(super::docker_name("web:1.0").unwrap(), "web:1.0");
        for file in ["-", "", "./web", "/tmp/web", "web.tar", "a/../b", "web?x"] {
            assert_eq!(super::docker_name(file), None, "{file}");
        }
    }

    #[tokio::test]
    async fn import_succeeds_with_a_node_down() {
        let (fixture, folder) = (Fixture::new().await, tempfile::tempdir().unwrap());
        let down = "{name: down}
status:
  conditions: [{type: Ready, status: Unknown}]
  daemonEndpoints: {kubeletEndpoint: {Port: 10250}}
  nodeInfo: {architecture: amd64}";
        fixture.create(&NODES.replace("{name: hollow}", down)).await;
        super::archive::tests::layout(folder.path(), Some("web:2.0"));
        let expected = expect![[r#"
            web:2.0 imported to node n1
            stderr: Warning: node down is unreachable; it will get the images when it returns
        "#]];
        fixture.check(&format!("image import {}", folder.path().display()), expected).await;
    }

    #[tokio::test]
    async fn images_are_listed_imported_and_removed() {
        let fixture = Fixture::new().await;
        fixture.create(NODES).await;
        fixture
            .check(
                "image list",
                expect![[r#"
                    NODE   IMAGE     ID             SIZE    IN USE
                    n1     web:1.0   0123456789ab   1.5Mi   yes
                    n1     <none>    ffff           0.0Mi   no
                "#]],
            )
            .await;
        let folder = tempfile::tempdir().unwrap();
        super::archive::tests::layout(folder.path(), Some("registry.example/web:2.0"));
        let line = format!("image import {} --node n1", folder.path().display());
        fixture.check(&line, expect!["registry.example/web:2.0 imported to node n1\n"]).await;
        fixture.check("image remove web:1.0", expect!["web:1.0 removed from node n1\n"]).await;
        fixture
            .check(
                "image rm other --node n1",
                expect![[r#"
                    stderr: Error from server (NotFound): node n1: No such image: other
                    exit code 1
                "#]],
            )
            .await;
    }
}
