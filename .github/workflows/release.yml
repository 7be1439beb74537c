# Tests a version tag, builds its artefacts, and attaches them to a draft release.
name: Release
on:
  push:
    tags: ['v*']
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/nightly.yml
  # pip downloads and runs the latest setuptools, so this job has no access to the signing key.
  packages:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - run: npm ci --include=dev --ignore-scripts
      - run: npm run release -- --unsigned --artefact wheel --artefact chart
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: packages
          path: release/
  # Bun compiles to machine code only for its own platform. The next job signs this executable, so this one
  # installs only what that job does.
  arm64:
    needs: test
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 20
    env:
      npm_config_ignore_scripts: 'true'
    container: node:26-bookworm
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: npm ci --include=dev
      - run: npm run release -- --unsigned --platform linux-arm64 --artefact archive
      - name: Run a task
        run: |
          dist/muster-linux-arm64 version | grep 'machine code'
          dist/muster-linux-arm64 system up --detach
          dist/muster-linux-arm64 run -- echo hello | grep -x hello
          dist/muster-linux-arm64 system down
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: arm64
          path: dist/muster-linux-arm64
  # This job has the signing key. It installs only signed Debian packages and the npm packages whose
  # hashes are in package-lock.json, and it runs no npm install scripts.
  build:
    needs: [packages, arm64]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    environment: release
    env:
      npm_config_ignore_scripts: 'true'
    container:
      image: node:26-bookworm
      # Podman builds the image. Container storage cannot be on an overlay.
      options: --privileged --init --volume /var/lib/containers --volume /tmp
    steps:
      - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare-container
      - name: Install the build tools
        run: |
          apt-get update
          apt-get install -y --no-install-recommends podman runc
          npm ci --include=dev
      - name: Check that the tag matches the version
        run: test "$GITHUB_REF_NAME" = "v$(node -p 'require("./package.json").version')"
      - name: Check that package.json has the repository address and the author
        run: node -e 'const it = require("./package.json"); process.exit(Number(!it.repository || !it.author))'
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          name: packages
          path: /tmp/packages
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          name: arm64
          path: /tmp/prebuilt
      - name: Build and sign
        env:
          KEY: ${{ secrets.MUSTER_SIGNING_KEY }}
          MUSTER_SIGNING_KEY_FILE: /dev/shm/release.pem
        run: |
          (umask 077 && printenv KEY >"$MUSTER_SIGNING_KEY_FILE")
          trap 'rm "$MUSTER_SIGNING_KEY_FILE"' EXIT
          env -u KEY npm run release -- --include /tmp/packages --prebuilt /tmp/prebuilt \
            --artefact archive --artefact deb --artefact image --artefact npm --artefact sbom
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: release
          path: release/
          compression-level: 0
  draft:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@634f93cb2916e3fdff6788551b99b062d0335ce0 # v5.0.0
        with:
          name: release
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes 'See CHANGELOG.md.' ./*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
