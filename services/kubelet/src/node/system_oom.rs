//! Records a `SystemOOM` Event when the kernel kills a process because the whole machine is out of memory.

use std::{
    convert::Infallible,
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    os::unix::fs::OpenOptionsExt,
};

use nix::fcntl::OFlag;
use process_runtime::shutdown::Shutdown;
use proto::k8s::core::v1::Node;
use tokio::io::{Interest, unix::AsyncFd};
use tracing::info;

use crate::events::Events;

/// The kernel rejects a read that cannot hold a whole record.
const RECORD_BYTES_MAX: usize = 8192;

/// Follows the kernel log until shutdown.
pub async fn run(node: Node, events: Events, shutdown: Shutdown) {
    tokio::select! {
        () = shutdown.triggered() => {}
        outcome = follow(&node, &events) => {
            let Err(error) = outcome;
            info!(%error, "cannot read /dev/kmsg: this node will not record SystemOOM events");
        }
    }
}

async fn follow(node: &Node, events: &Events) -> io::Result<Infallible> {
    // trusted: provided by the kernel
    let mut log = File::options().read(true).custom_flags(OFlag::O_NONBLOCK.bits()).open("/dev/kmsg")?;
    log.seek(SeekFrom::End(0))?;
    #[allow(unsafe_code, reason = "the file keeps its descriptor until it is dropped")]
    let registered = unsafe { AsyncFd::register_with_interest(log, Interest::READABLE) };
    let log = registered?;
    let mut record = vec![0; RECORD_BYTES_MAX];
    loop {
        let read = log.async_io(Interest::READABLE, |mut file: &File| file.read(&mut record)).await;
        match read {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(length) => {
                if let Some(message) = event_message(&String::from_utf8_lossy(&record[..length])) {
                    events.node_warning(node, "SystemOOM", &message);
                }
            }
            // Unread records were overwritten.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
            Err(error) => return Err(error),
        }
    }
}

/// None for other records, including kills for the limit of a cgroup.
fn event_message(record: &str) -> Option<String> {
    let summary = record.split_once(';')?.1.strip_prefix("oom-kill:")?;
    let (scope, victim) = summary.split_once(",task=")?;
    let (name, ids) = victim.rsplit_once(",pid=")?;
    let (pid, _) = ids.split_once(',')?;
    (!scope.contains(",oom_memcg=")).then(|| format!("System OOM encountered, victim process: {name}, pid: {pid}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_machine_wide_kills_are_reported() {
        let kill = |scope: &str| {
            event_message(&format!("6,9,7,-;oom-kill:cpuset=/,{scope},task_memcg=/a,task=my db,pid=41,uid=0\n"))
        };
        assert_eq!(kill("global_oom").unwrap(), "System OOM encountered, victim process: my db, pid: 41");
        assert_eq!(kill("oom_memcg=/a"), None);
        assert_eq!(event_message("6,9,7,-;eth0: link up\n"), None);
    }
}
