//! Test fixture of the verbs: a fake API server, a fake node and a temporary folder. Runs command lines,
//! captures output.

use std::{
    fs,
    io::Write,
    pin::Pin,
    sync::{Arc, Mutex},
    time::Duration,
};

use api_client::Client;
use client_testing::fake::FakeApi;
use expect_test::Expect;
use futures::{Stream, StreamExt as _};
use proto::forestay::node::v1::{
    self as node_api, LogsRequest, LogsResponse, StreamRequest, StreamResponse,
    images_server::{Images, ImagesServer},
    network_server::{Network, NetworkServer},
    node_server::{Node, NodeServer},
    stream_request::Input,
    stream_response::Output,
};
use tokio::sync::Notify;
use tonic::{Request, Response, Status, Streaming};

use crate::{
    args, failure,
    output::{Streams, escaping::Escaping},
    session::Session,
};

/// Timeout of waits in tests.
const WAIT_MAX: Duration = Duration::from_secs(20);

pub struct Fixture {
    pub client: Client,
    pub fake: FakeApi,
    folder: tempfile::TempDir,
    node: String,
    /// The address of a server for REST requests.
    pub rest: Option<String>,
}

impl Fixture {
    pub async fn new() -> Self {
        let (client, fake) = FakeApi::start().await;
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let node = format!("http://{}", listener.local_addr().unwrap());
        let server = tonic::transport::Server::builder()
            .add_service(NodeServer::new(FakeNode))
            .add_service(ImagesServer::new(FakeNode))
            .add_service(NetworkServer::new(FakeNode));
        tokio::spawn(server.serve_with_incoming(tokio_stream::wrappers::TcpListenerStream::new(listener)));
        Self { client, fake, folder: tempfile::tempdir().unwrap(), node, rest: None }
    }

    /// Writes a file and returns its path.
    pub fn file(&self, name: &str, text: &str) -> String {
        let path = self.folder.path().join(name);
        fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    /// Creates the objects of a manifest.
    pub async fn create(&self, text: &str) {
        let text = self.run(&format!("create -f {}", self.file("given.yaml", text))).await;
        assert!(!text.contains("stderr"), "{text}");
    }

    /// Runs a command line, split at spaces. Returns standard output, then standard error and a nonzero exit code.
    pub async fn run(&self, line: &str) -> String {
        let (out, mut err) = (OutputBuffer::default(), Vec::new());
        let outcome = self.execute(line, &mut out.clone(), &mut err).await;
        let mut text = out.text();
        let code = match &outcome {
            Ok(code) => *code,
            Err(error) => {
                if !failure::is_reported(error) {
                    err.extend(format!("{}\n", failure::describe(error)).into_bytes());
                }
                1
            }
        };
        for line in String::from_utf8(err).unwrap().lines() {
            text += &format!("stderr: {line}\n");
        }
        if code != 0 {
            text += &format!("exit code {code}\n");
        }
        text.replace(&format!("{}/", self.folder.path().display()), "")
    }

    pub async fn check(&self, line: &str, expected: Expect) {
        expected.assert_eq(&self.run(line).await);
    }

    /// Starts a command that runs until it is dropped; returns its output buffer.
    pub async fn follow<'a>(&'a self, line: &'a str) -> (OutputBuffer, Pin<Box<dyn Future<Output = ()> + 'a>>) {
        let out = OutputBuffer::default();
        let mut output = out.clone();
        let running = async move {
            let mut err = Vec::new();
            let outcome = self.execute(line, &mut output, &mut err).await;
            panic!("{line} ended: {outcome:?} {}", String::from_utf8_lossy(&err));
        };
        (out, Box::pin(running))
    }

