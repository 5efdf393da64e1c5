//! Commands that run once: each builds the options of a feature from its flags, and returns the text to print.

pub mod keys;
pub mod revocations;
pub mod settings;
pub mod signing_keys;
pub mod token;

use anyhow::{Result, ensure};
use forestay_config::{command_flags::WithSettings, settings::Settings};
use forestay_migration::{ExportFlags, ImportFlags};

/// # Errors
/// Returns an error if a flag conflicts with the import, or the import fails.
pub async fn import(WithSettings { settings, flags }: WithSettings<ImportFlags>) -> Result<String> {
    ensure!(
        !settings.keys.secrets_encryption
            && settings.keys.cluster_ca_file.is_none()
            && settings.keys.store_ca_file.is_none(),
        "an import keeps the cluster's existing keys: after the import, pass --secrets-encryption to `forestay master`, or pass new CAs to `forestay keys rotate-authorities`"
    );
    let providers = settings.requests.encryption_provider_config.clone();
    forestay_migration::import(settings, flags, providers).await
}

/// # Errors
/// Returns an error if the cluster's flags cannot be read, or the export fails.
pub async fn export(WithSettings { mut settings, flags }: WithSettings<ExportFlags>) -> Result<String> {
    settings.load_cluster_flags()?;
    let providers = settings.requests.encryption_provider_config.clone();
    forestay_migration::export(&settings.backup_options(), flags, providers, || kube_apiserver_flags(&settings)).await
}

fn kube_apiserver_flags(settings: &Settings) -> Result<Vec<String>> {
    let options = settings.authentication.options(&settings.cluster_domain, "")?;
    let mut flags = vec![format!("--service-cluster-ip-range={}", settings.service_cidr)];
    flags.extend(settings.cluster_flags().into_iter().filter(|flag| flag.starts_with("--service-node-port-range=")));
    flags.extend(options.issuers.iter().map(|issuer| format!("--service-account-issuer={issuer}")));
    flags.push(format!("--api-audiences={}", options.audiences.join(",")));
    Ok(flags)
}
