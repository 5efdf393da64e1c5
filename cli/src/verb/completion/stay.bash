# shellcheck shell=bash
# Completion for stay in bash. Where stay has no words, bash offers files.
_stay() {
    local line=${COMP_LINE:0:COMP_POINT} words candidate kept
    read -ra words <<<"$line"
    [[ $line == *[[:space:]] ]] && words+=("")
    # bash replaces only what follows the last = or : of a word.
    kept=${words[${#words[@]} - 1]}
    kept=${kept%"${kept##*["${COMP_WORDBREAKS//[^=:]/} "]}"}
    COMPREPLY=()
    while IFS= read -r candidate; do
        COMPREPLY+=("${candidate#"$kept"}")
    done < <(stay __complete "${words[@]:1}" 2>/dev/null </dev/null)
    [[ ${COMPREPLY[0]-} == *= ]] && compopt -o nospace 2>/dev/null
    return 0
}
complete -o default -F _stay stay
