# Runs one of the project's scripts as root on Debian, where the script installs the servers that it needs.
name: debian
on:
  workflow_call:
    inputs:
      command:
        type: string
        required: true
      timeout-minutes:
        type: number
        required: true

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.timeout-minutes }}
    container:
      # A fixed version, since a new clippy can add warnings.
      image: rust:1.100-bookworm
      # The tests leave orphans for process 1 to reap, create namespaces and mounts, and keep server data in /dev/shm.
      options: --init --privileged --shm-size 8g
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          # The compatibility tests build the releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with:
          init-shell: none
          micromamba-binary-path: /usr/local/bin/micromamba
      # The checkout belongs to the runner's user. Some tests clear the environment, so only a system setting works.
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: $COMMAND
        env:
          COMMAND: ${{ inputs.command }}
