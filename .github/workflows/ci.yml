name: CI
on:
  push:
    branches: [main]
  pull_request:
  workflow_call:
permissions:
  contents: read
jobs:
  test:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: lint
            steps: fmt,tidy,scripts,chart,go,clippy,doc
          - name: unit
            steps: compile,codegen,test,doctest,oracle,model
          - name: interop
            steps: tools,e2e,programs,interop,footprint,runbooks
          - name: sim
            steps: sim
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The tests run as root on Debian 12: they use namespaces, loop devices and Debian packages.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --cgroupns=host --volume /dev:/dev
    steps:
      - uses: actions/checkout@v5
      - uses: ./.github/actions/languages
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: Swatinem/rust-cache@v2
        with:
          shared-key: ci-${{ matrix.name }}
          cache-on-failure: true
      # After rust-cache, so that it is saved before rust-cache prunes target/.
      - uses: actions/cache@v4
        with:
          key: ci-tools-${{ matrix.name }}-${{ hashFiles('xtask/src/**', 'tests/**/go.mod', 'tests/interop/*/package-lock.json', 'tests/interop/*/requirements.txt', 'tests/interop/*/pom.xml') }}
          restore-keys: ci-tools-${{ matrix.name }}-
          path: |
            target/tools
            target/interop
      - run: .ci/run --only ${{ matrix.steps }}
