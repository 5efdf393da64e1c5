//! Flags of what every request passes: limits, admission, audit log, encryption of what is stored. Names and meanings are those of
//! kube-apiserver. The files are read on each master.

use std::{path::PathBuf, time::Duration};

use anyhow::{Result, ensure};
use apiserver::{
    HistoryOptions,
    audit::{AuditLog, AuditWebhookOptions, LogOptions, SinkOptions, TENANT_MIB_PER_HOUR},
};
use clap::Args;
use forestay_machine::path_flag::absolute;
use user_time::duration;

use crate::webhook_file;

const DENY_EXTERNAL_IPS: &str = "DenyServiceExternalIPs";
/// The one that can be turned on, then those that are always on and that hardening guides name for kube-apiserver.
pub const ADMISSION_PLUGINS: [&str; 5] =
    [DENY_EXTERNAL_IPS, "NamespaceLifecycle", "NodeRestriction", "PodSecurity", "ServiceAccount"];

#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Requests")]
pub struct RequestFlags {
    /// Maximum number of concurrent requests per API server, excluding long-running requests such as watches. Priority
    /// levels share the sum of this value and --max-mutating-requests-inflight
    #[arg(long, value_name = "N", default_value_t = 400)]
    pub max_requests_inflight: u32,

    /// Number of concurrent requests to allow in addition to --max-requests-inflight
    #[arg(long, value_name = "N", default_value_t = 200)]
    pub max_mutating_requests_inflight: u32,

    /// Admission plugins to enable. DenyServiceExternalIPs rejects new externalIPs in Services; the others are always
    /// enabled. Must be the same on all masters
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = ADMISSION_PLUGINS)]
    pub enable_admission_plugins: Vec<String>,

    /// Audit log file, with one event per line; use - for standard output [default: no audit log]
    #[arg(long, value_name = "PATH")]
    pub audit_log_path: Option<PathBuf>,

    /// Audit policy file [default: log metadata for all requests]
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub audit_policy_file: Option<PathBuf>,

    /// Number of days to keep rotated audit logs; 0 keeps them forever
    #[arg(long, value_name = "DAYS", default_value_t = 0)]
    pub audit_log_maxage: u32,

    /// Number of rotated audit logs to keep; 0 keeps them all until the disk is 80% full
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub audit_log_maxbackup: u32,

    /// Size in MiB at which the audit log is rotated
    #[arg(long, value_name = "MIB", default_value_t = 100)]
    pub audit_log_maxsize: u64,

    /// Hourly limit on audit events, in MiB, for each user and for the service accounts of each namespace. Further
    /// requests are rejected with 429; 0 means no limit
    #[arg(long, value_name = "MIB", default_value_t = TENANT_MIB_PER_HOUR)]
    pub audit_tenant_budget: u32,

    /// Kubeconfig file for a webhook that receives batches of audit events
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub audit_webhook_config_file: Option<PathBuf>,

    /// Delay before retrying a failed request to the audit webhook
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration::parse)]
    pub audit_webhook_initial_backoff: Duration,

    /// Maximum number of events buffered for the webhook; further events are dropped
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..))]
    pub audit_webhook_batch_buffer_size: usize,

    /// Maximum number of events per batch
    #[arg(long, value_name = "N", default_value_t = 400, value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..))]
    pub audit_webhook_batch_max_size: usize,

    /// Maximum time to wait before sending an incomplete batch
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = duration::parse)]
    pub audit_webhook_batch_max_wait: Duration,

    /// How long to keep changes in the history, such as 30d; 0s disables the history. Must be the same on all masters
    #[arg(long, value_name = "DURATION", default_value = "720h", value_parser = duration::parse)]
    pub history_retention: Duration,

    /// Maximum size of the history in MiB; the oldest changes are removed first. Must be the same on all masters
    #[arg(long, value_name = "MIB", default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub history_max_size: u16,

    /// Keep the values of Secrets in the history as long as Secrets are encrypted. Must be the same on all masters
    #[arg(long)]
    pub history_secret_values: bool,

    /// EncryptionConfiguration file, which selects the resources to encrypt and their keys. Must be the same on all
    /// masters
    #[arg(long, value_name = "PATH", value_parser = absolute())]
    pub encryption_provider_config: Option<PathBuf>,
}

impl RequestFlags {
    /// Checks the flags before anything starts.
    ///
    /// # Errors
    /// Where an API server could run no request.
    pub fn check(&self) -> Result<()> {
        ensure!(
            self.max_requests_inflight > 0 || self.max_mutating_requests_inflight > 0,
            "--max-requests-inflight and --max-mutating-requests-inflight are both 0, so no request could run: set at \
             least one of them to 1 or more"
        );
        ensure!(
            self.audit_policy_file.is_none()
                || self.audit_log_path.is_some()
                || self.audit_webhook_config_file.is_some(),
            "--audit-policy-file has no effect without --audit-log-path or --audit-webhook-config-file"
        );
        ensure!(
            self.audit_tenant_budget == TENANT_MIB_PER_HOUR
                || self.audit_log_path.is_some()
                || self.audit_webhook_config_file.is_some(),
            "--audit-tenant-budget has no effect without --audit-log-path or --audit-webhook-config-file"
        );
        Ok(())
    }

    pub fn history(&self) -> HistoryOptions {
        let (retention, bytes_max) = (self.history_retention, u64::from(self.history_max_size) << 20);
        HistoryOptions { retention, bytes_max, keeps_secret_values: self.history_secret_values }
    }

    pub fn denies_external_ips(&self) -> bool {
        self.enable_admission_plugins.iter().any(|name| name == DENY_EXTERNAL_IPS)
    }

