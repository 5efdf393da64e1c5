//! The container runtime of pods that name a RuntimeClass.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use proto::k8s::{core::v1::Pod, node::v1::RuntimeClass};

use super::PodExecutor;
use crate::pod::snapshot::spec;

/// Handlers by the names of their classes, for when the API does not answer.
#[derive(Debug, Default)]
pub struct KnownHandlers(Mutex<BTreeMap<String, String>>);

impl PodExecutor {
    /// The runtime's name for what the pod's class asks for; empty: the default.
    ///
    /// # Errors
    /// There is no such class.
    pub(super) async fn runtime_handler(&self, pod: &Pod) -> Result<String, String> {
        let name = spec(pod).runtime_class_name.as_deref().unwrap_or_default();
        if name.is_empty() || self.volumes.is_none() {
            return Ok(String::new());
        }
        let known = &self.runtime_handlers.0;
        match self.client.get::<RuntimeClass>("", name).await {
            Ok(class) => {
                known.lock().insert(name.to_owned(), class.handler.clone());
                Ok(class.handler)
            }
            Err(error) => {
                let handler = known.lock().get(name).cloned().filter(|_| !error.is_not_found());
                handler.ok_or_else(|| format!("failed to get sandbox runtime: {error}"))
            }
        }
    }
}
