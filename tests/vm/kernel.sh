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
            download_kernel "$work" >&2 || fail "cannot download Debian's cloud kernel: check the network and install debian-archive-keyring, or set FORESTAY_VM_KERNEL to its package file"
            file=$(echo "$work"/linux-image-*.deb)
        fi
        # The initramfs has no module for ext4, which other kernel flavors need.
        if ! dpkg-deb --extract "$file" "$work/kernel" || ! grep -qsx CONFIG_EXT4_FS=y "$work"/kernel/boot/config-*; then
            fail "$file is not a Debian cloud kernel: use the package file of linux-image-VERSION-cloud-amd64"
        fi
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

# download_kernel DIRECTORY: uses the host's package lists if they have the kernel. Ubuntu's do not, and Debian's may be outdated.
download_kernel() (
    cd "$1" || exit
    # shellcheck disable=SC2016 # expanded by the shell that runs it
    local download='package=$(LC_ALL=C apt-cache depends linux-image-cloud-amd64 | grep -o -m 1 "linux-image-[0-9].*") &&
        apt-get -qq -o APT::Sandbox::User=root download "$package"'
    sh -c "$download" 2>/dev/null && return
    mmdebstrap --quiet --variant=extract --include=debian-archive-keyring --format=directory \
        --extract-hook="export APT_CONFIG=\$MMDEBSTRAP_APT_CONFIG; $download" bookworm lists
)
