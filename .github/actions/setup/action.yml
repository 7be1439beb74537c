# Installs the tools that the tests need in a Debian container. Do not use it in a job that has secrets.
name: Set up
description: Install micromamba, the packaging tools and the npm dependencies
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        apt-get update
        apt-get install -y --no-install-recommends podman python3-pip runc
        npm ci --include=dev
    - uses: mamba-org/setup-micromamba@add3a49764cedee8ee24e82dfde87f5bc2914462 # v2.0.7
      with:
        micromamba-version: 2.9.0-0
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
