//! Follows the manifests of static pods: the files of a folder, or a single file.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use jiff::Timestamp;
use kubelet_host::{config_file, retry::Retry};
use process_runtime::{file_watch::FileWatch, shutdown::Shutdown};
use proto::{Kind, k8s::core::v1::Pod};
use tokio::sync::mpsc;
use tracing::{info, warn};

use super::{Change, StaticPods, manifest, name_of};

/// How often the files are read if inotify is unavailable.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
/// A file that changed a shorter time ago may not be complete.
const SETTLED_AFTER: Duration = Duration::from_millis(200);
/// Larger files are no manifests.
const BYTES_MAX: u64 = 1 << 20;

/// Tells a file from a later state of it: inode, size, and time of the last change.
type FileState = (u64, u64, i64, i64);

/// A file as it was last read.
#[derive(Debug)]
struct Read {
    state: FileState,
    /// That of the last state without mistakes.
    pod: Option<Pod>,
    /// A file with an error is read again at each scan, because I/O errors can be temporary.
    error: Option<String>,
}

/// The manifests of a node, as last read.
#[derive(Debug)]
pub struct ManifestFolder {
    path: PathBuf,
    node: String,
    files: BTreeMap<PathBuf, Read>,
    /// Names that several files give to their pods.
    duplicates: BTreeSet<String>,
    /// Whether the last read failed, or skipped a file that was still being written.
    is_incomplete: bool,
}

impl ManifestFolder {
    pub fn new(path: PathBuf, node: String) -> Self {
        Self { path, node, files: BTreeMap::new(), duplicates: BTreeSet::new(), is_incomplete: false }
    }

    /// Keeps `pods` up to date until `shutdown`, and sends the changes to their workers.
    pub async fn follow(mut self, pods: Arc<StaticPods>, changes: mpsc::UnboundedSender<Change>, shutdown: Shutdown) {
        let mut retry = Retry::new(SCAN_INTERVAL, SCAN_INTERVAL);
        let (mut known, mut watch) = (None, FileWatch::new(vec![self.path.clone()], SCAN_INTERVAL));
        loop {
            match self.read() {
                Ok(present) if known.as_ref() != Some(&present) => {
                    retry.reset();
                    for change in pods.replace(present.clone()) {
                        // The receiver lives as long as the kubelet.
                        let _ = changes.send(change);
                    }
                    known = Some(present);
                }
                Ok(_) => _ = retry.reset(),
                // The pods stay as they are.
                Err(error) if retry.should_log(&error) => {
                    warn!(path = %self.path.display(), %error, "cannot read static pod manifests, retrying");
                }
                Err(_) => {}
            }
            tokio::select! {
                () = shutdown.triggered() => return,
                () = watch.changed() => {}
                () = tokio::time::sleep(SCAN_INTERVAL / 2), if self.is_incomplete => {}
            }
        }
    }

    /// The pods of all manifests. A file with mistakes has the pod that it had before.
    fn read(&mut self) -> io::Result<Vec<Pod>> {
        let present = files(&self.path);
        self.is_incomplete = present.is_err();
        let present = present?;
        self.files.retain(|path, _| present.contains_key(path));
        for (path, state) in present {
            if self.files.get(&path).is_some_and(|read| read.state == state && read.error.is_none()) {
                continue;
            }
            if !is_settled(&path) {
                self.is_incomplete = true;
                continue;
            }
            let (before, logged) = self.files.remove(&path).map(|read| (read.pod, read.error)).unwrap_or_default();
            let read = self.read_file(&path);
            let error = read.as_ref().err().cloned();
            if let Some(error) = error.as_ref().filter(|_| error != logged) {
                let consequence =
                    if before.is_some() { "the existing pod was left unchanged" } else { "no pod was started" };
                warn!(error, "a static pod manifest is invalid: {consequence}");
            }
            self.files.insert(path, Read { state, pod: read.ok().or(before), error });
        }
        Ok(self.pods())
    }

    fn read_file(&self, path: &Path) -> Result<Pod, String> {
        let file = path.display().to_string();
        let size = fs::metadata(path).map_err(|error| format!("{file}: {error}"))?.len();
        if size > BYTES_MAX {
            return Err(format!("{file}: the manifest is {size} bytes, but the limit is {BYTES_MAX}"));
        }
        let text = config_file::read(path).map_err(|error| format!("{file}: {error}"))?;
        let read = manifest::read(&text, &file, &self.node, Timestamp::now())?;
        for warning in read.warnings {
            warn!(warning, "a field in a static pod manifest has no effect");
        }
        info!(pod = read.pod.meta().name, namespace = read.pod.meta().namespace, file, "loaded a static pod");
        Ok(read.pod)
    }

