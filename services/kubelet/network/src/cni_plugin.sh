# shellcheck shell=sh disable=SC2154
# The CNI plugin of Forestay's own pod network. The node writes this file.
set -eu
cat >/dev/null
case $CNI_COMMAND in
VERSION) echo '{"cniVersion":"0.4.0","supportedVersions":["0.4.0"]}' ;;
ADD)
    # In place of the plugin loopback: the kubelet brings that interface up with the other.
    [ "$CNI_IFNAME" != lo ] || exec echo '{"cniVersion":"0.3.1"}'
    answer=$pipes/$$
    trap 'rm -f "$answer"' EXIT
    [ -p "$answer" ] || mkfifo -m 600 "$answer"
    exec 3<>"$answer"
    printf '%s\t%s\t%s\n' $$ "$CNI_NETNS" "${CNI_ARGS:-}" >"$pipes/requests"
    read -r status result <&3
    printf '%s\n' "$result"
    exit "$status"
    ;;
esac
