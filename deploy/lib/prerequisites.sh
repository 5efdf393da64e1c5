# shellcheck shell=bash
# Finds programs, Rust and Node.js. Missing programs are installed with apt; elsewhere the install command is printed. Sourced by machine.sh.

# Prerequisites whose package has another name. Columns: prerequisite, apt-get, dnf, zypper, pacman.
package_names='
apparmor_parser apparmor       apparmor-parser apparmor-parser apparmor
busybox-static  busybox-static busybox         busybox-static  busybox
cmp             diffutils      diffutils       diffutils       diffutils
conntrack       conntrack      conntrack-tools conntrack-tools conntrack-tools
docker          docker-cli     moby-engine     docker          docker
dockerd         docker.io      moby-engine     docker          docker
g++             g++            gcc-c++         gcc-c++         gcc
ip              iproute2       iproute         iproute2        iproute2
iptables        iptables       iptables-nft    iptables        iptables-nft
ld.lld          lld            lld             lld             lld
libc-headers    libc6-dev      glibc-devel     glibc-devel     glibc
libclang        libclang-dev   clang-devel     clang-devel     clang
nft             nftables       nftables        nftables        nftables
ps              procps         procps-ng       procps          procps-ng
redis-check-rdb redis-tools    redis           redis           redis
'

# package_manager: prints the distribution's, if it is known. Debian packages dnf and Fedora apt, so PATH does not tell.
package_manager() {
    case " $(sed -n 's/^ID\(_LIKE\)\?=//p' "${FORESTAY_OS_RELEASE:-/etc/os-release}" 2>/dev/null | tr "\"'\n" ' ') " in
        *" debian "* | *" ubuntu "*) echo apt-get ;;
        *" fedora "* | *" rhel "*) echo dnf ;;
        *" suse "*) echo zypper ;;
        *" arch "*) echo pacman ;;
    esac
}

# package_of PREREQUISITE
package_of() {
    local name
    local -A package
    while read -r name 'package[apt-get]' 'package[dnf]' 'package[zypper]' 'package[pacman]'; do
        if [ "$name" = "$1" ]; then echo "${package[$(package_manager)]}"; return; fi
    done <<<"$package_names"
    echo "$1"
}

# has PREREQUISITE: a program in PATH, or one of the few other things below.
has() {
    case $1 in
        busybox-static) static_busybox >/dev/null ;;
        ca-certificates) any_exists "${SSL_CERT_FILE:-}" /etc/ssl/{certs/ca-certificates.crt,ca-bundle.pem} /etc/pki/ca-trust/extracted ;;
        libc-headers) gcc -E - <<<'#include <stdio.h>' >/dev/null 2>&1 ;;
        libclang) any_exists "${LIBCLANG_PATH:-}" /usr/lib{,64}/{,llvm*/lib*/}libclang.so ;;
        *) command -v "$1" >/dev/null ;;
    esac
}

any_exists() {
    local path
    for path in "$@"; do [ ! -e "$path" ] || return 0; done
    return 1
}

# static_busybox: prints the path of a busybox that needs no shared libraries.
static_busybox() {
    local path
    while read -r path; do
        if [[ $(ldd "$path" 2>/dev/null) != *.so* ]]; then echo "$path"; return; fi
    done < <(type -aP busybox busybox-static)
    return 1
}

