//! `stay set resources`.

use std::collections::BTreeMap;

use anyhow::{Context as _, bail};
use serde_json::Value;

use super::{SetFlags, containers_mut};
use crate::{output::Streams, session::Session};

/// Change container requests and limits. Example: `stay set resources deployment/web --limits=cpu=200m,memory=512Mi`
#[derive(Debug, clap::Args)]
pub struct Resources {
    /// Objects to update, as TYPE NAME... or TYPE/NAME...
    #[arg(value_name = "TYPE NAME | TYPE/NAME")]
    pub words: Vec<String>,
    /// Resource limits, such as cpu=200m,memory=512Mi
    #[arg(long, value_name = "RESOURCES")]
    pub limits: Option<String>,
    /// Resource requests, such as cpu=100m,memory=256Mi
    #[arg(long, value_name = "RESOURCES")]
    pub requests: Option<String>,
    /// Containers to change; * is a wildcard
    #[arg(short, long, default_value = "*")]
    pub containers: String,
    #[command(flatten)]
    pub flags: SetFlags,
}

impl Resources {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        if self.limits.is_none() && self.requests.is_none() {
            bail!("you must specify an update to requests or limits (in the form of --requests/--limits)");
        }
        let limits = quantities(self.limits.as_deref().unwrap_or_default())?;
        let requests = quantities(self.requests.as_deref().unwrap_or_default())?;
        let change = |spec: &mut Value| {
            let mut containers = containers_mut(spec, &self.containers).peekable();
            if containers.peek().is_none() {
                bail!("unable to find container named {}", self.containers);
            }
            for container in containers {
                for (field, quantities) in [("limits", &limits), ("requests", &requests)] {
                    for (name, quantity) in quantities {
                        container["resources"][field][name] = quantity.as_str().into();
                    }
                }
            }
            Ok(())
        };
        self.flags.change(&self.words, session, streams, "resource requirements updated", change).await
    }
}

/// Parses `cpu=100m,memory=256Mi`.
///
/// # Errors
/// Names the invalid part.
pub fn quantities(text: &str) -> anyhow::Result<BTreeMap<String, String>> {
    let parse = |part: &str| {
        let pair = part.split_once('=').filter(|(_, quantity)| !quantity.contains('='));
        let (name, quantity) =
            pair.with_context(|| format!("Invalid argument syntax {part}, expected <resource>=<value>"))?;
        let canonical = proto::quantity::canonical(quantity);
        let canonical = canonical
            .map_err(|_| anyhow::anyhow!("invalid quantity {quantity:?}: expected a value such as 500m or 2Gi"))?;
        Ok((name.to_owned(), canonical))
    };
    text.split(',').filter(|part| !part.is_empty()).map(parse).collect()
}
