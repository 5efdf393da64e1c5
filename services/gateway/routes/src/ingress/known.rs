//! The known annotations of Ingress controllers, and the consequence of not applying each (design 0091).

use self::Class::{Harmless, HostRestriction, Restriction, Routing, Unknown};

pub const NGINX: &str = "nginx.ingress.kubernetes.io/";
pub const TRAEFIK: &str = "traefik.ingress.kubernetes.io/";
/// Parts of the annotation domains of Ingress controllers. Other annotations are not addressed to the gateway.
const CONTROLLER_DOMAINS: &str =
    "ingress. nginx. traefik. haproxy konghq. projectcontour. apisix. higress. zalando. ngrok. pomerium. kgateway.";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Ignoring the annotation gives no client more access.
    Harmless,
    /// Implemented. An invalid value closes the Ingress, because the annotation selects what clients can reach.
    Routing,
    /// Closes the Ingress unless it is applied or turned off. The text is the remedy.
    Restriction(&'static str),
    /// A restriction that also covers the other Ingresses of the same host.
    HostRestriction(&'static str),
    /// Closes the Ingress.
    Unknown,
}

const SNIPPET: &str = "replace the snippet with supported annotations or the filters of an HTTPRoute";

/// Names without their domain, since controllers share many. A final `*` matches any suffix, and the first match counts.
const TABLE: &[(Class, &str)] = &[
    (
        HostRestriction("verify client certificates with spec.tls.frontend of a Gateway"),
        "auth-tls-* client-ca router.tls.options",
    ),
    (HostRestriction(SNIPPET), "server-snippet"),
    (Restriction(SNIPPET), "configuration-snippet stream-snippet location-snippet* backend-config-snippet"),
    (
        Restriction("authenticate in the application, or route to an authenticating proxy such as oauth2-proxy"),
        "auth* basic-auth* enable-global-auth global-auth-* satisfy jwt-* oauth* oidc*",
    ),
    (
        Restriction(
            "list CIDRs in nginx.ingress.kubernetes.io/allowlist-source-range or denylist-source-range, on an Ingress without canary or ssl-passthrough",
        ),
        "allowlist* allow-list whitelist* denylist* deny-list blacklist* blocklist* block-cidrs inbound-cidrs",
    ),
    (
        Restriction("route to a web application firewall that runs in a pod"),
        "enable-modsecurity enable-owasp-* modsecurity-* lua-resty-waf* waf*",
    ),
    (
        Restriction("set nginx.ingress.kubernetes.io/backend-protocol to HTTPS or GRPCS, and proxy-ssl-verify to on"),
        "proxy-ssl-verify secure-verify-ca-secret",
    ),
    (Restriction("replace it with supported annotations or the filters of an HTTPRoute"), "router.middlewares plugins"),
    (
        Restriction("attach an HTTPRoute to a separate Gateway that only the intended clients can reach"),
        "router.entrypoints frontend-entry-points scheme",
    ),
    (Restriction("use pathType instead"), "router.pathmatcher"),
    (Routing, "rewrite-target permanent-redirect temporal-redirect cors-allow-origin"),
    // Implemented for ingress-nginx.
    (
        Harmless,
        "affinity app-root backend-protocol canary* client-body-buffer-size connection-proxy-header cors-* enable-cors \
         force-ssl-redirect from-to-www-redirect permanent-redirect-code proxy-body-size proxy-connect-timeout \
         proxy-read-timeout proxy-send-timeout proxy-ssl-* session-cookie-* ssl-passthrough ssl-redirect \
         temporal-redirect-code upstream-vhost use-regex x-forwarded-prefix",
    ),
    // The rest of ingress-nginx.
    (
        Harmless,
        "affinity-* custom-headers custom-http-errors default-backend disable-proxy-intercept-errors enable-access-log \
         enable-opentelemetry enable-rewrite-log fastcgi-* http2-push-preload limit-* load-balance mirror-* opentelemetry-* \
         preserve-trailing-slash proxy-buffer* proxy-busy-buffers-size proxy-cookie-* proxy-http-version \
         proxy-max-temp-file-size proxy-next-upstream* proxy-redirect-* proxy-request-buffering relative-redirects \
         server-alias service-upstream ssl-ciphers ssl-prefer-server-ciphers upstream-hash-by* use-port-in-redirects",
    ),
    // Traefik.
    (
        Harmless,
        "router.observability.* router.priority router.rulesyntax router.tls.certresolver router.tls.domains.* \
         service.nativelb service.nodeportlb service.passhostheader service.serversscheme service.sticky.*",
    ),
    // Tuning and status of other controllers.
    (
        Harmless,
        "backend-protocol-version backends balance-algorithm certificate-arn client-max-body-size forwarding-rule group.* \
         grpc-services healthcheck-* hsts* https-forwarding-rule https-redirect-status-code https-target-proxy keepalive \
         lb-method num-retries preserve-host protocol rate-limit-* response-timeout retry-on secure-backends server-tokens \
         ssl-cert ssl-redirect-code ssl-services strip-path success-codes tags target-proxy target-type timeout* url-map \
         websocket-routes websocket-services",
    ),
];

/// Returns the name without its domain, if the annotation belongs to an Ingress controller.
pub fn name(key: &str) -> Option<&str> {
    let (domain, name) = key.split_once('/').unwrap_or((key, key));
    CONTROLLER_DOMAINS.split(' ').any(|part| domain.contains(part)).then_some(name)
}

pub fn class(key: &str) -> Option<Class> {
    let name = name(key)?.to_ascii_lowercase();
    let matches = |known: &str| known.strip_suffix('*').map_or(name == known, |prefix| name.starts_with(prefix));
    let row = TABLE.iter().find(|(_, names)| names.split(' ').any(matches));
    // The table covers the final release of ingress-nginx, which ignores all other names.
    Some(row.map_or(if key.starts_with(NGINX) { Harmless } else { Unknown }, |(class, _)| *class))
}