    /// One pod for each name and uid: the first file counts.
    fn pods(&mut self) -> Vec<Pod> {
        let (mut names, mut uids, mut pods) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        let mut duplicates = BTreeSet::new();
        for (path, pod) in self.files.iter().filter_map(|(path, read)| Some((path, read.pod.as_ref()?))) {
            let (namespace, name) = name_of(pod);
            if names.insert((namespace.to_owned(), name.to_owned())) && uids.insert(pod.meta().uid.clone()) {
                pods.push(pod.clone());
            } else {
                duplicates.insert(format!("{}: {namespace}/{name}", path.display()));
            }
        }
        for duplicate in duplicates.difference(&self.duplicates) {
            warn!(
                manifest = duplicate,
                "another manifest defines a pod with the same name or uid: ignoring this manifest"
            );
        }
        self.duplicates = duplicates;
        pods
    }
}

/// The files that are manifests. Folders in the folder are not, nor files whose name begins with a dot.
fn files(path: &Path) -> io::Result<BTreeMap<PathBuf, FileState>> {
    let state = |meta: &fs::Metadata| (meta.ino(), meta.len(), meta.ctime(), meta.ctime_nsec());
    let found = match fs::metadata(path) {
        Ok(found) => found,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
        Err(error) => return Err(error),
    };
    if found.is_file() {
        return Ok([(path.to_owned(), state(&found))].into());
    }
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(path)? {
        let path = entry?.path();
        let is_hidden = path.file_name().is_some_and(|name| name.to_string_lossy().starts_with('.'));
        // Links count as what they lead to. A file may be gone since the folder was read.
        if let Ok(meta) = fs::metadata(&path)
            && meta.is_file()
            && !is_hidden
        {
            files.insert(path, state(&meta));
        }
    }
    Ok(files)
}

fn is_settled(path: &Path) -> bool {
    let changed = fs::metadata(path).and_then(|meta| meta.modified()).unwrap_or(SystemTime::UNIX_EPOCH);
    // A time in the future says nothing.
    changed.elapsed().is_ok_and(|age| age >= SETTLED_AFTER) || changed.elapsed().is_err()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes a file that was changed a minute ago.
    fn write(path: &Path, text: &str) {
        fs::write(path, text).unwrap();
        let changed = SystemTime::now() - Duration::from_secs(60);
        fs::File::options().write(true).open(path).unwrap().set_modified(changed).unwrap();
    }

    fn manifest(name: &str, image: &str) -> String {
        format!(
            "{{apiVersion: v1, kind: Pod, metadata: {{name: {name}}}, spec: {{containers: [{{name: c, image: '{image}'}}]}}}}"
        )
    }

    fn images(folder: &mut ManifestFolder) -> Vec<String> {
        let image = |pod: &Pod| objects::pod::spec(pod).containers[0].image.clone();
        folder.read().unwrap().iter().map(image).collect()
    }

    #[test]
    fn mistakes_and_duplicates_leave_the_other_pods_alone() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("manifests");
        let mut folder = ManifestFolder::new(path.clone(), "n1".into());
        assert!(images(&mut folder).is_empty(), "there may be no folder yet");
        fs::create_dir_all(path.join("folder")).unwrap();
        write(&path.join("a.yaml"), &manifest("a", "a:1"));
        write(&path.join("b.json"), &manifest("b", "b:1"));
        write(&path.join("c"), &manifest("a", "c:1"));
        write(&path.join(".d"), &manifest("d", "d:1"));
        assert_eq!(images(&mut folder), ["a:1", "b:1"]);
        write(&path.join("a.yaml"), "apiVersion: v1\nkind: Pod\n");
        write(&path.join("b.json"), &manifest("b", "b:2"));
        assert_eq!(images(&mut folder), ["a:1", "b:2"]);
        fs::remove_file(path.join("a.yaml")).unwrap();
        assert_eq!(images(&mut folder), ["b:2", "c:1"]);
        // It may still be written.
        fs::write(path.join("e"), manifest("e", "e:1")).unwrap();
        assert_eq!(images(&mut folder).len(), 2);
    }
}
