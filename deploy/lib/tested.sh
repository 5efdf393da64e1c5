# shellcheck shell=bash disable=SC2154 # machine.sh sets root
# Checks that packages contain the binaries that passed the tests. Sourced after machine.sh.

# binary_digests DIRECTORY: prints the SHA-256 digest and the name of each Forestay binary below the directory.
binary_digests() {
    find -H "$1" -regextype posix-extended -regex '.*/(forestay|stay|raft-store|cluster-in-vms|vm-agent)' -xtype f -perm -100 \
        -exec sha256sum -- {} + | sed 's| .*/| |' | sort -u
}

# package_test_record ARCHITECTURE: prints the file in which tests/install/package lists the binaries that passed.
package_test_record() { echo "$CARGO_TARGET_DIR/results/packages-$1.sha256"; }

# tested_digests ARCHITECTURE: the release level covers this machine's architecture, and the package test covers the other.
tested_digests() {
    if [ "$1" = "$(machine_architecture)" ]; then
        binary_digests "${FORESTAY_BIN:-$CARGO_TARGET_DIR/static/$1/bin}"
    else
        cat "$(package_test_record "$1")" 2>/dev/null ||
            fail "no $1 binaries have passed: run tests/install/package on an $1 machine, and copy its record to $(package_test_record "$1")"
    fi
}

# unpack PACKAGE DIRECTORY
unpack() {
    local layer
    case $1 in
        *.deb) dpkg-deb --extract "$1" "$2" ;;
        *.rpm) rpm2archive - <"$1" | tar -xz -C "$2" ;;
        *.tar.gz) tar -xzf "$1" -C "$2" ;;
        *.tar)
            layer=$(tar -xOf "$1" manifest.json | jq -er '[.[].Layers[]] | select(length == 1)[0]') &&
                tar -xOf "$1" "$layer" | tar -xz -C "$2" ./usr/local/bin
            ;;
    esac
}

# check_package PACKAGE ARCHITECTURE
check_package() (
    tested=$(tested_digests "$2") || exit
    tree=$(mktemp -d "${TMPDIR:-/tmp}/forestay-release.XXXXXX")
    trap 'rm -rf "$tree"' EXIT
    unpack "$1" "$tree" || fail "cannot unpack $1: create it again with deploy/package"
    packaged=$(binary_digests "$tree")
    [ -n "$packaged" ] || fail "$1 contains no Forestay binary: create it again with deploy/package"
    while read -r digest name; do
        grep -qxF "$digest $name" <<<"$tested" ||
            fail "$name in $1 is not the tested binary: remove that file, and run deploy/package --programs with the directory of the tested binaries"
    done <<<"$packaged"
)

# require_tested DIRECTORY
require_tested() {
    local file
    "$root/tests/run" release --status ||
        fail "the release tests have not passed on these binaries: run tests/run release, or pass --untested to sign them anyway"
    need_programs jq rpm
    while IFS= read -r -d '' file; do
        case ${file##*/} in
            *_amd64.deb | *.x86_64.rpm | *-linux-x86_64.tar.gz | *-image-*-amd64.tar) check_package "$file" amd64 ;;
            *_arm64.deb | *.aarch64.rpm | *-linux-aarch64.tar.gz | *-image-*-arm64.tar) check_package "$file" arm64 ;;
            stay-*-macos-*.tar.gz | stay-*-windows-*.zip) say "The release tests do not cover ${file##*/}" ;;
            *.json | *.md | *.txt | SHA256SUMS | SHA256SUMS.sig | install.sh | release.pub) ;;
            *) fail "cannot check $file, because deploy/package creates no such file: remove it, or pass --untested" ;;
        esac
    done < <(find -H "$1" -maxdepth 1 -type f -print0)
}
