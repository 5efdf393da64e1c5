# shellcheck shell=bash disable=SC2154 # root and the architecture's variables are set by machine.sh
# Chooses the static RocksDB library to link (docs/design/0007 and 0056). Sourced by machine.sh.

# rocksdb_environment: the distribution's library if it fits, otherwise one compiled without optimization, which is quicker.
# FORESTAY_ROCKSDB=compile ignores the distribution's.
rocksdb_environment() {
    case ${FORESTAY_ROCKSDB:-auto} in
        auto) if ! library_directory rocksdb >/dev/null && apt_offers librocksdb-dev; then need_packages librocksdb-dev; fi ;;
        compile) ;;
        *) fail "FORESTAY_ROCKSDB must be auto or compile, not $FORESTAY_ROCKSDB" ;;
    esac
    reuse_build
    snappy_environment
    if [ "${FORESTAY_ROCKSDB:-}" != compile ] && system_rocksdb_fits; then
        ROCKSDB_LIB_DIR=$(library_directory rocksdb)
        export ROCKSDB_LIB_DIR
    else
        use_compiled_rocksdb "$(compiled_rocksdb_directory)-unoptimized" 0
    fi
}

# optimized_rocksdb_environment [--if-there]: an optimized library without assertions, which Debian's has.
optimized_rocksdb_environment() {
    if [ "${1:-}" = --if-there ] && [ ! -f "$(compiled_rocksdb_directory)/librocksdb.a" ]; then rocksdb_environment; return; fi
    reuse_build
    snappy_environment
    use_compiled_rocksdb "$(compiled_rocksdb_directory)" 2
}

snappy_environment() {
    # deploy/package lists Debian's Snappy in the SBOM.
    if ! library_directory snappy >/dev/null && apt_offers libsnappy-dev; then need_packages libsnappy-dev; fi
    if SNAPPY_LIB_DIR=$(library_directory snappy); then export SNAPPY_LIB_DIR; else export SNAPPY_COMPILE=1; fi
}

# library_directory NAME: prints the directory of the system's static library.
library_directory() {
    local path
    path=$(gcc -print-file-name="lib$1.a")
    [[ $path = /* ]] && realpath "${path%/*}"
}

# From 7.8 to 9.10, the functions that the engine calls have the same signatures, and the files are interchangeable.
system_rocksdb_fits() {
    local directory version stamp record=$CARGO_TARGET_DIR/rocksdb-probe
    directory=$(library_directory rocksdb) || return 1
    version=$(g++ -E -P -x c++ -include rocksdb/version.h - <<<'ROCKSDB_MAJOR ROCKSDB_MINOR' 2>/dev/null | tail -n 1 | tr ' ' .)
    version_at_least "$version" 7.8 && version_at_least 9.10 "$version" || return 1
    stamp=$(stat -Lc '%n %s %Y' "$directory/librocksdb.a")
    [ "$(cat "$record" 2>/dev/null)" != "$stamp" ] || return 0
    # It may need libraries that the crate does not link, such as liburing.
    g++ -x c++ - -s -o /dev/null -Wl,--gc-sections,--require-defined=rocksdb_open -l:librocksdb.a -lsnappy -lbz2 -llz4 -lz -lzstd \
        -pthread -ldl <<<'int main() {}' 2>/dev/null || return 1
    echo "$stamp" >"$record"
}

compiled_rocksdb_directory() {
    local version
    version=$(sed -n '/^name = "librocksdb-sys"/{n;s/^version = ".*+\(.*\)"/\1/p}' "$root/Cargo.lock")
    echo "$CARGO_TARGET_DIR/rocksdb-$version${cross:+-$architecture}"
}

# use_compiled_rocksdb DIRECTORY OPT_LEVEL
use_compiled_rocksdb() {
    [ -f "$1/librocksdb.a" ] || step "Compiling ${1##*/}, once (about ten minutes on two cores)" compile_rocksdb "$@"
    export ROCKSDB_LIB_DIR=$1
}

compile_rocksdb() {
    local directory=$1 target=()
    [ -z "$cross" ] || target=(--target "$rust_target")
    # An interrupted script leaves this running; the next one waits for it.
    mkdir -p "$directory"
    exec 9>"$directory/lock"
    flock 9
    [ ! -f "$directory/librocksdb.a" ] || return 0
    rm -rf "$directory/build"
    # The source lacks an include that GCC 13 and newer need.
    ROCKSDB_COMPILE=1 CXXFLAGS="-include cstdint ${CXXFLAGS:-}" CARGO_PROFILE_RELEASE_OPT_LEVEL=$2 \
        cargo build --locked --release "${target[@]}" -p librocksdb-sys --target-dir "$directory/build"
    mv "$directory"/build/${cross:+$rust_target/}release/build/librocksdb-sys/*/out/librocksdb.a "$directory/"
    rm -rf "$directory/build"
}
