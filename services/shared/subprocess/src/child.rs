//! The child's side: applies the limits, reads one request and writes its reply.

use std::{
    env, fs,
    io::{self, ErrorKind, Read as _, Write as _},
    os::{fd::AsFd as _, unix::net::UnixStream},
    thread,
    time::Duration,
};

use nix::sys::prctl;

use crate::{
    allocator::{self, OUT_OF_MEMORY, exit},
    budget::field_bytes,
};

pub const MEMORY_VARIABLE: &str = "FORESTAY_INTERNAL_JOB_BYTES";
const WATCH_INTERVAL: Duration = Duration::from_millis(50);

/// Runs `work` and exits if this process was started for a job with this command. `work` returns the reply's code and body.
pub fn exit_if_asked(command: &str, work: impl AsyncFnOnce(Vec<u8>) -> (u16, Vec<u8>)) {
    if env::args_os().nth(1).is_some_and(|first| first == command)
        && let Some(memory_bytes) = env::var(MEMORY_VARIABLE).ok().and_then(|text| text.parse().ok())
    {
        let result = run(memory_bytes, work).inspect_err(|error| eprintln!("{command} failed: {error}"));
        exit(result.is_err().into());
    }
}

fn run(memory_bytes: usize, work: impl AsyncFnOnce(Vec<u8>) -> (u16, Vec<u8>)) -> io::Result<()> {
    prctl::set_name(c"forestay-job")?;
    // The master's unit protects it from the OOM killer, and a child must not inherit that.
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
    // Input that crashes every child must not fill the disk with core dumps.
    prctl::set_dumpable(false)?;
    allocator::set_limit(memory_bytes.saturating_sub(resident_bytes()));
    let (mut parent, mut length) = (UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?), [0; 8]);
    parent.read_exact(&mut length)?;
    let mut request = vec![0; u64::from_be_bytes(length) as usize];
    parent.read_exact(&mut request)?;
    let watched = parent.try_clone()?;
    watched.set_read_timeout(Some(WATCH_INTERVAL))?;
    thread::Builder::new().spawn(move || watch(watched, memory_bytes))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (code, body) = runtime.block_on(work(request));
    parent.write_all(&code.to_be_bytes())?;
    parent.write_all(&(body.len() as u64).to_be_bytes())?;
    parent.write_all(&body)
}

/// The socket closes when the parent dies, and also when it executes a new build, which `PR_SET_PDEATHSIG` would miss.
/// Resident memory includes what the allocator does not count: fragmentation and stacks.
fn watch(mut parent: UnixStream, memory_bytes: usize) {
    while parent.read(&mut [0]).is_err_and(|it| matches!(it.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)) {
        if resident_bytes() > memory_bytes {
            exit(OUT_OF_MEMORY);
        }
    }
    exit(1);
}

/// Excludes the binary's pages, which the parent shares.
fn resident_bytes() -> usize {
    field_bytes(&fs::read_to_string("/proc/self/status").unwrap_or_default(), "RssAnon:").unwrap_or_default()
}
