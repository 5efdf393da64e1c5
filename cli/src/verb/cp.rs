//! `stay cp`: copies files to and from containers, as tar archives over `exec`.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    ops::ControlFlow,
    path::{Component, Path, PathBuf},
};

use anyhow::{Context as _, anyhow, bail};
use api_client::Error;
use bytes::{Buf as _, Bytes};
use proto::forestay::node::v1::{
    Container, StreamRequest, StreamStart, stream_request::Input, stream_response::Output,
};
use tokio::sync::mpsc;

use super::{
    logs::{PodFlags, container_of, pod_of},
    tar_entries,
};
use crate::{output::Streams, remote_command::open, session::Session};

/// Bound of the queue between the network and the archive.
const QUEUED_MAX: usize = 16;

/// Copy files to or from a container that has tar installed. Examples: `stay cp web:/etc/hosts hosts`,
/// `stay cp site web:/srv -c app`
#[derive(Debug, clap::Args)]
pub struct Cp {
    /// File or directory to copy, as PATH or [NAMESPACE/]POD:PATH
    pub source: String,
    /// Destination path, as PATH or [NAMESPACE/]POD:PATH
    pub destination: String,
    /// Container name
    #[arg(short, long)]
    pub container: Option<String>,
    /// Do not preserve permissions and ownership
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub no_preserve: bool,
}

