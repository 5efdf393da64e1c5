//! Runs one CNI plugin.

use std::{
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use kubelet_host::{duration::go_duration, process_group::ProcessGroup};
use serde_json::Value;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    process::Command,
};

const OUTPUT_BYTES_MAX: u64 = 1 << 20;
/// Of what a plugin prints, so much is quoted in an error.
const QUOTED_CHARS_MAX: usize = 1000;

pub(crate) fn find(folders: &[PathBuf], name: &str) -> Result<PathBuf, String> {
    let found = folders.iter().map(|folder| folder.join(name)).find(|path| path.is_file());
    found.ok_or_else(|| format!("failed to find plugin {name:?} in path {folders:?}: install it, or set --cni-bin-dir"))
}

/// Returns what the plugin prints; null for nothing.
pub(crate) async fn run(
    program: &Path,
    environment: &[(&str, &str)],
    request: &Value,
    limit: Duration,
) -> Result<Value, String> {
    let mut command = Command::new(program);
    command.envs(environment.iter().copied()).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut running =
        ProcessGroup::spawn(&mut command).map_err(|error| format!("cannot run {}: {error}", program.display()))?;
    let child = &mut running.0;
    let (stdin, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
    let write = async move {
        // A plugin need not read it.
        if let Some(mut stdin) = stdin {
            let _ = stdin.write_all(request.to_string().as_bytes()).await;
        }
    };
    let converse = async {
        let ((), output, errors) = tokio::join!(write, read(stdout), read(stderr));
        (child.wait().await, output, errors)
    };
    let late = |_| format!("killed: no response within {}", go_duration(limit));
    let (status, output, errors) = tokio::time::timeout(limit, converse).await.map_err(late)?;
    let status = status.map_err(|error| error.to_string())?;
    let quoted =
        |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().chars().take(QUOTED_CHARS_MAX).collect::<String>();
    match serde_json::from_slice::<Value>(&output) {
        Ok(answer) if status.success() => Ok(answer),
        Err(_) if status.success() && output.trim_ascii().is_empty() => Ok(Value::Null),
        Err(_) if status.success() => Err(format!("the output is not valid JSON: {:?}", quoted(&output))),
        Ok(error) if error["msg"].is_string() => {
            let parts = [&error["msg"], &error["details"]].into_iter().filter_map(Value::as_str);
            Err(quoted(parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join("; ").as_bytes()))
        }
        _ => Err(format!("{status}: {}", quoted(&[output, errors].concat()))),
    }
}

/// The beginning of a stream. The rest is read and dropped, so that the plugin can go on.
async fn read(stream: Option<impl AsyncRead + Unpin>) -> Vec<u8> {
    let mut bytes = Vec::new();
    if let Some(mut stream) = stream
        && (&mut stream).take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes).await.is_ok()
    {
        let _ = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The shell runs the command in the request.
    async fn answer(script: &str, limit: Duration) -> Result<Value, String> {
        run(Path::new("/bin/sh"), &[("SCRIPT", script)], &"$(eval $SCRIPT >&2)".into(), limit).await
    }

    #[tokio::test]
    async fn a_plugin_that_hangs_is_killed_and_one_that_fails_is_quoted() {
        assert_eq!(
            answer("sleep 1000", Duration::from_millis(50)).await.unwrap_err(),
            "killed: no response within 50ms"
        );
        let error = answer("echo out of order", Duration::from_secs(60)).await.unwrap_err();
        assert!(error.starts_with("exit status: 12") && error.contains("out of order"), "{error}");
    }
}
