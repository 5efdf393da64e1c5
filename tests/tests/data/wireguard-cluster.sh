#!/bin/sh
# Runs in the guest of wireguard.rs. Two machines are network namespaces that share one Docker: w1 has the control plane, and
# w2 is behind NAT. The guest's own namespace is the router between them, and counts what it could read.
set -eu
export KUBECONFIG=/data/w1/admin.kubeconfig
trap '[ $? = 0 ] || tail -n 25 /tmp/*.log' EXIT

on() { machine=$1; shift; nsenter "-n/var/run/netns/$machine" -- "$@"; }

# The dots tell the test that the guest lives.
eventually() {
    echo "$(date +%T) waiting for: $*"
    deadline=$(($(date +%s) + 400))
    until "$@" >/tmp/last.log 2>&1; do
        [ "$(date +%s)" -lt "$deadline" ] || exit 1
        printf .
        sleep 2
    done
}

add_machine() {
    ip netns add "$1"
    ip link add "to-$1" up type veth peer name eth0 netns "$1"
    ip address add "$2.1/24" dev "to-$1"
    on "$1" sh -ec "ip link set lo up; ip link set eth0 up; ip address add $2.2/24 dev eth0; ip route add default via $2.1"
}

start_network() {
    echo 1 >/proc/sys/net/ipv4/ip_forward
    add_machine w1 10.0.1
    add_machine w2 192.168.7
    nft -f - <<END
table ip router {
    counter readable {}
    chain tap {
        type filter hook prerouting priority -300
        iifname lo accept
        meta l4proto { tcp, udp } th dport { 6443, 51845 } accept
        meta l4proto { tcp, udp } th sport { 6443, 51845 } accept
        icmp type destination-unreachable accept
        counter name readable
    }
    chain inwards { type filter hook forward priority 0; oifname to-w2 ct state new drop; }
    chain outwards { type nat hook postrouting priority 100; iifname to-w2 masquerade random; }
}
END
}

start_docker() {
    mount -t cgroup2 none /sys/fs/cgroup
    # Docker gives a containerd of its own only seconds to start.
    containerd >/tmp/containerd.log 2>&1 &
    eventually test -S /run/containerd/containerd.sock
    DOCKER_RAMDISK=1 dockerd --containerd /run/containerd/containerd.sock --data-root /data/docker --storage-driver vfs \
        --bridge none --iptables=false --userland-proxy=false >/tmp/docker.log 2>&1 &
    eventually docker ps
    mkdir -p /tmp/image/bin
    cp /busybox/busybox /tmp/image/bin
    tar -C /tmp/image -c . | docker import - web:1
}

start_cluster() {
    on w1 forestay up --wireguard --node-name w1 --data-dir /data/w1 --node-grace-seconds 600 >/tmp/w1.log 2>&1 &
    eventually grep 'WireGuard is set up' /tmp/w1.log
    join=$(on w1 forestay token create --print-join-command --data-dir /data/w1)
    # shellcheck disable=SC2086 # a command line
    on w2 $join --behind-nat --node-name w2 --data-dir /data/w2 >/tmp/w2.log 2>&1 &
    for node in w1 w2; do
        cat >/tmp/web.yaml <<END
apiVersion: v1
kind: Pod
metadata: {name: on-$node, labels: {node: $node}}
spec:
  nodeName: $node
  containers: [{name: web, image: 'web:1', imagePullPolicy: Never, command: [busybox, httpd, -f, -h, /etc]}]
---
apiVersion: v1
kind: Service
metadata: {name: $node}
spec: {selector: {node: $node}, ports: [{port: 80}]}
END
        eventually grep 'WireGuard peer set' "/tmp/$node.log"
        eventually on w1 stay apply -f /tmp/web.yaml
    done
}

# reaches FROM TO: the pod of one node gets an answer from the Service of the other's.
reaches() {
    service=$(on w1 stay get service "$2" -o 'jsonpath={.spec.clusterIP}')
    on w1 stay exec "on-$1" -- busybox timeout 10 busybox wget -q -O - "http://$service/hostname" | grep "on-$2"
}

is_cut_off() { ! reaches w1 w2 && reaches w1 w1; }
nothing_was_readable() { nft list counter ip router readable | grep 'packets 0 '; }

mkdir /data
mount -t tmpfs none /data
ln -s /run /var/run
touch /etc/resolv.conf /etc/hosts
start_network
start_docker
start_cluster
eventually reaches w1 w2
eventually reaches w2 w1

on w1 forestay revocations create user:system:node:w2 --data-dir /data/w1
eventually grep 'WireGuard peer removed' /tmp/w1.log
eventually is_cut_off
on w1 forestay revocations delete user:system:node:w2 --data-dir /data/w1
eventually reaches w1 w2

nothing_was_readable
on w2 ping -c 1 10.0.1.2
if nothing_was_readable; then exit 1; fi
