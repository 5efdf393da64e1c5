#!/bin/sh
# The one-line installer. Everything runs from the last line, so a truncated copy of this script does nothing.
set -eu

# deploy/release fills these in. The key is an Ed25519 public key in base64.
release_url=''
release_key=''
# The keys that later installations and `stay upgrade` trust.
kept_keys=/etc/forestay/release.pub

usage() {
    cat <<'TEXT'
Installs or upgrades Forestay: install.sh [OPTION]... [ROLE [FLAG]...]

  up                                                    a cluster on this machine alone; the default on a new machine
  up --join ADDRESS --token TOKEN                       joins a cluster as both master and node
  master --init                                         the first master of a larger cluster
  master | node | witness --join ADDRESS --token TOKEN  joins a cluster

Options:
  --url URL                   the directory of a release, such as a mirror or file:///PATH
  --public-key FILE           the Ed25519 key that signed the release, in PEM; replaces /etc/forestay/release.pub
  --format deb|rpm|archive    the default depends on the distribution
  --no-start                  installs without checking, starting or restarting anything
  --allow-downgrade           installs a release older than the installed one

forestay-uninstall removes Forestay and keeps its data.
TEXT
}

say() { printf '==> %s\n' "$*"; }
fail() { printf 'error: %s\n' "$*" >&2; exit 1; }
reject() { fail "$*. Nothing was changed"; }
has() { command -v "$1" >/dev/null 2>&1; }
has_kept_keys() { [ -e $kept_keys ] || [ -L $kept_keys ]; }

main() {
    key_file='' format='' start=yes allow_downgrade=''
    while [ $# -gt 0 ]; do
        case $1 in
            --url=* | --public-key=* | --format=*) option=$1; shift; set -- "${option%%=*}" "${option#*=}" "$@"; continue ;;
            --url) release_url=${2:?--url needs a URL}; shift ;;
            --public-key) key_file=${2:?--public-key needs a file}; shift ;;
            --format) format=${2:?--format needs deb, rpm or archive}; shift ;;
            --no-start) start='' ;;
            --allow-downgrade) allow_downgrade=yes ;;
            -h | --help) usage; return ;;
            up | master | node | witness) break ;;
            *) reject "unknown option or role ${1%%=*}; the flags of a role follow its name (see --help)" ;;
        esac
        shift
    done
    case " $* " in *" --help "* | *" -h "*) usage; return ;; esac
    [ -n "$start" ] || [ $# = 0 ] || reject "--no-start cannot be combined with the role $1"
    if [ -z "$release_url" ] || { [ -z "$release_key$key_file" ] && ! has_kept_keys; }; then
        reject "this copy of the installer is not part of a release: pass --url and --public-key"
    fi
    # sudo omits /usr/local/bin on RHEL.
    PATH=$PATH:/usr/local/bin:/usr/sbin:/sbin
    inspect_machine
    choose_format
    [ -z "$start" ] || find_enabled_roles "${1:-}"

    # Not in /tmp, which may be small or mounted noexec.
    work=$(mktemp -d /var/lib/forestay-install.XXXXXX)
    trap 'rm -rf "$work"' EXIT
    trap 'exit 1' HUP INT TERM
    fetch_checksums
    choose_package
    fetch_package
    keep_key
    "install_$format" || fail "could not install $package: fix the error above, then run the installer again"
    say "Installed Forestay $version"
    [ -z "$start" ] || start_services "$@"
}

# Sets `processor` and `architecture`.
inspect_machine() {
    [ "$(uname -s)" = Linux ] || reject "a cluster needs Linux; for the command line alone, download stay from $release_url"
    [ "$(id -u)" = 0 ] || reject "run the installer as root"
    processor=$(uname -m)
    case $processor in
        x86_64) architecture=amd64 ;;
        aarch64) architecture=arm64 ;;
        *) reject "there is no build for $processor, only for x86_64 and aarch64" ;;
    esac
    for tool in bash curl openssl sha256sum; do has $tool || reject "$tool is missing: install it first"; done
    case $(openssl version) in
        "OpenSSL "[01].* | LibreSSL*) reject "verifying the signature needs OpenSSL 3 or later, but this is $(openssl version)" ;;
    esac
}

