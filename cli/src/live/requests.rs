//! [`Requests`]: reads what a document shows (a diagnosis, YAML, logs), deletes and scales.

use anyhow::Context as _;
use api_client::{Client, Error, PatchKind, Target};
use diagnosis::{Source, diagnose};
use futures::future::join_all;
use process_runtime::shutdown::{Shutdown, Tasks};
use proto::{
    forestay::{
        api::v1::View,
        node::v1::{Container, LogsRequest, node_client::NodeClient},
    },
    k8s::meta::v1::{DeleteOptions, Preconditions},
};
use tokio::sync::mpsc;
use tonic::{Status, transport::Channel};

use super::{
    state::{Command, Input, Response},
    text,
};
use crate::{failure, output::ResourceObject, resource};

/// Lines of each log that are there at first.
const TAIL: i64 = 1_000;
/// A longer line is broken.
const LINE_BYTES_MAX: usize = 16 << 10;

pub struct Requests {
    source: Source,
    inputs: mpsc::Sender<Input>,
    tasks: Tasks,
    shutdown: Shutdown,
    /// The document that waits for answers, and what ends its requests.
    running: (u64, Shutdown),
}

impl Requests {
    pub fn new(source: Source, (tasks, shutdown): (&Tasks, &Shutdown), inputs: mpsc::Sender<Input>) -> Self {
        let (tasks, shutdown) = (tasks.clone(), shutdown.clone());
        Self { source, inputs, tasks, running: (0, shutdown.child()), shutdown }
    }

    pub fn stop(&self) {
        self.running.1.trigger();
    }

    /// Starts a request. Those of an earlier document end.
    pub fn start(&mut self, command: Command) {
        let source = self.source.clone();
        match command {
            Command::Diagnose { document, target } => self.spawn(document, |answers| async move {
                // The view repeats the diagnosis.
                let found = match diagnose(Source { checks_routes: false, ..source }, &target).await {
                    Ok(diagnosis) => diagnosis.to_string(),
                    Err(error) => failure::of_server(&error, ""),
                };
                answers.send(Response::Diagnosis(found)).await;
            }),
            Command::ReadYaml { document, target } => self.spawn(document, |answers| async move {
                let text = yaml(&source.client, target).await.unwrap_or_else(|error| failure::describe(&error));
                answers.send(Response::Lines(text::lines(&text))).await;
            }),
            Command::ReadLogs { document, containers, is_previous } => {
                self.spawn(document, move |answers| async move {
                    let is_alone = containers.len() == 1;
                    let logs = containers.into_iter().map(|container| {
                        let prefix = match is_alone {
                            true => String::new(),
                            false => format!("{}/{} ", container.pod, container.container),
                        };
                        follow(source.nodes.clone(), container, is_previous, prefix, &answers)
                    });
                    join_all(logs).await;
                })
            }
            Command::Delete(subject, uid) => self.write(format!("{} is being deleted", subject.title()), async move {
                let options = DeleteOptions {
                    preconditions: Some(Preconditions { uid: Some(uid), ..Preconditions::default() }),
                    propagation_policy: Some("Background".to_owned()),
                    ..DeleteOptions::default()
                };
                source.client.delete_object(subject.target, options).await.map(drop)
            }),
            Command::Scale(subject, count) => {
                self.write(format!("{} was scaled to {count}", subject.title()), async move {
                    let target = Target { subresource: "scale".to_owned(), ..subject.target };
                    let patch = serde_json::json!({"spec": {"replicas": count}}).to_string();
                    source.client.patch_object(target, PatchKind::Merge, patch.into()).await.map(drop)
                })
            }
            Command::StopRequests => self.stop(),
            // They need the terminal, the watch or the session.
            Command::List { .. } | Command::RunShell(_) | Command::Watch(_) | Command::Quit => {}
        }
    }

