# shellcheck shell=bash
# Makes the demo's image from a static busybox: no image registry is needed. Sourced after machine.sh.

# hello_image NAME: gives Docker that image, unless it is there.
hello_image() {
    docker image inspect "$1" >/dev/null 2>&1 && return
    need_programs busybox-static
    hello_archive "$1" | docker load --quiet >/dev/null
}

# hello_archive NAME: prints busybox with its applets as `docker save` would. Needs busybox-static.
# Additional arguments are programs to include, with their libraries.
hello_archive() (
    umask 022
    folder=$(mktemp -d)
    trap 'rm -rf "$folder"' EXIT
    cd "$folder" || exit
    mkdir -p root/{bin,tmp,etc,proc,sys,dev}
    cp "$(static_busybox)" root/bin/busybox
    for applet in $("$(static_busybox)" --list); do
        [ "$applet" = busybox ] || ln -s busybox "root/bin/$applet"
    done
    for program in "${@:2}"; do
        cp --dereference "$program" root/bin/
        ldd "$program" | grep -o '/[^ ]*' | xargs cp --dereference --parents --target-directory root
    done
    tar -C root --sort=name --mtime=@0 -cf layer.tar .
    cat >image.json <<JSON
{"architecture": "$(machine_architecture)", "os": "linux", "config": {"Env": ["PATH=/bin"], "Cmd": ["/bin/sh"]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum <layer.tar | cut -c1-64)"]}}
JSON
    echo "[{\"Config\": \"image.json\", \"Layers\": [\"layer.tar\"], \"RepoTags\": [\"$1\"]}]" >manifest.json
    tar -c manifest.json image.json layer.tar
)
