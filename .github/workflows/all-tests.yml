# Runs every check and every test, each night and before a release.
name: all tests
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_call:
  workflow_dispatch:
permissions:
  contents: read
jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        # The soak tier ends with the limits on speed, and with a year of a cluster.
        command: [scripts/check --all, scripts/test --soak]
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      # The runner owns the checkout, but the container runs as root.
      - run: git config --global --add safe.directory "$PWD"
      - run: scripts/install-test-tools --soak
      # Without `CI`, tests that this runner cannot run are counted instead of failing.
      - run: env -u CI ${{ matrix.command }}