/// A path, here or in a pod.
#[derive(Debug, PartialEq)]
enum Location<'a> {
    Local(&'a str),
    Remote { namespace: Option<&'a str>, pod: &'a str, path: &'a str },
}

impl<'a> Location<'a> {
    fn parse(text: &'a str) -> anyhow::Result<Self> {
        let place = match text.split_once(':') {
            // `C:\a` on Windows.
            _ if Path::new(text).is_absolute() => Self::Local(text),
            // `./a:b` and `/a:b` are local.
            Some((pod, path)) if !pod.starts_with(['.', '/']) && !pod.is_empty() => match pod.split_once('/') {
                Some((_, pod)) if pod.contains('/') => bail!("invalid pod reference {text}: expected [NAMESPACE/]POD"),
                Some((namespace, pod)) => Self::Remote { namespace: Some(namespace), pod, path },
                None => Self::Remote { namespace: None, pod, path },
            },
            _ => Self::Local(text),
        };
        match place {
            Self::Local("") | Self::Remote { path: "", .. } => bail!("filepath can not be empty"),
            place => Ok(place),
        }
    }
}

impl Cp {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        match (Location::parse(&self.source)?, Location::parse(&self.destination)?) {
            (Location::Remote { .. }, Location::Remote { .. }) => {
                bail!("one of src or dest must be a local file specification")
            }
            (Location::Local(_), Location::Local(_)) => bail!("one of src or dest must be a remote file specification"),
            (Location::Remote { namespace, pod, path }, Location::Local(local)) => {
                let container = self.container(session, namespace, pod, streams).await?;
                self.download(session, container, path, Path::new(local), streams).await
            }
            (Location::Local(local), Location::Remote { namespace, pod, path }) => {
                let container = self.container(session, namespace, pod, streams).await?;
                self.upload(session, container, Path::new(local), path, streams).await
            }
        }
    }

    async fn container(
        &self,
        session: &Session,
        namespace: Option<&str>,
        name: &str,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<Container> {
        let namespace = namespace.map_or_else(|| session.namespace(), str::to_owned);
        let pod = match namespace == session.namespace() {
            true => pod_of(session, name, PodFlags::default()).await?,
            false => session.get_as(&namespace, name).await?,
        };
        let container = container_of(&pod, self.container.as_ref(), streams)?;
        let uid = pod.metadata.clone().unwrap_or_default().uid;
        Ok(Container { namespace, pod: name.to_owned(), uid, container })
    }

    async fn upload(
        &self,
        session: &Session,
        container: Container,
        local: &Path,
        remote: &str,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<()> {
        fs::metadata(local).with_context(|| format!("{} doesn't exist in local filesystem", local.display()))?;
        let is_folder = run(session, &container, &["test", "-d", remote], None, |_| Ok(())).await.is_ok();
        let remote = Path::new(remote);
        // Into a folder, or under a new name.
        let (folder, name) = match (is_folder, local.file_name(), remote.file_name()) {
            (true, Some(name), _) => (remote, name),
            (false, _, Some(name)) => (remote.parent().unwrap_or(Path::new("/")), name),
            _ => bail!("{} has no file name: specify the full destination path", local.display()),
        };
        let folder =
            if folder.as_os_str().is_empty() { "." } else { folder.to_str().context("the path is not valid UTF-8")? };
        let mut command = vec!["tar"];
        if self.no_preserve {
            command.extend(["--no-same-permissions", "--no-same-owner"]);
        }
        command.extend(["-xmf", "-", "-C", folder]);
        let (sender, archive) = mpsc::channel(QUEUED_MAX);
        let (local, name) = (local.to_owned(), PathBuf::from(name));
        let packing = tokio::task::spawn_blocking(move || pack(&local, &name, ChannelWriter(sender)));
        let print = |output: Bytes| -> anyhow::Result<()> { Ok(streams.out.write_all(&output)?) };
        run(session, &container, &command, Some(archive), print).await?;
        packing.await?
    }

    async fn download(
        &self,
        session: &Session,
        container: Container,
        remote: &str,
        local: &Path,
        streams: &mut Streams<'_>,
    ) -> anyhow::Result<()> {
        let (sender, archive) = std::sync::mpsc::sync_channel(QUEUED_MAX);
        let (prefix, local) = (relative(Path::new(remote)), local.to_owned());
        let unpacking =
            tokio::task::spawn_blocking(move || unpack(ChannelReader { archive, rest: Bytes::new() }, &prefix, &local));
        // The queue is short: the runtime waits here for the disk.
        let take = move |output| sender.send(output).map_err(|_| anyhow!("cannot unpack the archive"));
        let received = run(session, &container, &["tar", "cf", "-", remote], None, take).await;
        for skipped in unpacking.await?? {
            writeln!(streams.err, "warning: skipping {skipped}")?;
        }
        received
    }
}

/// Runs a command in a container, with the given standard input.
async fn run(
    session: &Session,
    container: &Container,
    command: &[&str],
    input: Option<mpsc::Receiver<Bytes>>,
    mut take: impl FnMut(Bytes) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let start = StreamStart {
        target: Some(container.clone()),
        command: command.iter().map(|word| (*word).to_owned()).collect(),
        stdin: input.is_some(),
        stdout: true,
        stderr: true,
        tty: false,
    };
    let (requests, mut answers) = open(session, start).await?;
    if let Some(mut input) = input {
        tokio::spawn(async move {
            while let Some(chunk) = input.recv().await {
                if requests.send(StreamRequest { input: Some(Input::Stdin(chunk)) }).await.is_err() {
                    return;
                }
            }
            requests.send(StreamRequest { input: Some(Input::CloseStdin(true)) }).await.ok();
            // The command may still run: keep the stream open.
            requests.closed().await;
        });
    } else {
        tokio::spawn(async move { requests.closed().await });
    }
    let mut errors = Vec::new();
    while let Some(answer) = answers.message().await.map_err(Error::from)? {
        match answer.output {
            Some(Output::Stdout(bytes)) => take(bytes)?,
            Some(Output::Stderr(bytes)) => errors.extend_from_slice(&bytes),
            Some(Output::ExitCode(0)) => return Ok(()),
            Some(Output::ExitCode(code)) => {
                let errors = String::from_utf8_lossy(&errors);
                bail!("the {} command in the container exited with code {code}: {}", command[0], errors.trim());
            }
            None => {}
        }
    }
    bail!("the connection to the container closed before {} finished", command[0])
}

/// Writes a file or a folder as an archive, under a new name.
fn pack(source: &Path, name: &Path, archive: impl Write) -> anyhow::Result<()> {
    let mut builder = tar::Builder::new(archive);
    builder.follow_symlinks(false);
    if source.is_dir() {
        builder.append_dir_all(name, source)?;
    } else {
        builder.append_file(name, &mut File::open(source)?)?;
    }
    builder.into_inner()?.flush()?;
    Ok(())
}

/// The path as tar stores it: without leading slashes and dots.
fn relative(path: &Path) -> PathBuf {
    path.components().filter(|part| matches!(part, Component::Normal(_))).collect()
}

/// Unpacks the entries below `prefix` to `destination`; a single file goes into a folder that exists, under its own
/// name. Returns links and paths that would lead elsewhere: they are skipped.
fn unpack(archive: impl Read, prefix: &Path, destination: &Path) -> anyhow::Result<Vec<String>> {
    let mut skipped = Vec::new();
    tar_entries::for_each(archive, |stored, kind, content| {
        // On Windows, a colon selects another drive or a data stream.
        let has_drive = cfg!(windows) && stored.to_string_lossy().contains(':');
        let is_safe = !has_drive && !stored.components().any(|part| part == Component::ParentDir);
        let inner = relative(stored);
        let inner = inner.strip_prefix(prefix).map_err(|_| anyhow!("tar contents corrupted: {}", stored.display()))?;
        let path = match prefix.file_name() {
            _ if !inner.as_os_str().is_empty() => destination.join(inner),
            Some(name) if !kind.is_dir() && destination.is_dir() => destination.join(name),
            _ => destination.to_owned(),
        };
        if !is_safe || !(kind.is_file() || kind.is_dir()) {
            skipped.push(format!(
                "{:?}: not a regular file or directory inside the destination",
                stored.display().to_string()
            ));
        } else if kind.is_dir() {
            fs::create_dir_all(&path)?;
        } else {
            if let Some(folder) = path.parent() {
                fs::create_dir_all(folder)?;
            }
            io::copy(content, &mut File::create(&path).with_context(|| format!("cannot create {}", path.display()))?)?;
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(skipped)
}

/// Sends an archive to the asynchronous side.
pub struct ChannelWriter(pub mpsc::Sender<Bytes>);

impl Write for ChannelWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.blocking_send(Bytes::copy_from_slice(bytes)).map_err(|_| io::ErrorKind::BrokenPipe)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads an archive from the asynchronous side.
struct ChannelReader {
    archive: std::sync::mpsc::Receiver<Bytes>,
    rest: Bytes,
}

impl Read for ChannelReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() {
            match self.archive.recv() {
                Ok(bytes) => self.rest = bytes,
                Err(_) => return Ok(0),
            }
        }
        let read = self.rest.len().min(buffer.len());
        self.rest.copy_to_slice(&mut buffer[..read]);
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn the_content_of_a_folder_goes_into_a_folder_that_exists() {
        let fixture = Fixture::new().await;
        fixture
            .create("apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec: {containers: [{name: a, image: i}]}\n")
            .await;
        let backup = tempfile::tempdir().unwrap();
        assert_eq!(fixture.run(&format!("cp web:/srv/data {}", backup.path().display())).await, "");
        assert_eq!(fs::read_to_string(backup.path().join("file")).unwrap(), "content");
    }

    #[test]
    fn a_file_goes_into_a_folder_that_exists_under_its_name() {
        let folder = tempfile::tempdir().unwrap();
        let (source, backup) = (folder.path().join("source"), folder.path().join("backup"));
        fs::write(&source, "a").unwrap();
        fs::create_dir(&backup).unwrap();
        let mut archive = Vec::new();
        pack(&source, Path::new("etc/hosts"), &mut archive).unwrap();
        unpack(archive.as_slice(), Path::new("etc/hosts"), &backup).unwrap();
        assert_eq!(fs::read_to_string(backup.join("hosts")).unwrap(), "a");
        unpack(archive.as_slice(), Path::new("etc/hosts"), &folder.path().join("new")).unwrap();
        assert_eq!(fs::read_to_string(folder.path().join("new")).unwrap(), "a");
    }

    #[test]
    fn a_colon_separates_pod_and_path() {
        let remote = |namespace, pod, path| Location::Remote { namespace, pod, path };
        assert_eq!(Location::parse("web:/etc/hosts").unwrap(), remote(None, "web", "/etc/hosts"));
        assert_eq!(Location::parse("shop/web:a").unwrap(), remote(Some("shop"), "web", "a"));
        assert_eq!(Location::parse("./a:b").unwrap(), Location::Local("./a:b"));
        for invalid in ["", "web:", "a/b/c:d"] {
            assert!(Location::parse(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn a_folder_arrives_under_its_new_name() {
        let folder = tempfile::tempdir().unwrap();
        let (source, destination) = (folder.path().join("site"), folder.path().join("copy"));
        fs::create_dir_all(source.join("css")).unwrap();
        fs::write(source.join("css/a.css"), "a").unwrap();
        std::os::unix::fs::symlink("/etc/passwd", source.join("link")).unwrap();
        let mut archive = Vec::new();
        pack(&source, Path::new("srv"), &mut archive).unwrap();
        let skipped = unpack(archive.as_slice(), Path::new("srv"), &destination).unwrap();
        assert_eq!(fs::read_to_string(destination.join("css/a.css")).unwrap(), "a");
        assert_eq!(skipped, [r#""srv/link": not a regular file or directory inside the destination"#]);
        assert!(unpack(archive.as_slice(), Path::new("other"), &destination).is_err());
    }

    #[test]
    fn damaged_archives_write_nothing_outside_the_destination() {
        let samples = [tar_entries::tests::archive(&[("srv/a/b", "text"), ("srv/c", "")])];
        let folder = tempfile::tempdir().unwrap();
        let destination = folder.path().join("copy");
        fs::create_dir(&destination).unwrap();
        fuzzing::fuzz(&samples, &["../", "/", "srv/../", "1", "2", "5"], |bytes| {
            let unpacked = unpack(tar_entries::tests::with_checksums(bytes).as_slice(), Path::new("srv"), &destination);
            assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
            unpacked.is_ok()
        });
    }
}