# Sets `format`. An existing installation keeps its format.
choose_format() {
    # shellcheck source=/dev/null
    family=$(if [ -f /etc/os-release ]; then . /etc/os-release; echo "${ID:-} ${ID_LIKE:-}"; fi)
    case " $family " in
        # A 64-bit kernel may run a 32-bit distribution, as on a Raspberry Pi.
        *" debian "* | *" ubuntu "*) [ "$(dpkg --print-architecture)" = $architecture ] && default=deb || default=archive ;;
        *" fedora "* | *" rhel "*) has dnf && [ ! -e /run/ostree-booted ] && default=rpm || default=archive ;;
        *) default=archive ;;
    esac
    [ ! -e /usr/local/bin/forestay ] || default=archive
    format=${format:-$default}
    case $format in
        deb) tool=apt-get ;;
        rpm) tool=dnf ;;
        archive) tool=tar ;;
        *) reject "--format must be deb, rpm or archive, not $format" ;;
    esac
    has $tool || reject "the format $format needs $tool: install it, or choose another --format"
}

# find_enabled_roles NEW_ROLE: sets `enabled`, in restart order.
find_enabled_roles() {
    [ -d /run/systemd/system ] || reject "systemd is not running: pass --no-start, and run forestay yourself"
    enabled=''
    for role in up master witness node; do
        if is_running $role || systemctl is-enabled --quiet forestay-$role 2>/dev/null; then enabled="$enabled $role"; fi
        case $role:$1 in
            up:master | up:node | master:up | node:up)
                ! is_running $role || reject "forestay-$role is running and conflicts with $1; omit the role to upgrade" ;;
        esac
    done
}

is_running() { systemctl is-active --quiet "forestay-$1"; }

# download NAME BYTES_MAX
download() {
    curl --fail --silent --show-error --location --retry 3 --connect-timeout 30 --speed-limit 100 --speed-time 60 \
        --max-filesize "$2" --output "$work/$1" --url "${release_url%/}/$1" || reject "could not download $1 from $release_url"
}

# Sets `key` to the one that signed the release. A kept key overrides this script's, which may come from the same mirror.
fetch_checksums() {
    keys=$release_key remedy=''
    if [ -n "$key_file" ]; then
        keys=$(openssl pkey -pubin -in "$key_file" 2>/dev/null | grep -v '^-') || reject "$key_file is not a public key in PEM"
    elif has_kept_keys; then
        # An Ed25519 key takes one line of PEM.
        keys=$(grep -oE '^[A-Za-z0-9+/]{59}=' $kept_keys) || reject "$kept_keys has no Ed25519 public key: pass --public-key"
        remedy=". This machine trusts $kept_keys; to trust another key, pass --public-key"
    fi
    download SHA256SUMS 1M
    download SHA256SUMS.sig 1M
    for key in $keys; do
        printf '%s\n' '-----BEGIN PUBLIC KEY-----' "$key" '-----END PUBLIC KEY-----' >"$work/release.pub"
        if openssl pkeyutl -verify -rawin -pubin -inkey "$work/release.pub" -in "$work/SHA256SUMS" \
            -sigfile "$work/SHA256SUMS.sig" >/dev/null 2>&1; then return; fi
    done
    reject "the signature of SHA256SUMS is invalid: the release is damaged, or was signed with another key$remedy"
}

# Runs before the installation, so that an interruption cannot leave Forestay installed without its key.
keep_key() {
    if grep -qs "^$key" $kept_keys; then return; fi
    [ -d /etc/forestay ] || mkdir -m 700 /etc/forestay
    install -m 644 "$work/release.pub" $kept_keys.new
    sync $kept_keys.new
    mv $kept_keys.new $kept_keys
    sync /etc/forestay
    say "Upgrades must be signed with the key in $kept_keys"
}

# Sets `package`, `version` and `is_downgrade` from the signed list.
choose_package() {
    case $format in
        deb) prefix=forestay_ suffix=_$architecture.deb ;;
        rpm) prefix=forestay- suffix=-1.$processor.rpm ;;
        archive) prefix=forestay- suffix=-linux-$processor.tar.gz ;;
    esac
    version=$(sed -n "s/^[0-9a-f]\{64\}  $prefix\([0-9][0-9A-Za-z.+~]*\)$suffix\$/\1/p" "$work/SHA256SUMS" | sort -V | tail -n 1)
    [ -n "$version" ] || reject "the release has no ${prefix}VERSION$suffix; try another --format"
    package=$prefix$version$suffix
    # An old release has a valid signature too, so a stale mirror must not cause a downgrade.
    installed=$(installed_version) is_downgrade=''
    if [ "$(printf '%s\n' "$installed" "$version" | sort -V | tail -n 1)" != "$version" ]; then
        [ -n "$allow_downgrade" ] || reject "release $version is older than the installed $installed: pass --allow-downgrade to install it"
        is_downgrade=yes
    fi
}

