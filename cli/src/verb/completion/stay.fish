# Completion for stay in fish. Where stay has no words, fish offers files.
function __stay_complete
    set -l words (commandline -opc)
    set -l last (commandline -ct)
    set -e words[1]
    set -l candidates (stay __complete $words "$last" 2>/dev/null </dev/null)
    if set -q candidates[1]
        printf '%s\n' $candidates
    else
        __fish_complete_path "$last"
    end
end
complete -c stay -e
complete -c stay -f -a '(__stay_complete)'
