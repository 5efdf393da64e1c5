//! `stay set serviceaccount`.

use anyhow::bail;
use serde_json::Value;

use super::SetFlags;
use crate::{output::Streams, session::Session};

/// Change the service account that pods use. Example: `stay set serviceaccount deployment/web reader`
#[derive(Debug, clap::Args)]
pub struct ServiceAccount {
    /// Objects to update, as TYPE NAME... or TYPE/NAME..., followed by the name of the service account
    #[arg(value_name = "TYPE NAME | TYPE/NAME | SERVICE_ACCOUNT")]
    pub words: Vec<String>,
    #[command(flatten)]
    pub flags: SetFlags,
}

impl ServiceAccount {
    pub async fn run(self, session: &Session, streams: &mut Streams<'_>) -> anyhow::Result<()> {
        let Some((account, resources)) = self.words.split_last() else { bail!("serviceaccount is required") };
        let change = |spec: &mut Value| {
            spec["serviceAccountName"] = account.as_str().into();
            // The older name of the same field.
            spec["serviceAccount"] = account.as_str().into();
            Ok(())
        };
        self.flags.change(resources, session, streams, "serviceaccount updated", change).await
    }
}
