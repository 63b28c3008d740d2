# Runs the tests, then publishes the files of scripts/release for a tag such as v0.2.0.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
env:
  # Compiled into each program, so that `pm up` finds the programs for servers.
  PM_DOWNLOAD_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}
jobs:
  test:
    uses: ./.github/workflows/all-tests.yml
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v4
      - run: scripts/release downloads
      - name: Refuse a stale catalog
        run: downloads/pm-linux-"$(uname -m)" install --check
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: downloads
  macos:
    runs-on: macos-15
    steps:
      - uses: actions/checkout@v4
      - run: rustup toolchain install && rustup target add x86_64-apple-darwin
      - run: cargo test --locked -p client -p package -- --test-threads=1
      - run: cargo build --locked --profile dist -p paasmaker --target aarch64-apple-darwin --target x86_64-apple-darwin
      - run: |
          mkdir downloads
          scripts/split-symbols target/aarch64-apple-darwin/dist/pm downloads/pm-macos-arm64
          scripts/split-symbols target/x86_64-apple-darwin/dist/pm downloads/pm-macos-x86_64
          downloads/pm-macos-arm64 validate manifests/hello
      - uses: actions/upload-artifact@v4
        with:
          name: macos
          path: downloads
  publish:
    needs: [test, build, macos]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          path: downloads
          merge-multiple: true
      - run: |
          scripts/release --index downloads
          gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes downloads/*
        env:
          GH_TOKEN: ${{ github.token }}
