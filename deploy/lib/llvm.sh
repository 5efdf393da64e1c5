# shellcheck shell=bash
# Finds the llvm-profdata that can read this Rust's raw profiles, whose format changes between major versions of LLVM.

# find_llvm_profdata: sets `llvm_profdata`.
find_llvm_profdata() {
    local major prefix
    major=$(rustc -vV | sed -n 's/^LLVM version: \([0-9]*\).*/\1/p')
    prefix=$CARGO_TARGET_DIR/llvm-tools-$major
    for llvm_profdata in "$(rustc --print target-libdir)/../bin/llvm-profdata" "llvm-profdata-$major" "$prefix/bin/llvm-profdata"; do
        if has "$llvm_profdata"; then return; fi
    done
    (step "Unpacking LLVM $major from Debian unstable" unpack_llvm_profdata "$major" "$prefix")
}

# unpack_llvm_profdata MAJOR DIRECTORY: Debian unstable has a new LLVM long before the stable releases do. The binary needs that
# distribution's C library, so it runs with its own loader, and nothing is installed on the machine.
unpack_llvm_profdata() {
    local major=$1 directory=$2 apt=$2/apt package libraries
    local options=(-o "Dir::Etc::sourcelist=$apt/sources.list" -o Dir::Etc::sourceparts=/dev/null -o "Dir::State=$apt"
        -o "Dir::State::status=$apt/status" -o "Dir::Cache=$apt" -o APT::Sandbox::User=root)
    rm -rf "$directory"
    mkdir -p "$apt"/{lists,archives}/partial "$directory/bin" && touch "$apt/status" || return
    echo "deb [target=Packages] http://deb.debian.org/debian unstable main" >"$apt/sources.list"
    apt-get "${options[@]}" update -q --error-on=any || return
    apt-get "${options[@]}" install -yq --download-only --no-install-recommends "llvm-$major" || return
    for package in "$apt"/archives/*.deb; do dpkg -x "$package" "$directory" || return; done
    rm -rf "$apt"
    libraries=$directory/usr/lib/$(uname -m)-linux-gnu
    install /dev/stdin "$directory/bin/llvm-profdata" <<EOF
#!/usr/bin/env bash
exec ${libraries@Q}/ld-linux-*.so.? --library-path ${libraries@Q} ${directory@Q}/usr/lib/llvm-$major/bin/llvm-profdata "\$@"
EOF
}
