name: ci
on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/debian.yml
    with:
      command: .ci/run
      timeout-minutes: 60
