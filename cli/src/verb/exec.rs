//! `stay exec`: runs a command in a container, with a terminal if requested.

use anyhow::bail;

use super::logs::{PodFlags, address, container_of, pod_of};
use crate::{
    output::Streams,
    remote_command::{StreamFlags, connect},
    session::Session,
};

/// Run a command in a container. Example: `stay exec -it web -- sh`
#[derive(Debug, clap::Args)]
pub struct Exec {
    /// Pod name, or the TYPE/NAME of a resource that selects pods
    #[arg(value_name = "POD | TYPE/NAME")]
    pub target: String,
    /// Container name
    #[arg(short, long)]
    pub container: Option<String>,
    /// Pass standard input to the container
    #[arg(short = 'i', long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub stdin: bool,
    /// Treat standard input as a TTY
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub tty: bool,
    /// Print only the output of the remote command
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub quiet: bool,
    #[command(flatten)]
    pub pod_flags: PodFlags,
    /// Command to run and its arguments, specified after --
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

impl Exec {
    /// Returns the exit code of the remote command.
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<u8> {
        let pod = pod_of(session, &self.target, self.pod_flags).await?;
        let meta = pod.metadata.clone().unwrap_or_default();
        if objects::pod::is_terminal(&pod) {
            bail!("cannot exec into a container in a completed pod; current phase is {}", objects::pod::phase(&pod));
        }
        let container = container_of(&pod, self.container.as_ref(), streams)?;
        let target = address(session, &meta.name, &meta.uid, &container);
        let flags = StreamFlags { stdin: self.stdin, tty: self.tty, quiet: self.quiet };
        match connect(session, target, Some(self.command), flags, streams).await? {
            Some(0) => Ok(0),
            Some(code) => {
                if !self.quiet {
                    writeln!(streams.err, "command terminated with exit code {code}")?;
                }
                // Exit codes fit into a byte; anything else is still a failure.
                Ok(u8::try_from(code).unwrap_or(1))
            }
            None => bail!("the connection to the container closed before the command finished"),
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn a_command_runs_and_its_exit_code_is_passed_on() {
        let fixture = Fixture::new().await;
        fixture
            .create("apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec: {containers: [{name: a, image: i}, {name: b, image: i}]}\n")
            .await;
        fixture
            .check(
                "exec web -c b -- echo hello",
                expect![[r#"
            echo hello in b
            stderr: done
        "#]],
            )
            .await;
        fixture
            .check(
                "exec pod/web -- exit 7",
                expect![[r#"
            exit 7 in a
            stderr: Defaulted container "a" out of: a, b
            stderr: done
            stderr: command terminated with exit code 7
            exit code 7
        "#]],
            )
            .await;
        fixture
            .check(
                "exec nope -- sh",
                expect![[r#"
            stderr: Error from server (NotFound): pods "nope" not found
            exit code 1
        "#]],
            )
            .await;
    }
}
