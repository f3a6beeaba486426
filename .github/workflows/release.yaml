# Builds all packages for a tag such as v0.9.0, and attaches them to a draft release. It publishes
# to no registry.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  all-tests:
    uses: ./.github/workflows/ci.yaml

  build:
    strategy:
      matrix:
        include:
          - {runner: ubuntu-24.04, steps: archive deb wheel npm image chart jar}
          - {runner: ubuntu-24.04-arm, steps: archive deb wheel npm image}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        run: |
          grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml ||
            { echo "The tag $GITHUB_REF_NAME isn't the version in Cargo.toml." && exit 1; }
      - uses: azure/setup-helm@v5
      - name: Install the tools
        run: |
          sudo apt-get update
          sudo apt-get install -y buildah mmdebstrap debian-archive-keyring python3-venv \
            protobuf-compiler libprotobuf-dev
          rustup toolchain install
      - name: Build
        env:
          STEPS: ${{ matrix.steps }}
        run: xargs scripts/release --profile-guided <<<"$STEPS"
      - name: Take a lock in the image
        run: |
          image=localhost/ringfence:${GITHUB_REF_NAME#v}
          docker load --input target/dist/*-image-*.tar.gz
          docker run --detach --name server --network none "$image" --dev
          docker exec server ringfence lock run first -- true
          docker exec server ringfence-healthy
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.runner }}
          path: target/dist/ringfence*
          if-no-files-found: error

  draft:
    needs: [all-tests, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          path: target/dist
          merge-multiple: true
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          (cd target/dist && sha256sum ringfence* >SHA256SUMS)
          awk -v version="${GITHUB_REF_NAME#v}" '$1 == "##" { on = ($2 == version); next } on' \
            CHANGELOG.md >target/notes.md
          gh release create "$GITHUB_REF_NAME" target/dist/* --draft --verify-tag \
            --title "Ringfence ${GITHUB_REF_NAME#v}" --notes-file target/notes.md