    /// Starts a command that must succeed; returns its output buffer, and a future that ends with it.
    pub fn start<'a>(&'a self, line: &'a str) -> (OutputBuffer, impl Future<Output = ()> + 'a) {
        let out = OutputBuffer::default();
        let mut output = out.clone();
        let running = async move {
            let mut err = Vec::new();
            let outcome = self.execute(line, &mut output, &mut err).await;
            assert!(matches!(outcome, Ok(0)), "{line}: {outcome:?} {}", String::from_utf8_lossy(&err));
        };
        (out, running)
    }

    async fn execute(&self, line: &str, out: &mut OutputBuffer, err: &mut Vec<u8>) -> anyhow::Result<u8> {
        let mut args = args::parse(std::iter::once("stay").chain(line.split_whitespace()))?;
        args.connection.namespace.get_or_insert_with(|| "default".to_owned());
        let mut streams = Streams { out: &mut Escaping(out), err: &mut Escaping(err) };
        crate::run_verb(args.verb, &self.session(args.connection), &mut streams).await
    }

    /// A session with the fake API server and the fake node.
    pub fn session(&self, connection: crate::flags::Connection) -> Session {
        Session::of_fake(&self.fake, connection).with_node(&self.node).with_rest(self.rest.as_ref())
    }
}

/// Captured output; tests can wait for a text in it.
#[derive(Clone, Default)]
pub struct OutputBuffer {
    text: Arc<Mutex<Vec<u8>>>,
    written: Arc<Notify>,
}

impl OutputBuffer {
    pub fn text(&self) -> String {
        String::from_utf8(self.text.lock().unwrap().clone()).unwrap()
    }

    pub async fn wait_for(&self, words: &str) {
        let shown = async {
            while !self.text().contains(words) {
                self.written.notified().await;
            }
        };
        tokio::time::timeout(WAIT_MAX, shown)
            .await
            .unwrap_or_else(|_| panic!("{words:?} never came:\n{}", self.text()));
    }
}

impl Write for OutputBuffer {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.text.lock().unwrap().extend_from_slice(bytes);
        self.written.notify_one();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// A fake node: logs echo the request, commands print themselves, `exit N` ends with code N, and `tar cf - FOLDER`
/// finds one file.
struct FakeNode;

type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl Node for FakeNode {
    type LogsStream = Answers<LogsResponse>;
    type ExecStream = Answers<StreamResponse>;
    type AttachStream = Answers<StreamResponse>;
    type PortForwardStream = Answers<node_api::PortForwardResponse>;

    async fn logs(&self, request: Request<LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
        let request = request.into_inner();
        let target = request.target.clone().unwrap_or_default();
        let line = format!(
            "{}/{}/{} follow={} tail={:?} since={:?}\n",
            target.namespace, target.pod, target.container, request.follow, request.tail_lines, request.since_seconds
        );
        let chunks = vec![line[..4].to_owned(), line[4..].to_owned()];
        let answers = chunks.into_iter().map(|chunk| Ok(LogsResponse { chunk: chunk.into() }));
        Ok(Response::new(Box::pin(futures::stream::iter(answers))))
    }

    async fn exec(&self, request: Request<Streaming<StreamRequest>>) -> Result<Response<Self::ExecStream>, Status> {
        let mut requests = request.into_inner();
        let Some(StreamRequest { input: Some(Input::Start(start)) }) = requests.message().await? else {
            return Err(Status::invalid_argument("the first request must start the command"));
        };
        let text = format!("{} in {}\n", start.command.join(" "), start.target.unwrap_or_default().container);
        let output = match &start.command[..] {
            [tar, create, _, folder] if tar == "tar" && create == "cf" => archive(folder),
            _ => text.into_bytes(),
        };
        let code = if start.command[0] == "exit" { start.command[1].parse().unwrap_or(1) } else { 0 };
        let outputs = [Output::Stdout(output.into()), Output::Stderr("done\n".into()), Output::ExitCode(code)];
        let answers = outputs.into_iter().map(|output| Ok(StreamResponse { output: Some(output) }));
        Ok(Response::new(futures::stream::iter(answers).boxed()))
    }

    async fn attach(&self, request: Request<Streaming<StreamRequest>>) -> Result<Response<Self::AttachStream>, Status> {
        let Some(StreamRequest { input: Some(Input::Start(start)) }) = request.into_inner().message().await? else {
            return Err(Status::invalid_argument("the first request must name the container"));
        };
        let text = format!("attached to {}\n", start.target.unwrap_or_default().container);
        let outputs = [Output::Stdout(text.into()), Output::ExitCode(0)];
        let answers = outputs.into_iter().map(|output| Ok(StreamResponse { output: Some(output) }));
        Ok(Response::new(futures::stream::iter(answers).boxed()))
    }

    /// Answers each payload with the port and the payload.
    async fn port_forward(
        &self,
        request: Request<Streaming<node_api::PortForwardRequest>>,
    ) -> Result<Response<Self::PortForwardStream>, Status> {
        let mut port = 0;
        let answers = request.into_inner().map(move |request| {
            let request = request?;
            port = port.max(request.port);
            let payload = if request.payload.is_empty() {
                request.payload
            } else {
                format!("{port}: {}", String::from_utf8_lossy(&request.payload)).into()
            };
            Ok(node_api::PortForwardResponse { payload })
        });
        Ok(Response::new(answers.boxed()))
    }

    async fn stats(&self, _: Request<node_api::StatsRequest>) -> Result<Response<node_api::StatsResponse>, Status> {
        Err(Status::unimplemented("no test measures"))
    }

    async fn import_image(
        &self,
        _: Request<Streaming<node_api::ImportImageRequest>>,
    ) -> Result<Response<node_api::ImportImageResponse>, Status> {
        Err(Status::unimplemented("no test imports images"))
    }
}

/// Everybody gets everywhere.
#[tonic::async_trait]
impl Network for FakeNode {
    async fn probe(
        &self,
        request: Request<node_api::ProbeRequest>,
    ) -> Result<Response<node_api::ProbeResponse>, Status> {
        let reached = node_api::ProbeResult { is_answered: true, ..Default::default() };
        Ok(Response::new(node_api::ProbeResponse { results: vec![reached; request.into_inner().probes.len()] }))
    }
}

/// The node has the image "web:1.0", and one without a name.
#[tonic::async_trait]
impl Images for FakeNode {
    async fn list(
        &self,
        _: Request<node_api::ListImagesRequest>,
    ) -> Result<Response<node_api::ListImagesResponse>, Status> {
        let web = node_api::Image {
            id: "sha256:0123456789abcdef".into(),
            names: vec!["web:1.0".into()],
            size_bytes: 3 << 19,
            in_use: true,
            exposed_ports: vec!["8080/tcp".into()],
        };
        let old = node_api::Image { id: "sha256:ffff".into(), ..Default::default() };
        Ok(Response::new(node_api::ListImagesResponse { images: vec![web, old], ..Default::default() }))
    }

