//! The start of a proxy process, which gives up its privileges before it reads any input.

use std::{env, fs, process};

use anyhow::{Context, Result, bail};
use nix::{
    sys::prctl,
    unistd::{Gid, Uid, setgid, setgroups, setsid, setuid},
};
use proxy::gateways::FIRST_USER;

use crate::{
    cgroup,
    instance::{self, COMMAND},
};

/// The fallback in user namespaces that do not map the range of [`FIRST_USER`].
const NOBODY: u32 = 65534;

/// Runs the proxy and exits if this process was started as one. Call it before starting any thread.
pub fn exit_if_asked() {
    if env::args_os().nth(1).is_some_and(|command| command == COMMAND) {
        let result = run().inspect_err(|error| eprintln!("{error:#}"));
        process::exit(i32::from(result.is_err()));
    }
}

fn run() -> Result<()> {
    let (Ok(id), Ok(memory)) = (env::var(instance::ID_VARIABLE), env::var(instance::MEMORY_VARIABLE)) else {
        bail!("{COMMAND} is an internal command: nodes start it for each Gateway");
    };
    let memory_bytes_max = memory.parse().context("invalid memory limit")?;
    setsid().context("cannot start a session")?;
    prctl::set_name(c"gateway-proxy")?;
    instance::register(&id, memory_bytes_max).context("cannot register the proxy process")?;
    if let Err(error) = cgroup::enter(&id, memory_bytes_max) {
        eprintln!("warning: the kernel will not enforce the memory limit: cannot create a memory cgroup: {error}");
    }
    // The node's own protection from the OOM killer is inherited, and could disable the limit.
    if fs::read_to_string("/proc/self/oom_score_adj")?.trim() == "-1000" {
        fs::write("/proc/self/oom_score_adj", "-900")?;
    }
    drop_privileges().context("cannot switch to an unprivileged user")?;
    Ok(gateway_proxy::run(gateway_proxy::Options { memory_bytes_max, ..gateway_proxy::Options::default() })?)
}

fn drop_privileges() -> Result<()> {
    let own = FIRST_USER + process::id();
    env::set_current_dir("/")?;
    setgroups(&[])?;
    setgid(Gid::from_raw(own)).or_else(|_| setgid(Gid::from_raw(NOBODY)))?;
    setuid(Uid::from_raw(own)).or_else(|_| setuid(Uid::from_raw(NOBODY)))?;
    prctl::set_no_new_privs()?;
    // The memory holds private keys.
    Ok(prctl::set_dumpable(false)?)
}
