//! `stay version`: client and server versions.

use serde_json::json;

use crate::{
    output::{self, Format, Streams},
    session::Session,
};

/// Show the client and server versions
#[derive(Debug, clap::Args)]
pub struct Version {
    /// Print only the client version; no server is needed
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    pub client: bool,
    /// Output format: yaml or json
    #[arg(short = 'o', long)]
    pub output: Option<Format>,
}

impl Version {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let client = format!("v{}", env!("CARGO_PKG_VERSION"));
        let server = if self.client { None } else { Some(session.client()?.version().await) };
        match &self.output {
            Some(format) => {
                let mut value = json!({"clientVersion": {"gitVersion": client}});
                if let Some(Ok(server)) = &server {
                    value["serverVersion"] =
                        json!({"gitVersion": server.git_version, "major": server.major, "minor": server.minor});
                }
                output::print_value(streams.out, format, &value)?;
            }
            None => {
                writeln!(streams.out, "Client Version: {client}")?;
                if let Some(Ok(server)) = &server {
                    writeln!(streams.out, "Server Version: {}", server.git_version)?;
                }
            }
        }
        server.transpose()?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use crate::verb::fixture::Fixture;

    #[tokio::test]
    async fn the_clients_version_needs_no_server() {
        let fixture = Fixture::new().await;
        fixture.check("version --client", expect!["Client Version: v0.5.0\n"]).await;
    }
}
