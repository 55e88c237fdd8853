# Runs each part of .ci/run as a job, for pull requests and for the main branch.
name: CI

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

# A new commit in a pull request cancels the run for the previous one.
concurrency:
  group: ci-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        part: [static, core, disk, threads, node-engine, plugins, replica, net, long, peers, ui, prove]
    # The tests install packages of Debian 12, and create namespaces and mounts.
    container:
      image: node:26-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # The tests of upgrades build earlier releases.
          fetch-depth: 0
      # The checkout belongs to another user than the container's root.
      - run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - run: bash .ci/run ${{ matrix.part }}
