# Runs .ci/run for each pull request, and `.ci/run all search` in parts at night and for a release.
name: ci

on:
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

defaults:
  run:
    shell: bash

jobs:
  run:
    strategy:
      fail-fast: false
      matrix:
        part: >-
          ${{ fromJSON(github.event_name == 'pull_request' && '[""]'
          || '["verify default long", "compat", "last-release", "mistakes", "systems", "measure", "search"]') }}
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    # .ci/run needs root on Debian. The tests mount volumes and make network namespaces, and their
    # killed processes need an init that reaps them.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # The part `last-release` builds an earlier commit.
          fetch-depth: 0
      - uses: actions/setup-node@v7
        with:
          node-version: 20
      - uses: actions/setup-go@v7
        with:
          go-version-file: src/go/go.mod
          cache: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$PWD"
          apt-get update
          apt-get install -y python3-dev python3-pip python3-venv openjdk-17-jdk-headless maven
          rustup toolchain install
          # The image has rustup's minimal profile.
          rustup component add clippy rustfmt
      # The nightly run fills this cache for the pull requests.
      - uses: actions/cache@v5
        if: matrix.part == '' || startsWith(matrix.part, 'verify')
        with:
          path: |
            /usr/local/cargo/registry
            target/debug/.fingerprint
            target/debug/build
            target/debug/deps/*.d
            target/debug/deps/lib*
            target/madsim
          key: cargo-${{ hashFiles('rust-toolchain.toml', 'Cargo.toml', 'Cargo.lock', 'src/bindings/Cargo.lock') }}
          restore-keys: cargo-
      - run: .ci/run ${{ matrix.part && 'install' }} ${{ matrix.part }}

  # The part `containers`. Its rig needs cgroup v1, so these trials get kind and the runner's Docker.
  containers:
    if: github.event_name != 'pull_request'
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # This job has never run, so it blocks no release yet.
    continue-on-error: true
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          # The trials upgrade from an earlier commit.
          fetch-depth: 0
      - uses: azure/setup-helm@v5
        with:
          version: v4.2.0
      - name: Install the tools
        run: |
          sudo apt-get update
          sudo apt-get install -y buildah mmdebstrap debian-archive-keyring
          rustup toolchain install
          kind create cluster --name trials
      - name: Run the trials
        run: |
          tests/compat/containers/run --context kind-trials \
            --load 'kind load image-archive --name trials' --docker unix:///var/run/docker.sock

  # The README's two commands, with Apple's own bash and Python.
  macos:
    runs-on: macos-15
    timeout-minutes: 90
    # This job has never run, so it blocks nothing yet. Remove this setting once it has passed.
    continue-on-error: true
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: PATH=/usr/bin:/bin:$PATH scripts/demo
      - run: PATH=/usr/bin:/bin:$PATH scripts/test
