# Runs `./tests/run --long` once a week. It is split by target, because a job may take six hours at most.
name: Weekly

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    strategy:
      fail-fast: false
      matrix:
        targets:
          - --long unit cli conformance corpus figure loopback scenario service site tidy
          - --long browser control_point daemon readme terminal
          - --long instruction mutant scale
          - --long sim
          - --long lan
          - --long disk
          - --long image
          - shipped
    uses: ./.github/workflows/ci.yml
    with:
      targets: ${{ matrix.targets }}
