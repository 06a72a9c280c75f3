# Runs .ci/run for each pull request, and the wide tier every night.
name: ci

on:
  pull_request:
  workflow_dispatch:
  schedule:
    - cron: '17 2 * * *'

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The wide tier takes the manual of the last release from the history.
          fetch-depth: 0
      # It brings RocksDB, which would otherwise be compiled.
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-node@v5
        with:
          node-version: lts/*
      # Network namespaces and loop mounts need root, and in CI a skipped check fails the run.
      - run: sudo env "PATH=$PATH" "RUSTUP_HOME=$HOME/.rustup" CI=true .ci/run ${{ github.event_name == 'schedule' && '--wide' || '' }}
