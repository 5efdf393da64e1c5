//! Metrics of KMS plugins, with the names and labels of kube-apiserver.

use std::time::{Duration, SystemTime};

use prometheus::{Encoder, HistogramVec, IntCounterVec, IntGaugeVec, Registry, TextEncoder};
use sha2::{Digest, Sha256};
use tonic::Code;

use crate::metrics::{counters, gauges, histograms};

pub(super) struct EncryptionMetrics {
    registry: Registry,
    durations: HistogramVec,
    used_keys: IntCounterVec,
    named_keys: IntGaugeVec,
    invalid_key_ids: IntCounterVec,
    sources: IntGaugeVec,
}

impl Default for EncryptionMetrics {
    fn default() -> Self {
        let registry = Registry::new();
        let name = |name: &str| format!("apiserver_envelope_encryption_{name}");
        // From 0.1 ms to a minute.
        let durations: Vec<f64> = (0..20).map(|power| 0.0001 * f64::from(1 << power)).collect();
        let by_key = ["transformation_type", "provider_name", "key_id_hash", "apiserver_id_hash"];
        Self {
            durations: histograms(
                &registry,
                &name("kms_operations_latency_seconds"),
                "Latency of calls to KMS plugins.",
                &["provider_name", "method_name", "grpc_status_code"],
                &durations,
            ),
            used_keys: counters(
                &registry,
                &name("key_id_hash_total"),
                "Number of values encrypted and decrypted, by KMS key.",
                &by_key,
            ),
            named_keys: gauges(
                &registry,
                &name("key_id_hash_status_last_timestamp_seconds"),
                "Time at which a KMS plugin last reported this key.",
                &by_key[1..],
            ),
            invalid_key_ids: counters(
                &registry,
                &name("invalid_key_id_from_status_total"),
                "Number of times a KMS plugin reported an invalid key ID.",
                &["provider_name", "error"],
            ),
            sources: gauges(
                &registry,
                &name("dek_source_cache_size"),
                "Number of cached keys decrypted by a KMS plugin.",
                &["provider_name"],
            ),
            registry,
        }
    }
}

impl EncryptionMetrics {
    pub fn called(&self, plugin: &str, method: &str, code: Code, duration: Duration) {
        let (method, code) = (format!("/v2.KeyManagementService/{method}"), format!("{code:?}"));
        self.durations.with_label_values(&[plugin, &method, &code]).observe(duration.as_secs_f64());
    }

    /// `transformation`: "to_storage" or "from_storage".
    pub fn used_key(&self, transformation: &str, plugin: &str, key_id: &str) {
        self.used_keys.with_label_values(&[transformation, plugin, &hash(key_id), ""]).inc();
    }

    pub fn named_key(&self, plugin: &str, key_id: &str) {
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        self.named_keys.with_label_values(&[plugin, &hash(key_id), ""]).set(i64::try_from(now).unwrap_or(i64::MAX));
    }

    pub fn invalid_key_id(&self, plugin: &str, is_empty: bool) {
        self.invalid_key_ids.with_label_values(&[plugin, if is_empty { "empty" } else { "too_long" }]).inc();
    }

    pub fn kept_sources(&self, plugin: &str, count: usize) {
        self.sources.with_label_values(&[plugin]).set(i64::try_from(count).unwrap_or(i64::MAX));
    }

    pub fn text(&self) -> String {
        let mut text = Vec::new();
        // Encoding fails only for metric families without metrics.
        let _ = TextEncoder::new().encode(&self.registry.gather(), &mut text);
        String::from_utf8_lossy(&text).into_owned()
    }
}

/// Key ids may say more than dashboards should show.
fn hash(key_id: &str) -> String {
    let hex = hex::encode(Sha256::digest(key_id));
    format!("sha256:{hex}")
}