    /// The same flags for another process on this machine, whose audit log has a name of its own.
    pub fn to_flags(&self, node: &str) -> Vec<String> {
        let mut flags = vec![
            format!("--max-requests-inflight={}", self.max_requests_inflight),
            format!("--max-mutating-requests-inflight={}", self.max_mutating_requests_inflight),
            format!("--audit-log-maxage={}", self.audit_log_maxage),
            format!("--audit-log-maxbackup={}", self.audit_log_maxbackup),
            format!("--audit-log-maxsize={}", self.audit_log_maxsize),
            format!("--history-retention={}s", self.history_retention.as_secs()),
            format!("--history-max-size={}", self.history_max_size),
        ];
        flags.extend(self.history_secret_values.then(|| "--history-secret-values".to_owned()));
        flags.extend(self.enable_admission_plugins.iter().map(|name| format!("--enable-admission-plugins={name}")));
        if self.audit_tenant_budget != TENANT_MIB_PER_HOUR {
            flags.push(format!("--audit-tenant-budget={}", self.audit_tenant_budget));
        }
        if self.audit_webhook_config_file.is_some() {
            flags.extend([
                format!("--audit-webhook-initial-backoff={}ms", self.audit_webhook_initial_backoff.as_millis()),
                format!("--audit-webhook-batch-buffer-size={}", self.audit_webhook_batch_buffer_size),
                format!("--audit-webhook-batch-max-size={}", self.audit_webhook_batch_max_size),
                format!("--audit-webhook-batch-max-wait={}ms", self.audit_webhook_batch_max_wait.as_millis()),
            ]);
        }
        let own_log = self.audit_log_path.as_ref().map(|path| match path.file_name().filter(|name| *name != "-") {
            Some(name) => path.with_file_name(format!("{node}-{}", name.to_string_lossy())),
            None => path.clone(),
        });
        let files = [
            ("--audit-log-path", &own_log),
            ("--audit-policy-file", &self.audit_policy_file),
            ("--audit-webhook-config-file", &self.audit_webhook_config_file),
            ("--encryption-provider-config", &self.encryption_provider_config),
        ];
        flags.extend(files.iter().filter_map(|(flag, path)| Some(format!("{flag}={}", path.as_ref()?.display()))));
        flags
    }

    /// Opens the audit log, if there is one, or a webhook for it.
    ///
    /// # Errors
    /// Where a file has a mistake, or the log cannot be written.
    pub fn audit_log(&self) -> Result<Option<AuditLog>> {
        let log = self.audit_log_path.clone().map(|path| LogOptions {
            path,
            age_days_max: self.audit_log_maxage,
            backups_max: self.audit_log_maxbackup,
            size_mib_max: self.audit_log_maxsize,
        });
        let webhook = self.audit_webhook_config_file.as_ref().map(|path| {
            anyhow::Ok(AuditWebhookOptions {
                server: webhook_file::read("--audit-webhook-config-file", path)?,
                initial_backoff: self.audit_webhook_initial_backoff,
                buffer_size: self.audit_webhook_batch_buffer_size,
                batch_max_size: self.audit_webhook_batch_max_size,
                batch_max_wait: self.audit_webhook_batch_max_wait,
            })
        });
        let sinks = SinkOptions { log, webhook: webhook.transpose()?, tenant_mib_per_hour: self.audit_tenant_budget };
        if sinks.log.is_none() && sinks.webhook.is_none() {
            return Ok(None);
        }
        AuditLog::open(self.audit_policy_file.as_deref(), sinks).map(Some)
    }

    /// # Errors
    /// Where [`Self::audit_log`] would refuse a file that it reads.
    pub fn check_audit_files(&self) -> Result<()> {
        if let Some(path) = &self.audit_webhook_config_file {
            webhook_file::read("--audit-webhook-config-file", path)?;
        }
        if self.audit_log_path.is_some() || self.audit_webhook_config_file.is_some() {
            AuditLog::open(self.audit_policy_file.as_deref(), SinkOptions::default())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::settings::tests::settings;

    #[test]
    fn masters_on_one_machine_have_audit_logs_of_their_own() {
        let flags = ["--audit-log-path=/var/log/audit.log", "--encryption-provider-config=/etc/keys.yaml"];
        let first = settings(&flags).requests.to_flags("m1");
        let expected = "--max-requests-inflight=400 --max-mutating-requests-inflight=200 --audit-log-maxage=0 \
                        --audit-log-maxbackup=0 --audit-log-maxsize=100 --history-retention=2592000s --history-max-size=64 \
                        --audit-log-path=/var/log/m1-audit.log --encryption-provider-config=/etc/keys.yaml";
        assert_eq!(first.join(" "), expected);
        let webhook = ["--audit-webhook-config-file=/etc/hook.yaml", "--audit-webhook-batch-max-wait=1s"];
        let again =
            settings(&settings(&webhook).requests.to_flags("m1").iter().map(String::as_str).collect::<Vec<_>>());
        assert_eq!(again.requests.audit_webhook_batch_max_wait, std::time::Duration::from_secs(1));
        let standard_output = settings(&["--audit-log-path=-"]).requests.to_flags("m1");
        assert!(standard_output.contains(&"--audit-log-path=-".to_owned()));
    }

    #[test]
    fn external_ips_are_denied_on_request_by_all_masters_of_a_machine() {
        assert!(!settings(&["--enable-admission-plugins=NodeRestriction"]).requests.denies_external_ips());
        let flags =
            settings(&["--enable-admission-plugins=NodeRestriction,DenyServiceExternalIPs"]).requests.to_flags("m1");
        assert!(settings(&flags.iter().map(String::as_str).collect::<Vec<_>>()).requests.denies_external_ips());
    }
}
