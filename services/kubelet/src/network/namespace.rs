//! Work in the network namespace of another process.

use std::{fs::File, io, os::fd::AsFd};

use nix::sched::{CloneFlags, setns};

/// Runs `work` in the network namespace of a process; 0 stands for the kubelet's own. Sockets that it opens stay there.
///
/// # Errors
/// The process is gone, the kernel refuses, or `work` fails.
pub async fn run_in<T: Send + 'static>(
    pid: u32,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let enter = move || {
        if pid != 0 {
            let namespace = File::open(format!("/proc/{pid}/ns/net"))?;
            setns(namespace.as_fd(), CloneFlags::CLONE_NEWNET).map_err(io::Error::from)?;
        }
        work()
    };
    // A new thread: one that has changed its namespace must not run other tasks.
    let (sender, receiver) = tokio::sync::oneshot::channel();
    std::thread::Builder::new().name("pod network".to_owned()).spawn(move || {
        let _ = sender.send(enter());
    })?;
    receiver.await.unwrap_or_else(|_| Err(io::Error::other("the thread in the pod's network panicked")))
}
