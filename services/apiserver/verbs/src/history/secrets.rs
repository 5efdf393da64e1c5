//! Keeps the values of Secrets out of the history unless they are encrypted there, and warns of what that loses.

use apiserver_request::{Target, state::RequestState, status_error::Result, verbs::is_resource};
use apiserver_storage::keys;
use objects::annotation::LAST_APPLIED;
use proto::forestay::api::v1::Change;
use serde_json::Value;

use super::{difference::remove_annotations, writer::is_deployment_tool};
use crate::Api;

pub const NOT_KEPT: &str =
    "the values of Secrets are not kept unless the masters run with --secrets-encryption --history-secret-values";

/// Empties the values of a Secret's data and annotations, and notes that in `change`. Deployment tools copy the data into annotations.
pub fn withhold(change: &mut Change, parts: &mut [Value; 2]) {
    for part in parts {
        remove_annotations(part, &[LAST_APPLIED]);
        for (key, value) in part.get_mut("data").and_then(Value::as_object_mut).into_iter().flatten() {
            *value = "".into();
            change.withheld_keys.push(key.clone());
        }
        for (_, value) in part.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut).into_iter().flatten()
        {
            *value = "".into();
            change.withheld_annotations = true;
        }
    }
    change.withheld_keys.sort();
    change.withheld_keys.dedup();
}

impl Api {
    pub(super) fn keeps_secret_values(&self) -> bool {
        self.options.history.keeps_secret_values && self.objects.store().encrypts("", "secrets")
    }

    /// Warns if an undo could not restore the Secrets that deleting `target` removes. Other clients than deployment tools would only log it.
    pub(crate) async fn warn_of_lost_secrets(&self, state: &RequestState, target: &Target<'_>) -> Result<()> {
        if self.options.history.retention.is_zero()
            || !is_deployment_tool(state.author.program())
            || self.keeps_secret_values()
        {
            return Ok(());
        }
        let deletes_secrets = if is_resource(target.resource, "", "namespaces") {
            self.objects.count(&format!("{}secrets/{}/", keys::ROOT, target.name)).await? > 0
        } else {
            is_resource(target.resource, "", "secrets")
                && (target.name.is_empty()
                    || self.objects.get(&keys::object(target.resource, target.namespace, target.name)).await?.is_some())
        };
        if deletes_secrets {
            state.notes.warn(format!("`stay undo` cannot restore deleted Secrets: {NOT_KEPT}"));
        }
        Ok(())
    }
}
