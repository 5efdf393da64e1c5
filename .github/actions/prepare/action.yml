name: Prepare the container
description: Frees disk space, and configures Git, mounts and Rust for the jobs of tests.yml

runs:
  using: composite
  steps:
    - name: Delete the runner's unused SDKs
      if: runner.environment == 'github-hosted'
      shell: bash
      run: find /unused -mindepth 2 -delete
    - shell: bash
      run: |
        git config --global --add safe.directory '*'
        mount --make-rshared /
        rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt,llvm-tools --no-self-update
        apt-get update -q
        apt-get install -yq --no-install-recommends zstd
        mkdir -p "$CARGO_TARGET_DIR/tmp"
        df -h "$CARGO_TARGET_DIR"
