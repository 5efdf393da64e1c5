# Creates a draft release from a tag; see docs/dev/releasing.md.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - name: Compare the tag with Cargo.toml
        run: grep -xF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml

  tests:
    needs: version
    uses: ./.github/workflows/tests.yml

  advisories:
    uses: ./.github/workflows/advisories.yml

  stay:
    needs: version
    uses: ./.github/workflows/stay.yml

  linux:
    needs: version
    strategy:
      matrix:
        include:
          - { runner: ubuntu-24.04, parts: deb rpm tar stay images cluster sbom }
          # The separate SBOM has no architecture in its name. Each package includes its own.
          - { runner: ubuntu-24.04-arm, parts: deb rpm tar stay images cluster }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    container:
      image: rust:1.95-bookworm@sha256:6258907abe69656e41cd992e0b705cdcfabcbbe3db374f92ed2d47121282d4a1
      # The training workloads create namespaces and run pods.
      options: --privileged
    env:
      FORESTAY_PGO: require
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$PWD"
      - run: rustup component add llvm-tools
      - run: deploy/package --version "${GITHUB_REF_NAME#v}" ${{ matrix.parts }}
      - uses: actions/upload-artifact@330a01c490aca151604b8cf639adc76d48f6c5d4 # v5.0.0
        with:
          name: packages-${{ runner.arch }}
          path: |
            packages/*
            !packages/SHA256SUMS
          if-no-files-found: error

  stay-archives:
    needs: stay
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    container: rust:1.95-bookworm@sha256:6258907abe69656e41cd992e0b705cdcfabcbbe3db374f92ed2d47121282d4a1
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/download-artifact@018cc2cf5baa6db3ef3c5f8a56943fffe632ef53 # v6.0.0
        with:
          pattern: stay-*
          path: bin
      - run: |
          for directory in bin/stay-*; do
            deploy/package-stay "${GITHUB_REF_NAME#v}" "${directory#bin/stay-}" "$directory"/stay* packages
          done
      - uses: actions/upload-artifact@330a01c490aca151604b8cf639adc76d48f6c5d4 # v5.0.0
        with:
          name: packages-stay
          path: packages/*
          if-no-files-found: error

  # The only job with the key. It compiles nothing, so no build script of a dependency can read the key.
  draft:
    needs: [tests, advisories, linux, stay-archives]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/download-artifact@018cc2cf5baa6db3ef3c5f8a56943fffe632ef53 # v6.0.0
        with:
          pattern: packages-*
          path: packages
          merge-multiple: true
      - name: Add the installer and sign
        env:
          RELEASE_SIGNING_KEY: ${{ secrets.RELEASE_SIGNING_KEY }}
        run: |
          key=$(mktemp)
          trap 'rm -f "$key"' EXIT
          printf '%s\n' "${RELEASE_SIGNING_KEY:?is not set; see docs/dev/releasing.md}" >"$key"
          deploy/release packages "$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME" "$key"
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --generate-notes packages/*
