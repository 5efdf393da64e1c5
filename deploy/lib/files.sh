# shellcheck shell=bash
# What an installation consists of, and how it ends. Shared by deploy/install, the uninstaller and the packages. Sourced, not run.

programs=(forestay stay raft-store)
units=(forestay-node forestay-master forestay-up forestay-witness raft-store)
pytest_plugin=(clients/pytest/{forestay_vms.py,pyproject.toml})

# has_vm_harness DIRECTORY: the harness is optional, because it exists only for amd64 and not every build profile includes it.
has_vm_harness() { [ -x "$1/cluster-in-vms" ] && [ -x "$1/vm-agent" ]; }

# place_files PREFIX ETC UNITS: puts programs, their manual and completions, settings and systemd's units in place. Runs in the
# folder of the repository, or of an archive of deploy/package.
place_files() {
    local prefix=$1 etc=$2 folder=$3 name
    (
        umask 022
        mkdir -p "$prefix/bin" "$prefix/share" "$folder"
        for name in "${programs[@]}"; do
            # Machines of a cluster may have been given only what they need.
            [ -x "bin/$name" ] || continue
            # Renamed into its place: a program that runs cannot be written to.
            install -m 755 "$(readlink -f "bin/$name")" "$prefix/bin/.$name.new"
            mv -f "$prefix/bin/.$name.new" "$prefix/bin/$name"
            "bin/$name" manual "$prefix/share"
        done
        if has_vm_harness bin; then
            install -m 755 bin/cluster-in-vms "$prefix/bin/"
            install -D -m 755 -t "$prefix/libexec/forestay" bin/vm-agent
            install -D -m 644 -t "$prefix/share/forestay/pytest" "${pytest_plugin[@]}"
        fi
        install -m 755 deploy/forestay-{start,uninstall} "$prefix/bin/"
        install -D -m 644 deploy/lib/files.sh "$prefix/share/forestay/files.sh"
        install -m 644 deploy/systemd/*.service "$folder/"
    )
    # Flags can have secrets.
    mkdir -p "$etc"
    chmod 700 "$etc"
    if [ -f deploy/systemd/raft-store.conf ] && [ ! -e "$etc/raft-store" ]; then
        install -m 600 deploy/systemd/raft-store.conf "$etc/raft-store"
    fi
}

# remove_files PREFIX UNITS: takes all of it away, but for the settings.
remove_files() {
    local prefix=$1 folder=$2 name
    for name in "${programs[@]}" cluster-in-vms forestay-{start,uninstall}; do
        rm -f "$prefix/bin/$name" "$prefix/share/man/man1/$name.1" "$prefix/share/man/man1/$name"-*.1 \
            "$prefix/share/bash-completion/completions/$name.bash" "$prefix/share/zsh/site-functions/_$name" \
            "$prefix/share/fish/vendor_completions.d/$name.fish"
    done
    for name in bash-completion/completions bash-completion fish/vendor_completions.d fish man/man1 zsh/site-functions zsh; do
        rmdir "$prefix/share/$name" 2>/dev/null || true
    done
    for name in "${units[@]}"; do rm -f "$folder/$name.service"; done
    rm -rf "$prefix"/{share,libexec}/forestay
    rmdir "$prefix/libexec" 2>/dev/null || true
    # Where earlier builds had the programs.
    rm -rf "$prefix/lib/forestay"
}

# remove_settings ETC: takes away the settings that installation and forestay-start have written. Other files are the
# administrator's: keys of encrypted objects, without which no backup can be read.
remove_settings() {
    rm -f "$1"/{up,master,node,witness,raft-store,release.pub}
    [ ! -d "$1" ] || rmdir "$1" 2>/dev/null || echo "Kept your files: $(printf '%s ' "$1"/*)"
}

# reset_machine PROGRAM ETC FLAG...: `forestay reset`. Containers bear the name of their node, which flags can have set.
reset_machine() {
    local program=$1 etc=$2 name
    shift 2
    name=$(cat "$etc"/{node,up,master} 2>/dev/null | grep -o -m 1 -e '--node-name[= ][^ ]*' || true)
    # shellcheck disable=SC2086 # a flag and its value
    "$program" reset $name "$@"
}

# finish_package_install UNITS: runs after dpkg or rpm has unpacked the files. Starts and restarts nothing.
finish_package_install() {
    local unit wanted=/etc/systemd/system/multi-user.target.wants
    if [ -e /usr/local/bin/forestay ] && [ -e /etc/systemd/system/forestay-master.service ]; then
        echo "Replacing the installation in /usr/local. Data and flags are kept."
        remove_files /usr/local /etc/systemd/system
        for unit in "${units[@]}"; do
            if [ -L "$wanted/$unit.service" ]; then ln -sfn "$1/$unit.service" "$wanted/$unit.service"; fi
        done
    fi

    if [ -d /run/systemd/system ]; then
        systemctl daemon-reload
        for unit in "${units[@]}"; do
            if systemctl --quiet is-active "$unit"; then
                echo "$unit keeps running the previous version until you run: systemctl restart $unit"
            fi
        done
    fi
    if [ ! -e /var/lib/forestay ]; then
        echo "To start a single-node cluster: forestay-start up. For several machines: forestay-start --help"
    fi
}

# stop_machine PREFIX: stops and disables the services, removes the pods, and keeps all data.
stop_machine() {
    local unit
    if [ -d /run/systemd/system ]; then systemctl stop "${units[@]}"; fi
    if [ -e /var/lib/forestay ] && ! reset_machine "$1/bin/forestay" /etc/forestay --keep-data; then
        echo "Containers, pod network or service rules may remain; see the error above."
    fi
    for unit in "${units[@]}"; do rm -f "/etc/systemd/system/multi-user.target.wants/$unit.service"; done
}
