# shellcheck shell=bash
# Functions for the steps and conditions of `stay why` cases. They use the case's namespace.

# The statuses of all pods, as YAML.
state() { kubectl get pods -o yaml | awk '/^(- |  )?[a-z]/ { is_status = /^  status:/ } is_status'; }

events() { kubectl get events; }

# The current and previous logs of all containers.
logs() {
    local pod containers container
    kubectl get pods -o jsonpath='{range .items[*]}{.metadata.name} {.spec.initContainers[*].name} {.spec.containers[*].name}{"\n"}{end}' |
        while read -r pod containers; do
            for container in $containers; do
                stay logs "$pod" -c "$container" --previous || true
                stay logs "$pod" -c "$container" || true
            done
        done 2>/dev/null
}

# ready [SELECTOR]: there is at least one pod, and all are ready.
ready() {
    [[ $(kubectl get pods -l "${1:-}" -o jsonpath='{range .items[*]}{.status.conditions[?(@.type=="Ready")].status},{end}') =~ ^(True,)+$ ]]
}

# restarted [COUNT]: a container has restarted at least this often.
restarted() { state | awk -v count="${1:-1}" '$1 == "restartCount:" && $2 >= count { found = 1 } END { exit !found }'; }

# exited CODE: a container has exited with this code.
exited() { state | grep "exitCode: $1\$"; }

# logged APP PATTERN: the log of one of the application's containers matches.
logged() { kubectl logs -l "app=$1" --all-containers --ignore-errors --tail=300 | grep -E "$2"; }

# answers STATUS URL [CURL_ARGUMENT]...: ten requests in a row get a status that matches the pattern.
answers() {
    local status
    for _ in {1..10}; do
        status=$(curl --silent --insecure --max-time 20 --output /dev/null --write-out '%{http_code}' "${@:2}") || true
        [[ $status =~ ^($1)$ ]] || { echo "expected status $1, got $status"; return 1; }
    done
}

# The URL of service/web without the gateway.
service_url() { kubectl get service web -o jsonpath='http://{.spec.clusterIP}:{.spec.ports[0].port}/'; }

export URL=https://$NAMESPACE.localhost
export GUNICORN='command: [gunicorn, -b, "0.0.0.0:8000", --access-logfile, "-", "app:app"]'
export NODE='command: [node, app.js]'
export NGINX='command: [sh, -c, "cp site.conf /etc/nginx/conf.d/default.conf; exec nginx -g \"daemon off;\""]'
export TCP_PROBE='readinessProbe: {tcpSocket: {port: 8000}, periodSeconds: 2, timeoutSeconds: 5}'
export HTTP_PROBE='readinessProbe: {httpGet: {path: /health, port: 8000}, periodSeconds: 2, timeoutSeconds: 10}'

# object API_VERSION KIND NAME SPEC_FIELDS
object() { printf -- '---\n{apiVersion: %s, kind: %s, metadata: {name: %s}, spec: {%s}}\n' "$@" | kubectl create -f -; }

# template APP IMAGE CONTAINER_FIELDS [POD_FIELDS]: a pod template with the case's files in /app, and the volume source $DATA in /data.
template() {
    local empty='emptyDir: {}'
    echo "{metadata: {labels: {app: $1}}, spec: {terminationGracePeriodSeconds: 1, enableServiceLinks: false, ${4:+$4,}
        volumes: [{name: app, configMap: {name: files, defaultMode: 493}}, {name: data, ${DATA:-$empty}}],
        containers: [{name: $1, image: '$2', workingDir: /app, $3,
            volumeMounts: [{name: app, mountPath: /app}, {name: data, mountPath: /data}]}]}}"
}

# Takes the arguments of `template`.
deploy() { object apps/v1 Deployment "$1" "selector: {matchLabels: {app: $1}}, template: $(template "$@")"; }

# serve APP [PORT]: creates a Service, and waits for the Deployment.
serve() {
    object v1 Service "$1" "selector: {app: $1}, ports: [{port: ${2:-8000}}]"
    kubectl rollout status "deployment/$1" --timeout=240s
}

# publish [PORT]: serves deployment/web at $URL.
publish() {
    serve web "${1:-8000}"
    stay expose service/web --host "$NAMESPACE.localhost" --wait=false
}

# database [ARGUMENTS]: serves PostgreSQL as `db`, without passwords.
database() {
    deploy db postgres:1 "args: [postgres, ${1:-}], ${TCP_PROBE/8000/5432},
        env: [{name: POSTGRES_HOST_AUTH_METHOD, value: trust}, {name: PGDATA, value: /data/pg}]"
    serve db 5432
}

sql() { kubectl exec deployment/db -- psql -U postgres -Atc "$1"; }

# certificate HOST: creates secret/tls, whose file tls.pem has a key and a self-signed certificate.
certificate() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" -keyout - |
        kubectl create secret generic tls --from-file=tls.pem=/dev/stdin
}
