# shellcheck shell=bash disable=SC2034 # its variables are for the script that sources it
# Downloads Debian's cloud kernel for emulated guests, without installing it. Source this file.

fail() { echo "$*" >&2; exit 1; }

# find_emulated CACHE WORK: sets `kernel` to its image, `release` to its version and `source` to its modules.
# FORESTAY_VM_KERNEL names the package file of another kernel of Debian's.
find_emulated() {
    local file=${FORESTAY_VM_KERNEL:-} work=$2
    local folder=$1/kernel${file:+-${file##*/}}
    command -v qemu-system-x86_64 >/dev/null || fail "no qemu-system-x86_64 (Debian: apt-get install qemu-system-x86)"
    exec 8>"$1/kernel.lock"
    flock 8
    if [ ! -d "$folder" ]; then
        if [ -z "$file" ]; then
            local package
            package=$(apt-cache depends linux-image-cloud-amd64 | sed -n 's/.*Depends: \(linux-image-.*\)/\1/p' | sed -n 1p)
            [ -n "$package" ] || fail "no package linux-image-cloud-amd64 is known here (apt-get update)"
            (cd "$work" && apt-get -q -o APT::Sandbox::User=root download "$package" >/dev/null) || fail "cannot fetch $package"
            file=$(echo "$work"/linux-image-*.deb)
        fi
        dpkg-deb --extract "$file" "$work/kernel"
        # Debian 13 has the modules below /usr.
        [ -e "$work/kernel/lib" ] || ln -s usr/lib "$work/kernel/lib"
        # Newer kernels have their modules compressed.
        find "$work/kernel" -name '*.ko.xz' -exec busybox unxz {} +
        mv "$work/kernel" "$folder"
    fi
    exec 8>&-
    release=$(ls "$folder/lib/modules")
    source=$folder/lib/modules/$release
    kernel=$folder/boot/vmlinuz-$release
}
