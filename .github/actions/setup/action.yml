# Installs the tools that the tests need in a Debian container. Do not use it in a job that has secrets.
name: Set up
description: Install micromamba, the packaging tools and the npm dependencies
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        apt-get update
        apt-get install -y --no-install-recommends podman python3-pip runc
        curl -fsSL https://conda.anaconda.org/conda-forge/linux-64/micromamba-2.9.0-0.tar.bz2 |
          tar -xj -C /usr/local bin/micromamba
        npm ci --include=dev