# need_programs PREREQUISITE...: accepts them however they were installed.
need_programs() {
    local name missing=() names manager options=install
    for name in "$@"; do has "$name" || missing+=("$name"); done
    [ ${#missing[@]} != 0 ] || return 0
    manager=$(package_manager)
    [ -n "$manager" ] || fail "missing: ${missing[*]}. Install them with your package manager, then run this again"
    mapfile -t names < <(for name in "${missing[@]}"; do package_of "$name"; done | sort -u)
    [ "$manager" != pacman ] || options='-S --needed'
    [ "$manager" = apt-get ] || fail "missing: ${missing[*]}. Install them with: sudo $manager $options ${names[*]}"
    need_packages "${names[@]}"
}

# need_packages NAME...: installs the Debian packages that are missing. For tests and packaging, which need Debian.
need_packages() {
    local name missing=()
    [ "$(package_manager)" = apt-get ] || fail "this script needs the Debian packages $*. Run it on Debian 12 or 13"
    for name in "$@"; do
        [ "$(dpkg-query -W -f '${Status}' "$name" 2>/dev/null)" = "install ok installed" ] || missing+=("$name")
    done
    [ ${#missing[@]} != 0 ] || return 0
    can_install || fail "packages are missing. Install them with: sudo apt-get install ${missing[*]}"
    update_package_lists
    apt_step "Installing ${missing[*]}" install -yq --no-install-recommends "${missing[@]}"
}

sudo_is_allowed() { [ "${FORESTAY_SUDO:-}" != no ] && has sudo; }
on_terminal() { [ -t 0 ] && [ -t 2 ]; }

# can_install: this user is root, or can use sudo. Only a terminal gets a password prompt, and not again after a failure.
can_install() {
    [ "$(id -u)" != 0 ] || return 0
    sudo_is_allowed || return 1
    if sudo -n true 2>/dev/null || { on_terminal && sudo -p "Password of %p, to install packages with sudo: " true; }; then return 0; fi
    export FORESTAY_SUDO=no
    return 1
}

# apt_step TEXT ARGUMENT...
apt_step() {
    # apt fails instead of waiting if another script is installing packages.
    local apt_get=(flock --close /var/lib/apt env DEBIAN_FRONTEND=noninteractive apt-get "${@:2}")
    if [ "$(id -u)" = 0 ]; then step "$1" "${apt_get[@]}"; else step "$1 with sudo" sudo "${apt_get[@]}"; fi
}

packages_are_listed=
update_package_lists() {
    if [ -z "$packages_are_listed" ] && can_install; then apt_step "Updating the list of packages" update -q; fi
    packages_are_listed=yes
}

# apt_offers PACKAGE: apt has the package, and this user can install it.
apt_offers() {
    [ "$(package_manager)" = apt-get ] && can_install || return 1
    update_package_lists
    [[ $(LC_ALL=C apt-cache policy "$1") = *"Candidate: "[0-9]* ]]
}

# version_at_least VERSION MINIMUM
version_at_least() { printf '%s\n' "$2" "$1" | sort -C -V; }

build_prerequisites=(ca-certificates cmp git gcc g++ libc-headers libclang)

need_rust() {
    local minimum
    # shellcheck disable=SC2154 # set by machine.sh
    minimum=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' "$root/Cargo.toml")
    need_programs "${build_prerequisites[@]}"
    select_rust "$minimum" && return
    local remedy="curl --proto '=https' -sSf https://sh.rustup.rs | sh"
    if has rustup || [ -n "$(sudo_user_toolchain)" ]; then remedy="rustup update stable && rustup default stable"; fi
    fail "Rust $minimum or newer is needed (found: $(rustc --version 2>/dev/null || echo none)). Install it with: $remedy"
}

# select_rust MINIMUM: puts a recent enough Rust first in PATH.
select_rust() {
    local rustc
    rust_at_least "$1" && return
    while read -r rustc; do
        if PATH=${rustc%/*}:$PATH rust_at_least "$1"; then PATH=${rustc%/*}:$PATH; return; fi
    done < <(type -aP rustc || true; sudo_user_toolchain)
    return 1
}

rust_at_least() { has cargo && [[ $(rustc --version 2>/dev/null) =~ [0-9.]+ ]] && version_at_least "${BASH_REMATCH[0]}" "$1"; }

# sudo_user_toolchain: prints the rustc of the user who ran sudo, which resets PATH and HOME. rustup runs as that user, so root
# writes nothing into their home directory.
sudo_user_toolchain() {
    local home
    [ -n "${SUDO_USER:-}" ] && home=$(getent passwd "$SUDO_USER" | cut -d: -f6) || return 0
    runuser -u "$SUDO_USER" -- env HOME="$home" PATH="$home/.cargo/bin:$PATH" rustup which rustc 2>/dev/null || true
}

need_node() {
    local minimum found
    minimum=$(sed -n 's/.*"node": ">=\([0-9]*\)".*/\1/p' "$root/clients/typescript/package.json")
    found=$(node --version 2>/dev/null) || found=
    has npm && version_at_least "${found#v}" "$minimum" && return
    fail "Node.js $minimum or newer is needed, with npm (found: ${found:-none}). Install it from https://nodejs.org"
}