    /// Answers with the names in the archive's manifest.
    async fn load(
        &self,
        request: Request<Streaming<node_api::LoadImagesRequest>>,
    ) -> Result<Response<node_api::LoadImagesResponse>, Status> {
        let chunks: Vec<_> = request.into_inner().collect().await;
        let kept = chunks[0].as_ref().unwrap().all_nodes.then(node_api::ImageArchive::default);
        let archive = chunks.into_iter().map(|part| part.unwrap().chunk).collect::<Vec<_>>().concat();
        let mut archive = tar::Archive::new(archive.as_slice());
        let manifest = archive.entries().unwrap().next().unwrap().unwrap();
        let manifest: serde_json::Value = serde_json::from_reader(manifest).unwrap();
        let name = manifest[0]["RepoTags"][0].as_str().unwrap().to_owned();
        Ok(Response::new(node_api::LoadImagesResponse { names: vec![name], archive: kept, ..Default::default() }))
    }

    async fn remove(
        &self,
        request: Request<node_api::RemoveImageRequest>,
    ) -> Result<Response<node_api::RemoveImageResponse>, Status> {
        match request.into_inner().image.as_str() {
            "web:1.0" => Ok(Response::new(node_api::RemoveImageResponse {})),
            other => Err(Status::not_found(format!("No such image: {other}"))),
        }
    }
}

/// A folder with one file, as tar stores it.
fn archive(folder: &str) -> Vec<u8> {
    let (mut builder, content) = (tar::Builder::new(Vec::new()), b"content");
    let mut header = tar::Header::new_gnu();
    header.set_size(content.len() as u64);
    builder.append_data(&mut header, format!("{}/file", folder.trim_matches('/')), &content[..]).unwrap();
    builder.into_inner().unwrap()
}
