# shellcheck shell=bash
# Source this after deploy/lib/machine.sh.

# Puts buf and protoc-gen-es on PATH.
need_buf() {
    local buf=1.76.0 es=2.17.0
    local directory=$CARGO_TARGET_DIR/clients/buf-$buf-$es
    need_node
    if [ ! -e "$directory/installed" ]; then
        mkdir -p "$directory"
        step "Installing buf from npm" flock "$directory" npm install --prefix "$directory" --no-audit --no-fund \
            "@bufbuild/buf@$buf" "@bufbuild/protoc-gen-es@$es"
        touch "$directory/installed"
    fi
    PATH=$directory/node_modules/.bin:$PATH
}
