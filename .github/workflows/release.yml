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
  build:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    environment: release
    container:
      image: node:24-bookworm
      # Podman builds the image. Container storage cannot be on an overlay.
      options: --privileged --init --volume /var/lib/containers --volume /tmp
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      - name: Check that the tag matches the version
        run: test "$GITHUB_REF_NAME" = "v$(node -p 'require("./package.json").version')"
      - name: Install Helm
        run: |
          micromamba create --yes --prefix /opt/helm --channel conda-forge kubernetes-helm
          ln -s /opt/helm/bin/helm /usr/local/bin/helm
      - name: Build and sign
        env:
          KEY: ${{ secrets.MUSTER_SIGNING_KEY }}
          MUSTER_SIGNING_KEY_FILE: /dev/shm/release.pem
        run: |
          (umask 077 && printenv KEY >"$MUSTER_SIGNING_KEY_FILE")
          trap 'rm "$MUSTER_SIGNING_KEY_FILE"' EXIT
          env -u KEY npm run release
      - uses: actions/upload-artifact@v4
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
      - uses: actions/download-artifact@v5
        with:
          name: release
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes 'See CHANGELOG.md.' ./*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
