# shellcheck shell=bash
# The signed checksum list that install.sh and `stay upgrade` verify. Sourced after machine.sh.

# check_signing_key FILE
check_signing_key() {
    [[ $(openssl pkey -in "$1" -noout -text_pub) == ED25519* ]] ||
        fail "$1 is not an Ed25519 private key: create one with openssl genpkey -algorithm ed25519"
}

# write_checksums DIRECTORY KEY: writes SHA256SUMS, and SHA256SUMS.sig unless KEY is empty.
write_checksums() {
    rm -f "$1/SHA256SUMS.sig"
    # shellcheck disable=SC2094 # find leaves SHA256SUMS out
    (cd "$1" && find . -maxdepth 1 -type f ! -name SHA256SUMS -printf '%f\n' | LC_ALL=C sort | xargs -d '\n' sha256sum -- >SHA256SUMS)
    [ -z "$2" ] || openssl pkeyutl -sign -rawin -inkey "$2" -in "$1/SHA256SUMS" -out "$1/SHA256SUMS.sig"
}
