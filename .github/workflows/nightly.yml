name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  tests:
    strategy:
      fail-fast: false
      matrix:
        tier: [store proxy-modes containers, all-cases scenarios, simulations properties, disasters, vm, packages]
    uses: ./.github/workflows/tests.yml
    with:
      tiers: ${{ matrix.tier }}

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: cargo deny check advisories
        run: tests/lint/run advisories
