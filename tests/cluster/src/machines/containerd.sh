# shellcheck shell=sh
# Gives a machine containerd with the image web:1 and a pod network of its own: FOLDER SUBNET. FOLDER must not exist.
set -eu
folder=$1 subnet=$2
mkdir -p "$folder/root/bin" "$folder/root/www" "$folder/root/tmp" "$folder/net.d" "$folder/cni" /var/lib/kubelet
cd "$folder"
cp /usr/lib/cni/bridge /usr/lib/cni/host-local /usr/lib/cni/loopback cni
mount -t tmpfs machine /var/lib/kubelet
mount --make-rshared /

cp /bin/busybox root/bin
for name in $(busybox --list); do [ "$name" = busybox ] || ln -s busybox "root/bin/$name"; done
echo ready >root/www/index.html
tar -C root -cf layer.tar .
cat >image.json <<JSON
{"architecture": "$(dpkg --print-architecture)", "os": "linux", "config": {"Cmd": ["/bin/sleep", "99999"]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum <layer.tar | cut -c1-64)"]}}
JSON
echo '[{"Config": "image.json", "Layers": ["layer.tar"], "RepoTags": ["web:1"]}]' >manifest.json
tar -cf image.tar manifest.json image.json layer.tar

cat >net.d/pods.conflist <<JSON
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "isGateway": true,
 "ipam": {"type": "host-local", "subnet": "$subnet", "routes": [{"dst": "0.0.0.0/0"}]}}]}
JSON
cat >containerd.toml <<TOML
version = 2
root = "/var/lib/docker/containerd"
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.nri.v1.nri"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/web:1"
restrict_oom_score_adj = true
cni = { bin_dir = "$folder/cni", conf_dir = "$folder/net.d" }
TOML
