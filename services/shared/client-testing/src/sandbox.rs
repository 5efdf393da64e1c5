//! [`Sandbox`]: a cluster of its own for a test.

use std::{
    ffi::OsStr,
    io::{self, BufRead, BufReader},
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};

use api_client::{Client, Config};

/// It waits for the end of its input, so the cluster ends with this program even if that is killed.
const COMMAND: [&str; 3] = ["sh", "-c", r#"printf "%s\n" "$KUBECONFIG"; exec cat"#];

/// Runs `forestay sandbox`. Dropping it ends the cluster, and waits until its files are gone.
#[derive(Debug)]
pub struct Sandbox {
    process: Child,
    kubeconfig: PathBuf,
    program: PathBuf,
}

impl Sandbox {
    /// Starts `$FORESTAY_PROGRAM`, or else the `forestay` in `PATH`, with one fake node. Blocks until the cluster is ready.
    ///
    /// # Errors
    /// The program is missing, or has ended.
    pub fn start() -> io::Result<Self> {
        let program = std::env::var_os("FORESTAY_PROGRAM").filter(|program| !program.is_empty());
        Self::start_with(program.unwrap_or_else(|| "forestay".into()), 1)
    }

    /// As [`Sandbox::start`], with this program and number of fake nodes.
    ///
    /// # Errors
    /// The program is missing, or has ended.
    pub fn start_with(program: impl AsRef<Path>, nodes: u16) -> io::Result<Self> {
        let (mut command, name) = (Command::new(program.as_ref()), program.as_ref().display());
        command.args(["sandbox", &format!("--nodes={nodes}"), "--"]).args(COMMAND);
        let process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().map_err(|error| {
            io::Error::new(error.kind(), format!("cannot run {name}: {error}; install it, or set FORESTAY_PROGRAM"))
        })?;
        let (mut sandbox, mut line) =
            (Self { process, kubeconfig: PathBuf::new(), program: program.as_ref().to_owned() }, Vec::new());
        if let Some(output) = &mut sandbox.process.stdout {
            BufReader::new(output).read_until(b'\n', &mut line)?;
        }
        let Some(path) = line.strip_suffix(b"\n") else {
            let status = sandbox.process.wait()?;
            return Err(io::Error::other(format!(
                "{name} sandbox exited with {status}; see its standard error for details"
            )));
        };
        sandbox.kubeconfig = OsStr::from_bytes(path).into();
        Ok(sandbox)
    }

    /// The path of an administrator's kubeconfig.
    pub fn kubeconfig(&self) -> &Path {
        &self.kubeconfig
    }

    /// Skips time, in whole milliseconds. What is due happens soon after this returns.
    ///
    /// # Errors
    /// The cluster has ended, or would be too far ahead.
    pub fn advance(&self, by: Duration) -> io::Result<()> {
        let mut command = Command::new(&self.program);
        command.args(["sandbox", "advance", &format!("{}ms", by.as_millis())]);
        let output = command.env("KUBECONFIG", &self.kubeconfig).output()?;
        if output.status.success() {
            Ok(())
        } else {
            Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim()))
        }
    }

    /// An administrator's client.
    ///
    /// # Errors
    /// The cluster has ended, and its kubeconfig is gone.
    pub async fn client(&self) -> io::Result<Client> {
        let config = Config::from_kubeconfig(&self.kubeconfig).map_err(io::Error::other)?;
        Client::connect(&config).await.map_err(io::Error::other)
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        // It closes the input. There is nobody to tell of a failure.
        let _ = self.process.wait();
    }
}
