# Runs the tests, then publishes the files of scripts/release for a tag such as v0.2.0.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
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
  publish:
    needs: [test, build]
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
          export PM_DOWNLOAD_URL="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/releases/download/$GITHUB_REF_NAME"
          scripts/release --index downloads
          gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes downloads/*
        env:
          GH_TOKEN: ${{ github.token }}
