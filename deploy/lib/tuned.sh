# shellcheck shell=bash disable=SC2154 # machine.sh sets the architecture's variables
# The packaged and benchmarked build: static, with LTO and profile-guided optimization (docs/design/0084).

# shellcheck source=deploy/lib/llvm.sh
. "$root/deploy/lib/llvm.sh"

# Every cargo command selects the same packages, so that dependencies get the same features and symbol names.
tuned_packages=(-p forestay -p stay -p raft-store -p tests -p vm -p store-bench)

# For both builds of profile-guided optimization. At level "s", crates share the instances of generic functions. Without the
# attribute `optsize`, LLVM still inlines the calls that the profile shows to be frequent. C code keeps cargo's level.
guided_flags="-C opt-level=s -C llvm-args=-force-remove-attribute=optsize"

# tuned_environment [ARCHITECTURE]: sets `tuned`, the directory of the results, and the flags for static linking.
tuned_environment() {
    need_rust
    choose_architecture "${1:-}"
    [ -z "$cross" ] || need_cross_compilers
    need_programs ld.lld
    optimized_rocksdb_environment ""
    tuned=$CARGO_TARGET_DIR/static/$architecture
    mkdir -p "$tuned/bin"
    # RocksDB's crate asks for the shared C++ library. The linker finds the static one here first.
    ln -sfn "$("${cross}gcc" -print-file-name=libstdc++.a)" "$tuned/"
    # A cross-compiling GCC does not look for the linker in PATH.
    ln -sfn "$(command -v ld.lld)" "$tuned/"
    static_flags="-C target-feature=+crt-static -L native=$tuned"
    static_flags+=" -C link-arg=-B$tuned -C link-arg=-fuse-ld=lld -C link-arg=-Wl,--icf=all"
    # Static arm64 binaries have a fixed address, so Rust's functions need no GOT entries. See check_arm64_got.
    [ "$architecture" != arm64 ] || static_flags+=" -C relocation-model=static"
    if version_at_least "$(getconf GNU_LIBC_VERSION | cut -d' ' -f2)" 2.36; then
        static_flags+=" -C link-arg=-Wl,--pack-dyn-relocs=relr"
    fi
}

# tuned_cargo RUSTFLAGS ARGUMENT...: `--target` keeps the flags away from build scripts and macros.
tuned_cargo() {
    RUSTFLAGS="${RUSTFLAGS:-} $static_flags $1" \
        cargo build --locked --profile tuned --target "$rust_target" "${tuned_packages[@]}" "${@:2}"
}

# build_instrumented PROGRAM...: LLVM inserts counters before it inlines, so this build can omit inlining and LTO. That is done
# with flags because another cargo profile would change the symbol names by which the counters are matched.
build_instrumented() {
    local flags="-C profile-generate -C lto=off -C linker-plugin-lto=no -C embed-bitcode=no -C no-vectorize-loops -C no-vectorize-slp"
    flags+=" -C llvm-args=-inline-threshold=0 -C llvm-args=-inlinehint-threshold=0"
    # The counters live in a mapped file, so they survive SIGKILL and _exit. That mode cannot record values.
    flags+=" -C llvm-args=-runtime-counter-relocation -C llvm-args=-disable-vp"
    tuned_cargo "$guided_flags $flags" "${@/#/--bin=}"
}

# build_tuned PROGRAM...: leaves stripped binaries in $tuned/bin.
build_tuned() {
    local results=$CARGO_TARGET_DIR/$rust_target/tuned flags="" features=() name
    if choose_profile; then
        flags="-C profile-use=$tuned/profile/merged.profdata -C llvm-args=-disable-vp -C linker=$tuned/link-in-order"
        # Fat LTO is single-threaded, so it is used only when a profile marks most code as cold.
        flags+=" -C lto=fat $guided_flags"
        # A path in the checkout would make each clone rebuild everything.
        cp "$root/deploy/lib/link-in-order" "$tuned/"
    fi
    [[ " $* " != *" store-bench "* ]] || features=(--features store-bench/etcd-client)
    FORESTAY_FUNCTION_ORDER=$tuned/profile/order tuned_cargo "$flags" "${features[@]}" "${@/#/--bin=}"
    for name in "$@"; do
        [ "$architecture" != arm64 ] || check_arm64_got "$results/$name"
        "${cross}strip" -o "$tuned/bin/$name.new" "$results/$name"
        mv "$tuned/bin/$name"{.new,}
    done
}

# choose_profile: succeeds if $tuned/profile is to be used, after bringing it up to date.
choose_profile() {
    local obstacle
    case ${FORESTAY_PGO:-auto} in
        off) return 1 ;;
        reuse) [ -d "$tuned/profile" ] || fail "FORESTAY_PGO=reuse, but there is no profile yet: build once without it"; return ;;
        auto | require) ;;
        *) fail "FORESTAY_PGO must be auto, require, reuse or off, not $FORESTAY_PGO" ;;
    esac
    if [ -n "$cross" ]; then
        obstacle="this machine cannot run $architecture binaries"
    elif [ "$(package_manager)" != apt-get ] || ! unshare --net --mount true 2>/dev/null; then
        obstacle="the training workloads need Debian, and root with permission to create namespaces"
    elif ! find_llvm_profdata; then
        obstacle="no llvm-profdata matches this Rust; run \`rustup component add llvm-tools\`"
    else
        update_profile
        return
    fi
    [ "${FORESTAY_PGO:-}" != require ] || fail "cannot use profile-guided optimization: $obstacle"
    say "Warning: building larger and slower binaries without profile-guided optimization: $obstacle"
    return 1
}

# update_profile: trains again if a server has changed. It runs in a condition, where `set -e` has no effect.
update_profile() {
    local profile=$tuned/profile/merged.profdata
    build_instrumented forestay raft-store stay bench node-bench store-bench || fail "the instrumented build failed: see above"
    if [ "$profile" -nt "$results/forestay" ] && [ "$profile" -nt "$results/raft-store" ]; then return; fi
    "$root/tests/bench/train" "$results" "$llvm_profdata" "$tuned/profile" ||
        fail "a training workload failed: see above. FORESTAY_PGO=off builds without a profile"
}

# check_arm64_got BINARY: glibc reaches only the first 32 KiB of the GOT. lld 14 does not report that, and the binary crashes at startup.
check_arm64_got() {
    local bytes
    bytes=$("${cross}size" -A "$1" | awk '$1 == ".got" { print $2 }')
    [ "$bytes" -le $((28 * 1024)) ] ||
        fail "$1 has a GOT of $bytes bytes, too large for glibc: remove $ROCKSDB_LIB_DIR, and build with CXXFLAGS=-fno-PIC"
}

# build_for_measuring PROGRAM: builds the packaged binaries and this tool, and exports their directory as FORESTAY_BIN.
build_for_measuring() {
    tuned_environment ""
    build_tuned forestay stay raft-store "$1"
    export FORESTAY_BIN=$tuned/bin
}
