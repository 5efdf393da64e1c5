//! The annotations of Ingress controllers. `docs/reference/ingress-annotations.md` is generated from this table.

use self::Class::{Enforced, Harmless, Implemented, Refused, RefusedForHost, Routing};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// An invalid value causes a warning.
    Implemented,
    /// Implemented. An invalid value closes the Ingress, because the annotation selects what clients can reach.
    Routing,
    /// An implemented restriction. It closes the Ingress unless it is applied or turned off.
    Enforced,
    /// Ignored, which gives no client more access.
    Harmless,
    /// Closes the Ingress unless it is turned off.
    Refused,
    /// Also closes the other Ingresses of the same host.
    RefusedForHost,
}

/// A class, names without their domain, and a note or remedy. A final `*` matches any suffix.
pub type Row = (Class, &'static str, &'static str);

/// Controllers share many names, so the first match in any section counts.
pub const SECTIONS: [(&str, &[Row]); 3] =
    [("ingress-nginx", INGRESS_NGINX), ("Traefik", TRAEFIK), ("Other controllers", OTHERS)];

const SNIPPET: &str = "remove the snippet. Replace `return` with another Ingress for that path with `permanent-redirect`, \
         `deny` with one with `denylist-source-range`, `proxy_set_header NAME $remote_user` with \
         `forestay.dev/basic-auth-user-header: NAME`, and other headers with the filters of an HTTPRoute";

/// Every annotation of its final release.
pub const INGRESS_NGINX: &[Row] = &[
    (
        Enforced,
        "auth-type auth-secret auth-secret-type",
        "set `auth-type: basic`, and name a Secret of the same namespace in `auth-secret`",
    ),
    (
        Enforced,
        "auth-url auth-signin auth-signin-redirect-param auth-method auth-response-headers auth-request-redirect",
        "set `auth-url` to a URL of `SERVICE.NAMESPACE.svc`, or of a host that the gateway serves",
    ),
    (Implemented, "auth-realm auth-always-set-cookie", ""),
    (
        Enforced,
        "satisfy",
        "use `all`, and give clients that need no login a separate host with `allowlist-source-range`",
    ),
    (
        Enforced,
        "allowlist-source-range whitelist-source-range denylist-source-range",
        "list addresses or CIDRs, on an Ingress without `ssl-passthrough`",
    ),
    (
        Implemented,
        "limit-rps limit-rpm limit-burst-multiplier limit-connections limit-allowlist limit-whitelist",
        "excess requests get status 429",
    ),
    (
        Implemented,
        "use-regex",
        "in other Ingresses of the host, only paths with operators or access restrictions also become regular \
         expressions",
    ),
    (Routing, "rewrite-target", "the only variables are `$1` to `$9`"),
    (Routing, "permanent-redirect temporal-redirect", "the only variable is `$request_uri`, directly after the host"),
    (Implemented, "permanent-redirect-code temporal-redirect-code app-root from-to-www-redirect", ""),
    (Implemented, "ssl-redirect force-ssl-redirect", "HSTS requires `forestay.dev/hsts`"),
    (Implemented, "ssl-passthrough", "requires exact hosts, and HTTP is always redirected"),
    (Implemented, "upstream-vhost x-forwarded-prefix", "no variables"),
    (Implemented, "connection-proxy-header", "only `keep-alive` and `upgrade`"),
    (
        Implemented,
        "proxy-connect-timeout proxy-read-timeout proxy-send-timeout",
        "the send timeout only extends the default read timeout",
    ),
    (Implemented, "proxy-body-size", "no limit by default"),
    (Implemented, "backend-protocol", "`HTTP`, `HTTPS`, `GRPC` or `GRPCS`"),
    (Enforced, "proxy-ssl-verify", "set `backend-protocol` to `HTTPS` or `GRPCS`"),
    (Implemented, "proxy-ssl-secret proxy-ssl-name proxy-ssl-server-name", "the Secret must be in the same namespace"),
    (Routing, "cors-allow-origin", "credentials are never allowed for the origin `*`"),
    (
        Implemented,
        "enable-cors cors-allow-credentials cors-allow-headers cors-allow-methods cors-expose-headers \
         cors-max-age",
        "",
    ),
    (
        Implemented,
        "affinity session-cookie-name session-cookie-expires session-cookie-max-age session-cookie-path \
         session-cookie-samesite session-cookie-domain session-cookie-secure",
        "the default cookie path is `/`",
    ),
    (
        Implemented,
        "upstream-hash-by",
        "variables include `$request_uri`, `$uri`, `$host`, `$remote_addr`, `$arg_NAME`, `$cookie_NAME` and \
         `$http_NAME`",
    ),
    (
        Implemented,
        "canary canary-weight canary-weight-total canary-by-header canary-by-header-value \
         canary-by-header-pattern canary-by-cookie",
        "the main Ingress must be in the same namespace, and have every restriction that the canary has. \
         `backend-protocol` is not inherited",
    ),
    (
        Harmless,
        "auth-cache-duration auth-cache-key auth-keepalive auth-keepalive-requests auth-keepalive-share-vars \
         auth-keepalive-timeout",
        "every request is checked",
    ),
    (
        Harmless,
        "client-body-buffer-size proxy-buffer-size proxy-buffering proxy-buffers-number proxy-busy-buffers-size \
         proxy-max-temp-file-size proxy-request-buffering",
        "bodies are streamed",
    ),
    (Harmless, "limit-rate limit-rate-after", "bandwidth is not limited"),
    (
        Harmless,
        "affinity-canary-behavior affinity-mode load-balance proxy-next-upstream proxy-next-upstream-timeout \
         proxy-next-upstream-tries service-upstream session-cookie-change-on-failure upstream-hash-by-subset \
         upstream-hash-by-subset-size",
        "the proxy uses its own balancing and retries",
    ),
    (Harmless, "custom-headers mirror-host mirror-request-body mirror-target", "use the filters of an HTTPRoute"),
    (Harmless, "custom-http-errors default-backend disable-proxy-intercept-errors", "error responses are not replaced"),
    (
        Harmless,
        "proxy-cookie-domain proxy-cookie-path proxy-redirect-from proxy-redirect-to",
        "configure the application with its public URL",
    ),
    (Harmless, "server-alias", "add a rule for each host"),
    (Harmless, "fastcgi-index fastcgi-params-configmap", "add an HTTP server to the pod"),
    (
        Harmless,
        "proxy-ssl-ciphers proxy-ssl-protocols proxy-ssl-verify-depth ssl-ciphers ssl-prefer-server-ciphers",
        "TLS parameters are fixed",
    ),
    (
        Harmless,
        "enable-access-log enable-opentelemetry enable-rewrite-log http2-push-preload \
         opentelemetry-operation-name opentelemetry-trust-incoming-span preserve-trailing-slash \
         proxy-http-version relative-redirects session-cookie-conditional-samesite-none use-port-in-redirects",
        "",
    ),
    (Refused, "configuration-snippet", SNIPPET),
    (RefusedForHost, "server-snippet", SNIPPET),
    (Refused, "stream-snippet", "use a TCPRoute or a LoadBalancer Service"),
    (
        Refused,
        "auth-snippet auth-proxy-set-headers",
        "remove it, and configure the authentication server to read `X-Original-URL` and `X-Original-Method`",
    ),
    (Refused, "enable-global-auth", "replace it with `auth-url`"),
    (
        RefusedForHost,
        "auth-tls-secret auth-tls-error-page auth-tls-match-cn auth-tls-pass-certificate-to-upstream \
         auth-tls-verify-client auth-tls-verify-depth",
        "verify client certificates with `spec.tls.frontend` of a Gateway",
    ),
    (
        Refused,
        "enable-modsecurity enable-owasp-core-rules modsecurity-snippet modsecurity-transaction-id",
        "route to a web application firewall that runs in a pod",
    ),
];

