# shellcheck shell=dash
# Prints what Forestay uses on this machine. A power cut resets memory and descriptors: hence the age of each process.
name=$(cat /proc/sys/kernel/hostname)
for part in master node; do
    pid=$(systemctl show -P MainPID "forestay-$part")
    set -- "/proc/$pid/fd/"*
    memory=$(awk '/^VmRSS/ { printf "%d MiB resident", $2 / 1024 } /^RssAnon/ { printf " (%d anonymous)", $2 / 1024 }' "/proc/$pid/status")
    echo "$name $part: $memory, $# descriptors, $(ps -o etimes= -p "$pid" | tr -d ' ') s old"
done
echo "$name disk: $(du -sxm /var/lib/forestay | cut -f1) MiB of Forestay's data," \
    "$(df -m --output=used /var/lib/forestay | tr -dc 0-9) MiB in all, $(docker ps -aq | wc -l) containers"
