# shellcheck shell=sh
# Builds the image db:1 and serves it on port 5000. Its CGI script stores the record ?NUMBER durably, then lists all records.
set -eu
repository=/run/registry/v2/library/db
mkdir -p /run/image/bin /run/image/www/cgi-bin $repository/blobs $repository/manifests
cp /bin/busybox /run/image/bin/
cat >/run/image/www/cgi-bin/records <<'SCRIPT'
#!/bin/busybox sh
set -e
echo
echo "$QUERY_STRING" >"/data/$QUERY_STRING"
/bin/busybox sync "/data/$QUERY_STRING" /data
/bin/busybox cat /data/*
echo stored
SCRIPT
chmod +x /run/image/www/cgi-bin/records

digest() { echo "sha256:$(sha256sum <"$1" | cut -c1-64)"; }
# publish FILE TYPE: stores a blob, and prints its descriptor.
publish() {
    cp "$1" "$repository/blobs/$(digest "$1")"
    echo "{\"mediaType\": \"application/vnd.oci.image.$2\", \"digest\": \"$(digest "$1")\", \"size\": $(wc -c <"$1")}"
}
tar -C /run/image -cf /run/layer .
cat >/run/config <<JSON
{"architecture": "$(dpkg --print-architecture)", "os": "linux", "config": {"Env": ["PATH=/bin"]},
 "rootfs": {"type": "layers", "diff_ids": ["$(digest /run/layer)"]}}
JSON
cat >$repository/manifests/1 <<JSON
{"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json",
 "config": $(publish /run/config config.v1+json), "layers": [$(publish /run/layer layer.v1.tar)]}
JSON
echo '{}' >/run/registry/v2/index.html
busybox httpd -p 5000 -h /run/registry
