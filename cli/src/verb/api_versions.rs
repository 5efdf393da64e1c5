//! `stay api-versions`: the groups and versions of the server.

use std::collections::BTreeSet;

use crate::{output::Streams, session::Session};

/// List the API versions that the server supports, as group/version
#[derive(Debug, clap::Args)]
pub struct ApiVersions {}

impl ApiVersions {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let resources = session.served().await?;
        let names: BTreeSet<String> =
            resources.iter().map(|found| format!("{}/{}", found.group, found.version)).collect();
        let mut names: Vec<&str> = names.iter().map(|name| name.trim_start_matches('/')).collect();
        names.sort_unstable();
        Ok(names.iter().try_for_each(|name| writeln!(streams.out, "{name}"))?)
    }
}
