# Builds what users download, and attaches it to a draft release. docs/internals/releasing.md has the steps around it.
# Started by hand on a branch, it only builds, and keeps the files as artifacts of the run.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  packages:
    runs-on: ubuntu-24.04
    # The programs don't run on systems older than the one that builds them, and Debian 12 is the oldest supported.
    container: rust:1-bookworm
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The packages take the times of their files from the last commit.
      - run: git config --global --add safe.directory "$PWD"
      - name: Check that the tag names this version
        if: github.ref_type == 'tag'
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: apt-get update && apt-get install -y --no-install-recommends skopeo umoci
      - run: deploy/package.sh
      - name: Run the tarball
        run: |
          tar -C /usr/local --strip-components 1 -xzf target/packages/quorate-*-linux-*.tar.gz
          quorate dev -- quorate log create orders
          quorate dev -- quorate-bench append --count 100
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/packages/*
          if-no-files-found: error

  wheel:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: client/python/wheels.sh manylinux
      - name: Load the wheel
        run: |
          python3 -m venv "$RUNNER_TEMP/python"
          "$RUNNER_TEMP/python/bin/pip" install --no-index target/wheels/*.whl
          "$RUNNER_TEMP/python/bin/python" -I -c 'import quorate'
      - uses: actions/upload-artifact@v4
        with:
          name: wheel
          path: target/wheels/*.whl
          if-no-files-found: error

  draft:
    if: github.ref_type == 'tag'
    needs: [packages, wheel]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          merge-multiple: true
      - name: Attach the files and their checksums
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum -- quorate* >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Quorate ${GITHUB_REF_NAME#v}" \
            --notes "See docs/CHANGELOG.md before you upgrade, and docs/operating/installing.md for the files." \
            quorate* SHA256SUMS
