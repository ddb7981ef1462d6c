name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  test:
    uses: ./.github/workflows/ci.yml
  qualify:
    uses: ./.github/workflows/qualify.yml
  audit:
    uses: ./.github/workflows/audit.yml
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: The tag is the version in Cargo.toml
        run: grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: apt-get update && apt-get install -y --no-install-recommends dnsmasq-base iproute2 jq rpm skopeo socat systemd umoci
      - run: rustup component add llvm-tools
      - run: cargo xtask dist --test
      - run: tests/install/cargo.sh .
      - run: tests/install/library.sh .
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: target/dist/oxetcd*
  publish:
    needs: [test, qualify, audit, build]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
      packages: write
      # For keyless signatures.
      id-token: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v5
        with:
          pattern: ubuntu-*
          path: artifacts
          merge-multiple: true
      - uses: sigstore/cosign-installer@v4.0.0
      - uses: azure/setup-helm@v4
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
      - run: packaging/publish.sh artifacts "ghcr.io/${GITHUB_REPOSITORY,,}"
      - run: gh release create "$GITHUB_REF_NAME" --draft --generate-notes artifacts/*
