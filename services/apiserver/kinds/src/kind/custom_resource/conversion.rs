//! How a custom resource is converted between its versions.

use apiserver_request::Causes;
use proto::k8s::apiextensions::v1::{CustomResourceConversion, WebhookConversion};
use rustls::pki_types::{CertificateDer, pem::PemObject};

use super::super::webhook::{self, ServiceAddress};

const STRATEGIES: &[&str] = &["None", "Webhook"];

pub(super) fn validate(conversion: &CustomResourceConversion, causes: &mut Causes) {
    let field = "spec.conversion";
    causes.one_of(format!("{field}.strategy"), &conversion.strategy, STRATEGIES);
    let WebhookConversion { client_config, conversion_review_versions: versions } =
        conversion.webhook.clone().unwrap_or_default();
    if conversion.strategy != "Webhook" {
        let detail = "should not be set when strategy is not set to Webhook";
        if client_config.is_some() {
            causes.forbidden(format!("{field}.webhookClientConfig"), detail);
        }
        if !versions.is_empty() {
            causes.forbidden(format!("{field}.conversionReviewVersions"), detail);
        }
        return;
    }
    match &client_config {
        None => causes.required(format!("{field}.webhookClientConfig"), "required when strategy is set to Webhook"),
        Some(config) => {
            let service = config.service.as_ref().map(|service| ServiceAddress {
                namespace: &service.namespace,
                name: &service.name,
                path: service.path.as_deref(),
                port: service.port,
            });
            webhook::validate(config.url.as_deref(), service, &format!("{field}.webhookClientConfig"), causes);
        }
    }
    webhook::validate_versions(&versions, &format!("{field}.conversionReviewVersions"), "", causes);
}

/// The certificate authorities of an established definition may be replaced by usable ones only. A new definition may have a
/// placeholder, for an injector to fill. Follows `allowInvalidCABundle`.
pub(super) fn validate_bundle(
    new: Option<&CustomResourceConversion>,
    old: Option<&CustomResourceConversion>,
    causes: &mut Causes,
) {
    let is_usable = |conversion: Option<&CustomResourceConversion>| {
        let config = conversion.and_then(|conversion| conversion.webhook.as_ref()?.client_config.as_ref());
        let bundle = config.map_or(&[][..], |config| &config.ca_bundle);
        let is_certificate = |der: CertificateDer<'_>| x509_parser::parse_x509_certificate(&der).is_ok();
        bundle.is_empty() || CertificateDer::pem_slice_iter(bundle).flatten().any(is_certificate)
    };
    if is_usable(old) && !is_usable(new) {
        let detail = "unable to load root certificates: unable to parse bytes as PEM block";
        causes.inconsistent("spec.conversion.webhookClientConfig.caBundle", detail);
    }
}
