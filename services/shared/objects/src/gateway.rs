//! Names of the built-in gateway, and the report that it leaves on routes and Ingresses.

use proto::k8s::meta::v1::ObjectMeta;
use serde::{Deserialize, Serialize};

pub const GROUP: &str = "gateway.networking.k8s.io";
pub const API_VERSION: &str = "gateway.networking.k8s.io/v1";
/// The controller name in GatewayClasses, IngressClasses and route statuses.
pub const CONTROLLER: &str = "forestay.dev/gateway";
/// The user that the controller acts as.
pub const CONTROLLER_USER: &str = "system:serviceaccount:kube-system:gateway-controller";
/// The field manager of the controller's writes.
pub const FIELD_MANAGER: &str = "forestay-gateway";
/// The name of the built-in GatewayClass and IngressClass.
pub const CLASS: &str = "forestay";

/// The namespace of the Gateway that all namespaces share.
pub const SHARED_NAMESPACE: &str = "kube-system";
pub const SHARED_NAME: &str = "forestay";
pub const HTTP_LISTENER: &str = "http";
pub const HTTPS_LISTENER: &str = "https";

/// On Ingresses and on routes of the shared Gateway: a [`Report`] in JSON, written by the controller.
pub const REPORT_ANNOTATION: &str = "forestay.dev/gateway-status";
/// On a route of the shared Gateway: a Secret in its namespace to use instead of automatic certificates.
pub const TLS_SECRET_ANNOTATION: &str = "forestay.dev/tls-secret";
/// On a route of the shared Gateway: "true" redirects HTTP to HTTPS once all its host names have certificates.
pub const HTTPS_REDIRECT_ANNOTATION: &str = "forestay.dev/https-redirect";
/// On a Gateway's Service: "true" applies NetworkPolicies to its connections to backends.
pub const POLICIES_ANNOTATION: &str = "forestay.dev/enforce-network-policies";
/// NetworkPolicies see the gateway as a pod with this label in [`SHARED_NAMESPACE`].
pub const POD_LABEL: (&str, &str) = ("app.kubernetes.io/name", "forestay-gateway");
/// On the built-in GatewayClass: comma-separated `EXTERNAL:LISTENER` pairs of forwarded ports.
pub const EXTERNAL_PORTS_ANNOTATION: &str = "forestay.dev/external-ports";
/// On a Namespace: comma-separated host names that are reserved for it on the shared Gateway.
pub const HOSTS_ANNOTATION: &str = "forestay.dev/gateway-hosts";

/// What the users of a route or Ingress need to know, without access to the shared Gateway. They can also edit it, so it
/// grants nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Report {
    pub observed_generation: i64,
    /// Whether the Gateway has an address and a running proxy.
    pub programmed: bool,
    pub addresses: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http_port: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub https_port: Option<u16>,
    /// The host names that are served.
    pub hosts: Vec<HostReport>,
    /// Why some or all requests are not served.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<String>,
    /// Settings that are ignored.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A host name and its certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct HostReport {
    pub name: String,
    pub certificate: CertificateState,
    /// `local`, the URL of an ACME directory, or `secret/NAME`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub issuer: String,
    /// RFC 3339.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub expires: String,
    /// Why the certificate is missing, or was not renewed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub error: String,
    /// RFC 3339.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub next_attempt: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub enum CertificateState {
    /// The Gateway presents a certificate, which may have expired.
    Ready,
    Pending,
    Failed,
    /// The host uses only HTTP, or TLS passthrough, or the certificate of a listener.
    #[default]
    #[serde(other)]
    Unmanaged,
}

impl Report {
    /// Returns the report on an object, if it has a valid one.
    pub fn of(meta: &ObjectMeta) -> Option<Self> {
        serde_json::from_str(meta.annotations.get(REPORT_ANNOTATION)?).ok()
    }
}