const TRAEFIK: &[Row] = &[
    (
        Enforced,
        "router.entrypoints",
        "list `web` or `websecure`, or attach an HTTPRoute to a separate Gateway that only the intended clients \
         can reach",
    ),
    (Enforced, "router.tls", "use `true` to redirect HTTP to HTTPS"),
    (Enforced, "router.pathmatcher", "use `PathPrefix`, or `pathType` instead"),
    (Harmless, "router.tls.certresolver router.tls.domains.*", "certificates are automatic, and HTTP is redirected"),
    (Harmless, "router.priority", "the longest path takes precedence"),
    (
        Harmless,
        "router.observability.* router.rulesyntax service.nativelb service.nodeportlb service.passhostheader",
        "",
    ),
    (Harmless, "service.serversscheme service.sticky.*", "use ingress-nginx's `backend-protocol` or `affinity`"),
    (Refused, "service.serverstransport", "replace it with a BackendTLSPolicy"),
    (
        Refused,
        "router.middlewares service.middlewares",
        "replace it with ingress-nginx's annotations for authentication, source ranges, limits and rewrites, or \
         with the filters of an HTTPRoute",
    ),
    (RefusedForHost, "router.tls.options", "verify client certificates with `spec.tls.frontend` of a Gateway"),
];

const OTHERS: &[Row] = &[
    (Enforced, "protocols", "list `http` or `https`"),
    (Enforced, "redirect-to-https", "use `true` or `false`"),
    (
        Enforced,
        "scheme",
        "use `internet-facing`, or attach an HTTPRoute to a separate Gateway that only the intended clients can \
         reach",
    ),
    (RefusedForHost, "auth-tls-* client-ca", "verify client certificates with `spec.tls.frontend` of a Gateway"),
    (Refused, "location-snippet* backend-config-snippet", SNIPPET),
    (
        Refused,
        "auth* basic-auth* global-auth-* jwt-* oauth* oidc*",
        "replace it with ingress-nginx's `auth-type` or `auth-url`",
    ),
    (
        Refused,
        "allowlist* allow-list whitelist* denylist* deny-list blacklist* blocklist* block-cidrs inbound-cidrs",
        "replace it with ingress-nginx's `allowlist-source-range` or `denylist-source-range`",
    ),
    (
        Refused,
        "enable-owasp-* modsecurity-* lua-resty-waf* waf*",
        "route to a web application firewall that runs in a pod",
    ),
    (Refused, "secure-verify-ca-secret", "replace it with a BackendTLSPolicy"),
    (
        Refused,
        "plugins",
        "replace it with ingress-nginx's annotations for authentication, source ranges, limits and rewrites, or \
         with the filters of an HTTPRoute",
    ),
    (
        Refused,
        "frontend-entry-points",
        "attach an HTTPRoute to a separate Gateway that only the intended clients can reach",
    ),
    (Harmless, "hsts*", "use `forestay.dev/hsts`"),
    (Harmless, "limit-* rate-limit-*", "use ingress-nginx's `limit-rps`"),
    (
        Harmless,
        "affinity-* backend-protocol-version backends balance-algorithm canary* certificate-arn \
         client-max-body-size cors-* forwarding-rule group.* grpc-services healthcheck-* https-forwarding-rule \
         https-redirect-status-code https-target-proxy keepalive lb-method mirror-* num-retries preserve-host \
         protocol proxy-buffer* proxy-ssl-* response-timeout retry-on secure-backends server-tokens \
         session-cookie-* ssl-cert ssl-redirect-code ssl-services strip-path success-codes tags target-proxy \
         target-type timeout* url-map websocket-routes websocket-services",
        "",
    ),
];
