# Runs the checks that must pass before a merge. The release and weekly workflows run more.
name: CI

on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:
    inputs:
      targets:
        description: The arguments of ./tests/run
        type: string

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.targets && 360 || 90 }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          # The long tests build the previous release from the history.
          fetch-depth: 0

      - name: Make room for the builds
        run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /opt/hostedtoolcache

      # The tests install Debian 12's packages, and create namespaces and loop devices.
      - name: Test
        env:
          TARGETS: ${{ inputs.targets }}
        run: |
          docker run --rm --init --privileged --volume /dev:/dev --volume "$PWD:/src" \
            --workdir /src --env DEBIAN_FRONTEND=noninteractive --env TARGETS \
            rust:1.95-bookworm sh -euc '
              rustup component add clippy rustfmt
              git config --global --add safe.directory /src
              .ci/run $TARGETS
            '

  oldest-rust:
    if: ${{ !inputs.targets }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false

      - name: Compile with the rust-version of Cargo.toml
        run: |
          version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
          rustup toolchain install "$version" --profile minimal
          cargo "+$version" build --locked
