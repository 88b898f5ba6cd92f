name: weekly
on:
  schedule:
    - cron: 17 2 * * 6
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - id: list
        run: scripts/parts weekly | jq -Rnr '"parts=\([inputs])"' >>"$GITHUB_OUTPUT"

  full:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    uses: ./.github/workflows/debian.yml
    with:
      command: scripts/test --full ${{ matrix.part }}
      timeout-minutes: 120

  advisories:
    uses: ./.github/workflows/debian.yml
    with:
      command: scripts/audit advisories
      timeout-minutes: 15

  macos:
    runs-on: macos-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: scripts/test-macos
