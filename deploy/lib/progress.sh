# shellcheck shell=bash
# Says how far a build is. Cargo counts crates, but the last thirty of them take half of the time. Sourced after machine.sh.

# One of our crates takes as long as an average library for each so many bytes of its source.
bytes_per_library=17000

# build_with_progress PROFILE SELECTION...: cargo build, with a line every 20 seconds.
build_with_progress() {
    local profile=$1; shift
    cargo fetch --locked --quiet
    cargo build --locked --quiet --message-format=json-render-diagnostics --profile "$profile" "$@" |
        report_progress <(crate_weights "$@")
}

# crate_weights SELECTION...: a line for each crate: its name and version, or the folder of one of ours, after its weight.
crate_weights() {
    local name version folder
    cargo tree --locked --edges=no-dev --prefix=none --color=never "$@" | sed 's/ (\*)$//; s/ (proc-macro)//; /^$/d' | sort -u |
        while read -r name version folder; do
            if [ -z "$folder" ]; then
                echo "1 $name-${version#v}"
            else
                folder=${folder:1:-1}
                echo "$(($(du -sb "$folder/src" | cut -f1) / bytes_per_library + 1)) $folder"
            fi
        done
}

# report_progress WEIGHTS: reads cargo's messages. What was built before counts for nothing.
report_progress() {
    local -A weights
    local weight crate message total=0 built=0 began=$SECONDS reported=$SECONDS
    local artifact='^\{"reason":"compiler-artifact".*"manifest_path":"([^"]*)/Cargo.toml"'
    while read -r weight crate; do weights[$crate]=$weight total=$((total + weight)); done <"$1"
    while read -r message; do
        [[ $message != *'"custom-build"'* && $message =~ $artifact ]] || continue
        crate=${BASH_REMATCH[1]}
        [ -n "${weights[$crate]:-}" ] || crate=${crate##*/}
        weight=${weights[$crate]:-0} weights[$crate]=0
        if [[ $message = *'"fresh":true'* ]]; then total=$((total - weight)); else built=$((built + weight)); fi
        if [ $((SECONDS - reported)) -ge 20 ] && [ $built -gt 0 ] && [ $built -lt $total ]; then
            reported=$SECONDS
            printf '    %2d %% after %d:%02d, about %d min left\n' $((100 * built / total)) $(((SECONDS - began) / 60)) \
                $(((SECONDS - began) % 60)) $(((SECONDS - began) * (total - built) / built / 60 + 1))
        fi
    done
}
