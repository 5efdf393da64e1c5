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
    uses: ./.github/workflows/advisories.yml
