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

      # Debian 12's own Node.js is too old.
      - name: Fetch Node.js
        run: docker run --rm --volume node:/copy node:26-bookworm-slim cp -a /usr/local/. /copy

      # The tests install Debian 12's packages, and create namespaces and loop devices.
      - name: Test
        env:
          TARGETS: ${{ inputs.targets }}
        run: |
          docker run --rm --init --privileged --volume /dev:/dev --volume "$PWD:/src" \
            --volume node:/opt/node --workdir /src --env DEBIAN_FRONTEND=noninteractive --env TARGETS \
            rust:1.100-bookworm sh -euc '
              export PATH=/opt/node/bin:$PATH
              rustup component add clippy rustfmt
              git config --global --add safe.directory /src
              .ci/run $TARGETS
            '
