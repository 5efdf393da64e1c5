# shellcheck shell=bash disable=SC2154 # `run` sets work, image and logs
# Boots and controls the Debian 13 guest. Sourced by `run`.

host_address=192.0.2.1
guest_address=192.0.2.2

create_network() {
    ip link set lo up
    ip tuntap add tap0 mode tap
    ip address add "$host_address/24" dev tap0
    ip link set tap0 up
}

# pack_build NAME DIRECTORY: adds a build of Forestay to the archive that the guest sees as /dev/vda.
pack_build() {
    local root=$work/$1
    install -D -t "$root/usr/local/bin" deploy/forestay-start
    # Version 0.4 has no `forestay service`.
    "$2/forestay" service --help >/dev/null 2>&1 || git show 482589c4:deploy/forestay-start >"$root/usr/local/bin/forestay-start"
    install -D -m 644 -t "$root/etc/systemd/system" deploy/systemd/forestay-node.service
    strip -o "$root/usr/local/bin/forestay" "$2/forestay"
    # Unoptimized builds may link to this machine's RocksDB.
    ldd "$2/forestay" | awk '$3 ~ /rocksdb|snappy|gflags|uring/ { print $3 }' | xargs -r install -D -t "$root/usr/lib"
    tar -C "$work" -rf "$work/builds.tar" --remove-files "$1"
}

install_build() { guest "tar -C / -xf /dev/vda --strip-components=1 --no-overwrite-dir $1 && systemctl daemon-reload"; }

# boot KERNEL_PARAMETER...
boot() {
    local parameters=(root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet panic=-1 no_timer_check mitigations=off norandmaps
        net.ifnames=0 rcupdate.rcu_cpu_stall_suppress=1 systemd.show_status=0 systemd.journald.forward_to_console=1 "$@")
    # tests/vm/src/clock.rs explains these.
    parameters+=("$(LC_ALL=C awk '$1 == "bogomips" { printf "tsc=reliable tsc_early_khz=%.0f", $3 * 500; exit }' /proc/cpuinfo)")
    [ -e "$work/disk" ] || cp --sparse=always "$image/disk" "$work/disk"
    # tests/vm/src/machine.rs explains the CPU model.
    qemu-system-x86_64 -machine q35 -accel tcg,tb-size=768 -cpu Westmere,-cx16 -smp 1 -m 1536 \
        -nodefaults -no-reboot -display none -kernel "$image/kernel" -append "${parameters[*]}" \
        -drive "if=none,id=root,format=raw,cache=unsafe,file=$work/disk" -device nvme,drive=root,serial=root \
        -drive "if=virtio,format=raw,readonly=on,file=$work/builds.tar" \
        -netdev tap,id=tap,ifname=tap0,script=no,downscript=no -device virtio-net-pci,netdev=tap,romfile= \
        -chardev "file,id=console,append=on,path=$logs/console.log" -serial chardev:console &
    qemu=$!
    eventually "the guest boots ($*)" guest true
    guest "systemctl is-system-running --wait" >/dev/null || true
}

shut_down() {
    # The connection may close before the command returns.
    guest "systemctl --no-block start poweroff.target" || true
    timeout 900 tail --pid="$qemu" -f /dev/null || fail "the guest does not shut down"
    rm -f "$work/ssh"
}

discard_guest() {
    kill "$qemu"
    wait "$qemu"
    rm -f "$work/ssh" "$work/disk"
}

# guest COMMAND: runs a shell command as root, over one shared connection.
guest() {
    timeout 900 ssh -n -F none -i "$image/key" -o BatchMode=yes -o LogLevel=error -o ConnectTimeout=60 \
        -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null \
        -o ControlMaster=auto -o ControlPersist=yes -o ControlPath="$work/ssh" "root@$guest_address" "$1"
}
