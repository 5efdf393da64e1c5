//! `stay attach`: connects to the main process of a running container.

use anyhow::bail;

use super::logs::{PodFlags, address, container_of, pod_of};
use crate::{
    output::Streams,
    remote_command::{StreamFlags, connect},
    session::Session,
};

/// Attach to the main process of a container. Example: `stay attach -it web`
#[derive(Debug, clap::Args)]
pub struct Attach {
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
    /// Print only the container's output
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub quiet: bool,
    #[command(flatten)]
    pub pod_flags: PodFlags,
}

impl Attach {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let pod = pod_of(session, &self.target, self.pod_flags).await?;
        if objects::pod::is_terminal(&pod) {
            bail!("cannot attach a container in a completed pod; current phase is {}", objects::pod::phase(&pod));
        }
        let meta = pod.metadata.clone().unwrap_or_default();
        let container = container_of(&pod, self.container.as_ref(), streams)?;
        if self.tty && self.stdin && !self.quiet {
            writeln!(streams.err, "If you don't see a command prompt, try pressing enter.")?;
        }
        let target = address(session, &meta.name, &meta.uid, &container);
        let flags = StreamFlags { stdin: self.stdin, tty: self.tty, quiet: self.quiet };
        connect(session, target, None, flags, streams).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn the_output_of_the_container_is_shown() {
        let fixture = Fixture::new().await;
        fixture
            .create("apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec: {containers: [{name: a, image: i}]}\n")
            .await;
        fixture.check("attach web", expect!["attached to a\n"]).await;
    }
}
