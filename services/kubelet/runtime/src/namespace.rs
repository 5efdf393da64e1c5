//! The network namespace of a pod, and work in it.

use std::{fs::File, io, os::fd::AsFd, path::PathBuf};

use nix::sched::{CloneFlags, setns};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum NetworkNamespace {
    /// The sandbox has ended, or the runtime does not say it.
    #[default]
    Unknown,
    /// Work stays in the kubelet's own. The pods of hollow nodes have no other.
    Own,
    At(PathBuf),
}

impl NetworkNamespace {
    pub fn of_process(pid: u32) -> Self {
        Self::At(format!("/proc/{pid}/ns/net").into())
    }

    /// That of a real pod in the host's network.
    pub fn of_node() -> Self {
        Self::At("/proc/thread-self/ns/net".into())
    }

    /// # Errors
    /// It is none of a pod, or it is gone.
    pub fn open(&self) -> io::Result<File> {
        let Self::At(path) = self else { return Err(io::Error::other("the pod's network namespace is unknown")) };
        // trusted: provided by the kernel
        File::open(path)
            .map_err(|error| io::Error::new(error.kind(), format!("cannot open {}: {error}", path.display())))
    }

    /// Runs `work` in the namespace. Sockets that it opens stay there.
    ///
    /// # Errors
    /// The namespace is not known or gone, the kernel refuses, or `work` fails.
    pub async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
        let namespace = (*self != Self::Own).then(|| self.open()).transpose()?;
        let enter = move || {
            if let Some(namespace) = namespace {
                setns(namespace.as_fd(), CloneFlags::CLONE_NEWNET).map_err(io::Error::from)?;
            }
            work()
        };
        // A new thread: one that has changed its namespace must not run other tasks.
        let (sender, receiver) = tokio::sync::oneshot::channel();
        std::thread::Builder::new().name("pod network".to_owned()).spawn(move || {
            let _ = sender.send(enter());
        })?;
        receiver.await.unwrap_or_else(|_| Err(io::Error::other("the thread in the pod's network namespace panicked")))
    }
}
