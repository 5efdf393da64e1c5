//! Runs the system's storage tools.

use std::{
    env, io,
    os::unix::process::CommandExt,
    path::PathBuf,
    process::{Command, Stdio},
    thread,
    time::Duration,
};

pub fn find(name: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let mut directories: Vec<PathBuf> = env::split_paths(&path).collect();
    directories.extend(["/usr/sbin", "/sbin"].map(PathBuf::from));
    directories.into_iter().map(|directory| directory.join(name)).find(|file| file.is_file())
}

/// The tool gets its own process group, so that it finishes even if this process is interrupted.
pub fn command(name: &str) -> Command {
    let mut command = Command::new(find(name).unwrap_or_else(|| name.into()));
    command.env("LC_ALL", "C").stdin(Stdio::null()).process_group(0);
    command
}

/// Returns the trimmed standard output.
pub fn run(command: &mut Command) -> io::Result<String> {
    run_accepting(command, 0)
}

pub fn run_accepting(command: &mut Command, exit_code_max: i32) -> io::Result<String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(|error| failed(&format!("run {name}"), error))?;
    let [out, errors] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes).trim().to_owned());
    if output.status.code().is_some_and(|code| code <= exit_code_max) {
        return Ok(out);
    }
    let details = if errors.is_empty() { out } else { errors };
    Err(io::Error::other(format!("{name} failed ({}): {}", output.status, details.replace('\n', " "))))
}

/// Waits up to two seconds for brief users, such as udev or a child process that has not yet closed inherited files.
pub fn retry_while_busy<T>(attempt: impl Fn() -> io::Result<T>) -> io::Result<T> {
    for _ in 0..40 {
        match attempt() {
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy => thread::sleep(Duration::from_millis(50)),
            result => return result,
        }
    }
    attempt()
}

/// Adds the attempted action to an error, and keeps its kind.
pub fn failed(action: &str, error: impl Into<io::Error>) -> io::Error {
    let error: io::Error = error.into();
    io::Error::new(error.kind(), format!("cannot {action}: {error}"))
}
