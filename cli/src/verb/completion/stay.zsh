#compdef stay
# Completion for stay in zsh. Where stay has no words, zsh offers files.
_stay() {
    local -a candidates
    candidates=(${(f)"$(stay __complete "${(@)words[2,CURRENT-1]}" "$PREFIX" 2>/dev/null </dev/null)"})
    if (( ! $#candidates )); then
        compset -P '--*='
        _files
        return
    fi
    compadd -S '' -- ${(M)candidates:#*=}
    compadd -- ${candidates:#*=}
    return 0
}
if [[ $funcstack[1] == _stay ]]; then _stay "$@"; else compdef _stay stay; fi
