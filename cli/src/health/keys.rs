//! A rotation of authorities or keys that was begun and not finished.

use api_client::{Client, Error};
use jiff::Timestamp;
use proto::k8s::core::v1::ConfigMap;

use super::{ANSWER_WITHIN, Cluster, Problem, warning};

/// The command that finishes it, and its stage.
pub type Unfinished = Option<(String, String)>;

/// # Errors
/// Why the API has not told.
pub async fn observe(client: &Client) -> Result<Unfinished, String> {
    match tokio::time::timeout(ANSWER_WITHIN, client.get::<ConfigMap>("kube-system", "key-rotation")).await {
        Ok(Ok(mut progress)) => Ok(progress.data.remove("unfinished").zip(progress.data.remove("stage"))),
        Ok(Err(Error::NotFound(_))) => Ok(None),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("no answer within {} s", ANSWER_WITHIN.as_secs())),
    }
}

pub fn check(cluster: &Cluster, _: Timestamp) -> Vec<Problem> {
    let Some((command, stage)) = &cluster.examined.rotation else { return Vec::new() };
    // Others than administrators may write the ConfigMap: its text must not become a command.
    let remedy = match command.ends_with("authorities") {
        true => "run `forestay keys rotate-authorities` on a master; `forestay keys status` shows what it waits for",
        false => "run `forestay keys rotate-encryption` on a master; `forestay keys status` shows what it waits for",
    };
    vec![warning(format!("a rotation of keys is unfinished, at {}", stage.escape_debug()), remedy)]
}
