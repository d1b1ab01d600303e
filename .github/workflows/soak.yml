name: Soak

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  soak:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v5
        with:
          node-version: "26"
      - uses: actions/setup-go@v6
        with:
          go-version-file: tests/amsterdam/node/go.mod
          cache-dependency-path: tests/amsterdam/node/go.sum
      # tests/e2e/test_debian.py installs Python with it, as the operator's guide does.
      - uses: mamba-org/setup-micromamba@v2
      # Includes the mutants, slither, halmos and the tests of the Amsterdam fork.
      - run: make soak
