name: Tests

on:
  workflow_call:
    inputs:
      tiers:
        description: Arguments of tests/run; empty for the default tiers
        type: string
        default: ""

permissions:
  contents: read

jobs:
  run:
    runs-on: ${{ vars.TEST_RUNNER || 'ubuntu-24.04' }}
    timeout-minutes: 360
    # The tests need Debian and root, and start container runtimes, whose directories cannot be on an overlay.
    container:
      image: rust:1.95-bookworm@sha256:6258907abe69656e41cd992e0b705cdcfabcbbe3db374f92ed2d47121282d4a1
      options: --privileged --init --cgroupns host
      volumes:
        - /tmp
        - /var/tmp
        - /var/lib/containerd
        - /var/lib/docker
        - /var/lib/forestay
        - /lib/modules:/lib/modules:ro
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with:
          node-version: 22
      - name: Prepare the container
        run: |
          git config --global --add safe.directory '*'
          mount --make-rshared /
          rustup component add clippy rustfmt
          rustup target add aarch64-unknown-linux-gnu
          cargo install --locked --debug cargo-nextest@0.9.143
      - name: Run the tests
        env:
          TIERS: ${{ inputs.tiers }}
        run: echo "$TIERS" | xargs tests/run
