# Builds once, and runs one level of tests/run in shards. The release level also packages the tested binaries.
name: Tests

on:
  workflow_call:
    inputs:
      level:
        description: full or release
        type: string
        default: full

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  CARGO_INCREMENTAL: "0"
  CARGO_TARGET_DIR: /var/tmp/target
  FORESTAY_PGO: require
  LEVEL: ${{ inputs.level }}
  # The image supplies Debian and rustup, which installs this version.
  RUSTUP_TOOLCHAIN: "1.100"
  TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}

jobs:
  build:
    runs-on: ${{ vars.TEST_RUNNER || 'ubuntu-24.04' }}
    timeout-minutes: ${{ inputs.level == 'release' && 300 || 60 }}
    # The tests and the training need Debian and root, and start container runtimes, whose directories cannot be on an overlay.
    container: &container
      image: rust:1.95-bookworm@sha256:6258907abe69656e41cd992e0b705cdcfabcbbe3db374f92ed2d47121282d4a1
      options: --privileged --init --cgroupns host
      volumes:
        - /tmp
        - /var/tmp
        - /var/lib/containerd
        - /var/lib/docker
        - /var/lib/forestay
        - /lib/modules:/lib/modules:ro
        # GitHub guarantees only 14 GB of disk, so the prepare action empties these.
        - /opt/hostedtoolcache/CodeQL:/unused/codeql
        - /usr/local/.ghcup:/unused/haskell
        - /usr/local/lib/android:/unused/android
        - /usr/share/dotnet:/unused/dotnet
        - /usr/share/swift:/unused/swift
    steps:
      - &checkout
        uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          # The previous release is built from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - &cache-dependencies
        name: Cache the dependencies, unless the binaries will be signed
        if: github.ref_type != 'tag'
        uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: |
            /usr/local/cargo/registry
            /var/tmp/target/debug/build
            /var/tmp/target/rocksdb-*/librocksdb.a
          key: build-${{ inputs.level }}-${{ runner.arch }}-${{ hashFiles('Cargo.*', 'deploy/lib/rocksdb.sh', '.github/workflows/tests.yml') }}
      - run: tests/run ${{ inputs.level == 'release' && 'build-release' || 'build' }}
      - name: Archive the binaries
        # The VM harness recognizes the target directory by .rustc_info.json.
        run: |
          tests/run "$LEVEL" --artifacts | sed "s|^$CARGO_TARGET_DIR/||" |
            tar --create --zstd --hard-dereference --file /tmp/binaries.tar.zst \
              --directory "$CARGO_TARGET_DIR" .rustc_info.json --files-from -
      - uses: actions/upload-artifact@330a01c490aca151604b8cf639adc76d48f6c5d4 # v5.0.0
        with:
          name: binaries
          path: /tmp/binaries.tar.zst
          compression-level: 0
          if-no-files-found: error
          retention-days: ${{ github.ref_type == 'tag' && 14 || 2 }}
      - name: Keep the workspace's own crates out of the cache
        run: cargo clean --workspace
      - if: inputs.level == 'release'
        run: deploy/package ${TAG:+--version "${TAG#v}"} --programs "$CARGO_TARGET_DIR/static/amd64/bin"
      - &upload-packages
        if: inputs.level == 'release'
        uses: actions/upload-artifact@330a01c490aca151604b8cf639adc76d48f6c5d4 # v5.0.0
        with:
          name: packages-${{ runner.arch }}
          path: |
            packages/*
            !packages/SHA256SUMS
          if-no-files-found: error
          retention-days: 14
      - &upload-results
        if: always()
        uses: actions/upload-artifact@330a01c490aca151604b8cf639adc76d48f6c5d4 # v5.0.0
        with:
          name: results-${{ github.job }}${{ strategy.job-index }}-${{ github.run_attempt }}
          path: /var/tmp/target/results
          retention-days: 14

  shard:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        number: ${{ fromJSON(inputs.level == 'release' && '[1, 2, 3, 4, 5, 6, 7, 8]' || '[1, 2, 3]') }}
    runs-on: ${{ vars.TEST_RUNNER || 'ubuntu-24.04' }}
    timeout-minutes: ${{ inputs.level == 'release' && 240 || 60 }}
    container: *container
    steps:
      - *checkout
      - uses: ./.github/actions/prepare
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          micromamba-version: 2.0.5-0
          init-shell: none
          generate-run-shell: false
      - name: Cache the test tools
        if: inputs.level == 'full'
        uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
        with:
          path: |
            /var/tmp/target/applications
            /var/tmp/target/lint
            /var/tmp/target/tools
          key: tools-${{ matrix.number }}-${{ hashFiles('tests/jobs.toml', 'tests/support/*.sh', 'tests/lint/run', 'tests/*/requirements.txt', '.github/workflows/tests.yml') }}
      - uses: actions/download-artifact@018cc2cf5baa6db3ef3c5f8a56943fffe632ef53 # v6.0.0
        with:
          name: binaries
          path: /tmp
      - name: Unpack the binaries
        run: |
          tar --extract --file /tmp/binaries.tar.zst --directory "$CARGO_TARGET_DIR"
          rm /tmp/binaries.tar.zst
          mkdir bin
          ln -s "$CARGO_TARGET_DIR"/tests/bin/* bin/
      - name: Download the conformance suites
        if: inputs.level == 'release' && vars.CONFORMANCE_URL
        env:
          URL: ${{ vars.CONFORMANCE_URL }}
          SHA256: ${{ vars.CONFORMANCE_SHA256 }}
        run: |
          curl --fail --silent --show-error --location --retry 3 --output /tmp/suites --url "$URL"
          sha256sum --check <<<"$SHA256  /tmp/suites"
          mkdir "$CARGO_TARGET_DIR/conformance"
          tar --extract --file /tmp/suites --directory "$CARGO_TARGET_DIR/conformance"
          rm /tmp/suites
      - name: Download the results of earlier attempts
        if: github.run_attempt != '1'
        uses: actions/download-artifact@018cc2cf5baa6db3ef3c5f8a56943fffe632ef53 # v6.0.0
        with:
          pattern: results-shard${{ strategy.job-index }}-*
          path: /var/tmp/target/results
          merge-multiple: true
      - run: tests/run "$LEVEL" --prebuilt --shard ${{ matrix.number }}/${{ strategy.job-total }}
      - *upload-results

  # The release level needs x86-64 for its virtual machines, so arm64 runs only these jobs.
  arm64:
    if: inputs.level == 'release'
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 300
    container: *container
    steps:
      - *checkout
      - uses: ./.github/actions/prepare
      - *cache-dependencies
      - run: tests/run smoke-packaged package containers
      # The separate SBOM has no architecture in its name. Each package includes its own.
      - run: deploy/package ${TAG:+--version "${TAG#v}"} --programs "$CARGO_TARGET_DIR/static/arm64/bin" deb rpm tar stay images cluster
      - *upload-packages
      - *upload-results
