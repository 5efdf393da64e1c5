//! Records a `SystemOOM` Event when the kernel kills a process because the whole machine is out of memory.

use std::{
    convert::Infallible,
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    os::unix::fs::OpenOptionsExt,
    time::Duration,
};

use nix::fcntl::OFlag;
use process_runtime::{shutdown::Shutdown, tick};
use proto::k8s::core::v1::Node;
use tracing::info;

use crate::events::Events;

/// The kernel rejects a read that cannot hold a whole record.
const RECORD_BYTES_MAX: usize = 8192;
const RECORDS_PER_TICK_MAX: usize = 16384;

/// Reads new records at each tick until shutdown. Waiting for them would let every kernel message wake an idle node.
pub async fn run(node: Node, events: Events, interval: Duration, shutdown: Shutdown) {
    tokio::select! {
        () = shutdown.triggered() => {}
        outcome = follow(&node, &events, interval) => {
            let Err(error) = outcome;
            info!(%error, "cannot read /dev/kmsg: this node will not record SystemOOM events");
        }
    }
}

async fn follow(node: &Node, events: &Events, interval: Duration) -> io::Result<Infallible> {
    // trusted: provided by the kernel
    let mut log = File::options().read(true).custom_flags(OFlag::O_NONBLOCK.bits()).open("/dev/kmsg")?;
    log.seek(SeekFrom::End(0))?;
    loop {
        tick::sleep(interval).await;
        for message in new_kills(&mut log)? {
            events.node_warning(node, "SystemOOM", &message);
        }
    }
}

/// Each read returns one record.
fn new_kills(mut log: impl Read) -> io::Result<Vec<String>> {
    let (mut record, mut messages) = ([0; RECORD_BYTES_MAX], Vec::new());
    for _ in 0..RECORDS_PER_TICK_MAX {
        match log.read(&mut record) {
            Ok(0) => break,
            Ok(length) => messages.extend(event_message(&String::from_utf8_lossy(&record[..length]))),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            // Unread records were overwritten.
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
            Err(error) => return Err(error),
        }
    }
    Ok(messages)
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

    #[test]
    fn kill_is_found_behind_other_records() {
        let log = b"6,1,7,-;link up".as_slice().chain(b"6,2,7,-;oom-kill:global_oom,task=db,pid=4,uid=0".as_slice());
        assert_eq!(new_kills(log).unwrap().len(), 1);
    }
}
