# Runs `./tests/run --long` once a week. It is split by target, because a job may take six hours at most.
# Each job prints the new seed of its property tests.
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

  # Advisories, licences, duplicates and sources, by the rules in .cargo/deny.toml.
  dependencies:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false

      - name: Check the dependencies
        run: |
          cargo install --locked cargo-deny
          cargo deny --locked check

  # The way to the static binaries that Cross.toml describes.
  cross:
    strategy:
      fail-fast: false
      matrix:
        target: [aarch64-unknown-linux-musl, armv7-unknown-linux-musleabihf]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false

      - name: Build with cross
        env:
          TARGET: ${{ matrix.target }}
        run: |
          rustup default 1.100
          rustup component add rust-src
          cargo install cross --version 0.2.5 --locked
          cross build --locked --profile board --target "$TARGET"
          file "target/$TARGET/board/roundel" | grep -E 'ARM.*static'

  # Fails if the code has moved away from the recorded profile (image/pgo/readme.md).
  profile:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false

      - name: Compare the profile with a fresh recording
        run: |
          docker run --rm --init --privileged --volume "$PWD:/src" --workdir /src \
            --env DEBIAN_FRONTEND=noninteractive debian:12 sh -euc '
              apt-get update -q
              apt-get install -q -y --no-install-recommends build-essential ca-certificates \
                iproute2 python3-venv
              image/pgo/record.sh --check
            '
