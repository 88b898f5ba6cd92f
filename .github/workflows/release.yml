# See "Releasing" in CONTRIBUTING.md.
name: release
on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

jobs:
  check:
    uses: ./.github/workflows/debian.yml
    with:
      command: scripts/release check ${{ github.ref_name }}
      timeout-minutes: 30

  test:
    uses: ./.github/workflows/debian.yml
    with:
      command: .ci/run
      timeout-minutes: 60

  package:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    # The binaries need a glibc as new as this image's.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: scripts/test-setup package
      - run: scripts/package dist
        env:
          DEBFULLNAME: ${{ vars.DEBFULLNAME }}
          DEBEMAIL: ${{ vars.DEBEMAIL }}
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: ${{ matrix.runner }}
          path: dist
          if-no-files-found: error

  binaries:
    needs: [check, test, package]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write # Creates the release.
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          path: dist
          merge-multiple: true
      - run: scripts/release binaries "$GITHUB_REF_NAME" dist
        env:
          GH_TOKEN: ${{ github.token }}

  # This job is last, since a published crate cannot be replaced.
  crates:
    needs: binaries
    runs-on: ubuntu-24.04
    # After the first five, crates.io accepts one new crate name every 10 minutes.
    timeout-minutes: 240
    environment: crates-io
    env:
      # The script depends on cargo's messages.
      RUSTUP_TOOLCHAIN: "1.100"
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: rustup toolchain install --profile minimal "$RUSTUP_TOOLCHAIN"
      - run: scripts/release crates "$GITHUB_REF_NAME"
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}
