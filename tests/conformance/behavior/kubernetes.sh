# shellcheck shell=sh
# Starts containerd and all of Kubernetes except the kubelet on a test machine: DIRECTORY.
set -eu
mkdir -p "$1/net.d"
cd "$1"
start() { setsid "$@" >"$1.log" 2>&1 </dev/null & }

cat >net.d/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [
 {"type": "bridge", "isDefaultGateway": true, "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "10.244.0.0/22"}},
 {"type": "portmap", "capabilities": {"portMappings": true}}]}
END
cat >containerd.toml <<END
version = 2
root = "/var/lib/docker/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.nri.v1.nri"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/probe:pause"
restrict_oom_score_adj = true
cni = { bin_dir = "/usr/lib/cni", conf_dir = "$PWD/net.d" }
END
cat >admin.kubeconfig <<END
current-context: admin
contexts: [{name: admin, context: {cluster: local, user: admin}}]
clusters: [{name: local, cluster: {server: "https://192.0.2.1:6443", insecure-skip-tls-verify: true}}]
users: [{name: admin, user: {token: admin}}]
END
cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [10.96.0.10]
clusterDomain: cluster.local
failSwapOn: false
maxPods: 250
# The host's disk must not cause evictions.
evictionHard: {memory.available: 100Mi}
imageGCHighThresholdPercent: 100
# Volumes are refreshed within a step's quiet period.
syncFrequency: 5s
END
echo admin,admin,1,system:masters >tokens.csv
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=reference -keyout server.key -out server.crt

# The kubelet would change these settings for the whole host.
for setting in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops kernel/keys/root_maxkeys kernel/keys/root_maxbytes; do
    cat "/proc/sys/$setting" >"${setting##*/}"
    mount --bind "${setting##*/}" "/proc/sys/$setting"
done

# Enabled by default in 1.36.
gates=--feature-gates=DeploymentReplicaSetTerminatingReplicas=true
start containerd --config containerd.toml
start etcd-3.5 --unsafe-no-fsync
start kube-apiserver $gates --etcd-servers=http://127.0.0.1:2379 --token-auth-file=tokens.csv --authorization-mode=RBAC \
    --tls-cert-file=server.crt --tls-private-key-file=server.key --service-cluster-ip-range=10.96.0.0/16 --allow-privileged \
    --service-account-key-file=server.key --service-account-signing-key-file=server.key \
    --service-account-issuer=https://kubernetes.default.svc.cluster.local
curl --silent --fail --insecure --retry 120 --retry-delay 1 --retry-all-errors --header 'Authorization: Bearer admin' https://192.0.2.1:6443/readyz
start kube-controller-manager $gates --kubeconfig=admin.kubeconfig --leader-elect=false --root-ca-file=server.crt \
    --service-account-private-key-file=server.key --kube-api-qps=200 --kube-api-burst=400 --pvclaimbinder-sync-period=3s \
    --flex-volume-plugin-dir="$PWD/flex"
start kube-scheduler --kubeconfig=admin.kubeconfig --leader-elect=false
start kube-proxy --kubeconfig=admin.kubeconfig --cluster-cidr=10.244.0.0/16 --conntrack-max-per-core=0
