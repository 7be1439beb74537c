# Runs the executables directly on GitHub's hosted machines, without a container or emulation.
# This workflow has not run yet.
name: Smoke test
on:
  pull_request:
  push:
    branches: [main]
  workflow_dispatch:
permissions:
  contents: read
concurrency:
  group: smoke-${{ github.ref }}
  cancel-in-progress: true
defaults:
  run:
    shell: bash
jobs:
  # One Linux machine builds the executables for all platforms. Only its own is machine code.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: actions/setup-node@a0853c24544627f65ddf259abe73b1d18a591444 # v5.0.0
        with:
          node-version: 26
      - run: npm ci --include=dev --ignore-scripts
      - run: npm run build -- linux-x64 linux-arm64 darwin-arm64 windows-x64
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: executables
          path: dist/muster-*
          retention-days: 1
  node:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: ubuntu-24.04, executable: muster-linux-x64 }
          - { runner: ubuntu-24.04-arm, executable: muster-linux-arm64 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    env:
      EXECUTABLE: ./${{ matrix.executable }}
    steps:
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          name: executables
      - name: Set up the machine
        run: |
          chmod +x "$EXECUTABLE"
          sudo "$EXECUTABLE" setup --yes | tee report
          grep -E '^ok +sandbox' report
      - name: Run a task with an input and an output
        run: |
          echo hello >input
          muster run --retries 0 --input input --output output -- sh -c 'tr a-z A-Z <input >output'
          grep -x HELLO output
      - name: Export a volume
        run: |
          muster run --retries 0 --volume files:/data -- sh -c 'echo kept >/data/file'
          muster volumes export files | tar -xO | grep -x kept
      - name: Uninstall
        run: sudo "$EXECUTABLE" uninstall --data --force --yes
      - if: failure()
        run: sudo journalctl --unit muster --no-pager
  # A controller needs Linux, so these machines run only commands that need no cluster.
  client:
    needs: build
    strategy:
      fail-fast: false
      matrix:
        include:
          - { runner: macos-15, executable: muster-darwin-arm64 }
          - { runner: windows-2022, executable: muster-windows-x64.exe }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 10
    env:
      EXECUTABLE: ./${{ matrix.executable }}
    steps:
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          name: executables
      - name: Check the machine
        run: |
          chmod +x "$EXECUTABLE"
          "$EXECUTABLE" --version
          "$EXECUTABLE" doctor 2>&1 | tee report
          grep 'not in a cluster' report
      - name: Check that the daemon refuses to create a cluster
        run: |
          if "$EXECUTABLE" up --detach 2>&1 | tee refusal; then exit 1; fi
          grep 'a controller cannot run on Windows or macOS' refusal
