# Builds a release when a version tag is pushed, and attaches its files to a draft release.
# See docs/developing/releasing.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  # Builds both ARM binaries and the image, and boots the image in QEMU.
  image:
    uses: ./.github/workflows/ci.yml
    with:
      targets: image

  # Runs the demo, and tests of the daemon, disks and clients, against the static binary.
  shipped:
    uses: ./.github/workflows/ci.yml
    with:
      targets: shipped

  release:
    needs: [test, image, shipped]
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false

      - name: Download the updates of the previous release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          mkdir -p target/previous
          previous=$(gh release list --exclude-drafts --exclude-pre-releases --limit 1 \
            --json tagName --jq '.[].tagName')
          if [ -n "$previous" ]; then
            gh release download "$previous" --pattern '*.unsigned' --dir target/previous
          fi

      # The build needs Debian 12's package archive. buildah needs --privileged to create namespaces
      # inside a container. A profile fits only the compiler that recorded it.
      - name: Build
        env:
          PUBLISHER_KEY: ${{ secrets.PUBLISHER_KEY }}
        run: |
          docker run --rm --privileged --volume "$PWD:/src" --workdir /src \
            --env DEBIAN_FRONTEND=noninteractive --env TAG="$GITHUB_REF_NAME" --env PUBLISHER_KEY \
            --env RELEASES="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases" \
            rust:1.100-bookworm sh -euc '
              apt-get update -q
              image/release.sh --packages |
                xargs apt-get install -q -y --no-install-recommends ca-certificates iproute2
              git config --global --add safe.directory /src
              if [ -n "$PUBLISHER_KEY" ]; then
                printenv PUBLISHER_KEY >/publisher.key && set -- --sign /publisher.key
              fi
              unset PUBLISHER_KEY
              image/pgo/record.sh
              image/release.sh "$@" --tag "$TAG" --base-url "$RELEASES/download/$TAG" \
                --previous target/previous
            '

      # A release that lacks a model gets its draft too, and the run stays failed.
      - name: Create a draft release
        if: ${{ !cancelled() && hashFiles('target/dist/SHA256SUMS') != '' }}
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release create "$GITHUB_REF_NAME" target/dist/* image/pgo/*.xz --draft --verify-tag \
            --title "roundel ${GITHUB_REF_NAME#v}" \
            --notes "See docs/starting/install.md for which file to download, and CHANGELOG.md for what changed."
