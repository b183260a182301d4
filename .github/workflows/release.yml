name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        # Profile-guided optimisation runs the binary, so it cannot be cross-built.
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    container: rust:1.100-bookworm
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v7
      - name: Let git use the checkout, which belongs to the runner's user instead of root
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - name: Check that the tag names this version
        run: grep -x "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - name: Install micromamba, for Python and the other tools that Debian lacks
        uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          cache: false
      - run: rustup component add llvm-tools
      - name: Build the optimised binary and its packages
        run: |
          binary=$(deploy/optimize.sh)
          DEPLOY_BINARY=$binary scripts/release.sh files
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.runner }}
          path: files
