# Runs every test suite and audits the dependencies each night. The tests need root on Debian 12.
name: Nightly
on:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read
jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        script: ['test:full', 'test:machines', 'test:peers', 'test:soak']
    runs-on: ubuntu-24.04
    timeout-minutes: 210
    container:
      image: node:26-bookworm
      # The tests create namespaces and containers. Container storage cannot be on an overlay.
      options: --privileged --init --volume /var/lib/containers --volume /tmp
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
          # One test builds the baseline commit.
          fetch-depth: 0
      - uses: ./.github/actions/prepare-container
      - uses: ./.github/actions/setup
      - run: npm run ${{ matrix.script }}
  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      # Reads only package-lock.json, and fails on a known vulnerability in a production dependency.
      - run: npm audit --omit=dev --audit-level=moderate
