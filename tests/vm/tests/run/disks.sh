# shellcheck shell=bash disable=SC2016 # the guest expands the quoted scripts
# Runs under `cluster-in-vms run`, and exits with 42 if all checks pass.
guest() { cluster-in-vms exec w1 bash -ec "$1"; }
fault() { cluster-in-vms fault "$@"; }
# At 20 operations per second, these 100 writes take five seconds.
write_seconds() { guest "dd if=/dev/zero of=$1 bs=4k seek=8 count=100 oflag=direct status=none; echo \$SECONDS"; }

guest '[ "$(nproc)" = 2 ] && grep "MemTotal: *14..... " /proc/meminfo && [ "$(blockdev --getsize64 /dev/vde)" = $((32 << 20)) ]'

fault fill-disk w1:/data
guest 'cp /bin/bash /root/; cp /bin/bash /data/ 2>&1 | grep "No space"'
fault free-disk w1:/data
guest 'cp /bin/bash /data/'

# The files stay open, because closing a raw disk flushes it. An interval of 0 would write it back at once.
guest 'sysctl vm.dirty_writeback_centisecs=360000
    for file in /root/file /data/file /dev/vde; do echo kept >$file; done
    udevadm settle; sync
    for file in /root/file /data/file /dev/vde; do exec {open}<>$file; echo lost >&$open; done
    sleep infinity &>/dev/null &'
read_back='head -qc 4 /root/file /data/file /dev/vde'
[ "$(guest "$read_back")" = lostlostlost ]
fault power-cut w1
cluster-in-vms status | grep 'w1 *node .* off'
fault slow-disk w1 --iops 20
fault power-on w1
[ "$(guest "$read_back")" = keptkeptkept ]

for file in /root/slow /data/slow /dev/vde; do [ "$(write_seconds $file)" -ge 4 ]; done
fault slow-disk w1 --iops 1000 --bandwidth 80K
[ "$(write_seconds /dev/vde)" -ge 4 ]
fault restore-disk w1
# With the limit, this would take over six minutes.
guest 'timeout 120 dd if=/dev/zero of=/dev/vde bs=64k count=512 oflag=direct'

stay run a --image vm/busybox:1 -- sh -c 'echo hello; sleep 3600'
stay wait --for=condition=Ready pod/a --timeout=600s
exit 42
