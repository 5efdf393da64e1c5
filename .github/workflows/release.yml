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
    with:
      level: release

  advisories:
    uses: ./.github/workflows/advisories.yml

  stay:
    needs: version
    uses: ./.github/workflows/stay.yml

  stay-archives:
    needs: stay
    runs-on: ubuntu-24.04
    env:
      RUSTUP_TOOLCHAIN: "1.100"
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
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - run: |
          for directory in bin/stay-*; do
            deploy/package-stay "${GITHUB_REF_NAME#v}" "${directory#bin/stay-}" "$directory"/stay* packages
          done
      - uses: actions/upload-artifact@330a01c490aca151604b8cf639adc76d48f6c5d4 # v5.0.0
        with:
          name: packages-stay
          path: packages/*
          if-no-files-found: error

  # The only job with the key. It compiles nothing and runs no built file, so no build script of a dependency can read the key.
  draft:
    needs: [tests, advisories, stay-archives]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    permissions:
      contents: write
    env:
      CARGO_TARGET_DIR: /var/tmp/target
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/download-artifact@018cc2cf5baa6db3ef3c5f8a56943fffe632ef53 # v6.0.0
        with:
          pattern: packages-*
          path: packages
          merge-multiple: true
      - uses: actions/download-artifact@018cc2cf5baa6db3ef3c5f8a56943fffe632ef53 # v6.0.0
        with:
          pattern: results-*
          path: /var/tmp/target/results
          merge-multiple: true
      - uses: actions/download-artifact@018cc2cf5baa6db3ef3c5f8a56943fffe632ef53 # v6.0.0
        with:
          name: binaries
          path: /tmp/binaries
      - name: Unpack the tested binaries
        run: tar --extract --file /tmp/binaries/binaries.tar.zst --directory "$CARGO_TARGET_DIR" --exclude debug/build
      - run: tests/run release --report >>"$GITHUB_STEP_SUMMARY"
      - name: Check the packages against the results, add the installer and sign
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
