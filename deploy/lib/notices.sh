# shellcheck shell=bash
# Collects the licenses of the libraries in the programs: most of them ask to be passed on with every copy. Sourced by
# deploy/package.

# notices SBOM METADATA PACKAGE...: prints the license files of the SBOM's crates, which METADATA (`cargo metadata`) locates, of
# the console's libraries, and of Debian's packages. A text that several have stands once.
notices() {
    local sbom=$1 metadata=$2 name license crate file sum files
    local -A first
    shift 2
    echo "Forestay's binaries contain these libraries."
    while IFS=$'\t' read -r name license crate; do
        printf '\n======== %s: %s\n' "$name" "$license"
        # Crates that wrap a library of C have its source, and its license, further down.
        mapfile -t files < <(cd "$crate" && find . -maxdepth 4 -type f -regextype posix-extended \
            -iregex '.*/(licen[cs]e|copying|copyright|notice)[^/]*' ! -name '*.rs' ! -path '*/.*' -printf '%P\n' | LC_ALL=C sort)
        [ ${#files[@]} != 0 ] || echo "The crate does not include a license file: https://crates.io/crates/${name% *}"
        for file in "${files[@]}"; do
            sum=$(sha256sum <"$crate/$file")
            if [ -n "${first[$sum]:-}" ]; then
                echo "---- $file: the same as ${first[$sum]}"
            else
                first[$sum]="$file of $name"
                printf -- '---- %s\n%s\n' "$file" "$(<"$crate/$file")"
            fi
        done
    done < <(jq -r --slurpfile sbom "$sbom" '
        ($sbom[0].components | INDEX(.purl)) as $linked
        | .packages | sort_by(.name, .version)[] | select(.source and $linked["pkg:cargo/\(.name)@\(.version)"])
        | ["\(.name) \(.version)", .license // "see below", (.manifest_path | rtrimstr("/Cargo.toml"))] | @tsv' "$metadata")
    cat services/console/assets/vendor/licenses.txt
    for name in "$@"; do
        printf '\n======== %s\n' "$(dpkg-query --show --showformat '${source:Package} ${source:Version}, of Debian' "$name")"
        cat "/usr/share/doc/${name%:*}/copyright"
    done
}
