name: Qualify
on:
  schedule:
    - cron: "43 1 * * *"
  workflow_dispatch:
  workflow_call:
permissions:
  contents: read
jobs:
  shard:
    name: ${{ matrix.steps }}
    strategy:
      fail-fast: false
      matrix:
        # The steps of a shard share a build, and their time limits add up to less than the job's.
        include:
          - steps: backups clients faults docs
            build: test
          - steps: sim model suites
            build: test
          - steps: chart
            build: test
          - steps: mutants fuzz
            build: instrumented
          - steps: runbooks memory install
            build: quick
          - steps: packages
            build: release
    runs-on: ubuntu-24.04
    timeout-minutes: 355
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --cgroupns=host --volume /dev:/dev
      volumes:
        - /usr/local/lib/android:/unused/android
        - /usr/local/.ghcup:/unused/ghcup
        - /usr/share/dotnet:/unused/dotnet
        - /usr/share/swift:/unused/swift
    steps:
      # GitHub promises 14 GB of free disk, and the chart's node needs 15 GB besides the builds.
      - name: Delete the runner's unused SDKs
        if: matrix.steps == 'chart' && runner.environment == 'github-hosted'
        run: find /unused -mindepth 2 -delete && df -h .
      # On cgroup v2, containerd watches each container with inotify.
      - if: matrix.steps == 'chart'
        run: echo 1280 >/proc/sys/fs/inotify/max_user_instances
      - uses: actions/checkout@v5
        with:
          # The backups, chart and runbooks steps build the last release.
          fetch-depth: 0
      - uses: ./.github/actions/languages
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: Swatinem/rust-cache@v2
        with:
          shared-key: qualify-${{ matrix.build }}
          cache-on-failure: true
      # After rust-cache, so that it is saved before rust-cache prunes target/.
      - uses: actions/cache@v4
        with:
          key: qualify-tools-${{ matrix.steps }}-${{ github.sha }}
          restore-keys: qualify-tools-${{ matrix.steps }}-
          path: |
            target/tools
            target/fuzz/corpus
      - run: rm -rf target/qualify && cargo xtask qualify ${{ matrix.steps }}
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: qualify-${{ strategy.job-index }}
          overwrite: true
          path: |
            target/qualify
            target/fuzz/findings
            target/chart/log
            target/tmp/interop/apps-*/log.*
            target/*/logs/*.log
            target/footprint/logs
            target/runbooks/logs
  report:
    needs: shard
    if: ${{ !cancelled() }}
    runs-on: ubuntu-24.04
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/download-artifact@v5
        with:
          pattern: qualify-*
          path: target
          merge-multiple: true
      - run: cargo xtask qualify --report >>"$GITHUB_STEP_SUMMARY"
