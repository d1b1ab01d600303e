name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build earlier releases from the history.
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
      # solc and mypy look up their output by its input. No test result is cached.
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/hourglass/solc
            ~/.cache/hourglass/mypy
          key: compilers-${{ github.sha }}
          restore-keys: compilers-
      - run: .ci/run all
      - name: Run the tests that need root
        run: sudo env CI=true "PATH=$PATH" .venv/bin/pytest -q -m root
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: test-costs
          path: build/tiers/*.json
          overwrite: true

  platform:
    name: ${{ matrix.runner }}
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v5
        with:
          node-version: "26"
      - run: make demo
      # Without CI, a test that needs Linux or x86-64 is skipped with its reason.
      - run: env -u CI PATIENCE=2 make test
