# shellcheck shell=sh
# Runs on a master with the arguments LAYER NAME KUBECONFIG. The image sleeps by default, so it also serves as a sandbox image.
set -e
cd "$(mktemp -d)"
cp "$1" layer.tar
cat >image.json <<JSON
{"architecture": "amd64", "os": "linux", "config": {"Env": ["PATH=/bin"], "Cmd": ["sleep", "2147483647"]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum <layer.tar | cut -c1-64)"]}}
JSON
echo "[{\"Config\": \"image.json\", \"Layers\": [\"layer.tar\"], \"RepoTags\": [\"$2\"]}]" >manifest.json
tar -cf image.tar manifest.json image.json layer.tar
stay --kubeconfig "$3" image import ./image.tar
