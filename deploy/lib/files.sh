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
        for name in deploy/systemd/*.service; do
            if [[ $name = */forestay-* ]] && has_custom_paths "$folder/${name##*/}"; then
                echo "Kept $folder/${name##*/}, because its paths were edited"
            else
                install -m 644 "$name" "$folder/"
            fi
        done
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
    for name in "${units[@]}"; do
        if [[ $name = forestay-* ]] && has_custom_paths "$folder/$name.service"; then
            echo "Kept $folder/$name.service, because its paths were edited"
        else
            rm -f "$folder/$name.service"
        fi
    done
    rm -rf "$prefix"/{share,libexec}/forestay
    rmdir "$prefix/libexec" 2>/dev/null || true
    # Where earlier builds had the programs.
    rm -rf "$prefix/lib/forestay"
}

# remove_settings ETC: takes away the settings that installation and forestay-start have written. Other files are the
# administrator's: keys of encrypted objects, without which no backup can be read.
remove_settings() {
    rm -f "$1"/{up,master,node,witness,data-dir,raft-store,release.pub}
    [ ! -d "$1" ] || rmdir "$1" 2>/dev/null || echo "Kept your files: $(printf '%s ' "$1"/*)"
}

# has_custom_paths UNIT_FILE: replacing such a unit would start its service without its data.
has_custom_paths() {
    [ -f "$1" ] && grep -qE -e '--data-dir|--config|FORESTAY_(DATA_DIR|CONFIG)|ReadWritePaths' \
        <<<"$(sed '/^#/d; s|--data-dir /var/lib/forestay/node ||' "$1")"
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
    if [ ! -e /var/lib/forestay ] && [ ! -e /etc/forestay/data-dir ]; then
        echo "To start a single-node cluster: forestay service start up"
    fi
}

# stop_machine PREFIX: stops and disables the services, removes the pods, and keeps all data. A failed cleanup must not make
# a package impossible to remove.
stop_machine() {
    local unit
    if [ -d /run/systemd/system ]; then systemctl stop "${units[@]}"; fi
    "$1/bin/forestay" service uninstall || echo "Containers, pod network or service rules may remain; see the error above."
    for unit in "${units[@]}"; do rm -f "/etc/systemd/system/multi-user.target.wants/$unit.service"; done
}