    /// Says how it went, whatever is shown by then.
    fn write(&self, done: String, write: impl Future<Output = Result<(), Error>> + Send + 'static) {
        let inputs = self.inputs.clone();
        self.tasks.spawn("write", async move {
            let message = write.await.map_or_else(|error| failure::of_server(&error, ""), |()| done);
            // It fails once the view has ended.
            let _ = inputs.send(Input::Message(message)).await;
        });
    }

    fn spawn<Work>(&mut self, document: u64, work: impl FnOnce(Answers) -> Work)
    where
        Work: Future<Output = ()> + Send + 'static,
    {
        if self.running.0 != document {
            self.stop();
            self.running = (document, self.shutdown.child());
        }
        let (stop, work) = (self.running.1.clone(), work(Answers { document, inputs: self.inputs.clone() }));
        self.tasks.spawn("request", async move {
            tokio::select! {
                () = stop.triggered() => {}
                () = work => {}
            }
        });
    }
}

/// Where the answers for a document go.
struct Answers {
    document: u64,
    inputs: mpsc::Sender<Input>,
}

impl Answers {
    async fn send(&self, answer: Response) {
        // It fails once the view has ended.
        let _ = self.inputs.send(Input::Response { document: self.document, answer }).await;
    }
}

async fn yaml(client: &Client, target: Target) -> anyhow::Result<String> {
    let object = client.get_object(target, View::Full).await?;
    let info =
        resource::of_kind(&object.api_version, &object.kind).context("cannot find the object's resource type")?;
    Ok(objects::yaml::to_string(&ResourceObject { info, object }.shown_value(false)?))
}

/// Sends the lines of a log as they come, until the container has ended.
async fn follow(
    mut nodes: NodeClient<Channel>,
    container: Container,
    is_previous: bool,
    prefix: String,
    answers: &Answers,
) {
    let name = container.container.clone();
    let request = LogsRequest {
        target: Some(container),
        follow: !is_previous,
        previous: is_previous,
        tail_lines: Some(TAIL),
        ..LogsRequest::default()
    };
    let mut rest = Vec::new();
    let reading = async {
        let mut chunks = nodes.logs(request).await?.into_inner();
        while let Some(message) = chunks.message().await? {
            rest.extend_from_slice(&message.chunk);
            let lines = take_lines(&mut rest, &prefix);
            if !lines.is_empty() {
                answers.send(Response::Lines(lines)).await;
            }
        }
        Ok::<_, Status>(())
    };
    let outcome = reading.await;
    let mut last = Vec::new();
    if !rest.is_empty() {
        rest.push(b'\n');
        last = take_lines(&mut rest, &prefix);
    }
    last.push(match outcome {
        Ok(()) => format!("{prefix}(end of log for container {name:?})"),
        Err(status) => format!("{prefix}({})", text::line(&failure::of_server(&Error::from(status), ""))),
    });
    answers.send(Response::Lines(last)).await;
}

/// Takes the whole lines of what has arrived.
fn take_lines(arrived: &mut Vec<u8>, prefix: &str) -> Vec<String> {
    let mut lines = Vec::new();
    let mut start = 0;
    loop {
        let rest = &arrived[start..];
        let (end, next) = match rest.iter().position(|byte| *byte == b'\n') {
            Some(end) if end <= LINE_BYTES_MAX => (end, end + 1),
            None if rest.len() <= LINE_BYTES_MAX => break,
            _ => (LINE_BYTES_MAX, LINE_BYTES_MAX),
        };
        lines.push(format!("{prefix}{}", text::line(&String::from_utf8_lossy(&rest[..end]))));
        start += next;
    }
    arrived.drain(..start);
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_whole_and_bounded() {
        let mut arrived = b"one\ntw".to_vec();
        assert_eq!(take_lines(&mut arrived, "a "), ["a one"]);
        arrived.extend(b"o\n\nthree");
        assert_eq!(take_lines(&mut arrived, ""), ["two", ""]);
        assert_eq!(arrived, b"three");
        let mut endless = vec![b'x'; 3 * LINE_BYTES_MAX];
        assert_eq!(take_lines(&mut endless, "").len(), 2);
        assert_eq!(endless.len(), LINE_BYTES_MAX);
    }
}
