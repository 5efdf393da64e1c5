//! The names of log files below `/var/log/pods` and `/var/log/containers`, and which of them are this kubelet's.

use std::{
    collections::HashMap,
    fs::{self, DirBuilder},
    io,
    os::unix::fs::{DirBuilderExt, symlink},
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use kubelet_host::path_name::FileName;
use objects::meta::derived_name;
use parking_lot::Mutex;

use super::rotated;
use crate::{ContainerSummary, PodKey};

/// The longest name of a file.
const NAME_BYTES_MAX: usize = 255;

/// The log files of one kubelet. Others on the machine may have theirs in the same folders.
#[derive(Clone, Debug)]
pub struct LogFolders {
    /// Has a link for each container, named by its id, to its log file. It is made first and removed last.
    index: PathBuf,
    /// The inverse of `index`: container ids by log file. It is loaded once, so only one instance and its clones may add links.
    owners: Arc<OnceLock<Mutex<HashMap<PathBuf, String>>>>,
}

impl LogFolders {
    pub fn new(kubelet_dir: &Path) -> Self {
        Self { index: kubelet_dir.join("pod-logs"), owners: Arc::default() }
    }

    fn owners(&self) -> &Mutex<HashMap<PathBuf, String>> {
        let load = || self.ids().into_iter().filter_map(|id| Some((self.path(&id)?, id))).collect();
        self.owners.get_or_init(|| Mutex::new(load()))
    }

    /// The ids of the containers that have a log file.
    pub fn ids(&self) -> Vec<String> {
        let entries = fs::read_dir(&self.index).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
    }

    /// The log file of a container.
    pub fn path(&self, id: &str) -> Option<PathBuf> {
        fs::read_link(self.index.join(id)).ok()
    }

    /// Makes the folder of a container's log file, and the link to it. Removes the file of an earlier container at that path.
    pub fn add(&self, id: &str, path: &Path) -> io::Result<()> {
        let is_at_path = |id: &str| fs::read_link(self.index.join(id)).is_ok_and(|known| known == path);
        if !is_at_path(id) {
            self.remove(id)?;
            let previous = self.owners().lock().get(path).cloned();
            if let Some(previous) = previous.filter(|other| is_at_path(other)) {
                self.remove(&previous)?;
            }
            fs::create_dir_all(&self.index)?;
            symlink(path, self.index.join(id))?;
            self.owners().lock().insert(path.to_owned(), id.to_owned());
        }
        let link = link_path(path, id).ok_or(io::ErrorKind::InvalidInput)?;
        for folder in [path.parent(), link.parent()].into_iter().flatten() {
            DirBuilder::new().recursive(true).mode(0o755).create(folder)?;
        }
        unless(io::ErrorKind::AlreadyExists, symlink(path, link))
    }

    /// Removes the files of a container, and its pod's folder with the last of them.
    pub fn remove(&self, id: &str) -> io::Result<()> {
        let entry = self.index.join(id);
        let Ok(path) = fs::read_link(&entry) else { return Ok(()) };
        // A name that is too long was never made.
        let remove =
            |file| unless(io::ErrorKind::InvalidFilename, unless(io::ErrorKind::NotFound, fs::remove_file(file)));
        link_path(&path, id).into_iter().chain([rotated(&path), path.clone()]).try_for_each(remove)?;
        for folder in path.ancestors().skip(1).take(2) {
            let _ = fs::remove_dir(folder);
        }
        fs::remove_file(entry)?;
        let mut owners = self.owners().lock();
        if owners.get(&path).is_some_and(|owner| owner == id) {
            owners.remove(&path);
        }
        Ok(())
    }

    /// # Errors
    /// A file cannot be removed.
    pub fn remove_all(&self) -> io::Result<()> {
        self.ids().iter().try_for_each(|id| self.remove(id))
    }
}

fn unless(harmless: io::ErrorKind, outcome: io::Result<()>) -> io::Result<()> {
    outcome.or_else(|error| if error.kind() == harmless { Ok(()) } else { Err(error) })
}

/// The name of a pod's log directory. A long pod name is truncated; the uid keeps the result unique. Pure.
pub fn pod_directory(pod: &PodKey) -> String {
    derived_name(&format!("{}_{}", pod.namespace, pod.name), &format!("_{}", pod.uid), NAME_BYTES_MAX)
}

/// Kubernetes' `BuildContainerLogsDirectory`. None for a sandbox. Pure.
pub fn log_path(pods_dir: &Path, summary: &ContainerSummary) -> Option<PathBuf> {
    let ContainerSummary { pod, container, attempt, .. } = summary;
    let (folder, container) = (pod_directory(pod), container.as_ref()?);
    let (folder, container) = (FileName::parse("pod", &folder).ok()?, FileName::container(container).ok()?);
    Some(pods_dir.join(folder).join(container).join(format!("{attempt}.log")))
}

/// The link to a log file, in `containers` beside the folder of pods: Kubernetes' `legacyLogSymlink`. Pure.
fn link_path(log: &Path, id: &str) -> Option<PathBuf> {
    let mut folders = log.ancestors().skip(1);
    let (container, pod) = (folders.next()?.file_name()?.to_str()?, folders.next()?.file_name()?.to_str()?);
    let (namespace, rest) = pod.split_once('_')?;
    let name = format!("{}_{namespace}_{container}-{id}", rest.split_once('_')?.0);
    let name = name.get(..NAME_BYTES_MAX - ".log".len()).unwrap_or(&name);
    Some(folders.next()?.with_file_name("containers").join(format!("{name}.log")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(pod: &str, container: &str) -> ContainerSummary {
        let pod = PodKey { namespace: "shop".into(), name: pod.into(), uid: "u-1".into() };
        let (container, ips, host_ports) = (Some(container.into()), Vec::new(), String::new());
        ContainerSummary { id: String::new(), pod, container, attempt: 2, running: true, ips, host_ports }
    }

    #[test]
    fn files_have_the_names_of_kubernetes() {
        let path = |pod, container| log_path(Path::new("/var/log/pods"), &summary(pod, container));
        let log = path("web", "main").unwrap();
        assert_eq!(log, Path::new("/var/log/pods/shop_web_u-1/main/2.log"));
        assert_eq!(link_path(&log, "ab").unwrap(), Path::new("/var/log/containers/web_shop_main-ab.log"));
        let long = "x".repeat(200);
        let link = link_path(&path(&long, "main").unwrap(), &"a".repeat(64)).unwrap();
        assert_eq!(link.file_name().unwrap().len(), NAME_BYTES_MAX);
        assert_eq!((path("../web", "main"), path("web", "..")), (None, None));
    }

    #[test]
    fn stale_entries_do_not_delete_a_new_log_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let pods = dir.path().join("pods");
        let log = log_path(&pods, &summary("web", "main")).unwrap();
        LogFolders::new(dir.path()).add("1", &log).unwrap();
        // A reboot can clear /var/log and keep the index.
        files::file_tree::remove(&pods).unwrap();
        let restarted = LogFolders::new(dir.path());
        let clone = restarted.clone();
        for (folders, stale, id) in [(&restarted, "1", "2"), (&clone, "2", "3"), (&restarted, "3", "4")] {
            folders.add(id, &log).unwrap();
            fs::write(&log, id).unwrap();
            folders.remove(stale).unwrap();
            assert_eq!(fs::read_to_string(&log).unwrap(), id);
        }
        restarted.remove("4").unwrap();
        assert!(restarted.owners().lock().is_empty());
    }

    #[test]
    fn a_kubelet_removes_its_own_files_only() {
        let dir = tempfile::tempdir().unwrap();
        let [own, other] = ["own", "other"].map(|name| LogFolders::new(&dir.path().join(name)));
        let path = |pod: &str| log_path(&dir.path().join("pods"), &summary(pod, "main")).unwrap();
        for (folders, id, pod) in [(&own, "1", "web"), (&other, "2", "db"), (&own, "3", "web")] {
            folders.add(id, &path(pod)).unwrap();
            assert!(!path(pod).exists(), "a new container begins a new file");
            fs::write(path(pod), id).unwrap();
            folders.add(id, &path(pod)).unwrap();
        }
        assert_eq!(own.ids(), ["3"]);
        assert_eq!(fs::read_to_string(dir.path().join("containers/web_shop_main-3.log")).unwrap(), "3");
        own.add("4", &path(&"x".repeat(253))).unwrap();
        own.remove_all().unwrap();
        let names = |folder: &str| -> Vec<_> {
            fs::read_dir(dir.path().join(folder)).unwrap().map(|entry| entry.unwrap().file_name()).collect()
        };
        assert_eq!(names("pods"), ["shop_db_u-1"]);
        assert_eq!(names("containers"), ["db_shop_main-2.log"]);
        assert!(own.ids().is_empty());
    }
}
