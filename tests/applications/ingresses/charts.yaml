# The annotations and paths of 25 projects' charts or documented examples. Annotations without a domain are ingress-nginx's.
# A path is [path, type, Service, port]. `tls` is the name of the Secret, and `host` defaults to the name of the Ingress.
nextcloud:
  tls: site
  annotations:
    proxy-body-size: "4G"
    server-snippet: "location = /.well-known/caldav { return 301 /remote.php/dav; }"
  paths:
    - ["/", Prefix, web, 80]
immich:
  tls: site
  annotations:
    proxy-body-size: "0"
  paths:
    - ["/", Prefix, web, 80]
gitea:
  tls: site
  paths:
    - ["/", Prefix, web, 80]
harbor:
  tls: site
  annotations:
    ingress.kubernetes.io/ssl-redirect: "true"
    ingress.kubernetes.io/proxy-body-size: "0"
    ssl-redirect: "true"
    proxy-body-size: "0"
  paths:
    - ["/api/", Prefix, other, 80]
    - ["/service/", Prefix, other, 80]
    - ["/v2/", Prefix, other, 80]
    - ["/c/", Prefix, other, 80]
    - ["/", Prefix, web, 80]
argocd:
  tls: absent
  annotations:
    force-ssl-redirect: "true"
    ssl-passthrough: "true"
  paths:
    - ["/", Prefix, web, 443]
grafana:
  tls: site
  annotations:
    rewrite-target: "/$1"
    use-regex: "true"
  paths:
    - ["/grafana/?(.*)", ImplementationSpecific, web, 80]
keycloak:
  tls: site
  annotations:
    proxy-buffer-size: "128k"
  paths:
    - ["/auth/", Prefix, web, 80]
keycloak-console:
  host: keycloak
  tls: site
  annotations:
    whitelist-source-range: "203.0.113.0/24"
  paths:
    - ["/auth/admin", Prefix, web, 80]
authelia:
  tls: site
  annotations:
    auth-method: "GET"
    auth-url: "http://web.NAMESPACE.svc.cluster.local/check"
    auth-signin: "https://login.charts.test?rm=$request_method"
    auth-response-headers: "Remote-User"
  paths:
    - ["/", Prefix, web, 80]
oauth2-proxy:
  tls: site
  annotations:
    auth-url: "https://$host/oauth2/auth"
    auth-signin: "https://$host/oauth2/start?rd=$escaped_request_uri"
  paths:
    - ["/", Prefix, web, 80]
oauth2-proxy-login:
  host: oauth2-proxy
  tls: site
  paths:
    - ["/oauth2", Prefix, web, 80]
vaultwarden:
  tls: ""
  annotations:
    enable-cors: "true"
    ssl-redirect: "true"
    force-ssl-redirect: "true"
    limit-connections: "25"
    limit-rps: "15"
    proxy-body-size: "1024m"
    proxy-connect-timeout: "10"
    proxy-send-timeout: "1800"
    proxy-read-timeout: "1800"
  paths:
    - ["/", Prefix, web, 80]
minio:
  tls: site
  annotations:
    proxy-ssl-verify: "off"
    backend-protocol: "HTTPS"
    rewrite-target: "/"
    proxy-body-size: "0"
    server-snippet: "client_max_body_size 0;"
    configuration-snippet: "chunked_transfer_encoding off;"
  paths:
    - ["/", Prefix, web, 443]
jellyfin:
  paths:
    - ["/", ImplementationSpecific, web, 80]
cert-manager-site:
  host: cert-manager
  tls: not-yet
  paths:
    - ["/", Prefix, web, 80]
cert-manager:
  annotations:
    whitelist-source-range: "0.0.0.0/0,::/0"
  paths:
    - ["/.well-known/acme-challenge/tok", Exact, other, 80]
mastodon:
  tls: site
  annotations:
    proxy-body-size: "40m"
  paths:
    - ["/", Prefix, web, 80]
    - ["/api/v1/streaming", Prefix, other, 80]
longhorn:
  annotations:
    auth-type: "basic"
    auth-secret: "users"
    auth-realm: "Login"
    proxy-body-size: "10000m"
  paths:
    - ["/", Prefix, web, 80]
rancher:
  tls: site
  annotations:
    cert-manager.io/issuer: "r"
    proxy-connect-timeout: "30"
    proxy-read-timeout: "1800"
    proxy-send-timeout: "1800"
  paths:
    - ["", ImplementationSpecific, web, 80]
dashboard:
  tls: site
  annotations:
    backend-protocol: "HTTPS"
    ssl-passthrough: "true"
    ssl-redirect: "true"
  paths:
    - ["/", ImplementationSpecific, web, 443]
collabora:
  tls: site
  annotations:
    upstream-hash-by: "$arg_WOPISrc"
    proxy-body-size: "0"
    proxy-read-timeout: "600"
  paths:
    - ["/", ImplementationSpecific, both, 80]
portainer:
  tls: site
  annotations:
    backend-protocol: "HTTPS"
  paths:
    - ["/", Prefix, web, 443]
zitadel:
  tls: site
  annotations:
    backend-protocol: "GRPC"
  paths:
    - ["/", Prefix, web, 81]
uptime-kuma:
  annotations:
    proxy-read-timeout: "3600"
    proxy-send-timeout: "3600"
    server-snippets: "location / { proxy_http_version 1.1; }"
  paths:
    - ["/", ImplementationSpecific, web, 80]
loki:
  tls: site
  annotations:
    auth-type: "basic"
    auth-secret: "tenants"
    auth-secret-type: "auth-map"
    configuration-snippet: "proxy_set_header X-Scope-OrgID $remote_user;"
  paths:
    - ["/", Prefix, web, 80]
rook:
  tls: site
  annotations:
    backend-protocol: "HTTPS"
    server-snippet: "proxy_ssl_verify off;"
  paths:
    - ["/", Prefix, web, 443]
sentry:
  tls: site
  annotations:
    use-regex: "true"
  paths:
    - ["/api/store", ImplementationSpecific, other, 80]
    - ["/api/[1-9][0-9]*/(.*)", ImplementationSpecific, other, 80]
    - ["/", ImplementationSpecific, web, 80]
sonarqube:
  paths:
    - ["/", ImplementationSpecific, web, 80]