installed_version() {
    if dpkg-query --search /usr/bin/forestay >/dev/null 2>&1; then
        dpkg-query --show forestay | cut -f 2
    elif rpm --query forestay >/dev/null 2>&1; then
        rpm --query --queryformat '%{VERSION}' forestay
    else
        forestay --version 2>/dev/null | cut -d ' ' -f 2
    fi
}

fetch_package() {
    say "Downloading $package"
    download "$package" 1G
    (cd "$work" && grep -qxF "$(sha256sum "$package")" SHA256SUMS) ||
        reject "$package does not match its signed checksum: the download is incomplete or was modified; try again"
}

install_deb() {
    # apt reads the package as an unprivileged user.
    chmod a+rX "$work" "$work/$package"
    apt-get update --quiet || say "Could not update the package lists; using the existing ones"
    # The container runtime is a recommendation, because Docker can replace it.
    DEBIAN_FRONTEND=noninteractive apt-get install --yes --quiet --install-recommends --no-remove ${is_downgrade:+--allow-downgrades} \
        -o DPkg::Lock::Timeout=300 -o Dpkg::Options::=--force-confold "$work/$package" || return
    command -v drbdsetup >/dev/null || install_drbd || say "Could not install drbd-utils, which only replicated volumes need"
}

# The package recommends a mail server, and loads the module at boot with large memory pools. Nodes load it when they need it.
# Uninstalling Forestay keeps drbd-utils, so it also keeps the mask.
install_drbd() {
    DEBIAN_FRONTEND=noninteractive apt-get install --yes --quiet --no-install-recommends --no-remove --no-upgrade \
        -o DPkg::Lock::Timeout=300 drbd-utils || return
    [ ! -d /etc/modules-load.d ] || [ -e /etc/modules-load.d/drbd.conf ] || ln -s /dev/null /etc/modules-load.d/drbd.conf
}

# The RPM has no OpenPGP signature, but its signed checksum has been verified. Unlike --nogpgcheck, this still checks dependencies.
install_rpm() { dnf install --assumeyes --setopt=install_weak_deps=True --setopt=localpkg_gpgcheck=False "$work/$package"; }

install_archive() { tar -xzf "$work/$package" -C "$work" && "$work/forestay-$version/deploy/install"; }

# start_services [ROLE FLAG...]
start_services() {
    # A D-Bus that was just installed as a dependency is not running yet. The preflight check reports a failure.
    [ -S /run/dbus/system_bus_socket ] || systemctl start dbus.socket dbus.service 2>/dev/null || true
    if [ $# = 0 ] && [ -z "$enabled" ] && is_new_machine; then set -- up; fi
    if [ $# != 0 ] && is_running "$1"; then
        [ $# = 1 ] || say "forestay-$1 is already running and keeps its flags; change them with: forestay service start $1 FLAGS"
        set --
    fi
    restarted=''
    for role in $enabled; do
        is_running "$role" || continue
        preflight "$role"
        say "Restarting forestay-$role; pods keep running"
        timeout 300 systemctl restart "forestay-$role" || fail "forestay-$role did not become ready: see journalctl -u forestay-$role"
        restarted=yes
    done
    if [ $# != 0 ]; then
        preflight "$@"
        forestay-start "$@"
    elif [ -z "$restarted" ]; then
        say "Nothing was started, because this machine has had a role. To resume it: forestay-start up | master | node | witness"
    fi
}

# A former member of a cluster must not become a cluster of its own by default.
is_new_machine() {
    for path in /var/lib/forestay/* /etc/forestay/data-dir /etc/forestay/master /etc/forestay/node /etc/forestay/witness; do
        [ ! -e "$path" ] || return 1
    done
}

# preflight ROLE [FLAG]...: without flags, it uses those that forestay-start has saved.
preflight() {
    # The check then rejects configuration files whose meaning has changed since that version.
    export FORESTAY_UPGRADE_FROM="$installed"
    if [ $# = 1 ] && [ -f "/etc/forestay/$1" ]; then
        sed -n 's/^FLAGS="\(.*\)"$/FLAGS=\1/; s/^FLAGS=//p' "/etc/forestay/$1" | xargs forestay check "$1"
    else
        forestay check "$@"
    fi || fail "the preflight check failed, so forestay-$1 was left as it was: fix the problems above, then run the installer again"
}

# The braces make a truncated line a syntax error.
{ main "$@" </dev/null; }
